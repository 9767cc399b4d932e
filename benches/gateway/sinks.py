"""Sinks that deliver a topic's backlog, beside the bare client library, which sends a message that is already encoded.

The reference is built by `cargo build --release -p tidemark-executor --example bare_publishers`.
"""

import json
import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from time import perf_counter

from servers import DATABASE, debian_root, free_address, is_listening, running, tidemark
from sources import STORED, compare, wait_until

VGROUPS = 2
# The sinks have at most a pack of 2,000 in flight for each vgroup.
WINDOW = VGROUPS * 2_000
TABLES = 100
ROWS_PER_WRITE = 10_000
START_NS = 1_700_000_000_000_000_000
# What a sink sends for one row.
ENVELOPE = (
    f'{{"eventType":"ROW","topic":"readings","db":"{DATABASE}_sink","stable":"m","table":"t42","vgroup":4,"version":17,'
    f'"ts":{START_NS},"precision":"ns","row":{{"ts":{START_NS},"v":123456}},"metadata":{{"integrationName":"s"}}}}'
)


@dataclass
class Case:
    # Gives the port.
    server: Callable[[], AbstractContextManager[str]]
    # The first argument of the reference.
    kind: str
    sink: str
    keys: str
    count: int


@contextmanager
def redis_server(*options: str) -> Iterator[str]:
    root, address = debian_root("redis-server"), free_address()
    libraries = ":".join(f"{root}/{folder}/{os.uname().machine}-linux-gnu" for folder in ("usr/lib", "lib"))
    host, port = address.split(":")
    with TemporaryDirectory() as data:
        command: list[str | Path] = ["env", f"LD_LIBRARY_PATH={libraries}", root / "usr/bin/redis-server"]
        command += ["--bind", host, "--port", port, "--dir", data, "--save", "", "--auto-aof-rewrite-percentage", "0"]
        with running([*command, *options], address, is_listening):
            yield port


@contextmanager
def rabbitmq_server(queue_type: str) -> Iterator[str]:
    script, address = Path(__file__).parents[2] / "tests/clients/rabbitmq", free_address()
    queue = {"name": "bench", "vhost": "/", "durable": True, "arguments": {"x-queue-type": queue_type}}
    definitions = {
        "vhosts": [{"name": "/"}],
        "users": [{"name": "bench", "password": "bench", "tags": []}],
        "permissions": [{"user": "bench", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}],
        "queues": [queue | {"auto_delete": False}],
    }
    port = address.split(":")[1]
    with TemporaryDirectory() as data:
        (Path(data) / "definitions.json").write_text(json.dumps(definitions))
        with running([script, debian_root("rabbitmq-server"), data, port], address, is_listening):
            yield port


def sink_rate(binary: Path, case: Case) -> float:
    """Counts from the first delivered pack, so that joining a group and connecting are left out."""
    database = f"{DATABASE}_sink"
    with case.server() as port, tidemark(binary) as server:
        server.create_database(database, f"PRECISION 'ns' VGROUPS {VGROUPS}")
        server.sql(f"CREATE STABLE {database}.m (ts TIMESTAMP, v INT) TAGS (g INT)")
        server.sql("CREATE TABLE" + "".join(f" {database}.t{n} USING {database}.m TAGS ({n})" for n in range(TABLES)))
        server.sql(f"CREATE TOPIC readings AS STABLE {database}.m")
        per_table = ROWS_PER_WRITE // TABLES
        for first in range(0, case.count // TABLES, per_table):
            rows = "".join(f"({START_NS + n},{100_000 + n})" for n in range(first, first + per_table))
            server.sql("INSERT INTO" + "".join(f" {database}.t{n} VALUES {rows}" for n in range(TABLES)))
        server.sql(
            f"CREATE INTEGRATION s TYPE {case.sink} FROM TOPIC readings WITH ('host' = '127.0.0.1', 'port' = {port}, "
            f"{case.keys}, 'from' = 'earliest', 'ackStrategy' = 'RETRY_ALL', 'retries' = 0)"
        )
        samples: list[tuple[float, int]] = []

        def has_all() -> bool:
            delivered = sum(map(int, STORED.findall(server.request("GET", "/metrics"))))
            if delivered:
                samples.append((perf_counter(), delivered))
            return delivered >= case.count

        wait_until(has_all)
    (start, before), (end, after) = samples[0], samples[-1]
    return (after - before) / (end - start)


def bare_rate(binary: Path, case: Case) -> float:
    with case.server() as port:
        arguments = [case.kind, port, str(case.count), str(WINDOW), ENVELOPE]
        return float(subprocess.check_output([binary.parent / "examples/bare_publishers", *arguments]))


def measure(binary: Path, rounds: int, cases: dict[str, Case]) -> Iterator[str]:
    for name, case in cases.items():
        yield compare(name, rounds, partial(sink_rate, binary, case), partial(bare_rate, binary, case))


def redis(binary: Path, rounds: int) -> Iterator[str]:
    durable = partial(redis_server, "--appendonly", "yes", "--appendfsync", "always")
    cases = {
        "Redis sink, stream": Case(redis_server, "stream", "REDIS", "'stream' = 'bench'", 500_000),
        "Redis sink, stream, `appendfsync always`": Case(durable, "stream", "REDIS", "'stream' = 'bench'", 200_000),
        "Redis sink, channel": Case(redis_server, "channel", "REDIS", "'channel' = 'bench'", 1_000_000),
    }
    return measure(binary, rounds, cases)


def rabbitmq(binary: Path, rounds: int) -> Iterator[str]:
    login = "'credentials.type' = 'basic', 'credentials.username' = 'bench', 'credentials.password' = 'bench'"
    keys = f"{login}, 'routingKey' = 'bench'"
    cases = {
        f"RabbitMQ sink, {kind} queue": Case(partial(rabbitmq_server, kind), "rabbitmq", "RABBITMQ", keys, 100_000)
        for kind in ("classic", "quorum")
    }
    return measure(binary, rounds, cases)
