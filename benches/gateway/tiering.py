"""Queries of files in a bucket that answers after 20 ms, and writes while files move there."""

import itertools
import math
import os
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any

import pyarrow.parquet

import ingest
from servers import DATABASE, Server, free_address, running
from slow_bucket import BUCKET, Request, SlowBucket, connect, download, slow_bucket

DAY_S = 86_400
DAYS = 10
# The start of a time bucket of ten days.
START_MS = 1_968 * DAYS * DAY_S * 1_000
# Four random doubles.
ROW_BYTES = 28
DAY_QUERY = "SELECT _wstart, AVG(a), MAX(b) FROM old.d{} WHERE ts >= {} AND ts < {} INTERVAL(1m)"
SCAN_QUERY = "SELECT COUNT(*), MAX(a) FROM old.m WHERE b > 0.5"
SCANNED_COLUMNS = ("a", "b")
DAY_QUERIES = 5
# The defaults of `aws s3 cp`.
DOWNLOAD_CONNECTIONS, DOWNLOAD_BYTES = 10, 8 << 20
OBJECT_BYTES = 32 << 20
WRITE_BODIES, WRITE_BATCHES_MAX = 20, 100
PATIENCE_S = 600


@dataclass
class Site:
    """A server that can restart."""

    binary: Path
    folder: Path
    bucket: SlowBucket
    stack: ExitStack
    server: Server

    def start(self) -> None:
        """A restart empties all caches."""
        self.stack.close()
        data, address = self.folder / "data", free_address()
        # An empty environment has no real credentials and no proxy.
        command: list[str | Path] = ["env", "-i", "AWS_ACCESS_KEY_ID=bench", "AWS_SECRET_ACCESS_KEY=bench"]
        command += [self.binary, "serve", "--data-dir", data, "--config", self.folder / "tidemark.toml"]
        command += ["--http", address, "--grpc", free_address(), "--scrub-period-ms", "0"]
        self.server = self.stack.enter_context(running(command, address))
        # The first statement pays for the login.
        self.server.sql("SHOW DATABASES")

    def files(self, suffix: str) -> list[Path]:
        return sorted(self.folder.glob(f"data/vnode/*/data/*.{suffix}"))

    def timed(self, query: str) -> tuple[float, Any]:
        started = time.perf_counter()
        rows = self.server.sql(query)
        return time.perf_counter() - started, rows

    def warm_seconds(self, query: str, repeats: int) -> float:
        self.timed(query)
        return median(self.timed(query)[0] for _ in range(repeats))

    def move_out(self) -> None:
        self.server.sql("ALTER DATABASE old SS_KEEPLOCAL 1d")
        self.server.sql("SSMIGRATE DATABASE old")

    def move_back(self) -> None:
        self.server.sql("ALTER DATABASE old SS_KEEPLOCAL 0")
        self.server.sql("SSMIGRATE DATABASE old TO LOCAL")


def targets(size_mib: int, binary: Path, rounds: int) -> Iterator[str]:
    with TemporaryDirectory() as folder, slow_bucket() as bucket, ExitStack() as stack:
        host, port = bucket.address
        (Path(folder) / "tidemark.toml").write_text(f"""
            [tiering]
            url = "s3://{BUCKET}/bench"
            endpoint = "http://{host}:{port}"
            cache_bytes = {(2 * size_mib + 256) << 20}
            sweep_period_ms = 0
            quiet_ms = 0
        """)
        site = Site(binary, Path(folder), bucket, stack, Server(0, ""))
        site.start()
        devices = fill(site.server, size_mib)
        yield cold_day(site, devices, rounds)
        yield cold_scan(site, rounds)
        yield from cached(site, rounds)
        yield writes(site, rounds)


def wait_until(what: str, is_done: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE_S
    while not is_done():
        if time.monotonic() > deadline:
            raise RuntimeError(f"waited in vain until {what}")
        time.sleep(0.02)


def fill(server: Server, size_mib: int) -> int:
    """Gives each device a row in every second of `DAYS`, and returns the number of devices."""
    devices = math.ceil((size_mib << 20) / (DAYS * DAY_S * ROW_BYTES))
    server.create_database("old", f"VGROUPS 2 DURATION {DAYS}d KEEP 36500")
    server.sql("CREATE STABLE old.m (ts TIMESTAMP, a DOUBLE, b DOUBLE, c DOUBLE, d DOUBLE) TAGS (n INT)")
    server.sql("CREATE TABLE old.seconds (ts TIMESTAMP, v INT)")
    for hour in range(24):
        seconds = range(hour * 3_600, (hour + 1) * 3_600)
        server.sql("INSERT INTO old.seconds VALUES " + "".join(f"({START_MS + s * 1_000}, 0)" for s in seconds))
    for device in range(devices):
        server.sql(f"CREATE TABLE old.d{device} USING old.m TAGS ({device})")
        for day in range(DAYS):
            values = f"ts + {day}d, RAND(), RAND(), RAND(), RAND()"
            server.sql(f"INSERT INTO old.d{device} SELECT {values} FROM old.seconds")
    server.sql("DROP TABLE old.seconds")
    server.sql("FLUSH DATABASE old")
    server.sql("COMPACT DATABASE old")
    wait_until("the compaction ends", lambda: all(row["status"] == "done" for row in server.rows("SHOW COMPACTS")))
    return devices


def day_query(device: int, day: int) -> str:
    start_ms = START_MS + day * DAY_S * 1_000
    return DAY_QUERY.format(device, start_ms, start_ms + DAY_S * 1_000)


def sequential_rounds(requests: list[Request]) -> int:
    """The longest chain in which each request starts after the one before was answered."""
    count, free_s = 0, 0.0
    for request in sorted(requests, key=lambda request: request.end_s):
        if request.start_s >= free_s:
            count, free_s = count + 1, request.end_s
    return count


def run_cold(site: Site, query: str, expected: Any) -> tuple[float, list[Request]]:
    site.start()
    site.bucket.requests.clear()
    seconds, rows = site.timed(query)
    if rows != expected or not site.bucket.requests:
        raise RuntimeError(f"{query}: the answer has changed, or needed no request")
    return seconds, site.bucket.requests.copy()


def cold_day(site: Site, devices: int, rounds: int) -> str:
    """Reports the worst of several devices and days."""
    queries = [day_query(number * 7 % devices, number * 3 % DAYS) for number in range(rounds * DAY_QUERIES)]
    answers = [site.server.sql(query) for query in queries]
    site.move_out()
    runs = [run_cold(site, query, answer) for query, answer in zip(queries, answers, strict=True)]
    site.move_back()
    seconds, requests = max(runs, key=lambda run: sequential_rounds(run[1]))
    worst = sequential_rounds(requests)
    measured = f"{worst} rounds of {len(requests)} requests, {seconds * 1e3:.0f} ms"
    return f"Cold query of a device's day | {measured} | target: 4 rounds | {worst / 4:.2f}"


def column_spans(file: Path) -> Iterator[range]:
    metadata = pyarrow.parquet.read_metadata(file)
    for group in map(metadata.row_group, range(metadata.num_row_groups)):
        for chunk in map(group.column, range(group.num_columns)):
            if chunk.path_in_schema in SCANNED_COLUMNS:
                start = chunk.dictionary_page_offset if chunk.has_dictionary_page else chunk.data_page_offset
                yield range(start, start + chunk.total_compressed_size)


def object_spans(site: Site, columns: dict[str, list[range]]) -> Iterator[tuple[str, range]]:
    """The keys and ranges that hold `columns`, which is by the path of a local file without its suffix."""
    for stub in site.files("stub"):
        stem, name, _ = str(stub).rsplit(".", 2)
        for span in columns[stem]:
            start = span.start
            while start < span.stop:
                part, offset = divmod(start, OBJECT_BYTES)
                length = min(span.stop - start, DOWNLOAD_BYTES, OBJECT_BYTES - offset)
                yield f"bench/{name.replace('-', '/')}.{part}", range(offset, offset + length)
                start += length


def download_seconds(bucket: SlowBucket, spans: list[tuple[str, range]]) -> float:
    """Each connection writes a file of its own."""

    def download_all(first: int) -> None:
        with connect(bucket.address) as proxy, (Path(folder) / str(first)).open("wb") as file:
            for key, span in spans[first::DOWNLOAD_CONNECTIONS]:
                download(proxy, key, span, file.fileno())

    with TemporaryDirectory() as folder, ThreadPoolExecutor(DOWNLOAD_CONNECTIONS) as pool:
        started = time.perf_counter()
        list(pool.map(download_all, range(DOWNLOAD_CONNECTIONS)))
        return time.perf_counter() - started


def cold_scan(site: Site, rounds: int) -> str:
    """The scan of local files is shown too: on loopback, decoding can take longer than the download."""
    site.start()
    local_s, answer = site.timed(SCAN_QUERY)
    files = site.files("parquet")
    total_mib = sum(file.stat().st_size for file in files) / 2**20
    columns = {str(file.with_suffix("")): list(column_spans(file)) for file in files}
    site.move_out()
    spans = list(object_spans(site, columns))
    scans, downloads, fetched_mib = [], [], 0.0
    for _ in range(rounds):
        os.sync()
        seconds, requests = run_cold(site, SCAN_QUERY, answer)
        scans.append(seconds)
        fetched_mib = sum(request.body_bytes for request in requests) / 2**20
        os.sync()
        downloads.append(download_seconds(site.bucket, spans))
    site.move_back()
    ratio = median(a / b for a, b in zip(scans, downloads, strict=True))
    measured = f"{median(scans):.2f} s for {fetched_mib:.0f} MiB (local files: {local_s:.2f} s)"
    reference = f"download: {median(downloads):.2f} s for {sum(len(span) for _, span in spans) / 2**20:.0f} MiB"
    return f"Cold scan of 2 of 4 columns, {total_mib:.0f} MiB | {measured} | {reference} | {ratio:.2f}"


def cached(site: Site, rounds: int) -> Iterator[str]:
    queries = {"query of a device's day": (day_query(0, 3), 200), "scan": (SCAN_QUERY, 7)}
    local: dict[str, list[float]] = {name: [] for name in queries}
    remote: dict[str, list[float]] = {name: [] for name in queries}
    for _ in range(rounds):
        for times, move in [(local, site.move_out), (remote, site.move_back)]:
            site.start()
            for name, (query, repeats) in queries.items():
                site.timed(query)
                os.sync()
                times[name].append(site.warm_seconds(query, repeats))
            move()
    for name in queries:
        ratio = median(a / b for a, b in zip(remote[name], local[name], strict=True))
        measured = f"{median(remote[name]) * 1e3:.1f} ms | local: {median(local[name]) * 1e3:.1f}"
        yield f"Cached {name} | {measured} | {ratio:.2f}"


def write_seconds(server: Server, bodies: list[bytes], goes_on: Callable[[int], bool]) -> list[float]:
    """Sends `bodies` repeatedly while `goes_on` holds for the number of repetitions, and times each."""
    return [ingest.send(server, bodies) for _ in itertools.takewhile(goes_on, itertools.count())]


def writes(site: Site, rounds: int) -> str:
    """The files move in the background. The reference writes as much as was written until they had moved."""
    lines = ingest.meters()
    bodies = [ingest.body(lines, ingest.REQUEST_LINES) for _ in range(WRITE_BODIES)]
    site.start()
    server, file_count = site.server, len(site.files("parquet"))

    def prepare() -> None:
        server.sql(f"DROP DATABASE IF EXISTS {DATABASE}")
        server.create_database(DATABASE, "PRECISION 'ns'")
        ingest.send(server, bodies[:1])
        os.sync()

    def is_moving(count: int) -> bool:
        return count == 0 or (count < WRITE_BATCHES_MAX and len(site.files("stub")) < file_count)

    moving, resting = [], []
    for _ in range(rounds):
        prepare()
        site.bucket.requests.clear()
        server.sql("ALTER DATABASE old SS_KEEPLOCAL 1d")
        wait_until("a file moves", lambda: any(request.body_bytes > 1 << 20 for request in site.bucket.requests))
        times = write_seconds(server, bodies, is_moving)
        moving.append(sum(times) / len(times))
        site.move_back()
        prepare()
        resting.append(sum(ingest.send(server, bodies) for _ in times) / len(times))
    ratio = median(a / b for a, b in zip(moving, resting, strict=True))
    on, off = (median(times) / (WRITE_BODIES * ingest.REQUEST_LINES / 1e6) for times in (moving, resting))
    return f"Writes while files move | {on:.2f} s for a million lines | no move: {off:.2f} | {ratio:.2f}"
