"""TCP proxies in front of the nodes' peer ports, which can hold back the traffic between two processes."""

import contextlib
import os
import socket
import time
from pathlib import Path
from threading import Thread

from reserved_port import address, reserved_port


class Network:
    def __init__(self, stack):
        self.stack = stack
        # Pairs of servers. The connections that the first opens to the second are stalled.
        self.cuts: frozenset[tuple] = frozenset()
        # Runs on a proxy's thread before it forwards any bytes.
        self.before_forwarding = lambda: None

    @contextlib.contextmanager
    def broken_link(self, a, b):
        self.cuts = frozenset([(a, b), (b, a)])
        try:
            yield
        finally:
            self.cuts = frozenset()

    def add_proxy(self, node):
        """Returns the address that `node` must advertise."""
        listener = self.stack.enter_context(reserved_port())
        listener.listen()
        self.stack.callback(listener.shutdown, socket.SHUT_RDWR)
        Thread(target=self.accept, args=[listener, node], daemon=True).start()
        return address(listener)

    def accept(self, listener, node):
        with contextlib.suppress(OSError):
            while True:
                Thread(target=self.serve, args=[listener.accept()[0], node], daemon=True).start()

    def serve(self, caller, node):
        with caller, contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", node.port("grpc"))) as callee:
            link = socket_link(caller)
            opened_by = {}

            def is_cut():
                callers = [server for server, target in self.cuts if target is node]
                for server in callers:
                    if server not in opened_by:
                        opened_by[server] = link in open_files(server.process.pid)
                return any(opened_by[server] for server in callers)

            replies = Thread(target=self.forward, args=[callee, caller, is_cut], daemon=True)
            replies.start()
            self.forward(caller, callee, is_cut)
            replies.join()

    def forward(self, source, target, is_cut):
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 16):
                while is_cut():
                    time.sleep(0.05)
                self.before_forwarding()
                target.sendall(data)
        for end in (source, target):
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)


def socket_link(accepted):
    """How /proc/PID/fd names the other end of a loopback connection."""
    ends = f"0100007F:{accepted.getpeername()[1]:04X} 0100007F:{accepted.getsockname()[1]:04X}"
    # The kernel can skip a line while other sockets open and close.
    for _ in range(3):
        for line in Path("/proc/net/tcp").read_text().splitlines():
            if ends in line:
                return f"socket:[{line.split()[9]}]"
    return None


def open_files(pid):
    links = set()
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            links.add(os.readlink(descriptor))
    return links
