"""pandas and ADBC create, fill and replace tables with their defaults."""

from datetime import date

import adbc_driver_postgresql.dbapi as adbc
import pandas as pd
import psycopg
import pytest
import sqlalchemy as sa

# Two devices at one instant.
FRAME = pd.DataFrame({"device": ["a", "b"], "timestamp": pd.Timestamp.now("UTC").floor("s"), "v": [1234567.891, 2]})
ROWS = [("a", 1234567.891), ("b", 2)]


def stored(connection):
    assert connection.execute("SHOW TABLES").fetchall() == [("t",)]
    return connection.execute("SELECT device, v FROM t ORDER BY device").fetchall()


@pytest.mark.parametrize("driver", ["psycopg2", "psycopg"])
def test_pandas_leaves_the_old_rows_or_the_new_ones(port, database, connection, driver):
    engine = sa.create_engine(port.url(database, f"postgresql+{driver}"))
    FRAME.to_sql("t", engine)
    assert stored(connection) == ROWS
    # CREATE TABLE fails for the first, and INSERT for the second.
    for bad in [FRAME[["v"]], FRAME.assign(device="x" * 70_000)]:
        with pytest.raises((sa.exc.DBAPIError, pd.errors.DatabaseError)):
            bad.to_sql("t", engine, if_exists="replace")
        assert stored(connection) == ROWS
    FRAME.tail(1).to_sql("t", engine, if_exists="replace")
    assert stored(connection) == ROWS[1:]
    engine.dispose()


@pytest.mark.parametrize("columns", [["device", "timestamp", "v"], ["timestamp", "device", "v"]])
def test_devices_stay_apart_without_an_index(port, database, connection, columns):
    with adbc.connect(port.url(database)) as loader:
        FRAME[columns].to_sql("t", loader, schema="public", index=False)
    assert stored(connection) == ROWS


def test_adbc_creates_and_replaces_a_table(port, database, connection):
    with adbc.connect(port.url(database)) as loader:
        # Without a schema, pandas would find the tables of the other tests.
        FRAME.assign(day=date(2026, 1, 2)).to_sql("t", loader, schema="public")
        assert stored(connection) == ROWS
        assert connection.execute("SELECT DISTINCT day::date FROM t").fetchall() == [(date(2026, 1, 2),)]
        FRAME.tail(1).to_sql("t", loader, schema="public", if_exists="replace", index=False)
        assert stored(connection) == ROWS[1:]


def test_adbc_is_refused_where_times_would_shift(port, database, connection):
    naive = FRAME.assign(timestamp=FRAME.timestamp.dt.tz_localize(None))
    with adbc.connect(port.url(database)) as loader:
        FRAME.to_sql("t", loader, schema="public", index=False)
        with loader.cursor() as cursor:
            cursor.execute("SET TimeZone = 'Europe/Berlin'")
        with pytest.raises((adbc.Error, pd.errors.DatabaseError)) as refusal:
            naive.to_sql("t", loader, schema="public", if_exists="replace", index=False)
        assert "without a time zone" in str(refusal.value.__cause__ or refusal.value)
        loader.rollback()
        assert stored(connection) == ROWS


def test_a_block_is_one_load_and_a_statement_outside_of_it_another(port, database, connection):
    connection.execute("CREATE TABLE t (ts timestamptz, device text, v float8)")
    insert = "INSERT INTO t VALUES ('2026-01-01', 'a', {})"
    warnings = []
    connection.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
    connection.execute(f"{insert.format(1)}; {insert.format(2)}")
    assert stored(connection) == [("a", 2)]
    assert ["earlier load" in warning for warning in warnings] == [True]
    with connection.transaction():
        connection.execute(insert.format(3))
        with connection.cursor().copy("COPY t FROM STDIN") as copy:
            copy.write_row(("2026-01-01", "a", 4))
    assert sorted(stored(connection)) == [("a", 3), ("a", 4)]
    with connection.cursor().copy("COPY t TO STDOUT") as copy:
        assert [len(row) for row in copy.rows()] == [3, 3]


def test_a_row_that_is_resent_after_a_savepoint_is_stored_once(connection):
    connection.execute("CREATE TABLE t (ts timestamptz, device text, v float8)")
    insert = "INSERT INTO t VALUES ('2026-01-01', 'a', 1)"
    connection.execute(f"BEGIN; SAVEPOINT batch; {insert}; ROLLBACK TO batch; {insert}; COMMIT")
    assert stored(connection) == [("a", 1)]


def test_a_drop_waits_for_its_commit(port, database, connection):
    connection.execute("CREATE TABLE t (ts timestamptz PRIMARY KEY, device text, v float8)")
    with port.connect(database, autocommit=False) as other:
        other.execute("DROP TABLE t")
        other.rollback()
        assert stored(connection) == []
        other.execute("DROP TABLE t")
    assert connection.execute("SHOW TABLES").fetchall() == []


def test_a_failed_reload_keeps_the_deleted_rows(port, database, connection):
    engine = sa.create_engine(port.url(database, "postgresql+psycopg"))
    FRAME.to_sql("t", engine, index=False)
    with pytest.raises((sa.exc.DBAPIError, pd.errors.DatabaseError)):
        FRAME.assign(unknown=1).to_sql("t", engine, if_exists="delete_rows", index=False)
    assert stored(connection) == ROWS
    FRAME.tail(1).to_sql("t", engine, if_exists="delete_rows", index=False)
    assert stored(connection) == ROWS[1:]
    with port.connect(database, autocommit=False) as other:
        assert other.execute("DELETE FROM t WHERE timestamp <= %s", [FRAME.timestamp[0]]).rowcount == 1
        other.rollback()
    assert stored(connection) == ROWS[1:]
    engine.dispose()


@pytest.mark.parametrize(
    ("script", "message"),
    [
        ("DROP TABLE t; ALTER TABLE t_new RENAME TO t", "RENAME TO"),
        ("DROP TABLE t CASCADE; SELECT 1; COMMENT ON TABLE t_new IS 'new'", "COMMENT ON"),
        ("DELETE FROM t; DELETE FROM t WHERE device = 'b'", "DELETE statement"),
    ],
)
def test_a_script_with_an_unsupported_change_runs_nothing(connection, script, message):
    connection.execute("CREATE TABLE t (ts timestamptz, device text, v float8); INSERT INTO t VALUES (now(), 'a', 1)")
    with pytest.raises(psycopg.Error, match=message):
        connection.execute(script)
    assert stored(connection) == [("a", 1)]


def test_a_script_drops_nothing_for_an_invalid_definition(connection):
    connection.execute("CREATE TABLE t (ts timestamptz, device text, v float8); INSERT INTO t VALUES (now(), 'a', 1)")
    script = "DROP TABLE t; DROP TABLE IF EXISTS u; CREATE TABLE t (ts timestamptz, device text, v float8 {})"
    with pytest.raises(psycopg.errors.FeatureNotSupported):
        connection.execute(script.format("DEFAULT 0"))
    assert stored(connection) == [("a", 1)]
    connection.execute(script.format(""))
    assert stored(connection) == []
