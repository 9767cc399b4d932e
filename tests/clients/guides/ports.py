"""Moves the addresses of a page to free loopback ports, so that its commands reach only the test's own processes."""

import re
import socket

from reserved_port import reserved_port

GRPC, HTTP, MQTT, WEBHOOK = 6030, 6041, 1883, 8080
HOST = "127.0.0.1"
NAMED = re.compile(r"(127\.0\.0\.1:|-p |--port |['\"]port['\"] ?[=:] ?['\"]?)(\d{2,5})\b")


class Ports:
    def __init__(self) -> None:
        self.reserved: dict[int, socket.socket] = {}

    def __getitem__(self, port: int) -> int:
        if port not in self.reserved:
            self.reserved[port] = reserved_port()
        return int(self.reserved[port].getsockname()[1])

    def move(self, text: str) -> str:
        text = re.sub(r"\b(localhost|0\.0\.0\.0)\b", HOST, text)
        return NAMED.sub(lambda named: f"{named[1]}{self[int(named[2])]}", text)

    def close(self) -> None:
        for reserved in self.reserved.values():
            reserved.close()


def foreign_addresses(text: str) -> list[str]:
    """The addresses that `Ports.move` cannot move: other hosts, and default ports."""
    addresses = re.findall(r"\w://(?:[^\s/@]*@)?([^\s/?'\"]+)", text)
    addresses += re.findall(r"bootstrapServers['\"] ?[=:] ?['\"]([^'\"]+)", text)
    has_port = ":1" if re.search(r"['\"]port['\"]", text) else ""
    addresses += [host + has_port for host in re.findall(r"['\"]host['\"] ?[=:] ?['\"]([^'\"]+)", text)]
    addresses += [host if ":" in host else f"{host}:1" for host in re.findall(r" (?:-h|--host) ([\w.:-]+)", text)]
    return [address for address in addresses if not re.fullmatch(r"(localhost|127\.0\.0\.1):\d+", address)]
