"""OpenTSDB's telnet and JSON formats over HTTP."""

import gzip
import json
from collections.abc import Callable

import pytest
import requests
from opentsdb import TSDBClient


@pytest.fixture
def put(http):
    def post(protocol, db, body, status=204):
        text = body if isinstance(body, str) else json.dumps(body)
        url = f"http://{http}/opentsdb/v1/put/{protocol}/{db}"
        response = requests.post(url, text.encode(), auth=("root", "taosdata"))
        assert response.status_code == status, response.text
        if status == 204:
            return ""
        assert response.json()["code"] == status
        return response.json()["message"]

    return post


def point(**members):
    return {"metric": "pump.flow", "timestamp": 1612137601, "value": 1, "tags": {"site": "north"}, **members}


@pytest.mark.parametrize(("precision", "per_ms"), [("ms", 1), ("us", 10**3), ("ns", 10**6)])
def test_the_length_of_a_timestamp_gives_its_unit(put, sql, new_database, precision, per_ms):
    db = new_database(f"VGROUPS 1 PRECISION '{precision}'")
    put("telnet", db, "put pump.flow 1612137601777 12.5 site=north\r\npump.flow  1612137601 12.5 site=north \n")
    # Nanoseconds end in 2262.
    put("json", db, point(timestamp=9999999999), status=400 if precision == "ns" else 204)
    times = [1612137601000, 1612137601777] + [9999999999000] * (precision != "ns")
    assert sql(f"SELECT CAST(_ts AS BIGINT) FROM {db}.pump_flow ORDER BY _ts") == [[ms * per_ms] for ms in times]
    assert len(sql(f"SHOW {db}.TABLES")) == 1


def test_telnet_rejects_single_lines(put, sql, new_database):
    db = new_database()
    message = put("telnet", db, 'm 123 1 a=b\nm 0 1\nm 0 x a=b\nm 0 1 a\nm 0 L"ä ö" a=b,c=d', status=400)
    for line, column in enumerate([3, 6, 5, 7], 1):
        assert f"line {line}, column {column}" in message
    assert sql(f"SELECT _value, a FROM {db}.m WHERE _ts > NOW - 1h") == [["ä ö", "b,c=d"]]


def test_json_types(put, sql, new_database):
    db = new_database()
    tags = {"b": True, "d": 1e-12, "i": {"value": -3, "type": "smallint"}, "s": "ä"}
    first = point(timestamp={"value": 5, "type": "s"}, value={"value": 2**63 - 1, "type": "i64"}, tags=tags)
    second = {name.upper(): value for name, value in {**first, "tags": {**tags, "d": 2e-12}}.items()}
    put("json", db, [first, second, point(metric="note", value="on")])
    types = [row[1] for row in sql(f"DESCRIBE {db}.pump_flow")]
    assert types == ["TIMESTAMP", "BIGINT", "BOOL", "DOUBLE", "SMALLINT", "NCHAR"]
    rows = sql(f"SELECT CAST(_ts AS BIGINT), _value, b, d, i, s FROM {db}.pump_flow ORDER BY d")
    assert rows == [[5000, 2**63 - 1, True, d, -3, "ä"] for d in (1e-12, 2e-12)]
    assert sql(f"SELECT _value FROM {db}.note") == [["on"]]


def test_json_rejects_single_points_but_a_syntax_error_rejects_all(put, sql, new_database):
    db = new_database()
    assert "line 1 column" in put("json", db, json.dumps([point()])[:-1], status=400)
    assert sql(f"SHOW {db}.STABLES") == []
    for value, (bad, code) in enumerate(
        [
            (7, "0x011b"),
            (point(tags={}), "0x011b"),
            (point(extra=1), "0x011b"),
            (point(value=None), "0x011b"),
            (point(value={"value": 1, "type": "huge"}), "0x0222"),
            (point(value={"value": 128, "type": "i8"}), "0x0224"),
            (point(timestamp=12345), "0x3002"),
        ]
    ):
        assert code in put("json", db, [bad, point(value=value)], status=400)
        assert sql(f"SELECT _value FROM {db}.pump_flow") == [[value]]


def test_a_client_that_names_no_database(http: str, sql: Callable) -> None:
    client = TSDBClient(uri=f"http://root:taosdata@{http}")
    assert client.is_alive()
    client.send("client.load", 1.5, site="north")
    client.close()
    client.wait()
    assert sql("SELECT _value, site FROM opentsdb.`client.load`") == [[1.5, "north"]]
    # As Telegraf sends it.
    body, headers = gzip.compress(json.dumps([point()]).encode()), {"Content-Encoding": "gzip"}
    assert requests.post(f"http://root:taosdata@{http}/api/put", body, headers=headers).status_code == 204


def test_summary_and_details(http: str, new_database: Callable) -> None:
    def post(query: str, *points: dict, status: int) -> dict:
        response = requests.post(f"http://root:taosdata@{http}/api/put?{query}", json=points)
        assert response.status_code == status, response.text
        return response.json()

    db, bad = new_database("VGROUPS 1"), point(tags={})
    assert post(f"db={db}&summary", point(), status=200) == {"success": 1, "failed": 0}
    assert post(f"db={db}&details", point(), status=200) == {"success": 1, "failed": 0, "errors": []}
    details = post(f"db={db}&summary&details=true", point(), *[bad] * 20, status=400)
    assert (details["success"], details["failed"]) == (1, 20)
    assert [(error["datapoint"], "tags" in error["error"]) for error in details["errors"]] == [(bad, True)] * 20
    assert "written=1 dropped=1" in post(f"db={db}", point(), bad, status=400)["error"]["message"]
    assert post("db=missing&summary", point(), status=404)["error"]["code"] == 404
