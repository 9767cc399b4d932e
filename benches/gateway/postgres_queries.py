"""Short queries and idle connections on the PostgreSQL port. pgbench sends the same queries to PostgreSQL."""

import re
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path
from statistics import median

import psycopg

from servers import DATABASE, Server, postgresql, tidemark

DEVICES = 1_000
STEP_S = 10
# Two hours of the past and one of the future, so that the last hour is full however long the run takes.
STEPS = range(-2 * 3600, 3600, STEP_S)
QUERIES = 1_500
CONNECTIONS = 1_000

ROWS = "SELECT ts, current, voltage FROM meters"
LAST_HOUR = "ts > now() - INTERVAL '1 hour' AND ts <= now()"
# The protocol of pgbench, and the query. A device's table is named after its number, as pgbench has no random text.
SHAPES = {
    "last hour, 360 rows": ("prepared", f"{ROWS} WHERE tbname = :id AND {LAST_HOUR} ORDER BY ts"),
    "the range as parameters": ("prepared", f"{ROWS} WHERE tbname = :id AND ts > :first AND ts <= :last ORDER BY ts"),
    "the device by a tag": ("prepared", f"{ROWS} WHERE device = :id AND {LAST_HOUR} ORDER BY ts"),
    "averages of 5 minutes": (
        "prepared",
        "SELECT date_bin('5 minutes', ts, TIMESTAMPTZ '2000-01-01'), avg(current), max(voltage) FROM meters "
        f"WHERE tbname = :id AND {LAST_HOUR} GROUP BY 1 ORDER BY 1",
    ),
    "latest row": ("prepared", f"{ROWS} WHERE tbname = :id AND {LAST_HOUR} ORDER BY ts DESC LIMIT 1"),
    "last hour, not prepared": ("simple", f"{ROWS} WHERE tbname = ':id' AND {LAST_HOUR} ORDER BY ts"),
}


def prepared(binary: Path, rounds: int) -> Iterator[str]:
    now_s = int(time.time())
    with tidemark(binary, has_postgres=True) as ours, postgresql() as theirs:
        load_tidemark(ours, now_s)
        load_postgresql(theirs, now_s)
        check = f"SELECT count(*), sum(voltage) FROM meters WHERE device = 7 AND ts <= '{instant(now_s)}'"
        if ours.psql(check) != theirs.psql(check):
            raise RuntimeError(f"the servers differ in {check}")
        for name, (protocol, query) in SHAPES.items():
            # The first round fills the caches.
            pairs = [
                [latency_us(server, protocol, query, now_s) for server in (ours, theirs)] for _ in range(rounds + 1)
            ]
            own, reference = (median(times) for times in zip(*pairs[1:], strict=True))
            ratio = median(a / b for a, b in pairs[1:])
            yield f"One device: {name} | {own:.0f} µs | PostgreSQL: {reference:.0f} | {ratio:.2f}"


def idle(binary: Path, rounds: int) -> Iterator[str]:
    before, after = map(median, zip(*(idle_memory(binary) for _ in range(rounds)), strict=True))
    yield f"{CONNECTIONS:,} idle PostgreSQL connections | {after:.0f} MiB resident | Without them: {before:.0f} |"


def idle_memory(binary: Path) -> tuple[float, float]:
    """MiB without and with the connections. Each has prepared and run a query, as those of a pool have."""
    with tidemark(binary, has_postgres=True) as server, ExitStack() as connections:
        server.sql(f"CREATE TABLE {DATABASE}.readings (ts TIMESTAMP, v INT)")
        server.sql(f"INSERT INTO {DATABASE}.readings VALUES (NOW, 1)")

        def connect() -> None:
            connection = connections.enter_context(psycopg.connect(server.postgres, autocommit=True))
            connection.execute("SELECT v FROM readings WHERE v = %s", [1], prepare=True).fetchall()

        connect()
        before = server.memory_mib("VmRSS")
        for _ in range(CONNECTIONS):
            connect()
        time.sleep(2)
        return before, server.memory_mib("VmRSS")


def instant(seconds: int) -> str:
    return datetime.fromtimestamp(seconds, UTC).isoformat()


def load_tidemark(server: Server, now_s: int) -> None:
    stable = f"{DATABASE}.meters"
    server.sql(f"CREATE STABLE {stable} (ts TIMESTAMP, current FLOAT, voltage INT) TAGS (device INT)")
    rows = " ".join(f"({(now_s + step) * 10**9}, {abs(step) % 97 / 4}, {210 + abs(step) % 23})" for step in STEPS)
    for device in range(DEVICES):
        server.sql(f"INSERT INTO {DATABASE}.`{device}` USING {stable} TAGS ({device}) VALUES {rows}")
    server.sql(f"FLUSH DATABASE {DATABASE}")


def load_postgresql(server: Server, now_s: int) -> None:
    """The rows are stored in the order in which they would arrive."""
    server.psql(f"""
        CREATE TABLE meters (ts timestamptz, current real, voltage int, device int, tbname text);
        INSERT INTO meters
        SELECT to_timestamp({now_s} + step), abs(step) % 97 / 4.0, 210 + abs(step) % 23, device, device::text
        FROM generate_series({STEPS[0]}, {STEPS[-1]}, {STEP_S}) step, generate_series(0, {DEVICES - 1}) device
        ORDER BY 1, 4;
        CREATE INDEX ON meters (tbname, ts);
        CREATE INDEX ON meters (device, ts)
    """)
    server.psql("VACUUM ANALYZE meters")
    server.psql("CHECKPOINT")


def latency_us(server: Server, protocol: str, query: str, now_s: int) -> float:
    """One client asks for random devices, one at a time."""
    variables = [f"--define=first={instant(now_s - 3600)}", f"--define=last={instant(now_s)}"]
    options = ["--no-vacuum", "--file=-", "--random-seed=1", f"--protocol={protocol}", f"--transactions={QUERIES}"]
    script = f"\\set id random(0, {DEVICES - 1})\n{query};\n"
    command = server.client("pgbench", *options, *variables)
    done = subprocess.run(command, input=script, text=True, capture_output=True, check=False)
    rate = re.search(r"^tps = ([\d.]+)", done.stdout, re.MULTILINE)
    if done.returncode or not rate:
        raise RuntimeError(f"{query}: {done.stderr}")
    return 1e6 / float(rate[1])
