"""Single Kafka requests for partition 0 of one topic, without a client library."""

import socket
import struct


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def sized(data: bytes) -> bytes:
    return struct.pack(">i", len(data)) + data


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def batch(value: bytes) -> bytes:
    """One record without a key. Each of its lengths must fit one byte."""
    record = bytes([0, 0, 0, 1, 2 * len(value)]) + value + b"\0"
    checked = struct.pack(">hiqqqhii", 0, 0, 0, 0, -1, -1, -1, 1) + bytes([2 * len(record)]) + record
    return bytes(8) + sized(struct.pack(">ibI", -1, 2, crc32c(checked)) + checked)


def error_code(address: str, user: str, password: str, request: str, topic: str, value: bytes = b"") -> int | None:
    """The partition's code in the response, or None if the server closes the connection. No user means no login."""
    partition = struct.pack(">i", 1) + string(topic) + struct.pack(">ii", 1, 0)
    key, version, before, after = {
        "produce": (0, 3, struct.pack(">hhi", -1, -1, 60_000), sized(batch(value))),
        "fetch": (1, 4, struct.pack(">iiiib", -1, 0, 0, 1024, 0), struct.pack(">qi", 0, 1024)),
        "list offsets": (2, 1, struct.pack(">i", -1), struct.pack(">q", -1)),
        "commit": (8, 2, string("kafka") + struct.pack(">ihq", -1, 0, -1), struct.pack(">qh", 0, 0)),
    }[request]
    frames = [struct.pack(">hhih", 17, 0, 0, -1) + string("PLAIN"), f"\0{user}\0{password}".encode()] if user else []
    frames.append(struct.pack(">hhih", key, version, 0, -1) + before + partition + after)
    host, port = address.split(":")
    with socket.create_connection((host, int(port)), timeout=60) as connection, connection.makefile("rb") as replies:
        for frame in frames:
            connection.sendall(sized(frame))
            if not (size := replies.read(4)):
                return None
            reply = replies.read(int.from_bytes(size, "big"))
    return struct.unpack_from(">h", reply, reply.index(partition) + len(partition))[0]
