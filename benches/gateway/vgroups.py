"""What vgroups cost a single server that gets no requests."""

import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from servers import tidemark

VGROUPS = 1_000
# Until then, the threads that hashed the first password or created the files still hold memory.
SETTLE_SECONDS = 30
MEASURED_SECONDS = 10


def idle(binary: Path, rounds: int) -> Iterator[str]:
    """Each round has its own server. They wait at the same time."""
    with ExitStack() as stack:
        servers = [stack.enter_context(tidemark(binary)) for _ in range(rounds)]
        time.sleep(SETTLE_SECONDS)
        before = median(server.memory_mib("RssAnon") for server in servers)
        for server in servers:
            server.create_database("idle", f"VGROUPS {VGROUPS}")
        time.sleep(SETTLE_SECONDS)
        starts = [server.cpu_seconds() for server in servers]
        time.sleep(MEASURED_SECONDS)
        cpu = median(server.cpu_seconds() - start for server, start in zip(servers, starts, strict=True))
        after = median(server.memory_mib("RssAnon") for server in servers)
    figures = f"{after:.0f} MiB of `RssAnon`, {cpu / MEASURED_SECONDS * 100:.1f} % of a core"
    yield f"{VGROUPS:,} idle vgroups | {figures} | Without them: {before:.0f} MiB |"
