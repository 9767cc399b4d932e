"""A compressed backlog of sensor rows, beside the same rows in a server whose WAL is too young for compression."""

import os
import random
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median

import segments
from servers import Server, bench, tidemark
from tmq import subscribed

# The database and the topic of `tidemark bench`.
NAME = "tidemark_bench"
TABLES = 1_000
# The rows and the flags of `tidemark bench write`.
LOADS = {
    "10,000-row writes by device": (10_000_000, "--batch 10000"),
    "100-row writes in time order": (2_000_000, "--batch 100 --order time"),
}
SEEKS = 100


@dataclass
class Backlog:
    binary: Path
    server: Server
    rows: int
    # The version after the rows, by vgroup.
    ends: dict[int, int]
    compression_cpu_seconds: float = 0


def rate(binary: Path, rounds: int) -> Iterator[str]:
    with backlogs(binary) as pairs:
        for load, pair in pairs.items():
            yield compare(f"Old backlog, {load}", "M rows/s", consume, pair, rounds)


def cost(binary: Path, rounds: int) -> Iterator[str]:
    with backlogs(binary) as pairs:
        for load, pair in pairs.items():
            work, old = f"Old backlog, {load}", pair[0]
            yield compare(f"{work}: WAL", "bytes per row", bytes_per_row, pair, 1)
            yield f"{work}: compression | {old.compression_cpu_seconds / old.rows * 1e9:.3g} CPU ms per M rows | |"
            yield compare(f"{work}: seek and first message", "CPU ms", seek, pair, rounds)
            for backlog in pair:
                kill(backlog.server)
            yield compare(f"{work}: restart", "ms", restart, pair, rounds)


def compare(work: str, unit: str, measure: Callable[[Backlog], float], pair: list[Backlog], rounds: int) -> str:
    sides: tuple[list[float], list[float]] = ([], [])
    for number in range(rounds):
        for side in (number % 2, 1 - number % 2):
            sides[side].append(measure(pair[side]))
    ratio = median(compressed / plain for compressed, plain in zip(*sides, strict=True))
    return f"{work} | {median(sides[0]):.3g} {unit} | Uncompressed: {median(sides[1]):.3g} | {ratio:.2f}"


@contextmanager
def backlogs(binary: Path) -> Iterator[dict[str, list[Backlog]]]:
    """For each load, the compressed backlog and the plain one."""
    with ExitStack() as stack:
        pairs = {
            load: [write(binary, stack.enter_context(tidemark(binary)), rows, flags) for _ in range(2)]
            for load, (rows, flags) in LOADS.items()
        }
        for old, _ in pairs.values():
            before = old.server.cpu_seconds()
            segments.age(old.server, NAME)
            segments.await_compression(old.server)
            old.compression_cpu_seconds = old.server.cpu_seconds() - before
            if any(row["wal_first"] for row in old.server.rows(f"SHOW {NAME}.VGROUPS")):
                raise RuntimeError("unread segments were deleted")
        yield pairs


def write(binary: Path, server: Server, rows: int, flags: str) -> Backlog:
    """Leaves the rows in closed segments, and a group that has not read them."""
    bench(binary, server, f"write --tables {TABLES} --rows {rows // TABLES} {flags}")
    ends = {row["vgroup_id"]: row["wal_end"] for row in server.rows(f"SHOW {NAME}.VGROUPS")}
    server.sql(f"CREATE TOPIC {NAME} AS SELECT ts, current, voltage, phase FROM {NAME}.meters")
    with subscribed(server, NAME, "away") as consumer:
        consumer.commit_start()
    server.sql(f"FLUSH DATABASE {NAME}")
    return Backlog(binary, server, rows, ends)


def consume(backlog: Backlog) -> float:
    """With the SDK, because a slower client would hide the cost of decompression."""
    return float(bench(backlog.binary, backlog.server, f"consume --existing --rows {backlog.rows}")["rows_per_s"]) / 1e6


def bytes_per_row(backlog: Backlog) -> float:
    return segments.closed_bytes(backlog.server) / backlog.rows


def seek(backlog: Backlog) -> float:
    """A message is one write. The time includes the messages that the server reads ahead."""
    (vgroup, end), *others = backlog.ends.items()
    offsets = random.Random(0).choices(range(end * 9 // 10), k=SEEKS)
    with subscribed(backlog.server, NAME, "seeking", {"min.poll.rows": "1"}) as consumer:
        for other, other_end in others:
            consumer.seek(other, other_end)
        before = backlog.server.cpu_seconds()
        for offset in offsets:
            consumer.seek(vgroup, offset)
            if consumer.poll() != vgroup:
                raise RuntimeError("the message is of another vgroup")
        return (backlog.server.cpu_seconds() - before) * 1000 / SEEKS


def kill(server: Server) -> None:
    """Its directory stays, and so does its exit status."""
    os.kill(server.pid, signal.SIGKILL)
    os.waitid(os.P_PID, server.pid, os.WEXITED | os.WNOWAIT)


def restart(backlog: Backlog) -> float:
    flags = ["--data-dir", str(backlog.server.data), "--grpc", "127.0.0.1:0", "--http", "off"]
    start = time.perf_counter()
    with subprocess.Popen([backlog.binary, "serve", *flags], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as run:
        try:
            if run.stdout is None or not run.stdout.readline().startswith(b"ready"):
                raise RuntimeError("the server did not start")
            return (time.perf_counter() - start) * 1000
        finally:
            run.kill()
