"""InfluxData's three Python clients, and the requests that Telegraf sends."""

import gzip
from collections.abc import Callable

import influxdb
import influxdb_client
import influxdb_client_3
import pytest
import requests
from influxdb.exceptions import InfluxDBClientError
from influxdb_client.client.write_api import SYNCHRONOUS
from influxdb_client.rest import ApiException
from influxdb_client_3.exceptions import InfluxDBPartialWriteError

ROOT = ("root", "taosdata")
SECONDS = 1_700_000_000
FIELDS = {"d": 1.5, "i": -2, "b": True, "s": 'say "ä, \\" = 1'}
PER_SECOND = {"s": 1, "ms": 10**3, "us": 10**6, "ns": 10**9}


def version_1(http, user=ROOT, **options):
    return influxdb.InfluxDBClient(*http.split(":"), *user, **options)


def version_2(http, token="root:taosdata", **options):
    return influxdb_client.InfluxDBClient(f"http://{http}", token, org="any", **options)


@pytest.mark.parametrize("compress", [False, True])
@pytest.mark.parametrize("version", [1, 2])
def test_points_in_every_precision(http, sql, new_database, version, compress):
    db = new_database("VGROUPS 1 PRECISION 'ns'")
    for unit, scale in PER_SECOND.items():
        point = {"measurement": "a b", "tags": {"t": "x, y=z"}, "fields": FIELDS, "time": SECONDS * scale + 1}
        if version == 1:
            version_1(http, gzip=compress).write_points([point], {"us": "u", "ns": "n"}.get(unit, unit), db)
        else:
            with version_2(http, enable_gzip=compress) as client:
                client.write_api(SYNCHRONOUS).write(f"{db}/autogen", record=point, write_precision=unit)
    rows = sql(f"SELECT CAST(_ts AS BIGINT), t, d, i, b, s FROM {db}.`a b` ORDER BY _ts")
    assert rows == [[SECONDS * 10**9 + ns, "x, y=z", *FIELDS.values()] for ns in PER_SECOND.values()]


def test_partial_writes(http, sql, new_database):
    db = new_database()
    with pytest.raises(InfluxDBClientError, match="400.*partial write.*line 2, column 5"):
        version_1(http).write_points(["m v=1 1", "m v= 2", "m v=3 3"], "s", db, protocol="line")
    with version_2(http) as client, pytest.raises(ApiException) as raised:
        client.write_api(SYNCHRONOUS).write(db, record=["m v=true 4", "m v=5 5"], write_precision="s")
    assert raised.value.status == 400 and "field type conflict" in raised.value.message
    assert sql(f"SELECT v FROM {db}.m ORDER BY v") == [[1], [3], [5]]


def test_batching_writer_with_a_token(http, sql, new_database):
    db, token = new_database(), requests.get(f"http://{http}/rest/login/root/taosdata").json()["desc"]
    with version_2(http, token) as client, client.write_api() as writer:
        writer.write(db, record=[f"m,h={n % 7} v={n}i {n + 1}" for n in range(2_500)], write_precision="s")
    assert sql(f"SELECT SUM(v) FROM {db}.m") == [[sum(range(2_500))]]


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_ping_and_health_need_no_credentials(http):
    assert version_1(http, ("", "")).ping() == "1.8.10"
    with version_2(http, "none") as client:
        assert (client.ping(), client.build(), client.health().status) == (True, "Tidemark", "pass")
    assert requests.head(f"http://{http}/ping").status_code == 204


def test_create_database_is_idempotent(http, sql):
    client, name = version_1(http), 'My "db"; --'
    client.create_database(name)
    client.create_database(name)
    client.write_points(["m v=1"], database=name, protocol="line")
    assert {"name": name} in client.get_list_database()
    assert [point["v"] for point in client.query("SELECT * FROM m", database=name).get_points()] == [1]
    with pytest.raises(InfluxDBClientError, match="system database"):
        client.create_database("information_schema")
    assert sql(f"SELECT v FROM `{name}`.m") == [[1]]


def test_created_database_keeps_points_one_nanosecond_apart(http, sql):
    client = version_1(http)
    client.create_database("nanos")
    [[now]] = sql("SELECT CAST(NOW() AS BIGINT)")
    client.write_points([f"m v={n} {now}00000{n}" for n in (1, 2)], database="nanos", protocol="line")
    assert sql("SELECT v FROM nanos.m ORDER BY _ts") == [[1], [2]]


def test_created_database_keeps_old_points_and_each_retention_policy(http: str, sql: Callable) -> None:
    client = version_1(http, database="old")
    client.create_database("old")
    for value, policy in enumerate([None, "week"]):
        client.write_points([f"m v={value} 1"], "s", retention_policy=policy, protocol="line")
    with version_2(http) as client:
        client.write_api(SYNCHRONOUS).write("old/year", record="m v=2 1", write_precision="s")
    assert sql("SELECT _rp, v FROM old.m ORDER BY v") == [[None, 0], ["week", 1], ["year", 2]]


def test_version_3_client(http: str, sql: Callable, new_database: Callable) -> None:
    db = new_database("VGROUPS 1")

    def write(lines: list[str], **options: bool) -> None:
        with influxdb_client_3.InfluxDBClient3(
            f"http://{http}", database=db, token="root:taosdata", **options
        ) as client:
            client.write(lines, write_precision="s")

    write(["m v=1 1"])
    write(["m v=2 2"], write_use_v2_api=False, write_no_sync=True)
    for value, partial in [(3, True), (4, False)]:
        with pytest.raises(InfluxDBPartialWriteError) as raised:
            write([f"m v={value} {value}\r", "m v= 9"], write_use_v2_api=False, write_accept_partial=partial)
        assert [(line.line_number, line.original_line) for line in raised.value.line_errors] == [(2, "m v= 9")]
    assert sql(f"SELECT CAST(_ts AS BIGINT), v FROM {db}.m ORDER BY v") == [[n * 1000, n] for n in (1, 2, 3)]


def test_telegraf_version_3_gets_its_database_and_any_precision(http: str, sql: Callable) -> None:
    def post(query: str, token: str) -> int:
        body = "".join(f"m,unit={unit} v=1u {SECONDS * scale}\n" for unit, scale in PER_SECOND.items())
        headers = {"Authorization": f"Bearer {token}", "Content-Encoding": "gzip"}
        url = f"http://{http}/api/v3/write_lp?{query}"
        return requests.post(url, iter([gzip.compress(body.encode())]), headers=headers).status_code

    sql("CREATE USER third PASS 'Secret_123'")
    token = requests.get(f"http://{http}/rest/login/root/taosdata").json()["desc"]
    assert [post("db=v3", other) for other in ("unknown", "third:Secret_123")] == [401, 403]
    for query in ["", "db=v3&precision=day", "db=v3&accept_partial=maybe", "db=information_schema"]:
        assert post(query, token) == 400, query
    assert ["v3"] not in sql("SHOW DATABASES")
    assert post("db=v3", token) == 204
    assert sql("SELECT CAST(_ts AS BIGINT) FROM v3.m") == [[SECONDS * 10**9]] * 4


def test_a_rejected_field_does_not_make_telegraf_resend(http: str, new_database: Callable) -> None:
    body = "\n".join(rf"m database\ not\ found={value}" for value in ("1", '"text"'))
    response = requests.post(f"http://{http}/write?db={new_database()}", body, auth=ROOT)
    assert response.status_code == 400 and "database not found" not in response.text


def test_telegraf_creates_a_missing_database(http):
    url = f"http://{http}/write?db=telegraf&rp=autogen&consistency=any&u=root&p=taosdata"
    missing = requests.post(url, "m v=1")
    assert missing.status_code == 404
    assert "database not found" in missing.json()["error"] == missing.headers["X-Influxdb-Error"]
    created = requests.post(f"http://{http}/query", {"q": 'CREATE DATABASE "telegraf"'}, auth=ROOT)
    assert created.json() == {"results": [{"statement_id": 0}]}
    assert [requests.post(url, body).status_code for body in (iter([b"m v", b"=1\n"]), "")] == [204, 204]


def test_credentials_grants_and_the_database_are_required(http, sql, new_database):
    db, agent = new_database(), ("agent", "Secret_123")
    sql("CREATE USER agent PASS 'Secret_123'")
    sql(f"GRANT READ ON {db}.* TO agent")
    for auth, name, expected in [
        (None, db, (401, "unauthorized")),
        (agent, db, (403, "forbidden")),
        (ROOT, "", (400, "not found")),
    ]:
        response = requests.post(f"http://{http}/write?db={name}", "m v=1", auth=auth)
        assert (response.status_code, response.json()["code"]) == expected
    with pytest.raises(InfluxDBClientError, match="403"):
        version_1(http, agent).create_database("mine")
    assert version_1(http, agent).get_list_database() == [{"name": db}]
    assert sql(f"SHOW {db}.STABLES") == []
    sql(f"GRANT WRITE ON {db}.* TO agent")
    assert version_1(http, agent).write_points(["m v=1"], database=db, protocol="line")
