"""Groups keep their members through restarts and failovers, and work whichever nodes have the listener."""

import contextlib
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
from confluent_kafka import OFFSET_INVALID, Consumer, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient

from kafka_port.broker import PATIENCE_S, Broker, Failed, eventually
from kafka_port.nodes import SECRET, Cluster, Node
from kafka_port.ovens import Ovens
from kafka_port.test_groups import SHORT_SESSION_MS, Reader, await_shares, members, native, poll_until

MNODE = 1
LATEST = {"auto_offset_reset": "latest", "reconnect_backoff_max_ms": 200}


def member_ids(broker: Broker, group: str) -> list[str]:
    return sorted(row["consumer_id"] for row in members(broker, group))


def await_positions(reader: Reader, ovens: Ovens, broker: Broker) -> None:
    """Writes until both partitions have delivered, because `latest` is applied some time after the assignment."""
    readings = iter(range(1_000, 1_000_000, 20))

    def has_positions() -> bool:
        first = next(readings)
        ovens.write(broker, range(first, first + 20))
        reader.poll()
        parts = reader.client.position(reader.client.assignment())
        return len(parts) == 2 and all(part.offset > 0 for part in parts)

    eventually(has_positions)


def read_and_commit(reader: Reader, readings: range) -> None:
    poll_until([reader], lambda: set(readings) <= set(reader.values))
    assert not any(part.error for part in reader.client.commit(asynchronous=False))


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL])
def test_a_member_with_latest_and_no_commit_continues_after_a_restart(node: Node, how: signal.Signals) -> None:
    broker = node.broker
    ovens = Ovens(broker)
    with Reader(broker, ovens.name, **LATEST) as reader:
        await_positions(reader, ovens, broker)
        before = member_ids(broker, ovens.name)
        node.restart(how)
        ovens.write(broker, range(300, 340))
        assert eventually(lambda: member_ids(broker, ovens.name)) == before
        with pytest.raises(Failed, match="the group has Kafka consumers"):
            native(broker, ovens.name, 1)
        read_and_commit(reader, range(300, 340))
        assert member_ids(broker, ovens.name) == before


def test_a_member_that_joins_again_after_a_restart_skips_nothing_where_there_was_no_message(node: Node) -> None:
    broker = node.broker
    quiet, busy = Ovens(broker, "VGROUPS 1"), Ovens(broker, "VGROUPS 1")
    quiet.write(broker, range(100, 110))
    busy.write(broker, range(250, 260))
    # A static member stays in the group when it closes, and its successor has no position.
    static = {"group_instance_id": "one"} | LATEST

    def offset(reader: Reader, topic: str) -> int:
        return int(reader.client.committed([TopicPartition(topic, 0)], PATIENCE_S)[0].offset)

    with Reader(broker, quiet.name, **static) as first, Reader(broker, busy.name, **static) as second:
        poll_until([first, second], lambda: first.partitions() and second.partitions())
        assert (offset(first, quiet.name), offset(second, busy.name)) == (10, OFFSET_INVALID)
    node.restart()
    for ovens in [quiet, busy]:
        ovens.write(broker, range(300, 340))
    with (
        Reader(broker, quiet.name, **static) as first,
        Reader(broker, busy.name, **static) as second,
        Reader(broker, quiet.name, group_id="fresh", **LATEST) as fresh,
    ):
        readers = [first, second, fresh]
        poll_until(readers, lambda: all(reader.partitions() for reader in readers))
        assert offset(first, quiet.name) >= 10
        assert offset(second, busy.name) == offset(fresh, quiet.name) == OFFSET_INVALID
        poll_until([first], lambda: len(first.values) >= 40)
        assert sorted(first.values) == list(range(300, 340))


def test_a_restart_brings_back_only_members_that_have_not_left_and_they_time_out(node: Node) -> None:
    broker = node.broker
    name = Ovens(broker, "VGROUPS 1").name
    # A static member does not leave its group when it closes.
    static = {"group_instance_id": "one", "session_timeout_ms": SHORT_SESSION_MS}
    # It closes last, so that its session lasts until the restart.
    with Reader(broker, name, **static) as gone, Reader(broker, name, group_id="left") as left:
        poll_until([left, gone], lambda: left.partitions() and gone.partitions())
    node.restart()
    eventually(lambda: members(broker, name))
    assert not members(broker, "left")
    eventually(lambda: not members(broker, name))
    broker.sql(f"DROP TOPIC {name}")


def test_a_member_whose_user_or_group_was_dropped_does_not_come_back(node: Node) -> None:
    broker = node.broker
    name = Ovens(broker, "VGROUPS 1").name
    broker.sql("CREATE USER ann PASS 'Secret-123'")
    broker.sql(f"GRANT SUBSCRIBE ON {name} TO ann")
    static = {"group_instance_id": "one", "session_timeout_ms": 1_000_000, "max_poll_interval_ms": 1_000_000}
    with (
        Reader(broker.login("ann", "Secret-123"), name, group_id="revoked", **static) as revoked,
        Reader(broker, name, group_id="dropped", **static) as dropped,
        Reader(broker, name, group_id="kept", **static) as kept,
    ):
        readers = [revoked, dropped, kept]
        poll_until(readers, lambda: all(reader.partitions() for reader in readers))
    broker.sql("DROP USER ann")
    broker.sql(f"DROP CONSUMER GROUP FORCE dropped ON {name}")
    node.restart()
    eventually(lambda: [row["consumer_group"] for row in broker.show("SHOW CONSUMERS")] == ["kept"])


@pytest.fixture
def one_listener(tmp_path: Path) -> Iterator[Cluster]:
    """Only dnode 3 has the listener, and it does not lead the mnode."""
    with contextlib.ExitStack() as stack:
        nodes: dict[int, Node] = {}
        for id in [1, 2, 3]:
            join = ["--join", nodes[1].grpc] if nodes else []
            node = Node(tmp_path / str(id), *join, cluster_secret=SECRET)
            if id != 3:
                node.args = [arg for arg in node.args if arg not in ("--kafka", node.kafka)]
            nodes[id] = stack.enter_context(node)
        cluster = Cluster(nodes)
        cluster.await_healthy()
        # A stall can cause an election.
        while (first_leader := cluster.leader(MNODE)) is nodes[3]:
            first_leader.stop()
            cluster.leader(MNODE)
            first_leader.start()
            cluster.await_healthy()
        yield cluster


def test_the_only_listener_of_a_cluster_serves_a_group_through_a_failover(one_listener: Cluster) -> None:
    cluster = one_listener
    broker, first_leader = cluster.nodes[3].broker, cluster.leader(MNODE)
    ovens = Ovens(broker, "VGROUPS 2 REPLICA 3")
    name = ovens.name

    with Reader(broker, name, **LATEST) as reader:
        await_positions(reader, ovens, broker)
        before, admin = member_ids(broker, name), AdminClient(broker.librdkafka())
        assert [group.group_id for group in admin.list_consumer_groups().result(PATIENCE_S).valid] == [name]
        first_leader.stop()
        cluster.leader(MNODE)
        ovens.write(broker, range(300, 340))
        read_and_commit(reader, range(300, 340))
        assert member_ids(broker, name) == before
        with Reader(broker, name) as second:
            await_shares([reader, second], 2)


def test_a_member_that_joins_again_gets_what_was_written_while_the_listener_was_down(one_listener: Cluster) -> None:
    listener, other = one_listener.nodes[3], one_listener.nodes[1].broker
    ovens = Ovens(other, "VGROUPS 1 REPLICA 3")
    # A static member stays in the group when it closes, and its successor has no position.
    static = {"group_instance_id": "one"} | LATEST
    with Reader(listener.broker, ovens.name, **static) as reader:
        poll_until([reader], reader.partitions)
    listener.stop()
    # The coordinator has noticed, and has closed its groups.
    eventually(lambda: not members(other, ovens.name))
    ovens.write(other, range(300, 340))
    listener.start()
    with Reader(listener.broker, ovens.name, **static) as reader:
        poll_until([reader], reader.partitions)
        assert reader.client.committed([TopicPartition(ovens.name, 0)], PATIENCE_S)[0].offset != OFFSET_INVALID
        poll_until([reader], lambda: len(reader.values) >= 40)
        assert sorted(reader.values) == list(range(300, 340))


def test_a_consumer_that_asks_a_deposed_coordinator_for_its_offset_still_starts(cluster: Cluster) -> None:
    cluster.await_healthy()
    ovens = Ovens(cluster.broker, "VGROUPS 1 REPLICA 3")
    ovens.write(cluster.broker, range(300, 340))
    partition = TopicPartition(ovens.name, 0)
    # Without heartbeats, it does not learn of the failover.
    settings = cluster.broker.librdkafka(group_id=ovens.name, auto_offset_reset="earliest")
    with contextlib.closing(Consumer(settings)) as consumer:
        consumer.committed([partition], PATIENCE_S)
        deposed = cluster.leader(MNODE)
        deposed.process.send_signal(signal.SIGSTOP)
        try:
            other = next(node for node in cluster.nodes.values() if node is not deposed)
            eventually(lambda: any(cluster.nodes[id] is not deposed for id in mnode_leaders(other.broker)))
        finally:
            deposed.process.send_signal(signal.SIGCONT)
        cluster.await_healthy()
        consumer.assign([partition])
        message = eventually(lambda: consumer.consume(1, 0.1))[0]
        assert message.error() is None


def mnode_leaders(broker: Broker) -> list[int]:
    try:
        return [row["id"] for row in broker.show("SHOW MNODES") if row["role"] == "leader"]
    except Failed:
        return []


def test_one_synchronous_commit_outlasts_the_failover_of_the_coordinator(cluster: Cluster) -> None:
    # The client's few attempts can run out if a busy machine needs several elections.
    assert any(commits_during_a_failover(cluster) for _ in range(3))


def commits_during_a_failover(cluster: Cluster) -> bool:
    cluster.await_healthy()
    ovens = Ovens(cluster.broker, "VGROUPS 3 REPLICA 3")
    ovens.write(cluster.broker, range(300, 340))
    with Reader(cluster.broker, ovens.name, reconnect_backoff_max_ms=200) as reader:
        poll_until([reader], lambda: len(reader.values) == 40)
        before, victim = member_ids(cluster.broker, ovens.name), cluster.leader(MNODE)
        victim.stop()
        try:
            if any(part.error for part in reader.client.commit(asynchronous=False)):
                return False
            assert member_ids(cluster.broker, ovens.name) == before
            return True
        except KafkaException:
            return False
        finally:
            victim.start()
