"""The parameters, statuses and limits of `/query`."""

import json
from collections.abc import Callable
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest
import requests

from influxql.endpoint import ROOT, Endpoint
from influxql.pair import Pair
from own_server import OwnServer, eventually

POINTS = [f"m,h={h} v={second} {1_735_689_600 + second}123456789" for h in "ab" for second in range(3)]


@pytest.fixture
def pair(pair: Pair) -> Pair:
    pair.write(POINTS)
    return pair


def test_get_and_post_with_each_login(pair: Pair) -> None:
    params = {"db": pair.tidemark.database, "q": "SELECT sum(v) FROM m"}
    expected = pair.query(params["q"]).body
    for path in ["/query", "/influxdb/v1/query"]:
        url = f"http://{pair.tidemark.address}{path}"
        for response in [
            requests.get(url, params, auth=ROOT),
            requests.get(url, params | {"u": "root", "p": "taosdata"}),
            requests.get(url, params, headers={"Authorization": "Token root:taosdata"}),
            requests.get(url, params, auth=ROOT, headers={"Accept": "application/x-msgpack"}),
            requests.post(url, params, auth=ROOT),
            requests.post(url, params=params, auth=ROOT),
        ]:
            assert response.headers["Content-Type"].startswith("application/json")
            assert response.json() == expected
        assert requests.get(url, params).status_code == 401


def test_epochs_and_zones(pair: Pair) -> None:
    for epoch in ["", "ns", "n", "u", "ms", "s", "m", "h"]:
        assert pair.query("SELECT v FROM m GROUP BY h; SELECT v FROM m GROUP BY h tz('Asia/Kolkata')", epoch=epoch)
    assert pair.query("SELECT v FROM m LIMIT 1").rows == [["2025-01-01T00:00:00.123456789Z", 0]]


def test_statuses(pair: Pair) -> None:
    assert pair.query("").status == 400
    invalid = pair.query("SELECT v FROM m; SELEC 1")
    assert invalid.status == 400 and str(invalid.error).startswith("error parsing query: found SELEC")
    for database, words in [("absent", "database not found: absent"), ("", "database name required")]:
        failed = pair.query("SELECT v FROM m", db=database)
        assert failed.status == 200 and str(failed.error).startswith(words)
    # A failed statement keeps the results before it, and the next one is not run.
    results = pair.tidemark.query("SELECT sum(v) FROM m; SELECT v, sum(v) FROM m; DROP MEASUREMENT m").body["results"]
    assert "series" in results[0] and all("error" in result for result in results[1:])
    assert pair.query("SELECT count(v) FROM m -- a comment\n;;").rows[0][1] == 6


@pytest.mark.parametrize("size", ["1", "2", "3", ""])
def test_chunks(pair: Pair, size: str) -> None:
    text = "SELECT v FROM m GROUP BY h; SELECT v FROM absent; SELECT sum(v) FROM m"
    found, expected = (
        list(map(json.loads, server.query(text, chunked="true", chunk_size=size).text.splitlines()))
        for server in (pair.tidemark, pair.judge)
    )
    assert found == expected


def test_a_long_series_without_chunks_is_marked_as_partial(pair: Pair) -> None:
    for windows in (10_000, 10_001):
        span = f"time >= '2025-01-01' AND time < '2025-01-01' + {windows}s"
        text = f"SELECT sum(v) FROM m WHERE {span} GROUP BY time(1s), h; SHOW MEASUREMENTS"
        assert pair.tidemark.query(text).body == pair.judge.query(text).body


def test_bound_parameters(pair: Pair) -> None:
    values = {"h": "a", "low": 0.5, "high": 2, "since": "2025-01-01T00:00:01Z", "yes": True}
    text = "SELECT v * $high FROM m WHERE h = $h AND v > $low AND v <= $high AND time >= $since AND $yes"
    assert [row[1] for row in pair.query(text, params=json.dumps(values)).rows] == [2, 4]
    assert pair.query("SELECT v FROM m WHERE h = $absent", params="{}").status == 400
    assert pair.query("SELECT v FROM m", params="{").status == 400


def test_bound_parameters_stay_values(pair: Pair) -> None:
    texts = ["a' OR h = 'b", "a'; DROP MEASUREMENT m; --", '" OR true --', "`m`", "a\\", "$h", "/.*/", "%", "v"]
    escaped = (text.replace("\\", "\\\\").replace('"', '\\"') for text in texts)
    pair.write([f'notes s="{text}" {index}' for index, text in enumerate(escaped)])
    for index, text in enumerate(texts):
        params = json.dumps({"h": text})
        assert pair.query("SELECT s FROM notes WHERE s = $h", params=params, epoch="ns").rows == [[index, text]]
        for statement in ["SELECT v FROM m", "SHOW SERIES FROM m", "DELETE FROM m"]:
            assert pair.query(f"{statement} WHERE h = $h", params=params).rows == []
    assert pair.query("SELECT count(v) FROM m").rows[0][1] == 6


def test_what_is_missing_is_refused_by_name(pair: Pair) -> None:
    for text, word in [
        ("SELECT v FROM (SELECT v INTO copy FROM m)", "into"),
        ("CREATE USER ann WITH PASSWORD 'Secret-123'", "user"),
        ("SELECT holt_winters(mean(v), 1, 1) FROM m GROUP BY time(1h)", "holt_winters"),
        ("SELECT exponential_moving_average(v, 2) FROM m", "exponential_moving_average"),
        ('from(bucket: "b") |> range(start: -1h)', "flux"),
    ]:
        error = str(pair.tidemark.query(text).error)
        assert word in error.lower() and "Secret-123" not in error, error
    assert pair.query("SHOW MEASUREMENTS").rows == [["m"]]


def test_limits(pair: Pair) -> None:
    def nested(levels: int) -> list[str]:
        return [
            f"SELECT {'(' * levels}v{')' * levels} FROM m",
            f"SELECT {'abs(' * levels}v{')' * levels} FROM m",
            f"SELECT v FROM m WHERE {'(' * levels}h = 'a'{')' * levels}",
            f"{'SELECT v FROM (' * (levels // 4)}SELECT v FROM m{')' * (levels // 4)}",
        ]

    windows = "SELECT sum(v) FROM m WHERE time >= '2025-01-01' AND time < '2025-01-02' GROUP BY time(1ms)"
    for text in [*nested(60), "SELECT v FROM m".ljust(10**6), f"{windows} fill(none)"]:
        assert pair.tidemark.query(text).rows, text[:100]
    measurements = ", ".join(["m"] * 1001)
    for text in [*nested(10_000), "SELECT v FROM m".ljust(2**20 + 1), windows, f"SELECT v FROM {measurements}"]:
        assert pair.tidemark.query(text).error, text[:100]
    # A long chain is answered or refused, but the server survives it.
    for text in [f"SELECT v{' + v' * 20_000} FROM m", f"SELECT v FROM m WHERE v = 0{' OR v = 0' * 20_000}"]:
        assert pair.tidemark.query(text).status in (200, 400, 413)
    assert pair.query("SELECT count(v) FROM m").rows[0][1] == 6


def test_running_writes_leave_memory_for_a_small_query(tmp_path: Path) -> None:
    with OwnServer(tmp_path, query_memory_bytes=64 << 20) as server, ExitStack() as writes:
        own = Endpoint(server.http, "busy")
        own.create()
        own.write(f"m,h={h} v=1 1" for h in range(200))
        # Bodies are reserved before they arrive. These take all that requests may hold.
        for _ in range(8):
            write = writes.enter_context(closing(HTTPConnection(server.http)))
            write.request("POST", "/write?db=busy&u=root&p=taosdata", headers={"Content-Length": str(4 << 20)})

        def reserved_bytes() -> int:
            statement = "SHOW VARIABLES LIKE 'memory_used_queries'"
            return int(requests.post(f"http://{server.http}/rest/sql", statement, auth=ROOT).json()["data"][0][1])

        eventually(lambda: reserved_bytes() >= 32 << 20)
        assert len(own.query("SELECT mean(v) FROM m WHERE h =~ /./ GROUP BY h").series) == 200
        assert len(own.query("SHOW TAG VALUES WITH KEY = h").rows) == 200


def test_a_disconnect_cancels_the_query(pair: Pair, sql: Callable[[str], Any]) -> None:
    def is_running() -> bool:
        return "unread" in str(sql("SHOW QUERIES"))

    # The result has 120 MB, which is more than the buffers on the way hold.
    pair.tidemark.write(f'unread s="{"x" * 100}" {time}' for time in range(1, 30_001))
    connection = pair.tidemark.send("/query", urlencode({"q": f"SELECT s{', s' * 39} FROM unread"}))
    response = connection.getresponse()
    assert response.read(10) == b'{"results"' and is_running()
    response.close()
    connection.close()
    eventually(lambda: not is_running())
