"""What materialized views cost the writes to another table of their vgroups."""

import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import segments
from aims import OURS, Figures, alternate
from servers import DATABASE, Server, tidemark

VIEWS = 100
WRITES = 500
# A woken stream would have time to read and to store its checkpoint.
PAUSE_SECONDS = 0.01
WITHOUT = "No view"


def cost(binary: Path, rounds: int) -> Iterator[str]:
    with tidemark(binary) as measured, tidemark(binary) as reference:
        prepare(measured, VIEWS)
        prepare(reference, 0)
        systems = {OURS: partial(cpu_microseconds, measured), WITHOUT: partial(cpu_microseconds, reference)}
        figures = Figures(alternate(rounds, dict(systems)), "µs", is_lower_better=True)
    now, without = figures.typical(OURS), figures.typical(WITHOUT)
    yield f"CPU for an INSERT beside {VIEWS} views | {now:.0f} µs | {WITHOUT}: {without:.0f} | {now / without:.2f}"


def prepare(server: Server, views: int) -> None:
    server.sql(f"CREATE STABLE {DATABASE}.meters (ts TIMESTAMP, v INT) TAGS (site INT)")
    server.sql(f"CREATE TABLE {DATABASE}.other (ts TIMESTAMP, v INT)")
    server.sql(f"INSERT INTO {DATABASE}.d0 USING {DATABASE}.meters TAGS (0) VALUES (NOW, 1)")
    query = f"SELECT _wstart, SUM(v) AS total FROM {DATABASE}.meters PARTITION BY tbname INTERVAL(1h)"
    for view in range(views):
        server.sql(f"CREATE MATERIALIZED VIEW {DATABASE}.v{view} AS {query} WITH NO DATA")
    segments.wait_until("no view lags", lambda: all(row["lag"] == 0 for row in server.rows("SHOW STREAMS")))


def cpu_microseconds(server: Server) -> float:
    start = server.cpu_seconds()
    for _ in range(WRITES):
        server.sql(f"INSERT INTO {DATABASE}.other VALUES (NOW, 1)")
        time.sleep(PAUSE_SECONDS)
    return (server.cpu_seconds() - start) / WRITES * 1e6
