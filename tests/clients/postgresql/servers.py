"""Loads a data set into each server, and runs queries there."""

import re
import socket
import struct
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from zoneinfo import ZoneInfo

import pyarrow as pa
from adbc_driver_flightsql import dbapi
from pyarrow import flight

from postgresql.dataset import CHILDREN, COLUMNS, Dataset, quoted
from postgresql.documented import FUNCTIONS

DATABASE = "generated"
TIMEOUT_S = 60
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


@dataclass(frozen=True)
class Instant:
    microseconds: int


class Interval(str):
    """The text of an interval."""


Cell = None | bool | int | float | Decimal | str | Instant


@dataclass(frozen=True)
class Rows:
    names: list[str]
    columns: list[list[Cell]]


@dataclass(frozen=True)
class Failure:
    # PostgreSQL's SQLSTATE, or Tidemark's code. Empty if the call failed without one.
    code: str
    message: str
    detail: str = ""


Answer = Rows | Failure


class Tidemark:
    """Uses Flight SQL, because JSON has no NaN."""

    def __init__(self, address: str) -> None:
        self.uri = f"grpc://{address}"
        self.client = flight.connect(self.uri, generic_options=[("grpc.enable_http_proxy", 0)])
        login = self.client.authenticate_basic_token("root", "taosdata")
        self.headers = [login, (b"database", DATABASE.encode())]

    def load(self, dataset: Dataset) -> None:
        """Half of the rows are flushed. The others come later, and some of them replace flushed rows."""
        columns = ", ".join(f"`{name}` {column.declared}" for name, column in COLUMNS.items())
        columns = f"(ts TIMESTAMP, k INT, seen TIMESTAMP, {columns})"
        login = {"adbc.flight.sql.authorization_header": self.headers[0][1].decode()}
        with dbapi.connect(self.uri, db_kwargs=login, autocommit=True) as connection, connection.cursor() as cursor:
            cursor.execute(f"DROP DATABASE IF EXISTS {DATABASE}")
            cursor.execute(f"CREATE DATABASE {DATABASE} VGROUPS 2 KEEP 36500 PRECISION '{dataset.precision}'")
            cursor.execute(f"USE {DATABASE}")
            cursor.execute("SET sql_dialect = 'tdengine'")
            cursor.execute(f"CREATE STABLE readings {columns} TAGS (site VARCHAR(8), `level` INT)")
            cursor.execute(f"CREATE TABLE events {columns}")
            cursor.execute("SET sql_dialect = 'standard'")
            for child, tags in CHILDREN.items():
                cursor.execute(f"CREATE TABLE {child} USING readings TAGS ({', '.join(map(quoted, tags))})")
            for table, rows in dataset.tables.items():
                flushed = [row for index, row in enumerate(rows) if index % 4 > 1]
                cursor.adbc_ingest(table, dataset.arrow(flushed + dataset.overwritten[table]), "append")
            cursor.execute(f"FLUSH DATABASE {DATABASE}")
            for table, rows in dataset.tables.items():
                unflushed = [row for index, row in enumerate(rows) if index % 4 <= 1]
                cursor.adbc_ingest(table, dataset.arrow(unflushed), "append")
            where = f"db_name = '{DATABASE}' AND stable_name = 'readings'"
            cursor.execute(f"SELECT DISTINCT vgroup_id FROM information_schema.ins_tables WHERE {where}")
            assert len(cursor.fetchall()) == 2, "the child tables must be in both vgroups"

    def query(self, sql: str, zone: str) -> Answer:
        options = flight.FlightCallOptions(timeout=TIMEOUT_S, headers=[*self.headers, (b"timezone", zone.encode())])
        name = b"type.googleapis.com/arrow.flight.protocol.sql.CommandStatementQuery"
        command = flight.FlightDescriptor.for_command(field(1, name) + field(2, field(1, sql.encode())))
        try:
            ticket = self.client.get_flight_info(command, options).endpoints[0].ticket
            table = self.client.do_get(ticket, options).read_all()
        except (flight.FlightError, pa.ArrowException) as error:
            found = re.search(r"(0x[0-9a-fA-F]{4})\W+(.*?)(\. Detail:|\. gRPC client|$)", str(error), re.DOTALL)
            return Failure(found[1].lower(), found[2]) if found else Failure("", str(error))
        return Rows(table.column_names, [cells(column) for column in table.columns])


def field(number: int, data: bytes) -> bytes:
    """A length-delimited Protobuf field."""
    length, head = len(data), [number << 3 | 2]
    while length > 0x7F:
        head.append(length & 0x7F | 0x80)
        length >>= 7
    return bytes([*head, length]) + data


def cells(column: pa.ChunkedArray) -> list[Cell]:
    if not pa.types.is_timestamp(column.type):
        return list(column.to_pylist())
    tick = 1000 if column.type.unit == "ms" else 1
    return [None if ticks is None else Instant(ticks * tick) for ticks in column.cast(pa.int64()).to_pylist()]


class Driver:
    """Speaks PostgreSQL's protocol to a server on loopback, with values as text."""

    zone, tick_us = "", 1
    # Whether a time is decoded as the OID of its type and its text.
    keeps_times = False

    def connect(self, port: int, database: str, user: str = "postgres", password: str = "") -> None:
        with socket.create_connection(("127.0.0.1", port), TIMEOUT_S) as connection:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
            self.stream = connection.makefile("rwb")
        self.zone = ""
        self.send(b"", struct.pack("!i", 3 << 16) + f"user\0{user}\0database\0{database}\0\0".encode())
        if password:
            self.stream.flush()
            assert self.stream.read(9) == struct.pack("!cii", b"R", 8, 3)
            self.send(b"p", password.encode() + b"\0")
        assert isinstance(self.receive(), Rows)

    def use_precision(self, dataset: Dataset) -> None:
        self.tick_us = 1000 if dataset.precision == "ms" else 1

    def execute(self, sql: str) -> None:
        self.send(b"Q", sql.encode() + b"\0")
        answer = self.receive()
        assert isinstance(answer, Rows), f"{sql}: {answer}"

    def query(self, sql: str, zone: str) -> Answer:
        if zone != self.zone:
            self.execute(f"SET TimeZone = '{zone}'")
            self.zone = zone
        # The rows are decoded by the types that the statement has before it runs.
        self.send(b"P", b"\0" + sql.encode() + bytes(3))
        self.send(b"D", b"S\0")
        self.send(b"B", bytes(8))
        self.send(b"E", bytes(5))
        self.send(b"S", b"")
        return self.receive()

    def send(self, kind: bytes, body: bytes) -> None:
        self.stream.write(kind + struct.pack("!i", len(body) + 4) + body)

    def receive(self) -> Answer:
        """Reads messages until the server is ready for the next query."""
        self.stream.flush()
        rows, failure = Rows([], []), None
        decoders: list[Callable[[str], Cell]] = []
        while True:
            kind, length = struct.unpack("!ci", self.stream.read(5))
            body, at = self.stream.read(length - 4), 2
            if kind == b"Z":
                return failure or rows
            if kind == b"E":
                fields = {part[:1]: part[1:] for part in body.decode().split("\0")}
                failure = Failure(fields["C"], fields["M"], fields.get("D", ""))
            while kind == b"T" and at < len(body):
                end = body.index(0, at)
                rows.names.append(body[at:end].decode())
                rows.columns.append([])
                decoders.append(self.decoder(struct.unpack_from("!i", body, end + 7)[0]))
                at = end + 19
            if kind == b"D":
                for column, decode in zip(rows.columns, decoders, strict=True):
                    (size,) = struct.unpack_from("!i", body, at)
                    column.append(None if size < 0 else decode(body[at + 4 : at + 4 + size].decode()))
                    at += 4 + max(size, 0)

    def decoder(self, type_id: int) -> Callable[[str], Cell]:
        match type_id:
            case 16:
                return lambda text: text == "t"
            case 20 | 21 | 23:
                return int
            case 700:
                return lambda text: float(struct.unpack("f", struct.pack("f", float(text)))[0])
            case 701:
                return float
            case 1700:
                return Decimal
            case 1082 | 1083 | 1114 | 1184 | 1186 if self.keeps_times:
                return lambda text: f"{type_id} {text}"
            case 1082 | 1114 | 1184:
                return self.instant
            case 1186:
                return Interval
        return str

    def instant(self, text: str) -> Cell:
        """A date or timestamp as the documented TIMESTAMP of a result: local, and rounded down to the precision."""
        try:
            time = datetime.fromisoformat(text)
        except ValueError:
            # Infinity, or a year that Python lacks.
            return text
        elapsed = (time if time.tzinfo else time.replace(tzinfo=ZoneInfo(self.zone))) - EPOCH
        return Instant(elapsed // timedelta(microseconds=self.tick_us) * self.tick_us)


class Postgres(Driver):
    """A server that trusts the user `postgres`."""

    def __init__(self, port: int) -> None:
        self.connect(port, "postgres")
        self.execute(f"DROP DATABASE IF EXISTS {DATABASE}")
        # Text is ordered by its bytes, and letters are those of Unicode.
        self.execute(f"CREATE DATABASE {DATABASE} TEMPLATE template0 LC_COLLATE 'C' LC_CTYPE 'C.UTF-8'")
        self.stream.close()
        self.connect(port, DATABASE)
        columns = ", ".join(f"{name} {column.in_postgresql}" for name, column in COLUMNS.items())
        self.execute(f"CREATE TABLE events (ts timestamptz, k int, seen timestamptz, {columns}); {FUNCTIONS}")
        self.execute("CREATE TABLE readings (LIKE events, site text, level int, tbname text)")
        for child in CHILDREN:
            self.execute(f"CREATE VIEW {child} AS SELECT * FROM readings WHERE tbname = '{child}'")

    def load(self, dataset: Dataset) -> None:
        self.use_precision(dataset)
        self.execute("TRUNCATE readings, events")
        for table, rows in dataset.tables.items():
            target, tags = ("readings", [*CHILDREN[table], table]) if table in CHILDREN else (table, [])
            values = "), (".join(", ".join(map(quoted, [*row.values(), *tags])) for row in rows)
            self.execute(f"INSERT INTO {target} VALUES ({values})")


class TidemarkPort(Tidemark):
    """Sends the queries to the PostgreSQL port, with the driver that PostgreSQL gets them from."""

    def __init__(self, address: str, port: int) -> None:
        super().__init__(address)
        self.driver = Driver()
        self.driver.connect(port, "postgres", "root", "taosdata")

    def load(self, dataset: Dataset) -> None:
        super().load(dataset)
        self.driver.use_precision(dataset)
        self.driver.execute(f"SET search_path = {DATABASE}")

    def query(self, sql: str, zone: str) -> Answer:
        answer = self.driver.query(sql, zone)
        if isinstance(answer, Rows):
            return answer
        code = re.search(r"0x[0-9a-f]{4}", answer.detail.lower())
        return Failure(code[0] if code else "", answer.message)
