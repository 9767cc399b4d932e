"""A frame-level client of TDengine's WebSocket protocol, for replaying what connectors send."""

import io
import itertools
import json
import struct
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

from websockets.sync.client import connect

Reply = dict[str, Any]
Row = tuple[Any, ...]

ROOT = {"user": "root", "password": "taosdata"}
FIXED = {1: "?", 2: "b", 3: "h", 4: "i", 5: "q", 6: "f", 7: "d", 9: "q", 11: "B", 12: "H", 13: "I", 14: "Q"}
DECIMALS = (17, 21)
BLOB = 18
ENCODINGS = {8: "utf-8", 10: "utf-32-le", 15: "utf-8"}


class Reader(io.BytesIO):
    def unpack(self, layout: str) -> Row:
        return struct.unpack("<" + layout, self.read(struct.calcsize("<" + layout)))

    def varint(self) -> int:
        byte = self.read(1)[0]
        return byte if byte < 0x80 else byte & 0x7F | self.varint() << 7

    def text(self) -> str:
        return self.read(self.varint())[:-1].decode()


def decode_column(reader: Reader, kind: int, size: bytes, rows: int, length: int) -> list[Any]:
    if kind in FIXED or kind in DECIMALS:
        bitmap = reader.read((rows + 7) // 8)
        assert length == rows * size[0 if kind in FIXED else 3]
        if kind in FIXED:
            values = reader.unpack(f"{rows}{FIXED[kind]}")
        else:
            unscaled = (int.from_bytes(reader.read(size[3]), "little", signed=True) for _ in range(rows))
            values = tuple(Decimal(f"{value}e-{size[0]}") for value in unscaled)
        return [None if bitmap[row // 8] & 0x80 >> row % 8 else value for row, value in enumerate(values)]
    offsets, area = reader.unpack(f"{rows}i"), reader.read(length)

    def value_at(at: int) -> str | bytes:
        start = at + (4 if kind == BLOB else 2)
        data = area[start : start + int.from_bytes(area[at:start], "little")]
        return data.decode(ENCODINGS[kind]) if kind in ENCODINGS else data

    return [None if at == -1 else value_at(at) for at in offsets]


def decode_block(block: bytes) -> list[Row]:
    """The rows of a raw block. Checks what connectors rely on."""
    reader = Reader(block)
    _, length, rows, count, _, _ = reader.unpack("4iIQ")
    assert length == len(block) and 0 < rows <= 4096
    schema = [reader.unpack("B4s") for _ in range(count)]
    lengths = reader.unpack(f"{count}i")
    columns = [decode_column(reader, kind, size, rows, n) for (kind, size), n in zip(schema, lengths, strict=True)]
    assert reader.read() == b"\0"
    return list(zip(*columns, strict=True))


@dataclass
class TableBlock:
    table: str | None
    columns: list[str]
    precision: int
    rows: list[Row]


def decode_payload(payload: bytes) -> list[TableBlock]:
    """The blocks of a TMQ data message."""
    reader = Reader(payload)
    version, skip, count, with_table_name, with_schema = reader.unpack("BI18xi??")
    assert (version, skip, with_schema) == (100, 18, True) and count > 0
    blocks = []
    for _ in range(count):
        entry = reader.read(reader.varint())
        width, _ = reader.varint() // 2, reader.varint()
        names = [(reader.read(2), reader.varint(), reader.varint(), reader.text())[-1] for _ in range(width)]
        blocks.append(
            TableBlock(reader.text() if with_table_name else None, names, entry[17], decode_block(entry[18:]))
        )
    assert reader.read() == bytes(8)
    return blocks


class Socket:
    """One WebSocket. `options` go to `websockets.sync.client.connect`."""

    def __init__(self, http: str, path: str = "/ws", **options: Any) -> None:
        options = {"compression": None, "max_size": None, "ping_interval": None, "proxy": None} | options
        self.ws = connect(f"ws://{http}{path}", **options).__enter__()
        self.req_ids = itertools.count(1)

    def log_in(self, db: str | None = None) -> "Socket":
        self.ok("conn", db=db, **ROOT)
        return self

    def send(self, action: str, **args: Any) -> int:
        """Sends a JSON request and returns its `req_id`."""
        args.setdefault("req_id", next(self.req_ids))
        self.ws.send(json.dumps({"action": action, "args": args}))
        return int(args["req_id"])

    def receive(self) -> Any:
        """The next reply: decoded JSON, or the bytes of a binary one."""
        message = self.ws.recv(timeout=60)
        if isinstance(message, bytes):
            return message
        reply = json.loads(message)
        assert reply.keys() >= {"code", "message", "action", "req_id"} and reply["timing"] >= 0
        return reply

    def call(self, action: str, **args: Any) -> Any:
        req_id = self.send(action, **args)
        reply = self.receive()
        assert isinstance(reply, bytes) or (reply["action"], reply["req_id"]) == (action, req_id), reply
        return reply

    def ok(self, action: str, **args: Any) -> Reply:
        reply: Reply = self.call(action, **args)
        assert (reply["code"], reply["message"]) == (0, ""), reply
        return reply

    def binary(self, action: int, resource: int = 0, body: bytes = b"", req_id: int = 7) -> Any:
        self.ws.send(struct.pack("<3Q", req_id, resource, action) + body)
        return self.receive()

    def query(self, sql: str, action: int = 6, req_id: int = 7) -> Any:
        return self.binary(action, 0, struct.pack("<HI", 1, len(sql.encode())) + sql.encode(), req_id)

    def fetch(self, result: int) -> list[Row]:
        """The next block of a result, or nothing at its end."""
        frame = self.binary(7, result, b"\1\0")
        assert frame[34:42] == bytes(8), frame[42:]
        return [] if frame[50] else decode_block(frame[55:])

    def fetch_all(self, result: int) -> list[Row]:
        return [row for block in iter(lambda: self.fetch(result), []) for row in block]

    def rows(self, sql: str) -> list[Row]:
        reply = self.query(sql)
        assert reply["code"] == 0, reply
        return self.fetch_all(reply["id"])

    def subscribe(self, topic: str, **args: Any) -> "Socket":
        defaults = {"group_id": "g", "offset_rest": "earliest", "auto_commit": "false"}
        self.ok("subscribe", topics=[topic], **ROOT | defaults | args)
        return self

    def poll(self, **args: Any) -> Reply:
        """Waits for a message."""
        reply = self.ok("poll", blocking_time=30_000, **args)
        assert reply["have_message"]
        return reply

    def blocks(self, message: Reply) -> list[TableBlock]:
        return decode_payload(self.call("fetch_raw_data", message_id=message["message_id"])[56:])

    def drop(self) -> None:
        """Ends the TCP connection without a close frame."""
        self.ws.close_socket()
