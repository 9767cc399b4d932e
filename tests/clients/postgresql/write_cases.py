"""The column types and values whose pairs are written."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Column:
    declared: str
    in_postgresql: str
    # The bounds of an integer type that PostgreSQL lacks.
    bounds: tuple[int, int] | None = None
    # The tags of the child tables that DELETE chooses from, as text. None if a tag cannot have the type.
    tags: tuple[str, ...] | None = ("0", "1", "3")


COLUMNS = [
    Column("BOOL", "boolean", tags=("true", "false")),
    Column("TINYINT", "smallint", (-128, 127)),
    Column("SMALLINT", "smallint"),
    Column("INT", "integer"),
    Column("BIGINT", "bigint", tags=("1", "9007199254740992", "9007199254740993")),
    Column("TINYINT UNSIGNED", "smallint", (0, 2**8 - 1)),
    Column("SMALLINT UNSIGNED", "integer", (0, 2**16 - 1)),
    Column("INT UNSIGNED", "bigint", (0, 2**32 - 1)),
    Column("FLOAT", "real", tags=("1", "2.5", "2.7")),
    Column("DOUBLE", "double precision", tags=("1", "2.5", "2.7")),
    Column("DECIMAL(10,2)", "numeric(10,2)", tags=None),
    Column("DECIMAL(30,0)", "numeric(30,0)", tags=None),
    Column("VARCHAR(40)", 'varchar(40) COLLATE "C"', tags=("1", "t", "unavailable")),
    Column("NCHAR(4)", 'varchar(4) COLLATE "C"', tags=("1", "t", "äöüß")),
    Column("VARBINARY(64)", "bytea", tags=("1", "\\x0102")),
    Column("TIMESTAMP", "timestamptz", tags=("2026-07-01 12:00:00", "2026-12-01 00:00:00")),
]


@dataclass(frozen=True)
class Value:
    text: str
    # Its type in PostgreSQL. "number" is a bare numeric literal, and "unknown" a quoted one.
    type: str

    @property
    def sql(self) -> str:
        quoted = "'" + self.text.replace("'", "''") + "'"
        return {"number": self.text, "unknown": quoted}.get(self.type, f"CAST({quoted} AS {self.type})")


# No type but text has a sensible value for these.
NONSENSE = ["unavailable", "21 C", "x" * 50, "2026-02-30"]
TIMES = ["2026-12-01", "2026-07-01 12:00:00", "2026-12-01 00:00:00.123456+05:30", "2026-10-25 00:30:00+00"]

TEXTS = {
    "number": [
        *["0", "1", "-1", "3", "128", "256", "32768", "3000000000", "9007199254740993", "9223372036854775808"],
        *["2.5", "-2.5", "2.7", "0.005", "127.5", "1234567.891", "9007199254740993.0", "1e3"],
    ],
    "unknown": [
        *["", "1", " 3 ", "-1", "2.7", "1e3", "3000000000", "t", "off", "yes", "NaN", "-Infinity", "null"],
        *["äöüß", "\\x0102", "it's", "ab    ", "20261201", "2026-07-01 12:00 CET", *TIMES, *NONSENSE],
    ],
    "boolean": ["true", "false"],
    "smallint": ["1", "-32768"],
    "integer": ["0", "3", "2147483647"],
    "bigint": ["1", "3000000000", "9007199254740993"],
    "real": ["2.5", "2.7", "NaN"],
    "double precision": ["1", "2.5", "3.5", "-0.4", "1234567.891", "1e300", "NaN", "Infinity"],
    "numeric(20,3)": ["1", "2.5", "-2.5", "2.675", "9007199254740993"],
    "text": ["1", "2.7", "t", "äöüß", "\\x0102", TIMES[0], *NONSENSE],
    "bytea": ["\\x0102", "1"],
    "timestamptz": TIMES,
    "timestamp": TIMES[:2],
    "date": [TIMES[0], "20261201"],
    "interval": ["1 day 02:00:00"],
}
VALUES = [Value(text, type_name) for type_name, texts in TEXTS.items() for text in texts]


def is_stored_differently(value: Value, column: Column) -> bool:
    """Text columns keep the spelling of a number or time. Connectors bind text as bytes, and times as text."""
    if value.type in ("timestamptz", "timestamp", "date", "interval") and column.in_postgresql == "bytea":
        return True
    is_text = column.in_postgresql.startswith("varchar")
    return is_text and (value.type in ("bytea", "timestamptz", "timestamp") or value == Value("1e3", "number"))


def is_outside_type(value: Value, column: Column) -> bool:
    """DECIMAL has no NaN, and TIMESTAMP no infinity. A quoted integer must fit the type that it is compared with."""
    if column.bounds and value.type == "unknown" and value.text.removeprefix("-").isdigit():
        return not column.bounds[0] <= int(value.text) <= column.bounds[1]
    return (column.declared.partition("(")[0], value.text) in [("DECIMAL", "NaN"), ("TIMESTAMP", "-Infinity")]


def is_compared_differently(value: Value, column: Column) -> bool:
    """A decimal that is compared with a FLOAT is converted to FLOAT."""
    return column.declared == "FLOAT" and value.type in ("number", "numeric(20,3)")
