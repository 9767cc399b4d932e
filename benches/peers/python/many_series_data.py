"""The rows of the `many-series` workload: each of 200,000 devices reports once a minute."""

from collections.abc import Iterator

import numpy as np
import pyarrow as pa

DEVICES = 200_000
BEGIN_MS = 1_767_225_600_000  # 2026-01-01 00:00 UTC
REGIONS = 50


def tables(minutes: int) -> Iterator[pa.Table]:
    random = np.random.default_rng(31)
    devices = pa.array([f"device_{device}" for device in range(DEVICES)])
    regions = pa.array([f"region-{region}" for region in random.integers(0, REGIONS, DEVICES)])
    warmth, battery = random.uniform(5, 30, DEVICES), random.integers(30, 101, DEVICES)
    for minute in range(minutes):
        battery = np.maximum(battery - (random.random(DEVICES) < 0.05), 0)
        ms = BEGIN_MS + minute * 60_000 + np.arange(DEVICES) * 60_000 // DEVICES
        yield pa.table(
            {
                "ts": pa.array(ms).cast(pa.timestamp("ms")),
                "device": devices,
                "region": regions,
                "temperature": random.normal(warmth, 0.5).round(2),
                "battery": battery,
            }
        )
