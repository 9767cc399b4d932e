"""The parts of one generated query.

InfluxQL defines no order for points of different series at the same time. If a query merges such points, it gets no
part whose result depends on their order, and its rows of equal time are compared in any order.
"""

import math
import re
from collections.abc import Sequence
from datetime import UTC, datetime
from random import Random
from typing import TypeVar

from influxql.dataset import CPU, DAY, DISK, GRID, HOUR, MINUTE, POLICY, SECOND, STRINGS, Dataset

T = TypeVar("T")

AGGREGATES = ["count", "sum", "mean", "median", "spread", "stddev", "min", "max"]
UNITS = {"s": SECOND, "m": MINUTE, "h": HOUR, "d": DAY, "w": 7 * DAY}
# Their last digits depend on the order of the additions.
ROUNDED = ["mean", "stddev"]
TRANSFORMATIONS = [
    "derivative({})",
    "derivative({}, 1s)",
    "non_negative_derivative({}, 10m)",
    "difference({})",
    "non_negative_difference({})",
    "moving_average({}, 3)",
    "cumulative_sum({})",
    "elapsed({}, 1s)",
]


def quoted(name: str) -> str:
    return f'"{name}"'


def literal(text: str) -> str:
    return "'" + text.replace("'", "\\'") + "'"


def duration(text: str) -> int:
    return int(text[:-1]) * UNITS[text[-1]]


class Clauses:
    """Chooses the measurement, the tags to group by and the time range first: the other parts depend on them."""

    def __init__(self, random: Random, dataset: Dataset) -> None:
        self.random, self.dataset = random, dataset
        self.measurement = self.pick([CPU, CPU, GRID, GRID, DISK])
        first, second = self.measurement.tags
        self.tags: list[str] = self.pick([[], [], [first], [first], [second], [second, first], ["*"]])
        # Whether the order of rows with the same time is undefined.
        self.is_unordered = False
        self.zone = dataset.zone
        # That of the latest `window`.
        self.length = 0
        if self.chance(0.5):
            self.start = dataset.change - random.randint(1, 150) * MINUTE
            self.end = dataset.change + random.randint(1, 150) * MINUTE
            self.intervals = ["200s", "5m", "7m", "10m", "30m", "1h", "2h"]
        else:
            self.start = dataset.start + random.randint(-6, 48) * HOUR + self.pick([0, 0, 1_234_000_000])
            self.end = dataset.end + random.randint(-20, 6) * HOUR
            self.intervals = ["1h", "90m", "2h", "6h", "12h", "1d", "2d", "1w"]

    @property
    def merges(self) -> bool:
        """Whether points of several series meet in one series of the result."""
        return self.tags != ["*"] and len(self.tags) < 2

    @property
    def has_ties(self) -> bool:
        return self.merges and self.measurement.has_ties

    def avoid_ties(self) -> None:
        if self.has_ties:
            self.measurement = CPU

    def pick(self, choices: Sequence[T]) -> T:
        return self.random.choice(choices)

    def chance(self, share: float) -> bool:
        return self.random.random() < share

    def maybe(self, share: float, text: str) -> str:
        return text if self.chance(share) else ""

    def source(self) -> str:
        policy = self.pick(["", "", "", '"autogen".', f'"{POLICY}".' if self.measurement is CPU else ""])
        return policy + quoted(self.measurement.name)

    def tag(self) -> str:
        return self.pick(list(self.measurement.tags))

    def field(self) -> str:
        return quoted(self.pick(self.measurement.fields))

    def number(self) -> str:
        return quoted(self.pick([name for name in self.measurement.fields if name not in ("s", "b")]))

    def aggregate(self, *, is_compared: bool = False) -> str:
        """One number for each window. `is_compared` if a rounding error in it could change the result by much."""
        names = AGGREGATES + ["mean", "mean", "mode", "percentile"] + ([] if self.has_ties else ["first", "last"])
        name = self.pick(names)
        if name in ("mode", "percentile"):
            field = "v" if self.merges else self.pick("vw")
            # A window with too few points for a percentile below 50 makes the judge lose later windows and series.
            return f'{name}("{field}"' + (")" if name == "mode" else f", {self.pick([50, 75, 95, 99.9, 100])})")
        if name == "count":
            return self.pick(["count({})", "count({})", "count(distinct({}))"]).format(self.field())
        return f'{name}("v")' if is_compared and name in ROUNDED else f"{name}({self.number()})"

    def transformation(self, argument: str) -> str:
        return self.pick(TRANSFORMATIONS).format(argument)

    def tag_condition(self) -> str:
        tag = self.tag()
        values = self.measurement.tags[tag]
        key = quoted(tag) + self.maybe(0.3, "::tag") if self.chance(0.95) else '"absent"'
        if self.chance(0.55):
            return f"{key} {self.pick(['=', '=', '!=', '<>'])} {literal(self.pick([*values, 'other']))}"
        one, other = (value.replace("/", "\\/") for value in self.random.sample(values, 2))
        pattern = self.pick([f"^{one}$", f"^({one}|{other})$", ".*", ".+", "^$", "(?i)[aw]", "a|1"])
        return f"{key} {self.pick(['=~', '=~', '!~'])} /{pattern}/"

    def field_condition(self) -> str:
        operator = self.pick(["=", "!=", "<", "<=", ">", ">="])
        conditions = [
            f"{self.number()}{self.maybe(0.3, '::field')} {operator} {self.pick([0, 2, 3, 2.5, -1, 40])}",
            f"{self.number()} {self.pick('<>')} {self.pick([1, 5, 30.5])}",
            f"{self.number()} {self.pick('+-*/')} 2 {operator} {self.number()}",
            f'"s" {self.pick(["=", "!="])} {literal(self.pick(STRINGS))}',
            f'"s" {self.pick(["=~", "!~"])} /^o/',
            f'"b" {self.pick(["=", "!="])} {self.pick(["true", "false"])}',
            f"{self.number()} {self.pick(['=', '!='])} '3'",
        ]
        return self.pick(conditions + conditions[:2])

    def condition(self, field_share: float = 0.3) -> str:
        parts = [
            self.field_condition() if self.chance(field_share) else self.tag_condition()
            for _ in range(self.pick([1, 1, 1, 2, 2, 3]))
        ]
        text = parts[0] + "".join(f" {self.pick(['AND', 'OR'])} {part}" for part in parts[1:])
        return f"({text})" if parts[1:] else text

    def grafana_range(self) -> str:
        return f"time >= {self.start // 10**6}ms and time <= {self.end // 10**6}ms"

    def time_range(self) -> str:
        after, before = self.pick([">", ">="]), self.pick(["<", "<="])
        return f"time {after} {self._time(self.start)} AND time {before} {self._time(self.end)}"

    def _time(self, time: int) -> str:
        utc = datetime.fromtimestamp(time // SECOND, UTC)
        forms = [str(time), f"{time // SECOND}s", f"'{utc:%Y-%m-%dT%H:%M:%SZ}'", f"'{utc:%Y-%m-%d %H:%M:%S}'"]
        return self.pick([*forms, f"{(time + DAY) // SECOND}s - 1d", f"'{utc:%Y-%m-%dT%H:%M:%S}.5+00:00' + 1m"])

    def where(self, time_range: str) -> str:
        parts = " AND ".join(filter(None, [self.maybe(0.45, self.condition()), time_range]))
        return parts and f" WHERE {parts}"

    def window(self) -> str:
        interval, offset = self.pick(self.intervals), self.maybe(0.15, self.pick(["1m", "-15m", "7h"]))
        self.length = duration(interval)
        # Such windows overlap. The judge then moves points between them, or repeats a window, series by series.
        if self.dataset.splits_windows(self.length):
            self.zone = "Asia/Kathmandu"
        # The judge misplaces such a window.
        if offset and self.dataset.changes_within(self.length, int(math.fmod(duration(offset), self.length))):
            self.zone = "Asia/Kathmandu"
        return f"time({interval}{offset and ', ' + offset})"

    def fill(self) -> str:
        return self.maybe(0.8, f" fill({self.pick(['null', 'none', 'none', '0', '-1.5', 'previous', 'linear'])})")

    def group_by(self, window: str = "") -> str:
        tags = [tag if tag == "*" else quoted(tag) + self.maybe(0.3, "::tag") for tag in self.tags]
        parts = ", ".join(filter(None, [window, *tags]))
        return parts and f" GROUP BY {parts}"

    def ending(self, columns: str = "", *, offsets: bool = True) -> str:
        """ORDER BY, the limits and the zone. Grafana's builder has no offsets."""
        # With a LIMIT, the judge's top and bottom see only the first points, unless they have tags.
        is_misjudged = re.match(r"(top|bottom)\([^,]+, \d+\)", columns)
        text = self.maybe(0.15, " ORDER BY time DESC")
        if not self.is_unordered and not is_misjudged and self.chance(0.2):
            text += f" LIMIT {self.pick([1, 2, 5, 20])}" + self.maybe(0.4 * offsets, f" OFFSET {self.pick([1, 3])}")
        if self.tags and self.chance(0.1):
            text += f" SLIMIT {self.pick([1, 2, 3])}" + self.maybe(0.4 * offsets, " SOFFSET 1")
        zone = self.pick([self.zone] * 4 + ["Asia/Kolkata", "UTC"])
        return text + self.maybe(0.3, f" tz('{zone}')")
