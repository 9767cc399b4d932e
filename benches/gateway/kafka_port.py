"""librdkafka consumers on the Kafka port, and what the row numbers cost native clients.

The consumers are built by `cargo build --release -p tidemark-executor --example kafka_consumers`.
"""

import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from statistics import median

from servers import DATABASE, Server, bench, tidemark

BACKLOG_ROWS = 1_500_000
IDLE_CONSUMERS = 1_000
GROUPS_PER_TOPIC = 100
IDLE_SECONDS = 10
NATIVE_ROWS = 20_000_000


def consumers(binary: Path, *arguments: str | int) -> list[str | Path]:
    return [binary.parent / "examples/kafka_consumers", *map(str, arguments)]


def backlog(binary: Path, rounds: int) -> Iterator[str]:
    """Each round reads the backlog twice: once timed, and once to fill the mock cluster."""
    for kind, batch in [("query", 10_000), ("stable", 100)]:
        with tidemark(binary, has_kafka=True) as server:
            bench(binary, server, f"consume --kind {kind} --rows {BACKLOG_ROWS} --batch {batch}")
            command, before = consumers(binary, "backlog", server.kafka, BACKLOG_ROWS), server.cpu_seconds()
            pairs = [[float(rate) / 1e6 for rate in subprocess.check_output(command).split()] for _ in range(rounds)]
            cpu_us = (server.cpu_seconds() - before) / (2 * rounds * BACKLOG_ROWS) * 1e6
        ours, mock = map(median, zip(*pairs, strict=True))
        figures = f"{ours:.2f} M rows/s, {cpu_us:.2f} µs of CPU a row | Mock cluster: {mock:.2f}"
        yield f"Kafka backlog, {kind} topic, {batch:,}-row writes | {figures} | {median(a / b for a, b in pairs):.2f}"


def latency(binary: Path, rounds: int) -> Iterator[str]:
    pairs = []
    for _ in range(rounds):
        with tidemark(binary, has_kafka=True) as server:
            native = bench(binary, server, "latency --rate 1000 --seconds 3")["p50_us"]
            pairs.append(
                (float(subprocess.check_output(consumers(binary, "latency", server.kafka, server.grpc))), native)
            )
    ours, native = map(median, zip(*pairs, strict=True))
    yield f"Kafka write to delivery, p50 | {ours:.0f} µs | SDK: {native:.0f} | {median(a / b for a, b in pairs):.2f}"


def core_percent(server: Server, seconds: float) -> float:
    before = server.cpu_seconds()
    time.sleep(seconds)
    return (server.cpu_seconds() - before) / seconds * 100


def idle(binary: Path, rounds: int) -> Iterator[str]:
    """Each has the default settings and a group of its own, so it fetches all partitions and sends heartbeats."""
    without, used, memory = map(median, zip(*(idle_cost(binary) for _ in range(rounds)), strict=True))
    figures = f"{used:.1f} % of a core, {memory:.0f} MiB resident | Without them: {without:.1f} %"
    yield f"{IDLE_CONSUMERS:,} idle Kafka consumers | {figures} |"


def idle_cost(binary: Path) -> tuple[float, float, float]:
    """The percentage of a core without and with the consumers, and MiB with them."""
    with tidemark(binary, has_kafka=True) as server:
        for n in range(IDLE_CONSUMERS // GROUPS_PER_TOPIC):
            server.sql(f"CREATE TOPIC idle{n} AS DATABASE {DATABASE}")
        without = core_percent(server, 2)
        command = consumers(binary, "idle", server.kafka, IDLE_CONSUMERS)
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
            if not process.stdout or not process.stdout.readline():
                raise RuntimeError("the consumers did not start")
            time.sleep(3)
            used, memory = core_percent(server, IDLE_SECONDS), server.memory_mib("VmRSS")
            if len(server.sql("SHOW CONSUMERS")) < IDLE_CONSUMERS:
                raise RuntimeError("consumers have left")
    return without, used, memory


def native(earlier: Path, binary: Path, rounds: int) -> Iterator[str]:
    """Neither server has the listener. The same client runs against both, and they take turns to go first."""
    for name, flags in [
        ("Native writes of 1,000 rows", f"write --tables 1000 --rows {NATIVE_ROWS // 1000} --batch 1000"),
        ("Native writes of 10 rows", "write --tables 1000 --rows 500 --batch 10"),
        ("Native consumer, query topic", f"consume --kind query --rows {NATIVE_ROWS}"),
    ]:
        rates: tuple[list[float], list[float]] = ([], [])
        for turn in range(rounds):
            for side in (turn % 2, 1 - turn % 2):
                with tidemark((binary, earlier)[side]) as server:
                    rates[side].append(bench(binary, server, flags)["rows_per_s"] / 1e6)
        ours, theirs = map(median, rates)
        yield f"{name} | {ours:.2f} M rows/s | {earlier.name}: {theirs:.2f} | {ours / theirs:.3f}"
