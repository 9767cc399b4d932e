"""What the Kafka and MQTT clients of the writers and the readers share."""

import logging
import time
from contextlib import contextmanager

from paho.mqtt.client import Client
from paho.mqtt.enums import CallbackAPIVersion, MQTTErrorCode

from nodes import PASSWORD, USER
from waiting import PATIENCE_S


def kafka_settings(node):
    return {
        "bootstrap.servers": node.addresses["kafka"],
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.username": USER,
        "sasl.password": PASSWORD,
        "reconnect.backoff.max.ms": 500,
        # Notices a split.
        "topic.metadata.refresh.interval.ms": 2000,
        # It would print every refused connection.
        "logger": logging.getLogger("librdkafka"),
    }


@contextmanager
def mqtt_connection(node, client_id, clean_session=True, on_message=None):
    """A client that has no thread, and does not reconnect. Its `user_data` has the flags of CONNACK."""
    client = Client(CallbackAPIVersion.VERSION2, client_id, clean_session=clean_session, reconnect_on_failure=False)
    client.username_pw_set(USER, PASSWORD)
    client.on_connect = lambda _client, _data, flags, *_: client.user_data_set(flags)
    client.on_message = on_message
    client.connect("127.0.0.1", node.port("mqtt"))
    try:
        mqtt_wait(client, client.is_connected)
        yield client
    finally:
        client.disconnect()


def mqtt_poll(client):
    result = client.loop(0.2)
    if result != MQTTErrorCode.MQTT_ERR_SUCCESS:
        raise ConnectionError(f"MQTT: {result!r}")


def mqtt_wait(client, condition):
    deadline = time.monotonic() + PATIENCE_S
    while not condition():
        assert time.monotonic() < deadline, "MQTT: no answer"
        mqtt_poll(client)
