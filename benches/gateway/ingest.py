"""Line protocol over HTTP. All systems get the same bodies, which are formatted before the clock starts.

Tidemark and InfluxDB sync before they acknowledge. VictoriaMetrics only buffers, so also run with `--wal-level 1`.
"""

import itertools
import random
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median

from servers import DATABASE, Server, influxdb, tidemark, victoria_metrics

CONNECTIONS = 4
REQUEST_LINES = 10_000


def timestamps() -> Iterator[int]:
    """Recent times, because VictoriaMetrics silently drops samples older than its retention."""
    return itertools.count((int(time.time()) - 20_000) * 10**9, 10**10)


def meters() -> Iterator[str]:
    """10,000 series with 2 tags and 3 fields, in time order."""
    rng = random.Random(1)
    for now in timestamps():
        for n in range(10_000):
            fields = f"current={rng.uniform(5, 15):.2f},voltage={rng.randint(210, 230)}i,phase={rng.random():.3f}"
            yield f"m,device=d{n},site=s{n % 100} {fields} {now}\n"


def hosts() -> Iterator[str]:
    """4,000 series with 10 tags and 10 fields, in time order."""
    rng = random.Random(1)
    tags = "region datacenter rack os arch team service version environment".split()
    fields = "user system idle nice iowait irq softirq steal guest guest_nice".split()
    series = [f"m,host=host_{n}," + ",".join(f"{tag}={tag}-{rng.randrange(9)}" for tag in tags) for n in range(4_000)]
    values = [",".join(f"usage_{field}={rng.randrange(100)}i" for field in fields) for _ in range(10_000)]
    for now in timestamps():
        for key in series:
            yield f"{key} {rng.choice(values)} {now}\n"


def body(lines: Iterator[str], count: int) -> bytes:
    return "".join(itertools.islice(lines, count)).encode()


def send(server: Server, bodies: list[bytes]) -> float:
    """Returns the seconds until all bodies are acknowledged."""
    started = time.perf_counter()
    with ThreadPoolExecutor(CONNECTIONS) as pool:
        list(pool.map(lambda text: server.post(f"/write?db={DATABASE}", text), bodies))
    return time.perf_counter() - started


def steady_rate(server: Server, bodies: list[bytes]) -> float:
    """Million lines a second. The first body creates the series and is not timed."""
    send(server, bodies[:1])
    return (len(bodies) - 1) * REQUEST_LINES / send(server, bodies[1:]) / 1e6


def rate(binary: Path, rounds: int) -> Iterator[str]:
    peers = {"VictoriaMetrics": victoria_metrics, "InfluxDB 1.6": influxdb}
    for name, lines, requests in [("meters", meters(), 200), ("hosts", hosts(), 80)]:
        bodies = [body(lines, REQUEST_LINES) for _ in range(requests)]
        ours = []
        theirs: dict[str, list[float]] = {peer: [] for peer in peers}
        for _ in range(rounds):
            with tidemark(binary) as server:
                ours.append(steady_rate(server, bodies))
                if server.sql(f"SELECT COUNT(*) FROM {DATABASE}.m") != [[requests * REQUEST_LINES]]:
                    raise RuntimeError("rows are missing")
            for peer, start in peers.items():
                with start() as server:
                    theirs[peer].append(steady_rate(server, bodies))
        for peer, rates in theirs.items():
            ratio = median(a / b for a, b in zip(ours, rates, strict=True))
            yield f"Ingest, {name} | {median(ours):.2f} M lines/s | {peer}: {median(rates):.2f} | {ratio:.1f}"


def memory(binary: Path, rounds: int) -> Iterator[str]:
    """Peak growth while two large requests are in flight. It includes their rows in the memtables."""
    lines = meters()
    first, bodies = body(lines, REQUEST_LINES), [body(lines, 410_000) for _ in range(2)]
    sent_mib = sum(map(len, bodies)) / 2**20
    growth = []
    for _ in range(rounds):
        with tidemark(binary) as server:
            send(server, [first])
            server.reset_peak_memory()
            before = server.memory_mib("VmRSS")
            send(server, bodies)
            growth.append(server.memory_mib("VmHWM") - before)
    peak = median(growth)
    yield f"Ingest, peak memory growth | {peak:.0f} MiB | {sent_mib:.0f} MiB in flight | {peak / sent_mib:.1f}"
