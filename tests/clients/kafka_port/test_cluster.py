"""Consumers on a cluster whose leaders are killed."""

import contextlib
import itertools

import confluent_kafka

from kafka_port.broker import PATIENCE_S, Failed, eventually
from kafka_port.consumers import CLIENTS, Member
from kafka_port.nodes import Cluster, Node
from kafka_port.ovens import Ovens, celsius

MNODE = 1
PARTITIONS = 3


def test_killing_a_leader_loses_no_row_and_no_commit(cluster: Cluster) -> None:
    ovens = Ovens(cluster.broker, f"VGROUPS {PARTITIONS} REPLICA 3")
    vgroups = [row["vgroup_id"] for row in cluster.broker.show(f"SHOW {ovens.name}.VGROUPS")]
    written: set[int] = set()
    numbers = itertools.count(1000)
    committer = confluent_kafka.Consumer(cluster.broker.librdkafka(group_id="manual", reconnect_backoff_max_ms=200))

    def write() -> None:
        def succeeds() -> bool:
            with contextlib.suppress(Failed):
                ovens.write(cluster.broker, readings)
                return True
            return False

        readings = list(itertools.islice(numbers, 100))
        eventually(succeeds)
        written.update(readings)

    def await_delivery() -> None:
        for member in members:
            member.wait(lambda messages: set(celsius(messages)) == written)

    def offsets(offset: int = confluent_kafka.OFFSET_INVALID) -> list[confluent_kafka.TopicPartition]:
        return [confluent_kafka.TopicPartition(ovens.name, partition, offset) for partition in range(PARTITIONS)]

    def committed() -> list[int]:
        with contextlib.suppress(confluent_kafka.KafkaException):
            found = committer.committed(offsets(), PATIENCE_S)
            return [] if any(part.error for part in found) else [part.offset for part in found]
        return []

    def commit(offset: int) -> bool:
        with contextlib.suppress(confluent_kafka.KafkaException):
            return not any(part.error for part in committer.commit(offsets=offsets(offset), asynchronous=False))
        return False

    def data_leader() -> Node:
        """Another node than the mnode's leader, if one leads a vgroup."""
        return min((cluster.leader(vgroup) for vgroup in vgroups), key=lambda node: node is cluster.leader(MNODE))

    with contextlib.ExitStack() as stack:
        stack.callback(committer.close)
        # kcat connects only when it must, so a restarted node can still count as down when the next one stops.
        members = [
            stack.enter_context(Member(c, cluster.broker, ovens.name, c, earliest=True, patient=c == "kcat"))
            for c in CLIENTS
        ]
        write()
        await_delivery()
        for offset, choose in [(3, data_leader), (7, lambda: cluster.leader(MNODE))]:
            victim = choose()
            write()
            eventually(lambda offset=offset: commit(offset))
            victim.stop()
            write()
            assert eventually(committed) == [offset] * PARTITIONS
            await_delivery()
            victim.start()
            cluster.await_healthy()
        for member in members:
            member.stop()

    # Rows may repeat, but an offset always has the same row.
    rows = {(m.partition, m.offset, m.value["celsius"]) for member in members for m in member.messages}
    assert len(rows) == len({(partition, offset) for partition, offset, _ in rows})
