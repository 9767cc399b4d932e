"""A consumer that sends the JSON actions of `/rest/tmq` itself, so that a benchmark decides what the server does."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from websockets.sync.client import ClientConnection, connect

from servers import Server

POLL_WAIT_MS = 60_000


@dataclass
class Consumer:
    socket: ClientConnection
    topic: str

    def call(self, action: str, **args: object) -> Any:
        self.socket.send(json.dumps({"action": action, "args": args}))
        reply = json.loads(self.socket.recv())
        if reply["code"]:
            raise RuntimeError(f"{action}: {reply}")
        return reply

    def poll(self) -> int:
        """The vgroup of the next message. Its rows are not fetched."""
        reply = self.call("poll", blocking_time=POLL_WAIT_MS)
        if not reply["have_message"]:
            raise RuntimeError(f"{self.topic} has no message")
        return int(reply["vgroup_id"])

    def seek(self, vgroup: int, offset: int) -> None:
        self.call("seek", topic=self.topic, vgroup_id=vgroup, offset=offset)

    def commit_start(self) -> None:
        """Leaves the whole WAL unread for the group."""
        for part in self.call("assignment", topic=self.topic)["assignment"]:
            self.call("commit_offset", topic=self.topic, vgroup_id=part["vgroup_id"], offset=part["begin"])


@contextmanager
def subscribed(server: Server, topic: str, group: str, config: dict[str, str] | None = None) -> Iterator[Consumer]:
    """It starts at the oldest record, and commits nothing by itself."""
    with connect(f"ws://{server.http}/rest/tmq", compression=None, proxy=None) as socket:
        consumer = Consumer(socket, topic)
        settings = {"auto.offset.reset": "earliest", "enable.auto.commit": "false"} | (config or {})
        consumer.call("subscribe", user="root", password="taosdata", group_id=group, topics=[topic], config=settings)
        yield consumer
        consumer.call("unsubscribe")
