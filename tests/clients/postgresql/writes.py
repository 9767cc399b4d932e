"""Runs the same writes on Tidemark's PostgreSQL port and on PostgreSQL, and compares what they store."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum
from typing import Any

import psycopg

from postgresql.write_cases import (
    COLUMNS,
    NONSENSE,
    VALUES,
    Column,
    Value,
    is_compared_differently,
    is_outside_type,
    is_stored_differently,
)

ZONE = "Europe/Berlin"
ROW_TIME = "'2026-12-01 00:00:00+01'"
# PostgreSQL's refusals of a value that does not fit: too long, out of range, and outside a column's bounds.
DOES_NOT_FIT = ["22001", "22003", "23514"]
WRONG_TYPE, NO_OPERATOR = "42804", "42883"


@dataclass(frozen=True)
class Statement:
    sql: str
    parameters: tuple[str, ...] | None = None
    copied: str | None = None


@dataclass(frozen=True)
class Effect:
    # The table's rows afterwards, as text.
    rows: list[tuple[bytes | None, ...]]
    # The SQLSTATE, if the statement failed.
    error: str = ""
    has_warning: bool = False


class Outcome(Enum):
    SAME = "store the same, or are refused by both"
    WARNED = "are refused by PostgreSQL, and stored with a warning"
    AS_SELECT = "are refused by PostgreSQL, and delete what SELECT finds"
    OUTSIDE_TYPE = "are refused, because Tidemark's type has no such value"
    REFUSED = "are refused only by Tidemark"
    WRONG = "store something else"
    NO_ERROR = "should have been refused"
    INTERNAL = "fail with an internal error"


FAULTS = [Outcome.REFUSED, Outcome.WRONG, Outcome.NO_ERROR, Outcome.INTERNAL]


@dataclass(frozen=True)
class Result:
    outcome: Outcome
    description: str


class Server:
    def __init__(self, connection: psycopg.Connection[Any]) -> None:
        self.connection, self.notices = connection, 0
        connection.add_notice_handler(self.count_notice)
        connection.execute(f"SET TimeZone = '{ZONE}'")

    def count_notice(self, _: psycopg.errors.Diagnostic) -> None:
        self.notices += 1

    def rows(self, table: str) -> list[tuple[bytes | None, ...]]:
        result = self.connection.execute(f"SELECT ts, v FROM {table}").pgresult
        assert result is not None
        return sorted(((result.get_value(row, 0), result.get_value(row, 1)) for row in range(result.ntuples)), key=str)

    def effect(self, statement: Statement, table: str) -> Effect:
        self.notices, error = 0, ""
        try:
            if statement.copied is None:
                self.connection.execute(statement.sql, statement.parameters)
            else:
                with self.connection.cursor().copy(statement.sql) as copy:
                    copy.write_row([ROW_TIME.strip("'"), statement.copied])
        except psycopg.Error as failure:
            if not failure.sqlstate:
                raise
            error = failure.sqlstate
        has_warning = self.notices > 0
        return Effect(self.rows(table), error, has_warning)


def judge(found: Effect, expected: Effect, before: list[tuple[bytes | None, ...]], may_store: bool) -> Outcome:
    """`may_store` says whether a value that PostgreSQL refuses can have a sensible meaning."""
    if found.error.startswith("XX"):
        return Outcome.INTERNAL
    if found.error:
        if found.rows != before:
            return Outcome.WRONG
        return Outcome.SAME if expected.error else Outcome.REFUSED
    if not expected.error:
        return Outcome.SAME if found.rows == expected.rows else Outcome.WRONG
    is_sensible = may_store and expected.error not in DOES_NOT_FIT
    return Outcome.WARNED if is_sensible and found.has_warning else Outcome.NO_ERROR


def literal(value: Value) -> Statement:
    return Statement(f"INSERT INTO t VALUES ({ROW_TIME}, {value.sql})")


def computed_for_a_row(value: Value) -> Statement | None:
    """The value depends on a row, so that it is no constant."""
    if value.type in ("number", "unknown"):
        return None
    return Statement(f"INSERT INTO t SELECT ts, CASE WHEN v = 1 THEN {value.sql} END FROM one")


# The ways to store a value in `t`. None if it has no such form.
INSERTS: dict[str, Callable[[Value], Statement | None]] = {
    "values": literal,
    "select": lambda value: Statement(f"INSERT INTO t SELECT {ROW_TIME}::timestamptz, {value.sql}"),
    "select_from": computed_for_a_row,
    "parameter": lambda value: (
        None
        if value.type == "number"
        else Statement(
            f"INSERT INTO t VALUES ({ROW_TIME}, %s{'' if value.type == 'unknown' else f'::{value.type}'})",
            (value.text,),
        )
    ),
    "copy": lambda value: (
        Statement("COPY t FROM STDIN", copied=value.text) if value.type in ("number", "unknown") else None
    ),
}


class Comparison:
    def __init__(self, tidemark: Server, postgres: Server) -> None:
        self.tidemark, self.postgres = tidemark, postgres
        self.both("CREATE TABLE one (ts TIMESTAMP, v INT)", "CREATE TABLE one (ts timestamptz, v int)")
        self.both(f"INSERT INTO one VALUES ({ROW_TIME}, 1)")

    def both(self, sql: str, in_postgresql: str | None = None) -> None:
        self.tidemark.connection.execute(sql)
        self.postgres.connection.execute(in_postgresql or sql)

    def create(self, in_dialect: str, in_postgresql: str) -> None:
        self.tidemark.connection.execute("SET sql_dialect = 'tdengine'")
        self.both(in_dialect, in_postgresql)
        self.tidemark.connection.execute("SET sql_dialect = 'standard'")

    def inserts(self, form: str) -> Iterator[Result]:
        for column in COLUMNS:
            check = f"CHECK (v BETWEEN {column.bounds[0]} AND {column.bounds[1]})" if column.bounds else ""
            self.both("DROP TABLE IF EXISTS t")
            self.create(
                f"CREATE TABLE t (ts TIMESTAMP, v {column.declared})",
                f"CREATE TABLE t (ts timestamptz, v {column.in_postgresql} {check})",
            )
            for value in VALUES:
                if (statement := INSERTS[form](value)) and not is_stored_differently(value, column):
                    yield self.insert(statement, value, column, f"{form}: {value.sql} into {column.declared}")

    def insert(self, statement: Statement, value: Value, column: Column, description: str) -> Result:
        found, expected = self.tidemark.effect(statement, "t"), self.postgres.effect(statement, "t")
        # Drivers declare their strings as text, so Tidemark reads text as PostgreSQL reads a quoted literal.
        if expected.error == WRONG_TYPE and value.type == "text" and not found.error:
            expected = self.postgres.effect(literal(Value(value.text, "unknown")), "t")
        if found.rows or expected.rows:
            self.both("DELETE FROM t")
        outcome = judge(found, expected, [], value.text not in NONSENSE)
        if outcome == Outcome.REFUSED and is_outside_type(value, column):
            outcome = Outcome.OUTSIDE_TYPE
        return Result(outcome, f"{description}: {found} for {expected}")

    def deletes(self, operator: str) -> Iterator[Result]:
        """Compares a tag of each type, and the primary timestamp, with each value."""
        for column in COLUMNS:
            if column.tags:
                self.both("DROP TABLE IF EXISTS s")
                self.create(
                    f"CREATE STABLE s (ts TIMESTAMP, n INT) TAGS (v {column.declared})",
                    f"CREATE TABLE s (ts timestamptz, n int, v {column.in_postgresql}, tbname text)",
                )
                for name in ["v", "ts"] if column.declared == "TIMESTAMP" else ["v"]:
                    yield from self.deletes_by(column, f"{name} {operator}")

    def deletes_by(self, column: Column, left: str) -> Iterator[Result]:
        tags = [*(Value(text, "unknown").sql for text in column.tags or ()), "NULL"]
        rows = ", ".join(f"('c{index}', {ROW_TIME}, 1, {tag})" for index, tag in enumerate(tags))
        before = None
        for value in VALUES:
            if is_compared_differently(value, column):
                continue
            if before is None:
                self.both("DELETE FROM s")
                self.both(f"INSERT INTO s (tbname, ts, n, v) VALUES {rows}")
                before = self.tidemark.rows("s")
            statement = Statement(f"DELETE FROM s WHERE {left} {value.sql}")
            unselected = None
            with suppress(psycopg.Error):
                unselected = self.tidemark.rows(f"s WHERE ({left} {value.sql}) IS NOT TRUE")
            found, expected = self.tidemark.effect(statement, "s"), self.postgres.effect(statement, "s")
            outcome = judge(found, expected, before, may_store=False)
            if outcome == Outcome.NO_ERROR and expected.error == NO_OPERATOR and found.rows == unselected:
                outcome = Outcome.AS_SELECT
            if outcome == Outcome.REFUSED and is_outside_type(value, column):
                outcome = Outcome.OUTSIDE_TYPE
            yield Result(outcome, f"{statement.sql}, with {column.declared}: {found} for {expected}")
            if not found.rows == expected.rows == before:
                before = None
