"""Failed and abandoned requests lose nothing."""

import signal

import pytest

from own_server import OwnServer, eventually
from ws_frames import Socket


@pytest.fixture
def server(tmp_path):
    with OwnServer(tmp_path) as server:
        Socket(server.http).log_in().ok("query", sql="CREATE DATABASE d VGROUPS 1 KEEP 36500")
        yield server


def restart(server):
    assert server.stop(signal.SIGTERM) == 0
    server.start()
    return Socket(server.http).log_in("d")


def test_fields_named_like_the_columns_of_data_files(server):
    socket = Socket(server.http).log_in("d")
    socket.ok("insert", protocol=1, precision="ms", data="m tbname=1,_tbname=2i,_set=3 1\nm _set=4 2")
    socket.ok("query", sql="FLUSH DATABASE d")
    assert [row[:4] for row in restart(server).rows("SELECT * FROM m ORDER BY _ts")] == [
        (1, 1, 2, 3),
        (2, None, None, 4),
    ]


def test_client_disconnects_during_a_flush(server):
    socket, leaving = (Socket(server.http).log_in("d") for _ in range(2))
    # Each row goes to its own file, so that the flush takes a while.
    socket.ok("insert", protocol=1, precision="h", data="\n".join(f"m v=1 {240 * n}" for n in range(1, 301)))
    leaving.send("query", sql="FLUSH DATABASE d")
    eventually(lambda: any(server.data_dir.rglob("*.parquet")))
    leaving.drop()
    socket.ok("query", sql="FLUSH DATABASE d")
    assert restart(server).rows("SELECT COUNT(*) FROM m") == [(300,)]


def test_consumer_leaves_its_group_after_a_password_change(http, sql, new_database):
    sql(f"CREATE TOPIC p AS DATABASE {new_database()}")
    sql("CREATE USER u PASS 'Secret-123'")
    sql("GRANT SUBSCRIBE ON p TO u")
    consumer = Socket(http, "/rest/tmq").subscribe("p", user="u", password="Secret-123", session_timeout_ms="1800000")
    sql("ALTER USER u PASS 'Secret-456'")
    consumer.drop()
    eventually(lambda: not sql("SHOW CONSUMERS"))
