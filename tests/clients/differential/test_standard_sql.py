"""Standard SQL gives the same rows as DuckDB."""

from datetime import datetime
from random import Random

import duckdb
import pytest

from differential.dataset import EVENTS, READINGS, STORAGES, TAGS, Dataset, literal
from differential.expressions import spell
from differential.harness import Database, difference, milliseconds, query_count, report, seeds
from differential.queries import Queries

ZONES = ["UTC", "Europe/Berlin", "Asia/Kolkata"]
LIKE_POSTGRESQL = """
    SET threads = 1;
    SET integer_division = true;
    SET default_null_order = 'nulls_last_on_asc_first_on_desc';
    CREATE MACRO date_bin(stride, t, origin) AS
        timezone('UTC', time_bucket(stride, timezone('UTC', t), timezone('UTC', origin)));
"""


def load_duckdb(dataset):
    connection = duckdb.connect(config={"autoinstall_known_extensions": False})
    connection.execute(LIKE_POSTGRESQL)
    for table, columns in [("readings", READINGS | TAGS | {"tbname": ("", "TEXT")}), ("events", EVENTS)]:
        types = {"ts": "TIMESTAMPTZ"} | {name: types[1] for name, types in columns.items()}
        connection.execute(f"CREATE TABLE {table} ({', '.join(f'{quote(name)} {types[name]}' for name in types)})")
        rows = [", ".join(constant(row[name], types[name]) for name in types) for row in dataset.rows(table)]
        connection.execute(f"INSERT INTO {table} VALUES ({'), ('.join(rows)})")
    for child in dataset.tags:
        connection.execute(f"CREATE TABLE {child} AS SELECT * FROM readings WHERE tbname = '{child}'")
    return connection


def quote(name):
    return f'"{name}"'


def constant(value, type_name):
    if type_name == "TIMESTAMPTZ":
        return f"timezone('UTC', epoch_ms({literal(value)}::BIGINT))"
    return literal(value)


def duckdb_rows(connection, sql, zone):
    connection.execute(f"SET TimeZone = '{zone}'")
    columns = [column.to_pylist() for column in connection.sql(sql).to_arrow_table().columns]
    plain = [[milliseconds(value) if isinstance(value, datetime) else value for value in column] for column in columns]
    return list(zip(*plain, strict=True))


@pytest.mark.parametrize("storage", STORAGES)
@pytest.mark.parametrize("seed", seeds())
def test_random_queries(http, new_database, seed, storage):
    dataset = Dataset(seed, shared_times=True)
    random = Random(f"standard {seed} {storage}")
    queries, count = Queries(random), query_count(90)
    failures, with_rows = [], 0
    with load_duckdb(dataset) as reference, Database(http, new_database, dataset, storage) as database:
        for _ in range(count):
            query, zone = queries.query(), random.choice(ZONES)
            sql = spell(query.sql, for_duckdb=False)
            try:
                expected = duckdb_rows(reference, spell(query.sql, for_duckdb=True), zone)
            except duckdb.Error as error:
                failures.append(f"{sql}\n  DuckDB refuses it: {error}")
                continue
            with_rows += bool(expected)
            if problem := database.check(sql, expected, query.is_ordered, dialect="standard", conn_tz=zone):
                failures.append(f"{sql}\n  in {zone}: {problem}")
    report(failures, seed, storage)
    assert with_rows > count / 3, "too few queries return rows to compare"


def test_a_lost_write_is_detected(http, new_database):
    dataset = Dataset(0, shared_times=True)
    sql = "SELECT tbname, ts, i, s FROM readings"
    with load_duckdb(dataset) as reference, Database(http, new_database, dataset, "both") as database:
        expected = duckdb_rows(reference, sql, "UTC")
        assert database.check(sql, expected, False, dialect="standard") is None
        database.rows(f"DELETE FROM r0 WHERE ts = {dataset.rows('r0')[0]['ts']}")
        assert database.check(sql, expected, False, dialect="standard")
        assert database.check("SELECT missing FROM readings", [], False, dialect="standard").startswith("refused")


@pytest.mark.parametrize(
    ("found", "expected"),
    [
        ([(0,)], [(None,)]),
        ([("",)], [(None,)]),
        ([(1,)], [(True,)]),
        ([("1",)], [(1,)]),
        ([(3.5,)], [(3,)]),
        ([(1_711_756_800_001.0,)], [(1_711_756_800_000.0,)]),
        ([(1,), (1,), (2,)], [(1,), (2,), (2,)]),
        ([(1,)], [(1,), (1,)]),
        ([(1,)], [(1, 2)]),
    ],
)
def test_the_comparison_detects_wrong_rows(found, expected):
    assert difference(found, expected, is_ordered=False)


def test_the_comparison_detects_a_wrong_order():
    assert difference([(1,), (2,)], [(2,), (1,)], is_ordered=True)
    assert difference([(1,), (2,)], [(2,), (1,)], is_ordered=False) is None
