"""paho-mqtt for the listeners of the test server."""

import os
import queue
import socket
from collections.abc import Iterable
from typing import Any

import paho.mqtt.client as mqtt
import pytest
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

PATIENCE = 60
ROOT = ("root", "taosdata")
Login = tuple[str, str | None]
both_versions = pytest.mark.parametrize("version", [mqtt.MQTTv311, mqtt.MQTTv5], ids=["3.1.1", "5"])


def dial(
    version: int, listener: str, login: Login, session: str = "", will: tuple[Any, ...] = (), **options: bool
) -> mqtt.Client:
    """Sends CONNECT to a listener, named as in the ready line. With `session` as its id, the client keeps a session."""
    paho = mqtt.Client(
        mqtt.CallbackAPIVersion.VERSION2,
        client_id=session,
        clean_session=None if version == mqtt.MQTTv5 else not session,
        protocol=version,
        transport="websockets" if listener.startswith("mqtt-ws") else "tcp",
        **options,
    )
    paho.username_pw_set(*login)
    if will:
        paho.will_set(*will)
    if listener in ("mqtts", "mqtt-wss"):
        paho.tls_set(os.environ["TIDEMARK_TEST_CA"])
    terms = {}
    if session and version == mqtt.MQTTv5:
        terms = {"clean_start": False, "properties": Properties(PacketTypes.CONNECT)}
        terms["properties"].SessionExpiryInterval = 3600
    host, port = os.environ[f"TIDEMARK_TEST_{listener.upper().replace('-', '_')}"].rsplit(":", 1)
    paho.connect(host, int(port), **terms)
    return paho


class Client:
    """A paho client whose calls wait for the server's answer. It takes the arguments of `dial`."""

    def __init__(self, version: int, listener: str, login: Login = ROOT, **options: Any) -> None:
        self.answers: queue.Queue[Any] = queue.Queue()
        self.messages: queue.Queue[mqtt.MQTTMessage] = queue.Queue()
        self.paho = dial(version, listener, login, reconnect_on_failure=False, **options)
        self.paho.on_connect = lambda _client, _data, flags, code, _properties: self.answers.put((flags, code))
        self.paho.on_subscribe = lambda _client, _data, _id, codes, _properties: self.answers.put(codes[0])
        self.paho.on_publish = lambda _client, _data, _id, code, _properties: self.answers.put(code)
        self.paho.on_message = lambda _client, _data, message: self.messages.put(message)
        self.paho.loop_start()
        flags, self.connack = self.answers.get(timeout=PATIENCE)
        self.is_session_present = flags.session_present

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.disconnect()

    def subscribe(self, topic: str, qos: int, **options: Any) -> int:
        self.paho.subscribe(topic, qos, **options)
        return self.answers.get(timeout=PATIENCE).value

    def publish(self, topic: str, payload: str | bytes, qos: int = 1, **options: Any) -> int:
        self.paho.publish(topic, payload, qos, **options)
        return self.answers.get(timeout=PATIENCE).value

    def publish_numbers(self, topic: str, numbers: Iterable[int]) -> None:
        """Does not wait between the messages."""
        sent = [self.paho.publish(topic, number, 1) for number in numbers]
        assert all(self.answers.get(timeout=PATIENCE) == "Success" for _ in sent)

    def receive(self) -> mqtt.MQTTMessage:
        return self.messages.get(timeout=PATIENCE)

    def disconnect(self) -> None:
        self.paho.disconnect()
        self.paho.loop_stop()

    def cut(self) -> None:
        """Ends the connection without DISCONNECT or a close frame."""
        with socket.fromfd(self.paho.socket().fileno(), socket.AF_INET, socket.SOCK_STREAM) as tcp:
            tcp.shutdown(socket.SHUT_RDWR)
        self.paho.loop_stop()
