"""One PUBLIC grant serves every customer. `CUSTOMERS` is their number."""

import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from own_server import eventually

from .ports import Ports, nodes
from .world import HOUR_MS, PASSWORD, START_MS

CUSTOMERS = range(int(os.environ.get("CUSTOMERS", 100)))
DB = "estate"


# Each password is hashed twice.
@pytest.mark.timeout(300 + len(CUSTOMERS))
def test_each_customer_gets_her_readings_rollups_and_alarms():
    [node, *_] = nodes("TIDEMARK_TEST_NODES")
    with closing(Ports(node, "root", "")) as root:
        root.run(f"CREATE DATABASE {DB} KEEP 36500 VGROUPS 2")
        root.db = DB
        # The grant is older than its users, and than the tables that it covers.
        root.run(
            f"GRANT READ ON {DB}.* WITH ss_customer = CURRENT_USER() TO PUBLIC",
            "CREATE STABLE meters (ts TIMESTAMP, v INT) TAGS (ss_customer VARCHAR(16))",
            "CREATE MATERIALIZED VIEW hourly AS SELECT time_bucket('1 hour', ts) AS ts, ss_customer, sum(v) AS v"
            " FROM meters GROUP BY 1, 2, tbname",
            "CREATE STREAM peaks TRIGGER AT_ONCE IGNORE EXPIRED 0 INTO peaks TAGS (ss_customer VARCHAR(16))"
            " AS SELECT _wstart AS ts, MAX(v) AS v FROM meters PARTITION BY ss_customer INTERVAL(1h)",
            "CREATE ALERT in_use ON meters WHEN v > 0",
        )
        for first in CUSTOMERS[::500]:
            rows = (
                f"m{n} USING meters TAGS ('Customer{n}') VALUES ({START_MS}, {n + 1}) ({START_MS + HOUR_MS // 2}, 1)"
                for n in CUSTOMERS[first : first + 500]
            )
            root.run(f"INSERT INTO {' '.join(rows)}")
        root.run(*(f"CREATE USER `Customer{n}` PASS '{PASSWORD}' SYSINFO 0" for n in CUSTOMERS))
        root.run("REFRESH MATERIALIZED VIEW hourly")
        for counted in ("peaks", "_executor.alarms WHERE `type` = 'in_use'"):
            eventually(lambda counted=counted: root.run(f"SELECT COUNT(*) FROM {counted}") == [[len(CUSTOMERS)]])
        grants = root.run(f"SELECT * FROM information_schema.ins_user_privileges WHERE db_name = '{DB}'")
        assert len(grants) == 1, grants

    def check(n):
        with closing(Ports(node, f"Customer{n}", DB)) as her:
            assert her.run("SELECT tbname, v FROM meters ORDER BY ts") == [[f"m{n}", n + 1], [f"m{n}", 1]]
            assert her.run("SELECT ss_customer, v FROM hourly") == [[her.user, n + 2]]
            assert her.run("SELECT ss_customer, v FROM peaks") == [[her.user, n + 1]]
            assert [alarm[1:4] for alarm in her.run("SHOW ALARMS")] == [[DB, f"m{n}", "in_use"]]

    with ThreadPoolExecutor(2) as pool:
        list(pool.map(check, CUSTOMERS))
