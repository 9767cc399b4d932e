"""Starts the measured servers on loopback, each in a temporary directory."""

import http.client
import json
import os
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

TARGET = Path(os.environ["CARGO_TARGET_DIR"])
AUTHORIZATION = "Basic cm9vdDp0YW9zZGF0YQ=="
DATABASE = "bench"


@dataclass
class Server:
    pid: int
    http: str
    grpc: str = ""
    mqtt: str = ""

    def post(self, path: str, body: bytes = b"") -> bytes:
        return self.request("POST", path, body)

    def request(self, method: str, path: str, body: bytes | None = None) -> bytes:
        with closing(http.client.HTTPConnection(self.http)) as connection:
            connection.request(method, path, body, {"Authorization": AUTHORIZATION})
            response = connection.getresponse()
            text = response.read()
        if response.status >= 300:
            raise RuntimeError(f"{path}: {response.status} {text[:500]!r}")
        return text

    def sql(self, statement: str) -> Any:
        result = json.loads(self.post("/rest/sql", statement.encode()))
        if result["code"]:
            raise RuntimeError(f"{statement}: {result}")
        return result["data"]

    def memory_mib(self, field: str) -> float:
        status = Path(f"/proc/{self.pid}/status").read_text()
        return int(status.split(f"{field}:")[1].split()[0]) / 1024

    def cpu_seconds(self) -> float:
        """Reads the CPU clock of the process, whose id Linux derives from the pid. /proc has steps of 10 ms."""
        return time.clock_gettime(~self.pid << 3 | 2)

    def reset_peak_memory(self) -> None:
        Path(f"/proc/{self.pid}/clear_refs").write_text("5")


def is_ready(address: str) -> bool:
    with closing(http.client.HTTPConnection(address)) as connection:
        try:
            connection.request("GET", "/ping")
            return connection.getresponse().status < 500
        except ConnectionError:
            return False


def is_listening(address: str) -> bool:
    host, port = address.split(":")
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) == 0


@contextmanager
def running(command: list[str | Path], address: str, is_up: Callable[[str], bool] = is_ready) -> Iterator[Server]:
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            while not is_up(address):
                if process.poll() is not None:
                    raise RuntimeError(f"exited with {process.returncode}: {command}")
                time.sleep(0.05)
            yield Server(process.pid, address)
        finally:
            process.kill()


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


def debian_root(*packages: str) -> Path:
    fetch = Path(__file__).parents[2] / "tests/clients/fetch"
    return Path(subprocess.check_output([fetch, TARGET / "clients", "debian", *packages], text=True).strip())


def debian_program(package: str, name: str) -> Path:
    return debian_root(package) / "usr/bin" / name


@contextmanager
def tidemark(binary: Path, has_mqtt: bool = False) -> Iterator[Server]:
    address, grpc, mqtt = free_address(), free_address(), free_address() if has_mqtt else "off"
    with (
        TemporaryDirectory() as data,
        running(
            [binary, "serve", "--data-dir", data, "--http", address, "--grpc", grpc, "--mqtt", mqtt], address
        ) as server,
    ):
        server.grpc, server.mqtt = grpc, mqtt
        server.sql(f"CREATE DATABASE {DATABASE} PRECISION 'ns'")
        yield server


@contextmanager
def victoria_metrics() -> Iterator[Server]:
    program, address = debian_program("victoria-metrics", "victoria-metrics"), free_address()
    with (
        TemporaryDirectory() as data,
        running([program, f"-storageDataPath={data}", f"-httpListenAddr={address}"], address) as server,
    ):
        yield server


@contextmanager
def influxdb() -> Iterator[Server]:
    program, address = debian_program("influxdb", "influxd"), free_address()
    with TemporaryDirectory() as data:
        config = Path(data) / "influxdb.conf"
        config.write_text(f"""
            reporting-disabled = true
            bind-address = "127.0.0.1:0"
            [meta]
            dir = "{data}/meta"
            [data]
            dir = "{data}/data"
            wal-dir = "{data}/wal"
            [monitor]
            store-enabled = false
            [http]
            bind-address = "{address}"
            log-enabled = false
        """)
        with running([program, "-config", config], address) as server:
            server.post(f"/query?q=CREATE+DATABASE+{DATABASE}")
            yield server


@contextmanager
def mosquitto(window: int, is_persistent: bool) -> Iterator[Server]:
    """`window` is the most unacknowledged messages of a subscriber. Any number may be queued behind them."""
    root, address = debian_root("mosquitto", "mosquitto-clients"), free_address()
    libraries = ":".join(f"{root}/{folder}/{os.uname().machine}-linux-gnu" for folder in ("usr/lib", "lib"))
    host, port = address.split(":")
    with TemporaryDirectory() as data:
        config = Path(data) / "mosquitto.conf"
        # `user` keeps a broker that root starts from changing to an account that cannot write its files.
        config.write_text(f"""user root
listener {port} {host}
allow_anonymous true
log_type error
max_queued_messages 0
max_inflight_messages {window}
persistence {str(is_persistent).lower()}
persistence_location {data}/
""")
        command: list[str | Path] = ["env", f"LD_LIBRARY_PATH={libraries}", root / "usr/sbin/mosquitto", "-c", config]
        with running(command, address, is_listening) as server:
            yield Server(server.pid, http="", mqtt=address)
