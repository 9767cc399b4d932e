"""The data and the InfluxQL queries of the Time Series Benchmark Suite's use case `cpu-only`."""

import random
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass

HOSTS = 100
HOUR_S = 3_600
SPAN_S = 24 * HOUR_S
STEP_S = 10
FIELDS = [f"usage_{name}" for name in "user system idle nice iowait irq softirq steal guest guest_nice".split()]
REGIONS = ["us-east-1", "us-west-1", "us-west-2", "eu-west-1", "eu-central-1", "ap-southeast-1", "sa-east-1"]
# The hosts read one long random walk at different offsets, which is faster to generate than one for each.
WALK_STEPS = 100_000


def series_key(host: int, rng: random.Random) -> str:
    region = rng.choice(REGIONS)
    tags = {
        "hostname": f"host_{host}",
        "region": region,
        "datacenter": region + rng.choice("abc"),
        "rack": rng.randrange(100),
        "os": rng.choice(["Ubuntu16.10", "Ubuntu16.04LTS", "Ubuntu15.10"]),
        "arch": rng.choice(["x64", "x86"]),
        "team": rng.choice(["SF", "NYC", "LON", "CHI"]),
        "service": rng.randrange(20),
        "service_version": rng.randrange(2),
        "service_environment": rng.choice(["production", "staging", "test"]),
    }
    return "cpu," + ",".join(f"{key}={value}" for key, value in tags.items())


def walk(rng: random.Random) -> Iterator[str]:
    """The fields of successive points. Each moves by a normal step, and stays between 0 and 100."""
    values = [rng.uniform(0, 100) for _ in FIELDS]
    for _ in range(WALK_STEPS):
        values = [min(100.0, max(0.0, value + rng.gauss())) for value in values]
        yield ",".join(f"{field}={int(value)}i" for field, value in zip(FIELDS, values, strict=True))


def lines(start_s: int) -> Iterator[str]:
    """Line protocol in time order."""
    rng = random.Random(123)
    fields = list(walk(rng))
    hosts = [(series_key(host, rng), rng.randrange(WALK_STEPS - SPAN_S // STEP_S)) for host in range(HOSTS)]
    for step in range(SPAN_S // STEP_S):
        now_ns = (start_s + step * STEP_S) * 10**9
        for key, offset in hosts:
            yield f"{key} {fields[offset + step]} {now_ns}\n"


def rfc3339(unix_s: int) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(unix_s))


def calls(function: str, fields: int) -> str:
    return ", ".join(f"{function}({field})" for field in FIELDS[:fields])


@dataclass
class Queries:
    """Each call picks other hosts and another range of the data that begins at `start_s`."""

    start_s: int
    rng: random.Random

    def types(self) -> dict[str, Callable[[], str]]:
        return {
            "single-groupby-1-1-1": lambda: self.maxima(fields=1, hosts=1, hours=1, window="1m"),
            "single-groupby-1-1-12": lambda: self.maxima(fields=1, hosts=1, hours=12, window="1m"),
            "single-groupby-1-8-1": lambda: self.maxima(fields=1, hosts=8, hours=1, window="1m"),
            "single-groupby-5-1-1": lambda: self.maxima(fields=5, hosts=1, hours=1, window="1m"),
            "single-groupby-5-1-12": lambda: self.maxima(fields=5, hosts=1, hours=12, window="1m"),
            "single-groupby-5-8-1": lambda: self.maxima(fields=5, hosts=8, hours=1, window="1m"),
            "cpu-max-all-1": lambda: self.maxima(fields=10, hosts=1, hours=8, window="1h"),
            "cpu-max-all-8": lambda: self.maxima(fields=10, hosts=8, hours=8, window="1h"),
            "double-groupby-1": lambda: self.means(fields=1),
            "double-groupby-5": lambda: self.means(fields=5),
            "double-groupby-all": lambda: self.means(fields=10),
            "high-cpu-1": lambda: (
                f"SELECT * from cpu where usage_user > 90.0 and {self.hosts(1)} and {self.period(12)}"
            ),
            "high-cpu-all": lambda: f"SELECT * from cpu where usage_user > 90.0 and {self.period(12)}",
            "lastpoint": lambda: 'SELECT * from cpu group by "hostname" order by time desc limit 1',
            "groupby-orderby-limit": self.first_windows,
        }

    def maxima(self, fields: int, hosts: int, hours: int, window: str) -> str:
        condition = f"{self.hosts(hosts)} and {self.period(hours)}"
        return f"SELECT {calls('max', fields)} from cpu where {condition} group by time({window})"

    def means(self, fields: int) -> str:
        return f"SELECT {calls('mean', fields)} from cpu where {self.period(12)} group by time(1h),hostname"

    def first_windows(self) -> str:
        """Despite its name, TSBS's form for InfluxDB has no ORDER BY."""
        end = rfc3339(self.range_start_s(1) + HOUR_S)
        return f"SELECT max(usage_user) from cpu WHERE time < '{end}' group by time(1m) limit 5"

    def hosts(self, count: int) -> str:
        return "(" + " or ".join(f"hostname = 'host_{host}'" for host in self.rng.sample(range(HOSTS), count)) + ")"

    def period(self, hours: int) -> str:
        first_s = self.range_start_s(hours)
        return f"time >= '{rfc3339(first_s)}' and time < '{rfc3339(first_s + hours * HOUR_S)}'"

    def range_start_s(self, hours: int) -> int:
        return self.start_s + self.rng.randrange(SPAN_S - hours * HOUR_S)
