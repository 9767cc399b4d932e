"""Debian's InfluxDB on loopback. `TIDEMARK_TEST_INFLUXDB` is the directory with the unpacked packages."""

import contextlib
import os
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import requests

from reserved_port import address, reserved_port

PATIENCE_S = 60


def program(name: str) -> Path:
    """`influxd`, or the shell `influx`."""
    return Path(os.environ["TIDEMARK_TEST_INFLUXDB"], "usr/bin", name)


@contextlib.contextmanager
def influxd(directory: Path, http_settings: str = "") -> Iterator[str]:
    """Yields the HOST:PORT of a server that needs no login. `http_settings` are lines of its section `[http]`."""
    directory.mkdir(parents=True, exist_ok=True)
    config, log = directory / "influxdb.conf", directory / "influxd.log"
    environment = {"HOME": str(directory), "ZONEINFO": f"{os.environ['TIDEMARK_TEST_INFLUXDB']}/usr/share/zoneinfo"}
    # The server also ends if a timeout kills the test.
    command = ["setpriv", "--pdeathsig", "KILL", str(program("influxd")), "run", "-config", str(config)]
    with reserved_port() as http, reserved_port() as backups, log.open("a") as output:
        config.write_text(_config(directory, address(http), address(backups), http_settings))
        with subprocess.Popen(command, env=os.environ | environment, stdout=output, stderr=output) as process:
            try:
                deadline = time.monotonic() + PATIENCE_S
                while not _answers(address(http)):
                    assert process.poll() is None and time.monotonic() < deadline, log.read_text()
                    time.sleep(0.02)
                yield address(http)
            finally:
                process.kill()


def _config(directory: Path, http: str, backups: str, http_settings: str) -> str:
    # Debian's build has its own name for the setting of usage reports.
    return f"""
        reporting-disabled = true
        reporting-enabled = false
        bind-address = "{backups}"
        [meta]
        dir = "{directory}/meta"
        [data]
        dir = "{directory}/data"
        wal-dir = "{directory}/wal"
        query-log-enabled = false
        [monitor]
        store-enabled = false
        [http]
        bind-address = "{http}"
        log-enabled = false
        {http_settings}
    """


def _answers(http: str) -> bool:
    try:
        return requests.get(f"http://{http}/ping", timeout=PATIENCE_S).ok
    except requests.ConnectionError:
        return False
