"""Compares an answer with the judge's: the same structure and times, and numbers within 1e-9."""

import itertools
import math
from dataclasses import dataclass
from typing import Any

from influxql.endpoint import Answer

TOLERANCE = 1e-9


@dataclass(frozen=True)
class Difference:
    what: str
    detail: str


def difference(found: Answer, expected: Answer, *, is_unordered: bool = False) -> Difference | None:
    """The first one. Errors must be in the same places, but may have other words. Warnings are not compared."""
    if found == expected:
        return None
    try:
        if bool(found.error) != bool(expected.error):
            return Difference("refused" if found.error else "not refused", found.error or expected.error or "")
    except ValueError as error:
        return Difference("not JSON", str(error))
    if found.status != expected.status:
        return unequal("status", found.status, expected.status)
    results = [answer.body.get("results", []) for answer in (found, expected)]
    outlines = [[(result.get("statement_id"), "error" in result) for result in own] for own in results]
    if outlines[0] != outlines[1]:
        return unequal("results", *outlines)
    pairs = zip(*results, strict=True)
    return next(filter(None, (of_result(*pair, is_unordered) for pair in pairs)), None)


def unequal(what: str, found: object, expected: object, place: str = "") -> Difference:
    return Difference(what, f"{place}{found} instead of {expected}")


def of_result(found: Any, expected: Any, is_unordered: bool) -> Difference | None:
    names = [
        [(series.get("name"), series.get("tags")) for series in own.get("series", [])] for own in (found, expected)
    ]
    if names[0] != names[1]:
        return unequal("series", *names)
    if found.keys() - {"messages"} != expected.keys() - {"messages"}:
        return unequal("keys", list(found), list(expected))
    pairs = zip(found.get("series", []), expected.get("series", []), strict=True)
    return next(filter(None, (of_series(*pair, is_unordered) for pair in pairs)), None)


def of_series(found: Any, expected: Any, is_unordered: bool) -> Difference | None:
    place = f"{expected.get('name')} {expected.get('tags', '')}: "
    if found.keys() != expected.keys():
        return unequal("keys", list(found), list(expected), place)
    if found.get("columns") != expected.get("columns"):
        return unequal("columns", found.get("columns"), expected.get("columns"), place)
    rows = [series.get("values", []) for series in (found, expected)]
    if is_unordered:
        rows = [sorted_within_times(own) for own in rows]
    for index, (row, wanted) in enumerate(itertools.zip_longest(*rows)):
        if row is None or wanted is None or row[0] != wanted[0]:
            return unequal("rows", row, wanted, f"{place}row {index}: ")
        if len(row) != len(wanted) or not all(map(same, row, wanted)):
            return unequal("values", row, wanted, f"{place}row {index}: ")
    return None


def sorted_within_times(rows: list[list[Any]]) -> list[list[Any]]:
    def key(row: list[Any]) -> list[str]:
        return [f"{value + 0:.6e}" if type(value) in (int, float) and value else repr(value) for value in row]

    return [row for _, tied in itertools.groupby(rows, lambda row: row[0]) for row in sorted(tied, key=key)]


def same(found: Any, expected: Any) -> bool:
    """`3.0` is not `3`: clients choose a type by the spelling."""
    if found == expected or not all(type(value) in (int, float) for value in (found, expected)):
        return bool(found == expected and type(found) is type(expected))
    return math.isclose(found, expected, rel_tol=TOLERANCE, abs_tol=TOLERANCE)
