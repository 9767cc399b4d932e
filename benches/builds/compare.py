"""Compares two tidemark binaries in alternating turns, and prints the figures as rows of a Markdown table."""

import argparse
import json
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import IO

LOAD = "write --tables 10000 --rows 1000 --batch 10000 --clients 4"
RATE = ["rows_per_s", "server_cpu_s_per_mrow"]
BENCHMARKS = {
    LOAD: [*RATE, "bytes_per_row", "server_rss_anon_mb_max", "restart_after_kill_s"],
    "write --tables 1000 --rows 5000 --batch 1000 --clients 4 --order time": RATE,
    "write --tables 1000 --rows 4000 --batch 10000 --clients 4 --mode sql": RATE,
    "write --tables 1000 --rows 5000 --batch 100 --clients 1": RATE,
    "consume --rows 10000000": RATE,
    "consume --rows 5000000 --batch 100": RATE,
    "latency --rate 1000 --seconds 2": ["p50_us", "p99_us", "server_cpu_s_per_mrow"],
    "tables --tables 500000": [
        "tables_per_s",
        "checkpoint_ms",
        "restarted_bytes_per_table",
        "restart_from_log_s",
        "restart_from_checkpoint_s",
        "by_place_first_ms",
        "by_place_ms",
    ],
}
QUERIES = [
    "SELECT COUNT(*), AVG(current), MAX(voltage) FROM meters",
    "SELECT COUNT(*), AVG(current) FROM meters WHERE voltage > 200",
    "SELECT MAX(c) FROM (SELECT tbname, LAST_ROW(current) c FROM meters PARTITION BY tbname)",
    "SELECT groupid, AVG(current) FROM meters GROUP BY groupid",
    "SELECT _wstart, AVG(current) FROM d1 INTERVAL(1h)",
    "SELECT * FROM d1 ORDER BY ts DESC LIMIT 10",
    "SELECT LAST_ROW(current) FROM d1",
]
# Each round repeats a query for about this long.
QUERY_SECONDS = 0.2
# Time for the compaction that follows a flush.
SETTLE_SECONDS = 6
HEAD = "| Work | Figure | Old | New | Ratio | Better |\n|---|---|---|---|---|---|"

Figures = dict[str, float]


@dataclass
class Server:
    """A server and a shell that is connected to it. The first release has no HTTP."""

    grpc: str
    statements: IO[str]
    output: IO[str]

    def run(self, sql: str, times: int) -> float:
        start = time.perf_counter()
        self.statements.write(f"{sql};\n" * times + "SELECT 'done' AS marker;\n")
        self.statements.flush()
        if not any(line.strip() == "done" for line in self.output):
            raise RuntimeError(f"failed: {sql}")
        return time.perf_counter() - start

    def timed(self, sql: str) -> Figures:
        # With more, the statements could fill the pipe.
        times = min(int(QUERY_SECONDS / self.run(sql, 1)) + 1, 300)
        return {"ms": self.run(sql, times) * 1000 / times}


@contextmanager
def serving(binary: Path) -> Iterator[Server]:
    with TemporaryDirectory() as directory:
        command = [str(binary), "serve", "--data-dir", directory, "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
            try:
                assert process.stdout is not None
                ready = dict(word.split("=") for word in process.stdout.readline().split()[1:])
                command = [str(binary), "sql", "-h", ready["grpc"], "-o", "csv"]
                with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as shell:
                    assert shell.stdin is not None and shell.stdout is not None
                    yield Server(ready["grpc"], shell.stdin, shell.stdout)
            finally:
                process.kill()


def bench(binary: Path, arguments: str) -> Figures:
    command = [str(binary), "bench", *arguments.split(), "-o", "json"]
    figures: Figures = json.loads(subprocess.run(command, capture_output=True, check=True).stdout)
    return figures


def compare(work: str, keys: list[str], rounds: int, measure: Callable[[int, str], Figures]) -> Figures:
    """Prints and returns the ratios. `measure` runs `work` on the old (0) or the new (1) binary, in turns."""
    sides: tuple[list[Figures], list[Figures]] = ([], [])
    for number in range(rounds):
        for side in (number % 2, 1 - number % 2):
            sides[side].append(measure(side, work))
    ratios = {}
    for key in keys:
        old, new = ([figures[key] for figures in side] for side in sides)
        ratios[key] = ratio = statistics.median(after / before for before, after in zip(old, new, strict=True))
        figures = f"{statistics.median(old):.4g} | {statistics.median(new):.4g} | {ratio:.2f}"
        print(f"| `{work}` | {key} | {figures} | {'higher' if key.endswith('_per_s') else 'lower'} |", flush=True)
    return ratios


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=Path)
    parser.add_argument("new", type=Path)
    parser.add_argument("--rounds", type=int, default=11)
    arguments = parser.parse_args()
    binaries: list[Path] = [arguments.old.resolve(), arguments.new.resolve()]

    print(HEAD)
    for work, keys in BENCHMARKS.items():
        compare(work, keys, arguments.rounds, lambda side, work: bench(binaries[side], f"{work} --embedded"))
    with ExitStack() as stack:
        servers = [stack.enter_context(serving(binary)) for binary in binaries]
        for binary, server in zip(binaries, servers, strict=True):
            bench(binary, f"{LOAD} -h {server.grpc}")
            server.run("USE tidemark_bench; FLUSH DATABASE tidemark_bench", 1)
        time.sleep(SETTLE_SECONDS)
        for sql in QUERIES:
            compare(sql, ["ms"], arguments.rounds, lambda side, sql: servers[side].timed(sql))


if __name__ == "__main__":
    main()
