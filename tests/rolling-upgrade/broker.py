"""An MQTT 3.1.1 broker for sources. It accepts every subscription, sends no message and keeps no session."""

from contextlib import contextmanager, suppress
from socketserver import StreamRequestHandler, ThreadingTCPServer
from threading import Thread

CONNECT, SUBSCRIBE, PINGREQ = 1, 8, 12


class Client(StreamRequestHandler):
    def handle(self):
        with suppress(ConnectionError):
            while len(header := self.rfile.read(2)) == 2:
                assert header[1] < 128, "the length has one byte"
                body = self.rfile.read(header[1])
                answers = {CONNECT: b"\x20\2\0\0", SUBSCRIBE: b"\x90\3" + body[:2] + b"\1", PINGREQ: b"\xd0\0"}
                self.wfile.write(answers.get(header[0] >> 4, b""))


@contextmanager
def forgetful_broker():
    """Yields its port."""
    with ThreadingTCPServer(("127.0.0.1", 0), Client) as server:
        server.daemon_threads = True
        Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()
