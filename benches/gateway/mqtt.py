"""The MQTT listener beside Mosquitto, and beside an earlier build. All messages have QoS 1.

Mosquitto acknowledges without an fsync, also with persistence, so `--wal-level 1` is the closer comparison.
"""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median

from mqtt_client import Client, Publisher, Stream, Subscriber, disconnect, ping, subscribe, transfer
from servers import DATABASE, Server, mosquitto, tidemark

SUBSCRIBERS = 1_000
DRAINED_SESSIONS = 100
QUEUED_MESSAGES = 1_000
OFFLINE_SESSIONS = 100_000
PUBLISHERS = 100
# Mosquitto's listen backlog is 100.
CONNECTING_AT_ONCE = 100
# Mosquitto's default and Tidemark's. The faster one is the reference.
MOSQUITTO_WINDOWS = (20, 1_000)
# Lets the allocator return what connecting left behind.
SETTLE_SECONDS = 5

Start = Callable[[], AbstractContextManager[Server]]


@dataclass
class Cost:
    """Microseconds for each message."""

    elapsed: float
    broker_cpu: float
    client_cpu: float

    def __str__(self) -> str:
        return f"{1e6 / self.elapsed:,.0f}/s, CPU {self.broker_cpu:.2f} µs (clients {self.client_cpu:.2f})"


def measure(server: Server, messages: int, work: Callable[[], None]) -> Cost:
    clocks = [time.perf_counter, server.cpu_seconds, time.process_time]
    before = [clock() for clock in clocks]
    work()
    return Cost(*((clock() - start) * 1e6 / messages for clock, start in zip(clocks, before, strict=True)))


def typical(costs: list[Cost]) -> Cost:
    return Cost(*(median(getattr(cost, field) for cost in costs) for field in ("elapsed", "broker_cpu", "client_cpu")))


def compare(name: str, rounds: int, work: Callable[[Server], Cost], ours: Start, references: dict[str, Start]) -> str:
    """Runs the brokers in alternating turns, and compares with the fastest reference."""
    starts = {"": ours, **references}
    costs: dict[str, list[Cost]] = {broker: [] for broker in starts}
    for turn in range(rounds):
        for broker in reversed(starts) if turn % 2 else starts:
            with starts[broker]() as server:
                costs[broker].append(work(server))
    best = min(references, key=lambda broker: typical(costs[broker]).elapsed)
    pairs = list(zip(costs[""], costs[best], strict=True))
    speed = median(theirs.elapsed / own.elapsed for own, theirs in pairs)
    cpu = median(theirs.broker_cpu / own.broker_cpu for own, theirs in pairs)
    return f"{name} | {typical(costs[''])} | {best}: {typical(costs[best])} | {speed:.2f}, by CPU {cpu:.2f}"


@contextmanager
def broker(
    binary: Path,
    devices: int = 1,
    has_postgres: bool = False,
    environment: Sequence[str] = (),
    wal_level: int | None = None,
) -> Iterator[Server]:
    with tidemark(
        binary, has_mqtt=True, has_postgres=has_postgres, environment=environment, wal_level=wal_level
    ) as server:
        for n in range(devices):
            server.sql(f"CREATE MQTT DEVICE 'd{n}' TOKEN '{token(n)}' INTO {DATABASE}.meters")
            for privilege in ("PUBLISH", "SUBSCRIBE"):
                server.sql(f"GRANT MQTT {privilege} 'bench/#' TO DEVICE 'd{n}'")
        if server.wal_level:
            # The first session creates the database, and a clean connection ends that session.
            create_sessions(server, range(1))
            disconnect(connect(server, ["session-0"]))
            server.sql(f"ALTER DATABASE _mqtt WAL_LEVEL {server.wal_level}")
        yield server


def mosquittos(is_persistent: bool) -> dict[str, Start]:
    return {f"Mosquitto, window {window}": partial(mosquitto, window, is_persistent) for window in MOSQUITTO_WINDOWS}


def token(device: int) -> str:
    return f"benchmark-token-{device}"


def connect(server: Server, ids: list[str], is_persistent: bool = False, resumes: bool = False) -> list[Client]:
    clients = []
    for first in range(0, len(ids), CONNECTING_AT_ONCE):
        batch = [Client(server.mqtt, id, token(0), is_persistent) for id in ids[first : first + CONNECTING_AT_ONCE]]
        for client in batch:
            client.expect_connack(resumes)
        clients += batch
    return clients


def fan_out_cost(stream: Stream, in_flight: int, is_lockstep: bool, server: Server) -> Cost:
    *clients, sender = connect(server, [f"c{n}" for n in range(SUBSCRIBERS + 1)])
    subscribe([(client, "bench/all") for client in clients])
    publishers, subscribers = [Publisher(sender, stream, in_flight)], [Subscriber(client, stream) for client in clients]
    # The first message creates the tables.
    transfer(publishers, subscribers, [1])

    def work() -> None:
        transfer(publishers, subscribers, range(2, stream.count + 1) if is_lockstep else [stream.count])
        ping(clients)

    cost = measure(server, (stream.count - 1) * SUBSCRIBERS, work)
    disconnect([sender, *clients])
    return cost


def fan_out_beside(references: dict[str, Start], binary: Path, rounds: int) -> Iterator[str]:
    """The rate counts deliveries. No subscriber can fall behind by more than Tidemark's `outbound_queue`."""
    for name, messages, in_flight, is_lockstep in [
        ("20 in flight", 200, 20, False),
        ("1 in flight", 100, 1, False),
        ("each message after all have the last", 50, 1, True),
    ]:
        work = partial(fan_out_cost, Stream("bench/all", messages + 1), in_flight, is_lockstep)
        name = f"MQTT, 1 publisher to {SUBSCRIBERS:,} subscribers, {name}"
        yield compare(name, rounds, work, partial(broker, binary), references)


def fan_out(binary: Path, rounds: int) -> Iterator[str]:
    return fan_out_beside(mosquittos(is_persistent=False), binary, rounds)


def fan_out_change(earlier: Path, binary: Path, rounds: int) -> Iterator[str]:
    return fan_out_beside({earlier.name: partial(broker, earlier)}, binary, rounds)


def create_sessions(server: Server, numbers: range) -> None:
    """Each session has a subscription of its own, and is offline afterwards."""
    clients = connect(server, [f"session-{n}" for n in numbers], is_persistent=True)
    subscribe([(client, f"bench/{n}/commands") for client, n in zip(clients, numbers, strict=True)])
    disconnect(clients)


def queueing_cost(streams: list[Stream], server: Server) -> Cost:
    create_sessions(server, range(len(streams)))
    senders = connect(server, [f"sender-{n}" for n in range(len(streams))])
    publishers = [Publisher(client, stream, 20) for client, stream in zip(senders, streams, strict=True)]
    transfer(publishers, [], [1])
    cost = measure(server, len(streams) * (QUEUED_MESSAGES - 1), partial(transfer, publishers, [], [QUEUED_MESSAGES]))
    disconnect(senders)
    return cost


def draining_cost(streams: list[Stream], server: Server) -> Cost:
    queueing_cost(streams, server)

    def work() -> None:
        clients = connect(server, [f"session-{n}" for n in range(len(streams))], is_persistent=True, resumes=True)
        subscribers = [Subscriber(client, stream) for client, stream in zip(clients, streams, strict=True)]
        transfer([], subscribers, [QUEUED_MESSAGES])
        disconnect(clients)

    return measure(server, len(streams) * QUEUED_MESSAGES, work)


def drain(binary: Path, rounds: int) -> Iterator[str]:
    """Draining lasts from the first CONNECT until the broker has closed the last connection after its DISCONNECT."""
    streams = [Stream(f"bench/{n}/commands", QUEUED_MESSAGES) for n in range(DRAINED_SESSIONS)]
    for verb, cost in [("filling", queueing_cost), ("draining", draining_cost)]:
        name = f"MQTT, {verb} {DRAINED_SESSIONS} offline sessions of {QUEUED_MESSAGES:,} messages"
        yield compare(name, rounds, partial(cost, streams), partial(broker, binary), mosquittos(is_persistent=True))


def session_growth(start: Start) -> tuple[float, str]:
    """The growth of the broker's anonymous memory in MiB, and a description."""
    with start() as server:
        # The first session creates the database.
        create_sessions(server, range(1))
        before, started, cpu = server.memory_mib("RssAnon"), time.perf_counter(), server.cpu_seconds()
        for first in range(1, OFFLINE_SESSIONS, CONNECTING_AT_ONCE):
            create_sessions(server, range(first, min(first + CONNECTING_AT_ONCE, OFFLINE_SESSIONS)))
        seconds, cpu = time.perf_counter() - started, server.cpu_seconds() - cpu
        time.sleep(SETTLE_SECONDS)
        growth = server.memory_mib("RssAnon") - before
        sample = [f"session-{n}" for n in range(0, OFFLINE_SESSIONS, 997)]
        disconnect(connect(server, sample, is_persistent=True, resumes=True))
    return growth, f"{growth:.0f} MiB, created in {seconds:.0f} s (CPU {cpu:.0f} s)"


def sessions(binary: Path, rounds: int) -> Iterator[str]:
    def median_growth(start: Start) -> tuple[float, str]:
        return sorted(session_growth(start) for _ in range(rounds))[rounds // 2]

    ours, own_text = median_growth(partial(broker, binary))
    theirs, their_text = median_growth(partial(mosquitto, MOSQUITTO_WINDOWS[0], True))
    name = f"MQTT, memory of {OFFLINE_SESSIONS:,} offline sessions"
    yield f"{name} | {own_text} | Mosquitto: {their_text} | {ours / theirs:.1f} of its memory"


def ingest_cost(streams: list[Stream], in_flight: int, table: str, server: Server) -> Cost:
    clients = [Client(server.mqtt, f"d{n}", token(n)) for n in range(PUBLISHERS)]
    for client in clients:
        client.expect_connack()
    publishers = [Publisher(client, stream, in_flight) for client, stream in zip(clients, streams, strict=True)]
    count = streams[0].count
    # The first message creates the tables.
    transfer(publishers, [], [1])
    cost = measure(server, PUBLISHERS * (count - 1), partial(transfer, publishers, [], [count]))
    disconnect(clients)
    if server.sql(f"SELECT COUNT(*) FROM {table}") != [[PUBLISHERS * count]]:
        raise RuntimeError("rows are missing")
    return cost


def ingest(earlier: Path, binary: Path, rounds: int) -> Iterator[str]:
    """Without subscribers and sessions. With one message in flight the clients limit the rate, so compare the CPU."""
    ours = partial(broker, binary, PUBLISHERS)
    references: dict[str, Start] = {earlier.name: partial(broker, earlier, PUBLISHERS)}
    for in_flight, count in [(20, 8_000), (1, 1_000)]:
        for table, streams in [
            (f"{DATABASE}.meters", [Stream("v1/devices/me/telemetry", count)] * PUBLISHERS),
            ("_mqtt.messages", [Stream(f"bench/{n}", count) for n in range(PUBLISHERS)]),
        ]:
            name = f"MQTT, {PUBLISHERS} publishers into `{table}`, {in_flight} in flight"
            yield compare(name, rounds, partial(ingest_cost, streams, in_flight, table), ours, references)
