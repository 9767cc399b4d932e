"""`tidemark import URL` into a cluster whose upgrade is not finalized."""

import re

from influxql import test_copy
from influxql.test_copy import continuous_queries, durations, fill_month, printed, series

limited, source, target, copy = test_copy.limited, test_copy.source, test_copy.target, test_copy.copy


def test_policies_and_continuous_queries_wait_for_the_upgrade(source, target, copy, sql):
    fill_month(source)
    source.write(["m v=3"], rp="year")
    select = "SELECT sum(v) INTO year.daily FROM m GROUP BY time(1d)"
    source.execute(f"CREATE CONTINUOUS QUERY daily ON {source.database} BEGIN {select} END")
    report = copy()
    left = re.findall(r"^left behind: the \w+ \w+ (\w+).*FINALIZE UPGRADE", report, re.MULTILINE)
    assert left == ["autogen", "year", "month", "daily"] and printed(report, "ALTER") == []
    for measurement in ["m", "year.m"]:
        assert series(target, measurement) == series(source, measurement)

    sql("FINALIZE UPGRADE")
    for statement in printed(copy(), "ALTER"):
        target.execute(statement)
    assert durations(target) == {"month": "720h0m0s", "autogen": "0s", "year": "0s"}
    assert continuous_queries(target) == continuous_queries(source)
