"""Compares two results. Values must be identical, also in the sign of zero, unless the name of a column says otherwise.

A name that starts with `equal` marks a value that SQL lets the server pick among equal ones, such as the minimum of
0 and -0, or of '1 day' and '24 hours'. `near` marks a statistic or a quotient, whose last digits depend on the method.
"""

import math
import re
from decimal import Context, Decimal

from postgresql.servers import Cell, Interval, Rows

EQUAL, NEAR = "equal", "near"
# Marks the text of a decimal, for `without_scale`.
SCALED = "scaled"
# For `near` columns only. The absolute part is for results that cancel to zero.
RELATIVE_ERROR, ABSOLUTE_ERROR = 1e-9, 1e-9
ALL_DIGITS = Context(prec=2000)
DAYS = {"year": 360, "mon": 30, "day": 1}


def difference(found: Rows, expected: Rows, is_ordered: bool) -> str | None:
    """Describes the first difference."""
    if found.names != expected.names:
        return f"the columns are {found.names}, expected {expected.names}"
    exact = [index for index, name in enumerate(expected.names) if not name.startswith(NEAR)]
    near = [index for index in range(len(expected.names)) if index not in exact]
    spelled = [spellings(expected.names[index], found.columns[index], expected.columns[index]) for index in exact]
    sides = []
    for side, result in enumerate([found, expected]):
        rows = [
            ([column[side][row] for column in spelled], [result.columns[index][row] for index in near])
            for row in range(len(result.columns[0]))
        ]
        sides.append(rows if is_ordered else sorted(rows, key=lambda row: row[0]))
    counts = f"{len(sides[0])} rows, expected {len(sides[1])}"
    for left, right in zip(*sides, strict=False):
        if left[0] != right[0] or not all(map(is_near, left[1], right[1])):
            shown = [", ".join(texts + [str(value) for value in values]) for texts, values in (left, right)]
            return f"{counts}; found ({shown[0]}), expected ({shown[1]})"
    return None if len(sides[0]) == len(sides[1]) else counts


def without_scale(rows: Rows) -> Rows:
    """Removes the zeros at the end of the fractions in `scaled` columns."""

    def trimmed(value: Cell) -> Cell:
        return value.rstrip("0").rstrip(".") if isinstance(value, str) and "." in value else value

    columns = zip(rows.names, rows.columns, strict=True)
    return Rows(
        rows.names, [list(map(trimmed, cells)) if name.startswith(SCALED) else cells for name, cells in columns]
    )


def spellings(name: str, found: list[Cell], expected: list[Cell]) -> tuple[list[str], list[str]]:
    """The values of one column as texts that are equal if the values agree."""
    is_any_equal = name.startswith(EQUAL)
    are_floats = all(any(isinstance(value, float) for value in column) for column in (found, expected))
    are_intervals = any(isinstance(value, Interval) for value in expected)

    def spell(value: Cell) -> str:
        if isinstance(value, float) and are_floats and not is_any_equal:
            return repr(value)
        if isinstance(value, int | float | Decimal) and not isinstance(value, bool):
            return f"{Decimal(str(value)).normalize(ALL_DIGITS):f}" if value else "0"
        if isinstance(value, str) and are_intervals and is_any_equal:
            return f"{seconds(value):f} s"
        return repr(value)

    return list(map(spell, found)), list(map(spell, expected))


def seconds(interval: str) -> Decimal:
    """The length by which intervals are compared."""
    days = sum(int(count) * DAYS[unit] for count, unit in re.findall(r"(-?\d+) (year|mon|day)", interval))
    length = Decimal(days * 86_400)
    if clock := re.search(r"(-?)(\d+):(\d+):([\d.]+)", interval):
        length += (int(clock[2]) * 3600 + int(clock[3]) * 60 + Decimal(clock[4])) * (-1 if clock[1] else 1)
    return length.normalize(ALL_DIGITS)


def is_near(found: Cell, expected: Cell) -> bool:
    if not (isinstance(found, int | float | Decimal) and isinstance(expected, int | float | Decimal)):
        return found == expected
    both_nan = math.isnan(found) and math.isnan(expected)
    return both_nan or math.isclose(found, expected, rel_tol=RELATIVE_ERROR, abs_tol=ABSOLUTE_ERROR)
