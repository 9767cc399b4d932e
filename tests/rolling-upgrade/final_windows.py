"""Streams whose first rows the old release has deleted. Their sums must not change."""

import time

from cluster import Cluster
from waiting import eventually

HOUR_MS = 3_600_000
HOURS = 240
STREAMS = {
    "own": "COUNT(*) AS total FROM expiring.s PARTITION BY tbname, k INTERVAL(1d)",
    "shared": "INCREASE(v) AS total FROM expiring.s PARTITION BY k INTERVAL(1d)",
    "sessions": "COUNT(*) AS total FROM expiring.s PARTITION BY tbname, k SESSION(ts, 90m)",
}


class FinalWindows:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.tag = cluster, 0
        first = int(time.time() * 1000) - HOURS * HOUR_MS
        # Each session has nine rows.
        self.hours = [hour for hour in range(HOURS) if hour % 10 != 5]
        values = " ".join(f"({first + hour * HOUR_MS}, {hour})" for hour in self.hours)
        cluster.sql("CREATE DATABASE expiring VGROUPS 2 REPLICA 3 DURATION 1d KEEP 100d")
        cluster.sql("CREATE STABLE expiring.s (ts TIMESTAMP, v INT) TAGS (k INT)")
        cluster.sql(f"INSERT INTO expiring.a USING expiring.s TAGS (0) VALUES {values}")
        for name, query in STREAMS.items():
            options = "TRIGGER AT_ONCE IGNORE EXPIRED 0 FILL_HISTORY 1"
            cluster.sql(f"CREATE STREAM {name} {options} INTO expiring.{name} AS SELECT _wstart, {query}")
        self.check()
        self.expire(7)

    def expire(self, days: int) -> None:
        self.cluster.sql(f"ALTER STABLE expiring.s KEEP {days}d")
        self.cluster.sql("FLUSH DATABASE expiring")
        self.cluster.sql("TRIM DATABASE expiring")

    def check(self) -> None:
        """Makes the streams compute their live results again."""
        self.tag += 1
        self.cluster.sql(f"ALTER TABLE expiring.a SET TAG k = {self.tag}")

        def have_sums() -> None:
            assert all(stream["lag"] == 0 for stream in self.cluster.sql("SHOW expiring.STREAMS"))
            sums = [
                self.cluster.sql(f"SELECT SUM(total) AS total FROM expiring.{name}")[0]["total"] for name in STREAMS
            ]
            assert sums == [len(self.hours), HOURS - 1, len(self.hours)]

        eventually(have_sums)
