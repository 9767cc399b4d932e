"""Prometheus, as a receiver of remote write."""

import json
import time
from http.client import HTTPConnection
from pathlib import Path

READY_SECONDS = 20


class Database:
    def __init__(self, folder: str, port: str) -> None:
        self.folder, self.address = Path(folder), f"127.0.0.1:{port}"
        self.write_url = f"http://{self.address}/api/v1/write"
        # It listens before its storage is open.
        deadline = time.monotonic() + READY_SECONDS
        while self.request("GET", "/-/ready")[0] != 200:
            if time.monotonic() > deadline:
                raise TimeoutError("Prometheus is not ready")
            time.sleep(0.05)

    def request(self, method: str, path: str) -> tuple[int, bytes]:
        connection = HTTPConnection(self.address)
        connection.request(method, path)
        response = connection.getresponse()
        return response.status, response.read()

    def snapshot(self) -> list[int]:
        """The sizes of a snapshot's files. A snapshot has all samples in blocks, and no WAL."""
        name = json.loads(self.request("POST", "/api/v1/admin/tsdb/snapshot")[1])["data"]["name"]
        paths = (self.folder / "data" / "snapshots" / name).rglob("*")
        return [path.stat().st_size for path in paths if path.is_file()]
