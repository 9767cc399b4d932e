"""The receiver of an HTTP sink. It parses only what it must, because it shares the cores with the server."""

import socket
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from slow_bucket import serving


@dataclass
class Webhook:
    url: str
    # A message that is sent again counts once.
    bodies: set[bytes]


@contextmanager
def webhook() -> Iterator[Webhook]:
    bodies: set[bytes] = set()

    def serve(connection: socket.socket) -> None:
        with connection.makefile("rb") as requests:
            length = 0
            for line in requests:
                if line.lower().startswith(b"content-length:"):
                    length = int(line.split(b":")[1])
                elif line == b"\r\n":
                    if length:
                        bodies.add(requests.read(length))
                    length = 0
                    connection.sendall(b"HTTP/1.1 204 No Content\r\n\r\n")

    with serving(serve) as (host, port):
        yield Webhook(f"http://{host}:{port}/rows", bodies)
