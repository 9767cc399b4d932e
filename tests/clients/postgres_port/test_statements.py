"""Transactions, settings, cursors and pools."""

import asyncio
from datetime import UTC, datetime

import asyncpg
import psycopg
import psycopg2
import pytest
from psycopg import errors
from psycopg.pq import TransactionStatus

SERIES = "SELECT n FROM generate_series(1, 2500) AS n ORDER BY n"
ENDLESS = "WITH RECURSIVE r (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r) SELECT count(*) FROM r"


def one(connection, statement, *parameters):
    return connection.execute(statement, parameters or None).fetchone()[0]


def test_tidemarks_own_statements_have_tags(connection, database):
    for statement, tag in [
        ("CREATE STABLE s (ts TIMESTAMP, v INT) TAGS (t INT)", "CREATE STABLE"),
        ("INSERT INTO a USING s TAGS (1) VALUES ('2024-01-01', 1), ('2024-01-02', 2)", "INSERT 0 2"),
        ("SHOW STABLES", "SELECT 1"),
        (f"SHOW {database}.TABLES", "SELECT 1"),
        ("DESCRIBE s", "SELECT 3"),
        ("SHOW server_version", "SELECT 1"),
        ("DELETE FROM a", "DELETE 2"),
        ("RESET QUERY CACHE", "RESET"),
        ("-- ping", None),
    ]:
        assert connection.execute(statement).statusmessage == tag, statement
    assert connection.execute("SHOW STABLES", prepare=True).fetchall() == [("s",)]


def test_a_rollback_says_that_the_rows_remain(connection):
    notices = []
    connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    connection.execute("CREATE TABLE t (ts TIMESTAMP, v INT)")
    with connection.transaction():
        with pytest.raises(errors.UndefinedTable), connection.transaction():
            connection.execute("INSERT INTO missing VALUES (now, 1)")
        assert notices == []
        connection.execute("INSERT INTO t VALUES (now, 1)")
        with pytest.raises(errors.DivisionByZero):
            connection.execute("SELECT 1 / 0")
        assert connection.info.transaction_status == TransactionStatus.INERROR
        with pytest.raises(errors.InFailedSqlTransaction):
            connection.execute("SELECT %s", [1])
        raise psycopg.Rollback
    assert [notice.partition(":")[0] for notice in notices] == ["writes were not undone"]
    assert one(connection, "SELECT count(*) FROM t") == 1


@pytest.mark.parametrize(
    "write",
    ["INSERT INTO t VALUES (now, 1)", "/* x */ DELETE FROM t", "DROP TABLE t", "COPY t FROM STDIN"],
)
def test_a_read_only_transaction_refuses(connection, write):
    connection.execute("CREATE TABLE t (ts TIMESTAMP, v INT)")
    connection.read_only = True
    with pytest.raises(errors.ReadOnlySqlTransaction), connection.transaction():
        assert one(connection, "SELECT count(*) FROM t") == 0
        connection.execute(write)


def test_the_zone_applies_to_literals_results_and_prepared_statements(port, database):
    with port.connect(database, options="-c TimeZone=Asia/Tokyo") as connection:
        query = "SELECT TIMESTAMPTZ '2024-01-01 09:00'"
        assert connection.execute(query, prepare=True).fetchone()[0] == datetime(2024, 1, 1, tzinfo=UTC)
        assert one(connection, "SELECT set_config('TimeZone', %s, false)", "Europe/Berlin") == "Europe/Berlin"
        assert connection.info.parameter_status("TimeZone") == "Europe/Berlin"
        assert connection.execute(query, prepare=True).fetchone()[0] == datetime(2024, 1, 1, 8, tzinfo=UTC)
        connection.execute("RESET ALL")
        assert one(connection, "SELECT current_setting('timezone')") == "Asia/Tokyo"


def test_search_path_and_use_choose_the_database(connection, database, new_database, sql):
    other = new_database()
    sql(f"CREATE TABLE {other}.t (ts TIMESTAMP, v INT)")
    with connection.transaction():
        connection.execute(f'SET LOCAL search_path = "$user", {other}, public')
        assert one(connection, "SELECT count(*) FROM t") == 0
    with pytest.raises(errors.UndefinedTable):
        connection.execute("SELECT * FROM t")
    connection.execute(f"USE {other}")
    assert [one(connection, "SHOW search_path"), one(connection, "SELECT current_schema()")] == [other, other]
    connection.execute("DISCARD ALL")
    assert one(connection, "SELECT current_schema()") == database


def test_the_dialect_applies_to_the_rest_of_a_script(port, database):
    script = r"""SELECT 7 / 2; SET sql_dialect = 'tdengine'; SELECT 7 / 2, 'a\';', "b" """
    assert port.psql(database, "-Atqc", script) == "3\n3.5|a';|b\n"


def test_statement_timeout_cancels_a_query(connection):
    connection.execute("SET statement_timeout = '100ms'")
    with pytest.raises(errors.QueryCanceled, match="statement timeout"):
        connection.execute(ENDLESS)
    connection.execute("RESET statement_timeout")
    assert one(connection, "SELECT 1") == 1


def test_application_name_is_listed(connection, sql):
    connection.execute("SET application_name = 'nightly report'")
    assert "nightly report" in [cell for row in sql("SHOW CONNECTIONS") for cell in row]


def test_named_cursors_of_psycopg(connection):
    with connection.transaction():
        with connection.cursor("c") as cursor:
            cursor.execute("SELECT n FROM generate_series(1, 2500) AS n WHERE n > %s ORDER BY n", [10])
            assert (cursor.description[0].name, cursor.fetchmany(2)) == ("n", [(11,), (12,)])
            cursor.scroll(1000)
            assert [n for (n,) in cursor] == list(range(1013, 2501))
        connection.execute(f"DECLARE lost CURSOR FOR {SERIES}; DECLARE held CURSOR WITH HOLD FOR {SERIES}")
    assert one(connection, "FETCH held") == 1
    with pytest.raises(errors.InvalidCursorName):
        connection.execute("FETCH lost")
    with pytest.raises(errors.NoActiveSqlTransaction):
        connection.execute("DECLARE c CURSOR FOR SELECT 1")


def test_named_cursors_of_psycopg2_and_psql(port, database):
    connection = psycopg2.connect(**port.options(database))
    with connection, connection.cursor("c") as cursor:
        cursor.execute(SERIES)
        assert [n for (n,) in cursor] == list(range(1, 2501))
    connection.reset()
    connection.close()
    assert port.psql(database, "-At", "-v", "FETCH_COUNT=1000", script=SERIES).split() == [*map(str, range(1, 2501))]


def test_asyncpgs_pool_resets_and_reuses_a_connection(port, database):
    async def run():
        seen = []
        async with asyncpg.create_pool(port.url(database), min_size=1, max_size=1) as pool:
            for _ in range(2):
                async with pool.acquire() as connection:
                    seen.append((connection.get_server_pid(), await connection.fetchval("SHOW statement_timeout")))
                    async with connection.transaction(isolation="serializable", readonly=True, deferrable=True):
                        await connection.execute("SET statement_timeout = '1h'")
        assert seen == [(seen[0][0], "0")] * 2

    asyncio.run(run())


def test_statements_that_change_and_report_are_described_as_they_answer(connection, database):
    def columns(result):
        return [(result.fname(index), result.ftype(index)) for index in range(result.nfields)]

    connection.execute("CREATE STABLE s (ts TIMESTAMP, v INT) TAGS (t INT)")
    chain = '{"ruleChain": {"name": "c"}, "metadata": {"nodes": [], "connections": []}}'
    raw = connection.pgconn
    for statement in [
        "CREATE TOKEN described FROM USER root",
        f"CREATE MQTT DEVICE 'd' INTO {database}.s",
        "ALTER MQTT DEVICE 'd' TOKEN",
        "ALTER MQTT DEVICE 'd' GATEWAY",
        f"CREATE OR REPLACE RULE CHAIN FROM JSON '{chain}'",
        f"CHECK DATABASE {database}",
        f"COMPACT DATABASE {database}",
    ]:
        raw.prepare(b"", statement.encode())
        described, answer = raw.describe_prepared(b""), raw.exec_(statement.encode())
        assert (answer.error_message, columns(described)) == (b"", columns(answer)), statement


@pytest.mark.parametrize("prepare", [False, True])
def test_an_error_points_into_the_whole_text(connection, prepare):
    statement = " /* é */\n DECLARE c CURSOR WITH HOLD FOR SELECT missing"
    with pytest.raises(errors.UndefinedColumn) as raised:
        connection.execute(statement, prepare=prepare)
    assert statement[int(raised.value.diag.statement_position) - 1 :] == "missing"


def test_deallocate_drops_a_prepared_statement(connection):
    raw = connection.pgconn
    assert raw.prepare(b"s", b"SELECT 1").error_message == b""
    assert raw.exec_(b"DEALLOCATE s").command_status == b"DEALLOCATE"
    for failed in [raw.exec_prepared(b"s", []), raw.exec_(b"DEALLOCATE s")]:
        assert failed.error_field(psycopg.pq.DiagnosticField.SQLSTATE) == b"26000"
