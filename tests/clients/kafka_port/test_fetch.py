"""What consumers read: offsets, values, limits, hidden rows, times and privileges."""

import contextlib
import json
import signal
import time
from collections.abc import Iterator
from functools import partial
from typing import Any

import confluent_kafka
import kafka
import pytest
from confluent_kafka import KafkaError, TopicPartition

from kafka_port.broker import PATIENCE_S, Broker, Failed, eventually
from kafka_port.consumers import CLIENTS, Member
from kafka_port.nodes import Node

EPOCH_MS = 1_700_000_000_000


def meters(broker: Broker, source: str, options: str = "VGROUPS 1") -> str:
    """Creates a database and a topic of the same name. In `source`, `{0}` stands for that name."""
    name = broker.new_database(options)
    broker.sql(f"CREATE STABLE {name}.meters (ts TIMESTAMP, v INT) TAGS (site INT)")
    broker.sql(f"CREATE TOPIC {name} AS {source.format(name)}")
    return name


def insert(broker: Broker, name: str, **tables: range) -> None:
    """One write. Each table gets a row for each value of its range."""
    parts = [
        f"{name}.{table} USING {name}.meters TAGS (1) VALUES {''.join(f'({EPOCH_MS + v},{v})' for v in values)}"
        for table, values in tables.items()
    ]
    broker.sql(f"INSERT INTO {' '.join(parts)}")


@contextlib.contextmanager
def consumer(broker: Broker, topic: str, offset: int | None, **changes: Any) -> Iterator[confluent_kafka.Consumer]:
    """Reads partition 0 from `offset`, or else from the commit of the group that is named after the topic."""
    settings = {"enable_auto_commit": False, "auto_offset_reset": "error", "check_crcs": True, "fetch_wait_max_ms": 50}
    client = confluent_kafka.Consumer(broker.librdkafka(group_id=topic, **settings | changes))
    try:
        client.assign([TopicPartition(topic, 0) if offset is None else TopicPartition(topic, 0, offset)])
        yield client
    finally:
        client.close()


def take(client: confluent_kafka.Consumer, count: int) -> list[confluent_kafka.Message]:
    messages = client.consume(count, PATIENCE_S)
    assert [m.error() for m in messages] == [None] * count
    return messages


def values(messages: list[confluent_kafka.Message]) -> list[int]:
    return [json.loads(m.value())["v"] for m in messages]


def watermarks(client: confluent_kafka.Consumer, topic: str) -> tuple[int, int]:
    return client.get_watermark_offsets(TopicPartition(topic, 0), PATIENCE_S)


def test_every_client_reads_across_hidden_rows_with_keys_and_receive_times(broker: Broker) -> None:
    name = meters(broker, "SELECT ts, tbname, v FROM {0}.meters WHERE v % 10 = 3")
    before_ms = time.time_ns() // 1_000_000
    insert(broker, name, a=range(20), b=range(20, 40))
    after_ms = time.time_ns() // 1_000_000
    with contextlib.ExitStack() as stack:
        members = [stack.enter_context(Member(client, broker, name, client, earliest=True)) for client in CLIENTS]
        for member in members:
            member.wait(lambda messages: len(messages) >= 4)
        # Each client has now been sent a marker at offset 39.
        insert(broker, name, a=range(40, 44))
        results = [member.wait(lambda messages: len(messages) >= 5) for member in members]
        for member in members:
            member.stop()
    expected = [(v, key, v) for v, key in zip(range(3, 44, 10), "aabba", strict=True)]
    for client, messages in zip(CLIENTS, results, strict=True):
        assert [(m.offset, m.key, m.value["v"]) for m in messages] == expected, client
        assert messages[0].value == {"ts": "2023-11-14T22:13:20.003Z", "tbname": "a", "v": 3}, client
        assert before_ms <= messages[0].timestamp_ms <= after_ms, client


def test_every_column_type_is_the_json_of_the_rest_api(broker: Broker) -> None:
    columns = {
        "BOOL": "true",
        "TINYINT": "-128",
        "SMALLINT": "-32768",
        "INT": "-2147483648",
        "BIGINT": "-9223372036854775807",
        "TINYINT UNSIGNED": "255",
        "SMALLINT UNSIGNED": "65535",
        "INT UNSIGNED": "4294967295",
        "BIGINT UNSIGNED": "18446744073709551615",
        "FLOAT": "0.1",
        "DOUBLE": "1.5e300",
        "DECIMAL(20, 3)": "-0.05",
        "TIMESTAMP": "86400000000001",
        "VARCHAR(20)": "'a\"b\\n'",
        "NCHAR(20)": "'电压'",
        "VARBINARY(20)": "'\\x00ff'",
        "GEOMETRY(50)": "'POINT(1 2)'",
        "BLOB": "'\\x01ab'",
    }
    name = broker.new_database("VGROUPS 1 PRECISION 'ns'")
    definitions = ", ".join(f"c{n} {kind}" for n, kind in enumerate(columns))
    broker.sql(f"CREATE STABLE {name}.st (ts TIMESTAMP, {definitions}) TAGS (labels JSON)")
    broker.sql(f"CREATE TOPIC {name}_query AS SELECT * FROM {name}.st")
    broker.sql(f"CREATE TOPIC {name}_stable AS STABLE {name}.st")
    rows = f"({EPOCH_MS}000001, {', '.join(columns.values())}) ({EPOCH_MS}000002{', NULL' * len(columns)})"
    broker.sql(f"""INSERT INTO {name}.t USING {name}.st TAGS ('{{"k":1}}') VALUES {rows}""")
    stored = broker.show(f"SELECT * FROM {name}.st ORDER BY ts")
    with consumer(broker, f"{name}_query", 0) as client:
        assert [(m.key(), json.loads(m.value())) for m in take(client, 2)] == [(None, row) for row in stored]
    expected = [(b"t", {"tbname": "t"} | {k: v for k, v in row.items() if k != "labels"}) for row in stored]
    with consumer(broker, f"{name}_stable", 0) as client:
        assert [(m.key(), json.loads(m.value())) for m in take(client, 2)] == expected


def test_successor_starts_inside_a_write_whatever_has_changed(node: Node) -> None:
    broker = node.broker
    name = meters(broker, "SELECT ts, tbname, v FROM {0}.meters")
    insert(broker, name, a=range(1_000), b=range(1_000, 10_000))
    with consumer(broker, name, 0) as client:
        client.commit(take(client, 4_000)[-1], asynchronous=False)
    for change in [
        lambda: None,
        lambda: broker.sql(f"DROP TABLE {name}.a"),
        lambda: broker.sql(f"RELOAD TOPIC {name} AS SELECT v FROM {name}.meters WHERE v >= 3000"),
        lambda: node.restart(signal.SIGKILL),
    ]:
        change()
        with consumer(broker, name, None) as client:
            messages = take(client, 6_000)
        assert [m.offset() for m in messages] == values(messages) == list(range(4_000, 10_000))


def test_lag_counts_rows_and_commits_do_not_move_the_end(broker: Broker) -> None:
    name = meters(broker, "DATABASE {0}")
    insert(broker, name, a=range(200))
    with consumer(broker, name, 0) as client:
        client.commit(take(client, 200)[-1], asynchronous=False)
        insert(broker, name, a=range(200, 700), b=range(700, 1_200))
        (committed,) = client.committed([TopicPartition(name, 0)], PATIENCE_S)
        assert (committed.offset, watermarks(client, name)) == (200, (0, 1_200))
        for message in take(client, 3):
            client.commit(message, asynchronous=False)
        assert watermarks(client, name) == (0, 1_200)


def test_hidden_rows_leave_no_lag_and_cause_no_spinning(broker: Broker) -> None:
    name = meters(broker, "SELECT ts, v FROM {0}.meters WHERE v < 0")
    requests: list[int] = []

    def count_fetches(statistics: str) -> None:
        requests.append(sum(peer["req"].get("Fetch", 0) for peer in json.loads(statistics)["brokers"].values()))

    settings = broker.librdkafka(group_id=name, auto_commit_interval_ms=50, fetch_wait_max_ms=200)
    statistics = {"statistics.interval.ms": 100, "stats_cb": count_fetches}
    started = time.monotonic()
    with contextlib.closing(confluent_kafka.Consumer(settings | statistics)) as client:
        client.assign([TopicPartition(name, 0, 0)])
        eventually(lambda: client.poll(0.01) or any(requests))
        for v in range(40):
            insert(broker, name, a=range(v, v + 1))

        def has_no_lag() -> bool:
            assert client.poll(0.1) is None
            return client.committed([TopicPartition(name, 0)], PATIENCE_S)[0].offset == 40

        eventually(has_no_lag)
        requests.clear()
        eventually(lambda: client.poll(0.1) or requests)
    # Each fetch has waited its full time. A slow machine only makes fewer of them.
    assert requests[-1] <= (time.monotonic() - started) / 0.2 + 2
    for level in ["read_committed", "read_uncommitted"]:
        assert broker.kcat("-C", "-e", "-q", "-t", name, isolation_level=level, fetch_wait_max_ms=50) == ""


def test_rows_larger_than_the_limits_arrive_from_all_partitions(broker: Broker) -> None:
    name = broker.new_database("VGROUPS 3")
    broker.sql(f"CREATE STABLE {name}.st (ts TIMESTAMP, text VARCHAR(5000)) TAGS (site INT)")
    broker.sql(f"CREATE TOPIC {name} AS STABLE {name}.st")
    rows = "".join(f"({EPOCH_MS + n}, '{'x' * size}')" for n, size in enumerate([1, 5_000, 300, 300, 2_000]))
    broker.sql("INSERT INTO " + " ".join(f"{name}.t{n} USING {name}.st TAGS (1) VALUES {rows}" for n in range(20)))
    limits = {"message_max_bytes": 1_000, "fetch_max_bytes": 1_000, "max_partition_fetch_bytes": 700}
    output = broker.kcat("-C", "-e", "-q", "-t", name, "-f", "%p %o\n", fetch_wait_max_ms=50, **limits)
    found = [tuple(map(int, line.split())) for line in output.splitlines()]
    offsets = [[offset for partition, offset in found if partition == index] for index in range(3)]
    assert len(found) == 100
    assert all(own and own == list(range(len(own))) for own in offsets)


def test_backlog_of_many_reads_arrives_whole(broker: Broker) -> None:
    name = meters(broker, "STABLE {0}.meters")
    for first in range(0, 30_000, 10_000):
        insert(broker, name, a=range(first, first + 7_000), b=range(first + 7_000, first + 10_000))
    with consumer(broker, name, 0, max_partition_fetch_bytes=100_000) as client:
        messages = take(client, 30_000)
    assert [m.offset() for m in messages] == values(messages) == list(range(30_000))
    assert [m.key() for m in messages] == ([b"a"] * 7_000 + [b"b"] * 3_000) * 3


def test_seeking_by_time_finds_the_first_write_at_or_after_it(broker: Broker) -> None:
    name = meters(broker, "STABLE {0}.meters")
    with consumer(broker, name, 0) as client:
        times: list[int] = []
        for first in [0, 10, 20]:
            eventually(lambda: not times or time.time_ns() // 1_000_000 > times[-1] + 1)
            insert(broker, name, a=range(first, first + 10))
            times.append(take(client, 10)[0].timestamp()[1])
        asked = [0, times[0], times[0] + 1, times[1], times[2], times[2] + 1]
        found = [client.offsets_for_times([TopicPartition(name, 0, at)], PATIENCE_S)[0].offset for at in asked]
    assert found == [0, 0, 10, 10, 20, confluent_kafka.OFFSET_END]
    output = broker.kcat("-C", "-e", "-q", "-t", name, "-o", f"s@{times[2]}", "-f", "%o ", fetch_wait_max_ms=50)
    assert output.split() == [str(offset) for offset in range(20, 30)]


def test_offsets_outside_the_log_are_out_of_range(broker: Broker) -> None:
    name = meters(broker, "STABLE {0}.meters", "VGROUPS 1 WAL_RETENTION_PERIOD 1")
    insert(broker, name, a=range(10))

    def has_expired(client: confluent_kafka.Consumer) -> bool:
        broker.sql(f"FLUSH DATABASE {name}")
        broker.sql(f"TRIM DATABASE {name} WAL")
        return watermarks(client, name) == (10, 10)

    with consumer(broker, name, 10) as client:
        eventually(partial(has_expired, client))
        insert(broker, name, a=range(10, 11))
        assert values(take(client, 1)) == [10]
    for offset in [9, 12]:
        with consumer(broker, name, offset) as client:
            assert "Offset out of range" in client.poll(PATIENCE_S).error().str()


def test_revoke_stops_a_consumer_and_a_hidden_topic_looks_missing(broker: Broker) -> None:
    name = meters(broker, "STABLE {0}.meters")
    broker.sql(f"CREATE USER {name} PASS 'Secret-123'")
    broker.sql(f"GRANT SUBSCRIBE ON {name} TO {name}")
    user = broker.login(name, "Secret-123")
    with consumer(user, name, 0) as client:
        insert(broker, name, a=range(1))
        assert values(take(client, 1)) == [0]
        broker.sql(f"REVOKE SUBSCRIBE ON {name} FROM {name}")
        insert(broker, name, a=range(1, 2))
        assert client.poll(PATIENCE_S).error().code() == KafkaError.TOPIC_AUTHORIZATION_FAILED
    for topic in [name, "missing"]:
        with pytest.raises(Failed, match="Topic authorization failed"):
            user.kcat("-C", "-e", "-t", topic)


def test_parent_of_a_split_keeps_its_rows_and_its_end(node: Node) -> None:
    broker = node.broker
    name = meters(broker, "STABLE {0}.meters")
    insert(broker, name, a=range(10), b=range(10, 20))
    with contextlib.closing(kafka.KafkaConsumer(**broker.python(fetch_max_wait_ms=50))) as client:
        parent = kafka.TopicPartition(name, 0)
        client.assign([parent])
        client.seek(parent, 19)
        assert [record.offset for record in eventually(lambda: client.poll(100))[parent]] == [19]
        broker.sql(f"SPLIT VGROUP {broker.show(f'SHOW {name}.VGROUPS')[0]['vgroup_id']}")
        # On its own, this client would refresh its metadata only after five minutes.
        eventually(lambda: client.poll(100) or client.partitions_for_topic(name) == {0, 1, 2})
        assert client.end_offsets([parent]) == {parent: 20}
    insert(broker, name, a=range(20, 30), b=range(30, 40))
    output = broker.kcat("-C", "-e", "-q", "-J", "-t", name, fetch_wait_max_ms=50)
    found = [(m["partition"] == 0, json.loads(m["payload"])["v"]) for m in map(json.loads, output.splitlines())]
    assert sorted(found, key=lambda row: row[1]) == [(v < 20, v) for v in range(40)]
