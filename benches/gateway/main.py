"""Measures the HTTP port beside a reference in the same run, and prints rows of a Markdown table."""

import argparse
import resource
from pathlib import Path

import consumers
import ingest
import point_query
import schemas
from servers import TARGET

WORKLOADS = {
    "ingest": ingest.rate,
    "ingest-memory": ingest.memory,
    "schema-changes": schemas.changes,
    "sparse": schemas.sparse,
    "widths": schemas.widths,
    "backlog": consumers.backlog,
    "idle": consumers.idle,
    "point-query": point_query.latency,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("workloads", nargs="+", choices=[*WORKLOADS, "all"])
    parser.add_argument("--tidemark", type=Path, default=TARGET / "release/tidemark", help="the binary to measure")
    parser.add_argument("--rounds", type=int, default=3)
    args = parser.parse_args()
    _, open_files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files_max, open_files_max))
    print("| Workload | Tidemark | Reference | Ratio |\n|---|---|---|---|")
    for name in WORKLOADS if "all" in args.workloads else args.workloads:
        for row in WORKLOADS[name](args.tidemark, args.rounds):
            print(f"| {row} |", flush=True)


if __name__ == "__main__":
    main()
