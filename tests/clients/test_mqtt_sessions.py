"""paho-mqtt with persistent sessions, shared subscriptions and subscription identifiers."""

import select
from collections.abc import Callable
from typing import Any

import paho.mqtt.client as mqtt
import pytest
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

from mqtt_client import PATIENCE, Client, both_versions, dial

Sql = Callable[[str], list[list[Any]]]
DEVICE = ("token-of-paho", None)


@pytest.fixture(scope="module", autouse=True)
def device(sql: Sql) -> None:
    sql("CREATE DATABASE paho")
    sql(f"CREATE MQTT DEVICE 'paho' TOKEN '{DEVICE[0]}' INTO paho.meters")
    for right in ("PUBLISH", "SUBSCRIBE"):
        sql(f"GRANT MQTT {right} '#' TO DEVICE paho")


@pytest.fixture
def name(request: pytest.FixtureRequest) -> str:
    """The topic and the client id of one test."""
    return request.node.name


def leave_subscribed(version: int, name: str) -> None:
    with Client(version, "mqtt", DEVICE, session=name) as subscriber:
        assert not subscriber.is_session_present
        assert subscriber.subscribe(name, 1) == 1


@both_versions
def test_an_offline_subscriber_gets_its_messages_in_order(version: int, name: str) -> None:
    leave_subscribed(version, name)
    with Client(version, "mqtt", DEVICE) as publisher:
        publisher.publish_numbers(name, range(1000))
    with Client(version, "mqtt-ws", DEVICE, session=name) as subscriber:
        assert subscriber.is_session_present
        assert [int(subscriber.receive().payload) for _ in range(1000)] == list(range(1000))


@both_versions
def test_only_unacknowledged_messages_return_with_their_ids_and_dup(version: int, name: str) -> None:
    leave_subscribed(version, name)
    with Client(version, "mqtt", DEVICE) as publisher:
        publisher.publish_numbers(name, range(5))
        with Client(version, "mqtt", DEVICE, session=name, manual_ack=True) as subscriber:
            first = [subscriber.receive() for _ in range(5)]
            assert not any(message.dup for message in first)
            for message in (first[0], first[3]):
                subscriber.paho.ack(message.mid, message.qos)
        with Client(version, "mqtt", DEVICE, session=name, manual_ack=True) as subscriber:
            for sent in (first[1], first[2], first[4]):
                again = subscriber.receive()
                assert (again.payload, again.mid, again.dup) == (sent.payload, sent.mid, True)
                subscriber.paho.ack(again.mid, again.qos)
        with Client(version, "mqtt", DEVICE, session=name) as subscriber:
            publisher.publish(name, "new")
            assert subscriber.receive().payload == b"new"


@both_versions
def test_a_subscriber_that_keeps_reconnecting_misses_nothing(version: int, name: str) -> None:
    leave_subscribed(version, name)
    received = []
    with Client(version, "mqtt", DEVICE) as publisher:
        for turn in range(100):
            for number in range(turn * 5, turn * 5 + 5):
                publisher.paho.publish(name, number, 1)
            with Client(version, "mqtt", DEVICE, session=name) as subscriber:
                received.append(int(subscriber.receive().payload))
                while turn == 99 and 499 not in received:
                    received.append(int(subscriber.receive().payload))
                if turn % 2:
                    subscriber.cut()
            received.extend(int(message.payload) for message in subscriber.messages.queue)
    assert list(dict.fromkeys(received)) == list(range(500))


@both_versions
def test_a_resent_qos_2_publish_is_stored_and_delivered_once(version: int, name: str, sql: Sql) -> None:
    with Client(version, "mqtt", DEVICE) as subscriber:
        assert subscriber.subscribe(name, 2) == 2
        # Without its thread, the client reads only in `loop`. So it loses the connection before it reads PUBREC.
        publisher = dial(version, "mqtt", DEVICE, session=name)
        while not publisher.is_connected():
            assert publisher.loop() == mqtt.MQTT_ERR_SUCCESS
        sent = publisher.publish(name, "once", 2)
        assert select.select([publisher.socket()], [], [], PATIENCE)[0]
        log: list[str] = []
        publisher.on_log = lambda _client, _data, _level, line: log.append(line)
        publisher.reconnect()
        while not sent.is_published():
            assert publisher.loop() == mqtt.MQTT_ERR_SUCCESS
        publisher.disconnect()
        assert any(line.startswith("Sending PUBLISH (d1, q2") for line in log)
        subscriber.publish(name, "next", 2)
        assert [subscriber.receive().payload for _ in range(2)] == [b"once", b"next"]
    assert sql(f"SELECT COUNT(*) FROM _mqtt.messages WHERE topic = '{name}'") == [[2]]


@both_versions
def test_the_members_of_a_share_get_each_message_once(version: int, name: str) -> None:
    with Client(version, "mqtt", DEVICE) as first, Client(version, "mqtt-ws", DEVICE) as second:
        second.messages = first.messages
        for member in (first, second):
            assert member.subscribe(f"$share/workers/{name}/+", 1) == 1
        first.publish_numbers(f"{name}/jobs", range(50))
        assert sorted(int(first.receive().payload) for _ in range(50)) == list(range(50))


def test_a_queued_message_keeps_its_qos_and_subscription_identifiers(name: str) -> None:
    with Client(mqtt.MQTTv5, "mqtt", DEVICE, session=name) as subscriber:
        for identifier, topic in [(7, f"{name}/+"), (268_435_455, f"{name}/#")]:
            properties = Properties(PacketTypes.SUBSCRIBE)
            properties.SubscriptionIdentifier = identifier
            assert subscriber.subscribe(topic, 2, properties=properties) == 2
    with Client(mqtt.MQTTv311, "mqtt", DEVICE) as publisher:
        publisher.publish(f"{name}/a", "queued", 2)
    with Client(mqtt.MQTTv5, "mqtt", DEVICE, session=name) as subscriber:
        message = subscriber.receive()
        assert (message.qos, sorted(message.properties.SubscriptionIdentifier)) == (2, [7, 268_435_455])
