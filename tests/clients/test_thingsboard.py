"""ThingsBoard's Python SDK with its default settings, as a device and as a gateway.

With `ingest = "queue"`, the root chain also saves the events of connections as `active`. For telemetry with the key
`ask`, it calls the device and saves the outcome as `answer`. It answers a device's call with twice its parameter.
"""

import os
import time
from collections.abc import Callable, Iterator
from queue import Queue
from typing import Any

import pytest
import requests
from tb_device_mqtt import TBDeviceMqttClient, TBPublishInfo
from tb_gateway_mqtt import TBGatewayMqttClient

from own_server import eventually

LISTENERS = os.environ["TIDEMARK_TEST_MQTT"].split(",")
HAS_CHAIN = os.environ["TIDEMARK_TEST_INGEST"] == "queue"
T0 = 1_767_225_600_000

Sql = Callable[[str], list[list[Any]]]


class Site:
    """A database, and the clients that write to it through one listener."""

    def __init__(self, http: str, sql: Sql, database: str, listener: str) -> None:
        self.http, self.sql, self.db, self.listener = http, sql, database, listener
        self.clients: list[TBDeviceMqttClient] = []

    def connect(self, kind: type, name: str, options: str = "") -> Any:
        self.sql(f"CREATE MQTT DEVICE '{name}' TOKEN '{name}-token' INTO {self.db}.things {options}")
        host, port = self.listener.split(":")
        client = kind(host, int(port), f"{name}-token")
        self.clients.append(client)
        client.connect()
        eventually(lambda: client.rate_limits_received)
        return client

    def expect(self, statement: str, rows: list[list[Any]]) -> None:
        """A chain saves after the acknowledgement, so the table may still be missing."""
        deadline = time.monotonic() + 50
        while True:
            url = f"http://{self.http}/rest/sql/{self.db}"
            result = requests.post(url, statement.encode(), auth=("root", "taosdata")).json()
            if result.get("data") == rows:
                return
            assert HAS_CHAIN and time.monotonic() < deadline, f"{statement}: {result}"
            time.sleep(0.05)

    def rejected(self) -> list[list[str]]:
        return [row[7:9] for row in self.sql(f"SHOW REJECTED VALUES FROM {self.db}")]


@pytest.fixture(params=LISTENERS)
def site(request: pytest.FixtureRequest, http: str, sql: Sql, new_database: Callable[[str], str]) -> Iterator[Site]:
    site = Site(http, sql, new_database("VGROUPS 1"), request.param)
    yield site
    for client in site.clients:
        client.disconnect()
        client.stop()
    sql(f"DROP DATABASE {site.db}")


def sent(info: TBPublishInfo) -> None:
    assert info.get() == TBPublishInfo.TB_ERR_SUCCESS
    eventually(lambda: all(part.is_published() for part in info.message_info))


def test_device(site: Site) -> None:
    device = site.connect(TBDeviceMqttClient, "pump")
    assert device.max_payload_size == 419_430
    sent(device.send_attributes({"battery": "AA"}))
    sent(device.send_telemetry({"ts": T0, "values": {"battery": 80}, "metadata": {"receivedTs": T0}}))
    sent(device.send_telemetry({"ts": T0 + 1, "battery": 79}))
    site.expect(
        "SELECT CAST(ts AS BIGINT), `battery::field`, battery FROM things WHERE `battery::field` > 0 ORDER BY ts",
        [[T0, 80, "AA"], [T0 + 1, 79, "AA"]],
    )

    received: Queue[Any] = Queue()
    device.subscribe_to_all_attributes(lambda content, _: received.put(content))
    site.sql(f"ALTER STABLE {site.db}.things ADD TAG shared_mode NCHAR(8)")
    site.sql(f"ALTER TABLE {site.db}.pump SET TAG shared_mode = 'eco'")
    assert received.get(timeout=50) == {"mode": "eco"}
    device.request_attributes(["battery"], ["mode"], lambda content, _: received.put(content))
    assert received.get(timeout=50) == {"client": {"battery": "AA"}, "shared": {"mode": "eco"}}
    site.sql(f"ALTER TABLE {site.db}.pump SET TAG shared_mode = NULL")
    assert received.get(timeout=50) == {"deleted": ["mode"]}

    if HAS_CHAIN:
        device.send_rpc_call("double", 21, lambda _, content, __: received.put(content))
        assert received.get(timeout=50) == {"result": 42}
        device.set_server_side_rpc_request_handler(lambda id, call: device.send_rpc_reply(id, {"got": call["params"]}))
        sent(device.send_telemetry({"ask": 5}))
        site.expect("SELECT answer FROM pump WHERE answer IS NOT NULL", [['{"got":5}']])

    sent(device.claim("key"))
    eventually(lambda: site.rejected() == [["v1/devices/me/claim", ""]])

    # The SDK hides the refusal of a device that is no gateway, so the rejected log has to tell.
    plain = site.connect(TBGatewayMqttClient, "plain")

    def is_logged() -> bool:
        # A node whose catalog may be stale closes the connection instead, and the SDK then drops the message.
        plain.gw_send_telemetry("door", {"n": 1})
        return ["v1/gateway/telemetry", ""] in site.rejected()

    eventually(is_logged)


def test_gateway(site: Site) -> None:
    gateway = site.connect(TBGatewayMqttClient, "hall", "GATEWAY")
    gateway.gw_connect_device("Fan 1", "fans")
    gateway.gw_send_telemetry("Fan 1", [{"ts": T0, "values": {"rpm": 900}}, {"rpm": 901}])
    gateway.gw_send_attributes("Fan 1", {"fw": "v2", "size": 3})
    for n in range(20):
        gateway.gw_send_telemetry(f"door{n}", {"n": n})
    sent(gateway.send_telemetry({"n": 1_000}))
    site.expect(
        "SELECT tbname, rpm, fw, ss_gateway FROM fans WHERE rpm > 0 ORDER BY ts",
        [["Fan 1", 900, "v2", "hall"], ["Fan 1", 901, "v2", "hall"]],
    )
    site.expect("SELECT COUNT(n), SUM(n) FROM things", [[21, 1_190]])

    received: Queue[Any] = Queue()
    gateway.gw_subscribe_to_all_device_attributes("Fan 1", received.put)
    site.sql(f"ALTER STABLE {site.db}.fans ADD TAG shared_mode NCHAR(8)")
    site.sql(f"ALTER TABLE {site.db}.`Fan 1` SET TAG shared_mode = 'eco'")
    assert received.get(timeout=50) == {"device": "Fan 1", "data": {"mode": "eco"}}
    gateway.gw_request_shared_attributes("Fan 1", ["mode"], lambda content, _: received.put(content))
    assert received.get(timeout=50) == {"id": 1, "device": "Fan 1", "value": "eco"}
    gateway.gw_request_client_attributes("Fan 1", ["fw", "size"], lambda content, _: received.put(content))
    assert received.get(timeout=50) == {"id": 2, "device": "Fan 1", "values": {"fw": "v2", "size": 3}}

    if HAS_CHAIN:

        def reply(_: object, call: dict[str, Any]) -> None:
            gateway.gw_send_rpc_reply(call["device"], call["data"]["id"], {"got": call["data"]["params"]})

        gateway.gw_set_server_side_rpc_request_handler(reply)
        sent(gateway.gw_send_telemetry("Fan 1", {"ask": 5}))
        site.expect("SELECT answer FROM `Fan 1` WHERE answer IS NOT NULL", [['{"got":5}']])
        sent(gateway.gw_disconnect_device("Fan 1"))
        site.expect("SELECT active FROM `Fan 1` WHERE active IS NOT NULL ORDER BY ts", [[True], [False]])
        gateway.disconnect()
        site.expect("SELECT COUNT(*) FROM things WHERE active IS NOT NULL AND active = false", [[21]])
    assert site.rejected() == []
