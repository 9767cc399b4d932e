"""The rows of the `fleet` workload: each of 2,000 trucks reports once a minute, with jitter."""

from collections.abc import Iterator

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

TRUCKS = 2_000
BEGIN_MS = 1_767_225_600_000  # 2026-01-01 00:00 UTC
MINUTES_PER_BATCH = 100
FLEETS = ["East", "West", "North", "South"]
MODELS = ["F-150", "G-2000", "H-2"]
STATUSES = ["ok", "ok-idle", "warn-tire-pressure", "warn-coolant", "fault-engine", "fault-brakes", "service"]
STATUS_SHARES = [0.70, 0.15, 0.06, 0.04, 0.02, 0.01, 0.02]


class Fleet:
    """The state of all trucks, advanced a minute at a time."""

    def __init__(self) -> None:
        self.random = random = np.random.default_rng(23)
        self.fleet = random.integers(0, len(FLEETS), TRUCKS)
        self.model = random.integers(0, len(MODELS), TRUCKS)
        self.capacity = random.choice([1_500, 2_000, 5_000], TRUCKS)
        self.latitude = random.uniform(30, 48, TRUCKS)
        self.longitude = random.uniform(-120, -75, TRUCKS)
        self.cruise = random.uniform(55, 95, TRUCKS)
        self.warmth = random.uniform(70, 95, TRUCKS)
        self.fuel = random.uniform(0.1, 1, TRUCKS)
        self.load = random.integers(0, self.capacity)
        self.is_driving = random.random(TRUCKS) < 0.7

    def step(self, minute: int) -> dict[str, NDArray[np.generic]]:
        random = self.random
        changes = random.random(TRUCKS) < np.where(self.is_driving, 1 / 150, 1 / 60)
        self.is_driving = self.is_driving ^ changes
        self.load = np.where(changes, random.integers(0, self.capacity), self.load)
        velocity = np.maximum(random.normal(self.cruise, 12), 0) * self.is_driving
        self.latitude = self.latitude + random.normal(0, 1e-4, TRUCKS) * velocity
        self.longitude = self.longitude + random.normal(0, 1e-4, TRUCKS) * velocity
        consumption = np.abs(random.normal(2 + velocity / 4, 1.5))
        self.fuel = np.where(self.fuel < 0.03, 1, self.fuel - consumption / 15_000)
        return {
            "ts": BEGIN_MS + minute * 60_000 + random.integers(0, 5_000, TRUCKS),
            "latitude": self.latitude.round(5),
            "longitude": self.longitude.round(5),
            "velocity": velocity.round(1),
            "fuel_consumption": consumption.round(2),
            "fuel_state": self.fuel.round(3),
            "temperature": random.normal(self.warmth, 4).round(2),
            "current_load": self.load,
            "status": random.choice(len(STATUSES), TRUCKS, p=STATUS_SHARES),
        }

    def table(self, minutes: range) -> pa.Table:
        steps = [self.step(minute) for minute in minutes]
        values = {name: np.concatenate([step[name] for step in steps]) for name in steps[0]}
        trucks = np.tile(np.arange(TRUCKS), len(minutes))
        null_shares = {"fuel_consumption": 0.02, "temperature": 0.05, "status": 0.01}
        masks = {name: self.random.random(len(trucks)) < share for name, share in null_shares.items()}
        columns = {name: pa.array(column, mask=masks.get(name)) for name, column in values.items()}
        columns["status"] = pa.array(STATUSES).take(columns["status"])
        tags = {
            "ts": columns.pop("ts").cast(pa.timestamp("ms")),
            "name": pa.array([f"truck_{truck:04}" for truck in range(TRUCKS)]).take(trucks),
            "fleet": pa.array(FLEETS).take(self.fleet[trucks]),
            "model": pa.array(MODELS).take(self.model[trucks]),
            "load_capacity": pa.array(self.capacity[trucks]),
        }
        return pa.table(tags | columns)


def tables(minutes: int) -> Iterator[pa.Table]:
    fleet = Fleet()
    for first in range(0, minutes, MINUTES_PER_BATCH):
        yield fleet.table(range(first, min(first + MINUTES_PER_BATCH, minutes)))
