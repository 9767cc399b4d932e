"""paho-mqtt against the MQTT listener, in both protocol versions."""

import json
import os
import queue
import socket

import paho.mqtt.client as mqtt
import pytest
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

PATIENCE = 60
both_versions = pytest.mark.parametrize("version", [mqtt.MQTTv311, mqtt.MQTTv5], ids=["3.1.1", "5"])


class Client:
    """A paho client whose calls wait for the server's answer."""

    def __init__(self, version, user, password, will):
        self.answers, self.messages = queue.Queue(), queue.Queue()
        self.paho = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, protocol=version, reconnect_on_failure=False)
        self.paho.username_pw_set(user, password)
        if will:
            self.paho.will_set(*will)
        self.paho.on_connect = lambda _client, _data, _flags, code, _properties: self.answers.put(code)
        self.paho.on_subscribe = lambda _client, _data, _id, codes, _properties: self.answers.put(codes[0])
        self.paho.on_publish = lambda _client, _data, _id, code, _properties: self.answers.put(code)
        self.paho.on_message = lambda _client, _data, message: self.messages.put(message)
        host, port = os.environ["TIDEMARK_TEST_MQTT"].rsplit(":", 1)
        self.paho.connect(host, int(port))
        self.paho.loop_start()
        self.connack = self.answers.get(timeout=PATIENCE)

    def subscribe(self, topic, qos):
        self.paho.subscribe(topic, qos)
        return self.answers.get(timeout=PATIENCE).value

    def publish(self, topic, payload, qos=1, **options):
        self.paho.publish(topic, payload, qos, **options)
        return self.answers.get(timeout=PATIENCE).value

    def receive(self):
        return self.messages.get(timeout=PATIENCE)


@pytest.fixture
def connect():
    clients = []

    def connect(version, user="root", password="taosdata", will=None):
        clients.append(Client(version, user, password, will))
        return clients[-1]

    yield connect
    for client in clients:
        client.paho.disconnect()
        client.paho.loop_stop()


@both_versions
def test_every_qos_reaches_a_subscriber_with_at_most_qos_1(connect, version):
    publisher, subscriber = connect(version), connect(version)
    assert subscriber.subscribe("qos/+", 2) == 1
    for qos in range(3):
        assert publisher.publish(f"qos/{qos}", bytes([qos, 0, 255]), qos) == 0
        message = subscriber.receive()
        assert (message.topic, message.payload, message.qos) == (f"qos/{qos}", bytes([qos, 0, 255]), min(qos, 1))


@both_versions
def test_telemetry_of_every_qos_is_stored(connect, version, sql, new_database):
    database = new_database()
    token = f"token-of-{database}"
    sql(f"CREATE MQTT DEVICE 'd_{database}' TOKEN '{token}' INTO {database}.meters")
    device = connect(version, token, None)
    for qos in range(3):
        payload = json.dumps({"ts": 1_700_000_000_000 + qos, "values": {"v": qos + 0.5}})
        assert device.publish("v1/devices/me/telemetry", payload, qos) == 0
    assert sql(f"SELECT v FROM {database}.meters ORDER BY ts") == [[0.5], [1.5], [2.5]]


@both_versions
def test_an_odd_value_does_not_make_a_client_with_default_settings_reconnect(version, sql, new_database):
    database = new_database()
    sql(f"CREATE MQTT DEVICE 'd_{database}' TOKEN 'token-of-{database}' INTO {database}.meters")
    connacks = []
    device = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, protocol=version)
    device.username_pw_set(f"token-of-{database}")
    device.on_connect = lambda _client, _data, _flags, code, _properties: connacks.append(code)
    host, port = os.environ["TIDEMARK_TEST_MQTT"].rsplit(":", 1)
    device.connect(host, int(port))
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
    assert connect(version, password="wrong").connack == "Bad user name or password"


@both_versions
def test_a_retained_will_is_published_when_the_socket_is_cut(connect, version):
    topic = f"will/{int(version)}"
    subscriber = connect(version)
    subscriber.subscribe(topic, 1)
    connect(version, will=(topic, "gone", 1, True)).paho.socket().shutdown(socket.SHUT_RDWR)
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
