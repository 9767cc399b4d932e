"""Producers write through mappings. Rows get the receive time, so one that is stored twice shows."""

import contextlib
import functools
import socket
import struct
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

import confluent_kafka
import kafka
import pytest
from kafka.record.default_records import DefaultRecordBatchBuilder
from kafka.record.util import calc_crc32c

from kafka_port.broker import HOST, PATIENCE_S, Broker, eventually, together
from kafka_port.consumers import CLIENTS
from kafka_port.nodes import Node
from kafka_port.producers import confluent, kafka_python, produce
from processes import BINARY

PRODUCE = 0
CORRUPT_MESSAGE, NOT_LEADER, TOPIC_AUTHORIZATION_FAILED, OUT_OF_ORDER, INVALID_RECORD = 2, 6, 29, 45, 87
ZSTD = 4


def new_mapping(broker: Broker) -> str:
    """The name of a new database, and of a mapping that has a table there for each key."""
    name = broker.new_database()
    tags = "TAGS (sender = '${key}', site = '${header.site}')"
    broker.sql(f"CREATE KAFKA MAPPING {name} INTO {name}.m TABLE 't_${{key}}' {tags} COLUMNS (*)")
    return name


def values(broker: Broker, name: str, key: str) -> list[int]:
    return [v for (v,) in broker.sql(f"SELECT CAST(v AS INT) FROM {name}.m WHERE sender = '{key}' ORDER BY ts")]


def test_every_client_writes_with_every_codec(broker: Broker) -> None:
    name = new_mapping(broker)
    # KafkaJS has only gzip.
    cases = [
        (f"{client} {codec}", client, codec)
        for client in CLIENTS
        for codec in [None, "gzip", "snappy", "lz4", "zstd"][: 2 if client == "kafkajs" else None]
    ]
    together(
        *(functools.partial(produce, client, broker, name, key, 200, codec, False) for key, client, codec in cases)
    )
    for key, _, _ in cases:
        assert values(broker, name, key) == list(range(200)), key
    assert broker.sql(f"SELECT DISTINCT site FROM {name}.m") == [["north"]]


def test_acks_0_and_1_with_line_protocol(broker: Broker) -> None:
    name = broker.new_database()
    broker.sql(f"CREATE KAFKA MAPPING {name} INTO DATABASE {name} FORMAT LINE")
    for acks in [1, 0]:
        broker.kcat("-P", "-t", name, stdin=f"cpu,host=a v={acks}i\n" * 3, acks=acks)
    expected = [[1]] * 3 + [[0]] * 3
    eventually(lambda: broker.sql(f"SELECT v FROM {name}.cpu ORDER BY _ts") == expected)


def test_a_record_that_gives_no_row_costs_no_other(broker: Broker) -> None:
    name = new_mapping(broker)
    kafka_python(broker.python(client_id="app"), name, "a", [b'{"v":0}', b"{]", b'{"v":1}'])
    assert values(broker, name, "a") == [0, 1]
    logged = broker.show(f"SHOW REJECTED VALUES FROM {name}")
    assert [(row["protocol"], row["client"], row["topic"], row["value"]) for row in logged] == [
        ("kafka", "app", name, "{]")
    ]


def test_a_batch_without_any_row_is_refused_and_the_producer_goes_on(broker: Broker) -> None:
    name = new_mapping(broker)
    settings = broker.librdkafka(enable_idempotence=True, batch_num_messages=1)
    sent = [b'{"v":0}', b"not json", b'{"v":1}', b'{"v":2}']
    assert confluent(settings, name, "a", sent) == [None, "INVALID_RECORD", None, None]
    assert values(broker, name, "a") == [0, 1, 2]


def test_a_topic_and_a_transaction_are_refused(broker: Broker) -> None:
    name = broker.new_database()
    broker.sql(f"CREATE TOPIC {name} AS DATABASE {name}")
    assert confluent(broker.librdkafka(), name, "a", [b"{}"]) == ["TOPIC_EXCEPTION"]
    with pytest.raises(confluent_kafka.KafkaException, match="TRANSACTIONAL_ID_AUTHORIZATION_FAILED"):
        confluent_kafka.Producer(broker.librdkafka(transactional_id="t")).init_transactions(PATIENCE_S)


def test_a_batch_that_is_resent_after_a_cut_is_stored_once(tmp_path: Path) -> None:
    with socket.create_server((HOST, 0)) as listener:
        address = f"{HOST}:{listener.getsockname()[1]}"
        with Node(tmp_path, "--kafka-advertise", address) as node:
            cut: set[bytes] = set()
            threading.Thread(target=relay, args=(listener, node.kafka, cut), daemon=True).start()
            broker = Broker(address, node.http, node.grpc)
            names = {client: new_mapping(broker) for client in CLIENTS}
            together(
                *(functools.partial(produce, client, broker, names[client], "a", 600, None, True) for client in names)
            )
            assert cut == {name.encode() for name in names.values()}
            for client, name in names.items():
                assert values(broker, name, "a") == list(range(600)), client
        listener.shutdown(socket.SHUT_RDWR)


def relay(listener: socket.socket, server: str, cut: set[bytes]) -> None:
    """Forwards connections. It ends one instead of passing on the first response to a Produce for each topic."""

    def requests(client: socket.socket, upstream: socket.socket, produces: set[bytes]) -> None:
        with contextlib.suppress(OSError):
            for frame in frames(client):
                if frame[:2] == struct.pack(">h", PRODUCE):
                    produces.add(frame[4:8])
                upstream.sendall(sized(frame))
            upstream.shutdown(socket.SHUT_WR)

    def responses(client: socket.socket, upstream: socket.socket, produces: set[bytes]) -> None:
        with contextlib.suppress(OSError), client, upstream:
            for frame in frames(upstream):
                # The correlation id, the number of topics, and the name of the first.
                topic = frame[10 : 10 + int.from_bytes(frame[8:10])]
                if frame[:4] in produces and topic not in cut:
                    cut.add(topic)
                    break
                client.sendall(sized(frame))
            client.shutdown(socket.SHUT_RDWR)

    with contextlib.suppress(OSError):
        while True:
            args = (listener.accept()[0], connect(server), set[bytes]())
            for direction in [requests, responses]:
                threading.Thread(target=direction, args=args, daemon=True).start()


def connect(address: str) -> socket.socket:
    return socket.create_connection((HOST, int(address.rsplit(":")[-1])), PATIENCE_S)


def sized(data: bytes) -> bytes:
    return struct.pack(">i", len(data)) + data


def frames(connection: socket.socket) -> Iterator[bytes]:
    with connection.makefile("rb") as stream:
        while len(size := stream.read(4)) == 4:
            yield stream.read(int.from_bytes(size))


class RawProducer:
    """Sends the batches that a test gives it, as Produce 3."""

    def __init__(self, broker: Broker, topic: str) -> None:
        self.socket, self.topic = connect(broker.bootstrap), struct.pack(">h", len(topic)) + topic.encode()
        self.responses = frames(self.socket)
        self._request(17, 1, b"\0\x05PLAIN")
        self._request(36, 0, sized(f"\0{broker.user}\0{broker.password}".encode()))
        assert [next(self.responses)[4:6] for _ in range(2)] == [b"\0\0"] * 2

    def _request(self, key: int, version: int, body: bytes) -> None:
        self.socket.sendall(sized(struct.pack(">hhih", key, version, 0, -1) + body))

    def send(self, *batches: bytes, version: int = 3, timeout_s: int = PATIENCE_S) -> None:
        for data in batches:
            head = struct.pack(">hhii", -1, -1, timeout_s * 1000, 1)
            self._request(PRODUCE, version, head + self.topic + b"\0\0\0\1\0\0\0\0" + sized(data))

    def errors(self, count: int) -> list[int]:
        return [struct.unpack_from(">h", next(self.responses), 16 + len(self.topic))[0] for _ in range(count)]

    def call(self, *batches: bytes) -> list[int]:
        self.send(*batches)
        return self.errors(len(batches))


def batch(sequence: int, value: bytes | None = None, codec: int = 0) -> bytes:
    """One record of an idempotent producer. Its `v` is its sequence number."""
    builder = DefaultRecordBatchBuilder(2, codec, False, 7, 0, sequence, 1 << 30)
    builder.append(0, 0, b"a", value or b'{"v":%d}' % sequence, [])
    return bytes(builder.build())


def test_overlapping_resends_gaps_and_failed_batches(broker: Broker) -> None:
    name = new_mapping(broker)
    broker.sql(f"CREATE USER {name} PASS 'Secret_123'")
    broker.sql(f"GRANT WRITE ON {name}.* TO {name}")
    first, second = (RawProducer(broker.login(name, "Secret_123"), name) for _ in range(2))
    for producer in [first, second]:
        producer.send(*map(batch, range(5)))
    assert first.errors(5) + second.errors(5) == [0] * 10
    assert first.call(batch(6), batch(5)) == [OUT_OF_ORDER, 0]

    # Nothing of an invalid batch is stored. The one behind it passes when it is sent again.
    body = batch(6)[21:] + b"\0"
    invalid = bytes(8) + sized(b"\0\0\0\0\2" + struct.pack(">I", calc_crc32c(body)) + body)
    assert first.call(batch(6)[:-1] + b"\1", invalid) == [CORRUPT_MESSAGE, INVALID_RECORD]
    assert first.call(batch(7), batch(7)) == [NOT_LEADER, 0]

    broker.sql(f"REVOKE WRITE ON {name}.* FROM {name}")
    assert first.call(batch(7), batch(8)) == [TOPIC_AUTHORIZATION_FAILED] * 2
    assert values(broker, name, "a") == [0, 1, 2, 3, 4, 5, 7]


def test_a_compression_bomb_closes_only_its_connection(broker: Broker) -> None:
    name = new_mapping(broker)
    bomber, other = RawProducer(broker, name), RawProducer(broker, name)
    bomber.send(batch(0, bytes(33 << 20), ZSTD))
    assert next(bomber.responses, None) is None
    # This is also far longer than its compressed size suggests.
    assert other.call(batch(0, b'{"v":0%s}' % (b" " * 500_000), ZSTD)) == [0]
    assert values(broker, name, "a") == [0]


def test_the_log_explains_a_wrong_kind_of_name_and_an_invalid_request(node: Node) -> None:
    broker, name = node.broker, new_mapping(node.broker)
    broker.sql(f"CREATE TOPIC t AS DATABASE {name}")
    assert confluent(broker.librdkafka(), "t", "a", [b"{}"]) == ["TOPIC_EXCEPTION"]
    with contextlib.closing(confluent_kafka.Consumer(broker.librdkafka(group_id="g"))) as consumer:
        consumer.subscribe([name])
        eventually(lambda: consumer.poll(0.1) is None and consumer.assignment())
    for _ in range(2):
        with socket.create_connection((HOST, int(node.kafka.split(":")[1])), PATIENCE_S) as connection:
            connection.sendall(struct.pack(">i", 1 << 30))
            assert connection.recv(1) == b""
    lines = ["cannot produce to a topic", "gets no messages from a mapping", "after an invalid request"]
    eventually(lambda: all(line in node.log.read_text() for line in lines))


def test_kafka_python_without_idempotence_goes_on_after_a_refused_batch(broker: Broker) -> None:
    name = new_mapping(broker)
    with contextlib.closing(kafka.KafkaProducer(**broker.python(enable_idempotence=False))) as producer:
        send = functools.partial(producer.send, name, key=b"a", headers=[("site", b"north")])
        with pytest.raises(kafka.errors.InvalidRecordError):
            send(b"not json").get(PATIENCE_S)
        send(b'{"v":1}').get(PATIENCE_S)
    assert values(broker, name, "a") == [1]


def test_an_advertised_address_needs_the_port(tmp_path: Path) -> None:
    listeners = ["--grpc", f"{HOST}:0", "--http", f"{HOST}:0", "--kafka-advertise", "localhost"]
    command = [BINARY, "serve", "--data-dir", str(tmp_path), *listeners]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S)
    assert done.returncode and "the Kafka port is off" in done.stderr
