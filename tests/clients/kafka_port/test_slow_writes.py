"""Bursts and slow writes without idempotence. A stream keeps a table to 1,000 rows a second after 60,000."""

import select
import signal
import socket
import struct
import time
from typing import Any

import confluent_kafka
from kafka.record.default_records import DefaultRecordBatchBuilder

from kafka_port.broker import PATIENCE_S, Broker, eventually
from kafka_port.nodes import Node
from kafka_port.test_produce import INVALID_RECORD, RawProducer, new_mapping, values


def burst(settings: dict[str, Any], topic: str, count: int) -> None:
    """Sends {"v": 0} and so on with one key, and fails unless all are acknowledged."""
    producer = confluent_kafka.Producer(settings)
    errors: set[Any] = set()
    for number in range(count):
        # The client's queue holds 100,000 records.
        if number % 100_000 == 0:
            assert producer.flush(PATIENCE_S) == 0
        producer.produce(topic, b'{"v":%d}' % number, "a", on_delivery=lambda error, _: errors.add(str(error)))
    assert producer.flush(PATIENCE_S) == 0
    assert errors == {"None"}


def batch(key: bytes, *records: bytes) -> bytes:
    builder = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, 1 << 30)
    for offset, value in enumerate(records):
        builder.append(offset, 1, key, value, [])
    return bytes(builder.build())


def add_stream(broker: Broker, name: str) -> None:
    broker.sql(f"CREATE STREAM {name} INTO {name}.counts AS SELECT _wstart, COUNT(*) AS n FROM {name}.m INTERVAL(1d)")


def test_a_burst_of_the_default_producer_is_stored_once_and_in_order(broker: Broker) -> None:
    name = new_mapping(broker)
    burst(broker.librdkafka(), name, 200_000)
    assert values(broker, name, "a") == list(range(200_000))


def test_a_backlog_that_outlasts_the_timeout_is_stored_once_and_in_order(broker: Broker) -> None:
    name = new_mapping(broker)
    assert RawProducer(broker, name).call(batch(b"first", b'{"v":0}')) == [0]
    add_stream(broker, name)
    # The backlog takes 13 s. A response that a stall delays beyond the socket's timeout would be lost.
    timeouts = {"request_timeout_ms": 5_000, "socket_timeout_ms": 10_000, "reconnect_backoff_max_ms": 200}
    burst(broker.librdkafka(batch_num_messages=1000, **timeouts), name, 73_000)
    assert values(broker, name, "a") == list(range(73_000))


def test_a_producer_that_leaves_without_waiting_loses_nothing(broker: Broker) -> None:
    name = new_mapping(broker)
    producer = RawProducer(broker, name)
    producer.send(*[batch(b"a", b'{"v":1}')] * 20)
    producer.socket.shutdown(socket.SHUT_WR)
    assert producer.errors(20) == [0] * 20
    assert values(broker, name, "a") == [1] * 20


def test_abandoned_writes_are_not_repeated(broker: Broker) -> None:
    assert abandon_and_resend(broker, 8) or abandon_and_resend(broker, 45)


def abandon_and_resend(broker: Broker, held_s: int) -> bool:
    """Returns False if the machine was too slow to leave while the response was held back."""
    name = broker.new_database()
    broker.sql(f"CREATE KAFKA MAPPING {name} INTO DATABASE {name} FORMAT LINE")
    first, second = RawProducer(broker, name), RawProducer(broker, name)
    assert first.call(batch(b"", b"m,t=a v=0")) == [0]
    add_stream(broker, name)
    count = f"SELECT COUNT(*) FROM {name}.m"

    # Lines are stored first, and their response is then held back.
    slow, behind = batch(b"", b"m,t=a v=2\n" * held_s * 1_000), batch(b"", b"m,t=b v=3")
    fast, stored = batch(b"", b"m,t=a v=1\n" * 60_000), 60_001 + held_s * 1_000
    sent_at = time.monotonic()
    first.send(fast, slow, behind)
    assert first.errors(1) == [0]
    eventually(lambda: broker.sql(count)[0][0] >= stored)
    first.socket.shutdown(socket.SHUT_RDWR)
    # The server has noticed that by the time it has answered a query.
    counted = broker.sql(count)
    if time.monotonic() - sent_at > held_s - 1:
        return False
    assert counted == [[stored]]

    assert second.call(slow, behind) == [0, 0]
    assert broker.sql(count) == [[stored + 1]]
    return True


def test_producers_that_leave_a_paused_server_are_not_repeated(node: Node) -> None:
    # A pause can also begin just as a response is written. That one is lost.
    assert leave_paused_server(node) == 0 or leave_paused_server(node) == 0


def leave_paused_server(node: Node) -> int:
    """Returns how many rows are repeated."""
    broker, name = node.broker, new_mapping(node.broker)
    records = [b'{"v":%d}' % number for number in range(500)]
    producers = {key: RawProducer(broker, name) for key in "abcdefghijkl"}
    batches = {key: batch(key.encode(), *records) for key in producers}
    for key, producer in producers.items():
        assert producer.call(batch(key.encode(), b'{"v":-1}')) == [0]
    for key, producer in producers.items():
        producer.send(batches[key], timeout_s=5)

    # The other writes are in progress when the first response arrives.
    sockets = [producer.socket for producer in producers.values()]
    select.select(sockets, [], [], PATIENCE_S)
    time.sleep(0.005)
    node.process.send_signal(signal.SIGSTOP)
    time.sleep(5)
    readable = select.select(sockets, [], [], 0)[0]
    answered = [key for key, it in producers.items() if it.socket in readable and it.socket.recv(1)]
    for connection in sockets:
        connection.shutdown(socket.SHUT_RDWR)
    node.process.send_signal(signal.SIGCONT)

    for key in producers:
        assert key in answered or RawProducer(broker, name).call(batches[key]) == [0]
    stored = [values(broker, name, key) for key in producers]
    assert all(set(rows) == set(range(-1, 500)) for rows in stored)
    return sum(len(rows) - 501 for rows in stored)


def test_a_refusal_names_its_remedy(broker: Broker) -> None:
    name = new_mapping(broker)
    producer = RawProducer(broker, name)
    producer.send(batch(struct.pack(">i", 200), b'{"v":1}'), version=8)
    response = next(producer.responses)
    assert struct.unpack_from(">h", response, 16 + len(producer.topic)) == (INVALID_RECORD,)
    assert b"text key" in response

    broker.sql(f"CREATE TOPIC {name}_all AS DATABASE {name}")
    producer = RawProducer(broker, f"{name}_all")
    producer.send(batch(b"a", b"{}"), version=8)
    assert b"CREATE KAFKA MAPPING" in next(producer.responses)
