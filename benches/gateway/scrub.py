"""Writes and queries while the scrub reads at its default rate limit without a pause, against no scrub."""

import os
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from threading import Event

from servers import DATABASE, Server, bench, tidemark

TABLES = 1_000
ROWS = 10_000
QUERIES = 100
QUERY = "SELECT tbname, AVG(current) FROM tidemark_bench.meters WHERE voltage > {} PARTITION BY tbname"
# About 64 MiB that do not compress, so that a pass takes seconds.
COLD_WRITES = 320


def cost(binary: Path, rounds: int) -> Iterator[str]:
    with tidemark(binary, extra_flags=["--scrub-period-ms", "0"]) as server:
        write_cold_data(server)
        measure(binary, server)
        scrubbed, plain = [], []
        for number in range(2 * rounds):
            # The order changes with each round, so that a drift of the machine affects both sides.
            if number % 4 in (0, 3):
                with scrubbing(server):
                    scrubbed.append(measure(binary, server))
            else:
                plain.append(measure(binary, server))
    for index, (name, unit) in enumerate([("Writes", "rows/s"), ("Queries", "queries/s")]):
        on, off = [rates[index] for rates in scrubbed], [rates[index] for rates in plain]
        ratio = median(a / b for a, b in zip(on, off, strict=True))
        yield f"{name} during a scrub | {median(on):,.1f} {unit} | no scrub: {median(off):,.1f} | {ratio:.2f}"


def write_cold_data(server: Server) -> None:
    server.sql(f"CREATE TABLE {DATABASE}.cold (ts TIMESTAMP, v VARCHAR(8000))")
    start = time.time_ns()
    for write in range(COLD_WRITES):
        rows = "".join(f"({start + write * 50 + row}, '{os.urandom(4000).hex()}')" for row in range(50))
        server.sql(f"INSERT INTO {DATABASE}.cold VALUES {rows}")
    server.sql(f"FLUSH DATABASE {DATABASE}")


def measure(binary: Path, server: Server) -> tuple[float, float]:
    """Returns rows written and queries answered per second. The queries differ, so no result is cached."""
    server.sql("DROP DATABASE IF EXISTS tidemark_bench")
    started = time.perf_counter()
    bench(binary, server, f"write --tables {TABLES} --rows {ROWS}")
    server.sql("FLUSH DATABASE tidemark_bench")
    written = time.perf_counter()
    for number in range(QUERIES):
        server.sql(QUERY.format(number))
    return TABLES * ROWS / (written - started), QUERIES / (time.perf_counter() - written)


@contextmanager
def scrubbing(server: Server) -> Iterator[None]:
    """Starts one pass after another, and waits for the end of the last."""
    stop = Event()

    def run() -> None:
        while not stop.is_set():
            server.sql("SCRUB")
            while server.rows("SHOW SCRUBS")[0]["status"] == "running":
                time.sleep(0.25)

    with ThreadPoolExecutor(1) as pool:
        passes = pool.submit(run)
        try:
            yield
        finally:
            stop.set()
            passes.result()
