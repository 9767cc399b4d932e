"""Cases from the field about time zones and Unicode that involve several protocols. Each test has its case's id."""

import json
import os
import subprocess
from datetime import datetime

import pytest
import requests
import taosws
from adbc_driver_flightsql import dbapi

ROOT = ("root", "taosdata")


@pytest.fixture
def db(new_database):
    return new_database()


@pytest.fixture
def rest(http, db):
    def run(statement, **parameters):
        body = statement if isinstance(statement, bytes) else statement.encode()
        response = requests.post(f"http://{http}/rest/sql/{db}", body, params=parameters, auth=ROOT)
        return json.loads(response.content.decode())

    return run


@pytest.fixture
def bind(grpc, db):
    options = {"username": ROOT[0], "password": ROOT[1], "adbc.flight.sql.rpc.call_header.database": db}
    with dbapi.connect(f"grpc://{grpc}", db_kwargs=options, autocommit=True) as connection:
        with connection.cursor() as cursor:
            yield lambda statement, *values: cursor.executemany(statement, [values])


def test_times_without_an_offset_follow_the_session(http, grpc, db, rest):
    def tidemark(command, *arguments):
        line = [os.environ["TIDEMARK_TEST_BINARY"], command, "-h", grpc, *arguments]
        output = subprocess.run(line, capture_output=True, check=True).stdout
        return [json.loads(row) for row in output.splitlines()]

    zone, midnight_ms = "Asia/Shanghai", 1_714_521_600_000
    literals = ["'2024-05-01 08:00:00'", "'2024-05-01T00:00:00Z'", "'2024-05-01T08:00:00+08:00'", midnight_ms]
    rest("CREATE TABLE t (ts TIMESTAMP, k INT PRIMARY KEY, v INT)")
    rest(f"CREATE TOPIC {db} AS SELECT ts FROM t")
    for key, literal in enumerate(literals):
        assert rest(f"INSERT INTO t VALUES ({literal}, {key}, 0)", conn_tz=zone)["data"] == [[1]]

    select = "SELECT ts FROM t WHERE ts = '2024-05-01 08:00:00'"
    assert rest(select, conn_tz=zone)["data"] == [["2024-05-01T08:00:00.000+08:00"]] * 4
    assert rest(select)["data"] == []
    websocket = taosws.connect(f"ws://root:taosdata@{http}/{db}?timezone={zone}")
    assert ["2024-05-01 08:00:00" in str(time) for (time,) in websocket.query(select)] == [True] * 4
    shown = tidemark("sql", "-d", db, "--tz", zone, "-o", "json", "-s", select)
    assert shown == [{"ts": "2024-05-01T08:00:00.000+08:00"}] * 4
    messages = tidemark("subscribe", db, "--group", "g", "--from", "earliest", "--limit", "4")
    assert [datetime.fromisoformat(message["row"]["ts"]).timestamp() * 1000 for message in messages] == [
        midnight_ms
    ] * 4


@pytest.mark.parametrize("character", ["x", "中", "🙂"])
def test_nchar_counts_characters_and_is_never_cut(http, db, rest, bind, character):
    fits, too_long = character * 4, character * 5
    rest("CREATE STABLE s (ts TIMESTAMP, note NCHAR(4)) TAGS (site NCHAR(4))")
    assert rest(f"INSERT INTO a USING s TAGS ('{fits}') VALUES (1, '{fits}')")["code"] == 0
    bind("INSERT INTO s (tbname, site, ts, note) VALUES (?, ?, ?, ?)", "b", fits, 2, fits)
    for name, site, note in [("site", too_long, fits), ("note", fits, too_long)]:
        refusal = rest(f"INSERT INTO c USING s TAGS ('{site}') VALUES (3, '{note}')")
        assert refusal["code"] == 0x2653 and all(
            part in refusal["desc"] for part in (name, "5 characters", "NCHAR(4)")
        ), refusal
        with pytest.raises(dbapi.Error, match=rf"{name} NCHAR\(4\) length=5"):
            bind("INSERT INTO s (tbname, site, ts, note) VALUES (?, ?, ?, ?)", "c", site, 3, note)
    assert rest("SELECT site, note FROM s")["data"] == [[fits, fits]] * 2

    # Line protocol widens the column and the tag.
    for text in (character * 2, fits, too_long):
        line = f'l,site={text} note=L"{text}" {len(text)}'
        url = f"http://{http}/influxdb/v1/write?db={db}&precision=ms"
        assert requests.post(url, line.encode(), auth=ROOT).status_code == 204
    assert rest("SELECT site, note FROM l ORDER BY _ts")["data"] == [[character * size] * 2 for size in (2, 4, 5)]


def test_text_keeps_nul_and_refuses_invalid_utf8(rest, bind):
    rest("CREATE TABLE t (ts TIMESTAMP, s VARCHAR(8), n NCHAR(8), b VARBINARY(8))")
    assert rest("INSERT INTO t VALUES (1, 'a\0b', 'a\0b', 'a\0b')")["code"] == 0
    bind("INSERT INTO t VALUES (?, ?, ?, ?)", 2, "a\0b", "a\0b", b"a\0b")
    assert rest("SELECT s, n, b FROM t")["data"] == [["a\0b", "a\0b", "610062"]] * 2

    for column in "sn":
        assert rest(f"INSERT INTO t (ts, {column}) VALUES (3, '".encode() + b"\xff')")["code"] != 0
        with pytest.raises(dbapi.Error, match="UTF-8"):
            bind(f"INSERT INTO t (ts, {column}) VALUES (?, ?)", 3, b"\xff")
    assert rest(r"INSERT INTO t (ts, b) VALUES (4, '\xFF')")["code"] == 0
    bind("INSERT INTO t (ts, b) VALUES (?, ?)", 5, b"\xff")
    assert rest("SELECT s, n, b FROM t WHERE ts > 2")["data"] == [[None, None, "ff"]] * 2
