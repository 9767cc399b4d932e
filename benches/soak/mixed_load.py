"""Writes over REST, line protocol and MQTT, queries, two consumer groups, a stream and an HTTP integration."""

import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

from paho.mqtt.client import Client
from paho.mqtt.enums import CallbackAPIVersion

from nodes import Node

STEPS_PER_SECOND = 1
TABLES = 60
ROWS_PER_INSERT = 100
GROUPS = ("first", "second")
# Time for the consumers to finish.
DRAIN_SECONDS = 10
# Small memtables and a short WAL, so that flushes, compactions and retention all repeat many times in one run.
DATABASE_OPTIONS = "REPLICA 3 BUFFER 3 WAL_RETENTION_PERIOD 1800"


@dataclass
class Load:
    nodes: list[Node]
    devices: list[Client]
    # Acknowledged and delivered messages. Each key is counted by one thread.
    counts: Counter[str]

    def step(self, step: int) -> None:
        """Each step goes through the next node."""
        node, now = self.nodes[step % len(self.nodes)], time.time_ns() // 1_000_000
        table = step % TABLES
        values = " ".join(f"({now + row}, {step}, {row})" for row in range(ROWS_PER_INSERT))
        insert = f"INSERT INTO soak.t{table} USING soak.meters TAGS ({table}) VALUES {values}"
        self.attempt("inserts", lambda: node.sql(insert))
        line = f"weather,town=t{table} degrees={step % 40} {now}".encode()
        self.attempt("lines", lambda: node.post("/influxdb/v1/write?db=soak&precision=ms", line))
        self.devices[step % len(self.devices)].publish("v1/devices/me/telemetry", f'{{"rpm": {step}}}', qos=1)
        if step % 4 == 0:
            self.attempt("queries", lambda: node.sql(f"SELECT AVG(v) FROM soak.t{table} WHERE ts > NOW - 1m"))

    def attempt(self, kind: str, request: Callable[[], object]) -> None:
        try:
            request()
            self.counts[kind] += 1
        except (OSError, RuntimeError) as error:
            self.counts["failed requests"] += 1
            print(error, file=sys.stderr)

    def report(self) -> bool:
        """Prints the counts, and returns whether every part of the load kept up. An idle part would prove nothing."""
        time.sleep(DRAIN_SECONDS)
        counts = self.counts
        counts["stream windows"] = self.nodes[0].sql("SELECT SUM(n) FROM soak.sums")[0][0] // ROWS_PER_INSERT
        print(", ".join(f"{kind}: {count}" for kind, count in sorted(counts.items())), end="\n\n")
        parts = [*GROUPS, "webhook", "stream windows", "lines", *(f"device {node.id}" for node in self.nodes)]
        shares = {part: len(self.nodes) if part.startswith("device") else 1 for part in parts}
        behind = [part for part in parts if counts[part] * shares[part] <= 0.95 * counts["inserts"]]
        if behind:
            print(f"These did not keep up with the inserts: {', '.join(behind)}\n")
        return not behind


@contextmanager
def mixed_load(binary: Path, nodes: list[Node]) -> Iterator[Load]:
    counts: Counter[str] = Counter()
    with ExitStack() as stack:
        url = stack.enter_context(webhook(counts))
        for statement in (
            f"CREATE DATABASE soak VGROUPS 3 {DATABASE_OPTIONS}",
            "CREATE STABLE soak.meters (ts TIMESTAMP, v BIGINT, place INT) TAGS (k INT)",
            "CREATE TOPIC firsts AS SELECT ts, v FROM soak.meters WHERE place = 0",
            "CREATE STREAM sums TRIGGER AT_ONCE IGNORE EXPIRED 0 INTO soak.sums AS "
            "SELECT _wstart, COUNT(*) AS n FROM soak.meters PARTITION BY tbname INTERVAL(1m)",
            f"CREATE INTEGRATION hook TYPE HTTP FROM TOPIC firsts WITH ('restEndpointUrl' = '{url}', "
            "'ackStrategy' = 'RETRY_ALL', 'retries' = 0)",
        ):
            nodes[0].sql(statement)
        for group in GROUPS:
            stack.enter_context(consumer(binary, nodes, group, counts))
        yield Load(nodes, [stack.enter_context(device(node, counts)) for node in nodes], counts)


@contextmanager
def webhook(counts: Counter[str]) -> Iterator[str]:
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            counts["webhook"] += 1
            self.send_response_only(204)
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/"
        finally:
            server.shutdown()


@contextmanager
def consumer(binary: Path, nodes: list[Node], group: str, counts: Counter[str]) -> Iterator[None]:
    hosts = ",".join(node.grpc for node in nodes)
    command = [str(binary), "subscribe", "firsts", "-h", hosts, "-g", group, "--from", "earliest"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:

        def count_rows() -> None:
            for _ in process.stdout or ():
                counts[group] += 1

        reader = Thread(target=count_rows)
        reader.start()
        try:
            yield
        finally:
            process.kill()
            reader.join()


@contextmanager
def device(node: Node, counts: Counter[str]) -> Iterator[Client]:
    name = f"device{node.id}"
    node.sql(f"CREATE MQTT DEVICE '{name}' TOKEN 'token_{name}' INTO soak.pumps")
    client = Client(CallbackAPIVersion.VERSION2, name)
    client.username_pw_set(f"token_{name}")
    client.on_publish = lambda *_: counts.update([f"device {node.id}"])
    host, port = node.mqtt.split(":")
    client.connect(host, int(port))
    client.loop_start()
    try:
        yield client
    finally:
        client.disconnect()
        client.loop_stop()
