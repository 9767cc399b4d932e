"""Clients that wait for each acknowledgement, with slowed syncs and at the disk's own speed.

pgbench sends the same prepared statements to Tidemark and to PostgreSQL. Each client is one device.
"""

import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import mqtt
from aims import OURS, Figures, alternate, check_stored
from disk import SLOW_SYNC_MS, SlowSync, slow_sync
from mqtt_client import Client, Publisher, Stream, disconnect, transfer
from postgres_transfer import COLUMNS, OUR_TABLE, THEIR_TABLE
from segments import wait_until
from servers import DATABASE, Server, postgresql, tidemark
from webhook import webhook

SECONDS = 3
WRITERS = 16
DEVICES = 100
# Messages of each device, with slowed syncs and without.
SLOW_MESSAGES = SECONDS * 1000 // SLOW_SYNC_MS
MESSAGES = 1_000
BLOCK_INSERTS = 60
POSTGRESQL = "PostgreSQL"
BARE_LOOP = "Bare loop"
FSYNCS = "tidemark_wal_fsync_duration_seconds_count"


@dataclass
class Run:
    """A transaction is what a client waits for: one write, or one block."""

    transactions: int
    per_second: float


@dataclass
class Workload:
    name: str
    clients: int
    # By reference.
    slow_aims: dict[str, float | None]
    own_speed_aims: dict[str, float | None]
    is_block: bool = False

    @property
    def rows_each(self) -> int:
        return BLOCK_INSERTS if self.is_block else 1

    def script(self) -> str:
        """A device's table is named after its number, as pgbench has no text with a variable in it."""
        devices = [f"'{n}'" for n in range(BLOCK_INSERTS)] if self.is_block else [":client_id"]
        inserts = "".join(
            f"INSERT INTO meters ({COLUMNS}) VALUES ({device}, now(), 10.25, :voltage, 0.5, 'site');\n"
            for device in devices
        )
        return "\\set voltage random(210, 230)\n" + (f"BEGIN;\n{inserts}COMMIT;\n" if self.is_block else inserts)


def one_writer(name: str) -> Workload:
    return Workload(name, 1, {BARE_LOOP: 0.9, POSTGRESQL: 1}, {BARE_LOOP: None, POSTGRESQL: 1})


def many_writers(name: str, clients: int) -> Workload:
    return Workload(name, clients, {POSTGRESQL: 1.5}, {POSTGRESQL: 1})


def pgbench(server: Server, workload: Workload, *flags: str) -> None:
    options = ["--no-vacuum", "--file=-", "--protocol=prepared", f"--client={workload.clients}", "--jobs=2", *flags]
    command = server.client("pgbench", *options)
    done = subprocess.run(command, input=workload.script(), text=True, capture_output=True, check=False)
    if done.returncode:
        raise RuntimeError(f"{workload.name}: {done.stderr}")


def insert(server: Server, workload: Workload) -> Run:
    """The rate counts from when every client has had an answer, because PostgreSQL's new processes start slowly."""
    with TemporaryDirectory() as folder:
        pgbench(server, workload, f"--time={SECONDS}", "--log", f"--log-prefix={folder}/log")
        lines = [line.split() for log in Path(folder).iterdir() for line in log.read_text().splitlines()]
    ends = [(client, int(seconds) + int(micros) / 1e6) for client, _, _, _, seconds, micros in lines]
    # A client's lines are in order, so its first end is the last to enter the dictionary.
    start = max(dict(reversed(ends)).values())
    timed = [end for _, end in ends if end > start]
    return Run(len(ends), len(timed) / (max(timed) - start))


def prepare(server: Server, definition: str, workload: Workload) -> None:
    """The first transaction of each client creates the child tables."""
    server.psql(definition.format("meters"))
    pgbench(server, workload, "--transactions=1")


def stored_rows(server: Server) -> int:
    return int(server.psql("SELECT count(*) FROM meters"))


def checked_rate(server: Server, workload: Workload, load: Callable[[], Run], is_slow: bool) -> float:
    before, run = stored_rows(server), load()
    check_stored(stored_rows(server) - before, run.transactions * workload.rows_each)
    # The loader only warns of a library that it cannot preload. The margin is for the clients' clocks.
    if is_slow and run.per_second > 1.05 * workload.clients * 1000 / SLOW_SYNC_MS:
        raise RuntimeError(
            f"{workload.name}: {run.per_second:,.0f}/s is too fast for a slowed sync in each transaction"
        )
    return run.per_second


def compare(workload: Workload, ours: Server, load: Callable[[], Run], syncs: SlowSync, rounds: int) -> Iterator[str]:
    """`load` writes to `ours`, which has all of its tables."""
    with postgresql(syncs.environment) as theirs:
        prepare(theirs, THEIR_TABLE, workload)
        for is_slow, speed, aims in [
            (True, f"{SLOW_SYNC_MS} ms a sync", workload.slow_aims),
            (False, "the disk's own speed", workload.own_speed_aims),
        ]:
            systems: dict[str, Callable[[], float]] = {
                OURS: partial(checked_rate, ours, workload, load, is_slow),
                POSTGRESQL: partial(checked_rate, theirs, workload, partial(insert, theirs, workload), is_slow),
            }
            if BARE_LOOP in aims:
                systems[BARE_LOOP] = partial(syncs.overwrite_rate, SECONDS)
            rows_before, fsyncs_before = stored_rows(ours), ours.metric(FSYNCS)
            with syncs.slowed() if is_slow else nullcontext():
                figures = Figures(alternate(rounds, systems), "blocks/s" if workload.is_block else "writes/s")
            transactions = (stored_rows(ours) - rows_before) / workload.rows_each
            note = f", {(ours.metric(FSYNCS) - fsyncs_before) / transactions:.3f} fsyncs each"
            for reference, aim in aims.items():
                yield figures.row(f"{workload.name}, at {speed}", reference, aim, note)


def over_postgres_port(workload: Workload, binary: Path, rounds: int) -> Iterator[str]:
    with slow_sync() as syncs, tidemark(binary, has_postgres=True, environment=syncs.environment) as ours:
        prepare(ours, OUR_TABLE, workload)
        yield from compare(workload, ours, partial(insert, ours, workload), syncs, rounds)


def writer(binary: Path, rounds: int) -> Iterator[str]:
    return over_postgres_port(one_writer("One synchronous writer"), binary, rounds)


def writers(binary: Path, rounds: int) -> Iterator[str]:
    return over_postgres_port(many_writers(f"{WRITERS} synchronous writers", WRITERS), binary, rounds)


def block(binary: Path, rounds: int) -> Iterator[str]:
    name = f"A block of {BLOCK_INSERTS} INSERTs and COMMIT"
    return over_postgres_port(Workload(name, 1, {POSTGRESQL: None}, {POSTGRESQL: None}, is_block=True), binary, rounds)


def beside_sink(binary: Path, rounds: int) -> Iterator[str]:
    """An HTTP sink with the default settings forwards each row, and commits in the writer's vgroup."""
    workload = one_writer("One synchronous writer beside a sink")
    with (
        slow_sync() as syncs,
        webhook() as receiver,
        tidemark(binary, has_postgres=True, environment=syncs.environment) as ours,
    ):
        prepare(ours, OUR_TABLE, workload)
        ours.sql(f"CREATE TOPIC readings AS STABLE {DATABASE}.meters")
        keys = f"'restEndpointUrl' = '{receiver.url}', 'from' = 'earliest'"
        ours.sql(f"CREATE INTEGRATION forwarder TYPE HTTP FROM TOPIC readings WITH ({keys})")

        def await_sink() -> None:
            rows = stored_rows(ours)
            wait_until("the sink has delivered every row", lambda: len(receiver.bodies) >= rows)

        def load() -> Run:
            run = insert(ours, workload)
            await_sink()
            return run

        await_sink()
        yield from compare(workload, ours, load, syncs, rounds)


def publish(server: Server, stream: Stream, messages: int) -> Run:
    """Each device sends so many messages, and waits for each PUBACK."""
    clients = [Client(server.mqtt, f"d{n}", mqtt.token(n)) for n in range(DEVICES)]
    for client in clients:
        client.expect_connack()
    started = time.perf_counter()
    transfer([Publisher(client, stream, 1) for client in clients], [], [messages])
    seconds = time.perf_counter() - started
    disconnect(clients)
    return Run(DEVICES * messages, DEVICES * messages / seconds)


def devices(binary: Path, rounds: int) -> Iterator[str]:
    """The devices send telemetry. PostgreSQL gets one INSERT in place of each message."""
    workload = many_writers(f"{DEVICES} MQTT devices at QoS 1", DEVICES)
    stream = Stream("v1/devices/me/telemetry", MESSAGES)
    with slow_sync() as syncs, mqtt.broker(binary, DEVICES, has_postgres=True, environment=syncs.environment) as ours:

        def load() -> Run:
            return publish(ours, stream, SLOW_MESSAGES if syncs.switch.exists() else MESSAGES)

        # The first message creates the tables.
        publish(ours, stream, 1)
        yield from compare(workload, ours, load, syncs, rounds)
