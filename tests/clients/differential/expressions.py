"""Random, well-typed expressions of standard SQL."""

import re
from datetime import timedelta

from differential.dataset import SLOTS, WORDS, literal, slot_time
from differential.harness import EPOCH

TYPES = ["int", "int", "float", "decimal", "text", "bool", "time"]
COMPARISONS = ["=", "<>", "<", "<=", ">", ">="]
EITHER = re.compile("\x01([^\x01-\x03]*)\x02([^\x01-\x03]*)\x03")


def either(tidemark, duckdb):
    """Text that is written differently for DuckDB, where DuckDB departs from PostgreSQL."""
    return f"\x01{tidemark}\x02{duckdb}\x03"


def spell(sql, for_duckdb):
    """Resolves each `either`, from the inside out."""
    while EITHER.search(sql):
        sql = EITHER.sub(r"\2" if for_duckdb else r"\1", sql)
    return sql


class Expressions:
    """Expressions over `columns`, a list of (text, type). None of them is inexact, overflows or divides by zero."""

    def __init__(self, random, columns):
        self.random = random
        self.columns = columns

    def column(self, kind):
        """A column of the type, or a constant if there is none."""
        names = [name for name, found in self.columns if found == kind]
        return self.random.choice(names) if names else self.constant(kind)

    def constant(self, kind):
        random = self.random
        match kind:
            case "int":
                return f"({random.randint(-9, -1)})" if random.random() < 0.3 else str(random.randint(0, 9))
            case "float":
                return f"CAST({random.randint(-20, 20) / 4} AS DOUBLE PRECISION)"
            case "decimal":
                return f"({random.randint(-99, 99) / 10})"
            case "text":
                return literal(random.choice(WORDS))
            case "bool":
                return random.choice(["TRUE", "FALSE"])
        return f"TIMESTAMPTZ '{self.instant()}+00:00'"

    def instant(self):
        time = EPOCH + timedelta(milliseconds=slot_time(self.random.randrange(SLOTS)))
        # 02:00 to 03:00 is skipped in Berlin on one of the days.
        return f"{time + timedelta(hours=time.hour == 2):%Y-%m-%d %H:%M:%S.%f}"[:-3]

    def of(self, kind, depth=2):
        """An expression of the type."""
        random = self.random
        if depth <= 0 or (kind != "bool" and random.random() < 0.3):
            return self.column(kind) if random.random() < 0.85 else self.constant(kind)
        templates = CONDITIONAL if random.random() < 0.2 else TEMPLATES[kind]
        return self.fill(random.choice(templates), kind, depth - 1)

    def fill(self, template, kind="int", depth=1):
        """Replaces {type} by an expression, {type.column} by a column, {type.constant} by a constant and {a|b} by a
        choice. `same` is `kind`, and `any` is one random type for the whole template."""
        random = self.random
        aliases = {"same": kind, "any": random.choice(TYPES)}

        def replace(match):
            if "|" in match[1]:
                return random.choice(match[1].split("|"))
            if match[1] in ("compare", "instant"):
                return random.choice(COMPARISONS) if match[1] == "compare" else f"'{self.instant()}'"
            name, _, form = match[1].partition(".")
            name = aliases.get(name, name)
            return getattr(self, form)(name) if form else self.of(name, depth)

        return re.sub(r"\{([^{}]*)\}", replace, template)


CONDITIONAL = [
    "CASE WHEN {bool} THEN {same} ELSE {same} END",
    "CASE WHEN {bool} THEN {same} WHEN {bool} THEN {same} END",
    "CASE {int} WHEN {int.constant} THEN {same} WHEN {int.column} THEN NULL ELSE {same} END",
    "COALESCE({same}, {same})",
    "NULLIF({same}, {same})",
    "{GREATEST|LEAST}({same}, {same})",
]
TEMPLATES = {
    "int": [
        "({int} {+|-} {int})",
        "(CAST({int.column} AS BIGINT) * {int.column})",
        "({int} {/|%} NULLIF({int}, 0))",
        "({int} {/|%} {2|3|(-4)})",
        "(- {int})",
        "ABS({int})",
        "{LENGTH|CHAR_LENGTH}({text})",
        "POSITION({text.constant} IN {text})",
        "CAST({float} AS BIGINT)",
        "({decimal})::BIGINT",
        "CAST({bool} AS INT)",
        "CAST(CAST({int} AS TEXT) AS BIGINT)",
        "CAST(EXTRACT({YEAR|QUARTER|MONTH|WEEK|DAY|DOW|ISODOW|DOY|HOUR|MINUTE} FROM {time}) AS INT)",
        "CAST(FLOOR(date_part('{second|hour|day}', {time})) AS INT)",
    ],
    "float": [
        "({float} {+|-} {float})",
        "({float} {+|-} {int.column})",
        "({float.column} * {int.constant})",
        "({float} / {2|4})",
        "(- {float})",
        "{ABS|FLOOR|CEIL}({float})",
        "({int.column})::DOUBLE PRECISION",
    ],
    "decimal": [
        "({decimal} {+|-} {decimal})",
        "({decimal.column} {+|-|*} {int.constant})",
        "ABS({decimal})",
        "ROUND({decimal}, 1)",
        "CAST({int.column} AS DECIMAL(18,2))",
    ],
    "text": [
        "({text} || {text})",
        "CONCAT({text}, {text}, {int})",
        "{UPPER|LOWER|TRIM|LTRIM|RTRIM}({text})",
        "SUBSTRING({text} FROM {1|2|3} FOR {0|1|2})",
        "{LEFT|RIGHT}({text}, {1|2|-1})",
        "REPLACE({text}, {'a'|'é'|' '}, {text.constant})",
        "SPLIT_PART({text.column} || ' z', ' ', {1|2})",
        "CAST({int} AS {TEXT|VARCHAR})",
        "({bool})::TEXT",
    ],
    "bool": [
        "({any} {compare} {any})",
        "({any.column} {compare} {any.constant})",
        "({any.constant} {compare} {any.column})",
        "({int} {compare} {float})",
        "({int.column} {compare} {decimal.constant})",
        "({float.column} {compare} {-2.5|0|0.25|3})",
        "({time.column} {compare} {instant})",
        "({time.column} {BETWEEN|NOT BETWEEN} {instant} AND {time.constant})",
        "({bool} {AND|OR} {bool})",
        "({bool} {AND|OR} {bool})",
        "({bool} {AND|OR} NULL)",
        "(NOT {bool})",
        "(NOT {bool})",
        "({any} IS {NULL|NOT NULL})",
        "({bool} IS {TRUE|NOT TRUE|FALSE|NOT FALSE|UNKNOWN})",
        "({any} IS {DISTINCT|NOT DISTINCT} FROM {any})",
        "({any} {BETWEEN|NOT BETWEEN} {any} AND {any})",
        "({any.column} {IN|NOT IN} ({any.constant}, {any.constant}{|, NULL}))",
        "({int} {IN|NOT IN} (0, 1, 2, 3, {int}{|, NULL}))",
        "({text} {LIKE|NOT LIKE|ILIKE|NOT ILIKE} {'a%'|'%B%'|'_'|'__'|'é%'|'%ж%'|'%'|''|'r_'|'süd'})",
        "({text.column} {=|<>|>} {'r0'|'r1'|'r5'|'north'|'Süd'})",
    ],
    "time": [
        "date_trunc('{second|minute|hour|day|week|month|quarter|year}', {time})",
        "date_bin(INTERVAL '{15 minutes|1 hour|7 hours|1 day}', {time}, {time.constant})",
        "({time} {+|-} INTERVAL '{90 seconds|1 hour|1 hour 30 minutes|24 hours}')",
        "(date_trunc('day', {time}) {+|-} INTERVAL '{1 day|2 days|1 week|1 month}')",
        "CAST(CAST({time} AS DATE) AS TIMESTAMPTZ)",
    ],
}
