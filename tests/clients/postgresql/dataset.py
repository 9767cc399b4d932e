"""The rows of one seed. They are few, and full of awkward values."""

import math
from dataclasses import dataclass
from datetime import datetime, timedelta
from decimal import Decimal
from random import Random

import pyarrow as pa

Value = None | bool | int | float | Decimal | str | datetime
Row = dict[str, Value]

# Each zone with two instants at which its clock changes, or else two ends of months.
ZONES = {
    "Europe/Berlin": ("2024-03-31T01:00Z", "2024-10-27T01:00Z"),
    "America/New_York": ("2025-03-09T07:00Z", "2025-11-02T06:00Z"),
    # By half an hour.
    "Australia/Lord_Howe": ("2024-04-06T15:00Z", "2024-10-05T15:30Z"),
    # At midnight.
    "America/Sao_Paulo": ("2018-02-18T02:00Z", "2018-11-04T03:00Z"),
    "Asia/Kolkata": ("2024-01-31T18:30Z", "2024-02-29T18:30Z"),
    "UTC": ("2021-01-01T00:00Z", "2024-02-29T00:00Z"),
}
SPECIAL = [math.nan, math.inf, -math.inf, -0.0, 0.0]
TEXTS = ["", " ", "a", "b", "Ab", "ab", "abcabc", "pump 1", "a pump", "pumps", "a\nb", "a.b", "50%", "a_b", "it's"]
TEXTS += ["x\\y", " pad ", "a,b,,c", "Ünï", "straße", "日本語", "v12-x345", "line\n"]


@dataclass(frozen=True)
class Column:
    # One of `tree.TYPES`.
    kind: str
    declared: str
    in_postgresql: str
    arrow: pa.DataType
    values: list[Value]


def decimals(numbers: str) -> list[Value]:
    return [Decimal(number) for number in numbers.split()]


COLUMNS = {
    "g": Column("small", "INT", "int", pa.int32(), [0, 1, 1, 2, 3]),
    "h": Column("small", "TINYINT", "smallint", pa.int8(), [-3, -1, 0, 1, 2, 5]),
    "i": Column("int", "INT", "int", pa.int32(), [-1000, -7, -1, 0, 1, 2, 3, 7, 10, 221, 100_000]),
    "l": Column("int", "BIGINT", "bigint", pa.int64(), [-(2**31) - 1, -5, 0, 1, 3, 100, 2**24 + 1, 2**31]),
    "w": Column("int", "SMALLINT UNSIGNED", "int", pa.uint16(), [0, 1, 2, 200, 65_535]),
    "c": Column(
        "decimal", "DECIMAL(10,2)", "numeric(10,2)", pa.decimal128(10, 2), decimals("-2.5 -0.01 0 1 2.5 3.49 3.5 99.95")
    ),
    "e": Column(
        "decimal",
        "DECIMAL(20,6)",
        "numeric(20,6)",
        pa.decimal128(20, 6),
        decimals("-1.005 0.000001 1 2.5 12345.678905"),
    ),
    # Sums of these are exact in any order.
    "f": Column(
        "double", "DOUBLE", "float8", pa.float64(), [*SPECIAL, -2.5, -1.0, 0.5, 1.0, 1.5, 2.5, 3.0, 20.0, 90.0]
    ),
    "x": Column(
        "double", "DOUBLE", "float8", pa.float64(), [-7.7, -0.0, 1e-5, 0.1, 1.005, 2.0, 2.675, 10.3, 123456.789]
    ),
    "r": Column("real", "FLOAT", "real", pa.float32(), [*SPECIAL, -1.5, 0.1, 1.0, 2.5, 10.3, 1234.567]),
    "s": Column("text", "VARCHAR(20)", "text", pa.string(), [*TEXTS]),
    "u": Column("text", "NCHAR(20)", "text", pa.string(), [*TEXTS]),
    "flag": Column("bool", "BOOL", "bool", pa.bool_(), [False, True]),
}
# The child tables of `readings`, with their tags `site` and `level`.
CHILDREN: dict[str, tuple[str | None, int | None]] = {
    "r0": ("north", 1),
    "r1": ("north", None),
    "r2": ("south", 2),
    "r3": (None, 2),
}
# `k` is unique and never NULL. `ts` is unique within a child table.
KINDS = {"ts": "instant", "k": "int", "seen": "instant"} | {name: column.kind for name, column in COLUMNS.items()}
TAG_KINDS = {"site": "text", "level": "small", "tbname": "text"}
READINGS, EVENTS = 36, 8


class Dataset:
    """`readings` is a super table, and `events` a normal table with the same columns."""

    def __init__(self, seed: int) -> None:
        self.random = Random(f"rows {seed}")
        self.zone = list(ZONES)[seed % len(ZONES)]
        self.precision = self.random.choice(["ms", "us"])
        self.times = [self.time() for _ in range(READINGS)]
        self.tables: dict[str, list[Row]] = {}
        for index, child in enumerate(CHILDREN):
            self.tables[child] = self.rows(range(index, READINGS, len(CHILDREN)))
        self.tables["events"] = self.rows(range(EVENTS))
        # Older versions of some rows, which are flushed and then overwritten.
        self.overwritten = {
            table: [self.row(-1, row["ts"]) for row in rows[::4]] for table, rows in self.tables.items()
        }

    def time(self) -> datetime:
        """Near a clock change, or a day from it."""
        choice = self.random.choice
        step = timedelta(days=choice([-31, -1, -1, 0, 0, 0, 1, 1, 7]), minutes=30 * self.random.randint(-3, 3))
        fraction = choice([0, 0, 0, 0, 500_000, 700_000, 59_999_000, 1_234_567 if self.precision == "us" else 1_000])
        return datetime.fromisoformat(choice(ZONES[self.zone])) + step + timedelta(microseconds=fraction)

    def rows(self, keys: range) -> list[Row]:
        times = self.random.sample(sorted(set(self.times)), len(keys))
        return [self.row(key, time) for key, time in zip(keys, times, strict=True)]

    def row(self, key: int, time: Value) -> Row:
        values = {"seen": self.time()} | {name: self.random.choice(column.values) for name, column in COLUMNS.items()}
        return {"ts": time, "k": key} | {
            name: None if self.random.random() < 0.15 else value for name, value in values.items()
        }

    def arrow(self, rows: list[Row]) -> pa.Table:
        time = pa.timestamp(self.precision, "UTC")
        types = {"ts": time, "k": pa.int32(), "seen": time} | {name: column.arrow for name, column in COLUMNS.items()}
        return pa.Table.from_pylist(rows, pa.schema(types))


def quoted(value: Value) -> str:
    """A literal without a type."""
    return "NULL" if value is None else "'" + str(value).replace("'", "''") + "'"
