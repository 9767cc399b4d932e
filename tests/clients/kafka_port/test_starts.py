"""A group gets every message that is written after its first assignment, in partitions that had none before."""

import contextlib
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient

from kafka_port.broker import PATIENCE_S, Broker, eventually
from kafka_port.consumers import Member
from kafka_port.nodes import Node
from kafka_port.ovens import Ovens, celsius
from kafka_port.proxy import Proxy
from kafka_port.test_groups import Reader, await_shares, committed, members, poll_until


def test_defaults_on_a_quiet_topic_lose_nothing_in_a_cut_or_a_restart(tmp_path: Path) -> None:
    read_through_cuts_and_restarts(tmp_path, "confluent-kafka")


def read_through_cuts_and_restarts(tmp_path: Path, client: str) -> None:
    with contextlib.closing(Proxy()) as proxy, Node(tmp_path, "--kafka-advertise", proxy.address) as node:
        proxy.target = node.kafka
        broker, readings = Broker(proxy.address, node.http, node.grpc), range(300, 320)
        # Each has its own topic, so that it comes before the group's first message.
        cut, restarted, closed = (Ovens(broker) for _ in range(3))

        def join(stack: contextlib.ExitStack, ovens: Ovens) -> Member:
            return stack.enter_context(Member(client, broker, ovens.name, ovens.name))

        def is_assigned(ovens: Ovens) -> bool:
            return [row["status"] for row in members(broker, ovens.name)] == ["ready"]

        def expect_all(member: Member) -> None:
            assert sorted(celsius(member.wait(lambda messages: len(messages) >= len(readings)))) == list(readings)

        with contextlib.ExitStack() as stack:
            first, second, third = (join(stack, ovens) for ovens in [cut, restarted, closed])
            eventually(lambda: all(map(is_assigned, [cut, restarted, closed])))
            with proxy.cut():
                cut.write(broker, readings)
            expect_all(first)

            third.stop()
            eventually(lambda: not members(broker, closed.name))
            closed.write(broker, readings)
            expect_all(join(stack, closed))

            with proxy.cut():
                node.restart()
                restarted.write(broker, readings)
            expect_all(second)


@pytest.mark.parametrize("reset", ["earliest", "latest"])
def test_the_first_messages_of_a_second_topic_are_kept_and_delivered(broker: Broker, reset: str) -> None:
    readings, faults = Ovens(broker), Ovens(broker, "VGROUPS 2 WAL_RETENTION_PERIOD 1 WAL_UNREAD_PERIOD 604800")
    readings.write(broker, range(300, 320))
    with Reader(broker, readings.name, faults.name) as reader:
        assert reader.read(20) == list(range(300, 320))
    readings.write(broker, range(320, 340))
    faults.write(broker, range(400, 430))
    broker.sql(f"FLUSH DATABASE {faults.name}")
    shown = f"SHOW SUBSCRIPTIONS LIKE '{faults.name}'"
    assert all(row["committed"] for row in broker.show(shown))
    # Only the group keeps the segments by then.
    eventually(lambda: all(row["held_bytes"] for row in broker.show(shown)))
    with Reader(broker, readings.name, faults.name, auto_offset_reset=reset) as reader:
        assert reader.read(50) == [*range(320, 340), *range(400, 430)]


def test_a_start_is_stored_after_hidden_rows_but_not_after_a_message(broker: Broker) -> None:
    ovens, admin = Ovens(broker), AdminClient(broker.librdkafka())
    name = ovens.name
    ovens.write(broker, [*range(100, 140), 300])
    with Reader(broker, name, auto_offset_reset="latest") as reader:
        await_shares([reader], 2)
        [((_, index), offset)] = committed(admin, name).items()
        partition = TopicPartition(name, index)
        assert reader.client.get_watermark_offsets(partition, PATIENCE_S) == (0, offset)
        assert not reader.client.committed([partition], PATIENCE_S)[0].metadata
    with Reader(broker, name) as reader:
        assert reader.read(1) == [300]


def test_the_children_of_a_split_get_starts_although_the_parent_has_none(broker: Broker) -> None:
    ovens = Ovens(broker, "VGROUPS 1")
    name = ovens.name
    ovens.write(broker, [300])
    with Reader(broker, name, auto_offset_reset="latest") as reader:
        await_shares([reader], 1)
        [vgroup] = broker.show(f"SHOW {name}.VGROUPS")
        broker.sql(f"SPLIT VGROUP {vgroup['vgroup_id']}")
        shown = f"SHOW SUBSCRIPTIONS LIKE '{name}'"
        poll_until([reader], lambda: sum(bool(row["committed"]) for row in broker.show(shown)) == 2)
    ovens.write(broker, range(301, 341))
    with Reader(broker, name, auto_offset_reset="latest") as reader:
        assert reader.read(40) == list(range(301, 341))


def test_a_new_group_with_latest_skips_old_messages_in_the_children_of_an_empty_parent(broker: Broker) -> None:
    ovens = Ovens(broker, "VGROUPS 1")
    ovens.write(broker, range(100, 140))
    [vgroup] = broker.show(f"SHOW {ovens.name}.VGROUPS")
    broker.sql(f"SPLIT VGROUP {vgroup['vgroup_id']}")
    ovens.write(broker, range(300, 340))
    with Reader(broker, ovens.name, auto_offset_reset="latest") as reader:
        await_shares([reader], 3)
        assert not committed(AdminClient(broker.librdkafka()), ovens.name)
