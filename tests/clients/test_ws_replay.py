"""Replays the frames of the Node, Java and Go connectors on `/ws`, and compares replies byte by byte."""

import json
import re
import struct
from contextlib import closing
from http.client import HTTPConnection

import pytest
import requests

from own_server import OwnServer
from ws_frames import ROOT, Socket, decode_block

DEFLATE = "permessage-deflate; server_no_context_takeover; client_no_context_takeover"
FETCH_HEAD = "ffffffffffffffff 0700000000000000 0100 0700000000000000"


def fetch_without_timing(socket, result):
    frame = socket.binary(7, result, b"\1\0")
    return frame[:18] + frame[26:]


def test_node_session(http):
    socket = Socket(http)
    version = socket.ok("conn", connector="nodejs-ws-v3.5.0", **ROOT)["version"]
    assert re.fullmatch(r"3(\.\d+){3}", version) and socket.ok("version")["version"] == version
    assert socket.query("use information_schema")["is_update"]
    for option in (3, 2):
        socket.ok("options_connection", options=[{"option": option, "value": None}])
    assert socket.rows("select server_version()") == [(version,)]
    assert socket.ok("get_server_info")["info"] == version
    assert socket.ok("get_current_db")["db"] == "information_schema"


def test_java_session_prefetches_with_one_request_id(http, new_database):
    socket, req_id = Socket(http), 2**64 - 2
    reply = socket.ok("conn", db=new_database(), tz="", app="java", ip="", list_instances=True, req_id=req_id, **ROOT)
    assert reply["list_instances"] == []
    socket.query("CREATE TABLE t (ts TIMESTAMP, n INT)")
    socket.query("INSERT INTO t VALUES " + "".join(f"({n},{n})" for n in range(20_000)))
    reply = socket.query(" SELECT n FROM t\n", req_id=req_id)
    assert (reply["action"], reply["req_id"]) == ("binary_query", req_id)
    for _ in range(12):
        socket.ws.send(struct.pack("<3QH", req_id, reply["id"], 7, 1))
    rows = []
    while not (frame := socket.receive())[50]:
        assert frame[26:34] == req_id.to_bytes(8, "little")
        rows += decode_block(frame[55:])
    assert rows == [(n,) for n in range(20_000)]


def test_go_session(http):
    socket = Socket(http, "/ws?token=cloud")
    socket.ws.send('{"action": "version"}\n')
    assert socket.receive()["req_id"] == 0
    socket.ok("conn", req_id=0, db="", tz="", connector="go-ws-v3.7.8", totp_code="", bearer_token="", **ROOT)
    reply = socket.binary(6, 0, bytes.fromhex("0100 08000000 73656c6563742031") + b"leftover")
    assert socket.fetch_all(reply["id"]) == [(1,)]
    socket.send("free_result", id=reply["id"])
    assert socket.ws.ping().wait(60)
    assert socket.ok("get_connection_info", info=0)["info"] == "root"


@pytest.mark.parametrize(
    ("offer", "answer"),
    [
        ("permessage-deflate", DEFLATE),
        ("permessage-deflate;client_no_context_takeover,deflate-frame,x-webkit-deflate-frame", DEFLATE),
        ("permessage-deflate; client_max_window_bits", DEFLATE),
        (DEFLATE, DEFLATE),
        ("permessage-deflate; server_max_window_bits=10", None),
        ("deflate-frame", None),
    ],
)
def test_compression_offers(http, offer, answer):
    headers = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13"}
    headers |= {"Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ==", "Sec-WebSocket-Extensions": offer}
    with closing(HTTPConnection(http)) as connection:
        connection.request("GET", "/ws", headers=headers)
        response = connection.getresponse()
        assert (response.status, response.getheader("Sec-WebSocket-Extensions")) == (101, answer)


def test_query_reply_and_fetch_frames(http, new_database):
    socket = Socket(http).log_in(new_database())
    socket.query("CREATE TABLE t (ts TIMESTAMP, c1 INT, c2 VARCHAR(10))")
    update = socket.query("INSERT INTO t VALUES (1, 1, 'ab') (2, NULL, NULL) (3, 3, 'xyz')")
    assert update.items() >= {"id": 0, "is_update": True, "affected_rows": 3, "fields_names": None}.items()
    assert socket.query("SELECT c1, c2 FROM t") | {"timing": 0} == json.loads(
        """{"code":0,"message":"","action":"binary_query","req_id":7,"timing":0,"id":1,"is_update":false,
        "affected_rows":0,"fields_count":2,"fields_names":["c1","c2"],"fields_types":[4,8],"fields_lengths":[4,10],
        "precision":0,"fields_precisions":[0,0],"fields_scales":[0,0]}"""
    )
    for rest in (
        """00000000 00000000 0100000000000000 00 51000000
        02000000 51000000 03000000 02000000 00000080 0000000000000000 04 04000000 08 0c000000 0c000000 09000000
        40 01000000 00000000 03000000 00000000 ffffffff 04000000 0200 6162 0300 78797a 00""",
        "00000000 00000000 0100000000000000 01",
        "ffff0000 0d000000 726573756c74206973206e696c 0100000000000000 01",
    ):
        assert fetch_without_timing(socket, 1) == bytes.fromhex(FETCH_HEAD + rest)


def test_null_bitmaps_and_nanoseconds(http, new_database):
    socket = Socket(http).log_in(new_database("PRECISION 'ns'"))
    socket.query("CREATE TABLE t (ts TIMESTAMP, b BOOL, u TINYINT UNSIGNED)")
    for i in range(9):
        flag, number = i % 2 if i % 8 else "NULL", "NULL" if i == 3 else 250 + i % 5
        socket.query(f"INSERT INTO t VALUES ({17 * 10**17 + i}, {flag}, {number})")
    reply = socket.query("SELECT * FROM t")
    assert (reply["precision"], reply["fields_types"], reply["fields_lengths"]) == (2, [9, 1, 11], [8, 1, 1])
    times = "".join(f"0{i}002a36fe9c9717" for i in range(9))
    assert socket.binary(7, 1, b"\1\0")[55:] == bytes.fromhex(
        f"""02000000 98000000 09000000 03000000 00000080 0000000000000000 09 08000000 01 01000000 0b 01000000
        48000000 09000000 09000000 0000 {times} 8080 000100010001000100 1000 fafbfc00fefafbfcfd 00"""
    )


def test_variable_and_decimal_columns(http, new_database):
    socket = Socket(http).log_in(new_database())
    columns = "n NCHAR(8), vb VARBINARY(8), d DECIMAL(10,2), e DECIMAL(38,10), g GEOMETRY(64)"
    socket.query(f"CREATE STABLE st (ts TIMESTAMP, {columns}) TAGS (j JSON)")
    socket.query(
        r"""INSERT INTO a USING st TAGS ('{"k":1}') VALUES (1, 'a涛𝄞', '\x01ff', -123.45, 1e10, 'POINT(1 2)')"""
    )
    socket.query("INSERT INTO b USING st TAGS (NULL) (ts) VALUES (2)")
    reply = socket.query("SELECT n, vb, j, d, e, g FROM st ORDER BY d NULLS LAST")
    assert (reply["fields_types"], reply["fields_lengths"]) == ([10, 16, 15, 21, 17, 20], [8, 8, 4095, 8, 16, 64])
    assert (reply["fields_precisions"], reply["fields_scales"]) == ([0, 0, 0, 10, 38, 0], [0, 0, 0, 2, 10, 0])
    assert socket.binary(7, 1, b"\1\0")[55:] == bytes.fromhex(
        """02000000 d7000000 02000000 06000000 00000080 0000000000000000
        0a 22000000 10 0a000000 0f fe3f0000 15 02 0a 00 08 11 0a 26 00 10 14 42000000
        0e000000 04000000 09000000 10000000 20000000 17000000
        00000000 ffffffff 0c00 61000000 9b6d0000 1ed10100 00000000 ffffffff 0200 01ff
        00000000 ffffffff 0700 7b226b223a317d 40 c7cfffffffffffff 0000000000000000
        40 000010632d5ec76b0500000000000000 00000000000000000000000000000000
        00000000 ffffffff 1500 0101000000000000000000f03f0000000000000040 00"""
    )


def test_blob_values_have_32_bit_lengths(http, new_database):
    socket = Socket(http).log_in(new_database())
    socket.query("CREATE TABLE t (ts TIMESTAMP, b BLOB)")
    socket.query(r"INSERT INTO t VALUES (1, '\xdead') (2, NULL)")
    reply = socket.query("SELECT b FROM t")
    assert (reply["fields_types"], reply["fields_lengths"]) == ([18], [4 << 20])
    assert socket.binary(7, 1, b"\1\0")[55:] == bytes.fromhex(
        """02000000 34000000 02000000 01000000 00000080 0000000000000000
        12 04004000 06000000 00000000 ffffffff 02000000 dead 00"""
    )


@pytest.mark.parametrize("path", ["/ws", "/rest/schemaless"])
def test_java_and_go_schemaless(http, new_database, path):
    socket = Socket(http, path).log_in(new_database())
    reply = socket.ok("insert", req_id=0, protocol=1, precision="ms", data="m,t=a v=1 1\nm,t=a v=2 2", ttl=0)
    assert (reply["affected_rows"], reply["total_rows"]) == (2, 2)
    assert "note" not in reply
    reply = socket.ok("insert", protocol=1, precision="ms", data="m,t=a v=1 1", ttl=5)
    assert reply["note"].startswith("TTL has no effect")
    socket.ok(
        "insert", db="ignored", protocol=1, precision="u", ttl=None, table_name_key="n", data="m,n=d,t=b v=3 3000"
    )
    assert socket.rows("SELECT _ts, v FROM d") == [(3, 3.0)]
    assert socket.call("insert", data="m v=1")["message"] == "schemaless write protocol is null"
    assert socket.call("insert", protocol=1, precision="ms", data="m,t=a v=4 4\nbad")["code"] != 0
    assert socket.rows("SELECT count(*) FROM m") == [(3,)]


@pytest.mark.parametrize("path", ["/ws", "/rest/ws", "/rest/stmt", "/rest/schemaless"])
def test_legacy_fetch(http, path):
    socket = Socket(http, path).log_in()
    result = socket.ok("query", sql="SELECT 1, '', NULL")["id"]
    assert socket.ok("num_fields", result_id=result)["num_fields"] == 3
    assert socket.call("fetch_block", id=result)["message"] == "block is nil"
    reply = socket.ok("fetch", id=result)
    assert (reply["completed"], reply["rows"], len(reply["lengths"])) == (False, 1, 3)
    for _ in range(2):
        frame = socket.call("fetch_block", id=result)
        assert (frame[8], decode_block(frame[16:])) == (result, [(1, "", None)])
    assert socket.ok("fetch", id=result)["completed"]
    assert socket.call("fetch", id=result)["message"] == "result is nil"


def test_bad_requests_leave_the_socket_usable(http):
    socket = Socket(http)
    assert socket.query("SELECT 1")["message"] == "server not connected"
    assert socket.ok("check_server_status", fqdn=None, port=0)["status"] == 2
    assert socket.call("conn")["code"] == 0x0357
    assert socket.call("conn", db="a; DROP DATABASE b", **ROOT)["code"] == 0x0388
    assert socket.call("conn", tz="Mars/Olympus", **ROOT)["code"] == 0x0118
    socket.log_in()
    for message, action, text in [
        ("{", "", "invalid JSON"),
        ("{}", "", "request no action"),
        ('{"action":"dance"}', "dance", "unknown action dance"),
        ('{"action":"conn"}', "conn", "duplicate connections"),
        ('{"action":"query","args":{"sql":1}}', "query", "expected a string"),
        (b"short", "", "24-byte head"),
        (struct.pack("<3Q", 0, 0, 99), "unknown", "unknown binary action 99"),
        (struct.pack("<3QH", 0, 0, 6, 2), "binary_query", "version=2"),
        (struct.pack("<3QHI", 0, 0, 6, 1, 2**32 - 1), "binary_query", "ends inside the statement"),
        (struct.pack("<3QHIB", 0, 0, 6, 1, 1, 255), "binary_query", "not UTF-8"),
    ]:
        socket.ws.send(message)
        reply = socket.receive()
        assert (reply["code"], reply["action"]) == (0xFFFF, action) and text in reply["message"]
    assert socket.rows("SELECT 1") == [(1,)]


def test_validate_sql_changes_nothing(http, new_database):
    socket = Socket(http).log_in(new_database())
    socket.query("CREATE TABLE t (ts TIMESTAMP, n INT)")
    codes = {"INSERT INTO t VALUES (1, 1)": 0, "DROP TABLE t": 0, "SELECT x FROM t": 0x2602, "SELEKT": 0x2600}
    assert {sql: socket.query(sql, action=10)["result_code"] for sql in codes} == codes
    assert socket.rows("SELECT * FROM t") == []


def test_time_zone_option(http):
    socket = Socket(http).log_in()
    for option, value, hours in [(1, "Asia/Shanghai", 16), (1, None, 24), (1, "+01:00", 23), (-1, None, 24)]:
        socket.ok("options_connection", options=[{"option": option, "value": value}])
        assert socket.rows("SELECT to_unixtimestamp('1970-01-02 00:00:00')") == [(hours * 3_600_000,)]


def test_connections_show_what_the_client_said(http, sql):
    def shown():
        columns = "user_app, user_ip, connector_info"
        return sql(f"SELECT {columns} FROM performance_schema.perf_connections WHERE connector_info LIKE 'said%'")

    socket = Socket(http)
    socket.ok("conn", app="billing", ip="", connector="said-v1", **ROOT)
    assert shown() == [["billing", "127.0.0.1", "said-v1"]]
    socket.ok("options_connection", options=[{"option": 2, "value": "10.0.0.8"}, {"option": 3, "value": None}])
    assert socket.call("options_connection", options=[{"option": 3, "value": "x"}, {"option": 9}])["code"] != 0
    assert shown() == [[None, "10.0.0.8", "said-v1"]]
    socket.ok("options_connection", options=[{"option": -1}])
    assert shown() == []


def test_bi_mode(http, new_database):
    socket = Socket(http)
    assert socket.call("conn", mode=1, **ROOT)["code"] == 0xFFFF
    socket.ok("conn", mode=0, db=new_database(), **ROOT)
    socket.query("CREATE STABLE s (ts TIMESTAMP, v INT) TAGS (g INT)")
    socket.query("INSERT INTO c USING s TAGS (2) VALUES (1, 3)")
    assert socket.rows("SELECT * FROM s") == [(1, 3, 2, "c")]


def test_server_time_zone(tmp_path):
    midnight = "SELECT to_unixtimestamp('1970-01-02 00:00:00')"
    with OwnServer(tmp_path, timezone="Asia/Tokyo") as server:
        socket = Socket(server.http).log_in()
        assert socket.rows(midnight) == [(15 * 3_600_000,)]
        assert socket.query("SET TIMEZONE 'UTC'")["code"] == 0
        assert socket.rows(midnight) == [(24 * 3_600_000,)]
        socket.ok("options_connection", options=[{"option": 1, "value": None}])
        assert socket.rows(midnight) == [(15 * 3_600_000,)]

        def rest(statement):
            return requests.post(f"http://{server.http}/rest/sql", statement, auth=("root", "taosdata")).json()

        assert rest(f"{midnight}, CAST(0 AS TIMESTAMP)")["data"] == [[15 * 3_600_000, "1970-01-01T00:00:00.000Z"]]
        assert "conn_tz" in rest("SET TIMEZONE 'UTC'")["desc"]


def test_dropping_a_user_ends_their_open_results(http, sql):
    sql("CREATE USER leaver PASS 'Leaver-123'")
    socket = Socket(http)
    socket.ok("conn", user="leaver", password="Leaver-123")
    result = socket.ok("query", sql="SELECT 1")["id"]
    sql("DROP USER leaver")
    assert socket.call("fetch", id=result)["code"] == socket.query("SELECT 1")["code"] == 0x0357
