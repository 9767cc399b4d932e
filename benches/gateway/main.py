"""Measures the server's ports beside a reference in the same run, and prints rows of a Markdown table."""

import argparse
import resource
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import consumers
import ingest
import mqtt
import point_query
import postgres_queries
import postgres_transfer
import schemas
import sinks
import sources
from servers import TARGET

WORKLOADS: dict[str, Callable[[Path, int], Iterator[str]]] = {
    "ingest": ingest.rate,
    "ingest-memory": ingest.memory,
    "schema-changes": schemas.changes,
    "sparse": schemas.sparse,
    "widths": schemas.widths,
    "backlog": consumers.backlog,
    "idle": consumers.idle,
    "point-query": point_query.latency,
    "postgres-prepared": postgres_queries.prepared,
    "postgres-idle": postgres_queries.idle,
    "postgres-fetch": postgres_transfer.fetch,
    "postgres-copy": postgres_transfer.copy_from,
    "mqtt-fan-out": mqtt.fan_out,
    "mqtt-drain": mqtt.drain,
    "mqtt-sessions": mqtt.sessions,
    "kafka-source": sources.kafka,
    "mqtt-source": sources.mqtt,
    "redis-sink": sinks.redis,
    "rabbitmq-sink": sinks.rabbitmq,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("workloads", nargs="+", choices=[*WORKLOADS, "mqtt-ingest", "all"])
    parser.add_argument("--tidemark", type=Path, default=TARGET / "release/tidemark", help="the binary to measure")
    parser.add_argument("--earlier", type=Path, help="the binary that mqtt-ingest compares with")
    parser.add_argument("--rounds", type=int, default=3)
    args = parser.parse_args()
    if args.earlier:
        WORKLOADS["mqtt-ingest"] = partial(mqtt.ingest, args.earlier)
    elif "mqtt-ingest" in args.workloads:
        parser.error("mqtt-ingest needs --earlier")
    _, open_files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files_max, open_files_max))
    print("| Workload | Tidemark | Reference | Ratio |\n|---|---|---|---|")
    for name in WORKLOADS if "all" in args.workloads else args.workloads:
        for row in WORKLOADS[name](args.tidemark, args.rounds):
            print(f"| {row} |", flush=True)


if __name__ == "__main__":
    main()
