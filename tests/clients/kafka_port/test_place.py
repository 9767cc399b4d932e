"""A consumer keeps its place while only hidden rows expire, and is told of every real gap."""

import contextlib
import json
from collections.abc import Iterator
from typing import Any

import confluent_kafka
from confluent_kafka import KafkaError, TopicPartition
from confluent_kafka.admin import AdminClient

from kafka_port.broker import PATIENCE_S, Broker, eventually
from kafka_port.nodes import Node
from kafka_port.ovens import START_MS, Ovens
from kafka_port.test_groups import commit_from_outside, committed, native

SHORT = "VGROUPS 1 WAL_RETENTION_PERIOD 1"


@contextlib.contextmanager
def assigned(broker: Broker, topic: str, *position: int) -> Iterator[confluent_kafka.Consumer]:
    """Reads the first partition from `position`, or else from the commit of the group that is named after the topic."""
    settings = broker.librdkafka(group_id=topic, enable_auto_commit=False, auto_offset_reset="error")
    with contextlib.closing(confluent_kafka.Consumer(settings)) as client:
        client.assign([TopicPartition(topic, 0, *position)])
        yield client


def next_result(broker: Broker, topic: str, *position: int) -> Any:
    """The next reading, or the code of an error."""
    with assigned(broker, topic, *position) as client:
        message = client.poll(PATIENCE_S)
        return message.error().code() if message.error() else json.loads(message.value())["celsius"]


def write_in_order(broker: Broker, name: str, *readings: int) -> None:
    values = " ".join(f"({START_MS + at}, {celsius})" for at, celsius in enumerate(readings))
    broker.sql(f"INSERT INTO {name}.one USING {name}.ovens TAGS (1) VALUES {values}")


def expire_all(broker: Broker, name: str) -> None:
    def is_empty(client: confluent_kafka.Consumer) -> bool:
        broker.sql(f"FLUSH DATABASE {name}")
        broker.sql(f"TRIM DATABASE {name} WAL")
        first, end = client.get_watermark_offsets(TopicPartition(name, 0), PATIENCE_S)
        return bool(first == end)

    with contextlib.closing(confluent_kafka.Consumer(broker.librdkafka(group_id="watermarks"))) as client:
        eventually(lambda: is_empty(client))


def test_a_position_inside_a_write_outlives_hidden_rows_a_kill_and_a_repeated_commit(node: Node) -> None:
    broker = node.broker
    name = Ovens(broker, SHORT).name
    write_in_order(broker, name, 300, 5, 7)
    commit_from_outside(AdminClient(broker.librdkafka()), name, name, 1)
    write_in_order(broker, name, *range(47))
    expire_all(broker, name)
    node.restart()
    write_in_order(broker, name, 301)
    assert next_result(broker, name) == 301
    assert next_result(broker, name, 1) == 301
    assert next_result(broker, name, 0) == KafkaError._AUTO_OFFSET_RESET

    admin = AdminClient(broker.librdkafka())
    commit_from_outside(admin, name, name, 1)
    assert committed(admin, name)[name, 0] >= 50, "Sarama resets an offset that is before the first one"
    assert next_result(broker, name) == 301


def test_a_gap_after_a_native_commit_is_an_error_only_if_it_had_messages(broker: Broker) -> None:
    for expired, expected in [(range(49), 400), (range(301, 350), KafkaError._AUTO_OFFSET_RESET)]:
        name = Ovens(broker, "VGROUPS 1 WAL_RETENTION_PERIOD 3600").name
        write_in_order(broker, name, 300)
        commit_from_outside(AdminClient(broker.librdkafka()), name, name, 0)
        assert native(broker, name, 1) == [300]
        write_in_order(broker, name, *expired)
        broker.sql(f"ALTER DATABASE {name} WAL_RETENTION_PERIOD 1")
        expire_all(broker, name)
        write_in_order(broker, name, 400)
        assert next_result(broker, name) == expected
