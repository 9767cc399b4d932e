"""A server for one test, which restarts it, changes its limits or measures it."""

import os
import re
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from processes import assert_no_panic
from reserved_port import address, reserved_port


class OwnServer:
    """Runs the binary of the shared test server. `settings` are those of the configuration file."""

    def __init__(self, data_dir: Path, **settings: int | str) -> None:
        self.data_dir = data_dir
        self.environment = os.environ | {f"TIDEMARK_{name.upper()}": str(value) for name, value in settings.items()}
        self._ports = [reserved_port(), reserved_port()]
        self.grpc, self.http = map(address, self._ports)
        self._log = tempfile.TemporaryFile("a+", errors="replace")

    def __enter__(self) -> "OwnServer":
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop(signal.SIGKILL)
        for port in self._ports:
            port.close()
        with self._log:
            self._log.seek(0)
            log = self._log.read()
        # pytest shows this if the test has failed.
        print(log)
        assert_no_panic(log)

    def start(self) -> None:
        """A restart keeps the addresses."""
        binary = f"/proc/{os.environ['TIDEMARK_TEST_PID']}/exe"
        command = [binary, "serve", "--data-dir", str(self.data_dir), "--grpc", self.grpc, "--http", self.http]
        # The server also ends if a timeout kills the test.
        command = ["setpriv", "--pdeathsig", "KILL", *command]
        self.process = subprocess.Popen(
            command, env=self.environment, stdout=subprocess.PIPE, stderr=self._log, text=True
        )
        assert self.process.stdout
        assert self.process.stdout.readline().startswith("ready ")

    def stop(self, how: signal.Signals) -> int:
        self.process.send_signal(how)
        return self.process.wait(60)

    def memory_mib(self) -> int:
        """Resident memory without mapped files."""
        return int(re.findall(r"RssAnon:\s*(\d+)", Path(f"/proc/{self.process.pid}/status").read_text())[0]) >> 10

    def open_files(self) -> int:
        return len(os.listdir(f"/proc/{self.process.pid}/fd"))


def eventually(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 50
    while not condition():
        assert time.monotonic() < deadline, "the condition was never met"
        time.sleep(0.02)
