"""The files of the `history` workload: each of 500 devices reports every five minutes, in time order."""

import hashlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
from numpy.typing import NDArray

from csv_data import write_tables

DEVICES = 500
END_MS = 1_767_225_600_000  # 2026-01-01 00:00 UTC
PERIOD_MS = 300_000
DAY_MS = 86_400_000
# A table is a row group of a million rows.
STEPS_PER_TABLE = 2_000
SITES = [f"site-{site:02}" for site in range(20)]
MODELS = [f"model-{model}" for model in "abcdef"]
STATUSES = ["ok", "degraded", "maintenance", "offline"]
# A status other than `ok` lasts for so many rows of its device.
EPISODE_STEPS = 6
ERROR_CODES = range(100, 140)
NOTES = ["fan replaced", "door left open", "firmware updated", "sensor recalibrated", "coolant leak found"]


def texts(indexes: NDArray[np.int32], values: list[str], mask: NDArray[np.bool_] | None = None) -> pa.Array:
    return pa.DictionaryArray.from_arrays(pa.array(indexes, mask=mask), values)


class Devices:
    """The state of all devices. Arrays of values have a row for each step and a column for each device."""

    def __init__(self) -> None:
        self.random = random = np.random.default_rng(37)
        self.site = random.integers(0, len(SITES), DEVICES, np.int32)
        self.model = random.integers(0, len(MODELS), DEVICES, np.int32)
        self.phase_ms = np.sort(random.integers(0, PERIOD_MS // 1_000, DEVICES)) * 1_000
        self.warmth = random.uniform(12, 30, DEVICES)
        self.load = random.uniform(200, 900, DEVICES)
        self.energy = random.integers(0, 1_000_000, DEVICES)
        self.packets = np.zeros(DEVICES, np.int64)

    def tables(self, steps: range) -> Iterator[pa.Table]:
        """Step 0 would be at `END_MS`, so all steps are negative."""
        for first in steps[::STEPS_PER_TABLE]:
            yield self.table(END_MS + np.arange(first, min(first + STEPS_PER_TABLE, steps.stop))[:, None] * PERIOD_MS)

    def table(self, ms: NDArray[np.int64]) -> pa.Table:
        random, steps = self.random, len(ms)
        shape, rows = (steps, DEVICES), steps * DEVICES
        weather = 4 * np.sin(ms / DAY_MS * 2 * np.pi) - 8 * np.cos(ms / DAY_MS / 365 * 2 * np.pi)
        temperature = self.warmth + weather + 0.8 * random.standard_normal(shape, np.float32)
        power = np.abs(self.load + 12 * temperature + 40 * random.standard_normal(shape, np.float32))
        voltage = 232 - power / 200 + 1.5 * random.standard_normal(shape, np.float32)
        energy = self.energy + np.cumsum((power / 12).astype(np.int64), axis=0)
        packets = self.packets + np.cumsum(random.integers(0, 200, shape), axis=0)
        # One device in ten reboots, which resets its counter of packets.
        self.energy, self.packets = energy[-1], packets[-1] * (random.random(DEVICES) > 0.1)
        return pa.table(
            {
                "ts": pa.array((ms + self.phase_ms).ravel(), pa.timestamp("ms")),
                "device": texts(
                    np.tile(np.arange(DEVICES, dtype=np.int32), steps), [f"dev-{n:03}" for n in range(DEVICES)]
                ),
                "site": texts(np.tile(self.site, steps), SITES),
                "model": texts(np.tile(self.model, steps), MODELS),
                "energy": energy.ravel(),
                "packets": packets.ravel(),
                "temperature": temperature.round(2).ravel(),
                "voltage": voltage.round(1).ravel(),
                "power": power.round(1).ravel(),
                "status": self.statuses(rows),
                "error_code": self.error_codes(rows),
                "note": self.notes(rows),
            }
        )

    def statuses(self, rows: int) -> pa.Array:
        """Three rows in a thousand are not `ok`."""
        status, begins = np.zeros(rows, np.int32), self.random.integers(0, rows, rows // 2_000)
        kinds = self.random.integers(1, len(STATUSES), len(begins))
        for step in range(EPISODE_STEPS):
            status[(begins + step * DEVICES) % rows] = kinds
        return texts(status, STATUSES)

    def error_codes(self, rows: int) -> pa.Array:
        """One row in a hundred has one."""
        codes, places = np.zeros(rows, np.int64), self.random.integers(0, rows, rows // 100)
        codes[places] = self.random.integers(ERROR_CODES.start, ERROR_CODES.stop, len(places))
        return pa.array(codes, mask=codes == 0)

    def notes(self, rows: int) -> pa.Array:
        """One row in 2,000 has one, and few are equal."""
        indexes, places = np.full(rows, -1, np.int32), self.random.integers(0, rows, rows // 2_000)
        indexes[places] = np.arange(len(places))
        tickets = self.random.integers(100_000, 1_000_000, len(places))
        notes = [f"{NOTES[ticket % len(NOTES)]} (ticket {ticket})" for ticket in tickets]
        return texts(indexes, notes, mask=indexes < 0).dictionary_decode()


def lookup(columns: dict[str, list[str] | list[int] | list[float]]) -> pa.Table:
    """A small table. Tidemark's tables need a time, which is another for each row."""
    table = pa.table(columns)
    return table.add_column(0, "ts", pa.array(END_MS + np.arange(len(table)) * 1_000, pa.timestamp("ms")))


def write_parquet(tables: Iterator[pa.Table], path: Path) -> None:
    """Each table is written while the next is generated."""
    first = next(tables)
    # These columns would overflow a dictionary. Without Arrow's schema, every reader sees plain text columns.
    coded = [name for name in first.column_names if name not in ("ts", "energy", "packets")]
    writer = pq.ParquetWriter(path, first.schema, use_dictionary=coded, store_schema=False)
    with writer, ThreadPoolExecutor(1) as thread:
        writing = thread.submit(writer.write_table, first)
        for table in tables:
            writing.result()
            writing = thread.submit(writer.write_table, table)
        writing.result()


def write(folder: Path, steps: int, later_steps: int) -> None:
    """Writes the files, unless `folder` has them from the same generator and amounts."""
    stamp = folder / "complete"
    wanted = f"{hashlib.sha256(Path(__file__).read_bytes()).hexdigest()} {steps} {later_steps}"
    if stamp.exists() and stamp.read_text() == wanted:
        return
    folder.mkdir(parents=True, exist_ok=True)
    stamp.unlink(missing_ok=True)

    devices = Devices()
    write_parquet(devices.tables(range(-steps - later_steps, -later_steps)), folder / "history.parquet")
    write_tables(devices.tables(range(-later_steps, 0)), str(folder / "later.csv"))

    regions = [f"region-{site % 4}" for site in range(len(SITES))]
    tariffs = [(21 + site) / 128 for site in range(len(SITES))]
    write_tables([lookup({"site": SITES, "region": regions, "tariff": tariffs})], str(folder / "sites.csv"))
    severities = [["minor", "major", "critical"][code % 3] for code in ERROR_CODES]
    write_tables([lookup({"code": list(ERROR_CODES), "severity": severities})], str(folder / "errors.csv"))
    stamp.write_text(wanted)
