"""Consumers on `/rest/tmq`."""

import json
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from statistics import median

import taosws
from websockets.sync.client import connect

from servers import DATABASE, Server, bench, tidemark

IDLE_CONSUMERS = 1_000


def backlog(binary: Path, rounds: int) -> Iterator[str]:
    """`tidemark bench consume` writes a backlog and reads it with the SDK. taos-ws-py then reads the same topic."""
    for kind, rows, batch in [("query", 10**7, 10_000), ("stable", 10**7, 10_000), ("stable", 2 * 10**6, 100)]:
        pairs = []
        for _ in range(rounds):
            with tidemark(binary) as server:
                report = bench(binary, server, f"consume --kind {kind} --rows {rows} --batch {batch}")
                pairs.append((rows / drain(server, rows) / 1e6, report["rows_per_s"] / 1e6))
        ours, grpc = map(median, zip(*pairs, strict=True))
        figures = f"{ours:.1f} M rows/s | gRPC: {grpc:.1f} | {median(a / b for a, b in pairs):.2f}"
        yield f"WebSocket backlog, {kind} topic, {batch:,}-row writes | {figures}"


def drain(server: Server, rows: int) -> float:
    """Seconds to subscribe and receive all rows. Like the SDK's consumer, it counts rows and converts no value."""
    started = time.perf_counter()
    consumer = taosws.Consumer(dsn=f"ws://root:taosdata@{server.http}?group.id=ws&auto.offset.reset=earliest")
    consumer.subscribe(["tidemark_bench"])
    while rows > 0:
        message = consumer.poll(10)
        if message is None:
            raise RuntimeError(f"{rows} rows are missing")
        rows -= sum(block.nrows() for block in message)
    seconds = time.perf_counter() - started
    consumer.close()
    return seconds


def idle(binary: Path, rounds: int) -> Iterator[str]:
    before, after = map(median, zip(*(idle_memory(binary) for _ in range(rounds)), strict=True))
    yield f"{IDLE_CONSUMERS:,} idle WebSocket consumers | {after:.0f} MiB resident | Without them: {before:.0f} |"


def idle_memory(binary: Path) -> tuple[float, float]:
    """MiB without and with consumers in 100 groups, each with its own socket and a poll in progress."""
    with tidemark(binary) as server, ExitStack() as sockets:
        server.sql(f"CREATE TOPIC idle AS DATABASE {DATABASE}")
        before = server.memory_mib("VmRSS")
        for n in range(IDLE_CONSUMERS):
            socket = sockets.enter_context(connect(f"ws://{server.http}/rest/tmq", compression=None, proxy=None))
            args = {"user": "root", "password": "taosdata", "group_id": f"g{n % 100}", "topics": ["idle"]}
            socket.send(json.dumps({"action": "subscribe", "args": args}))
            if (reply := json.loads(socket.recv()))["code"]:
                raise RuntimeError(reply)
            socket.send(json.dumps({"action": "poll", "args": {"blocking_time": 60_000}}))
        time.sleep(10)
        if len(server.sql("SHOW CONSUMERS")) != IDLE_CONSUMERS:
            raise RuntimeError("consumers have left")
        return before, server.memory_mib("VmRSS")
