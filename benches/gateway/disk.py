"""What the disk of the temporary directory does without a database, and a way to slow its syncs for all systems."""

import ctypes
import os
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory, TemporaryFile
from threading import Event

SLOW_SYNC_MS = 20
# About the WAL record of one row.
RECORD_BYTES = 192
PAGE_BYTES = 4096
FILE_BYTES = 4 << 20
BLOCK_BYTES = 1 << 20


@dataclass
class SlowSync:
    """Affects the processes that preload `library`, but only within `slowed`, so their setup stays fast."""

    library: Path
    switch: Path

    @property
    def environment(self) -> list[str]:
        return [f"LD_PRELOAD={self.library}"]

    @contextmanager
    def slowed(self) -> Iterator[None]:
        self.switch.touch()
        try:
            yield
        finally:
            self.switch.unlink()

    def overwrite_rate(self, seconds: float) -> float:
        """Writes a second of a loop that overwrites zeros with one record, and calls the library's `fdatasync`."""
        fdatasync = ctypes.CDLL(str(self.library), use_errno=True).fdatasync
        record, writes = os.urandom(RECORD_BYTES), 0
        with TemporaryFile(buffering=0) as file:
            # Larger writes may give the page cache larger units, which cost more to write back.
            for _ in range(FILE_BYTES // PAGE_BYTES):
                file.write(bytes(PAGE_BYTES))
            os.fsync(file)
            started = time.perf_counter()
            while (elapsed := time.perf_counter() - started) < seconds:
                os.pwrite(file.fileno(), record, writes % (FILE_BYTES // RECORD_BYTES) * RECORD_BYTES)
                if fdatasync(file.fileno()):
                    raise OSError(ctypes.get_errno(), "fdatasync failed")
                writes += 1
        return writes / elapsed


@contextmanager
def slow_sync() -> Iterator[SlowSync]:
    with TemporaryDirectory() as folder:
        # PostgreSQL may run as another user.
        os.chmod(folder, 0o755)
        library, switch = Path(folder) / "slow_sync.so", Path(folder) / "slow"
        flags = ["-O2", "-shared", "-fPIC", f'-DSWITCH="{switch}"', f"-DSYNC_NS={SLOW_SYNC_MS * 10**6}"]
        subprocess.run(["cc", *flags, "-o", library, Path(__file__).with_name("slow_sync.c")], check=True)
        library.chmod(0o755)
        yield SlowSync(library, switch)


def append_seconds(size_bytes: int) -> float:
    """Until so many bytes are durable in a new file. A second thread keeps the disk busy while the first appends."""
    block, is_written = memoryview(os.urandom(BLOCK_BYTES)), Event()
    with TemporaryFile() as file, ThreadPoolExecutor(1) as pool:

        def sync() -> None:
            while not is_written.is_set():
                os.fdatasync(file)
            os.fdatasync(file)

        started, syncing = time.perf_counter(), pool.submit(sync)
        try:
            for offset in range(0, size_bytes, BLOCK_BYTES):
                file.write(block[: size_bytes - offset])
            file.flush()
        finally:
            is_written.set()
        syncing.result()
        return time.perf_counter() - started
