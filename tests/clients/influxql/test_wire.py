"""MessagePack, and the words of type conflicts. It needs `--influxql-msgpack`."""

import itertools
import json
import re

import influxdb
import msgpack
import pandas as pd
import pytest
import requests
from influxdb.exceptions import InfluxDBClientError

from influxql.compare import difference
from influxql.endpoint import ROOT, Answer, Endpoint
from influxql.run import Trial
from own_server import OwnServer

MSGPACK = "application/x-msgpack"
POINTS = [
    'm,h=a v=1,n=200i,s="ä",b=t 1711700000123456789',
    "m,h=a v=2,n=-70000i 1711900000000000000",
    "m,h=b v=1e308,n=5000000000i 1712000000000000000",
]
DAYS = "SELECT max(v) FROM m WHERE time >= '2024-03-29' AND time < '2024-04-03' GROUP BY time(1d) tz('Europe/Berlin')"


def documents(own, text, headers=None, **params):
    """The status and the documents. A time is a string."""
    response = requests.post(
        f"http://{own.address}/query",
        {"db": own.database, "q": text} | params,
        auth=own.login,
        headers={"Accept": MSGPACK} | (headers or {}),
    )
    assert response.headers["Content-Type"] == MSGPACK
    unpacker = msgpack.Unpacker(ext_hook=lambda code, data: f"{code}:{data.hex()}")
    unpacker.feed(response.content)
    found = list(unpacker)
    assert unpacker.tell() == len(response.content)
    return response.status_code, found


def spelled(value):
    """Tells 1 from 1.0 and True. Errors have other words."""
    return re.sub(r'"error": "(\\.|[^"\\])*"', '"error"', json.dumps(value, sort_keys=True))


@pytest.mark.parametrize("params", [{}, {"epoch": "ms", "pretty": "true"}, {"chunked": "true", "chunk_size": 2}])
def test_documents_have_the_same_structure_and_types(pair, params):
    pair.write([*POINTS, "m,h=b v=3 -1500000000"])
    for text in [
        "SELECT * FROM m",
        "SELECT * FROM m GROUP BY *",
        "SELECT v * v, sqrt(0 - v) FROM m",
        "SELECT stddev(n), count(s) FROM m WHERE time > 0 GROUP BY h",
        DAYS,
        "SELECT v FROM absent; SHOW SERIES; SHOW FIELD KEYS",
        "SELECT v FROM m; SELECT v FROM absent..m; SELECT v FROM m",
        "SELEC",
        ";",
    ]:
        found, expected = (spelled(documents(own, text, **params)) for own in (pair.tidemark, pair.judge))
        assert found == expected, text


def test_messages_and_a_failed_login(pair):
    params = {"q": f"CREATE DATABASE {pair.judge.database}"}
    found, expected = (
        msgpack.unpackb(
            requests.get(f"http://{own.address}/query", params, auth=ROOT, headers={"Accept": MSGPACK}).content
        )
        for own in (pair.tidemark, pair.judge)
    )
    assert found == expected and found["results"][0]["messages"]
    status, [body] = documents(Endpoint(pair.tidemark.address, login=("root", "wrong")), "SHOW DATABASES")
    assert (status, list(body)) == (401, ["error"])


@pytest.mark.parametrize("encoding", ["gzip", "identity"])
def test_long_results(pair, encoding):
    pair.write([f"m,h={time // 70_000} v={time} {time}" for time in range(1, 70_100)])
    for params in [{}, {"chunked": "true"}, {"chunked": "true", "chunk_size": 300}]:
        text, headers = "SELECT v FROM m GROUP BY h; SELECT count(v) FROM m", {"Accept-Encoding": encoding}
        found, expected = (documents(own, text, headers, **params) for own in (pair.tidemark, pair.judge))
        is_equal = found == expected
        assert is_equal, params


def test_generated_queries_have_the_same_types(http, judge):
    """JSON spells a whole float like an integer."""
    trial = Trial(0, http, judge)
    for query in trial.queries(200):
        answers = (documents(own, query.text, epoch="ns") for own in (trial.tested, trial.judge))
        found, expected = (Answer(status, json.dumps(body)) for status, [body] in answers)
        assert not difference(found, expected, is_unordered=query.is_unordered), query.text


def test_a_result_that_does_not_fit_says_what_to_do(tmp_path):
    with OwnServer(tmp_path, influxql_msgpack="true", query_memory_bytes=32 << 20) as server:
        own = Endpoint(server.http, "large")
        own.create()
        own.write(f'm s="{"x" * 100}" {time}' for time in range(1, 5_001))
        large = f"SELECT s{', s' * 39} FROM m"
        status, [body] = documents(own, f"SELECT count(s) FROM m; {large}", epoch="s")
        counted, failed = body["results"]
        assert status == 200 and counted["series"][0]["values"] == [[0, 5_000]]
        assert list(failed) == ["error"] and "Accept: application/json" in failed["error"]
        assert len(own.query(large).rows) == 5_000
        assert len(documents(own, large, chunked="true", chunk_size=100)[1]) == 50
        # The memory is free again.
        assert len(documents(own, f"{large} LIMIT 800")[1][0]["results"][0]["series"][0]["values"]) == 800


def clients(pair, kind):
    return [kind(*own.address.split(":"), *ROOT, own.database) for own in (pair.tidemark, pair.judge)]


def test_python_gets_the_same_values(pair):
    pair.write(POINTS)
    tidemark, judge = clients(pair, influxdb.InfluxDBClient)
    for text, chunked in itertools.product(["SELECT * FROM m", DAYS, "SELECT v FROM absent"], [False, True]):
        assert spelled(tidemark.query(text, chunked=chunked).raw) == spelled(judge.query(text, chunked=chunked).raw)
    first = next(tidemark.query("SELECT v FROM m").get_points())
    assert repr(first) == "{'time': '2024-03-29T08:13:20.123457Z', 'v': 1.0}"
    for client in (tidemark, judge):
        with pytest.raises(InfluxDBClientError, match="database not found: absent"):
            client.query("SELECT v FROM m", database="absent")
        with pytest.raises(InfluxDBClientError, match='400: {"error":"error parsing query'):
            client.query("SELEC")
        # The library reads only one document.
        with pytest.raises(msgpack.ExtraData):
            client.query("SELECT v FROM m", chunked=True, chunk_size=1)


def test_data_frames_are_the_same(pair):
    pair.write([f"m v={day} {1_711_700_000 + day * 86_400}" for day in range(4)], precision="s")
    tidemark, judge = clients(pair, influxdb.DataFrameClient)
    for text, chunked in itertools.product(["SELECT * FROM m", DAYS], [False, True]):
        pd.testing.assert_frame_equal(*(client.query(text, chunked=chunked)["m"] for client in (tidemark, judge)))
    frame = tidemark.query("SELECT * FROM m")["m"]
    # The library takes the numbers of any index for nanoseconds.
    tidemark.write_points(frame.set_axis(frame.index.as_unit("ns")), "copy")
    assert pair.tidemark.query("SHOW FIELD KEYS FROM copy").rows == [["v", "float"]]


VALUES = {"boolean": "true", "float": "1", "integer": "1i", "string": '"2.5"'}


@pytest.mark.parametrize(("stored", "given"), list(itertools.permutations(VALUES, 2)))
def test_a_conflict_names_both_types_as_influxdb_does(pair, stored, given):
    """ioBroker converts the value by these words, and sends it again."""
    pair.write([f"zigbee.0.state value={VALUES[stored]} 1"])
    line = f"zigbee.0.state value={VALUES[given]} 2"
    found, expected = (own.post("/write", line) for own in (pair.tidemark, pair.judge))
    if stored == "string" or {stored, given} == {"float", "integer"}:
        assert found.status == 204
        return
    [words] = re.findall("input field .* already exists as type [a-z]+", expected.error)
    assert found.status == 400 and words in found.error
    assert re.match("partial write: .*field type conflict: value is [A-Z]+, but the value is [A-Z]+", found.error)
