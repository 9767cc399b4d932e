"""SELECT where a plain translation to the dialect would be wrong, and what the generator leaves out."""

import itertools
import json
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Any
from zoneinfo import ZoneInfo

import pytest

from influxql.compare import difference, same
from influxql.dataset import POLICY
from influxql.endpoint import Endpoint
from influxql.pair import Pair

# 2025-01-01T00:00:00Z, in seconds.
T = 1_735_689_600
POINTS = [
    *(f"m,h=a v={value} {T + second}" for value, second in [(1, 0), (3, 10), (9, 70), (4, 190)]),
    f"m,h=a other=1 {T + 130}",
    f"m x=7i {T + 20}",
]
RANGE = f"time >= {T}s AND time < {T + 240}s"
LATER = f"time >= {T + 60}s AND time < {T + 240}s"
UNALIGNED = f"time >= {T + 5}s AND time < {T + 240}s"
CASES = {
    "SELECT x FROM m WHERE h != 'a'": [[T + 20, 7]],
    f"SELECT count(v) FROM m WHERE {RANGE} GROUP BY time(1m)": [[T, 2], [T + 60, 1], [T + 120, 0], [T + 180, 1]],
    f"SELECT sum(v) FROM m WHERE {RANGE} GROUP BY time(1m) fill(none)": [[T, 4], [T + 60, 9], [T + 180, 4]],
    "SELECT stddev(v) FROM m": [[0, 3.4034296427770228]],
    "SELECT mode(v) FROM m": [[0, 1]],
    "SELECT percentile(v, 50) FROM m": [[T + 10, 3]],
    "SELECT v FROM m WHERE v = '3'": [],
    "SELECT v / 0 FROM m LIMIT 1": [[T, 0]],
    f"SELECT sum(v) FROM m WHERE {RANGE} GROUP BY time(6h) tz('Europe/Berlin')": [[T - 3600, 17]],
    # A transformation reads one earlier window, and fill does not.
    f"SELECT derivative(mean(v), 1s) FROM m WHERE {LATER} GROUP BY time(1m)": [[T + 60, 7 / 60], [T + 180, -5 / 120]],
    f"SELECT max(v) FROM m WHERE time >= {T + 120}s AND {RANGE} GROUP BY time(1m) fill(previous)": [
        [T + 120, None],
        [T + 180, 4],
    ],
    # A lone selector has the time of its point, and anything else the lower bound.
    f"SELECT max(v) FROM m WHERE {RANGE}": [[T + 70, 9]],
    f"SELECT max(v), min(v) FROM m WHERE {LATER}": [[T + 60, 9, 4]],
    "SELECT other, h FROM m": [[T + 130, 1, "a"]],
    # SLIMIT counts the series that pass the tests of tags, whatever their fields are.
    "SELECT * FROM m WHERE v > 5 AND h = 'a' OR h = 'b' GROUP BY h SLIMIT 1": [[T + 70, None, 9, None]],
    "SELECT * FROM m WHERE absent = true OR h = 'a' GROUP BY h SLIMIT 1": [],
    "SELECT h FROM m": [],
    "SELECT v FROM absent": [],
    "SELECT absent FROM m": [],
    "SELECT mean(absent) FROM m": [],
}


@pytest.mark.parametrize("precision", ["ms", "us", "ns"])
def test_known_answers(http: str, judge: str, new_database: Callable[[str], str], precision: str) -> None:
    name = new_database(f"PRECISION '{precision}'")
    pair = Pair.create(Endpoint(http, name), Endpoint(judge, name))
    pair.write(POINTS, precision="s")
    for text, expected in CASES.items():
        rows = pair.query(text, epoch="s").rows
        assert len(rows) == len(expected) and all(map(same, sum(rows, []), sum(expected, []))), f"{text}: {rows}"
    # These bounds are between two times that the database can store.
    for operator in ["<", "<=", "=", ">=", ">"]:
        pair.query(f"SELECT v FROM m WHERE time {operator} {T + 10}s + 1ns")
        pair.query(f"SELECT v FROM m WHERE time {operator} {T + 10}s - 1ns")


def test_names_and_order(pair: Pair) -> None:
    pair.write(POINTS, precision="s")

    def columns(text: str) -> Any:
        return pair.query(f"SELECT {text} FROM m").series[0]["columns"][1:]

    assert columns("mean(v), mean(x)") == ["mean", "mean_1"]
    assert columns("mean(*)") == ["mean_other", "mean_v", "mean_x"]
    assert columns("*") == ["h", "other", "v", "x"]
    for order, tags in [("ASC", ["", "a"]), ("DESC", ["a", ""])]:
        found = pair.query(f"SELECT * FROM m GROUP BY h ORDER BY time {order}").series
        assert [series["tags"]["h"] for series in found] == tags


def test_strings_of_line_protocol_are_not_missing_markers(pair: Pair) -> None:
    pair.write(['e,h=a state="unknown",x=1 1'])
    pair.write(['e,h=a empty="",nan="NaN",gone="unavailable" 2'])
    assert pair.query("SELECT state FROM e", epoch="ns").rows == [[1, "unknown"]]
    assert pair.query("SELECT empty, nan, gone FROM e", epoch="ns").rows == [[2, "", "NaN", "unavailable"]]


def test_names_that_are_stored_under_other_names(pair: Pair) -> None:
    pair.write(["m,name=tag,Host=A,host=a name=1,V=2,v=3,_ts=4,tbname=5 1", "M,a.b=c a\\ b=6 2", "bare v=7 3"])
    pair.write(["m,host=a v=8 4"], rp=POLICY)
    for text in [
        "SELECT * FROM /.*/",
        "SELECT * FROM m GROUP BY *",
        "SELECT * FROM bare GROUP BY *",
        'SELECT "name", "name"::tag, "name"::field, V, v, _ts, tbname FROM m',
        'SELECT v FROM m WHERE "name"::tag = \'tag\' AND "name"::field = 1',
        'SELECT "a b" FROM M GROUP BY "a.b"',
        f"SELECT v, _rp FROM {POLICY}.m",
        "SHOW TAG KEYS; SHOW FIELD KEYS; SHOW SERIES; SHOW MEASUREMENTS",
    ]:
        assert not pair.query(text).error


def test_policies_are_apart(pair: Pair) -> None:
    pair.write(["m v=1 1"])
    pair.write(["m v=2 1"], rp=POLICY)
    database = pair.tidemark.database
    for source, policy, value in [
        ("m", "", 1),
        ("m", POLICY, 2),
        ("autogen.m", POLICY, 1),
        (f"{POLICY}.m", "", 2),
        (f"{database}..m", "", 1),
        (f"{database}.{POLICY}.m", "", 2),
    ]:
        assert pair.query(f"SELECT v FROM {source}", rp=policy, epoch="ns").rows == [[1, value]]
    policies = pair.tidemark.query("SHOW RETENTION POLICIES").rows
    assert [(row[0], row[-1]) for row in policies] == [("autogen", True), (POLICY, False)]


def test_one_field_with_two_types(pair: Pair) -> None:
    pair.write(["a v=1i 1", "b v=2.5 2", 'c v="x" 3'])
    for text in ["SELECT v FROM a, b", "SELECT sum(v) FROM a, b", "SELECT * FROM a, b, c"]:
        assert pair.query(text).rows


def test_extreme_values(pair: Pair) -> None:
    pair.write(["m n=9223372036854775807i,v=1e300 -1000000001", "m n=-9223372036854775808i,v=1e-300 1"])
    text = "SELECT n, v FROM m; SELECT max(n), min(n), sum(n) FROM m"
    assert pair.tidemark.query(text).body == pair.judge.query(text).body


def test_now(pair: Pair) -> None:
    pair.write(["m v=1", "m v=2 1", "m v=4 7258118400000000000"])
    for text, total in [
        ("time > now() - 1h AND time < now() + 1h", 1),
        ("time < now() - 1h", 2),
        ("time > now() + 1h", 4),
    ]:
        assert pair.tidemark.query(f"SELECT sum(v) FROM m WHERE {text}").rows[0][1] == total
    # Only windows end now by default.
    assert pair.query("SELECT sum(v) FROM m").rows[0][1] == 7
    windows = pair.tidemark.query("SELECT sum(v) FROM m WHERE time > now() - 1h GROUP BY time(1h) fill(none)")
    assert [row[1] for row in windows.rows] == [1]


def test_integral_by_tag(pair: Pair) -> None:
    """The judge returns these series in random order."""
    pair.write([f"m,h={h} v={h * second} {T + second}" for h in range(4) for second in (0, 10, 70)], precision="s")
    text = "SELECT integral(v) FROM m GROUP BY h"
    expected = sorted(pair.judge.query(text).series, key=lambda series: json.dumps(series["tags"]))
    assert pair.tidemark.query(text).series == expected


def test_invalid_statements_fail_in_both(pair: Pair) -> None:
    pair.write(['m,h=a v=1,s="x" 1'])
    for text in [
        "SELECT v, mean(v) FROM m",
        "SELECT v FROM m GROUP BY time(1m)",
        "SELECT mean(s) FROM m",
        "SELECT unknown(v) FROM m",
        "SELECT top(v, 2), mean(v) FROM m",
        "SELECT derivative(mean(v)) FROM m",
        "SELECT percentile(v) FROM m",
        "SELECT time FROM m",
        "SELECT v FROM m ORDER BY v",
        "SELECT v FROM m WHERE time > 'yesterday'",
        "SELECT v FROM m tz('Nowhere/Else')",
        "SELECT v FROM m WHERE h =~ /(/",
    ]:
        assert pair.query(text).error, text


@pytest.mark.parametrize(
    ("text", "right"),
    [
        (f"SELECT sum(x) FROM (SELECT max(v) AS x FROM m GROUP BY time(1m)) WHERE {UNALIGNED}", [[T + 5, 16]]),
        (
            f"SELECT x FROM (SELECT difference(max(v)) AS x FROM m GROUP BY time(1m)) WHERE {LATER}",
            [[T + 60, 6], [T + 180, -5]],
        ),
        (f"SELECT difference(max(v)) FROM m WHERE time < {T + 240}s GROUP BY time(1m)", [[T + 60, 6], [T + 180, -5]]),
        ("SELECT v FROM m OFFSET 1", [[T + 10, 3], [T + 70, 9], [T + 190, 4]]),
        ("SELECT top(v, 1) FROM m LIMIT 1", [[T + 70, 9]]),
        ("SELECT bottom(v, 1) FROM m ORDER BY time DESC LIMIT 1", [[T, 1]]),
    ],
)
def test_bugs_of_the_judge_are_known_differences(pair: Pair, text: str, right: list[list[int]]) -> None:
    pair.write(POINTS, precision="s")
    found, wrong = (server.query(text, epoch="s") for server in (pair.tidemark, pair.judge))
    assert found.rows == right and "messages" not in found.text
    assert difference(found, wrong)


@pytest.mark.parametrize("zone", ["Europe/Rome", "America/New_York", "Asia/Tokyo"])
def test_windows_with_an_offset_follow_the_clock(pair: Pair, zone: str) -> None:
    """The judge misplaces a window if the clock changes within the offset."""

    def seconds(month: int) -> int:
        return int(datetime(2024, month, 1, tzinfo=UTC).timestamp())

    pair.write([f"m v=1 {time}" for time in range(seconds(1), seconds(12), 3600)], precision="s")
    misplaced = set()
    for (length_h, offset_h), months in itertools.product(
        [(168, 96), (168, 24), (168, 0), (24, 6), (24, 2), (24, 1), (24, -2), (24, -18)], [(3, 5), (5, 9), (10, 12)]
    ):
        first, end = map(seconds, months)
        right = windows_by_the_clock(zone, length_h, offset_h, first, end)
        where, window = f"time >= {first}s AND time < {end}s", f"time({length_h}h, {offset_h}h)"
        text = f"SELECT sum(v) FROM m WHERE {where} GROUP BY {window} fill(0) tz('{zone}')"
        found, judged = (server.query(text, epoch="s") for server in (pair.tidemark, pair.judge))
        assert found.rows == right and "messages" not in found.text, text
        if judged.rows != right:
            misplaced.add((length_h, offset_h))
    assert misplaced == set() if zone == "Asia/Tokyo" else misplaced >= {(168, 96), (24, 6)}


def windows_by_the_clock(zone: str, length_h: int, offset_h: int, first: int, end: int) -> list[list[int]]:
    """The start of each window, and its hours in `first..end`."""
    origin, length = datetime(1970, 1, 1) + timedelta(hours=offset_h), timedelta(hours=length_h)
    numbers = range(first // 3600 // length_h - 9, end // 3600 // length_h + 9)
    starts = [int((origin + number * length).replace(tzinfo=ZoneInfo(zone)).timestamp()) for number in numbers]
    rows = [[start, (min(stop, end) - max(start, first)) // 3600] for start, stop in itertools.pairwise(starts)]
    return [row for row in rows if row[1] > 0]


def test_a_string_field_against_a_number_warns(pair: Pair) -> None:
    pair.write([f'a state="unknown",v=1 {T}'], precision="s")
    for condition, count in [("state > 1", 1), ("1 < state", 1), ("v > 0", 0)]:
        [result] = pair.query(f"SELECT v FROM a WHERE {condition}").body["results"]
        assert sum("MODIFY COLUMN" in message["text"] for message in result.get("messages", [])) == count
