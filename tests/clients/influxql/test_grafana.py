"""Replays what the source of Grafana's InfluxDB data source sends. Grafana itself is not run."""

from collections.abc import Callable
from typing import Any

import pytest
import requests

from influxql.compare import difference
from influxql.dataset import HOUR, POLICY, Dataset
from influxql.endpoint import Answer, Endpoint
from influxql.pair import Pair

DATABASE = "grafana"
READER = ("grafana", "Secret-123")
DATASET = Dataset(0)
TIME_FILTER = f"time >= {(DATASET.change - 3 * HOUR) // 10**6}ms and time <= {(DATASET.change + 3 * HOUR) // 10**6}ms"

CONNECTION_TEST = ["SHOW measurements"]
EDITOR_LOOKUPS = [
    "SHOW MEASUREMENTS LIMIT 100",
    "SHOW MEASUREMENTS WITH MEASUREMENT =~ /(?i)cp/ LIMIT 100",
    "SHOW MEASUREMENTS WITH MEASUREMENT =~ /(?i)disk io/ WHERE \"host\"::tag = 'a' LIMIT 100",
    "SHOW FIELD KEYS",
    'SHOW FIELD KEYS FROM "cpu"',
    'SHOW FIELD KEYS FROM "autogen"."Disk io"',
    "SHOW FIELD KEYS FROM /^(cpu|grid)$/",
    "SHOW TAG KEYS",
    'SHOW TAG KEYS FROM "autogen"."cpu"',
    f'SHOW TAG KEYS FROM "{POLICY}"."cpu"',
    'SHOW TAG VALUES WITH KEY = "host"',
    'SHOW TAG VALUES FROM "autogen"."cpu" WITH KEY = "host" WHERE "dc"::tag = \'east\' OR "dc"::tag != \'\'',
    'SHOW TAG VALUES FROM "Disk io" WITH KEY = "Path" WHERE "host" =~ /^(a|d)$/ AND time > now() - 5200w',
]
PANELS = [
    'SELECT mean("v") FROM "cpu" WHERE $timeFilter GROUP BY time(20s) fill(null)',
    'SELECT mean("v") FROM "autogen"."cpu" WHERE ("host"::tag =~ /^(a|c 1)$/ AND "dc"::tag != \'West\') AND $timeFilter'
    ' GROUP BY time(5m), "host"::tag fill(previous) ORDER BY time ASC',
    'SELECT non_negative_derivative(max("n"), 1s) *8 AS "in" FROM "grid" WHERE $timeFilter GROUP BY time(10m), *'
    " fill(none)",
    'SELECT last("Used %") FROM "Disk io" WHERE "Path" =~ /^\\/$/ AND $timeFilter GROUP BY "Path" limit 1 slimit 5',
    'SELECT sum("v") FROM /^cpu$/ WHERE "v"::field > 1 AND $timeFilter GROUP BY time(1d) fill(0) tz(\'Europe/Berlin\')',
    # An annotation, and two queries that a browser has joined.
    'SELECT "s", "host" FROM "cpu" WHERE $timeFilter ORDER BY time DESC LIMIT 100',
    'SELECT count("v") FROM "cpu" WHERE $timeFilter;SELECT count("v") FROM "grid" WHERE $timeFilter',
]


@pytest.fixture(scope="module", autouse=True)
def database(http: str, judge: str, sql: Callable[[str], Any]) -> None:
    for address in (http, judge):
        DATASET.load(Endpoint(address, DATABASE))
    sql(f"CREATE USER {READER[0]} PASS '{READER[1]}'")
    sql(f"GRANT READ ON {DATABASE}.* TO {READER[0]}")


def send(address: str, method: str, text: str, **more: str) -> Answer:
    params, form = {"db": DATABASE, "epoch": "ms"} | more, {"q": text.replace("$timeFilter", TIME_FILTER)}
    params, form = (params | form, {}) if method == "GET" else (params, form)
    response = requests.request(method, f"http://{address}/query", params=params, data=form, auth=READER)
    return Answer(response.status_code, response.content.decode())


@pytest.mark.parametrize("method", ["GET", "POST"])
@pytest.mark.parametrize("text", CONNECTION_TEST + EDITOR_LOOKUPS + PANELS)
def test_request(http: str, judge: str, method: str, text: str) -> None:
    found, expected = send(http, method, text), send(judge, method, text)
    assert '"values"' in expected.text
    assert not difference(found, expected)


def test_a_chosen_policy_is_sent_twice(http: str, judge: str) -> None:
    text = f'SELECT mean("v") FROM "{POLICY}"."cpu" WHERE $timeFilter GROUP BY time(1h) fill(null)'
    found, expected = (send(address, "POST", text, rp=POLICY) for address in (http, judge))
    assert expected.rows and not difference(found, expected)


def test_the_list_of_policies(http: str, judge: str) -> None:
    """Grafana reads the name, and which one is the default."""
    text = f'SHOW RETENTION POLICIES on "{DATABASE}"'
    [found], [expected] = (send(address, "GET", text).series for address in (http, judge))
    assert found["columns"] == expected["columns"]
    assert [(row[0], row[4]) for row in found["values"]] == [(row[0], row[4]) for row in expected["values"]]


def test_a_panel_counts_tag_values(pair: Pair) -> None:
    pair.write(["m,h=a,r=a v=1 1", "m,h=b,r=x v=2 1", "m v=3 1", "n,h=c v=1 1", "o v=1 1"])
    assert pair.query('show tag values cardinality from "m" with key = "h"').rows == [[2]]
    for rest in [
        "WITH KEY = h",
        "WITH KEY = absent",
        "FROM m WITH KEY IN (h, r)",
        "FROM /m|n/ WITH KEY != r LIMIT 1",
        "FROM m WITH KEY =~ /./ WHERE r = 'x'",
        "FROM m WITH KEY = h WHERE r = 'absent'",
        "FROM m WITH KEY = h WHERE time < 1h",
        "FROM m WITH KEY = h WHERE time > now() - 1h",
    ]:
        assert not pair.query(f"SHOW TAG VALUES EXACT CARDINALITY {rest}").error
