"""The routes `/query` and `/write` of either server."""

import base64
import json
from collections.abc import Iterable
from dataclasses import dataclass
from http.client import HTTPConnection
from typing import Any
from urllib.parse import urlencode

ROOT = ("root", "taosdata")
TIMEOUT_S = 120


@dataclass(frozen=True)
class Answer:
    status: int
    text: str

    @property
    def body(self) -> Any:
        return json.loads(self.text)

    @property
    def error(self) -> str | None:
        """The error of the request, or of its first statement that failed."""
        body = self.body
        return next((part["error"] for part in [body, *body.get("results", [])] if "error" in part), None)

    @property
    def series(self) -> list[Any]:
        """Those of the only statement, which must have succeeded."""
        assert self.status == 200 and not self.error, self.text
        [result] = self.body["results"]
        return list(result.get("series", []))

    @property
    def rows(self) -> list[list[Any]]:
        return [row for series in self.series for row in series.get("values", [])]


@dataclass(frozen=True)
class Endpoint:
    """The judge ignores the login."""

    address: str
    database: str = ""
    login: tuple[str, str] = ROOT

    def send(self, path: str, body: str, **params: str) -> HTTPConnection:
        """Posts a request on a new connection, and leaves the response unread."""
        headers = {
            "Authorization": "Basic " + base64.b64encode(":".join(self.login).encode()).decode(),
            "Content-Type": "application/x-www-form-urlencoded" if path == "/query" else "text/plain",
        }
        params = {name: value for name, value in ({"db": self.database} | params).items() if value}
        connection = HTTPConnection(self.address, timeout=TIMEOUT_S)
        connection.request("POST", f"{path}?{urlencode(params)}", body.encode(), headers)
        return connection

    def post(self, path: str, body: str, **params: str) -> Answer:
        connection = self.send(path, body, **params)
        try:
            response = connection.getresponse()
            return Answer(response.status, response.read().decode())
        finally:
            connection.close()

    def query(self, text: str, **params: str) -> Answer:
        return self.post("/query", urlencode({"q": text}), **params)

    def execute(self, text: str) -> None:
        assert self.query(text).series == []

    def write(self, lines: Iterable[str], **params: str) -> None:
        answer = self.post("/write", "\n".join(lines), **params)
        assert answer.status == 204, answer.text

    def create(self, *policies: str) -> None:
        self.execute(f'CREATE DATABASE "{self.database}"')
        for policy in policies:
            self.execute(f'CREATE RETENTION POLICY "{policy}" ON "{self.database}" DURATION INF REPLICATION 1')
