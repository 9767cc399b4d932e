"""Servers with a Kafka port, for tests that restart, kill or pause them."""

import contextlib
import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

from kafka_port.broker import PATIENCE_S, Broker, eventually
from processes import assert_no_panic
from reserved_port import address, reserved_port

KEYS = Path(os.environ["TIDEMARK_TEST_SCRATCH"])
SECRET = "the secret of the test cluster"


class Node:
    """A server that keeps its addresses and data across restarts. `settings` are those of the configuration file."""

    def __init__(self, directory: Path, *args: str, tls: bool = False, **settings: int | str) -> None:
        directory.mkdir(exist_ok=True)
        self.data_dir, self.log = directory / "data", directory / "log"
        self._ports = [reserved_port() for _ in range(3)]
        self.grpc, self.http, self.kafka = map(address, self._ports)
        self.args = ["--grpc", self.grpc, "--http", self.http, "--kafka", self.kafka, *args]
        if tls:
            self.args += ["--tls-cert", str(KEYS / "server.pem"), "--tls-key", str(KEYS / "server.key")]
        self.environment = os.environ | {f"TIDEMARK_{name.upper()}": str(value) for name, value in settings.items()}
        self.broker = Broker(self.kafka, self.http, self.grpc, KEYS / "ca.pem" if tls else None)

    def __enter__(self) -> "Node":
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        for port in self._ports:
            port.close()
        # pytest shows this if the test has failed.
        print(f"--- the end of {self.log}", *self.log.read_text().splitlines()[-30:], sep="\n")
        assert_no_panic(self.log.read_text())

    def start(self) -> None:
        binary = os.environ["TIDEMARK_TEST_BINARY"]
        # The server also ends if a timeout kills the test, or if the thread that starts it ends.
        command = ["setpriv", "--pdeathsig", "KILL", binary, "serve", "--data-dir", str(self.data_dir), *self.args]
        with self.log.open("a") as log:
            self.process = subprocess.Popen(command, env=self.environment, stdout=subprocess.PIPE, stderr=log)
        assert self.process.stdout
        assert self.process.stdout.readline().startswith(b"ready "), self.log.read_text()

    def stop(self, how: signal.Signals = signal.SIGKILL) -> int:
        self.process.send_signal(how)
        return self.process.wait(PATIENCE_S)

    def restart(self, how: signal.Signals = signal.SIGKILL) -> None:
        self.stop(how)
        self.start()

    def is_up(self) -> bool:
        return self.process.poll() is None


class Cluster:
    """Nodes by their dnode id."""

    def __init__(self, nodes: dict[int, Node]) -> None:
        self.nodes = nodes

    @property
    def broker(self) -> Broker:
        """Kafka clients get the addresses of all nodes. Statements go to the first node that is up now."""
        first = next(node for node in self.nodes.values() if node.is_up())
        return Broker(",".join(node.kafka for node in self.nodes.values()), first.http, first.grpc)

    def leader(self, vgroup: int) -> Node:
        """Waits until a node that is up leads `vgroup`. Group 1 is the mnode."""
        query = (
            "SELECT id FROM information_schema.ins_mnodes WHERE `role` = 'leader'"
            if vgroup == 1
            else f"SELECT dnode_id FROM information_schema.ins_vnodes WHERE vgroup_id = {vgroup} AND status = 'leader'"
        )
        return eventually(lambda: [self.nodes[id] for (id,) in self.broker.sql(query) if self.nodes[id].is_up()])[0]

    def await_healthy(self) -> None:
        roles = "SELECT COUNT(*) FROM information_schema.ins_mnodes WHERE `role` IN ('leader', 'follower')"
        eventually(lambda: self.broker.sql(roles) == [[3]] and self.broker.sql("SHOW CLUSTER ALIVE") == [[1]])


@contextlib.contextmanager
def start_cluster(directory: Path, **settings: int | str) -> Iterator[Cluster]:
    """Three nodes, all of them mnodes."""
    with contextlib.ExitStack() as stack:
        nodes: dict[int, Node] = {}
        for id in [1, 2, 3]:
            join = ["--join", nodes[1].grpc] if nodes else []
            nodes[id] = stack.enter_context(Node(directory / str(id), *join, cluster_secret=SECRET, **settings))
        cluster = Cluster(nodes)
        cluster.await_healthy()
        yield cluster
