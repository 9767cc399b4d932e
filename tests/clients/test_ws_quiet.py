"""A consumer of a quiet topic misses nothing, although it has had no message to commit."""

import contextlib
import signal
import socket
import subprocess
import sys
import threading

import pytest
import taosws

from own_server import OwnServer, eventually
from reserved_port import address, reserved_port
from test_ws_tmq import NODE
from ws_frames import Socket

# The connector reconnects only within a poll, which also blocks the other threads of its process.
CONSUMER = """
import sys, taosws
consumer = taosws.Consumer(dsn=sys.argv[1])
consumer.subscribe(["alarms"])
consumer.poll(0.1)
while True:
    for block in consumer.poll(60) or []:
        for row in block.fetchall():
            print(row[0], flush=True)
"""


class Forwarder:
    """Forwards TCP connections to the server. While it is cut, new ones wait."""

    def __init__(self, target):
        host, port = target.split(":")
        self.target, self.listener, self.sockets = (host, int(port)), reserved_port(), []
        self.is_open, self.has_poll = threading.Event(), threading.Event()
        self.is_open.set()
        self.listener.listen()
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                client, _ = self.listener.accept()
                self.is_open.wait()
                server = socket.create_connection(self.target)
                self.sockets += [client, server]
                for ends in ((client, server), (server, client)):
                    threading.Thread(target=self._copy, args=ends, daemon=True).start()

    def _copy(self, source, sink):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                # Clients mask their frames with the four bytes before the payload.
                text = bytes(byte ^ data[2 + n % 4] for n, byte in enumerate(data[6:]))
                sink.sendall(data)
                # The connector asks for half of its timeout.
                if b'"blocking_time":30000' in text:
                    self.has_poll.set()

    def cut(self):
        self.is_open.clear()
        while self.sockets:
            with self.sockets.pop() as end, contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()
        self.cut()


def run(server, *statements):
    """The rows of the last statement."""
    connection = taosws.connect(f"ws://root:taosdata@{server.http}")
    return [list(connection.query(statement)) for statement in statements][-1]


def alarm(server, number):
    run(server, f"INSERT INTO db.t VALUES ({number}, {number})")


def members(server):
    return run(server, "SHOW CONSUMERS")


@pytest.fixture
def server(tmp_path):
    with OwnServer(tmp_path) as server:
        run(
            server,
            "CREATE DATABASE db KEEP 36500 VGROUPS 1",
            "CREATE TABLE db.t (ts TIMESTAMP, n INT)",
            "CREATE TOPIC alarms AS SELECT n FROM db.t",
        )
        yield server


def restart(server):
    assert server.stop(signal.SIGTERM) == 0
    server.start()


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("options", ["", "&enable.auto.commit=true"])
def test_python_gets_what_was_written_while_it_reconnected(server, options, restarts):
    with contextlib.ExitStack() as stack:
        forwarder = stack.enter_context(contextlib.closing(Forwarder(server.http)))
        dsn = f"ws://root:taosdata@{address(forwarder.listener)}?group.id=g{options}"
        command = [sys.executable, "-c", CONSUMER, dsn]
        consumer = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
        stack.callback(consumer.kill)
        assert forwarder.has_poll.wait(60)
        forwarder.has_poll.clear()
        if restarts:
            forwarder.is_open.clear()
            restart(server)
        forwarder.cut()
        eventually(lambda: not members(server))
        alarm(server, 1)
        forwarder.is_open.set()
        assert forwarder.has_poll.wait(60)
        alarm(server, 2)
        assert consumer.stdout.readline() == "1\n"
        assert consumer.stdout.readline() == "2\n"


@pytest.mark.parametrize("restarts", [False, True])
def test_node_gets_what_was_written_while_it_reconnected(server, restarts):
    consumer = Socket(server.http, "/rest/tmq").subscribe("alarms", **NODE)
    assert not consumer.ok("poll", blocking_time=100, message_id=0)["have_message"]
    if restarts:
        restart(server)
    consumer.drop()
    eventually(lambda: not members(server))
    alarm(server, 1)
    consumer = Socket(server.http, "/rest/tmq").subscribe("alarms", **NODE)
    # A message that this poll announces comes again, because the next one does not name it.
    consumer.ok("poll", blocking_time=100, message_id=0)
    alarm(server, 2)
    assert consumer.blocks(consumer.poll(message_id=0))[0].rows[0] == (1,)


@pytest.mark.parametrize("reset", ["earliest", "latest"])
def test_python_with_auto_commit_holds_the_wal_after_it_has_closed(server, reset):
    run(server, "ALTER DATABASE db WAL_RETENTION_PERIOD 1 WAL_UNREAD_PERIOD 604800")
    options = f"group.id=g&auto.offset.reset={reset}&enable.auto.commit=true"
    consumer = taosws.Consumer(dsn=f"ws://root:taosdata@{server.http}?{options}")
    consumer.subscribe(["alarms"])
    assert consumer.poll(0.1) is None
    consumer.close()
    eventually(lambda: not members(server))
    alarm(server, 1)
    run(server, "FLUSH DATABASE db")
    held = "SELECT held_bytes FROM information_schema.ins_subscriptions WHERE held_bytes > 0"
    eventually(lambda: run(server, held))
