"""Compares two tidemark binaries in alternating turns, and prints the figures as rows of a Markdown table."""

import argparse
import http.client
import json
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

LOAD = "write --tables 10000 --rows 1000 --batch 10000 --clients 4"
RATE = ["rows_per_s", "server_cpu_s_per_mrow"]
BENCHMARKS = {
    LOAD: RATE,
    "write --tables 1000 --rows 5000 --batch 1000 --clients 4 --order time": RATE,
    "write --tables 1000 --rows 4000 --batch 10000 --clients 4 --mode sql": RATE,
    "consume --rows 10000000": RATE,
    "latency --rate 1000 --seconds 2": ["p50_us", "server_cpu_s_per_mrow"],
}
QUERIES = [
    "SELECT COUNT(*), AVG(current), MAX(voltage) FROM tidemark_bench.meters",
    "SELECT tbname, LAST_ROW(current) FROM tidemark_bench.meters PARTITION BY tbname",
    "SELECT groupid, AVG(current) FROM tidemark_bench.meters GROUP BY groupid",
    "SELECT _wstart, AVG(current) FROM tidemark_bench.d1 INTERVAL(1h)",
]
QUERY_ROUNDS = 201
# Time for the compaction that follows a flush.
SETTLE_SECONDS = 6

Figures = dict[str, float]


@dataclass
class Server:
    grpc: str
    connection: http.client.HTTPConnection

    def timed(self, sql: str) -> Figures:
        start = time.perf_counter()
        self.connection.request("POST", "/rest/sql", sql, {"Authorization": "Basic cm9vdDp0YW9zZGF0YQ=="})
        body = self.connection.getresponse().read()
        elapsed = time.perf_counter() - start
        if json.loads(body)["code"]:
            raise RuntimeError(f"{sql}: {body!r}")
        return {"ms": elapsed * 1000}


@contextmanager
def serving(binary: Path) -> Iterator[Server]:
    with TemporaryDirectory() as directory:
        command = [str(binary), "serve", "--data-dir", directory, "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
            try:
                assert process.stdout is not None
                ready = dict(word.split("=") for word in process.stdout.readline().split()[1:])
                with closing(http.client.HTTPConnection(ready["http"])) as connection:
                    yield Server(ready["grpc"], connection)
            finally:
                process.kill()


def bench(binary: Path, arguments: str) -> Figures:
    command = [str(binary), "bench", *arguments.split(), "-o", "json"]
    figures: Figures = json.loads(subprocess.run(command, capture_output=True, check=True).stdout)
    return figures


def compare(work: str, keys: list[str], rounds: int, measure: Callable[[int, str], Figures]) -> None:
    """`measure` runs `work` on the old (0) or the new (1) binary. They take turns at going first."""
    sides: tuple[list[Figures], list[Figures]] = ([], [])
    for number in range(rounds):
        for side in (number % 2, 1 - number % 2):
            sides[side].append(measure(side, work))
    for key in keys:
        old, new = ([figures[key] for figures in side] for side in sides)
        ratio = statistics.median(after / before for before, after in zip(old, new, strict=True))
        print(f"| `{work}` | {key} | {statistics.median(old):.4g} | {statistics.median(new):.4g} | {ratio:.2f} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=Path)
    parser.add_argument("new", type=Path)
    parser.add_argument("--rounds", type=int, default=11)
    arguments = parser.parse_args()
    binaries: list[Path] = [arguments.old.resolve(), arguments.new.resolve()]

    print("| Work | Figure | Old | New | Ratio |\n|---|---|---|---|---|")
    for work, keys in BENCHMARKS.items():
        compare(work, keys, arguments.rounds, lambda side, work: bench(binaries[side], f"{work} --embedded"))
    with ExitStack() as stack:
        servers = [stack.enter_context(serving(binary)) for binary in binaries]
        for binary, server in zip(binaries, servers, strict=True):
            bench(binary, f"{LOAD} -h {server.grpc}")
            server.timed("FLUSH DATABASE tidemark_bench")
        time.sleep(SETTLE_SECONDS)
        for sql in QUERIES:
            compare(sql, ["ms"], QUERY_ROUNDS, lambda side, sql: servers[side].timed(sql))


if __name__ == "__main__":
    main()
