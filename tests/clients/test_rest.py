"""The exact requests and responses of the REST API."""

import gzip
import json
import socket

import pytest
import requests

from own_server import OwnServer

ROOT = ("root", "taosdata")
BASIC = "Basic cm9vdDp0YW9zZGF0YQ=="
ONE = '{"code":0,"column_meta":[["v","BIGINT",8]],"data":[[1]],"rows":1}'


@pytest.fixture
def post(http):
    def send(body, path="", auth=ROOT, **options):
        body = body.encode() if isinstance(body, str) else body
        return requests.post(f"http://{http}/rest/sql{path}", body, auth=auth, **options)

    return send


def failure(response):
    body = response.json()
    assert list(body) == ["code", "desc", "timing"]
    return response.status_code, body["code"]


def test_result_text(post, new_database):
    db = "/" + new_database()
    affected = '{"code":0,"column_meta":[["affected_rows","INT",4]],"data":[[%d]],"rows":1}'
    assert post("CREATE TABLE t (ts TIMESTAMP, v INT, s VARCHAR(10))", db).text == affected % 0
    assert post("SELECT v FROM t", db).text == '{"code":0,"column_meta":[["v","INT",4]],"data":[],"rows":0}'
    assert post("INSERT INTO t VALUES (1000, 1, 'ab') (1001, NULL, NULL);\n", db).text == affected % 2
    response = post("SELECT * FROM t", db)
    assert response.headers["Content-Type"] == "application/json; charset=utf-8"
    assert response.text == (
        '{"code":0,"column_meta":[["ts","TIMESTAMP",8],["v","INT",4],["s","VARCHAR",10]],'
        '"data":[["1970-01-01T00:00:01.000Z",1,"ab"],["1970-01-01T00:00:01.001Z",null,null]],"rows":2}'
    )
    body = post("SELECT v, s FROM t LIMIT 1", db + "?row_with_meta=true&timing=true&req_id=7").json()
    assert body["data"] == [{"v": 1, "s": "ab"}]
    assert list(body)[-1] == "timing"


def test_values_of_every_type(post, sql, new_database):
    db = new_database("PRECISION 'ns'")
    text = '<a&b> \u2028 " \x01 涛𝄞'
    cells = [
        ("TIMESTAMP", "1700000000123456789", "2023-11-14T22:13:20.123456789Z"),
        ("BOOL", "true", True),
        ("TINYINT", "-128", -128),
        ("SMALLINT UNSIGNED", "65535", 65535),
        ("BIGINT", str(2**63 - 1), 2**63 - 1),
        ("BIGINT UNSIGNED", str(2**64 - 1), 2**64 - 1),
        ("FLOAT", "0.1", 0.1),
        ("DOUBLE", "1e300", 1e300),
        ("VARCHAR(40)", f"'{text}'", text),
        ("NCHAR(20)", "''", ""),
        ("VARBINARY(4)", r"'\x01ff'", "01ff"),
        ("GEOMETRY(64)", "'POINT(1 2)'", "0101000000000000000000f03f0000000000000040"),
    ]
    types, literals, values = zip(*cells, strict=True)
    sql(f"CREATE STABLE {db}.s ({', '.join(f'c{n} {t}' for n, t in enumerate(types))}) TAGS (j JSON)")
    sql(f"""INSERT INTO {db}.t USING {db}.s TAGS ('{{"k":"v"}}') VALUES ({", ".join(literals)})""")
    body = post(f"SELECT * FROM {db}.s").json()
    assert body["data"] == [[*values, {"k": "v"}]]
    assert [meta[1].split("(")[0] for meta in body["column_meta"]] == [t.split("(")[0] for t in types] + ["JSON"]


def test_decimals_are_strings_with_every_digit(post, sql, new_database):
    db = new_database()
    big = "9" * 28 + "." + "9" * 10
    sql(f"CREATE TABLE {db}.t (ts TIMESTAMP, a DECIMAL(10,2), b DECIMAL(38,10))")
    sql(f"INSERT INTO {db}.t VALUES (1, -0.5, {big}) (2, '1.005', NULL)")
    body = post(f"SELECT a, b FROM {db}.t").json()
    assert body["column_meta"] == [["a", "DECIMAL(10,2)", 8], ["b", "DECIMAL(38,10)", 16]]
    assert body["data"] == [["-0.50", big], ["1.01", None]]
    assert failure(post(f"INSERT INTO {db}.t VALUES (3, 1e8, 0)")) == (200, 0x013D)


def test_tz_formats_and_conn_tz_also_parses(post):
    def time(query):
        return post("SELECT CAST('2024-07-01 08:00:00' AS TIMESTAMP)", query).json()["data"][0][0]

    assert time("") == "2024-07-01T08:00:00.000Z"
    assert time("?tz=America/New_York") == "2024-07-01T04:00:00.000-04:00"
    assert time("?tz=+05:30") == "2024-07-01T13:30:00.000+05:30"
    assert time("?tz=UTC&conn_tz=Asia/Shanghai") == "2024-07-01T08:00:00.000+08:00"


def test_statuses_and_codes(post):
    for header, code in [(None, 0x1105), ("Digest x", 0x1122), ("Basic !!", 0x1124), ("Taosd x", 0x1125)]:
        assert failure(post("SELECT 1", auth=None, headers={"Authorization": header})) == (401, code)
    assert failure(post("SELECT 1", auth=("root", "wrong"))) == (200, 0x0357)
    assert failure(post("")) == (400, 0x1106)
    assert failure(post(" \n")) == (400, 0x1107)
    assert failure(post(b"SELECT '\xff'")) == (400, 0x6F06)
    for query in ["?tz=Mars", "?conn_tz=Mars", "?req_id=x", "?row_with_meta=maybe"]:
        assert failure(post("SELECT 1", query)) == (400, 0xFFFF)
    assert failure(post("SELEC 1")) == (200, 0x2600)
    assert failure(post("SHOW TABLES", "/a%60;%20DROP%20USER%20u")) == (200, 0x0388)
    assert post("SELECT 1", "x").status_code == 404


def test_default_database_need_not_exist(post):
    assert post("CREATE DATABASE later", "/later").json()["code"] == 0


def test_login_token(post, http):
    token = requests.get(f"http://{http}/rest/login/root/taosdata").json()["desc"]
    assert post("SELECT 1 AS v", auth=None, headers={"Authorization": f"Taosd {token}"}).text == ONE
    assert post("SELECT 1 AS v", f"?token={token}", auth=None).text == ONE
    assert failure(requests.get(f"http://{http}/rest/login/root/wrong")) == (401, 3)
    assert failure(requests.get(f"http://{http}/rest/login/{'u' * 25}/x")) == (400, 0x110A)


def test_fixed_token_works_while_root_has_the_default_password(tmp_path):
    headers = {"Authorization": "Taosd /KfeAzX/f9na8qdtNZmtONryp201ma04bEl8LcvLUd7a8qdtNZmtONryp201ma04"}
    with OwnServer(tmp_path) as server:
        url = f"http://{server.http}/rest/sql"
        assert requests.post(url, "ALTER USER root PASS 'Another_123'", headers=headers).json()["code"] == 0
        assert failure(requests.post(url, "SELECT 1", headers=headers)) == (401, 0x1125)


def test_gzip_request(post):
    body, headers = gzip.compress(b"SELECT 1 AS v"), {"Content-Encoding": "gzip"}
    assert post(body, headers=headers).text == ONE
    assert failure(post(body[:-3], headers=headers)) == (400, 0x6F06)


@pytest.mark.parametrize("encoding", ["gzip", "gzip;q=0"])
def test_long_result_is_streamed(post, sql, new_database, encoding):
    db = new_database()
    sql(f"CREATE TABLE {db}.t (ts TIMESTAMP, v INT)")
    sql(f"INSERT INTO {db}.t VALUES " + "".join(f"({n + 1},{n})" for n in range(40_000)))
    response = post(f"SELECT * FROM {db}.t", headers={"Accept-Encoding": encoding})
    assert response.headers["Transfer-Encoding"] == "chunked"
    assert ("Content-Encoding" in response.headers) == (encoding == "gzip")
    assert [row[1] for row in response.json()["data"]] == list(range(40_000))


def test_late_failure_is_not_a_short_result(post, sql, new_database):
    db = new_database()
    sql(f"CREATE TABLE {db}.t (ts TIMESTAMP, s VARCHAR(8))")
    for first in range(1, 160_000, 40_000):
        sql(f"INSERT INTO {db}.t VALUES " + "".join(f"({first + n},'2024-01')" for n in range(40_000)))
    sql(f"INSERT INTO {db}.t VALUES (200000, '2024-13')")
    with pytest.raises((requests.ConnectionError, requests.exceptions.ChunkedEncodingError)):
        post(f"SELECT ts, TO_TIMESTAMP(s, 'yyyy-mm') FROM {db}.t")


@pytest.mark.parametrize(
    ("version", "rest"),
    [
        ("1.1", "X-Empty:\r\ncOnTeNt-LeNgTh: 15\r\n\r\nSELECT 1 AS v;\n"),
        ("1.1", "Expect: 100-continue\r\nContent-Length: 13\r\n\r\nSELECT 1 AS v"),
        ("1.1", "Transfer-Encoding: chunked\r\n\r\n6\r\nSELECT\r\n7\r\n 1 AS v\r\n0\r\n\r\n"),
        ("1.0", "Content-Length: 16\r\n\r\n\ufeffSELECT 1 AS v"),
    ],
)
def test_unusual_http(http, version, rest):
    with socket.create_connection(tuple(http.split(":"))) as connection:
        head = f"POST /rest/sql HTTP/{version}\r\nHost: {http}\r\nConnection: close\r\nauthorization: {BASIC}\r\n"
        connection.sendall((head + rest).encode())
        body = connection.makefile("rb").read().rsplit(b"\r\n\r\n", 1)[1]
    assert json.loads(body)["data"] == [[1]]


def test_requests_of_the_grafana_plugin(post, sql, new_database):
    db = new_database()
    sql(f"CREATE TABLE {db}.t (ts TIMESTAMP, v INT)")
    sql(f"INSERT INTO {db}.t VALUES ('2024-01-01 00:00:10', 1) ('2024-01-01 00:00:20', 2)")
    assert post("select server_version()").json()["data"][0][0].startswith("3")
    assert [db] in post("show databases").json()["data"]
    period = "ts >= '2024-01-01T00:00:00Z' and ts < '2024-01-01T00:02:00.000Z'"
    panel = post(f"select _wstart, avg(v) from {db}.t where {period} interval(60000a) fill(null)").json()
    assert [meta[1] for meta in panel["column_meta"]] == ["TIMESTAMP", "DOUBLE"]
    assert panel["data"] == [["2024-01-01T00:00:00.000Z", 1.5], ["2024-01-01T00:01:00.000Z", None]]
