"""kcat as a producer on the Kafka port, beside librdkafka's mock cluster, which parses and stores nothing."""

import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from statistics import median

from servers import debian_root, library_path, tidemark

TOPIC = "readings"
START_MS = 1_700_000_000_000
TABLES = 1_000
RECORDS = 1_000_000
WARM_UP_RECORDS = 2_000
# An idempotent producer waits half a second before it asks for its id.
WARM_UP_SECONDS = 1.5
TIMEOUT_SECONDS = 300
LOGIN = ["security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN", "sasl.username=root", "sasl.password=taosdata"]
# The cluster runs in kcat's process, and replaces the address that kcat insists on.
MOCK = ["test.mock.num.brokers=1", "bootstrap.servers=127.0.0.1:0", "log_level=3"]


def many_tables(binary: Path, rounds: int) -> Iterator[str]:
    lines = [
        f'{n % TABLES}|{{"ts":{START_MS + n // TABLES},"current":{n % 97}.5,"voltage":{200 + n % 40}}}\n'
        for n in range(WARM_UP_RECORDS + RECORDS)
    ]
    return compare(binary, rounds, f"timestamps, {TABLES:,} tables", "*, ts = '$[ts]'", lines)


def burst(binary: Path, rounds: int) -> Iterator[str]:
    lines = [f'0|{{"n":{n}}}\n' for n in range(WARM_UP_RECORDS + RECORDS)]
    return compare(binary, rounds, "no timestamps, one table", "*", lines)


def compare(binary: Path, rounds: int, name: str, columns: str, lines: list[str]) -> Iterator[str]:
    for kind, settings in [("default", []), ("idempotent", ["enable.idempotence=true"])]:
        pairs = [(into_tidemark(binary, columns, settings, lines), rate(MOCK + settings, lines)) for _ in range(rounds)]
        own, mock = map(median, zip(*pairs, strict=True))
        figures = f"{own:,.0f}/s | Mock cluster: {mock:,.0f}/s | {median(a / b for a, b in pairs):.2f}"
        yield f"Kafka producer, {kind}, {name} | {figures}"


def into_tidemark(binary: Path, columns: str, settings: list[str], lines: list[str]) -> float:
    with tidemark(binary, has_kafka=True) as server:
        # The default precision has the fewest receive times to give out.
        server.create_database("d", "KEEP 36500")
        server.sql(f"CREATE KAFKA MAPPING {TOPIC} INTO d.meters TABLE 'm_${{key}}' COLUMNS ({columns})")
        result = rate([f"bootstrap.servers={server.kafka}", *LOGIN, *settings], lines)
        [[stored]] = server.sql("SELECT COUNT(*) FROM d.meters")
    if stored != len(lines):
        raise RuntimeError(f"{len(lines):,} records became {stored:,} rows")
    return result


def rate(settings: list[str], lines: list[str]) -> float:
    """Acknowledged records a second. The warm-up connects and creates the tables."""
    root = debian_root("kcat")
    command: list[str | Path] = ["env", library_path(root), root / "usr/bin/kcat"]
    command += ["-P", "-t", TOPIC, "-p", "0", "-K", "|", *(word for setting in settings for word in ("-X", setting))]
    warm_up, timed = "".join(lines[:WARM_UP_RECORDS]).encode(), "".join(lines[WARM_UP_RECORDS:]).encode()
    with subprocess.Popen(["timeout", str(TIMEOUT_SECONDS), *command], stdin=subprocess.PIPE) as kcat:
        assert kcat.stdin
        kcat.stdin.write(warm_up)
        kcat.stdin.flush()
        time.sleep(WARM_UP_SECONDS)
        started = time.perf_counter()
        kcat.stdin.write(timed)
    seconds = time.perf_counter() - started
    if kcat.returncode:
        raise RuntimeError(f"kcat exited with {kcat.returncode}")
    return (len(lines) - WARM_UP_RECORDS) / seconds
