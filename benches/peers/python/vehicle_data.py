"""The file of the `vehicles` workload: 20,000 vehicles of very unequal activity report at irregular times for 90 days.

The rows are in the order of their arrival, and one in fifty arrives hours late.
"""

import hashlib
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
from numpy.typing import NDArray

from history_data import DAY_MS, END_MS, texts

VEHICLES = 20_000
DRIVERS = 30_000
DAYS = 90
HOUR_MS = 3_600_000
# A table is a row group.
TABLE_ROWS = 1_000_000
DEPOTS = [f"depot-{depot:02}" for depot in range(60)]
MODELS = [f"model-{model}" for model in "abcdefgh"]
EVENTS = ["none", "harsh_brake", "overspeed", "door_open", "crash"]
EVENT_SHARES = [0.997, 0.0015, 0.001, 0.00049, 0.00001]
LATE_SHARE = 0.02


class Vehicles:
    """The state of all vehicles."""

    def __init__(self) -> None:
        self.random = random = np.random.default_rng(105)
        activity = random.lognormal(0, 1.5, VEHICLES)
        self.shares = activity / activity.sum()
        self.depot = random.integers(0, len(DEPOTS), VEHICLES, np.int32)
        self.model = random.integers(0, len(MODELS), VEHICLES, np.int32)
        self.latitude = random.uniform(44, 55, len(DEPOTS))[self.depot] + random.normal(0, 0.2, VEHICLES)
        self.longitude = random.uniform(0, 20, len(DEPOTS))[self.depot] + random.normal(0, 0.3, VEHICLES)
        self.odometer = random.uniform(0, 3e8, VEHICLES)
        self.drivers = random.integers(0, DRIVERS, (VEHICLES, 4), np.int32)

    def tables(self, rows: int) -> Iterator[pa.Table]:
        count = -(-rows // TABLE_ROWS)
        ends = np.linspace(END_MS - DAYS * DAY_MS, END_MS, count + 1).astype(np.int64)
        waiting: list[pa.Table] = []
        for number in range(count):
            made = self.table(ends[number], ends[number + 1], min(TABLE_ROWS, rows - number * TABLE_ROWS))
            table = pa.concat_tables([*waiting, made]).combine_chunks().sort_by("arrival")
            is_last = number == count - 1
            arrived = len(table) if is_last else int(np.searchsorted(table["arrival"].to_numpy(), ends[number + 1]))
            waiting = [table.slice(arrived)]
            yield table.slice(0, arrived).drop_columns("arrival")

    def table(self, first_ms: int, end_ms: int, rows: int) -> pa.Table:
        """Rows by vehicle and time. No two have the same time."""
        random = self.random
        ms = first_ms + np.sort(random.integers(0, end_ms - first_ms - rows, rows)) + np.arange(rows)
        vehicle = random.choice(VEHICLES, rows, p=self.shares).astype(np.int32)
        order = np.argsort(vehicle, kind="stable")
        ms, vehicle = ms[order], vehicle[order]
        speed = np.where(random.random(rows) < 0.25, 0, random.gamma(4, 13, rows)).round(1)
        delay_ms = np.where(random.random(rows) < LATE_SHARE, random.integers(HOUR_MS, 12 * HOUR_MS, rows), 0)
        driver = self.drivers[vehicle, ms // (8 * HOUR_MS) % self.drivers.shape[1]]
        return pa.table(
            {
                "ts": pa.array(ms, pa.timestamp("ms")),
                "vehicle": texts(vehicle, [f"veh-{n:05}" for n in range(VEHICLES)]),
                "depot": texts(self.depot[vehicle], DEPOTS),
                "model": texts(self.model[vehicle], MODELS),
                "latitude": walk(self.latitude, vehicle, speed * random.normal(0, 5e-5, rows)).round(6),
                "longitude": walk(self.longitude, vehicle, speed * random.normal(0, 7e-5, rows)).round(6),
                "speed": speed,
                "odometer": walk(self.odometer, vehicle, speed * 8).astype(np.int64),
                "fuel": pa.array(random.uniform(2, 100, rows).round(1), mask=random.random(rows) < 0.9),
                "driver": texts(driver, [f"drv-{n * 7_919 % 1_000_003:07}" for n in range(DRIVERS)]),
                "event": texts(random.choice(len(EVENTS), rows, p=EVENT_SHARES).astype(np.int32), EVENTS),
                "arrival": ms + delay_ms,
            }
        )


def walk(state: NDArray[np.float64], vehicle: NDArray[np.int32], steps: NDArray[np.float64]) -> NDArray[np.float64]:
    """Adds each vehicle's `steps` to its `state`, and returns the value after each step. `vehicle` is sorted."""
    totals = np.bincount(vehicle, steps, VEHICLES)
    values: NDArray[np.float64] = np.cumsum(steps) + (state - np.cumsum(totals) + totals)[vehicle]
    state += totals
    return values


def write(path: Path, rows: int) -> None:
    """Writes the file, unless it is there from the same generator and amount."""
    stamp = path.with_suffix(".complete")
    wanted = f"{hashlib.sha256(Path(__file__).read_bytes()).hexdigest()} {rows}"
    if stamp.exists() and stamp.read_text() == wanted:
        return
    path.parent.mkdir(parents=True, exist_ok=True)
    stamp.unlink(missing_ok=True)
    tables = Vehicles().tables(rows)
    first = next(tables)
    # Without Arrow's schema, every reader sees plain text columns.
    with pq.ParquetWriter(path, first.schema, store_schema=False) as writer:
        writer.write_table(first)
        for table in tables:
            writer.write_table(table)
    stamp.write_text(wanted)
