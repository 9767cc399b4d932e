"""Line protocol that changes the schema, and the cost of wide tables."""

import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from statistics import median

from servers import DATABASE, Server, influxdb, tidemark

WRITE = f"/write?db={DATABASE}&precision=s"
SPARSE_FIELDS = 4_000
WIDTHS = (200, 2_000)
ROWS = 1_000
SERIES = 10


def fields(count: int, row: int = 0) -> str:
    return ",".join(f"f{number}={row + number}.5" for number in range(count))


def seconds(server: Server, lines: list[str]) -> float:
    """The time of one request, after another has created the measurement `m`."""
    server.post(WRITE, b"m,host=a first=1")
    body, started = "\n".join(lines).encode(), time.perf_counter()
    server.post(WRITE, body)
    return time.perf_counter() - started


def changes(binary: Path, rounds: int) -> Iterator[str]:
    for name, lines in [
        ("A point with 100 new fields", [f"m,host=a {fields(100)}"]),
        ("100 new measurements", [f"m{number},host=a value=1" for number in range(100)]),
    ]:
        ours, theirs = [], []
        for _ in range(rounds):
            with tidemark(binary) as server:
                ours.append(seconds(server, lines))
            with influxdb() as server:
                theirs.append(seconds(server, lines))
        time_ms, peer_ms = median(ours) * 1e3, median(theirs) * 1e3
        ratio = median(a / b for a, b in zip(ours, theirs, strict=True))
        yield f"{name} | {time_ms:.1f} ms | InfluxDB 1.6: {peer_ms:.1f} ms | {ratio:.2f}"


def cpu_ms(server: Server, work: Callable[[], object]) -> float:
    before = server.cpu_seconds()
    work()
    return (server.cpu_seconds() - before) * 1e3


def sparse(binary: Path, rounds: int) -> Iterator[str]:
    """One request in which each line has another field."""
    now = int(time.time())
    body = "\n".join(f"m f{number}=1 {now - number}" for number in range(SPARSE_FIELDS)).encode()
    cells = []
    for start in (partial(tidemark, binary), influxdb):
        times, growths = [], []
        for _ in range(rounds):
            with start() as server:
                server.reset_peak_memory()
                before = server.memory_mib("VmRSS")
                times.append(cpu_ms(server, partial(server.post, WRITE, body)))
                growths.append(server.memory_mib("VmHWM") - before)
        cells.append((median(times), f"{median(times):.0f} ms of CPU, {median(growths):.0f} MiB"))
    (ours, our_text), (theirs, their_text) = cells
    yield f"{SPARSE_FIELDS:,} lines of a new field | {our_text} | InfluxDB 1.6: {their_text} | {ours / theirs:.2f}"


def costs(binary: Path, width: int) -> dict[str, float]:
    """Milliseconds of CPU for each step. The same steps on a narrow table first load the server's code."""
    now = int(time.time())
    with tidemark(binary) as server:
        for table, count in [("warm", 100), ("m", width)]:
            lines = (f"{table},host=h{row % SERIES} {fields(count, row)} {now - row}" for row in range(ROWS))
            last = partial(server.sql, f"SELECT LAST(*) FROM {DATABASE}.{table}")
            steps = {
                f"Writing {ROWS:,} rows": cpu_ms(server, partial(server.post, WRITE, "\n".join(lines).encode())),
                "`LAST(*)`, first run": cpu_ms(server, last),
                "`LAST(*)`, repeated": cpu_ms(server, last),
            }
        return steps


def widths(binary: Path, rounds: int) -> Iterator[str]:
    few, many = ([costs(binary, width) for _ in range(rounds)] for width in WIDTHS)
    for step in few[0]:
        narrow, wide = (median(run[step] for run in runs) for runs in (few, many))
        cells = f"{wide:.0f} ms of CPU | {WIDTHS[0]} fields: {narrow:.1f} | {wide / narrow:.1f}"
        yield f"{step}, {WIDTHS[1]:,} fields | {cells}"
