"""One-row queries, one at a time on one connection: REST with Basic authentication against `tidemark sql`."""

import socket
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from statistics import median

from servers import AUTHORIZATION, Server, bench, tidemark

TABLES = 1_000
QUERIES = 5_000


def latency(binary: Path, rounds: int) -> Iterator[str]:
    with tidemark(binary) as server:
        bench(binary, server, f"write --tables {TABLES} --rows 100")
        points = server.sql("SELECT tbname, LAST(ts) FROM tidemark_bench.meters PARTITION BY tbname")
        queries = [f"SELECT * FROM tidemark_bench.{table} WHERE ts = '{ts}';" for table, ts in points]
        over_rest(server, queries)
        queries *= QUERIES // TABLES
        pairs = []
        for _ in range(rounds):
            startup = over_grpc(binary, server, queries[:1])
            pairs.append((over_rest(server, queries), over_grpc(binary, server, queries) - startup))
    rest, grpc = (median(seconds) / QUERIES * 1e6 for seconds in zip(*pairs, strict=True))
    yield f"REST point query | {rest:.0f} µs | gRPC: {grpc:.0f} | {median(a / b for a, b in pairs):.2f}"


def over_rest(server: Server, queries: list[str]) -> float:
    """Uses a bare socket, because Python's HTTP clients take as long as the query."""
    host, port = server.http.split(":")
    head = f"POST /rest/sql HTTP/1.1\r\nHost: {server.http}\r\nAuthorization: {AUTHORIZATION}\r\n"
    with socket.create_connection((host, int(port))) as connection:
        started = time.perf_counter()
        for query in queries:
            connection.sendall(f"{head}Content-Length: {len(query)}\r\n\r\n{query}".encode())
            if not (response := connection.recv(4096)).endswith(b'"rows":1}'):
                raise RuntimeError(response)
        return time.perf_counter() - started


def over_grpc(binary: Path, server: Server, queries: list[str]) -> float:
    started = time.perf_counter()
    command = [str(binary), "sql", "-h", server.grpc, "-o", "json"]
    subprocess.run(command, input="\n".join(queries), text=True, stdout=subprocess.DEVNULL, check=True)
    return time.perf_counter() - started
