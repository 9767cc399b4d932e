"""Makes the WAL of a database old, and looks at its segment files."""

import time
from collections.abc import Callable
from pathlib import Path

from servers import Server

PATIENCE_SECONDS = 300
# The magic and the format number, as in docs/internals/wal-format.md.
COMPRESSED_HEADER = b"TIDEWAL\n\x02\0\0\0"


def age(server: Server, database: str) -> None:
    """The server then treats the closed segments as it would after a day: it keeps those that are unread."""
    server.sql(f"ALTER DATABASE {database} WAL_RETENTION_PERIOD 1")


def await_compression(server: Server) -> None:
    wait_until("all closed segments are compressed", lambda: all(map(is_compressed, closed_segments(server))))


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise RuntimeError(f"gave up waiting until {what}")
        time.sleep(0.1)


def closed_segments(server: Server) -> list[Path]:
    return [segment for wal in server.data.glob("vnode/*/wal") for segment in sorted(wal.glob("*.log"))[:-1]]


def closed_bytes(server: Server) -> int:
    """Includes the index files, which only plain segments have."""
    files = [file for segment in closed_segments(server) for file in (segment, segment.with_suffix(".idx"))]
    return sum(file.stat().st_size for file in files if file.exists())


def is_compressed(segment: Path) -> bool:
    try:
        with segment.open("rb") as file:
            return file.read(len(COMPRESSED_HEADER)) == COMPRESSED_HEADER
    except FileNotFoundError:
        # Retention has just deleted it.
        return False
