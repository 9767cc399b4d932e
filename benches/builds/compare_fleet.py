"""Compares two tidemark binaries on the data and the queries of the `fleet` workload. Needs numpy and pyarrow."""

import argparse
import statistics
import subprocess
import sys
import time
import tomllib
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from compare import HEAD, SETTLE_SECONDS, Figures, compare, serving

PEERS = Path(__file__).parents[1] / "peers"
# Each of the 2,000 trucks has a row for each minute.
MINUTES = 2_500
IMPORT_ROUNDS = 3
IMPORT = ["--into", "fleet.readings", "--tags", "name,fleet,model,load_capacity", "--tz", "UTC"]


def queries() -> dict[str, tuple[str, str]]:
    """The SQL mode and the text of each query, by its name."""
    listed = tomllib.loads((PEERS / "src/workload/imported/fleet.toml").read_text())["query"]
    return {
        query["name"]: ("tdengine", query["dialect"])
        if "dialect" in query
        else ("standard", query["sql"].replace("$ten_minutes", "date_bin(INTERVAL '10 minutes', ts)"))
        for query in listed
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=Path)
    parser.add_argument("new", type=Path)
    parser.add_argument("--rounds", type=int, default=5)
    arguments = parser.parse_args()
    binaries: list[Path] = [arguments.old.resolve(), arguments.new.resolve()]

    with ExitStack() as stack:
        file = Path(stack.enter_context(TemporaryDirectory())) / "readings.csv"
        subprocess.run(
            [sys.executable, "-B", str(PEERS / "python/csv_data.py"), "fleet", str(file), str(MINUTES)], check=True
        )
        servers = [stack.enter_context(serving(binary)) for binary in binaries]
        texts = queries()

        def load(side: int, _: str) -> Figures:
            servers[side].run("DROP DATABASE IF EXISTS fleet; CREATE DATABASE fleet KEEP 36500 VGROUPS 2", 1)
            command = [str(binaries[side]), "import", str(file), *IMPORT, "-h", servers[side].grpc]
            start = time.perf_counter()
            subprocess.run(command, capture_output=True, check=True)
            seconds = time.perf_counter() - start
            servers[side].run("USE fleet; FLUSH DATABASE fleet; COMPACT DATABASE fleet", 1)
            time.sleep(SETTLE_SECONDS)
            return {"s": seconds}

        def ask(side: int, name: str) -> Figures:
            mode, sql = texts[name]
            servers[side].run(f"SET sql_dialect = '{mode}'", 1)
            return servers[side].timed(sql)

        print(HEAD)
        compare("CSV import", ["s"], IMPORT_ROUNDS, load)
        ratios = [compare(name, ["ms"], arguments.rounds, ask)["ms"] for name in texts]
        print(f"| Geometric mean of {len(ratios)} queries | ms | | | {statistics.geometric_mean(ratios):.2f} | lower |")


if __name__ == "__main__":
    main()
