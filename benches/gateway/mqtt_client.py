"""MQTT 3.1.1 clients that handle packets in bulk, so that a message costs them far less than it costs a broker.

All PUBLISH packets of a stream have one size. A field of consecutive packets is then a slice with a stride.
"""

import select
import socket
import struct
from collections.abc import Callable, Iterable

TIMEOUT_SECONDS = 120
PINGREQ, PINGRESP, DISCONNECT = b"\xc0\0", b"\xd0\0", b"\xe0\0"


def text(value: str) -> bytes:
    return struct.pack(">H", len(value)) + value.encode()


def packet(header: int, body: bytes) -> bytes:
    if len(body) > 127:
        raise ValueError("the length must fit one byte")
    return bytes([header, len(body)]) + body


class Stream:
    """Numbered QoS 1 messages on one topic, as packets."""

    def __init__(self, topic: str, count: int) -> None:
        self.count = count
        self.id_at = 4 + len(topic)
        ids = [struct.pack(">H", n % 65_535 + 1) for n in range(count)]
        payloads = (f'{{"number":{10**8 + n},"current":1{n % 10}.25,"voltage":2{n % 4}0}}' for n in range(count))
        self.packets = b"".join(
            packet(0x32, text(topic) + id + payload.encode()) for id, payload in zip(ids, payloads, strict=True)
        )
        self.pubacks = b"".join(b"\x40\2" + id for id in ids)
        self.size = len(self.packets) // count
        self.without_ids = bytearray(self.packets)
        self.take_ids(self.without_ids)

    def take_ids(self, packets: bytearray) -> bytearray:
        """Sets the packet ids to 0, and returns a PUBACK for each."""
        count = len(packets) // self.size
        pubacks = bytearray(b"\x40\2\0\0" * count)
        for byte in (0, 1):
            pubacks[2 + byte :: 4] = packets[self.id_at + byte :: self.size]
            packets[self.id_at + byte :: self.size] = bytes(count)
        return pubacks


class Client:
    """Sends CONNECT without waiting for the answer, so that many can connect at once."""

    def __init__(self, address: str, client_id: str, user: str, is_persistent: bool = False) -> None:
        host, port = address.split(":")
        self.socket = socket.socket()
        # Unlike a timeout of Python's, these cost no system call.
        for option in (socket.SO_RCVTIMEO, socket.SO_SNDTIMEO):
            self.socket.setsockopt(socket.SOL_SOCKET, option, struct.pack("ll", TIMEOUT_SECONDS, 0))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        # Closing leaves no port in TIME_WAIT.
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.socket.connect((host, int(port)))
        flags = 0x80 if is_persistent else 0x82
        self.socket.sendall(packet(0x10, text("MQTT") + bytes([4, flags, 0, 0]) + text(client_id) + text(user)))

    def expect(self, expected: bytes) -> None:
        received = self.socket.recv(len(expected), socket.MSG_WAITALL)
        if received != expected:
            raise RuntimeError(f"expected {expected!r}, received {received!r}")

    def expect_connack(self, is_session_present: bool = False) -> None:
        self.expect(bytes([0x20, 2, is_session_present, 0]))

    def read(self) -> bytes:
        received = self.socket.recv(1 << 16)
        if not received:
            raise RuntimeError("the broker closed the connection")
        return received


def subscribe(subscriptions: list[tuple[Client, str]]) -> None:
    """Subscribes each client to its filter at QoS 1."""
    for client, topic_filter in subscriptions:
        client.socket.sendall(packet(0x82, b"\0\1" + text(topic_filter) + b"\1"))
    for client, _ in subscriptions:
        client.expect(b"\x90\3\0\1\1")


def ping(clients: list[Client]) -> None:
    """Returns once the broker has read what the clients have sent."""
    for client in clients:
        client.socket.sendall(PINGREQ)
    for client in clients:
        client.expect(PINGRESP)


def disconnect(clients: list[Client]) -> None:
    for client in clients:
        client.socket.sendall(DISCONNECT)
    for client in clients:
        with client.socket:
            if client.socket.recv(1):
                raise RuntimeError("a packet arrived after the last one that was due")


class Publisher:
    """Publishes a stream with at most `in_flight` unacknowledged messages, and checks each PUBACK."""

    def __init__(self, client: Client, stream: Stream, in_flight: int) -> None:
        self.client, self.stream, self.in_flight = client, stream, in_flight
        self.sent = self.puback_bytes = self.goal = 0

    def advance(self) -> None:
        end = min(self.goal, self.puback_bytes // 4 + self.in_flight)
        if end > self.sent:
            self.client.socket.sendall(self.stream.packets[self.sent * self.stream.size : end * self.stream.size])
            self.sent = end

    def read(self) -> bool:
        """Returns whether it has reached its goal."""
        received = self.client.read()
        if not self.stream.pubacks.startswith(received, self.puback_bytes):
            raise RuntimeError(f"expected PUBACKs in order, received {received[:40]!r}")
        self.puback_bytes += len(received)
        self.advance()
        return self.puback_bytes == 4 * self.goal


class Subscriber:
    """Acknowledges a stream, and checks every byte: no message may be missing, repeated or out of order."""

    def __init__(self, client: Client, stream: Stream) -> None:
        self.client, self.stream = client, stream
        self.position = self.goal = 0
        self.rest = bytearray()

    def read(self) -> bool:
        """Returns whether it has reached its goal."""
        packets = self.rest + self.client.read()
        whole = len(packets) - len(packets) % self.stream.size
        self.rest = packets[whole:]
        del packets[whole:]
        pubacks = self.stream.take_ids(packets)
        if not self.stream.without_ids.startswith(packets, self.position):
            raise RuntimeError(f"wrong messages from number {self.position // self.stream.size} on")
        self.client.socket.sendall(pubacks)
        self.position += whole
        return self.position == self.goal * self.stream.size


def transfer(publishers: list[Publisher], subscribers: list[Subscriber], goals: Iterable[int]) -> None:
    """For each goal in turn, runs the clients until all have handled that many messages of their streams."""
    ends: list[Publisher | Subscriber] = [*publishers, *subscribers]
    readers: dict[int, Callable[[], bool]] = {end.client.socket.fileno(): end.read for end in ends}
    with select.epoll() as poller:
        for descriptor in readers:
            poller.register(descriptor, select.EPOLLIN)
        for goal in goals:
            for end in ends:
                end.goal = goal
            for publisher in publishers:
                publisher.advance()
            unfinished = len(ends)
            while unfinished:
                events = poller.poll(TIMEOUT_SECONDS)
                if not events:
                    raise RuntimeError(f"{unfinished} clients are missing packets")
                for descriptor, _ in events:
                    unfinished -= readers[descriptor]()
