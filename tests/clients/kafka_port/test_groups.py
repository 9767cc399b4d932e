"""Consumer groups: rebalances, commits, splits, native consumers and privileges."""

import contextlib
import json
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import confluent_kafka
import pytest
from confluent_kafka import ConsumerGroupTopicPartitions, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient

from kafka_port.broker import PATIENCE_S, Broker, Failed, eventually, together
from kafka_port.nodes import Node
from kafka_port.ovens import START_MS, Ovens
from processes import BINARY, serve

QUICK = {
    "heartbeat_interval_ms": 100,
    "fetch_wait_max_ms": 50,
    "enable_auto_commit": False,
    "auto_offset_reset": "earliest",
}
# For a member whose removal a test waits for. Until then it must outlast a stall of the machine.
SHORT_SESSION_MS = 5_000


class Reader:
    """A confluent-kafka member that acts only while it is polled. Its group has the name of its topic by default."""

    def __init__(self, broker: Broker, topic: str, *more_topics: str, **changes: Any) -> None:
        self.client = confluent_kafka.Consumer(broker.librdkafka(**{"group_id": topic} | QUICK | changes))
        self.client.subscribe([topic, *more_topics])
        self.values: list[int] = []
        self.errors: list[int] = []

    def __enter__(self) -> "Reader":
        return self

    def __exit__(self, *_: object) -> None:
        self.client.close()

    def poll(self) -> None:
        for message in self.client.consume(10_000, 0.01):
            if message.error():
                self.errors.append(message.error().code())
            else:
                self.values.append(json.loads(message.value())["celsius"])

    def partitions(self) -> list[int]:
        return [part.partition for part in self.client.assignment()]

    def read(self, count: int) -> list[int]:
        """The next `count` values or more, in ascending order. Commits them."""
        self.values = []
        poll_until([self], lambda: len(self.values) >= count)
        self.client.commit(asynchronous=False)
        return sorted(self.values)


def poll_until(readers: list[Reader], condition: Callable[[], object]) -> None:
    eventually(lambda: [reader.poll() for reader in readers] and condition())


def await_shares(readers: list[Reader], partitions: int) -> None:
    """Until each has a share, and each partition has one owner."""

    def is_shared() -> bool:
        shares = [reader.partitions() for reader in readers]
        return all(shares) and sorted(part for share in shares for part in share) == list(range(partitions))

    poll_until(readers, is_shared)


def native(broker: Broker, topic: str, count: int) -> list[int]:
    """The next values that `tidemark subscribe` reads and commits in the topic's group."""
    command = [BINARY, "subscribe", "-h", broker.grpc, topic, "-g", topic, "--limit", str(count)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S)
    if done.returncode:
        raise Failed(done.stderr)
    return sorted(json.loads(line)["row"]["celsius"] for line in done.stdout.splitlines())


def members(broker: Broker, group: str) -> list[dict[str, Any]]:
    return [row for row in broker.show("SHOW CONSUMERS") if row["consumer_group"] == group]


@contextlib.contextmanager
def refused(*codes: int) -> Iterator[None]:
    with pytest.raises(KafkaException) as failure:
        yield
    assert failure.value.args[0].code() in codes


def commit_from_outside(admin: AdminClient, group: str, topic: str, offset: int) -> None:
    request = ConsumerGroupTopicPartitions(group, [TopicPartition(topic, 0, offset)])
    for part in admin.alter_consumer_group_offsets([request])[group].result().topic_partitions:
        if part.error:
            raise KafkaException(part.error)


def committed(admin: AdminClient, group: str) -> dict[tuple[str, int], int]:
    found = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group].result()
    return {(part.topic, part.partition): part.offset for part in found.topic_partitions}


COMMIT_AND_DIE = """
import json, os, signal, sys, confluent_kafka
client = confluent_kafka.Consumer(json.loads(sys.argv[1]))
client.subscribe([sys.argv[2]])
client.commit(client.consume(4000)[-1], asynchronous=False)
os.kill(os.getpid(), signal.SIGKILL)
"""


def test_successor_of_a_killed_member_starts_after_its_commit_and_survives_a_restart(node: Node) -> None:
    broker = node.broker
    ovens = Ovens(broker, "VGROUPS 1")
    name, rows = ovens.name, range(1_000, 11_000)
    values = " ".join(f"({START_MS + celsius}, {celsius})" for celsius in rows)
    broker.sql(f"INSERT INTO {name}.big USING {name}.ovens TAGS (1) VALUES {values}")
    settings = broker.librdkafka(group_id=name, session_timeout_ms=SHORT_SESSION_MS, **QUICK)
    killed = subprocess.run([sys.executable, "-c", COMMIT_AND_DIE, json.dumps(settings), name], timeout=PATIENCE_S)
    assert killed.returncode == -signal.SIGKILL

    with Reader(broker, name) as successor:
        assert successor.read(6_000) == list(rows[4_000:])
        node.restart()
        poll_until([successor], lambda: [row["status"] for row in members(broker, name)] == ["ready"])
        ovens.write(broker, [300])
        assert successor.read(1) == [300]


def test_three_members_rebalance_with_eager_and_cooperative_assignors(broker: Broker) -> None:
    def run(assignor: str) -> None:
        ovens, readers = Ovens(broker, "VGROUPS 3"), []
        name, written = ovens.name, range(300, 300)

        def read_more() -> None:
            nonlocal written
            await_shares(readers, 3)
            written = range(written.stop, written.stop + 40)
            ovens.write(broker, written)
            poll_until(readers, lambda: sum(len(reader.values) for reader in readers) >= len(written))
            assert sorted(value for reader in readers for value in reader.values) == list(written)
            for reader in readers:
                if reader.values:
                    reader.client.commit(asynchronous=False)
                reader.values = []

        for _ in range(3):
            readers.append(Reader(broker, name, partition_assignment_strategy=assignor))
            read_more()
        shown = members(broker, name)
        assert [row["parameters"] for row in shown] == [f"protocol:kafka,assignor:{assignor}"] * 3
        owners = [row["consumer_id"] for row in broker.show(f"SHOW SUBSCRIPTIONS LIKE '{name}'")]
        assert sorted(owners) == sorted(row["consumer_id"] for row in shown)
        readers.pop(0).client.close()
        read_more()
        together(*(reader.client.close for reader in readers))
        assert not members(broker, name)

    together(lambda: run("range"), lambda: run("cooperative-sticky"))


def test_commit_of_a_stalled_member_is_refused(broker: Broker) -> None:
    ovens = Ovens(broker, "VGROUPS 1")
    name = ovens.name
    ovens.write(broker, range(300, 310))
    with Reader(broker, name, session_timeout_ms=SHORT_SESSION_MS, max_poll_interval_ms=SHORT_SESSION_MS) as stalled:
        stalled.read(10)
        with Reader(broker, name) as other:
            await_shares([other], 1)
            with refused(KafkaError.UNKNOWN_MEMBER_ID, KafkaError.ILLEGAL_GENERATION, KafkaError._ASSIGNMENT_LOST):
                stalled.client.commit(offsets=[TopicPartition(name, 0, 3)], asynchronous=False)
            admin = AdminClient(broker.librdkafka())
            with refused(KafkaError.UNKNOWN_MEMBER_ID):
                commit_from_outside(admin, name, name, 3)
            assert committed(admin, name) == {(name, 0): 10}
        # It rejoins before it closes, because librdkafka can deadlock in `close` on a rebalance that was never polled.
        ovens.write(broker, range(310, 315))
        assert stalled.read(5) == list(range(310, 315))


def test_restarted_static_member_gets_its_partition_without_a_rebalance(broker: Broker) -> None:
    name = Ovens(broker).name

    def last_rebalance() -> str:
        return next(row["rebalance_time"] for row in members(broker, name) if "instance:" not in row["parameters"])

    with Reader(broker, name) as other:
        with Reader(broker, name, group_instance_id="one") as static:
            await_shares([other, static], 2)
            before = (static.partitions(), last_rebalance())
        with Reader(broker, name, group_instance_id="one") as static:
            await_shares([other, static], 2)
            assert (static.partitions(), last_rebalance()) == before


def test_groups_with_latest_lose_nothing_across_a_split(broker: Broker) -> None:
    ovens = Ovens(broker, "VGROUPS 1")
    name = ovens.name
    ovens.write(broker, range(300, 320))
    admin = AdminClient(broker.librdkafka())
    for group in ["stopped", "running", name]:
        commit_from_outside(admin, group, name, 10)
    with Reader(broker, name, group_id="running", auto_offset_reset="latest") as running:
        backlog = running.read(10)
        [vgroup] = broker.show(f"SHOW {name}.VGROUPS")
        broker.sql(f"SPLIT VGROUP {vgroup['vgroup_id']}")
        ovens.write(broker, range(320, 360))
        assert running.read(40) == list(range(320, 360))
    with Reader(broker, name, group_id="stopped", auto_offset_reset="latest") as stopped:
        assert stopped.read(50) == [*backlog, *range(320, 360)]
    assert committed(admin, "stopped")[name, 0] == 20
    # A native consumer repeats the write that holds the committed row.
    assert native(broker, name, 60) == list(range(300, 360))
    with Reader(broker, name, auto_offset_reset="latest") as after_native:
        ovens.write(broker, [400])
        assert after_native.read(1) == [400]


def test_native_and_kafka_consumers_take_turns_but_never_share_a_group(broker: Broker) -> None:
    ovens = Ovens(broker)
    name = ovens.name
    ovens.write(broker, range(300, 340))
    with Reader(broker, name) as first:
        assert first.read(40) == list(range(300, 340))
        with pytest.raises(Failed, match="the group has Kafka consumers"):
            native(broker, name, 1)
    ovens.write(broker, range(340, 380))
    assert native(broker, name, 40) == list(range(340, 380))
    ovens.write(broker, range(380, 420))
    with Reader(broker, name, auto_offset_reset="latest") as second:
        assert second.read(40) == list(range(380, 420))

    with subprocess.Popen([BINARY, "subscribe", "-h", broker.grpc, name, "-g", name]) as process:
        try:
            eventually(lambda: members(broker, name))
            with Reader(broker, name) as late:
                poll_until([late], lambda: late.errors)
                assert late.errors[0] == KafkaError.INCONSISTENT_GROUP_PROTOCOL
        finally:
            process.kill()


def test_groups_are_described_and_dropped_like_native_ones(broker: Broker) -> None:
    ovens = Ovens(broker, "VGROUPS 1")
    name, admin = ovens.name, AdminClient(broker.librdkafka())
    ovens.write(broker, range(300, 310))
    with Reader(broker, name, client_id="me") as reader:
        reader.read(10)
        group = admin.describe_consumer_groups([name])[name].result()
        assert (group.state.name, group.partition_assignor) == ("STABLE", "range")
        assert [(m.client_id, m.assignment.topic_partitions) for m in group.members] == [
            ("me", [TopicPartition(name, 0)])
        ]
        with refused(KafkaError.NON_EMPTY_GROUP):
            admin.delete_consumer_groups([name])[name].result()
        for statement in [f"DROP TOPIC {name}", f"DROP CONSUMER GROUP {name} ON {name}"]:
            with pytest.raises(Failed, match=name):
                broker.sql(statement)
        broker.sql(f"DROP CONSUMER GROUP FORCE {name} ON {name}")
        assert reader.read(10) == list(range(300, 310)), "it joins a new group"
    assert name in [group.group_id for group in admin.list_consumer_groups().result().valid]
    admin.delete_consumer_groups([name])[name].result()
    assert committed(admin, name) == {}

    with refused(KafkaError.INVALID_GROUP_ID):
        commit_from_outside(admin, "a:b", name, 1)
    with refused(KafkaError.GROUP_AUTHORIZATION_FAILED):
        commit_from_outside(admin, "_queue.Main", name, 1)
    commit_from_outside(admin, name, name, 1)
    broker.sql(f"DROP TOPIC {name}")


def test_a_group_without_commits_disappears_after_a_restart(tmp_path: Path) -> None:
    # The restart also ends the leases, which would outlast their members by ten seconds.
    with serve(tmp_path, "--kafka", "127.0.0.1:0") as server:
        broker = Broker(server.listeners["kafka"], server.http, server.grpc)
        ovens = Ovens(broker, "VGROUPS 1")
        name = ovens.name
        ovens.write(broker, [300])
        with Reader(broker, name, group_id="billing") as billing, Reader(broker, name, group_id="console") as console:
            assert billing.read(1) == [300]
            poll_until([console], lambda: console.values)

    with serve(tmp_path, "--kafka", "127.0.0.1:0") as server:
        broker = Broker(server.listeners["kafka"], server.http, server.grpc)
        admin = AdminClient(broker.librdkafka())

        def groups() -> list[str]:
            return sorted(group.group_id for group in admin.list_consumer_groups().result().valid)

        def has_disappeared() -> bool:
            server.advance(10_000)
            return "console" not in groups()

        assert groups() == ["billing", "console"]
        eventually(has_disappeared)
        assert groups() == ["billing"]
        assert list(committed(admin, "billing")) == [(name, 0)]
        admin.delete_consumer_groups(["console"])["console"].result()


def test_user_neither_sees_nor_joins_the_groups_of_other_topics(broker: Broker) -> None:
    own, hidden = Ovens(broker, "VGROUPS 1").name, Ovens(broker, "VGROUPS 1").name
    broker.sql(f"CREATE USER {own} PASS 'Secret-123'")
    broker.sql(f"GRANT SUBSCRIBE ON {own} TO {own}")
    user = broker.login(own, "Secret-123")
    admin = AdminClient(user.librdkafka())
    with Reader(broker, hidden) as root, Reader(user, own) as member:
        poll_until([root, member], lambda: root.partitions() and member.partitions())
        assert [group.group_id for group in admin.list_consumer_groups().result().valid] == [own]
        assert admin.describe_consumer_groups([hidden])[hidden].result().state.name == "DEAD"
        with refused(KafkaError.GROUP_ID_NOT_FOUND):
            admin.delete_consumer_groups([hidden])[hidden].result()
        with refused(KafkaError.TOPIC_AUTHORIZATION_FAILED):
            commit_from_outside(admin, "other", hidden, 1)
        with Reader(user, own, group_id=hidden) as intruder:
            poll_until([intruder], lambda: intruder.errors)
            assert intruder.errors[0] == KafkaError.GROUP_AUTHORIZATION_FAILED

        broker.sql(f"REVOKE SUBSCRIBE ON {own} FROM {own}")
        eventually(lambda: not members(broker, own))


def test_kafkajs_resets_a_group_with_a_negative_offset(broker: Broker) -> None:
    ovens = Ovens(broker, "VGROUPS 1")
    name, admin = ovens.name, AdminClient(broker.librdkafka())
    ovens.write(broker, range(300, 310))
    commit_from_outside(admin, name, name, 10)
    broker.kafkajs("reset.cjs", name)
    assert committed(admin, name) == {}
    assert native(broker, name, 10) == list(range(300, 310))


def create_log(broker: Broker, name: str, readings: range) -> None:
    """A database with one vgroup, and its topic."""
    broker.sql(f"CREATE DATABASE {name} KEEP 36500 VGROUPS 1")
    broker.sql(f"CREATE TABLE {name}.oven (ts TIMESTAMP, celsius INT)")
    broker.sql(f"INSERT INTO {name}.oven VALUES " + " ".join(f"({START_MS + c}, {c})" for c in readings))
    broker.sql(f"CREATE TOPIC {name} AS SELECT ts, celsius FROM {name}.oven")


@pytest.mark.parametrize("how", ["at_once", "later", "assigned"])
def test_a_consumer_starts_over_when_its_topic_passes_to_a_new_database(broker: Broker, how: str) -> None:
    name = f"recreated_{how}"
    create_log(broker, name, range(40))
    with Reader(broker, name, enable_auto_commit=True, topic_metadata_refresh_interval_ms=500) as reader:
        if how == "assigned":
            reader.client.unsubscribe()
            reader.client.assign([TopicPartition(name, 0, 0)])
        poll_until([reader], lambda: len(reader.values) == 40)
        broker.sql(f"DROP TOPIC FORCE {name}")
        broker.sql(f"DROP DATABASE {name}")
        if how == "later":
            poll_until([reader], lambda: not reader.partitions())
        create_log(broker, name, range(100, 200))
        if how == "at_once":
            with refused(KafkaError.UNKNOWN_MEMBER_ID, KafkaError._ASSIGNMENT_LOST):
                reader.client.commit(offsets=[TopicPartition(name, 0, 40)], asynchronous=False)
        poll_until([reader], lambda: 199 in reader.values)
        assert reader.values[40:140] == list(range(100, 200))


def test_a_member_joins_again_when_its_topic_is_recreated(broker: Broker) -> None:
    name = "recreated_topic"
    create_log(broker, name, range(40))
    with Reader(broker, name) as reader:
        reader.read(40)
        (before,) = members(broker, name)
        broker.sql(f"DROP TOPIC FORCE {name}")
        poll_until([reader], lambda: not reader.partitions())
        broker.sql(f"CREATE TOPIC {name} AS SELECT ts, celsius FROM {name}.oven")
        poll_until([reader], lambda: members(broker, name))
        assert members(broker, name)[0]["consumer_id"] != before["consumer_id"]
