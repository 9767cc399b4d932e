"""Bulk transfers on the PostgreSQL port, against PostgreSQL with the same client."""

import random
import subprocess
import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from servers import Server, postgresql, tidemark

DEVICES = 100
ROWS = 1_000_000
COLUMNS = "tbname, ts, current, voltage, phase, location"
OUR_TABLE = "CREATE STABLE {0} (ts TIMESTAMP, current FLOAT, voltage INT, phase DOUBLE) TAGS (location VARCHAR(16))"
THEIR_TABLE = """CREATE TABLE {0} (tbname varchar(16), ts timestamptz, current real, voltage int, phase float8,
    location varchar(16)); CREATE INDEX ON {0} (tbname, ts)"""


def write_rows(path: Path) -> None:
    """In time order, so the devices take turns."""
    chance, start = random.Random(1), datetime.now(UTC) - timedelta(days=1)
    with path.open("w") as file:
        for step in range(ROWS // DEVICES):
            ts = (start + timedelta(seconds=step)).isoformat(" ", "milliseconds")
            for device in range(DEVICES):
                values = f"{chance.uniform(5, 15):.2f},{chance.randint(215, 235)},{chance.random():.4f}"
                file.write(f"d{device},{ts},{values},site{device % 10}\n")


def load(server: Server, definition: str, table: str, path: Path) -> float:
    server.psql(definition.format(table))
    started = time.perf_counter()
    answer = server.psql(f"\\copy {table} ({COLUMNS}) FROM '{path}' CSV")
    seconds = time.perf_counter() - started
    if answer != f"COPY {ROWS}" or server.psql(f"SELECT count(*) FROM {table}") != str(ROWS):
        raise RuntimeError(answer)
    return seconds


def copy_from(binary: Path, rounds: int) -> Iterator[str]:
    with TemporaryDirectory() as folder, tidemark(binary, has_postgres=True) as ours, postgresql() as theirs:
        path = Path(folder) / "rows.csv"
        write_rows(path)
        pairs = []
        for _ in range(rounds):
            pairs.append((load(ours, OUR_TABLE, "meters", path), load(theirs, THEIR_TABLE, "meters", path)))
            for server in (ours, theirs):
                server.psql("DROP TABLE meters")
    our_rate, their_rate = (ROWS / median(seconds) for seconds in zip(*pairs, strict=True))
    ratio = median(b / a for a, b in pairs)
    yield f"COPY FROM, CSV | {our_rate:,.0f} rows/s | PostgreSQL with an index: {their_rate:,.0f} | {ratio:.2f}"


def fetch(binary: Path, rounds: int) -> Iterator[str]:
    with TemporaryDirectory() as folder, tidemark(binary, has_postgres=True) as ours, postgresql() as theirs:
        path, script = Path(folder) / "rows.csv", Path(folder) / "query.sql"
        write_rows(path)
        load(ours, OUR_TABLE, "meters", path)
        load(theirs, THEIR_TABLE, "meters", path)
        ours.sql("FLUSH DATABASE bench")
        theirs.psql("VACUUM ANALYZE meters")
        script.write_text(f"SELECT {COLUMNS} FROM meters")
        dump = f"COPY (SELECT {COLUMNS} FROM meters) TO STDOUT"
        # pgbench receives the rows without printing them.
        commands: dict[str, Callable[[Server], list[str | Path]]] = {
            "Fetch a million rows": lambda server: server.client("pgbench", "-n", "-t", "1", "-f", script),
            "COPY a million rows TO, CSV": lambda server: server.client("psql", "-Xc", f"{dump} CSV"),
            "COPY a million rows TO, binary": lambda server: server.client("psql", "-Xc", f"{dump} BINARY"),
        }
        for name, command in commands.items():
            # The first round warms the caches.
            pairs = [(timed(command(ours)), timed(command(theirs))) for _ in range(rounds + 1)][1:]
            our_ms, their_ms = (1e3 * median(seconds) for seconds in zip(*pairs, strict=True))
            yield f"{name} | {our_ms:.0f} ms | PostgreSQL: {their_ms:.0f} | {median(a / b for a, b in pairs):.2f}"


def timed(command: list[str | Path]) -> float:
    started = time.perf_counter()
    subprocess.run(command, stdout=subprocess.DEVNULL, check=True)
    return time.perf_counter() - started
