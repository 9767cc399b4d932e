"""The rows of the `machines` workload: each of 1,000 machines reports every ten seconds, with jitter."""

from collections.abc import Iterator

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

MACHINES = 1_000
END_MS = 1_767_398_400_000  # 2026-01-03 00:00 UTC
PERIOD_MS = 10_000
# A machine keeps its mode for a table, which is ten minutes.
STEPS_PER_TABLE = 60
MODES = ["running", "idle", "setup", "stopped", "fault"]
MODE_SHARES = [0.6, 0.2, 0.1, 0.08, 0.02]
RUNNING = 0


def tables(steps: int) -> Iterator[pa.Table]:
    random = np.random.default_rng(29)
    tags = pa.table(
        {
            "machine": [f"m{machine:04}" for machine in range(MACHINES)],
            "site": [f"site-{site}" for site in random.integers(0, 12, MACHINES)],
            "kind": [f"kind-{kind}" for kind in random.integers(0, 5, MACHINES)],
        }
    )
    warmth, speed = random.uniform(55, 80, MACHINES), random.uniform(900, 2_800, MACHINES)
    for first in range(0, steps, STEPS_PER_TABLE):
        step, machine = np.divmod(np.arange(first * MACHINES, min(first + STEPS_PER_TABLE, steps) * MACHINES), MACHINES)
        rows = len(machine)
        mode = random.choice(len(MODES), MACHINES, p=MODE_SHARES)[machine]
        rpm = np.abs(random.normal(speed[machine], 120)) * np.where(mode == RUNNING, 1, 0.1)
        # Two adjacent rows of a machine have the same batch.
        batch = random.integers(10_000_000, 100_000_000, (STEPS_PER_TABLE // 2, MACHINES))[(step - first) // 2, machine]
        ms = END_MS + (step - steps) * PERIOD_MS + random.integers(0, 900, rows)
        yield pa.table(
            {
                "ts": pa.array(ms).cast(pa.timestamp("ms")),
                **{name: tags[name].take(machine) for name in tags.column_names},
                "temperature": random.normal(warmth[machine], 2).round(2),
                "vibration": random.gamma(3, 0.2 + rpm / 3_000).round(3),
                "pressure": pa.array(random.normal(120, 9, rows).round(1), mask=random.random(rows) < 0.03),
                "rpm": rpm.astype(np.int64),
                "power": np.abs(random.normal(5 + rpm / 10, 8)).round(2),
                "mode": pa.array(MODES).take(mode),
                "batch": pc.binary_join_element_wise("B", pa.array(batch).cast(pa.string()), "-"),
            }
        )
