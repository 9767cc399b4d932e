"""InfluxQL on `/query`: TSBS's queries beside InfluxDB, and one query beside the same in SQL. Answers are compared."""

import http.client
import json
import math
import random
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any
from urllib.parse import urlencode

import ingest
import tsbs
from servers import AUTHORIZATION, DATABASE, Server, influxdb, tidemark

# A round of one query type ends after this many requests to each server, or this time.
ROUND_REQUESTS = 30
ROUND_S = 2
SETTLE_S_MAX = 30


@dataclass
class Request:
    connection: http.client.HTTPConnection
    path: str
    body: str = ""

    def send(self) -> tuple[float, Any]:
        """The milliseconds until the last byte, and the answer."""
        started = time.perf_counter()
        self.connection.request("POST", self.path, self.body.encode(), {"Authorization": AUTHORIZATION})
        response = self.connection.getresponse()
        text = response.read()
        elapsed_ms = (time.perf_counter() - started) * 1e3
        if response.status != 200:
            raise RuntimeError(f"{self.path}: {response.status} {text[:500]!r}")
        return elapsed_ms, json.loads(text)


def query(connection: http.client.HTTPConnection, text: str) -> Request:
    return Request(connection, "/query?" + urlencode({"db": DATABASE, "q": text}))


def is_close(ours: Any, theirs: Any) -> bool:
    if ours == theirs:
        return True
    if isinstance(ours, list) and isinstance(theirs, list):
        return len(ours) == len(theirs) and all(map(is_close, ours, theirs))
    return isinstance(ours, int | float) and isinstance(theirs, int | float) and math.isclose(ours, theirs)


def series_of(answer: Any) -> Any:
    [result] = answer["results"]
    if "error" in result:
        raise RuntimeError(result["error"])
    return result.get("series", [])


def comparable(answer: Any) -> list[Any]:
    """Rows of one time may come in any order, so the times are listed apart from the sorted rows."""
    return [
        [series["name"], series.get("tags"), series["columns"], [row[0] for row in rows], sorted(rows)]
        for series in series_of(answer)
        for rows in [series["values"]]
    ]


def same_series(ours: Any, theirs: Any) -> bool:
    return is_close(comparable(ours), comparable(theirs))


def same_as_sql(ours: Any, theirs: Any) -> bool:
    """Times are compared up to their seconds, because REST adds a fraction."""
    rows = [[one["tags"]["hostname"], when[:19], mean] for one in series_of(ours) for when, mean in one["values"]]
    return is_close(sorted(rows), sorted([host, when[:19], mean] for host, when, mean in theirs["data"]))


def medians_ms(
    next_pair: Callable[[], tuple[Request, Request]], agree: Callable[[Any, Any], bool], rounds: int
) -> tuple[float, float]:
    """The two requests of a pair take turns. The first pair warms the caches and is not timed."""

    def measure() -> tuple[float, float]:
        first, second = next_pair()
        (ours_ms, ours), (theirs_ms, theirs) = first.send(), second.send()
        if not agree(ours, theirs):
            raise RuntimeError(f"the answers differ: {first.path}")
        return ours_ms, theirs_ms

    measure()
    samples = []
    for _ in range(rounds):
        deadline = time.monotonic() + ROUND_S
        for _ in range(ROUND_REQUESTS):
            samples.append(measure())
            if time.monotonic() > deadline:
                break
    return median(ours for ours, _ in samples), median(theirs for _, theirs in samples)


def load(start_s: int, ours: Server, theirs: Server) -> None:
    """Returns when both servers have written their files and are idle."""
    lines = tsbs.lines(start_s)
    while body := ingest.body(lines, ingest.REQUEST_LINES):
        for server in (ours, theirs):
            server.post(f"/write?db={DATABASE}", body)
    ours.sql(f"FLUSH DATABASE {DATABASE}")
    deadline = time.monotonic() + SETTLE_S_MAX
    while time.monotonic() < deadline:
        before = ours.cpu_seconds() + theirs.cpu_seconds()
        time.sleep(3)
        if ours.cpu_seconds() + theirs.cpu_seconds() - before < 0.1:
            return


def latency(binary: Path, rounds: int) -> Iterator[str]:
    start_s = int(time.time()) // tsbs.SPAN_S * tsbs.SPAN_S - tsbs.SPAN_S
    queries = tsbs.Queries(start_s, random.Random(1))
    with tidemark(binary) as server, influxdb('cache-snapshot-write-cold-duration = "1s"') as peer:
        load(start_s, server, peer)
        with (
            closing(http.client.HTTPConnection(server.http)) as ours,
            closing(http.client.HTTPConnection(peer.http)) as theirs,
        ):

            def on_both(next_text: Callable[[], str]) -> tuple[Request, Request]:
                text = next_text()
                return query(ours, text), query(theirs, text)

            def in_both_languages() -> tuple[Request, Request]:
                period = queries.period(12)
                influxql = f"SELECT mean(usage_user) FROM cpu WHERE {period} GROUP BY time(1m), hostname fill(none)"
                sql = f"""SELECT hostname, _wstart, AVG(usage_user) FROM cpu WHERE {period.replace("time", "_ts")}
                    PARTITION BY hostname INTERVAL(1m)"""
                return query(ours, influxql), Request(ours, f"/rest/sql/{DATABASE}", sql)

            for name, next_text in queries.types().items():
                yield row(f"TSBS {name}", "InfluxDB 1.6", *medians_ms(partial(on_both, next_text), same_series, rounds))
            yield row("Mean by host and minute", "SQL over REST", *medians_ms(in_both_languages, same_as_sql, rounds))


def row(name: str, reference: str, ours_ms: float, theirs_ms: float) -> str:
    return f"InfluxQL, {name} | {ours_ms:.2f} ms | {reference}: {theirs_ms:.2f} | {ours_ms / theirs_ms:.2f}"
