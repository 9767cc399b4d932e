"""Keeps ports for servers that start later or again.

`reserved_port.py COUNT` prints that many addresses on one line, and keeps their ports until its stdin ends.
"""

import socket
import sys


def reserved_port() -> socket.socket:
    """A bound socket that does not listen. A server with SO_REUSEADDR can listen there, and no other gets the port."""
    port = socket.socket()
    port.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    port.bind(("127.0.0.1", 0))
    return port


def address(port: socket.socket) -> str:
    return f"127.0.0.1:{port.getsockname()[1]}"


if __name__ == "__main__":
    ports = [reserved_port() for _ in range(int(sys.argv[1]))]
    print(*map(address, ports), flush=True)
    sys.stdin.read()
