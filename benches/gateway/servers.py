"""Starts the measured servers on loopback, each in a temporary directory."""

import http.client
import json
import os
import re
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

TARGET = Path(os.environ["CARGO_TARGET_DIR"])
AUTHORIZATION = "Basic cm9vdDp0YW9zZGF0YQ=="
DATABASE = "bench"
# The database and the topic of `tidemark bench`.
BENCH_DATABASE = "tidemark_bench"
NOBODY = 65534


class Defaults:
    """Set by the command line. `None` leaves the choice to the server."""

    wal_level: int | None = None


@dataclass
class Server:
    pid: int
    http: str
    grpc: str = ""
    mqtt: str = ""
    kafka: str = ""
    # The libpq connection string.
    postgres: str = ""
    # Tidemark's data directory.
    data: Path = Path()
    # Of the databases that the benchmarks create in Tidemark.
    wal_level: int | None = field(default_factory=lambda: Defaults.wal_level)

    def client(self, name: str, *arguments: str | Path) -> list[str | Path]:
        """The command that connects psql or pgbench to this server."""
        return [*postgresql_program(postgresql_root(), name), *arguments, self.postgres]

    def psql(self, statement: str) -> str:
        return subprocess.check_output(self.client("psql", "-XAt", "-c", statement), text=True).strip()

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

    def answer(self, statement: str) -> Any:
        result = json.loads(self.post("/rest/sql", statement.encode()))
        if result["code"]:
            raise RuntimeError(f"{statement}: {result}")
        return result

    def sql(self, statement: str) -> Any:
        return self.answer(statement)["data"]

    def rows(self, statement: str) -> list[dict[str, Any]]:
        """Like `sql`, with the names of the columns."""
        result = self.answer(statement)
        return [
            {column[0]: cell for column, cell in zip(result["column_meta"], row, strict=True)} for row in result["data"]
        ]

    def create_database(self, name: str, options: str) -> None:
        level = f" WAL_LEVEL {self.wal_level}" if self.wal_level else ""
        self.sql(f"CREATE DATABASE {name} {options}{level}")

    def count(self, table: str) -> int:
        [[rows]] = self.sql(f"SELECT COUNT(*) FROM {table}")
        return int(rows)

    def metric(self, name: str) -> float:
        """The sum of its series."""
        values = re.findall(rf"^{name}(?:\{{.*\}})? (\S+)$", self.request("GET", "/metrics").decode(), re.MULTILINE)
        if not values:
            raise RuntimeError(f"there is no metric {name}")
        return sum(map(float, values))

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


def library_path(root: Path) -> str:
    libraries = ":".join(f"{root}/{folder}/{os.uname().machine}-linux-gnu" for folder in ("usr/lib", "lib"))
    return f"LD_LIBRARY_PATH={libraries}"


@cache
def postgresql_root() -> Path:
    return debian_root("postgresql", "^postgresql-[0-9]+$")


def postgresql_program(root: Path, name: str) -> list[str | Path]:
    return ["env", library_path(root), next(root.glob(f"usr/lib/postgresql/*/bin/{name}"))]


def connection_string(address: str, login: str) -> str:
    host, port = address.split(":")
    return f"host={host} port={port} sslmode=disable gssencmode=disable {login}"


@contextmanager
def tidemark(
    binary: Path,
    has_mqtt: bool = False,
    has_postgres: bool = False,
    has_kafka: bool = False,
    extra_flags: Sequence[str] = (),
    environment: Sequence[str] = (),
    wal_level: int | None = None,
) -> Iterator[Server]:
    """`environment` has further variables, as NAME=VALUE."""
    address, grpc, mqtt = free_address(), free_address(), free_address() if has_mqtt else "off"
    flags, postgres = ["--http", address, "--grpc", grpc, "--mqtt", mqtt, *extra_flags], free_address()
    if has_postgres:
        flags += ["--postgres", postgres]
    kafka = free_address() if has_kafka else ""
    if has_kafka:
        flags += ["--kafka", kafka]
    command: list[str | Path] = ["env", *environment, binary, "serve", *flags]
    with TemporaryDirectory() as data, running([*command, "--data-dir", data], address) as server:
        server.wal_level = wal_level or server.wal_level
        server.grpc, server.mqtt, server.kafka, server.data = grpc, mqtt, kafka, Path(data)
        if has_postgres:
            server.postgres = connection_string(postgres, f"user=root password=taosdata dbname={DATABASE}")
        server.create_database(DATABASE, "PRECISION 'ns'")
        yield server


def bench(binary: Path, server: Server, flags: str) -> Any:
    """Runs `tidemark bench`, and returns its report."""
    level = ["--wal-level", str(server.wal_level)] if server.wal_level else []
    command: list[str | Path] = [binary, "bench", *flags.split(), *level, "-h", server.grpc, "-o", "json"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise RuntimeError(f"tidemark bench {flags}: {done.stderr}")
    return json.loads(done.stdout)


@contextmanager
def postgresql(environment: Sequence[str] = ()) -> Iterator[Server]:
    """Syncs each commit, as by default, and has enough buffers to keep the benchmarks' tables in memory."""
    root, address = postgresql_root(), free_address()
    host, port = address.split(":")
    with TemporaryDirectory() as folder:
        data, user = Path(folder) / "data", NOBODY if os.geteuid() == 0 else None
        if user is not None:
            # PostgreSQL refuses to run as root, and another user may not be able to enter the target directory.
            copy = Path(folder) / "root"
            # Hard links are much faster, but work only within one file system.
            if subprocess.run(["cp", "-alT", root, copy], stderr=subprocess.DEVNULL, check=False).returncode:
                subprocess.run(["cp", "-aT", root, copy], check=True)
            os.chown(folder, user, user)
            root = copy
        options = ["-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync"]
        initdb: list[str | Path] = [*postgresql_program(root, "initdb"), "-D", data, *options]
        subprocess.run(initdb, user=user, group=user, cwd=folder, stdout=subprocess.DEVNULL, check=True)
        with (data / "postgresql.conf").open("a") as config:
            config.write(f"""
                listen_addresses = '{host}'
                port = {port}
                unix_socket_directories = ''
                max_connections = 200
                shared_buffers = 1GB
                max_wal_size = 4GB
                dynamic_shared_memory_type = mmap
                jit = off
                timezone = 'UTC'
            """)
        command: list[str | Path] = ["env", *environment, *postgresql_program(root, "postgres"), "-D", data]
        with subprocess.Popen(command, user=user, group=user, cwd=folder, stderr=subprocess.DEVNULL) as process:
            try:
                login = connection_string(address, "user=postgres dbname=postgres")
                server = Server(process.pid, http="", postgres=login)
                while subprocess.run(server.client("pg_isready", "-q", "-d"), check=False).returncode:
                    if process.poll() is not None:
                        raise RuntimeError(f"exited with {process.returncode}: {command}")
                    time.sleep(0.05)
                yield server
            finally:
                # An immediate shutdown. A kill would leave its other processes running.
                process.send_signal(signal.SIGQUIT)


@contextmanager
def victoria_metrics() -> Iterator[Server]:
    program, address = debian_program("victoria-metrics", "victoria-metrics"), free_address()
    with (
        TemporaryDirectory() as data,
        running([program, f"-storageDataPath={data}", f"-httpListenAddr={address}"], address) as server,
    ):
        yield server


@contextmanager
def influxdb(data_settings: str = "") -> Iterator[Server]:
    """`data_settings` are further lines of the section `[data]`."""
    program, address = debian_program("influxdb", "influxd"), free_address()
    with TemporaryDirectory() as data:
        config = Path(data) / "influxdb.conf"
        config.write_text(f"""
            reporting-disabled = true
            reporting-enabled = false
            bind-address = "127.0.0.1:0"
            [meta]
            dir = "{data}/meta"
            [data]
            dir = "{data}/data"
            wal-dir = "{data}/wal"
            query-log-enabled = false
            {data_settings}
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
        command: list[str | Path] = ["env", library_path(root), root / "usr/sbin/mosquitto", "-c", config]
        with running(command, address, is_listening) as server:
            yield Server(server.pid, http="", mqtt=address)
