"""Logins, the order of messages, cancellation and limits."""

import asyncio
import os
import random
import signal
import socket
import ssl
import struct
import time
from contextlib import ExitStack, closing
from pathlib import Path

import asyncpg
import psycopg
import psycopg2
import psycopg_pool
import pytest
import requests

from postgres_port.messages import (
    FLUSH,
    GSS_REQUEST,
    SSL_REQUEST,
    SYNC,
    Wire,
    bind,
    describe,
    execute,
    message,
    parse,
    query,
    startup,
    strings,
)
from postgres_port.port import HOST, PATIENCE_S, serve

PASSWORD = "Secret-123"
ENDLESS = "SELECT n FROM generate_series(1, 100000000000) AS s(n)"
SLOW = "SELECT sum(n % 7) FROM generate_series(1, 100000000000) AS s(n)"
INSERT = "INSERT INTO t VALUES ($1, $2)"


def moment(n):
    return f"2024-01-01 00:00:00.{n:06}+00"


def eventually(condition):
    deadline = time.monotonic() + PATIENCE_S
    while not (value := condition()):
        assert time.monotonic() < deadline
        time.sleep(0.02)
    return value


def resident_bytes(port):
    status = Path(f"/proc/{port.pid}/status").read_text()
    return int(status.split("RssAnon:")[1].split()[0]) << 10


@pytest.fixture
def wire(port, database, sql):
    sql(f"CREATE TABLE {database}.t (ts TIMESTAMP, v INT)")
    with Wire(port) as wire:
        yield wire.log_in(database=database)


@pytest.fixture(params=["port", "tls_port"])
def any_port(request):
    return request.getfixturevalue(request.param)


def test_each_driver_logs_in_with_a_password_or_a_token(any_port):
    async def with_asyncpg(password):
        connection = await asyncpg.connect(any_port.url(), password=password)
        assert await connection.fetchval("SELECT 1") == 1
        await connection.close()

    with any_port.connect() as connection:
        assert connection.pgconn.ssl_in_use == bool(any_port.ca)
        (token,) = connection.execute("CREATE TOKEN drivers FROM USER root").fetchone()
    for password in ["taosdata", token]:
        assert any_port.psql("postgres", "-Atc", "SELECT 1", password=password) == "1\n"
        any_port.connect(password=password).close()
        with closing(psycopg2.connect(**any_port.options(password=password))) as old:
            assert old.server_version == 150000
        asyncio.run(with_asyncpg(password))
    with pytest.raises(asyncpg.InvalidPasswordError):
        asyncio.run(with_asyncpg("wrong"))
    any_port.node("connections.cjs", "postgres")


def test_a_token_is_only_the_password_of_its_own_user(port, sql):
    sql(f"CREATE USER bob PASS '{PASSWORD}'")
    [[token]] = sql("CREATE TOKEN of_bob FROM USER bob")
    with Wire(port) as wire:
        assert wire.ask(startup(), message("p", strings(token))) == "RE."
        assert (wire.error["S"], wire.error["C"]) == ("FATAL", "28P01")


def test_a_server_with_a_certificate_requires_tls(tls_port):
    with pytest.raises(psycopg.OperationalError, match="requires TLS"):
        tls_port.connect(sslmode="disable")
    with Wire(tls_port) as wire:
        assert wire.ask(SSL_REQUEST, startup()) == "E."
        assert wire.error["C"] == "08P01"
    context = ssl.create_default_context(cafile=tls_port.ca)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.set_alpn_protocols(["postgresql"])
    with context.wrap_socket(socket.create_connection((HOST, tls_port.number)), server_hostname=HOST) as direct:
        direct.sendall(startup())
        assert (direct.selected_alpn_protocol(), direct.recv(1)) == ("postgresql", b"R")


def test_encryption_is_declined_and_the_version_is_negotiated_down(port):
    with Wire(port) as wire:
        for request in [GSS_REQUEST, SSL_REQUEST]:
            wire.socket.sendall(request)
            assert wire.input.read(1) == b"N"
        assert wire.ask(startup(2, **{"_pq_.new": "on"}), until="R") == "vR"
        assert wire.bodies["v"] == struct.pack("!hhi", 3, 0, 1) + strings("_pq_.new")
        assert wire.ask(message("p", strings("taosdata"))).endswith("SKZ")
        assert len(wire.bodies["K"]) == 8


def test_startup_parameters(port, database, sql):
    options = "-c TimeZone=Asia/Tokyo --statement-timeout=5s"
    with port.connect(database, options=options, application_name="meter reader") as connection:
        assert connection.info.parameter_status("TimeZone") == "Asia/Tokyo"
        assert connection.execute("SHOW statement_timeout").fetchone() == ("5s",)
        assert any("meter reader" in row for row in sql("SHOW CONNECTIONS"))
    for name in ["postgres", "root", "template1"]:
        assert database in port.psql(name, "-Atc", "SHOW DATABASES")


def test_a_hidden_database_is_refused_like_a_missing_one(port, database, sql):
    sql(f"CREATE USER stranger PASS '{PASSWORD}'")
    for name in [database, "missing"]:
        with Wire(port) as wire:
            assert wire.ask(startup(user="stranger", database=name), message("p", strings(PASSWORD))) == "RRE."
            assert (wire.error["C"], wire.error["M"]) == ("3D000", f'database "{name}" does not exist')


def test_a_script_stops_at_its_first_error(wire):
    script = "SELECT 'é';\n SELECT v FROM missing; SELECT 3"
    assert wire.ask(query(script)) == "TDCEZ"
    assert (wire.error["C"], wire.error["D"]) == ("42P01", "Tidemark error 0x2603")
    assert script[int(wire.error["P"]) - 1 :].startswith("missing") and wire.error["H"]
    assert wire.ask(query("-- ping")) == "IZ"
    assert wire.ask(parse(""), bind(), describe("P"), execute(), SYNC) == "12nIZ"


def test_text_that_is_not_utf8_is_refused_and_not_stored(wire):
    assert wire.ask(message("Q", b"SELECT '\xe9'\0")) == "EZ"
    assert wire.error["C"] == "22021"


def test_portals_are_suspended_and_end_with_their_transaction(wire):
    five = parse("SELECT n FROM generate_series(1, 5) AS s(n) WHERE n >= $1", "five")
    assert wire.ask(five, describe("S", "five"), FLUSH, until="T") == "1tT"
    portals = [bind(1, statement="five", portal="a"), bind(4, statement="five", portal="b")]
    assert wire.ask(*portals, execute("a", 2), execute("b"), execute("a", 2), FLUSH, until="C") == "22DDsDDC"
    assert wire.ask(execute("a", 2), execute("a"), SYNC) == "DDsDCCZ"
    assert wire.ask(execute("a"), SYNC) == "EZ" and wire.error["C"] == "34000"
    assert wire.ask(query("BEGIN")) == "CZ"
    assert wire.ask(portals[0], execute("a", 1), SYNC) == "2DsZ"
    assert wire.ask(execute("a", 1), parse("COMMIT"), bind(), execute(), execute("a"), SYNC) == "Ds12CEZ"
    assert wire.ask(five, SYNC) == "EZ" and wire.error["C"] == "42P05"
    assert wire.ask(message("C", b"Sfive\0"), message("C", b"Pnone\0"), portals[0], SYNC) == "33EZ"
    assert wire.error["C"] == "26000"


def test_after_an_error_everything_up_to_sync_is_skipped(wire):
    one = [parse("SELECT 1"), bind(), execute()]
    assert wire.ask(*one, parse("SELEC"), *one, query("SELECT 1"), FLUSH, until="E") == "12DCE"
    assert wire.ask(SYNC, *one, SYNC) == "Z"
    assert wire.ask() == "12DCZ"
    assert wire.ask(parse(INSERT), bind(1), execute(), SYNC) == "1EZ" and wire.error["C"] == "08P01"


@pytest.mark.parametrize("bad", [None, 0, 37, 99])
@pytest.mark.parametrize("parses_again", [False, True])
def test_a_batch_acknowledges_exactly_the_stored_rows(wire, database, sql, bad, parses_again):
    again, reply = ([parse(INSERT)], "12n") if parses_again else ([], "2n")
    rows = [[*again, bind(moment(n), "x" if n == bad else n), describe("P"), execute()] for n in range(100)]
    good = 100 if bad is None else bad
    expected = "1" + f"{reply}C" * good + ("" if bad is None else f"{reply}E") + "Z"
    assert wire.ask(parse(INSERT), *(part for row in rows for part in row), SYNC) == expected
    assert [row[0] for row in sql(f"SELECT v FROM {database}.t")] == list(range(good))


def test_a_batch_is_stored_before_what_follows_it(wire):
    rows = [bind(moment(1), 1), execute(), bind(moment(1), 2), execute()]
    assert wire.ask(parse(INSERT), *rows, parse("SELECT v FROM t"), bind(), execute(), SYNC) == "12C2C12NDCZ"
    assert wire.bodies["D"].endswith(b"2")
    assert wire.ask(parse(INSERT), bind(moment(2), 3), execute(), bind(1), SYNC) == "12CEZ"
    assert wire.ask(bind(moment(3), 4), execute(), FLUSH, until="C") == "2C"
    assert wire.bodies["C"] == strings("INSERT 0 1")


def test_a_large_batch_and_a_pipeline_of_psycopg(connection):
    connection.execute("CREATE TABLE t (ts TIMESTAMP, v INT)")
    with connection.cursor() as cursor:
        cursor.executemany("INSERT INTO t VALUES (%s, %s)", [(moment(n), n) for n in range(10_000)])
        assert cursor.rowcount == 10_000
    with pytest.raises(psycopg.errors.UndefinedTable), connection.pipeline():
        connection.execute("SELECT * FROM missing")
        connection.execute("DELETE FROM t")
    assert connection.execute("SELECT count(*) FROM t").fetchone() == (10_000,)


def test_pools_reuse_a_connection_after_an_error(port, database):
    async def with_asyncpg():
        async with asyncpg.create_pool(port.url(database), min_size=1, max_size=1) as pool:
            first = await pool.fetchval("SELECT pg_backend_pid()")
            with pytest.raises(asyncpg.UndefinedTableError):
                await pool.fetch("SELECT * FROM missing")
            assert await pool.fetchval("SELECT pg_backend_pid()") == first

    asyncio.run(with_asyncpg())
    check = psycopg_pool.ConnectionPool.check_connection
    with psycopg_pool.ConnectionPool(port.dsn(database), min_size=1, check=check) as pool:
        with pytest.raises(psycopg.errors.UndefinedTable), pool.connection() as connection:
            first = connection.info.backend_pid
            connection.execute("SELECT * FROM missing")
        with pool.connection() as connection:
            assert connection.execute("SELECT pg_backend_pid()").fetchone() == (first,)


def test_ctrl_c_in_psql_cancels_the_query(port, sql):
    with port.start_psql("postgres", "-c", SLOW) as psql:
        eventually(lambda: sql("SHOW QUERIES"))
        psql.send_signal(signal.SIGINT)
        assert "canceling statement due to user request" in psql.communicate(timeout=PATIENCE_S)[1]
    eventually(lambda: not sql("SHOW QUERIES"))


def test_cancel_needs_the_key_and_a_statement(wire, sql):
    wire.cancel()
    assert wire.ask(query(ENDLESS), until="D") == "TD"
    wire.cancel(wire.bodies["K"][:4] + bytes(byte ^ 1 for byte in wire.bodies["K"][4:]))
    assert len(sql("SHOW QUERIES")) == 1
    wire.cancel()
    # The query ends although its client does not read.
    eventually(lambda: not sql("SHOW QUERIES"))
    assert wire.ask().lstrip("D") == "EZ" and wire.error["C"] == "57014"
    assert wire.ask(query("SELECT 1")) == "TDCZ"


def test_cancel_ends_a_copy(wire):
    assert wire.ask(query("COPY t FROM STDIN"), until="G") == "G"
    wire.cancel()
    assert wire.ask() == "EZ" and wire.error["C"] == "57014"
    assert wire.ask(message("d", b"late"), message("c"), query("SELECT 1")) == "TDCZ"


def test_statement_timeout(connection):
    connection.execute("SET statement_timeout = 100")
    with pytest.raises(psycopg.errors.QueryCanceled, match="statement timeout"):
        connection.execute(SLOW)
    assert connection.info.transaction_status == psycopg.pq.TransactionStatus.IDLE


def test_kill_query_ends_a_suspended_portal(wire, sql):
    assert wire.ask(parse(ENDLESS), bind(), execute(rows=1), FLUSH, until="s") == "12Ds"
    [[kill_id, *_]] = sql("SHOW QUERIES")
    sql(f"KILL QUERY '{kill_id}'")
    eventually(lambda: not sql("SHOW QUERIES"))
    assert wire.ask(execute(rows=1), SYNC) == "EZ" and "KILL QUERY" in wire.error["M"]


@pytest.mark.parametrize("messages", [query(SLOW), query(ENDLESS), parse(ENDLESS) + bind() + execute(rows=1)])
def test_a_client_that_leaves_frees_its_query(wire, sql, messages):
    wire.socket.sendall(messages)
    eventually(lambda: sql("SHOW QUERIES"))
    wire.close()
    eventually(lambda: not sql("SHOW QUERIES"))


def test_a_fetch_size_streams_in_bounded_memory(wire, port):
    assert wire.ask(parse(ENDLESS), bind(), execute(rows=1000), FLUSH, until="s").endswith("Ds")
    before = resident_bytes(port)
    for _ in range(100):
        assert wire.ask(execute(rows=1000), FLUSH, until="s") == "D" * 1000 + "s"
    assert wire.bodies["D"].endswith(b"101000") and resident_bytes(port) - before < 32 << 20


def test_a_cursor_moves_over_ten_million_rows(connection, port):
    before = resident_bytes(port)
    with connection.transaction():
        connection.execute(f"DECLARE c CURSOR FOR {ENDLESS}")
        assert connection.execute("MOVE 10000000 IN c").rowcount == 10_000_000
        assert connection.execute("FETCH 1 FROM c").fetchone() == (10_000_001,)
        assert resident_bytes(port) - before < 32 << 20


@pytest.mark.parametrize(
    "data",
    [
        b"Q\x7f\xff\xff\xff" + b"x" * 100_000,
        b"Q\0\0\0\0",
        message("?"),
        message("Q", b"SELECT 1"),
        message("B", b"\0\0\0\0\xff\xff"),
        message("p", strings("taosdata")),
    ],
    ids=lambda data: repr(data[:12]),
)
def test_a_malformed_message_closes_only_its_connection(wire, connection, data):
    assert wire.ask(data) == "E."
    assert (wire.error["S"], wire.error["C"]) == ("FATAL", "08P01")
    assert connection.execute("SELECT 1").fetchone() == (1,)


@pytest.mark.parametrize("data", [b"GET / HTTP/1.1\r\n\r\n", b"\0\0\0\x08\0\x02\0\0", startup() + query("SELECT 1")])
def test_a_malformed_login_gets_an_error(port, data):
    with Wire(port) as wire:
        assert wire.ask(data).lstrip("R") == "E."


def test_random_requests_always_end_with_ready_for_query(wire):
    chance = random.Random(1)
    texts = [INSERT, "SELECT * FROM t", "SELEC", "", "BEGIN", "ROLLBACK", "FETCH 1 FROM a", "CLOSE ALL", "DISCARD ALL"]
    texts += ["DECLARE a CURSOR FOR SELECT 1", "COPY t TO STDOUT", "DEALLOCATE a"]

    def request():
        name, other = chance.choices(["", "", "a"], k=2)
        values = chance.choice([[], [], [moment(1), 1], [moment(2), "x"]])
        return chance.choice(
            [
                parse(chance.choice(texts), name) + bind(*values, statement=name, portal=other) + execute(other),
                bind(*values, statement=name, portal=other),
                execute(name, chance.randint(-1, 2)),
                describe(chance.choice("SP"), name),
                message("C", chance.choice([b"S", b"P"]) + strings(name)),
                chance.choice([FLUSH, message("d", b"x"), message("c")]),
            ]
        )

    for _ in range(500):
        replies = wire.ask(*(request() for _ in range(chance.randint(1, 4))), SYNC)
        assert replies.endswith("Z") and "E" not in replies[:-2], replies
        assert wire.error.get("C") != "XX000", wire.error
        if wire.bodies["Z"] == b"E":
            wire.ask(query("ROLLBACK"))


def test_portals_are_bounded(wire):
    assert wire.ask(parse("SELECT 1"), *(bind(portal=f"p{n}") for n in range(300)), SYNC) == "1" + "2" * 256 + "EZ"
    assert wire.error["C"] == "54000"


def test_dropping_a_user_ends_its_connections(port, sql):
    sql(f"CREATE USER ann PASS '{PASSWORD}'")
    with Wire(port) as idle, Wire(port) as busy:
        idle.log_in(PASSWORD, user="ann")
        busy.log_in(PASSWORD, user="ann").socket.sendall(query(SLOW))
        eventually(lambda: sql("SHOW QUERIES"))
        sql("DROP USER ann")
        for wire in [idle, busy]:
            assert wire.ask().lstrip("T") == "E." and wire.error["C"] == "57P01"
    eventually(lambda: not sql("SHOW QUERIES"))


def test_a_full_port_refuses_logins_but_cancels_and_a_stop_is_announced(tmp_path):
    with serve(tmp_path, postgres_connections_max=1) as port, Wire(port) as wire, Wire(port) as other:
        assert wire.log_in().ask(query(ENDLESS), until="D") == "TD"
        assert other.ask(startup()) == "E." and other.error["C"] == "53300"
        wire.cancel()
        assert wire.ask().endswith("EZ")
        metrics = requests.get(f"http://{port.http}/metrics").text
        for name in ["connections", "refused_connections_total", "statements_total", "errors_total"]:
            assert f"tidemark_postgres_{name} 1\n" in metrics
        os.kill(port.pid, signal.SIGTERM)
        assert wire.ask() == "E." and wire.error["C"] == "57P01"


def test_an_idle_connection_takes_less_than_50_kib(tmp_path):
    # A new server has no freed memory that would hide the growth.
    with serve(tmp_path) as port, ExitStack() as stack:

        def connect():
            assert stack.enter_context(Wire(port)).log_in().ask(query("SELECT repeat('x', 60000)")) == "TDCZ"

        connect()
        before = resident_bytes(port)
        for _ in range(300):
            connect()
        assert resident_bytes(port) - before < 300 * 50 << 10
