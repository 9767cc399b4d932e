"""Every WebSocket action has a class, and treats a restricted user accordingly."""

import re
import struct
from contextlib import closing
from pathlib import Path

import pytest

from restricted.http_routes import LINE, WEBSOCKETS
from restricted.plant import ANN, SELECT, assert_filtered, assert_nothing_hidden
from ws_frames import Socket

SOURCES = Path(__file__).parents[3] / "gateway/api/src/ws"
DENIED, NO_PRIVILEGE = 0x2644, 0x0303
QUERY = f"{SELECT} WHERE _value > ?"


class LoggedIn(Socket):
    """A socket whose current database is `plant`."""

    def __init__(self, http, login, path="/ws"):
        super().__init__(http, path)
        self.ok("conn", user=login[0], password=login[1], db="plant")

    def blocks_of(self, result):
        assert not self.ok("fetch", id=result)["completed"]
        self.ok("num_fields", result_id=result)
        blocks = [self.call("fetch_block", id=result)]
        while not self.ok("fetch", id=result)["completed"]:
            blocks.append(self.call("fetch_block", id=result))
        self.send("free_result", id=result)
        return blocks


def json_query(socket):
    return socket.blocks_of(socket.ok("query", sql=SELECT)["id"])


def binary_query(socket):
    assert socket.query(SELECT, action=10)["result_code"] == 0
    return socket.rows(SELECT)


def stmt(socket):
    id = socket.ok("init")["stmt_id"]
    socket.ok("prepare", stmt_id=id, sql=QUERY)
    fields = [socket.ok(action, stmt_id=id) for action in ["stmt_num_params", "stmt_get_param"]]
    socket.ok("bind", stmt_id=id, columns=[[0]])
    socket.ok("add_batch", stmt_id=id)
    socket.ok("exec", stmt_id=id)
    rows = socket.fetch_all(socket.ok("use_result", stmt_id=id)["result_id"])
    socket.send("close", stmt_id=id)
    return fields, rows


def stmt2(socket):
    id = socket.ok("stmt2_init")["stmt_id"]
    socket.ok("stmt2_prepare", stmt_id=id, sql=SELECT)
    socket.ok("stmt2_exec", stmt_id=id)
    rows = socket.fetch_all(socket.ok("stmt2_result", stmt_id=id)["id"])
    socket.ok("stmt2_close", stmt_id=id)
    return rows


# The actions of each way to run a query. The two that bind for `stmt2` only decode values, as `bind` does.
FILTERED = {
    json_query: "conn query fetch fetch_block num_fields free_result",
    binary_query: "binary_query validate_sql fetch_raw_block",
    stmt: "init prepare stmt_num_params stmt_get_param bind add_batch exec use_result close",
    stmt2: "stmt2_init stmt2_prepare stmt2_bind stmt2_bind_exec stmt2_exec stmt2_result stmt2_close",
}
NEUTRAL = [
    "version",
    "check_server_status",
    "options_connection",
    "get_connection_info",
    "get_current_db",
    "get_server_info",
]
# They need a prepared INSERT.
INSERT_STEPS = ["set_table_name", "set_tags", "get_tag_fields", "get_col_fields"]
WRITES = ["insert", "write_raw", "write_raw_block", "write_raw_block_with_fields"]
# They need a subscription.
CONSUMER_STEPS = (
    "unsubscribe list_topics poll fetch_raw_data fetch_raw fetch fetch_block fetch_json_meta commit commit_offset "
    "committed position assignment seek"
).split()


def actions_in(*files):
    """The texts in the patterns of match arms."""
    code = "".join((SOURCES / file).read_text() for file in files)
    return {name for arm in re.findall(r'(?:"\w+"\s*\|?\s*)+(?:=>|if )', code) for name in re.findall(r'"(\w+)"', arm)}


def test_every_action_has_a_class():
    classified = {*" ".join(FILTERED.values()).split(), *NEUTRAL, *INSERT_STEPS, *WRITES}
    assert actions_in("dispatch.rs", "stmt/actions.rs") == classified
    assert actions_in("tmq/mod.rs") == {"version", "subscribe", *CONSUMER_STEPS}


@pytest.fixture
def socket(http):
    socket = LoggedIn(http, ANN)
    with closing(socket.ws):
        yield socket


@pytest.mark.parametrize("path", [path for path in WEBSOCKETS if path != "/rest/tmq"])
@pytest.mark.parametrize("read", FILTERED)
def test_filtered(http, path, read):
    def ask(login):
        socket = LoggedIn(http, login, path)
        with closing(socket.ws):
            return read(socket)

    assert_filtered(ask)


@pytest.mark.parametrize("action", NEUTRAL)
def test_neutral(socket, action):
    assert_nothing_hidden(socket.ok(action))


def test_she_logs_in_only_to_her_databases(http):
    socket = Socket(http)
    with closing(socket.ws):
        assert socket.call("conn", user=ANN[0], password=ANN[1], db="zqxjvk_db")["code"] == DENIED


def test_a_hidden_table_is_prepared_like_a_missing_one(socket):
    def replies(table):
        id = socket.ok("init")["stmt_id"]
        steps = [("prepare", {"sql": f"SELECT * FROM {table} WHERE _value > ?"}), ("stmt_get_param", {})]
        steps += [("bind", {"columns": [[0]]}), ("exec", {})]
        replies = [socket.call(action, stmt_id=id, **args) for action, args in steps]
        return [(reply["code"], reply["message"].replace(table, "")) for reply in replies]

    assert replies("zqxjvk_child") == replies("zqxjvk_chile") and replies("zqxjvk_child")[-1][0] != 0


def test_writes_are_refused(socket):
    assert socket.call("insert", protocol=1, data=LINE)["code"] == DENIED
    id = socket.ok("init")["stmt_id"]
    socket.call("prepare", stmt_id=id, sql="INSERT INTO ? VALUES (?, ?)")
    replies = [socket.call(action, stmt_id=id, name="zqxjvk_normal", tags=[]) for action in INSERT_STEPS]
    assert all(reply["code"] for reply in replies[1:]), replies
    assert_nothing_hidden(replies)

    block = socket.binary(7, socket.query("SELECT * FROM tariff")["id"], b"\1\0")[55:]
    body = struct.pack("<iH", 1, 6) + b"tariff" + block
    fields = struct.pack("<" + "65sB2xi" * 2, b"ts", 9, 8, b"price", 4, 4)
    assert [socket.binary(4, 0, body)["code"], socket.binary(5, 0, body + fields)["code"]] == [DENIED, DENIED]
    assert socket.binary(3, 0, body)["code"] != 0


def test_consumers_are_refused(http):
    socket = Socket(http, "/rest/tmq")
    with closing(socket.ws):
        login = {"user": ANN[0], "password": ANN[1]}
        assert socket.call("subscribe", group_id="g", topics=["zqxjvk_topic"], **login)["code"] == NO_PRIVILEGE
        for action in CONSUMER_STEPS:
            assert "tmq not init" in str(socket.call(action, topic="zqxjvk_topic")), action
