"""What groups without members cost a server that keeps old segments for them."""

import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median

import segments
from servers import DATABASE, Server, tidemark
from tmq import subscribed

GROUPS = 1_000
# Each device has one write. The backlog has this many segments in each vgroup.
ROWS_PER_DEVICE = 100
SEGMENTS = 20
# Time for the compaction that follows the flushes.
SETTLE_SECONDS = 6
MEASURED_SECONDS = 10
SHOW = "SHOW SUBSCRIPTIONS"


def cost(binary: Path, rounds: int) -> Iterator[str]:
    """The reference has the same backlog, and one group."""
    with ExitStack() as stack:
        reference, shared, filtered = servers = [stack.enter_context(tidemark(binary)) for _ in range(3)]
        prepare(reference, [""], 1)
        prepare(shared, [""], GROUPS)
        # A topic's only message is its device's write, so the server has to search for it.
        prepare(filtered, [f"WHERE tbname = 'd{device}' AND voltage > 0" for device in range(GROUPS)], 1)
        time.sleep(SETTLE_SECONDS)
        for server in servers:
            segments.age(server, DATABASE)
        for server in servers:
            segments.await_compression(server)

        def each(measure: Callable[[Server], float]) -> list[float]:
            turns = [[measure(server) for server in servers] for _ in range(rounds)]
            return [median(figures) for figures in zip(*turns, strict=True)]

        yield from table("idle, from the expiry on", "% of a core", idle_percents(servers))
        searches = [finish_search(server, groups) for server, groups in zip(servers, [1, GROUPS, GROUPS], strict=True)]
        yield from table("the rest of the search for unread messages", "CPU s", searches)
        yield from table("idle", "% of a core", idle_percents(servers))
        yield from table("a consumer joins, reads a message and leaves", "ms", each(partial(session_ms, binary)))
        yield from table(SHOW, "ms", each(show_ms))


def table(work: str, unit: str, figures: list[float]) -> Iterator[str]:
    reference, *measured = figures
    for topics, figure in zip(["one topic", f"{GROUPS:,} filtered topics"], measured, strict=True):
        yield f"{GROUPS:,} groups of {topics}: {work} | {figure:.3g} {unit} | One group: {reference:.3g} |"


def prepare(server: Server, filters: list[str], groups_per_topic: int) -> None:
    """Makes a topic for each filter, and then the rows that its groups have not read."""
    meters = f"{DATABASE}.meters"
    server.sql(f"CREATE STABLE {meters} (ts TIMESTAMP, current FLOAT, voltage INT) TAGS (site INT)")

    def commit(topic: int, group: int) -> None:
        with subscribed(server, f"t{topic}", f"g{group}") as consumer:
            consumer.commit_start()

    for topic, where in enumerate(filters):
        server.sql(f"CREATE TOPIC t{topic} AS SELECT ts, current, voltage FROM {meters} {where}")
    with ThreadPoolExecutor(8) as pool:
        commits = [pool.submit(commit, t, g) for t in range(len(filters)) for g in range(groups_per_topic)]
        for done in commits:
            done.result()
    start_ns = time.time_ns()
    for device in range(GROUPS):
        values = " ".join(f"({start_ns + n}, {n * device % 997 / 10}, {220 + n % 7})" for n in range(ROWS_PER_DEVICE))
        server.sql(f"INSERT INTO {DATABASE}.d{device} USING {meters} TAGS ({device % 10}) VALUES {values}")
        if (device + 1) % (GROUPS // SEGMENTS) == 0:
            server.sql(f"FLUSH DATABASE {DATABASE}")


def idle_percents(servers: list[Server]) -> list[float]:
    starts = [server.cpu_seconds() for server in servers]
    time.sleep(MEASURED_SECONDS)
    used = [server.cpu_seconds() - start for server, start in zip(servers, starts, strict=True)]
    return [seconds / MEASURED_SECONDS * 100 for seconds in used]


def finish_search(server: Server, groups: int) -> float:
    """Segments count as held once they are searched for every topic."""

    def is_found() -> bool:
        rows = server.rows(SHOW)
        holders = {(row["topic_name"], row["consumer_group"]) for row in rows if row["held_bytes"]}
        return len(holders) == groups and all(row["lag"] == 0 or row["oldest_ms"] is not None for row in rows)

    before = server.cpu_seconds()
    segments.wait_until("each group holds segments, and its first message is found", is_found)
    return server.cpu_seconds() - before


def session_ms(binary: Path, server: Server) -> float:
    """It includes the start of the program and the login. The group exists, because its topic may be full."""
    command = [str(binary), "subscribe", "t0", "-g", "g0", "-h", server.grpc, "--commit", "never", "--limit", "1"]
    start = time.perf_counter()
    subprocess.run(command, capture_output=True, check=True, timeout=segments.PATIENCE_SECONDS)
    return (time.perf_counter() - start) * 1000


def show_ms(server: Server) -> float:
    start = time.perf_counter()
    server.post("/rest/sql", SHOW.encode())
    return (time.perf_counter() - start) * 1000
