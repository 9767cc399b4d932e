"""paho-mqtt against the MQTT listeners, in both protocol versions."""

import contextlib
import json
from collections.abc import Callable, Iterator

import paho.mqtt.client as mqtt
import pytest
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

from mqtt_client import PATIENCE, Client, both_versions, dial

pytestmark = pytest.mark.parametrize("listener", ["mqtt", "mqtt-ws", "mqtt-wss"])


@pytest.fixture
def connect(listener: str) -> Iterator[Callable[..., Client]]:
    with contextlib.ExitStack() as clients:
        yield lambda version, **options: clients.enter_context(Client(version, listener, **options))


@both_versions
def test_every_qos_reaches_a_subscriber(connect, version):
    publisher, subscriber = connect(version), connect(version)
    assert subscriber.subscribe("qos/+", 2) == 2
    for qos in range(3):
        assert publisher.publish(f"qos/{qos}", bytes([qos, 0, 255]), qos) == 0
        message = subscriber.receive()
        assert (message.topic, message.payload, message.qos) == (f"qos/{qos}", bytes([qos, 0, 255]), qos)


@both_versions
def test_telemetry_of_every_qos_is_stored(connect, version, sql, new_database):
    database = new_database()
    token = f"token-of-{database}"
    sql(f"CREATE MQTT DEVICE 'd_{database}' TOKEN '{token}' INTO {database}.meters")
    device = connect(version, login=(token, None))
    for qos in range(3):
        payload = json.dumps({"ts": 1_700_000_000_000 + qos, "values": {"v": qos + 0.5}})
        assert device.publish("v1/devices/me/telemetry", payload, qos) == 0
    assert sql(f"SELECT v FROM {database}.meters ORDER BY ts") == [[0.5], [1.5], [2.5]]


@both_versions
def test_an_odd_value_does_not_make_a_client_with_default_settings_reconnect(version, listener, sql, new_database):
    database = new_database()
    sql(f"CREATE MQTT DEVICE 'd_{database}' TOKEN 'token-of-{database}' INTO {database}.meters")
    connacks = []
    device = dial(version, listener, (f"token-of-{database}", None))
    device.on_connect = lambda _client, _data, _flags, code, _properties: connacks.append(code)
    device.loop_start()
    try:
        readings = [{"n": n, "t": "error" if n == 1 else n} for n in range(42)]
        for sent in [device.publish("v1/devices/me/telemetry", json.dumps(reading), 1) for reading in readings]:
            sent.wait_for_publish(PATIENCE)
            assert sent.is_published()
    finally:
        device.disconnect()
        device.loop_stop()
    assert connacks == ["Success"]
    assert sql(f"SELECT COUNT(n), COUNT(t) FROM {database}.meters") == [[42, 41]]
    [rejected] = sql(f"SHOW REJECTED VALUES FROM {database}")
    assert {f"d_{database}", "v1/devices/me/telemetry", "t", "error"} <= set(rejected)


@both_versions
def test_a_wrong_password_is_refused(connect, version):
    assert connect(version, login=("root", "wrong")).connack == "Bad user name or password"


@both_versions
def test_a_retained_will_is_published_when_the_socket_is_cut(connect, version, listener):
    topic = f"will/{listener}/{int(version)}"
    subscriber = connect(version)
    subscriber.subscribe(topic, 1)
    connect(version, will=(topic, "gone", 1, True)).cut()
    assert subscriber.receive().payload == b"gone"
    late = connect(version)
    late.subscribe(topic, 1)
    message = late.receive()
    assert (message.payload, message.retain) == (b"gone", True)


def test_properties_reach_version_5_and_are_left_out_for_3_1_1(connect):
    new, old = connect(mqtt.MQTTv5), connect(mqtt.MQTTv311)
    for subscriber in (new, old):
        subscriber.subscribe("properties", 1)
    sent = Properties(PacketTypes.PUBLISH)
    sent.UserProperty = [("a", "1"), ("ü", ""), ("a", "2")]
    sent.ContentType = "text/plain"
    sent.ResponseTopic = "replies/1"
    sent.CorrelationData = b"\x00\xff"
    sent.PayloadFormatIndicator = 1
    assert connect(mqtt.MQTTv5).publish("properties", "text", properties=sent) == 0
    assert new.receive().properties.json() == sent.json()
    assert old.receive().payload == b"text"


@both_versions
def test_a_shared_subscription_reads_a_topic(connect, version, sql, new_database):
    database = new_database()
    sql(f"CREATE TABLE {database}.t (ts TIMESTAMP, v INT)")
    sql(f"CREATE TOPIC {database} AS SELECT v FROM {database}.t")
    sql(f"INSERT INTO {database}.t VALUES (1700000000000, 1) (1700000000001, 2)")
    member = connect(version)
    assert member.subscribe(f"$share/paho/{database}", 1) == 1
    messages = [member.receive() for _ in range(2)]
    assert [(m.topic, json.loads(m.payload)) for m in messages] == [(database, {"v": 1}), (database, {"v": 2})]
