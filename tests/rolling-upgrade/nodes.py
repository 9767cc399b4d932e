"""The two releases, and their server processes on loopback."""

import base64
import http.client
import json
import os
import re
import secrets
import subprocess
from dataclasses import dataclass

from reserved_port import address, reserved_port
from waiting import PATIENCE_S, note, wait_until

USER, PASSWORD = "root", "taosdata"
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("TIDEMARK_")} | {
    "TIDEMARK_CLUSTER_SECRET": secrets.token_hex(16),
    "no_proxy": "127.0.0.1",
}


class SqlError(Exception):
    def __init__(self, statement, code, text):
        super().__init__(f"{statement[:200]}: {code:#06x} {text}")
        self.code, self.text = code, text


# How a request fails while a node or a leader is missing.
UNAVAILABLE = (SqlError, OSError, http.client.HTTPException)


@dataclass(frozen=True)
class Release:
    name: str
    binary: str
    # Its newest cluster level, which is also its data format.
    level: int

    def __str__(self):
        return self.name

    def attempt(self, *args):
        command = [self.binary, *map(str, args)]
        return subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True, timeout=PATIENCE_S, check=False)

    def run(self, *args):
        """The stdout of a command that must succeed."""
        done = self.attempt(*args)
        assert done.returncode == 0, f"{self} binary, {args}: {done.stdout}{done.stderr}"
        return done.stdout

    def version(self):
        return self.run("--version").split()[1]


OLD = Release("old", os.environ["TIDEMARK_TEST_OLD_BINARY"], 12)
NEW = Release("new", os.environ["TIDEMARK_TEST_BINARY"], 13)


class Server:
    """A `tidemark serve` that can restart with either release. `stack` kills it."""

    def __init__(self, directory, stack, name):
        self.name, self.log, self.stdout = name, directory / f"{name}.log", directory / f"{name}.stdout"
        self.release = self.process = None
        # Further environment variables.
        self.variables = {}
        # From the ready line until just before a signal.
        self.is_up = False
        self.starts = 0
        stack.callback(self.kill)

    def __repr__(self):
        return f"{self.name} ({self.release})"

    def arguments(self):
        raise NotImplementedError

    def spawn(self, release):
        self.release = release
        self.starts += 1
        note(f"starting {self}")
        with self.log.open("a") as log, self.stdout.open("w") as stdout:
            print(f"--- {release.binary}", file=log, flush=True)
            command = [release.binary, "serve", *self.arguments()]
            self.process = subprocess.Popen(command, env=ENVIRONMENT | self.variables, stdout=stdout, stderr=log)

    def is_ready(self):
        return self.stdout.read_text().startswith("ready")

    def await_ready(self):
        wait_until(f"{self} is ready", lambda: self.is_ready() or self.process.poll() is not None)
        assert self.is_ready(), f"{self} exited with {self.process.returncode}"
        self.is_up = True

    def start(self, release=None):
        self.spawn(release or self.release)
        self.await_ready()

    def stop(self):
        note(f"stopping {self}")
        self.is_up = False
        self.process.terminate()
        assert self.process.wait(PATIENCE_S) == 0, f"{self} did not stop cleanly"

    def kill(self):
        self.is_up = False
        if self.process:
            self.process.kill()
            self.process.wait()

    def refusal(self, release):
        """The log of a start that must fail."""
        logged_bytes = self.log.stat().st_size if self.log.exists() else 0
        self.spawn(release)
        wait_until(f"{self} exits", lambda: self.is_ready() or self.process.poll() is not None)
        assert not self.is_ready(), f"{self} has started"
        assert self.process.returncode == 1
        return self.log.read_bytes()[logged_bytes:].decode()


class Executor(Server):
    """A separate executor. Its name is its service id."""

    def __init__(self, directory, stack, name, seeds):
        super().__init__(directory, stack, name)
        self.config = directory / f"{name}.toml"
        self.config.write_text(f'[executor]\nservice_id = "{name}"\n')
        self.seeds = seeds

    def arguments(self):
        return ["--roles", "executor", "--config", self.config, "--join", ",".join(self.seeds)]


class Dnode(Server):
    """It keeps its ports across restarts. Peers reach it at `endpoint`."""

    LISTENERS = ("grpc", "http", "postgres", "kafka", "mqtt")

    def __init__(self, directory, stack, name):
        self.addresses = {listener: address(stack.enter_context(reserved_port())) for listener in self.LISTENERS}
        super().__init__(directory, stack, name)
        self.data = directory / name
        self.grpc = self.endpoint = self.addresses["grpc"]
        self.id, self.seeds = None, []

    def arguments(self):
        arguments = ["--data-dir", self.data, "--advertise", self.endpoint, "--memory-bytes", str(1 << 30)]
        for listener, listen_address in self.addresses.items():
            arguments += [f"--{listener}", listen_address]
        return arguments + (["--join", ",".join(self.seeds)] if self.seeds else [])

    def port(self, listener):
        return int(self.addresses[listener].rpartition(":")[2])

    def format(self):
        return int(re.fullmatch(r"tidemark data format (\d+)\n?", (self.data / "FORMAT").read_text())[1])

    def files(self):
        """The size and the time of each stored file. Even a start that is refused takes the lock."""
        paths = [path for path in self.data.rglob("*") if path.is_file() and path.name != "LOCK"]
        return {path: (path.stat().st_size, path.stat().st_mtime_ns) for path in paths}

    def request(self, path, body=None):
        """The body of a successful HTTP response."""
        login = base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
        connection = http.client.HTTPConnection(self.addresses["http"], timeout=PATIENCE_S)
        try:
            connection.request("GET" if body is None else "POST", path, body, {"Authorization": f"Basic {login}"})
            response = connection.getresponse()
            content = response.read()
        finally:
            connection.close()
        if response.status >= 300:
            raise http.client.HTTPException(f"{path} on {self}: {response.status} {content[:500]!r}")
        return content

    def answer(self, statement, path=""):
        """The REST API's JSON, also for an error."""
        return json.loads(self.request(f"/rest/sql{path}", statement.encode()))

    def sql(self, statement, path=""):
        """Each row as a dictionary."""
        answer = self.answer(statement, path)
        if answer["code"]:
            raise SqlError(statement, answer["code"], answer["desc"])
        names = [column[0] for column in answer["column_meta"]]
        return [dict(zip(names, row, strict=True)) for row in answer["data"]]

    def metric(self, name):
        found = re.search(rf"^{name} (\S+)$", self.request("/metrics").decode(), re.MULTILINE)
        return found and float(found[1])
