"""Sources that store a broker's backlog, beside the bare client library, which only reads it.

The reference is built by `cargo build --release -p tidemark-executor --example bare_consumers`.
"""

import re
import subprocess
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from statistics import median

from mqtt_client import Client, Publisher, Stream, disconnect, subscribe, transfer
from servers import DATABASE, Server, mosquitto, tidemark

KAFKA_RECORDS = 1_000_000
MQTT_MESSAGES = 200_000
# Mosquitto's default. It applies to MQTT 3.1.1; in version 5 the client chooses.
MOSQUITTO_WINDOW = 20
TIMEOUT_SECONDS = 120
STORED = re.compile(rb'^tidemark_integration_messages_total\{.*outcome="successful".*\} (\d+)', re.MULTILINE)


def reference(binary: Path) -> Path:
    return binary.parent / "examples/bare_consumers"


def bare_rate(binary: Path, *arguments: str | int) -> float:
    return float(subprocess.check_output([reference(binary), *map(str, arguments)]))


def wait_until(is_done: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not is_done():
        if time.monotonic() > deadline:
            raise RuntimeError("the source is stuck")
        time.sleep(0.02)


def source_rate(server: Server, count: int) -> float:
    """Counts from the first stored pack, so that joining a group is left out, as it is for the reference."""
    samples: list[tuple[float, int]] = []

    def has_all() -> bool:
        stored = sum(map(int, STORED.findall(server.request("GET", "/metrics"))))
        if stored:
            samples.append((time.perf_counter(), stored))
        return stored >= count

    wait_until(has_all)
    if server.sql(f"SELECT COUNT(*) FROM {DATABASE}.meters") != [[count]]:
        raise RuntimeError("the table does not have a row for each message")
    (start, first), (end, last) = samples[0], samples[-1]
    return (last - first) / (end - start)


def compare(name: str, rounds: int, ours: Callable[[], float], bare: Callable[[], float]) -> str:
    pairs = [(ours(), bare()) for _ in range(rounds)]
    own, theirs = (median(rates) for rates in zip(*pairs, strict=True))
    return f"{name} | {own:,.0f}/s | Bare library: {theirs:,.0f}/s | {median(a / b for a, b in pairs):.2f}"


def from_kafka(binary: Path, address: str) -> float:
    with tidemark(binary) as server:
        server.sql(
            f"CREATE SOURCE s TYPE KAFKA WITH ('bootstrapServers' = '{address}', 'topics' = 'bench') "
            f"INTO {DATABASE}.meters TABLE '${{key}}' TAGS (device = '${{key}}') COLUMNS (*)"
        )
        return source_rate(server, KAFKA_RECORDS)


def kafka(binary: Path, rounds: int) -> Iterator[str]:
    command: list[str | Path] = [reference(binary), "kafka-broker", str(KAFKA_RECORDS)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as broker:
        address = broker.stdout.readline().strip() if broker.stdout else ""
        ours, bare = (
            partial(from_kafka, binary, address),
            partial(bare_rate, binary, "kafka", address, KAFKA_RECORDS),
        )
        yield compare("Kafka source, JSON records into 100 tables", rounds, ours, bare)


def publish(broker: Server, stream: Stream) -> None:
    client = Client(broker.mqtt, "publisher", "bench")
    client.expect_connack()
    transfer([Publisher(client, stream, 1_000)], [], [stream.count])
    disconnect([client])


def from_mqtt(binary: Path, stream: Stream, version: int) -> float:
    with mosquitto(MOSQUITTO_WINDOW, False) as broker, tidemark(binary) as server:
        host, port = broker.mqtt.split(":")
        server.sql(
            f"CREATE SOURCE s TYPE MQTT WITH ('host' = '{host}', 'port' = {port}, 'filters' = 'bench/+', "
            f"'mqttVersion' = {version}) INTO {DATABASE}.meters TABLE '${{topic[1]}}' "
            "TAGS (device = '${topic[1]}') COLUMNS (*)"
        )
        wait_until(lambda: "Active" in server.sql("SHOW SOURCES")[0])
        server.sql("DISABLE SOURCE s")
        wait_until(lambda: any("STOPPED" in event for event in server.sql("SHOW SOURCE s EVENTS")))
        publish(broker, stream)
        server.sql("ENABLE SOURCE s")
        return source_rate(server, stream.count)


def bare_mqtt(binary: Path, stream: Stream, version: int) -> float:
    with mosquitto(MOSQUITTO_WINDOW, False) as broker:
        client = Client(broker.mqtt, "reference", "bench", is_persistent=True)
        client.expect_connack()
        subscribe([(client, "bench/+")])
        disconnect([client])
        publish(broker, stream)
        return bare_rate(binary, "mqtt", broker.mqtt, stream.count, version)


def mqtt(binary: Path, rounds: int) -> Iterator[str]:
    stream = Stream("bench/d0", MQTT_MESSAGES)
    for version, name in ((5, "MQTT 5"), (4, f"MQTT 3.1.1, window {MOSQUITTO_WINDOW}")):
        ours, bare = partial(from_mqtt, binary, stream, version), partial(bare_mqtt, binary, stream, version)
        yield compare(f"MQTT source, QoS 1, {name}", rounds, ours, bare)
