"""The points of a seed: three days around a clock change."""

from dataclasses import dataclass
from datetime import UTC, datetime
from random import Random

from influxql.endpoint import Endpoint

SECOND = 10**9
MINUTE, HOUR, DAY = 60 * SECOND, 3600 * SECOND, 86400 * SECOND
POLICY = "long"
# Each has the local times just before and after it. The points end on that Saturday or Sunday, so that the judge has
# them in one shard: it expands wildcards and applies SLIMIT shard by shard.
CLOCK_CHANGES = [
    ("Europe/Berlin", "2025-03-30T02:00+01:00", "2025-03-30T03:00+02:00"),
    ("America/New_York", "2025-11-02T02:00-04:00", "2025-11-02T01:00-05:00"),
    ("Europe/Berlin", "2025-10-26T03:00+02:00", "2025-10-26T02:00+01:00"),
    ("America/New_York", "2025-03-09T02:00-05:00", "2025-03-09T03:00-04:00"),
    ("Australia/Adelaide", "2025-04-06T03:00+10:30", "2025-04-06T02:00+09:30"),
    ("Australia/Lord_Howe", "2025-10-05T02:00+10:30", "2025-10-05T02:30+11:00"),
    ("Australia/Lord_Howe", "2025-04-06T02:00+11:00", "2025-04-06T01:30+10:30"),
    ("America/St_Johns", "2025-03-09T02:00-03:30", "2025-03-09T03:00-02:30"),
    ("America/Santiago", "2025-04-06T00:00-03:00", "2025-04-05T23:00-04:00"),
    ("America/Havana", "2025-03-09T00:00-05:00", "2025-03-09T01:00-04:00"),
]
# The judge's sort is stable up to this length. With more equal values, `mode` and `percentile` pick any of them.
STABLE_SORT_MAX = 12
STRINGS = ["on", "off", "unknown", "", "3", 'it\'s "ä"']


@dataclass(frozen=True)
class Measurement:
    name: str
    # A series has one of each tag's values. It lacks the tag if that is empty.
    tags: dict[str, list[str]]
    # `v` is a float that is never repeated. `w` is a rare float, `n` an integer, `s` a string and `b` a boolean.
    fields: list[str]
    # Whether its series have points at the same times.
    has_ties: bool = False


CPU = Measurement("cpu", {"host": ["a", "b", "c 1", ""], "dc": ["east", "West", ""]}, ["v", "w", "n", "s", "b"])
GRID = Measurement("grid", CPU.tags, CPU.fields, has_ties=True)
DISK = Measurement("Disk io", {"host": ["a", "d", ""], "Path": ["/", "/var", "ü"]}, ["v", "w", "n", "Used %"])
MEASUREMENTS = [CPU, GRID, DISK]


def escaped(name: str) -> str:
    return name.replace(" ", "\\ ")


class Dataset:
    def __init__(self, seed: int) -> None:
        self._random = Random(f"points {seed}")
        self.zone, *texts = CLOCK_CHANGES[seed % len(CLOCK_CHANGES)]
        clocks = [datetime.fromisoformat(text) for text in texts]
        self.change = int(clocks[0].timestamp()) * SECOND
        self._clocks = sorted(int(clock.replace(tzinfo=UTC).timestamp()) * SECOND for clock in clocks)
        self.end = self.change // DAY * DAY + DAY
        self.start = self.end - 3 * DAY
        # Binary fractions have the same sum in any order.
        self._unique = iter(number / 64 for number in self._random.sample(range(-1000, 6400), 2000))
        self.lines = {
            "": [line for measurement in MEASUREMENTS for line in self._measurement(measurement)],
            POLICY: self._measurement(CPU),
        }

    def splits_windows(self, length: int) -> bool:
        """Whether the clock jumps over the start of a window, other than by whole windows."""
        early, late = self._clocks
        return (late - early) % length != 0 and (early // length + 1) * length < late

    def changes_within(self, length: int, offset: int) -> bool:
        """Whether the clock changes between a multiple of `length` and the window's start, `offset` away from it."""
        early, late = self._clocks
        return (late - min(offset, 0)) // length * length >= early - max(offset, 0)

    def load(self, server: Endpoint, *, backwards: bool = False) -> None:
        server.create(POLICY)
        for policy, lines in self.lines.items():
            if backwards:
                lines = lines[::-1]
            # The second request finds most tables and columns, and adds the others.
            server.write(lines[:20], rp=policy)
            server.write(lines[20:], rp=policy)

    def _measurement(self, measurement: Measurement) -> list[str]:
        (first, firsts), (second, seconds) = measurement.tags.items()
        series = [{first: one, second: other} for one in firsts for other in seconds]
        series = series[:1] + self._random.sample(series[1:], 5)
        lines, times = [], self._times()
        for index, tags in enumerate(series):
            key = "".join(f",{tag}={escaped(value)}" for tag, value in tags.items() if value)
            if measurement.has_ties:
                own = self._random.sample(times, len(times) * 3 // 4)
            else:
                own = [time + index * SECOND + index % 2 * 1001 for time in self._times()]
            # The first point has every field and tag, and the last series never has `n`.
            for position, time in enumerate(own):
                shares = {"v": 0.8, "w": position < STABLE_SORT_MAX, "n": 0.6 * (index < 5)}
                names = [name for name in measurement.fields if self._random.random() < shares.get(name, 0.4)]
                names = measurement.fields if index == position == 0 else names or ["v"]
                fields = ",".join(f"{escaped(name)}={self._value(name)}" for name in names)
                lines.append(f"{escaped(measurement.name)}{key} {fields} {time}")
        self._random.shuffle(lines)
        return lines

    def _times(self) -> list[int]:
        """Many are the first instant of a window, and half are close to the clock change."""
        wide = self._random.sample(range(self.start, self.end, 30 * MINUTE), 18)
        close = self._random.sample(range(self.change - 2 * HOUR, self.change + 2 * HOUR, 2 * MINUTE), 18)
        times = sorted({*wide, *close})
        self._random.shuffle(times)
        return times

    def _value(self, field: str) -> str:
        match field:
            case "w":
                return str(self._random.choice([-1.5, 0, 0.25, 2, 3]))
            case "n":
                return f"{self._random.randint(-3, 12)}i"
            case "s":
                return '"' + self._random.choice(STRINGS).replace('"', '\\"') + '"'
            case "b":
                return self._random.choice(["true", "false"])
        return str(next(self._unique))
