"""Writes that do not wait for each other, at the disk's own speed."""

import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from urllib.parse import urlencode

import ingest
from aims import LEVEL_1, OURS, Figures, alternate, check_stored
from disk import append_seconds
from servers import BENCH_DATABASE, DATABASE, bench, influxdb, tidemark

INFLUXDB = "InfluxDB 1.6"
DISK = "The disk"
TABLES = 1_000
# All rows, by the rows of a write.
PIPELINED_ROWS = {100: 20_000_000, 10_000: 40_000_000}


def into_tidemark(binary: Path, bodies: list[bytes]) -> float:
    with tidemark(binary) as server:
        rate = ingest.steady_rate(server, bodies)
        check_stored(server.count(f"{DATABASE}.m"), len(bodies) * ingest.REQUEST_LINES)
    return rate


def into_influxdb(bodies: list[bytes]) -> float:
    with influxdb() as server:
        rate = ingest.steady_rate(server, bodies)
        # Every line has all fields, so counting the first is enough.
        field = bodies[0].split(b" ", 2)[1].split(b"=")[0].decode()
        query = urlencode({"db": DATABASE, "q": f'SELECT COUNT("{field}") FROM m'})
        [[_, stored]] = json.loads(server.post(f"/query?{query}"))["results"][0]["series"][0]["values"]
        check_stored(stored, len(bodies) * ingest.REQUEST_LINES)
    return rate


def line_protocol(binary: Path, rounds: int) -> Iterator[str]:
    """The loads of `ingest`, but half as long. InfluxDB also syncs before it acknowledges."""
    for name, lines, requests in [("meters", ingest.meters(), 100), ("hosts", ingest.hosts(), 40)]:
        bodies = [ingest.body(lines, ingest.REQUEST_LINES) for _ in range(requests)]
        rates = alternate(
            rounds, {OURS: partial(into_tidemark, binary, bodies), INFLUXDB: partial(into_influxdb, bodies)}
        )
        yield Figures(rates, "M lines/s").row(f"Line protocol in batches, {name}", INFLUXDB, 10)


def pipelined_rates(binary: Path, rounds: int, batch: int, rows: int) -> Figures:
    wal_bytes: list[int] = []

    def write(wal_level: int | None) -> float:
        with tidemark(binary, wal_level=wal_level) as server:
            report = bench(binary, server, f"write --tables {TABLES} --rows {rows // TABLES} --batch {batch}")
            check_stored(server.count(f"{BENCH_DATABASE}.meters"), rows)
            wal_bytes.append(int(server.metric("tidemark_wal_appended_bytes_total")))
        return float(report["rows_per_s"]) / 1e6

    def append() -> float:
        return rows / append_seconds(wal_bytes[0]) / 1e6

    return Figures(
        alternate(rounds, {OURS: partial(write, None), LEVEL_1: partial(write, 1), DISK: append}), "M rows/s"
    )


def pipelined(binary: Path, rounds: int) -> Iterator[str]:
    """The disk gets as many bytes as the WAL. Only the slower reference has an aim."""
    for batch, rows in PIPELINED_ROWS.items():
        figures = pipelined_rates(binary, rounds, batch, rows)
        slower = min(LEVEL_1, DISK, key=figures.typical)
        for reference in (LEVEL_1, DISK):
            yield figures.row(f"Pipelined {batch:,}-row writes", reference, 0.8 if reference == slower else None)
