"""Follows the steps of a page as its reader would."""

import contextlib
import json
import os
import platform
import re
import shlex
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from processes import assert_no_panic

from .output import json_matches, matches
from .page import Step
from .ports import GRPC, HOST, HTTP, MQTT, WEBHOOK, Ports, foreign_addresses

PATIENCE_S = 45
SERVER = re.compile(r"(\w+=\S+ )*tidemark serve\b")
BROKER = re.compile(r"mosquitto .*-p (\d+)")


class Reader:
    """Has a directory, the programs that guides use, and a webhook. Closing it ends all of its processes."""

    def __init__(self, directory: Path) -> None:
        self.directory, self.ports = directory, Ports()
        self.processes: list[subprocess.Popen[bytes]] = []
        self.server: subprocess.Popen[bytes] | None = None
        self.bodies: list[bytes] = []
        self.webhook = start_webhook(self.ports[WEBHOOK], self.bodies)
        (directory / "home").mkdir()
        (directory / "variables").touch()
        (directory / "server.log").touch()
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("TIDEMARK_")} | {
            "PATH": f"{self.install_programs()}:{os.environ['PATH']}",
            "HOME": str(directory / "home"),
            "XDG_CONFIG_HOME": str(directory / "home"),
            "TZ": "UTC",
            "no_proxy": HOST,
            "TIDEMARK_HOST": f"{HOST}:{self.ports[GRPC]}",
            "TIDEMARK_GRPC": f"{HOST}:{self.ports[GRPC]}",
            "TIDEMARK_HTTP": f"{HOST}:{self.ports[HTTP]}",
        }

    def install_programs(self) -> Path:
        root, triplet = Path(os.environ["TIDEMARK_TEST_MOSQUITTO"]), f"{platform.machine()}-linux-gnu"
        libraries = ["env", f"LD_LIBRARY_PATH={root}/usr/lib/{triplet}:{root}/lib/{triplet}"]
        listener = ["-h", HOST, "-p", str(self.ports[MQTT])]
        programs = {
            "tidemark": [os.environ["TIDEMARK_TEST_BINARY"]],
            "mosquitto": [*libraries, f"{root}/usr/sbin/mosquitto"],
            "mosquitto_pub": [*libraries, f"{root}/usr/bin/mosquitto_pub", *listener],
            "mosquitto_sub": [*libraries, f"{root}/usr/bin/mosquitto_sub", *listener],
            # Its progress meter does not appear on a terminal that shows the response.
            "curl": ["env", f"PATH={os.environ['PATH']}", "curl", "--silent", "--show-error", "--fail-with-body"],
        }
        directory = self.directory / "bin"
        directory.mkdir()
        for name, command in programs.items():
            (directory / name).write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
            (directory / name).chmod(0o755)
        return directory

    def close(self) -> None:
        for process in self.processes:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        self.webhook.shutdown()
        self.webhook.server_close()
        self.ports.close()
        assert_no_panic((self.directory / "server.log").read_text())

    def follow(self, step: Step) -> None:
        text, place = self.ports.move(step.text), f"line {step.line}: {step.text}"
        if step.kind == "webhook":
            arrived = wait(lambda: any(json_matches(json.loads(text), json.loads(body)) for body in self.bodies))
            assert arrived, f"{place}\nThe webhook got: {self.bodies}"
            return
        assert not foreign_addresses(step.text), f"{place}\nUse 127.0.0.1 with a port."
        shown = step.shown and self.ports.move(step.shown)
        if step.kind == "file":
            (self.directory / "home" / step.file_name).write_text(text)
        elif step.kind == "sql":
            self.run(f"tidemark sql -s {shlex.quote(text)}", shown, place)
        elif step.kind == "python":
            self.run(shlex.join([sys.executable, "-c", text]), shown, place)
        elif SERVER.match(text):
            self.serve(text, shown, place)
        elif broker := BROKER.match(text):
            _, log = self.start(f"exec {text.removesuffix('&')}")
            assert wait(lambda: is_listening(int(broker[1]))), f"{place}\n{log.read_text()}"
        else:
            self.run(text, shown, place)

    def serve(self, command: str, shown: str | None, place: str) -> None:
        if self.server:
            self.server.terminate()
            self.server.wait(PATIENCE_S)
        log = self.directory / "server.log"
        # The server also ends if a timeout kills the test.
        server, output = self.start(f"exec 2>>{log} setpriv --pdeathsig KILL env {command.removesuffix('&')}")
        self.server = server
        wait(lambda: output.read_text().endswith("\n") or server.poll() is not None)
        assert matches(shown or "ready ...", output.read_text()), f"{place}\n{output.read_text()}{log.read_text()}"

    def run(self, command: str, shown: str | None, place: str) -> None:
        """A command whose output is shown is repeated until it prints that."""
        printed = ""

        def succeeds() -> bool:
            nonlocal printed
            process, output = self.start(f"set -a\n{command}\nexport -p >{self.directory}/variables")
            has_failed, printed = process.wait(PATIENCE_S) != 0, output.read_text()
            return (not has_failed or (shown or "").startswith("error")) and (not shown or matches(shown, printed))

        is_done = wait(succeeds) if shown else succeeds()
        assert is_done, f"{place}\nThe page shows:\n{shown or ''}\nIt printed:\n{printed}"

    def start(self, script: str) -> tuple[subprocess.Popen[bytes], Path]:
        """Returns the shell, which leads a process group, and the file of its output."""
        output = self.directory / f"output-{len(self.processes)}"
        with output.open("w") as file:
            process = subprocess.Popen(
                ["bash", "-eo", "pipefail", "-c", f'. {self.directory}/variables; cd "$PWD"\n{script}'],
                cwd=self.directory / "home",
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
                start_new_session=True,
            )
        self.processes.append(process)
        return process, output


def wait(condition: Callable[[], bool]) -> bool:
    deadline, pause_s = time.monotonic() + PATIENCE_S, 0.02
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(pause_s := min(2 * pause_s, 0.5))
    return True


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0


def start_webhook(port: int, bodies: list[bytes]) -> ThreadingHTTPServer:
    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            if body := self.rfile.read(int(self.headers.get("content-length", 0))):
                bodies.append(body)
            self.send_response(204)
            self.end_headers()

        do_GET = do_HEAD = do_PUT = do_POST

    server = ThreadingHTTPServer((HOST, port), Handler)
    threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
    return server
