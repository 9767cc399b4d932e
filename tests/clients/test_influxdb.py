"""InfluxData's two Python clients, and the requests that Telegraf sends."""

import influxdb
import influxdb_client
import pytest
import requests
from influxdb.exceptions import InfluxDBClientError
from influxdb_client.client.write_api import SYNCHRONOUS
from influxdb_client.rest import ApiException

ROOT = ("root", "taosdata")
SECONDS = 1_700_000_000
FIELDS = {"d": 1.5, "i": -2, "b": True, "s": 'say "ä, \\" = 1'}
PER_SECOND = {"s": 1, "ms": 10**3, "us": 10**6, "ns": 10**9}


def version_1(http, user=ROOT, **options):
    return influxdb.InfluxDBClient(*http.split(":"), *user, **options)


def version_2(http, token="root:taosdata", **options):
    return influxdb_client.InfluxDBClient(f"http://{http}", token, org="any", **options)


@pytest.mark.parametrize("gzip", [False, True])
@pytest.mark.parametrize("version", [1, 2])
def test_points_in_every_precision(http, sql, new_database, version, gzip):
    db = new_database("VGROUPS 1 PRECISION 'ns'")
    for unit, scale in PER_SECOND.items():
        point = {"measurement": "a b", "tags": {"t": "x, y=z"}, "fields": FIELDS, "time": SECONDS * scale + 1}
        if version == 1:
            version_1(http, gzip=gzip).write_points([point], {"us": "u", "ns": "n"}.get(unit, unit), db)
        else:
            with version_2(http, enable_gzip=gzip) as client:
                client.write_api(SYNCHRONOUS).write(f"{db}/autogen", record=point, write_precision=unit)
    rows = sql(f"SELECT CAST(_ts AS BIGINT), t, d, i, b, s FROM {db}.`a b` ORDER BY _ts")
    assert rows == [[SECONDS * 10**9 + ns, "x, y=z", *FIELDS.values()] for ns in PER_SECOND.values()]


def test_partial_writes(http, sql, new_database):
    db = new_database()
    with pytest.raises(InfluxDBClientError, match="400.*partial write.*line 2, column 5"):
        version_1(http).write_points(["m v=1 1", "m v= 2", "m v=3 3"], "s", db, protocol="line")
    with version_2(http) as client, pytest.raises(ApiException) as raised:
        client.write_api(SYNCHRONOUS).write(db, record=["m v=4i 4", "m v=5 5"], write_precision="s")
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


def test_create_database_is_idempotent_and_other_influxql_is_refused(http, sql):
    client, name = version_1(http), 'My "db"; --'
    client.create_database(name)
    client.create_database(name)
    client.write_points(["m v=1"], database=name, protocol="line")
    assert {"name": name} in client.get_list_database()
    for statement in ["SELECT * FROM m", "DROP DATABASE d", "CREATE DATABASE d WITH DURATION 1d"]:
        with pytest.raises(InfluxDBClientError, match="400.*InfluxQL.*/rest/sql"):
            client.query(statement)
    with pytest.raises(InfluxDBClientError, match="system database"):
        client.create_database("information_schema")
    assert sql(f"SELECT v FROM `{name}`.m") == [[1]]


def test_created_database_keeps_points_one_nanosecond_apart(http, sql):
    client = version_1(http)
    client.create_database("nanos")
    [[now]] = sql("SELECT CAST(NOW() AS BIGINT)")
    client.write_points([f"m v={n} {now}00000{n}" for n in (1, 2)], database="nanos", protocol="line")
    assert sql("SELECT v FROM nanos.m ORDER BY _ts") == [[1], [2]]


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
