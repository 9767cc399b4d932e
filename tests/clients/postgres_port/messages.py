"""A client that sends PostgreSQL's messages byte by byte as a test gives them."""

import socket
import struct
from typing import Self

from postgres_port.port import HOST, PATIENCE_S, Port

SSL_REQUEST = struct.pack("!ihh", 8, 1234, 5679)
GSS_REQUEST = struct.pack("!ihh", 8, 1234, 5680)


def message(kind: str, body: bytes = b"") -> bytes:
    return kind.encode() + struct.pack("!i", len(body) + 4) + body


def strings(*texts: str) -> bytes:
    return b"".join(text.encode() + b"\0" for text in texts)


def startup(minor: int = 0, **parameters: str) -> bytes:
    pairs = [text for pair in ({"user": "root"} | parameters).items() for text in pair]
    return message("", struct.pack("!hh", 3, minor) + strings(*pairs, ""))


def query(sql: str) -> bytes:
    return message("Q", strings(sql))


def parse(sql: str, name: str = "") -> bytes:
    return message("P", strings(name, sql) + b"\0\0")


def bind(*values: object, statement: str = "", portal: str = "") -> bytes:
    texts = b"".join(struct.pack("!i", len(text)) + text for text in (str(value).encode() for value in values))
    return message("B", strings(portal, statement) + struct.pack("!hh", 0, len(values)) + texts + b"\0\0")


def describe(target: str, name: str = "") -> bytes:
    return message("D", target.encode() + strings(name))


def execute(portal: str = "", rows: int = 0) -> bytes:
    return message("E", strings(portal) + struct.pack("!i", rows))


SYNC, FLUSH = message("S"), message("H")


class Wire:
    """`error` has the fields of the last ErrorResponse, and `bodies` the body of the last message of each type."""

    def __init__(self, port: Port) -> None:
        self.port = port
        self.socket = socket.create_connection((HOST, port.number), PATIENCE_S)
        self.input = self.socket.makefile("rb")
        self.error: dict[str, str] = {}
        self.bodies: dict[str, bytes] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self.input.close()
        self.socket.close()

    def log_in(self, password: str = "taosdata", **parameters: str) -> Self:
        replies = self.ask(startup(0, **parameters), message("p", strings(password)))
        assert replies.endswith("KZ"), self.error
        return self

    def ask(self, *messages: bytes, until: str = "Z") -> str:
        """Sends `messages`, and returns the types of the replies up to one in `until`, or a dot at the end."""
        self.socket.sendall(b"".join(messages))
        kinds = []
        while header := self.input.read(5):
            kind, body = chr(header[0]), self.input.read(int.from_bytes(header[1:], "big") - 4)
            kinds.append(kind)
            self.bodies[kind] = body
            if kind == "E":
                self.error = {chr(field[0]): field[1:].decode() for field in body.split(b"\0") if field}
            if kind in until:
                return "".join(kinds)
        return "".join(kinds) + "."

    def cancel(self, key: bytes | None = None) -> None:
        """Returns once the server has handled the request."""
        with Wire(self.port) as other:
            assert other.ask(struct.pack("!ihh", 16, 1234, 5678) + (key or self.bodies["K"])) == "."
