"""Runs every writer against every node, and the readers. It records what was acknowledged, and checks it in the end."""

import itertools
from collections import defaultdict
from contextlib import ExitStack
from functools import partial
from threading import Event, Thread

from cluster import settled
from readers import READERS, TOPIC
from waiting import PATIENCE_S, eventually, note
from writers import WRITERS

# Between two rows of one client.
PAUSE_S = 0.5


class Load:
    def __init__(self, cluster, writers=tuple(WRITERS), readers=tuple(READERS)):
        self.cluster, self.writer_names, self.reader_types = cluster, writers, readers
        self.numbers = itertools.count(1)
        # The numbers of the acknowledged rows, by writer and node.
        self.acknowledged: dict[tuple, list[int]] = {(name, node): [] for name in writers for node in cluster.nodes}
        # The errors of clients whose own node ran throughout.
        self.errors = []
        self.writers_done, self.readers_done = Event(), Event()
        self.writer_threads, self.reader_threads = [], []

    def __enter__(self):
        with ExitStack() as stack:
            self.create_objects()
            self.readers = [reader(self.cluster, stack) for reader in self.reader_types]
            self.cluster.await_healthy()
            stack.callback(stop, self.readers_done, self.reader_threads)
            stack.callback(stop, self.writers_done, self.writer_threads)
            for name, node in self.acknowledged:
                self.writer_threads.append(self.client(name, [node], partial(self.write, name), self.writers_done))
            self.start_readers(is_late=False)
            self.await_progress()
            self.stack = stack.pop_all()
        return self

    def __exit__(self, *_):
        self.stack.close()

    def create_objects(self):
        self.cluster.sql("CREATE DATABASE plant VGROUPS 3 REPLICA 3")
        self.cluster.sql("CREATE STABLE plant.meters (ts TIMESTAMP, n BIGINT) TAGS (k INT)")
        self.cluster.sql(f"CREATE TOPIC {TOPIC} AS DATABASE plant")
        for name in self.writer_names:
            for statement in WRITERS[name].setup:
                self.cluster.sql(statement)

    def start_readers(self, is_late):
        for reader in self.readers:
            if reader.read and reader.is_late == is_late:
                read = partial(reader.read, is_done=self.readers_done.is_set)
                self.reader_threads.append(
                    self.client(type(reader).__name__, self.cluster.nodes, read, self.readers_done)
                )

    def client(self, name, nodes, session, done):
        """Starts a thread that calls `session` with each running node in turn."""

        def run():
            for node in itertools.cycle(nodes):
                starts = node.starts
                try:
                    if node.is_up:
                        session(node)
                except Exception as error:
                    if node.is_up and node.starts == starts:
                        self.errors.append(f"{name} on {node}: {error!r}")
                        note(self.errors[-1])
                if done.wait(0.2):
                    return

        thread = Thread(target=run, name=name, daemon=True)
        thread.start()
        return thread

    def write(self, name, node):
        with WRITERS[name].connect(node) as write:
            while not self.writers_done.is_set():
                number = next(self.numbers)
                write(number)
                self.acknowledged[name, node].append(number)
                self.writers_done.wait(PAUSE_S)

    def await_progress(self):
        """Waits until each writer of each running node has written again. An idle one would prove nothing."""
        before = {key: len(numbers) for key, numbers in self.acknowledged.items() if key[1].is_up}

        def check():
            idle = [key for key, count in before.items() if len(self.acknowledged[key]) == count]
            assert not idle, f"no row was acknowledged for {idle}"

        eventually(check)

    def rows(self):
        """The numbers that have been acknowledged so far, by writer."""
        rows = defaultdict(set)
        for (name, _), numbers in self.acknowledged.items():
            rows[name].update(numbers.copy())
        return rows

    def verify(self):
        """Ends the load. No acknowledged row, message or offset may be missing."""
        self.cluster.await_healthy()
        self.await_progress()
        stop(self.writers_done, self.writer_threads)
        self.start_readers(is_late=True)
        rows = self.rows()
        note(f"verifying { ({name: len(numbers) for name, numbers in rows.items()}) }")
        for node in self.cluster.nodes:
            assert_stored(node, rows)
        for reader in self.readers:
            eventually(partial(assert_received, reader, rows))
        stop(self.readers_done, self.reader_threads)
        for reader in self.readers:
            assert not reader.violations, type(reader).__name__
            settled(reader.verify)
        self.cluster.check_databases()


def stop(done, threads):
    done.set()
    while threads:
        thread = threads.pop()
        thread.join(PATIENCE_S)
        assert not thread.is_alive(), f"the client {thread.name} hangs"


def assert_stored(node, rows):
    for name, numbers in rows.items():
        query = f"SELECT {WRITERS[name].column} AS n FROM plant.{WRITERS[name].table}"
        missing = sorted(numbers - {row["n"] for row in node.sql(query)})
        assert not missing, f"{node} lacks {len(missing)} rows of {name}"


def assert_received(reader, rows):
    for name in rows if reader.writers is None else reader.writers:
        missing = sorted(rows[name] - reader.received.copy())
        assert not missing, f"{type(reader).__name__} lacks {len(missing)} rows of {name}"
