"""One user's connections to every port of a node. An error is an answer too."""

import csv
import json
import os
import re
import subprocess
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from functools import cache
from typing import Any

import psycopg
import pyarrow
import requests
from pyarrow import flight

import test_flight_protocol as flight_sql
import test_prometheus_messages as prometheus
from ws_frames import Socket

from .world import PASSWORD

SQL_PORTS = ["sdk", "rest", "websocket", "postgres", "flight"]
END = "end_of_answer"


@dataclass(frozen=True)
class Node:
    grpc: str
    http: str
    postgres: str


def nodes(variable: str) -> list[Node]:
    return [Node(*addresses.split(",")) for addresses in os.environ[variable].split()]


@dataclass
class Answer:
    columns: list[str] = field(default_factory=list)
    rows: list[list[Any]] = field(default_factory=list)
    error: str | None = None
    notes: list[str] = field(default_factory=list)
    # Types, and whatever else the port sends.
    details: str = ""


class Ports:
    """A method with the name of a port takes a statement and its SQL mode. Connections are opened once."""

    def __init__(self, node: Node, user: str, db: str) -> None:
        self.node, self.user, self.db = node, user, db
        self.password = "taosdata" if user == "root" else PASSWORD
        self.opened = ExitStack()
        self.http = self.opened.enter_context(requests.Session())
        self.http.auth, self.http.trust_env = (user, self.password), False
        self.shell, self.socket = cache(self.open_shell), cache(self.open_socket)
        self.connection, self.flight_client = cache(self.open_connection), cache(self.open_flight)

    def close(self) -> None:
        self.opened.close()

    def run(self, *statements: str) -> list[list[Any]]:
        """The statements must succeed. Returns the rows of the last."""
        for statement in statements:
            answer = self.rest(statement, "tdengine")
            assert answer.error is None, f"{statement}: {answer.error}"
        return answer.rows

    def rest(self, sql: str, mode: str) -> Answer:
        url = f"http://{self.node.http}/rest/sql/{self.db}".rstrip("/")
        response = self.http.post(url, sql.encode(), params={"dialect": mode})
        reply = response.json()
        reply.pop("timing", None)
        if reply["code"]:
            return Answer(error=f"{response.status_code} {reply.pop('code'):#06x} {reply}")
        columns, rows = reply.pop("column_meta"), reply.pop("data")
        del reply["rows"]
        notes = [note] if (note := response.headers.get("tidemark-note")) else []
        return Answer([column[0] for column in columns], rows, None, notes, f"{columns} {reply}")

    def command(self, *arguments: str) -> list[str]:
        login = ["-h", self.node.grpc, "-u", self.user, "-p", self.password]
        return [os.environ["TIDEMARK_TEST_BINARY"], *arguments, *login]

    def open_shell(self, mode: str) -> subprocess.Popen[str]:
        command = self.command("sql", "-d", self.db, "--dialect", mode, "-o", "csv", "--continue")
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        return self.opened.enter_context(subprocess.Popen(command, text=True, bufsize=1, **pipes))

    def sdk(self, sql: str, mode: str) -> Answer:
        """The shell is a thin client of the SDK."""
        shell, lines = self.shell(mode), []
        assert shell.stdin and shell.stdout
        shell.stdin.write(f"{sql};\nSELECT 1 AS {END};\n")
        while (line := shell.stdout.readline()) != END + "\n":
            assert line, f"the shell has ended: {lines}"
            # The line number depends on the earlier statements of this shell.
            lines.append(re.sub(r"stdin, line \d+", "stdin", line))
        shell.stdout.readline()
        if errors := [line for line in lines if line.startswith("error[")]:
            return Answer(error="".join(errors), details="".join(lines[:-1]))
        notes = [line for line in lines if line.startswith(("note: ", "warning: "))]
        columns, *rows = [*csv.reader(line for line in lines if line not in notes)] or [[]]
        # A single NULL is an empty line.
        return Answer(columns, [row or [""] for row in rows], notes=notes)

    def open_socket(self, mode: str) -> Socket:
        socket = Socket(self.node.http)
        self.opened.enter_context(closing(socket.ws))
        socket.ok("conn", user=self.user, password=self.password, db=self.db)
        assert socket.query(f"SET sql_dialect = '{mode}'")["code"] == 0
        return socket

    def websocket(self, sql: str, mode: str) -> Answer:
        socket = self.socket(mode)
        reply = socket.query(sql)
        if reply["code"]:
            return Answer(error=f"{reply['code']:#06x} {reply['message']}")
        try:
            rows = [] if reply["is_update"] else socket.fetch_all(reply["id"])
        except AssertionError as error:
            # The error of a later block.
            return Answer(error=str(error))
        details = f"{reply['fields_types']} {reply['fields_lengths']} {reply['message']}"
        return Answer(reply["fields_names"] or [], [[*row] for row in rows], details=details)

    def open_connection(self, mode: str) -> psycopg.Connection[Any]:
        host, port = self.node.postgres.split(":")
        login = {"user": self.user, "password": self.password, "dbname": self.db}
        connection = self.opened.enter_context(psycopg.connect(host=host, port=port, autocommit=True, **login))
        connection.execute(f"SET sql_dialect = '{mode}'")
        return connection

    def postgres(self, sql: str, mode: str, parameters: list[Any] | None = None) -> Answer:
        """Keeps each query prepared, so that its next run reuses it."""
        connection, notices = self.connection(mode), []

        def notice(diagnostic: psycopg.errors.Diagnostic) -> None:
            notices.append(diagnostic.message_primary)

        connection.add_notice_handler(notice)
        try:
            with connection.cursor() as cursor:
                if sql.startswith("COPY"):
                    with cursor.copy(sql) as copy:
                        return Answer(["line"], [[line] for line in b"".join(copy).decode().splitlines()])
                cursor.execute(sql, parameters, prepare=sql.startswith("SELECT"))
                columns = cursor.description or []
                rows = [[*row] for row in cursor.fetchall()] if columns else []
                return Answer([c.name for c in columns], rows, None, notices, str([c.type_code for c in columns]))
        except psycopg.Error as error:
            assert error.sqlstate, error
            return Answer(error=f"{error.sqlstate} {error}", notes=notices)
        finally:
            connection.remove_notice_handler(notice)

    def open_flight(self, mode: str) -> flight_sql.Client:
        client = flight_sql.Client(self.node.grpc, f"{self.user}:{self.password}")
        self.opened.enter_context(client.flight)
        client.headers += [(b"database", self.db.encode()), (b"dialect", mode.encode())]
        return client

    def flight(self, sql: str, mode: str) -> Answer:
        return self.flight_command("StatementQuery", mode, flight_sql.field(1, sql))

    def flight_command(self, name: str, mode: str, *fields: bytes) -> Answer:
        client = self.flight_client(mode)
        try:
            table = client.flight.do_get(client.ticket(name, *fields), client.options()).read_all()
        except (flight.FlightError, pyarrow.ArrowException) as error:
            # The rest has the address and the time.
            return Answer(error=re.split(r"\. (?:gRPC client debug|Client) context", str(error))[0])
        rows = [[*row] for row in zip(*(column.to_pylist() for column in table.columns), strict=True)]
        return Answer(table.column_names, rows, details=str(table.schema))

    def flight_metadata(self, request: str, mode: str) -> Answer:
        """`request` is a command's name, and for some a table."""
        name, *table = request.split()
        if name == "GetTables":
            return self.flight_command(name, mode, prometheus.field(2, self.db), prometheus.field(5, 1))
        return self.flight_command(name, mode, *(prometheus.field(2, self.db) + prometheus.field(3, t) for t in table))

    def influxql(self, statement: str, _mode: str) -> Answer:
        response = self.http.post(f"http://{self.node.http}/query", {"q": statement, "db": self.db})
        reply = response.json()
        [result] = reply.get("results", [reply])
        if "error" in result:
            return Answer(error=f"{response.status_code} {result}")
        return Answer(["series"], [[series] for series in result.pop("series", [])], details=str(result))

    def prometheus(self, matchers: str, _mode: str) -> Answer:
        """`matchers` is a JSON list of labels, operators and values."""
        field, query = prometheus.field, prometheus.field(1, 0) + prometheus.field(2, 2**62)
        for label, operator, value in json.loads(matchers):
            query += field(3, field(1, ["=", "!=", "=~", "!~"].index(operator)) + field(2, label) + field(3, value))
        url = f"http://{self.node.http}/prometheus/v1/remote_read/{self.db}"
        response = self.http.post(url, pyarrow.compress(field(1, query), "snappy", asbytes=True))
        if not response.ok:
            return Answer(error=f"{response.status_code} {response.text}")
        length, _ = prometheus.split_varint(response.content)
        [result] = prometheus.values(pyarrow.decompress(response.content, length, "snappy", asbytes=True), 1)
        return Answer(["series"], [[series] for series in prometheus.values(result, 1)])

    def export(self, table: str, _mode: str) -> Answer:
        command = self.command("export", f"{self.db}.{table}", "--to", "-", "--format", "csv")
        done = subprocess.run(command, capture_output=True, text=True)
        if done.returncode:
            return Answer(error=done.stderr)
        columns, *rows = [*csv.reader(done.stdout.splitlines())] or [[]]
        return Answer(columns, [*rows])
