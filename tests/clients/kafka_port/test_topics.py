"""Mappings as empty partitions, shared names, hidden markers, and the requests of admin clients."""

import contextlib
import json
import struct
from typing import Any

import confluent_kafka
import kafka
import pytest
from confluent_kafka import ConsumerGroupState, KafkaError, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec
from kafka.record import MemoryRecords

from kafka_port.broker import PATIENCE_S, Broker, eventually
from kafka_port.consumers import read
from kafka_port.ovens import Ovens
from kafka_port.producers import confluent
from kafka_port.test_groups import Reader, committed, poll_until, refused
from kafka_port.test_produce import RawProducer, new_mapping

PASSWORD = "Secret-123"


def partition_count(broker: Broker, name: str) -> int:
    admin = AdminClient(broker.librdkafka())
    return len(admin.list_topics(timeout=PATIENCE_S).topics[name].partitions)


def offset_for(admin: AdminClient, topic: str, spec: OffsetSpec) -> Any:
    [found] = admin.list_offsets({TopicPartition(topic, 0): spec}).values()
    return found.result()


class RawConsumer(RawProducer):
    """Fetches the partition 0 as segmentio/kafka-go does."""

    def fetch(self, offset: int, wait_ms: int = 0) -> tuple[int, list[Any]]:
        """The error code and the batches."""
        head = struct.pack(">iiiibiii", -1, wait_ms, 1, 1 << 20, 0, 0, -1, 1)
        self._request(1, 10, head + self.topic + struct.pack(">iiiqqii", 1, 0, -1, offset, 0, 1 << 20, 0))
        partition = next(self.responses)[22 + len(self.topic) :]
        return struct.unpack_from(">h", partition, 4)[0], list(MemoryRecords(partition[38:]))


def test_a_pattern_that_also_matches_a_mapping_gets_the_topics_rows(broker: Broker) -> None:
    ovens = Ovens(broker, "VGROUPS 1")
    name, mapping = ovens.name, f"{ovens.name}_in"
    broker.sql(f"CREATE KAFKA MAPPING {mapping} INTO DATABASE {name} FORMAT LINE")
    ovens.write(broker, range(300, 310))
    with Reader(broker, f"^{name}(_in)?$", group_id=name) as reader:
        assert reader.read(10) == list(range(300, 310))
        assert len(reader.partitions()) == 2 and not reader.errors
        [stored] = reader.client.commit(offsets=[TopicPartition(mapping, 0, 0)], asynchronous=False)
        [found] = reader.client.committed([TopicPartition(mapping, 0)], PATIENCE_S)
        assert (stored.error, found.error, found.offset) == (None, None, 0)

    admin = AdminClient(broker.librdkafka())
    assert [offset_for(admin, mapping, spec).offset for spec in [OffsetSpec.earliest(), OffsetSpec.latest()]] == [0, 0]
    consumer = RawConsumer(broker, mapping)
    assert consumer.fetch(0) == (0, [])
    assert consumer.fetch(5) == (KafkaError.UNKNOWN_TOPIC_OR_PART, [])


def test_the_leader_topic_of_faust_exists_and_is_assigned(broker: Broker) -> None:
    name = Ovens(broker, "VGROUPS 1").name
    leader, admin = f"{name}-__assignor-__leader", AdminClient(broker.librdkafka())
    with refused(KafkaError.TOPIC_ALREADY_EXISTS):
        admin.create_topics([NewTopic(leader, 1, 1)])[leader].result()
    with Reader(broker, leader) as reader:
        poll_until([reader], lambda: reader.partitions() == [0])
        assert not reader.errors
    assert confluent(broker.librdkafka(), leader, "a", [b"{}"]) == ["TOPIC_EXCEPTION"]


def test_a_producer_and_a_consumer_use_one_name(broker: Broker) -> None:
    def produce(numbers: range) -> None:
        """One batch for each record, so that each partition has several with the same sequence numbers."""
        producer = confluent_kafka.Producer(broker.librdkafka(enable_idempotence=True, batch_num_messages=1))
        errors: list[Any] = []
        for v in numbers:
            producer.produce(
                name,
                json.dumps({"v": v}),
                f"k{v % 8}",
                headers={"site": "north"},
                on_delivery=lambda error, _: errors.append(error),
            )
        assert producer.flush(PATIENCE_S) == 0 and errors == [None] * len(numbers)

    name = new_mapping(broker)
    produce(range(8))
    broker.sql(f"CREATE TOPIC {name} AS SELECT tbname, CAST(v AS INT) AS v FROM {name}.m")
    assert partition_count(broker, name) == 2
    produce(range(8, 48))
    messages = read("confluent-kafka", broker, name, name, 48)
    for key in range(8):
        assert [m.value["v"] for m in messages if m.key == f"t_k{key}"] == list(range(key, 48, 8))

    broker.sql(f"DROP TOPIC FORCE {name}")
    assert partition_count(broker, name) == 1
    produce(range(48, 56))
    assert broker.sql(f"SELECT COUNT(*) FROM {name}.m") == [[56]]


def test_a_member_with_latest_skips_nothing_when_a_mapping_becomes_a_topic(broker: Broker) -> None:
    ovens = Ovens(broker)
    name = f"{ovens.name}_both"
    broker.sql(f"CREATE KAFKA MAPPING {name} INTO DATABASE {ovens.name} FORMAT LINE")
    with Reader(broker, name, auto_offset_reset="latest", topic_metadata_refresh_interval_ms=500) as reader:
        poll_until([reader], lambda: reader.partitions() == [0])
        broker.sql(f"CREATE TOPIC {name} AS SELECT ts, tbname, celsius FROM {ovens.name}.ovens")
        ovens.write(broker, range(16))
        poll_until([reader], lambda: set(reader.values) == set(range(16)))


def test_each_privilege_gives_only_its_side_of_a_shared_name(broker: Broker) -> None:
    ovens = Ovens(broker)
    name = ovens.name
    broker.sql(f"CREATE KAFKA MAPPING {name} INTO DATABASE {name} FORMAT LINE")
    ovens.write(broker, range(300, 310))
    for user, privilege in [("w", f"WRITE ON {name}.*"), ("s", f"SUBSCRIBE ON {name}")]:
        broker.sql(f"CREATE USER {name}{user} PASS '{PASSWORD}'")
        broker.sql(f"GRANT {privilege} TO {name}{user}")
    writer, subscriber = (broker.login(name + user, PASSWORD) for user in "ws")
    assert [partition_count(user, name) for user in [writer, subscriber]] == [1, 2]

    line = [b"lines v=1"]
    assert confluent(writer.librdkafka(), name, "a", line) == [None]
    assert confluent(subscriber.librdkafka(), name, "a", line) == ["TOPIC_AUTHORIZATION_FAILED"]
    for offset in [0, 1]:
        assert RawConsumer(writer, name).fetch(offset) == (KafkaError.TOPIC_AUTHORIZATION_FAILED, [])
    with refused(KafkaError.TOPIC_AUTHORIZATION_FAILED):
        offset_for(AdminClient(writer.librdkafka()), name, OffsetSpec.latest())

    broker.sql(f"DROP KAFKA MAPPING {name}")
    assert len(read("confluent-kafka", subscriber, name, name, 10)) == 10


def test_kafka_go_passes_hidden_rows_without_a_marker_that_it_would_deliver(broker: Broker) -> None:
    ovens = Ovens(broker, "VGROUPS 1")
    ovens.write(broker, [300])
    ovens.write(broker, range(5))
    consumer = RawConsumer(broker, ovens.name)
    assert [record.offset for batch in eventually(lambda: consumer.fetch(0)[1]) for record in batch] == [0]
    [batch] = eventually(lambda: consumer.fetch(1)[1])
    assert ([record.offset for record in batch], batch.next_offset) == ([0], 6)


def test_the_largest_timestamp_is_that_of_the_last_write(broker: Broker) -> None:
    ovens, admin = Ovens(broker, "VGROUPS 1"), AdminClient(broker.librdkafka())
    assert offset_for(admin, ovens.name, OffsetSpec.max_timestamp()).offset == -1
    for first in [300, 310]:
        ovens.write(broker, range(first, first + 10))
    newest = max(read("confluent-kafka", broker, ovens.name, ovens.name, 20), key=lambda m: m.timestamp_ms)
    found = offset_for(admin, ovens.name, OffsetSpec.max_timestamp())
    assert (found.offset, found.timestamp) == (newest.offset, newest.timestamp_ms)


def test_groups_are_filtered_by_state_and_their_offsets_are_deleted(broker: Broker) -> None:
    def states() -> list[ConsumerGroupState]:
        wanted = [ConsumerGroupState.STABLE, ConsumerGroupState.EMPTY]
        listed = [admin.list_consumer_groups(states={state}).result().valid for state in wanted]
        return [group.state for groups in listed for group in groups if group.group_id == name]

    def delete(group: str, partition: int) -> type:
        [outcome] = deleter.delete_group_offsets(group, [kafka.TopicPartition(name, partition)]).values()
        return outcome

    ovens, admin = Ovens(broker), AdminClient(broker.librdkafka())
    name = ovens.name
    ovens.write(broker, range(300, 316))
    with contextlib.closing(kafka.KafkaAdminClient(**broker.python())) as deleter:
        with Reader(broker, name) as reader:
            reader.read(16)
            assert states() == [ConsumerGroupState.STABLE]
            assert delete(name, 0) is kafka.errors.GroupSubscribedToTopicError
        eventually(lambda: states() == [ConsumerGroupState.EMPTY])
        assert sorted(committed(admin, name)) == [(name, 0), (name, 1)]

        assert delete(name, 2) is kafka.errors.UnknownTopicOrPartitionError
        assert delete(name, 0) is kafka.errors.NoError
        assert list(committed(admin, name)) == [(name, 1)]
        assert delete(name, 1) is kafka.errors.NoError
        assert not [row for row in broker.show("SHOW SUBSCRIPTIONS") if row["consumer_group"] == name]
        with pytest.raises(kafka.errors.GroupIdNotFoundError):
            delete(f"{name}_missing", 0)


def test_a_producer_that_names_its_old_id_gets_a_new_one(broker: Broker) -> None:
    producer = RawProducer(broker, "")
    producer._request(22, 3, b"\0\0" + struct.pack(">iqh", 0, 7, 0) + b"\0")
    _, _, _, error, producer_id, epoch, tags = struct.unpack(">ibihqhb", next(producer.responses))
    assert (error, epoch, tags) == (0, 0, 0) and producer_id >= 0


@pytest.mark.parametrize("version", [(2, 5, 0), (3, 0)])
def test_kafka_python_still_negotiates_with_a_newer_api_version(broker: Broker, version: tuple[int, ...]) -> None:
    name = Ovens(broker).name
    with contextlib.closing(kafka.KafkaConsumer(**broker.python(api_version=version))) as consumer:
        assert consumer.partitions_for_topic(name) == {0, 1}
