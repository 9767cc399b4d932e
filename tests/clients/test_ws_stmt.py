"""Prepared statements over WebSocket: `taos-ws-py`, and replayed frames of the Node, Java and Go connectors."""

import struct
from decimal import Decimal
from pathlib import Path

import pytest
import taosws

from own_server import OwnServer
from ws_frames import Socket

MS = 1_700_000_000_000
NS = MS * 10**6 + 1
POINT = struct.pack("<BI2d", 1, 1, 1, 2)
INSERT = "insert into ? using st tags(?,?) values (?,?,?,?)"
# The SQL type, the prefixes of the connector's column and tag functions, and a value.
TYPES = [
    ("BOOL", "bools", "bool", True),
    ("TINYINT", "tiny_ints", "tiny_int", -128),
    ("SMALLINT", "small_ints", "small_int", -(2**15)),
    ("INT", "ints", "int", -(2**31)),
    ("BIGINT", "big_ints", "big_int", -(2**63)),
    ("TINYINT UNSIGNED", "unsigned_tiny_ints", "u_tiny_int", 255),
    ("SMALLINT UNSIGNED", "unsigned_small_ints", "u_small_int", 2**16 - 1),
    ("INT UNSIGNED", "unsigned_ints", "u_int", 2**32 - 1),
    ("BIGINT UNSIGNED", "unsigned_big_ints", "u_big_int", 2**64 - 1),
    ("FLOAT", "floats", "float", 1.5),
    ("DOUBLE", "doubles", "double", 0.1),
    ("VARCHAR(8)", "varchar", "varchar", "');--\\"),
    ("NCHAR(3)", "nchar", "nchar", "a涛𝄞"),
    ("VARBINARY(8)", "varbinary", "varbinary", b"\0\xff"),
    ("GEOMETRY(32)", "geometry", "geometry", POINT),
]
ints, times = taosws.ints_to_column, taosws.millis_timestamps_to_column


class Connector:
    """Drives either statement API of `taos-ws-py`."""

    def __init__(self, http, db, api):
        self.connection = taosws.connect(f"ws://root:taosdata@{http}/{db}")
        self.execute, self.rows, self.api = self.connection.execute, Socket(http).log_in(db).rows, api

    def insert(self, sql, *tables):
        """Each table is a name, tags and columns."""
        statement = getattr(self.connection, self.api)()
        statement.prepare(sql)
        if self.api == "stmt2_statement":
            statement.bind([taosws.stmt2_bind_param_view(*table) for table in tables])
            return statement.execute()
        for name, tags, columns in tables:
            if name:
                statement.set_tbname(name)
            if tags:
                statement.set_tags(tags)
            statement.bind_param(columns)
            statement.add_batch()
        return statement.execute()

    def select(self, sql, *columns):
        statement = self.connection.stmt2_statement()
        statement.prepare(sql)
        statement.bind([taosws.stmt2_bind_param_view(None, None, list(columns))])
        statement.execute()
        return list(statement.result_set())


@pytest.fixture(params=["statement", "stmt2_statement"])
def connect(request, http, new_database):
    return lambda options="": Connector(http, new_database(options), request.param)


def test_every_type_as_column_and_tag(connect):
    client = connect("PRECISION 'ns'")
    columns, tags = (", ".join(f"{prefix}{n} {kind[0]}" for n, kind in enumerate(TYPES)) for prefix in "ct")
    client.execute(f"CREATE STABLE st (ts TIMESTAMP, {columns}) TAGS (at TIMESTAMP, {tags})")
    values, nulls = [kind[3] for kind in TYPES], [None] * len(TYPES)

    def table(name, values):
        pairs = list(zip(TYPES, values, strict=True))
        tags = [getattr(taosws, f"{kind[2]}_to_tag")(value) for kind, value in pairs]
        columns = [getattr(taosws, f"{kind[1]}_to_column")([None, value]) for kind, value in pairs]
        at = taosws.timestamp_to_tag(NS, taosws.PyPrecision.Nanoseconds)
        return name, [at, *tags], [taosws.nanos_timestamps_to_column([NS, NS + 1]), *columns]

    marks = ",".join("?" * (len(TYPES) + 1))
    insert = f"INSERT INTO ? USING st TAGS ({marks}) VALUES ({marks})"
    assert client.insert(insert, table("a", values), table("b", nulls)) == 4
    for name, expected in [("a", values), ("b", nulls)]:
        stored = client.rows(f"SELECT * FROM st WHERE tbname = '{name}' ORDER BY ts")
        assert stored == [(NS, *nulls, NS, *expected), (NS + 1, *expected, NS, *expected)]
    for n, (_, prefix, _, value) in enumerate(TYPES):
        parameters = getattr(taosws, f"{prefix}_to_column")([value]), taosws.nanos_timestamps_to_column([NS + 1])
        assert client.select(f"SELECT tbname FROM st WHERE c{n} = ? AND ts = ?", *parameters) == [("a",)]


def test_blobs(connect):
    client = connect()
    client.execute("CREATE STABLE st (ts TIMESTAMP, b BLOB) TAGS (g INT)")
    values = [bytes(range(256)) * (16 << 10), None, b""]
    columns = [times([MS, MS + 1, MS + 2]), taosws.blob_to_column(values)]
    client.insert("INSERT INTO ? USING st TAGS (?) VALUES (?,?)", ("a", [taosws.int_to_tag(1)], columns))
    assert client.rows("SELECT b FROM a") == [(value,) for value in values]


def test_decimals_and_json_tags(connect):
    client = connect()
    client.execute("CREATE STABLE st (ts TIMESTAMP, d DECIMAL(10,2), e DECIMAL(38,4)) TAGS (j JSON)")
    small = [Decimal("-123.45"), None]
    large = [Decimal("12345678901234567890123.0001"), Decimal("12345678901234567890123.0002")]
    columns = [times([MS, MS + 1]), taosws.decimal64_to_column(small), taosws.decimal_to_column(large)]
    client.insert("INSERT INTO ? USING st TAGS (?) VALUES (?,?,?)", ("a", [taosws.json_to_tag('{"k": 1}')], columns))
    assert client.rows("SELECT d, e, j FROM st ORDER BY ts") == list(zip(small, large, ['{"k":1}'] * 2, strict=True))
    assert client.select("SELECT count(*) FROM st WHERE e = ?", taosws.decimal_to_column(large[:1])) == [(1,)]


def test_insert_forms(connect):
    client = connect()
    client.execute("CREATE STABLE st (ts TIMESTAMP, v INT) TAGS (n INT)")
    client.execute("CREATE TABLE t (ts TIMESTAMP, v DOUBLE)")
    tag = [taosws.int_to_tag(7)]
    client.insert("INSERT INTO st (v, n, tbname, ts) VALUES (?,?,?,?)", ("a", tag, [ints([1]), times([MS])]))
    client.insert("INSERT INTO ? VALUES (?,?)", *((name, None, [times([MS + 1]), ints([2])]) for name in "at"))
    client.insert("INSERT INTO b USING st TAGS (?) VALUES (?, 3)", (None, tag, [times([MS])]))
    client.insert("INSERT INTO t (v, ts) VALUES (?, now)", (None, None, [ints([4])]))
    assert client.rows("SELECT tbname, n, v FROM st ORDER BY v") == [("a", 7, 1), ("a", 7, 2), ("b", 7, 3)]
    assert client.rows("SELECT v FROM t") == [(2.0,), (4.0,)]
    with pytest.raises(taosws.Error, match="0x2603"):
        client.insert("INSERT INTO missing VALUES (?,?)")


def test_bound_table_names_are_identifiers(connect):
    client = connect()
    client.execute("CREATE STABLE st (ts TIMESTAMP, v INT) TAGS (n INT)")

    def insert(*names):
        client.insert("INSERT INTO ? USING st TAGS (1) VALUES (?, 1)", *((n, None, [times([MS])]) for n in names))

    insert("Receiver1", "`Receiver1`", "`表一`", "order", "`a.b`", "x" * 512)
    for name in ["``", "x" * 513]:
        with pytest.raises(taosws.Error, match="0x2617"):
            insert("valid", name)
    names = {name for (name,) in client.rows("SHOW TABLES")}
    assert names == {"receiver1", "Receiver1", "表一", "order", "a.b", "x" * 512}


def test_unordered_rows_are_all_stored(connect):
    client = connect()
    client.execute("CREATE TABLE t (ts TIMESTAMP, v INT)")
    stamps = [MS - n % 3 * 15 * 86_400_000 + n for n in range(30_000)]
    assert client.insert("INSERT INTO t VALUES (?,?)", (None, None, [times(stamps), ints(range(30_000))])) == 30_000
    assert client.rows("SELECT * FROM t") == sorted((ts, n) for n, ts in enumerate(stamps))


def test_a_long_value_fails_the_whole_batch(connect):
    client = connect()
    client.execute("CREATE TABLE t (ts TIMESTAMP, s NCHAR(4))")
    columns = [times([MS, MS + 1]), taosws.nchar_to_column(["😀" * 4, "😀" * 5])]
    with pytest.raises(taosws.Error, match=r"s NCHAR\(4\) length=5 row=2"):
        client.insert("INSERT INTO t VALUES (?,?)", (None, None, columns))
    assert client.rows("SELECT * FROM t") == []


@pytest.fixture
def socket(http, new_database):
    socket = Socket(http).log_in(new_database())
    socket.ok(
        "query", sql="CREATE STABLE st (ts TIMESTAMP, i INT, f FLOAT, s VARCHAR(8)) TAGS (n INT, site VARCHAR(8))"
    )
    return socket


def frame(name):
    return bytes.fromhex((Path(__file__).parent / "frames" / f"{name}.hex").read_text())


def block(*columns, flags=0):
    """A one-row block as connectors build it: version 1, without a trailing byte. A column is a type and a value."""
    schema = lengths = data = b""
    for kind, value in columns:
        layout = {4: "<i", 6: "<f", 9: "<q"}.get(kind)
        packed = struct.pack(layout, value) if layout else struct.pack("<H", len(value)) + value
        schema += struct.pack("<Bi", kind, len(packed))
        lengths += struct.pack("<i", len(packed))
        data += bytes(1 if layout else 4) + packed
    body = schema + lengths + data
    return struct.pack("<4iIQ", 1, 28 + len(body), 1, len(columns), flags, 0) + body


def prepare(socket, sql, prefix=""):
    stmt_id = socket.ok(f"{prefix}init", single_stb_insert=True, single_table_bind_once=True)["stmt_id"]
    return socket.ok(f"{prefix}prepare", stmt_id=stmt_id, sql=sql, get_fields=True)


def test_node_stmt2(socket):
    fields = prepare(socket, INSERT, "stmt2_")["fields"]
    assert [field["name"] for field in fields] == ["tbname", "n", "site", "ts", "i", "f", "s"]
    assert [field["bind_type"] for field in fields] == [4, 2, 2, 1, 1, 1, 1]
    assert fields[-1] == {"name": "s", "field_type": 8, "precision": 0, "scale": 0, "bytes": 10, "bind_type": 1}
    body = b"\1\0" + frame("node_stmt2_bind")
    for data, code in [(body[:-1], 0xFFFF), (body, 0)]:
        reply = socket.binary(9, 1, data)
        assert (reply["code"], reply["action"], reply["stmt_id"]) == (code, "stmt2_bind", 1)
    socket.ok("query", sql="ALTER STABLE st ADD COLUMN added INT")
    assert socket.ok("stmt2_exec", stmt_id=1)["affected"] == 2
    assert socket.rows("SELECT * FROM d1") == [(MS, 1, 1.5, "a", None), (MS + 1, None, 2.5, None, None)]
    assert "bound=0" in socket.call("stmt2_exec", stmt_id=1)["message"]
    assert socket.call("stmt2_result", stmt_id=1)["code"] == 0xFFFF
    assert socket.call("exec", stmt_id=1)["message"] == "stmt is nil"
    socket.ok("stmt2_close", stmt_id=1)
    assert socket.call("stmt2_exec", stmt_id=1)["message"] == "stmt2 is nil"


def test_java_stmt2_bind_exec(socket):
    prepare(socket, INSERT, "stmt2_")
    reply = socket.binary(11, 1, b"\1\0" + frame("java_stmt2_bind_exec"))
    assert (reply["action"], reply["affected"]) == ("stmt2_bind_exec", 2)
    expected = [(f"d{n}", MS + n, 7, 1.5, "abc", 1, "bj") for n in range(2)]
    assert socket.rows("SELECT tbname, * FROM st ORDER BY ts") == expected


@pytest.mark.parametrize(("flags", "leftover"), [(0, b"leftover"), (0xFFFFFFFF, b"")])
def test_go_stmt(socket, flags, leftover):
    assert prepare(socket, INSERT)["is_insert"]
    socket.ok("set_table_name", stmt_id=1, name="d1")
    assert [field["name"] for field in socket.ok("get_tag_fields", stmt_id=1)["fields"]] == ["n", "site"]
    assert socket.binary(1, 1, block((4, 1), (8, b"bj")))["code"] == 0
    assert socket.binary(2, 1, block((9, MS), (4, 7), (6, 1.5), (8, b"a"), flags=flags) + leftover)["code"] == 0
    socket.ok("add_batch", stmt_id=1)
    assert socket.ok("exec", stmt_id=1)["affected"] == 1
    socket.send("close", stmt_id=1)

    assert not prepare(socket, "select * from st where ts = ?")["is_insert"]
    assert socket.binary(2, 2, block((8, b"2023-11-14T22:13:20Z")))["code"] == 0
    socket.ok("add_batch", stmt_id=2)
    socket.ok("exec", stmt_id=2)
    assert socket.fetch_all(socket.ok("use_result", stmt_id=2)["result_id"]) == [(MS, 7, 1.5, "a", 1, "bj")]


def test_json_bind_and_omitted_tags(socket):
    socket.ok("query", sql="CREATE TABLE old USING st TAGS (9, 'x')")
    prepare(socket, INSERT)
    socket.ok("set_tags", stmt_id=1, tags=[1, None])
    for name, code in [("d1", 0), ("old", 0), ("untagged", 0x2603)]:
        socket.ok("set_table_name", stmt_id=1, name=name)
        socket.ok("bind", stmt_id=1, columns=[[MS, "2023-11-14T22:13:21Z"], [1, None], [2, 0.5], ["a", None]])
        assert socket.call("exec", stmt_id=1)["code"] == code
    assert socket.rows("SELECT DISTINCT tbname, n FROM st ORDER BY n") == [("d1", 1), ("old", 9)]
    assert socket.rows("SELECT * FROM old") == [(MS, 1, 2.0, "a"), (MS + 1000, None, 0.5, None)]

    prepare(socket, "insert into ? values (?,?,?,?)")
    socket.ok("set_table_name", stmt_id=2, name="d1")
    assert [field["field_type"] for field in socket.ok("get_col_fields", stmt_id=2)["fields"]] == [9, 4, 6, 8]
    assert socket.ok("stmt_num_params", stmt_id=2)["num_params"] == 4
    assert socket.ok("stmt_get_param", stmt_id=2, index=3)["length"] == 10


def test_write_raw_block(socket):
    socket.ok("query", sql="CREATE TABLE t (ts TIMESTAMP, i INT, s NCHAR(4))")
    head = struct.pack("<iH", 1, 1) + b"t"
    result = socket.query(f"SELECT CAST({MS} AS TIMESTAMP), 1, CAST('涛' AS NCHAR(4))")["id"]
    assert socket.binary(4, 0, head + socket.binary(7, result, b"\1\0")[55:])["code"] == 0
    partial = head + block((4, 2), (9, MS + 1))
    assert socket.binary(4, 0, partial)["code"] == 0x263F
    assert socket.binary(5, 0, partial + struct.pack("<" + "65sB2xi" * 2, b"i", 4, 4, b"ts", 9, 8))["code"] == 0
    assert socket.rows("SELECT * FROM t") == [(MS, 1, "涛"), (MS + 1, 2, None)]


def test_statements_are_bounded(socket):
    for _ in range(1024):
        socket.ok("stmt2_init")
    assert "too many open statements" in socket.call("init")["message"]
    socket.ok("stmt2_close", stmt_id=1)
    socket.ok("init")


def test_bound_data_is_bounded(tmp_path):
    with OwnServer(tmp_path, http_body_bytes_max=1 << 20) as server:
        socket = Socket(server.http).log_in()
        socket.ok("query", sql="CREATE DATABASE d KEEP 36500")
        socket.ok("query", sql="CREATE TABLE d.t (ts TIMESTAMP, s VARCHAR(60000))")
        prepare(socket, "INSERT INTO d.t VALUES (?, ?)")
        for _ in range(2):
            codes = [socket.binary(2, 1, block((9, MS + n), (8, b"x" * 60_000)))["code"] for n in range(40)]
            assert set(codes) == {0, 0x6F0A}
            assert socket.ok("exec", stmt_id=1)["affected"] == codes.count(0)
