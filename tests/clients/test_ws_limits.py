"""WebSocket limits, large results and leaks. WS_SCALE=50 gives the sizes of the extended suite."""

import json
import os
import random
import struct
import time

import pytest
import taosws
from websockets.exceptions import ConnectionClosed

from own_server import OwnServer, eventually
from ws_frames import ROOT, Socket

SCALE = int(os.environ.get("WS_SCALE", "1"))
BYTES_MAX = 1 << 20


@pytest.fixture(scope="module")
def strict(tmp_path_factory):
    with OwnServer(tmp_path_factory.mktemp("data"), http_body_bytes_max=BYTES_MAX) as server:
        yield server.http


def padded(size):
    return json.dumps({"action": "version"}).ljust(size)


def close_reason(socket, message=None):
    with pytest.raises(ConnectionClosed) as closed:
        if message:
            socket.ws.send(message)
        socket.receive()
    return str(closed.value.rcvd)


def fill(socket, rows):
    socket.ok("query", sql="CREATE TABLE t (ts TIMESTAMP, n INT)")
    for start in range(0, rows, 20_000):
        socket.ok("query", sql="INSERT INTO t VALUES " + "".join(f"({n},{n})" for n in range(start, start + 20_000)))


@pytest.mark.parametrize("compression", [None, "deflate"])
@pytest.mark.parametrize("fragment", [None, 10_000])
def test_message_size(strict, compression, fragment):
    def message(size):
        text = padded(size)
        return [text[at : at + fragment] for at in range(0, size, fragment)] if fragment else text

    assert "log in before" in close_reason(Socket(strict, compression=compression), message(40_000))
    socket = Socket(strict, compression=compression)
    socket.send("conn", **ROOT)
    socket.ws.send(message(BYTES_MAX))
    assert [socket.receive()["code"] for _ in range(2)] == [0, 0]
    socket.ws.send(message(BYTES_MAX + 1))
    assert f"http_body_bytes_max={BYTES_MAX}" in socket.receive()["message"]
    assert socket.rows("SELECT 1") == [(1,)]
    assert "http_body_bytes_max" in close_reason(socket, "x" * 2 * BYTES_MAX)


def test_absurd_frame_length_is_refused_at_its_header(strict):
    socket = Socket(strict).log_in()
    socket.ws.socket.sendall(struct.pack(">BBQI", 0x82, 0xFF, 1 << 62, 0))
    assert "http_body_bytes_max" in close_reason(socket)


@pytest.mark.parametrize("compression", ["false", "true"])
def test_python_connector_gets_an_error_for_a_large_request(strict, compression):
    connection = taosws.connect(f"ws://root:taosdata@{strict}?compression={compression}")
    text = random.Random(1).randbytes(BYTES_MAX).hex()
    with pytest.raises(Exception, match="http_body_bytes_max"):
        connection.execute(f"SELECT '{text}'")
    with pytest.raises(Exception, match="http_body_bytes_max"):
        connection.schemaless_insert(
            [text], taosws.PySchemalessProtocol.Line, taosws.PySchemalessPrecision.Second, 0, 9
        )
    assert list(connection.query(f"SELECT '{text[:60_000]}' AS s")) == [(text[:60_000],)]


def test_messages_count_against_the_memory_budget(tmp_path):
    with OwnServer(tmp_path, query_memory_bytes=4 << 20) as server:
        socket = Socket(server.http).log_in()
        for _ in range(5):
            socket.ws.send(padded(1 << 20))
        assert [socket.receive()["code"] for _ in range(5)] == [0] * 5
        assert "query_memory_bytes" in socket.call("query", sql=" " * (3 << 20))["message"]


def test_anonymous_and_stalled_sockets_time_out(tmp_path):
    with OwnServer(tmp_path, http_timeout_ms=6000) as server:
        idle, stalled = Socket(server.http).log_in(), Socket(server.http).log_in()
        stalled.ws.socket.sendall(struct.pack(">BBQI", 0x82, 0xFF, 1 << 20, 0) + bytes(100_000))
        for anonymous in [Socket(server.http), Socket(server.http, "/rest/tmq")]:
            assert "not logged in" in close_reason(anonymous)
        assert "too slowly" in close_reason(stalled)
        assert idle.rows("SELECT 1") == [(1,)]


def test_open_results_are_bounded(http):
    socket = Socket(http).log_in()
    assert [socket.query("SELECT 1")["id"] for _ in range(1024)] == list(range(1, 1025))
    assert "too many open results" in socket.query("SELECT 1")["message"]
    assert socket.fetch_all(1) == socket.rows("SELECT 1") == [(1,)]
    socket.drop()


def test_every_request_of_a_burst_is_answered(http):
    socket = Socket(http, max_queue=None).log_in()
    sent = [socket.send("get_current_db") for _ in range(2000)]
    assert sorted(socket.receive()["req_id"] for _ in sent) == sent


def test_unread_result_ends_with_an_error(tmp_path):
    with OwnServer(tmp_path, result_idle_timeout_ms=1000) as server:
        Socket(server.http).log_in().query("CREATE DATABASE db KEEP 36500")
        socket = Socket(server.http).log_in("db")
        fill(socket, 60_000)
        result = socket.query("SELECT * FROM t")["id"]
        while not (reply := socket.call("fetch", id=result))["code"]:
            assert not reply["completed"]
            time.sleep(2)
        assert "result_idle_timeout_ms" in reply["message"]


def test_interleaved_results_stay_in_order(http, new_database):
    socket, count = Socket(http).log_in(new_database()), 40_000 * SCALE
    fill(socket, count)
    rising, falling = (socket.query(f"SELECT n FROM t ORDER BY ts {order}")["id"] for order in ("ASC", "DESC"))
    for limit in (1, 7, 8, 9, 4095, 4096, 4097):
        assert socket.rows(f"SELECT n FROM t LIMIT {limit}") == [(n,) for n in range(limit)]
    seen = {rising: [], falling: []}
    while unfinished := [result for result, numbers in seen.items() if len(numbers) < count]:
        for result in unfinished:
            seen[result] += [n for (n,) in socket.fetch(result)]
        time.sleep(0.01)
    assert seen[rising] == seen[falling][::-1] == list(range(count))
    assert socket.fetch(rising) == socket.fetch(falling) == []


def abandon_queries(http, count):
    """Each leaves megabytes of rows unread."""
    for _ in range(count):
        socket = Socket(http).log_in("db")
        assert socket.query("SELECT *, repeat('x', 100) FROM t")["code"] == 0
        socket.drop()


def test_queries_and_vanished_connections_leak_nothing(tmp_path):
    with OwnServer(tmp_path) as server:
        Socket(server.http).log_in().query("CREATE DATABASE db KEEP 36500")
        socket = Socket(server.http).log_in("db")
        fill(socket, 60_000)
        # The allocator keeps the peak of this load.
        abandon_queries(server.http, 60)
        files, memory = server.open_files(), server.memory_mib()
        for _ in range(1100 * SCALE):
            result = socket.query("SELECT 1")["id"]
            assert socket.fetch(result) == socket.rows("SELECT 1") == [(1,)]
            socket.send("free_result", id=result)
        abandon_queries(server.http, 100 * SCALE)
        eventually(lambda: server.open_files() <= files and server.memory_mib() < memory + 100)


def test_idle_consumers_keep_no_backlog_in_memory(tmp_path):
    with OwnServer(tmp_path) as server:
        Socket(server.http).log_in().query("CREATE DATABASE db KEEP 36500 VGROUPS 1")
        socket = Socket(server.http).log_in("db")
        fill(socket, 80_000)
        socket.ok("query", sql="CREATE TOPIC backlog AS DATABASE db")
        memory = server.memory_mib()
        consumers = [Socket(server.http, "/rest/tmq").subscribe("backlog", group_id=f"g{n}") for n in range(100)]
        for consumer in consumers:
            for _ in range(2):
                assert len(consumer.call("fetch_raw_data", message_id=consumer.poll()["message_id"])) > 400_000
            assert not consumer.ok("poll")["have_message"]
        assert server.memory_mib() < memory + 40
