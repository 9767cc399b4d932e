"""Every relative link of the manual resolves, and its index reaches every page."""

import functools
import re
from collections import Counter
from pathlib import Path
from urllib.parse import unquote

from .page import FENCE

REPOSITORY = Path(__file__).resolve().parents[3]
MANUAL = sorted((REPOSITORY / "docs").rglob("*.md"))


@functools.cache
def prose(page: Path) -> str:
    return FENCE.sub("", page.read_text())


def links(page: Path) -> list[tuple[Path, str]]:
    """The file and the anchor of each relative link."""
    text = re.sub(r"(`+).+?\1", "code", prose(page))
    targets = re.findall(r"\]\(([^)\s]+)", text) + re.findall(r"^\[[^]]+\]: (\S+)", text, re.MULTILINE)
    parts = [unquote(target).partition("#") for target in targets if not re.match(r"[a-z]+:", target)]
    return [((page.parent / path).resolve() if path else page, anchor) for path, _, anchor in parts]


@functools.cache
def anchors(page: Path) -> set[str]:
    """As GitHub derives them from the headings."""
    headings = re.findall(r"^#+ (.*)", re.sub(r"\]\([^)]*\)", "]", prose(page)), re.MULTILINE)
    counts = Counter(re.sub(r"[^\w -]", "", heading.strip().lower()).replace(" ", "-") for heading in headings)
    return {f"{name}-{repeat}" if repeat else name for name, count in counts.items() for repeat in range(count)}


def test_links_and_anchors_resolve() -> None:
    broken = [
        f"{page.relative_to(REPOSITORY)}: {target.relative_to(REPOSITORY)}#{anchor}".rstrip("#")
        for page in [*REPOSITORY.glob("*.md"), *MANUAL]
        for target, anchor in links(page)
        if not target.exists() or (anchor and target.suffix == ".md" and anchor not in anchors(target))
    ]
    assert not broken, "\n".join(broken)


def test_the_index_reaches_every_page() -> None:
    unreached, pending = set(MANUAL), [REPOSITORY / "docs/README.md"]
    while pending:
        page = pending.pop()
        unreached.discard(page)
        # A link to a directory shows the list of its pages.
        linked = {found for target, _ in links(page) for found in [target, *target.glob("*.md")]}
        pending += linked & unreached
        unreached -= linked
    assert not unreached, "\n".join(sorted(str(page.relative_to(REPOSITORY)) for page in unreached))
