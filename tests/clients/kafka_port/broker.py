"""A Kafka port, and the settings with which each client reaches it."""

import dataclasses
import itertools
import json
import os
import platform
import ssl
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, TypeVar

import requests

HOST = "127.0.0.1"
# Bounds a hang.
PATIENCE_S = 60

T = TypeVar("T")
_names = itertools.count()


class Failed(Exception):
    """A statement or a program failed. The argument is its message."""


@dataclasses.dataclass(frozen=True)
class Broker:
    # HOST:PORT of each Kafka listener, separated by commas.
    bootstrap: str
    http: str
    grpc: str
    # The authority of the server's certificate, if it has TLS.
    ca: Path | None = None
    user: str = "root"
    password: str = "taosdata"

    def login(self, user: str, password: str) -> "Broker":
        """The same port, with another login for Kafka clients."""
        return dataclasses.replace(self, user=user, password=password)

    def sql(self, statement: str) -> list[list[Any]]:
        """Runs a statement as root and returns its rows."""
        return self._run(statement)["data"]

    def show(self, statement: str) -> list[dict[str, Any]]:
        """As `sql`, with the values of each row by column name."""
        result = self._run(statement)
        return [{column[0]: row[i] for i, column in enumerate(result["column_meta"])} for row in result["data"]]

    def _run(self, statement: str) -> dict[str, Any]:
        url = f"{'https' if self.ca else 'http'}://{self.http}/rest/sql"
        options = {"auth": ("root", "taosdata"), "verify": self.ca and str(self.ca), "timeout": PATIENCE_S}
        result = requests.post(url, statement.encode(), **options).json()
        if result["code"]:
            raise Failed(f"{statement[:200]}: {result}")
        return result

    def new_database(self, options: str = "VGROUPS 2") -> str:
        """Creates a database. Its name is also free as the name of a topic, group or user."""
        name = f"db_{os.getpid()}_{next(_names)}"
        self.sql(f"CREATE DATABASE {name} KEEP 36500 {options}")
        return name

    @property
    def _protocol(self) -> str:
        return "SASL_SSL" if self.ca else "SASL_PLAINTEXT"

    def librdkafka(self, **changes: Any) -> dict[str, Any]:
        """The configuration of confluent-kafka. An underscore in a name stands for a dot."""
        login = {"sasl.mechanism": "PLAIN", "sasl.username": self.user, "sasl.password": self.password}
        tls = {"ssl.ca.location": str(self.ca)} if self.ca else {}
        own = {name.replace("_", "."): value for name, value in changes.items()}
        return {"bootstrap.servers": self.bootstrap, "security.protocol": self._protocol} | login | tls | own

    def python(self, **changes: Any) -> dict[str, Any]:
        """The keyword arguments of kafka-python and aiokafka."""
        login = {"sasl_mechanism": "PLAIN", "sasl_plain_username": self.user, "sasl_plain_password": self.password}
        tls = {"ssl_context": ssl.create_default_context(cafile=self.ca)} if self.ca else {}
        servers = self.bootstrap.split(",")
        return {"bootstrap_servers": servers, "security_protocol": self._protocol} | login | tls | changes

    def start_kcat(self, *args: str, **changes: Any) -> subprocess.Popen[str]:
        """kcat with pipes for its input and both outputs. `changes` are as for `librdkafka`."""
        root = Path(os.environ["TIDEMARK_TEST_KCAT"])
        libraries = [str(root / lib / f"{platform.machine()}-linux-gnu") for lib in ["usr/lib", "lib"]]
        settings = self.librdkafka(**changes)
        command = [str(root / "usr/bin/kcat"), "-b", settings.pop("bootstrap.servers")]
        command += [arg for name, value in settings.items() for arg in ["-X", f"{name}={value}"]]
        return _start([*command, *args], {"LD_LIBRARY_PATH": ":".join(libraries)})

    def kcat(self, *args: str, stdin: str = "", **changes: Any) -> str:
        """The output of kcat. Raises `Failed` with its stderr."""
        return _finish(self.start_kcat(*args, **changes), stdin)

    def start_kafkajs(self, file: str, *args: str) -> subprocess.Popen[str]:
        """Runs a script beside this file. It connects with `new Kafka(JSON.parse(process.env.KAFKA))`."""
        config = {
            "brokers": self.bootstrap.split(","),
            "sasl": {"mechanism": "plain", "username": self.user, "password": self.password},
            "ssl": {"ca": [self.ca.read_text()]} if self.ca else False,
            # KafkaJS logs its progress on stdout. This leaves only errors, on stderr.
            "logLevel": 1,
        }
        command = [os.environ["TIDEMARK_TEST_NODE"], str(Path(__file__).with_name(file)), *args]
        return _start(command, {"KAFKA": json.dumps(config), "KAFKAJS_NO_PARTITIONER_WARNING": "1"})

    def kafkajs(self, file: str, *args: str) -> str:
        """The output of such a script. Raises `Failed` with its stderr."""
        return _finish(self.start_kafkajs(file, *args), "")

    def start_java(self, file: str, *args: str) -> subprocess.Popen[str]:
        """Runs a program beside this file with the libraries of KAFKA_HOME. The port and the login precede `args`."""
        java = ["java", "-Xmx128m", "-cp", f"{os.environ['KAFKA_HOME']}/libs/*", str(Path(__file__).with_name(file))]
        return _start([*java, self.bootstrap, self.user, self.password, *args], {})


def eventually(condition: Callable[[], T]) -> T:
    """The first result of `condition` that is true."""
    deadline = time.monotonic() + PATIENCE_S
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition was never met"
        time.sleep(0.05)
    return result


def together(*tasks: Callable[[], T]) -> list[T]:
    """Runs each task in a thread, so that the waits of their clients overlap."""
    with ThreadPoolExecutor(len(tasks)) as pool:
        return [future.result() for future in [pool.submit(task) for task in tasks]]


def _start(command: list[str], variables: dict[str, str]) -> subprocess.Popen[str]:
    # The client also ends if a timeout kills the test, or if the thread that starts it ends.
    command = ["setpriv", "--pdeathsig", "KILL", "env", *(f"{k}={v}" for k, v in variables.items()), *command]
    pipe = subprocess.PIPE
    return subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True)


def _finish(process: subprocess.Popen[str], stdin: str) -> str:
    with process:
        try:
            output, errors = process.communicate(stdin, PATIENCE_S)
        finally:
            process.kill()
    if process.returncode:
        raise Failed(errors)
    return output
