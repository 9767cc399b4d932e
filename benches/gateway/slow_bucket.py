"""A bucket on loopback, behind a proxy that delays and records each request.

The store keeps objects as files, checks nothing and sends with `sendfile`. The proxy forwards bodies with `splice`. So
they leave the cores to the measured server, which a real S3 server on the same machine would not.
"""

import fcntl
import os
import socket
import socketserver
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Thread
from urllib.parse import parse_qs, unquote, urlsplit
from xml.etree import ElementTree

BUCKET = "cold"
DELAY_S = 0.02
PIPE_BYTES = 1 << 20
OBJECT_HEADERS = 'ETag: "1"\r\nLast-Modified: Mon, 01 Jan 2024 00:00:00 GMT\r\n'


@dataclass(frozen=True)
class Request:
    # Of both bodies.
    body_bytes: int
    start_s: float
    end_s: float


@dataclass(frozen=True)
class Head:
    """The start of a request or a response."""

    raw: bytes
    words: list[str]
    headers: dict[str, str]

    @property
    def body_bytes(self) -> int:
        return int(self.headers.get("content-length", 0))


def read_head(connection: socket.socket) -> Head:
    """Leaves the body in the socket."""
    raw = b""
    while not raw.endswith(b"\r\n\r\n"):
        if not (waiting := connection.recv(4096, socket.MSG_PEEK)):
            raise ConnectionResetError
        end = (raw + waiting).find(b"\r\n\r\n")
        raw += connection.recv(len(waiting) if end < 0 else end + 4 - len(raw))
    first, *lines = raw.decode().strip().split("\r\n")
    fields = (line.partition(":") for line in lines)
    return Head(raw, first.split(), {name.lower(): value.strip() for name, _, value in fields})


def splice(source: int, target: int, count: int) -> None:
    """Moves `count` bytes between two descriptors without copying them to this process."""
    reader, writer = os.pipe()
    try:
        with suppress(PermissionError):
            fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, PIPE_BYTES)
        while count:
            if not (held := os.splice(source, writer, min(count, PIPE_BYTES))):
                raise ConnectionResetError
            count -= held
            while held:
                held -= os.splice(reader, target, held)
    finally:
        os.close(reader)
        os.close(writer)


def connect(address: tuple[str, int]) -> socket.socket:
    connection = socket.create_connection(address)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


@contextmanager
def serving(serve: Callable[[socket.socket], None]) -> Iterator[tuple[str, int]]:
    """Gives each connection a thread."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            self.request.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with suppress(ConnectionError):
                serve(self.request)

    class Listener(socketserver.ThreadingTCPServer):
        daemon_threads, request_queue_size = True, 256

    with Listener(("127.0.0.1", 0), Handler) as listener:
        Thread(target=listener.serve_forever).start()
        try:
            yield listener.socket.getsockname()
        finally:
            listener.shutdown()


@dataclass
class Store:
    """The requests of S3 that tiering makes."""

    root: Path

    def serve(self, client: socket.socket) -> None:
        while True:
            head = read_head(client)
            method, url = head.words[0], urlsplit(head.words[1])
            path = self.root / unquote(url.path).removeprefix(f"/{BUCKET}").lstrip("/")
            if method == "PUT":
                path.parent.mkdir(parents=True, exist_ok=True)
                with path.open("wb") as file:
                    splice(client.fileno(), file.fileno(), head.body_bytes)
                respond(client, "200 OK", 0, OBJECT_HEADERS)
            elif method == "POST":
                send_xml(client, self.delete(client.recv(head.body_bytes, socket.MSG_WAITALL)))
            elif path == self.root:
                send_xml(client, self.listing(parse_qs(url.query).get("prefix", [""])[0]))
            elif not path.is_file():
                respond(client, "404 Not Found", 0)
            elif method == "HEAD":
                respond(client, "200 OK", path.stat().st_size, OBJECT_HEADERS)
            else:
                send_object(client, path, head.headers.get("range"))

    def objects(self) -> dict[str, int]:
        """The length of each key."""
        files = (path for path in sorted(self.root.rglob("*")) if path.is_file())
        return {str(path.relative_to(self.root)): path.stat().st_size for path in files}

    def listing(self, prefix: str) -> str:
        entries = "".join(
            f"<Contents><Key>{key}</Key><Size>{size}</Size><LastModified>2024-01-01T00:00:00Z</LastModified></Contents>"
            for key, size in self.objects().items()
            if key.startswith(prefix)
        )
        return f"<ListBucketResult>{entries}</ListBucketResult>"

    def delete(self, body: bytes) -> str:
        keys = [element.text or "" for element in ElementTree.fromstring(body).iterfind(".//{*}Key")]
        for key in keys:
            (self.root / key).unlink(missing_ok=True)
        return f"<DeleteResult>{''.join(f'<Deleted><Key>{key}</Key></Deleted>' for key in keys)}</DeleteResult>"


def respond(client: socket.socket, status: str, body_bytes: int, headers: str = "") -> None:
    client.sendall(f"HTTP/1.1 {status}\r\nContent-Length: {body_bytes}\r\n{headers}\r\n".encode())


def send_xml(client: socket.socket, text: str) -> None:
    respond(client, "200 OK", len(text))
    client.sendall(text.encode())


def send_object(client: socket.socket, path: Path, wanted: str | None) -> None:
    size = path.stat().st_size
    first, _, last = (wanted or "0-").removeprefix("bytes=").partition("-")
    start, end = int(first), min(int(last) + 1, size) if last else size
    if wanted:
        headers = f"{OBJECT_HEADERS}Content-Range: bytes {start}-{end - 1}/{size}\r\n"
        respond(client, "206 Partial Content", end - start, headers)
    else:
        respond(client, "200 OK", size, OBJECT_HEADERS)
    if end > start:
        with path.open("rb") as file:
            client.sendfile(file, start, end - start)


@dataclass
class SlowBucket:
    store: Store
    store_address: tuple[str, int]
    # Of the proxy.
    address: tuple[str, int] = ("", 0)
    # Those that have been answered.
    requests: list[Request] = field(default_factory=list)

    def forward(self, client: socket.socket) -> None:
        with connect(self.store_address) as store:
            while True:
                request = read_head(client)
                start_s = time.perf_counter()
                time.sleep(DELAY_S)
                store.sendall(request.raw)
                splice(client.fileno(), store.fileno(), request.body_bytes)
                response = read_head(store)
                body_bytes = 0 if request.words[0] == "HEAD" else response.body_bytes
                last = response.raw
                if body_bytes:
                    client.sendall(response.raw)
                    splice(store.fileno(), client.fileno(), body_bytes - 1)
                    last = store.recv(1)
                # It is recorded before the client can act on the whole response.
                total_bytes = request.body_bytes + body_bytes
                self.requests.append(Request(total_bytes, start_s, time.perf_counter()))
                client.sendall(last)


def download(proxy: socket.socket, key: str, span: range, target: int) -> None:
    """Writes a part of an object to the descriptor `target`."""
    proxy.sendall(f"GET /{BUCKET}/{key} HTTP/1.1\r\nRange: bytes={span.start}-{span.stop - 1}\r\n\r\n".encode())
    if (response := read_head(proxy)).body_bytes != len(span):
        raise RuntimeError(f"{key}, {span}: {response.raw!r}")
    splice(proxy.fileno(), target, len(span))


@contextmanager
def slow_bucket() -> Iterator[SlowBucket]:
    with TemporaryDirectory() as root:
        store = Store(Path(root))
        with serving(store.serve) as store_address:
            bucket = SlowBucket(store, store_address)
            with serving(bucket.forward) as bucket.address:
                yield bucket
