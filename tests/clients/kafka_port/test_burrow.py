"""Debian's Burrow, which is built on Sarama. Part of the extended suite."""

import contextlib
import os
import subprocess
from pathlib import Path

import requests

from kafka_port.broker import PATIENCE_S, Broker, eventually
from kafka_port.ovens import Ovens
from reserved_port import address, reserved_port

# Burrow needs ZooKeeper only for notifications, so nothing listens at that address.
CONFIG = """
[zookeeper]
servers = ["{zookeeper}"]
root-path = "/"
[httpserver.api]
address = "{api}"
[sasl.root]
username = "root"
password = "taosdata"
handshake-first = true
[client-profile.login]
kafka-version = "1.0.0"
sasl = "root"
[cluster.tidemark]
class-name = "kafka"
servers = ["{kafka}"]
client-profile = "login"
topic-refresh = 1
offset-refresh = 1
"""


def test_burrow_follows_the_end_offsets(broker: Broker, tmp_path: Path) -> None:
    def rows() -> int | None:
        with contextlib.suppress(requests.ConnectionError):
            reply = requests.get(f"http://{api}/v3/kafka/tidemark/topic/{ovens.name}", timeout=PATIENCE_S)
            return sum(reply.json().get("offsets", []))
        return None

    ovens = Ovens(broker)
    ovens.write(broker, range(1000))
    with reserved_port() as first, reserved_port() as second:
        api, zookeeper = address(first), address(second)
        (tmp_path / "burrow.toml").write_text(CONFIG.format(zookeeper=zookeeper, api=api, kafka=broker.bootstrap))
        program = Path(os.environ["TIDEMARK_TEST_BURROW"]) / "usr/bin/Burrow"
        command = ["setpriv", "--pdeathsig", "KILL", program, "--config-dir", tmp_path]
        with subprocess.Popen(command, cwd=tmp_path) as burrow:
            try:
                eventually(lambda: rows() == 1000)
                ovens.write(broker, range(1000, 1500))
                eventually(lambda: rows() == 1500)
            finally:
                burrow.kill()
