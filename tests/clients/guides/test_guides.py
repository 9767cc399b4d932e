"""Runs the commands of the README, Getting started and every guide, and compares the output that they show."""

import contextlib
from pathlib import Path

import pytest

from .output import json_matches, matches
from .page import Step, steps
from .ports import foreign_addresses
from .reader import SERVER, Reader

REPOSITORY = Path(__file__).parents[3]
GETTING_STARTED = REPOSITORY / "docs/getting-started.md"
GUIDES = sorted((REPOSITORY / "docs/guides").glob("*.md"))
# postgres_port/test_grafana.py checks the results of its queries.
GRAFANA = REPOSITORY / "docs/guides/grafana.md"


@pytest.mark.parametrize("path", [REPOSITORY / "README.md", GETTING_STARTED, *GUIDES], ids=lambda path: path.stem)
def test_page(path: Path, tmp_path: Path) -> None:
    page = path.read_text()
    planned = steps(page)
    if path in GUIDES and path != GRAFANA:
        assert any(step.shown or step.kind == "webhook" for step in planned), "a guide shows the result of a command"
    if not any(SERVER.match(step.text) for step in planned):
        planned.insert(0, Step("sh", "tidemark serve --mqtt 127.0.0.1:1883", 0))
    if "power." in page and "CREATE DATABASE power" not in page and (path == GRAFANA or GETTING_STARTED.name in page):
        after_server = next(index for index, step in enumerate(planned) if SERVER.match(step.text)) + 1
        sample = [step for step in steps(GETTING_STARTED.read_text()) if step.kind == "sql"]
        planned[after_server:after_server] = sample[:2]
    with contextlib.closing(Reader(tmp_path)) as reader:
        for step in planned:
            reader.follow(step)


def test_a_changed_output_is_noticed() -> None:
    shown = " ts | v\n----+---\n 2026-01-01 10:00:00.000 | 21.5\n"
    assert matches(shown, "ts   |    v\n2027-02-03 04:05:06.789 | 21.5")
    for printed in ["", "ts | v", shown.replace("21.5", "21.55"), shown + "more"]:
        assert not matches(shown, printed)
    assert matches("a ... c\n...", "a b c\nd\ne")
    assert json_matches({"a": "...", "b": [1]}, {"a": 2, "b": [1], "c": 3})
    assert not json_matches({"b": [1]}, {"b": [2]})


def test_addresses_that_cannot_be_moved_are_found() -> None:
    assert foreign_addresses("curl http://localhost:6041/x ws://a:b@127.0.0.1:6041?c") == []
    assert foreign_addresses("https://example.com/x http://localhost/x") == ["example.com", "localhost"]
    assert foreign_addresses("WITH ('host' = 'localhost')") == ["localhost"]
