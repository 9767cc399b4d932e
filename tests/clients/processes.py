"""Runs the binary, for tests that need a server with their own settings or its log."""

import contextlib
import os
import re
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

BINARY = os.environ["TIDEMARK_TEST_BINARY"]


class Failed(Exception):
    """The command exited with status 1. The argument is its stderr."""


def assert_no_panic(log: str) -> None:
    """A server survives the panic of a task, so only its log shows it. It catches those of two libraries on purpose."""
    panic = re.search(r" panicked at (?!.*/(geo|datafusion)-).*\n.*", log)
    assert not panic, f"the server{panic[0]}"


def run(*args: str | Path, **env: str) -> str:
    """The stdout of a command."""
    done = subprocess.run([BINARY, *args], env=os.environ | env, capture_output=True, text=True, check=False)
    if done.returncode == 1:
        raise Failed(done.stderr)
    assert done.returncode == 0, done.stderr
    return done.stdout


@dataclass
class Server:
    process: subprocess.Popen[str]
    grpc: str
    http: str
    log: Path
    # The addresses in the ready line, by name.
    listeners: dict[str, str]

    def advance(self, ms: int) -> None:
        assert self.process.stdin and self.process.stdout
        print(ms, file=self.process.stdin, flush=True)
        assert int(self.process.stdout.readline()) == ms


@contextlib.contextmanager
def serve(directory: Path, *args: str | Path, wrapper: Sequence[str] = ()) -> Iterator[Server]:
    """A server on a held clock, on free loopback ports unless `args` name others."""
    log = directory / "log"
    command = [*wrapper, BINARY, "serve", "--held-clock", "--data-dir", directory / "data", *args]
    env = os.environ | {"TIDEMARK_GRPC": "127.0.0.1:0", "TIDEMARK_HTTP": "127.0.0.1:0"}
    pipe = subprocess.PIPE
    with (
        log.open("w") as stderr,
        subprocess.Popen(command, env=env, stdin=pipe, stdout=pipe, stderr=stderr, text=True) as process,
    ):
        try:
            assert process.stdout
            ready = dict(field.split("=") for field in process.stdout.readline().split()[1:])
            if not ready:
                assert process.wait() == 1
                raise Failed(log.read_text())
            yield Server(process, ready["grpc"], ready["http"], log, ready)
        finally:
            process.kill()
    assert_no_panic(log.read_text())
