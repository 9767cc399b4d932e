"""A cluster of three processes on loopback."""

import os
import secrets
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from servers import Server

NODES = 3


@dataclass
class Node(Server):
    id: int = 0


@contextmanager
def cluster(binary: Path, data: Path, logs: Path) -> Iterator[list[Node]]:
    environment = {**os.environ, "TIDEMARK_CLUSTER_SECRET": secrets.token_hex(16)}
    nodes: list[Node] = []
    with ExitStack() as stack:
        for number in range(1, NODES + 1):
            command = [str(binary), "serve", "--data-dir", str(data / str(number))]
            for listener in ("--grpc", "--http", "--mqtt"):
                command += [listener, "127.0.0.1:0"]
            if nodes:
                command += ["--join", nodes[0].grpc]
            log = stack.enter_context((logs / f"dnode{number}.log").open("w"))
            process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, env=environment, text=True)
            stack.enter_context(process)
            stack.callback(process.kill)
            assert process.stdout is not None
            ready = dict(word.split("=") for word in process.stdout.readline().split()[1:])
            if not ready:
                raise RuntimeError(f"dnode {number} did not start: see {log.name}")
            nodes.append(Node(process.pid, ready["http"], ready["grpc"], ready["mqtt"], id=number))
        yield nodes
