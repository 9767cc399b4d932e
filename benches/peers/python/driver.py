"""Drives one database for the harness, which starts it: `driver.py DATABASE FOLDER [PORT]`.

It prints the port on which it listens, then takes one connection: a JSON object a line is a call, another its answer.
The calls are the methods of `Calls`. Times are taken here, around the database's own client and nothing else.
"""

import importlib
import json
import socket
import sys
import time
from pathlib import Path

import pyarrow as pa
import pyarrow.compute as pc

import csv_data
import history_data
import remote_write
import vehicle_data
from sql import Columns, Params, Rows

Answer = dict[str, object]


def number(value: object) -> float:
    """What a cell adds to the sum by which answers are compared."""
    return float(value) if isinstance(value, (int, float)) else 0.0


def checked(answer: pa.Table | Rows, tags: set[str]) -> tuple[int, float]:
    """Rows of an answer and the sum of its values, tags left out: they are numbers here and texts there."""
    if isinstance(answer, pa.Table):
        names = [name for name in answer.column_names if name not in tags]
        columns = (answer[name] for name in names)
        values = (c for c in columns if pa.types.is_integer(c.type) or pa.types.is_floating(c.type))
        return answer.num_rows, sum(float(pc.sum(column).as_py() or 0) for column in values)
    names, rows = answer
    counted = [place for place, name in enumerate(names) if name not in tags]
    return len(rows), sum(number(row[place]) for row in rows for place in counted)


def cells(answer: pa.Table) -> list[tuple[object, ...]]:
    """The rows as JSON values, with timestamps in milliseconds."""

    def plain(column: pa.ChunkedArray) -> pa.ChunkedArray:
        if pa.types.is_temporal(column.type):
            return column.cast(pa.timestamp("ms")).cast(pa.int64())
        return column.cast(pa.float64()) if pa.types.is_decimal(column.type) else column

    return list(zip(*(plain(column).to_pylist() for column in answer.columns), strict=True))


class Calls:
    """What the harness may ask for."""

    def __init__(self, name: str, place: list[str]) -> None:
        self.database = importlib.import_module(f"on_{name}").Database(*place)

    def create(self, table: str, columns: Columns) -> Answer:
        """Makes the table anew; `columns` are names and SQL types, device, two tags and the time first."""
        self.table = table
        self.tags = {columns[1][0], columns[2][0]}
        self.database.create(table, columns)
        return {}

    def ingest(self, file: str) -> Answer:
        """Writes the rows of an Arrow file. What turns them into the database's own form first is not counted."""
        batches = pa.ipc.open_file(pa.memory_map(file)).read_all()
        seconds = cpu = 0.0
        for part in self.database.prepared(self.table, batches):
            started, cpu_before = time.perf_counter(), time.process_time()
            self.database.write(part)
            seconds += time.perf_counter() - started
            cpu += time.process_time() - cpu_before
        return {"seconds": seconds, "cpu_s": cpu}

    def settle(self) -> Answer:
        """Leaves what was written as it stays on disk; the bytes that it takes."""
        return {"bytes": self.database.settle(self.table)}

    def parquet(self, file: str) -> Answer:
        """Writes the rows into a Parquet file, by device and time."""
        return {"bytes": self.database.parquet(self.table, file)}

    def ask(self, query: str, params: list[Params]) -> Answer:
        """Runs a query once with each of the parameters."""
        ms, rows, total = [], 0, 0.0
        for param in params:
            asked = self.database.query(query, param)
            started = time.perf_counter()
            answer = self.database.answer(asked)
            ms.append((time.perf_counter() - started) * 1e3)
            count, value = checked(answer, self.tags)
            rows += count
            total += value
        return {"ms": ms, "rows": rows, "sum": total}

    def write_csv(self, data: str, file: str, steps: int) -> Answer:
        csv_data.write(data, file, steps)
        return {}

    def load_csv(self, file: str) -> Answer:
        self.table = "readings"
        self.database.drop(self.table)
        started = time.perf_counter()
        self.database.load_csv(file)
        return {"seconds": time.perf_counter() - started}

    def write_history(self, folder: str, steps: int, later_steps: int) -> Answer:
        history_data.write(Path(folder), steps, later_steps)
        return {}

    def write_vehicles(self, file: str, rows: int) -> Answer:
        vehicle_data.write(Path(file), rows)
        return {}

    def load_parquet(self, data: str, file: str) -> Answer:
        self.table = "readings"
        self.database.drop(self.table)
        started = time.perf_counter()
        self.database.load_parquet(data, file)
        return {"seconds": time.perf_counter() - started}

    def append_csv(self, file: str) -> Answer:
        started = time.perf_counter()
        self.database.append_csv(file)
        return {"seconds": time.perf_counter() - started}

    def load_lookup(self, table: str, file: str) -> Answer:
        self.database.drop(table)
        self.database.load_lookup(table, file)
        return {}

    def remote_write(self, url: str | None, steps: int) -> Answer:
        samples, ms = remote_write.send(url or self.database.write_url, steps)
        return {"rows": samples, "seconds": sum(ms) / 1e3, "ms": ms}

    def snapshot(self) -> Answer:
        sizes = self.database.snapshot()
        return {"bytes": sum(sizes), "files": len(sizes)}

    def fleet_parquet(self, file: str) -> Answer:
        return {"bytes": self.database.fleet_parquet(file)}

    def reopen(self) -> Answer:
        self.database.reopen()
        return {}

    def sql(self, text: str, with_rows: bool) -> Answer:
        started = time.perf_counter()
        answer = self.database.answer(text)
        seconds = time.perf_counter() - started
        return {"seconds": seconds, "cells": cells(answer) if with_rows else []}


def serve(calls: Calls) -> None:
    listener = socket.create_server(("127.0.0.1", 0))
    print(listener.getsockname()[1], flush=True)
    connection, _ = listener.accept()
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    with connection.makefile("rw", encoding="utf-8") as lines:
        for line in lines:
            call = json.loads(line)
            try:
                answer = getattr(calls, call.pop("call"))(**call)
            except Exception as error:  # Whatever it is, the harness tells it and ends.
                answer = {"error": f"{type(error).__name__}: {error}"}
            lines.write(json.dumps(answer) + "\n")
            lines.flush()


if __name__ == "__main__":
    _, name, *place = sys.argv
    serve(Calls(name, place))
