"""Every client with its default settings, and Tidemark's own Kafka sink and source."""

import contextlib
import json
import select
import shutil
import signal
import time
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

import confluent_kafka
import kafka
import pytest

import processes
from kafka_port.broker import Broker, Failed, eventually, together
from kafka_port.consumers import CLIENTS, Member, list_topics, read
from kafka_port.nodes import Node
from kafka_port.ovens import START_MS, TABLES, Ovens, celsius


def test_the_example_of_the_manual(broker: Broker) -> None:
    def sql(statements: str) -> None:
        processes.run("sql", "-h", broker.grpc, "-s", statements)

    def prints_a_new_reading() -> bool:
        sql("INSERT INTO lab.oven1 USING lab.ovens TAGS (1) VALUES (now, 180) (now + 1a, 230)")
        return bool(select.select([kcat.stdout], [], [], 0.5)[0])

    sql("CREATE DATABASE lab; CREATE STABLE lab.ovens (ts TIMESTAMP, celsius INT) TAGS (line INT)")
    sql("CREATE TOPIC too_hot AS SELECT ts, tbname, celsius FROM lab.ovens WHERE celsius > 200")
    # On a pipe, kcat prints at once only with -u.
    with broker.start_kcat("-u", "-G", "alerts", "too_hot") as kcat:
        try:
            eventually(prints_a_new_reading)
            assert kcat.stdout
            row = json.loads(kcat.stdout.readline())
            members = broker.show("SHOW CONSUMERS")
        finally:
            kcat.kill()
    assert list(row) == ["ts", "tbname", "celsius"] and (row["tbname"], row["celsius"]) == ("oven1", 230)
    assert [member["client_id"] for member in members if member["consumer_group"] == "alerts"] == ["rdkafka"]


def test_each_client_reads_a_filtered_topic_in_a_group(broker: Broker, tls_broker: Broker) -> None:
    together(partial(read_in_groups, broker), partial(read_in_groups, tls_broker))


def read_in_groups(broker: Broker) -> None:
    ovens, began_ms = Ovens(broker), time.time() * 1000
    # The default start is the end, so no client may get these.
    ovens.write(broker, range(201, 300))
    probes, hot = range(300, 300 + TABLES), range(1000, 3000)

    def all_have_started() -> bool:
        ovens.write(broker, probes)
        time.sleep(0.2)
        return all(member.check() or set(celsius(member.messages)) >= set(probes) for member in members)

    with contextlib.ExitStack() as stack:
        members = [stack.enter_context(Member(c, broker, ovens.name, c, patient=True)) for c in CLIENTS]
        eventually(all_have_started)
        ovens.write(broker, [*range(100), *hot[:1000]])
        ovens.write(broker, hot[1000:])
        for member in members:
            member.wait(lambda messages: set(celsius(messages)) >= set(hot))
        for member in members:
            member.stop()

    seen = [sorted(m for m in member.messages if m.value["celsius"] not in probes) for member in members]
    assert all(messages == seen[0] for messages in seen), "the clients agree on offsets, keys, values and times"
    assert sorted(celsius(seen[0])) == list(hot)
    for message in seen[0]:
        c = message.value["celsius"]
        ts = datetime.fromtimestamp((START_MS + c) // 1000, UTC).strftime(f"%Y-%m-%dT%H:%M:%S.{c % 1000:03}Z")
        assert message.value == {"ts": ts, "tbname": f"oven{c % TABLES}", "celsius": c}
        assert message.key == message.value["tbname"] and began_ms <= message.timestamp_ms <= time.time() * 1000
    for member in members:
        for table in range(TABLES):
            own = [c for c in celsius(member.messages) if c in hot and c % TABLES == table]
            assert own == sorted(own), member.client

    # Each client has committed when it closed.
    ovens.write(broker, range(5000, 5010))
    lags = "SELECT consumer_group, SUM(lag_rows) FROM information_schema.ins_subscriptions"
    assert dict(broker.sql(f"{lags} WHERE topic_name = '{ovens.name}' GROUP BY consumer_group")) == dict.fromkeys(
        CLIENTS, 10
    )


def test_each_client_lists_the_topics_only_with_the_right_password(
    broker: Broker, tls_broker: Broker, caplog: pytest.LogCaptureFixture
) -> None:
    def kafka_python_is_refused(broker: Broker) -> bool:
        """It only logs a refusal, and tries again until its timeout."""
        with pytest.raises(kafka.errors.KafkaTimeoutError):
            kafka.KafkaConsumer(**broker.python(bootstrap_timeout_ms=5000))
        return any(r.name.startswith("kafka.") and "SaslAuthenticationFailed" in r.getMessage() for r in caplog.records)

    def check(client: str, broker: Broker, topic: str) -> None:
        assert topic in list_topics(client, broker), client
        stranger = broker.login("root", "wrong")
        if client == "kafka-python":
            eventually(partial(kafka_python_is_refused, stranger))
            return
        with pytest.raises(Exception, match="(?i)authenticat|unable to bootstrap"):
            list_topics(client, stranger)

    topics = {port: Ovens(port).name for port in [broker, tls_broker]}
    together(*(partial(check, client, port, topic) for client in CLIENTS for port, topic in topics.items()))


def test_consumers_that_survive_two_power_losses_get_every_later_row(node: Node, tmp_path: Path) -> None:
    broker, vnode, kept = node.broker, node.data_dir / "vnode/2", tmp_path / "kept"
    ovens = Ovens(broker, "VGROUPS 1")
    # Without a reset policy, an offset that the server does not accept is an error.
    first = confluent_kafka.Consumer(
        broker.librdkafka(
            group_id="g", enable_auto_commit=False, auto_offset_reset="error", reconnect_backoff_max_ms=200
        )
    )
    first.assign([confluent_kafka.TopicPartition(ovens.name, 0, 0)])
    second = kafka.KafkaConsumer(**broker.python(auto_offset_reset="none", reconnect_backoff_max_ms=200))
    second.assign([kafka.TopicPartition(ovens.name, 0)])
    second.seek(kafka.TopicPartition(ovens.name, 0), 0)
    got: list[list[tuple[int, int]]] = [[], []]

    def write_and_read(readings: range) -> None:
        def both_have_them() -> bool:
            for message in first.consume(100, 0.05):
                assert not message.error(), message.error()
                got[0].append((message.offset(), json.loads(message.value())["celsius"]))
            got[1] += [(r.offset, json.loads(r.value)["celsius"]) for rs in second.poll(50).values() for r in rs]
            return all({c for _, c in own} >= set(readings) for own in got)

        ovens.write(broker, readings)
        eventually(both_have_them)

    with contextlib.closing(first), contextlib.closing(second):
        write_and_read(range(300, 310))
        for lost in [range(400, 420), range(500, 530)]:
            node.process.send_signal(signal.SIGSTOP)
            shutil.copytree(vnode, kept)
            node.process.send_signal(signal.SIGCONT)
            write_and_read(lost)
            node.stop()
            shutil.rmtree(vnode)
            kept.rename(vnode)
            node.start()
        write_and_read(range(600, 640))
    assert broker.sql(f"SELECT COUNT(*) FROM {ovens.name}.ovens") == [[50]]
    offsets = [offset for offset, _ in got[0]]
    assert got[0] == got[1] and len(offsets) == 100 and offsets == sorted(set(offsets))

    # Every client reads across both jumps of the offsets.
    stored = [(offset, c) for offset, c in got[0] if not 400 <= c < 600]
    for messages in together(*(partial(read, client, broker, ovens.name, client, 50) for client in CLIENTS)):
        assert [(m.offset, m.value["celsius"]) for m in messages] == stored


def test_the_own_sink_and_source_use_the_port(broker: Broker) -> None:
    ovens, copies = Ovens(broker), broker.new_database()
    keys = {name: value for name, value in broker.librdkafka().items() if name != "bootstrap.servers"}
    login = ", ".join(f"'otherProperties.{name}' = '{value}'" for name, value in keys.items())
    login += f", 'bootstrapServers' = '{broker.bootstrap}'"

    def into(stable: str) -> str:
        columns = "COLUMNS (celsius = '$[celsius]', ts = '$[ts]')"
        return f"INTO {copies}.{stable} TABLE '{stable}_${{key}}' TAGS (oven = '${{key}}') {columns}"

    def copied(stable: str) -> list[list[object]]:
        with contextlib.suppress(Failed):
            return broker.sql(f"SELECT oven, CAST(ts AS BIGINT), celsius FROM {copies}.{stable} ORDER BY ts")
        return []

    broker.sql(f"CREATE KAFKA MAPPING {copies} {into('pushed')}")
    broker.sql(
        f"CREATE INTEGRATION push TYPE KAFKA FROM TOPIC {ovens.name} CHECK "
        f"WITH ({login}, 'topic' = '{copies}', 'key' = '${{table}}', 'sendOnlyMsgPayload' = true)"
    )
    broker.sql(f"CREATE SOURCE pull TYPE KAFKA CHECK WITH ({login}, 'topics' = '{ovens.name}') {into('pulled')}")
    ovens.write(broker, range(100, 700))
    # The topic ends on hidden rows, which the source must not count as lag.
    ovens.write(broker, range(TABLES))
    expected = [[f"oven{c % TABLES}", START_MS + c, c] for c in range(201, 700)]
    eventually(lambda: copied("pushed") == expected and copied("pulled") == expected)
    eventually(lambda: broker.show("SHOW SOURCES")[0]["lag_records"] == 0)
    assert broker.show("SHOW INTEGRATIONS")[0]["errors"] == 0
