"""Compares what a page shows with what a command printed."""

import re
from typing import Any

TIME = re.compile(r"\d{4}-\d\d-\d\d[ T]\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)?")
ANY = "..."


def lines(text: str) -> list[str]:
    """Without alignment, table rules, times and vgroup numbers. JSON Lines are sorted."""
    text = re.sub(r'"vgroup":\d+', '"vgroup":N', TIME.sub("TIME", text.replace("…", ANY)))
    kept = [re.sub(r" ?\| ?", "|", " ".join(line.split())) for line in text.splitlines() if line.strip("-+ ")]
    return sorted(kept) if all(line.startswith("{") and ANY not in line for line in kept) else kept


def matches(shown: str, printed: str) -> bool:
    def pattern(line: str) -> str:
        return r"(.*\n)*" if line == ANY else ".*".join(map(re.escape, line.split(ANY))) + "\n"

    return bool(re.fullmatch("".join(map(pattern, lines(shown))), "".join(f"{line}\n" for line in lines(printed))))


def json_matches(shown: Any, received: Any) -> bool:
    """A page may leave out keys."""
    if isinstance(shown, dict) and isinstance(received, dict):
        return all(key in received and json_matches(value, received[key]) for key, value in shown.items())
    if isinstance(shown, list) and isinstance(received, list):
        return len(shown) == len(received) and all(map(json_matches, shown, received))
    if isinstance(shown, str) and isinstance(received, str):
        return matches(shown, received)
    return bool(shown in (ANY, received))
