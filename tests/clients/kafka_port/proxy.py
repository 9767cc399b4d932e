"""A TCP proxy whose connections a test can cut."""

import contextlib
import socket
import threading
from collections.abc import Iterator

from kafka_port.broker import HOST


class Proxy:
    """Set `target` to a HOST:PORT before the first connection."""

    def __init__(self) -> None:
        self._listener = socket.create_server((HOST, 0))
        self.address = f"{HOST}:{self._listener.getsockname()[1]}"
        self.target = ""
        self._sockets: list[socket.socket] = []
        self._open = threading.Lock()
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        with self.cut():
            _shut(self._listener)
            self._listener.close()

    @contextlib.contextmanager
    def cut(self) -> Iterator[None]:
        """Ends all connections. New ones get no answer until the block ends."""
        with self._open:
            while self._sockets:
                with self._sockets.pop() as end:
                    _shut(end)
            yield

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                with self._open:
                    self._connect(client)

    def _connect(self, client: socket.socket) -> None:
        host, port = self.target.split(":")
        try:
            server = socket.create_connection((host, int(port)))
        except OSError:
            client.close()
            return
        self._sockets += [client, server]
        for ends in [(client, server), (server, client)]:
            threading.Thread(target=_copy, args=ends, daemon=True).start()


def _copy(source: socket.socket, sink: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(65_536):
            sink.sendall(data)
    _shut(sink)


def _shut(end: socket.socket) -> None:
    with contextlib.suppress(OSError):
        end.shutdown(socket.SHUT_RDWR)
