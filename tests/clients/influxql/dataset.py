"""The points of a seed: three days around a clock change."""

from dataclasses import dataclass
from datetime import datetime
from random import Random

from influxql.endpoint import Endpoint

SECOND = 10**9
MINUTE, HOUR, DAY = 60 * SECOND, 3600 * SECOND, 86400 * SECOND
POLICY = "long"
# Each is on a Sunday. The points end on that day, so that the judge has them in one shard: it expands wildcards and
# applies SLIMIT shard by shard.
CLOCK_CHANGES = [
    ("Europe/Berlin", "2025-03-30T01:00Z"),
    ("America/New_York", "2025-11-02T06:00Z"),
    ("Europe/Berlin", "2025-10-26T01:00Z"),
    ("America/New_York", "2025-03-09T07:00Z"),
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
        self.zone, change = CLOCK_CHANGES[seed % len(CLOCK_CHANGES)]
        self.change = int(datetime.fromisoformat(change).timestamp()) * SECOND
        self.end = self.change // DAY * DAY + DAY
        self.start = self.end - 3 * DAY
        # Binary fractions have the same sum in any order.
        self._unique = iter(number / 64 for number in self._random.sample(range(-1000, 6400), 2000))
        self.lines = {
            "": [line for measurement in MEASUREMENTS for line in self._measurement(measurement)],
            POLICY: self._measurement(CPU),
        }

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
