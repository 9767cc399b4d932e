"""Measures the server's ports beside a reference in the same run, and prints rows of a Markdown table."""

import argparse
import resource
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import aims
import alerts
import consumers
import durable_bulk
import durable_delivery
import durable_writers
import holding_groups
import influxql
import ingest
import kafka_port
import kafka_producers
import mqtt
import old_backlog
import point_query
import postgres_queries
import postgres_transfer
import schemas
import scrub
import sinks
import sources
import tiering
import vgroups
import views
from servers import TARGET, Defaults

WORKLOADS: dict[str, Callable[[Path, int], Iterator[str]]] = {
    "ingest": ingest.rate,
    "ingest-memory": ingest.memory,
    "schema-changes": schemas.changes,
    "sparse": schemas.sparse,
    "widths": schemas.widths,
    "backlog": consumers.backlog,
    "old-backlog": old_backlog.rate,
    "old-backlog-cost": old_backlog.cost,
    "holding-groups": holding_groups.cost,
    "idle": consumers.idle,
    "idle-vgroups": vgroups.idle,
    "views": views.cost,
    "point-query": point_query.latency,
    "influxql": influxql.latency,
    "scrub": scrub.cost,
    "postgres-prepared": postgres_queries.prepared,
    "postgres-idle": postgres_queries.idle,
    "postgres-fetch": postgres_transfer.fetch,
    "postgres-copy": postgres_transfer.copy_from,
    "mqtt-fan-out": mqtt.fan_out,
    "mqtt-drain": mqtt.drain,
    "mqtt-sessions": mqtt.sessions,
    "kafka-backlog": kafka_port.backlog,
    "kafka-latency": kafka_port.latency,
    "kafka-idle": kafka_port.idle,
    "kafka-produce": kafka_producers.many_tables,
    "kafka-burst": kafka_producers.burst,
    "kafka-source": sources.kafka,
    "mqtt-source": sources.mqtt,
    "redis-sink": sinks.redis,
    "rabbitmq-sink": sinks.rabbitmq,
}
# These have a table of their own, with an aim for each ratio.
DURABLE: dict[str, Callable[[Path, int], Iterator[str]]] = {
    "durable-writer": durable_writers.writer,
    "durable-sink": durable_writers.beside_sink,
    "durable-writers": durable_writers.writers,
    "durable-mqtt": durable_writers.devices,
    "durable-block": durable_writers.block,
    "durable-lines": durable_bulk.line_protocol,
    "durable-pipelined": durable_bulk.pipelined,
    "durable-consume": durable_delivery.consume,
    "durable-latency": durable_delivery.sdk_latency,
    "durable-mqtt-latency": durable_delivery.mqtt_latency,
}
# These compare with an earlier binary.
COMPARISONS: dict[str, Callable[[Path, Path, int], Iterator[str]]] = {
    "alerts": alerts.cost,
    "mqtt-ingest": mqtt.ingest,
    "mqtt-fan-out-change": mqtt.fan_out_change,
    "native": kafka_port.native,
}
# The ratios of the other workloads are of rates.
LOWER_IS_BETTER = {"ingest-memory", "schema-changes", "sparse", "widths", "idle", "point-query", "mqtt-sessions"}
LOWER_IS_BETTER |= {"postgres-prepared", "postgres-idle", "postgres-fetch", "kafka-latency", "kafka-idle"}
LOWER_IS_BETTER |= {"idle-vgroups", "old-backlog-cost", "holding-groups", "alerts", "influxql", "tiering", "views"}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    choices = [*WORKLOADS, *COMPARISONS, "tiering", "all", *DURABLE, "durable"]
    groups = "`durable` is every workload that starts so, and `all` every other one"
    parser.add_argument("workloads", nargs="+", choices=choices, help=groups)
    parser.add_argument("--tidemark", type=Path, default=TARGET / "release/tidemark", help="the binary to measure")
    parser.add_argument("--earlier", type=Path, help=f"the reference of {', '.join(COMPARISONS)}")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--tiering-mib", type=int, default=1024, help="the size of the files that tiering moves")
    parser.add_argument(
        "--wal-level", type=int, choices=[1], help="acknowledge without an fsync, as some references do"
    )
    args = parser.parse_args()
    Defaults.wal_level = args.wal_level
    durable = [name for name in DURABLE if name in args.workloads or "durable" in args.workloads]
    if durable and args.wal_level:
        parser.error("the durable workloads measure the default, so they take no --wal-level")
    WORKLOADS["tiering"] = partial(tiering.targets, args.tiering_mib)
    for name, comparison in COMPARISONS.items():
        if args.earlier:
            WORKLOADS[name] = partial(comparison, args.earlier)
        elif name in args.workloads:
            parser.error(f"{name} needs --earlier")
    _, open_files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files_max, open_files_max))
    others = list(WORKLOADS) if "all" in args.workloads else [name for name in args.workloads if name in WORKLOADS]
    if others:
        print("| Workload | Tidemark | Reference | Ratio | Better |\n|---|---|---|---|---|")
    for name in others:
        for row in WORKLOADS[name](args.tidemark, args.rounds):
            print(f"| {row} | {'lower' if name in LOWER_IS_BETTER else 'higher'} |", flush=True)
    if durable:
        print(f"\n{aims.HEADER}" if others else aims.HEADER)
    for name in durable:
        for row in DURABLE[name](args.tidemark, args.rounds):
            print(f"| {row} |", flush=True)


if __name__ == "__main__":
    main()
