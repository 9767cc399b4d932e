"""Every route gives each role the same rights."""

import itertools
import os
import subprocess
from contextlib import closing
from dataclasses import dataclass
from datetime import UTC, datetime

import psycopg
import pyarrow
import pytest
import requests
from adbc_driver_flightsql import dbapi

import kafka_frames
from test_prometheus_messages import field, series
from ws_frames import Socket

PASSWORD = "Secret-123"
RIGHTS = {
    "anonymous": set(),
    "nobody": set(),
    "reader": {"read"},
    "restricted": {"read"},
    "writer": {"write"},
    "subscriber": {"subscribe"},
    "operator": {"read", "write", "subscribe"},
}
SELECT = "SELECT * FROM plant.t"
SECONDS = itertools.count(1_700_000_000)


class Refused(Exception):
    pass


@dataclass
class Client:
    http: str
    grpc: str
    user: str
    password: str

    def post(self, path, body, **options):
        options.setdefault("auth", (self.user, self.password) if self.user else None)
        response = requests.post(f"http://{self.http}{path}", body, **options)
        if response.status_code in (401, 403):
            raise Refused(response.text)
        assert response.ok, response.text
        return response

    def rest(self, statement):
        check(self.post("/rest/sql", statement).json())

    def influxql(self, statement, **params):
        [result] = self.post("/query", {"q": statement, "db": "plant", **params}).json()["results"]
        assert "error" not in result, result

    def prometheus(self, verb, message):
        self.post(f"/prometheus/v1/remote_{verb}/plant", pyarrow.compress(message, "snappy", asbytes=True))

    def websocket(self, path, *calls):
        """Sends the calls even if the login fails."""
        socket = Socket(self.http, path)
        with closing(socket.ws):
            login = socket.call("conn", user=self.user, password=self.password, db="plant")
            for action, args in calls:
                if (reply := socket.call(action, **args))["code"]:
                    check(login)
                    check(reply)

    def stmt(self, statement, columns):
        calls = [("init", {}), ("prepare", {"sql": statement}), ("bind", {"columns": columns})]
        calls += [("add_batch", {}), ("exec", {})]
        self.websocket("/rest/stmt", *((action, {"stmt_id": 1, **args}) for action, args in calls))

    def tmq(self):
        socket = Socket(self.http, "/rest/tmq")
        with closing(socket.ws):
            check(socket.call("subscribe", user=self.user, password=self.password, group_id="ws", topics=["p"]))

    def cli(self, *args):
        login = ["-h", self.grpc, "-u", self.user, "-p", self.password]
        done = subprocess.run([os.environ["TIDEMARK_TEST_BINARY"], *args, *login], capture_output=True, text=True)
        if done.returncode:
            check({"code": int(done.stderr.split("error[")[1][:6], 16), "message": done.stderr})

    def flight(self, work):
        login = {"username": self.user, "password": self.password} if self.user else {}
        try:
            with dbapi.connect(f"grpc://{self.grpc}", db_kwargs=login, autocommit=True) as db, db.cursor() as cursor:
                work(cursor)
        except dbapi.Error as error:
            assert str(error).startswith(("UNAUTHORIZED", "UNAUTHENTICATED")), error
            raise Refused(str(error)) from error

    def postgres(self, work):
        host, port = os.environ["TIDEMARK_TEST_POSTGRES"].split(":")
        login = {"host": host, "port": port, "user": self.user or "anonymous", "password": self.password}
        try:
            db = psycopg.connect(**login, dbname="postgres", autocommit=True)
        except psycopg.OperationalError as error:
            assert "no password supplied" in str(error), error
            raise Refused(str(error)) from error
        try:
            with db, db.cursor() as cursor:
                work(cursor)
        except psycopg.errors.InsufficientPrivilege as error:
            raise Refused(str(error)) from error

    def kafka(self, request, topic, value=b""):
        address = os.environ["TIDEMARK_TEST_KAFKA"]
        code = kafka_frames.error_code(address, self.user, self.password, request, topic, value)
        if code != 0:
            # TOPIC_AUTHORIZATION_FAILED, or a closed connection.
            assert code == (29 if self.user else None)
            raise Refused(code)


def check(reply):
    if reply["code"]:
        assert reply["code"] in (0x0303, 0x0357, 0x2644), reply
        raise Refused(reply)


def line(second):
    return f"m,k=a _value=1 {second}000000000"


def ingest(cursor, second):
    rows = pyarrow.table({"ts": [datetime.fromtimestamp(second, UTC)], "v": [1]})
    cursor.adbc_ingest("t", rows, "append", db_schema_name="plant")


def copy_in(cursor, second):
    with cursor.copy("COPY plant.t FROM STDIN") as copy:
        copy.write_row([datetime.fromtimestamp(second, UTC), 1])


def copy_out(cursor):
    with cursor.copy("COPY plant.t TO STDOUT") as copy:
        list(copy)


SQL_ROUTES = {
    "grpc": lambda client, sql: client.cli("sql", "-s", sql),
    "rest": Client.rest,
    "ws": lambda client, sql: client.websocket("/ws", ("query", {"sql": sql})),
    "legacy ws": lambda client, sql: client.websocket("/rest/ws", ("query", {"sql": sql})),
    "flight": lambda client, sql: client.flight(lambda cursor: cursor.execute(sql).fetchall()),
    "postgres": lambda client, sql: client.postgres(lambda cursor: cursor.execute(sql)),
}
# Each takes a client and an unused second.
ROUTES = {
    **{("read", name): lambda c, s, run=run: run(c, SELECT) for name, run in SQL_ROUTES.items()},
    ("read", "stmt"): lambda c, s: c.stmt(f"{SELECT} WHERE v = ?", [[1]]),
    ("read", "flight parameters"): lambda c, s: c.flight(lambda cursor: cursor.execute(f"{SELECT} WHERE v = ?", [1])),
    ("read", "postgres parameters"): lambda c, s: c.postgres(lambda db: db.execute(f"{SELECT} WHERE v = %s", [1])),
    ("read", "postgres cursor"): lambda c, s: c.postgres(
        lambda db: db.execute(f"BEGIN; DECLARE c CURSOR FOR {SELECT}")
    ),
    ("read", "postgres copy"): lambda c, s: c.postgres(copy_out),
    ("read", "influxql"): lambda c, s: c.influxql("SELECT * FROM m"),
    ("read", "influxql parameters"): lambda c, s: c.influxql("SELECT * FROM m WHERE k = $k", params='{"k": "a"}'),
    ("read", "influxql series"): lambda c, s: c.influxql("SHOW SERIES FROM m"),
    ("read", "prometheus"): lambda c, s: c.prometheus("read", field(1, field(3, field(2, "k") + field(3, "a")))),
    **{
        ("write", name): lambda c, s, run=run: run(c, f"INSERT INTO plant.t VALUES ({s}000, 1)")
        for name, run in SQL_ROUTES.items()
    },
    ("write", "stmt"): lambda c, s: c.stmt("INSERT INTO plant.t VALUES (?, ?)", [[s * 1000], [1]]),
    ("write", "flight ingest"): lambda c, s: c.flight(lambda cursor: ingest(cursor, s)),
    ("write", "postgres parameters"): lambda c, s: c.postgres(
        lambda cursor: cursor.execute("INSERT INTO plant.t VALUES (%s, %s)", [datetime.fromtimestamp(s, UTC), 1])
    ),
    ("write", "postgres copy"): lambda c, s: c.postgres(lambda cursor: copy_in(cursor, s)),
    ("write", "ws schemaless"): lambda c, s: c.websocket(
        "/rest/schemaless", ("insert", {"protocol": 1, "precision": "ns", "data": line(s)})
    ),
    ("write", "influxdb"): lambda c, s: c.post("/influxdb/v1/write?db=plant", line(s)),
    ("write", "influxdb 1"): lambda c, s: c.post(f"/write?db=plant&u={c.user}&p={c.password}", line(s), auth=None),
    ("write", "influxdb 2"): lambda c, s: c.post(
        "/api/v2/write?bucket=plant", line(s), auth=None, headers={"Authorization": f"Token {c.user}:{c.password}"}
    ),
    ("write", "telnet"): lambda c, s: c.post("/opentsdb/v1/put/telnet/plant", f"m {s} 1 k=a"),
    ("write", "json"): lambda c, s: c.post(
        "/opentsdb/v1/put/json/plant", None, json={"metric": "m", "timestamp": s, "value": 1, "tags": {"k": "a"}}
    ),
    ("write", "prometheus"): lambda c, s: c.prometheus("write", series("m", [(s * 1000, 1.0)], k="a")),
    ("write", "kafka"): lambda c, s: c.kafka("produce", "lines", line(s).encode()),
    ("subscribe", "kafka fetch"): lambda c, s: c.kafka("fetch", "p"),
    ("subscribe", "kafka offsets"): lambda c, s: c.kafka("list offsets", "p"),
    ("subscribe", "kafka commit"): lambda c, s: c.kafka("commit", "p"),
    ("subscribe", "grpc"): lambda c, s: c.cli("subscribe", "p", "-g", "grpc", "--timeout", "1ms"),
    ("subscribe", "ws"): lambda c, s: c.tmq(),
    ("administer", "influxql"): lambda c, s: c.influxql("CREATE DATABASE other"),
    ("administer", "influxql drop"): lambda c, s: c.influxql("DROP DATABASE plant"),
    ("administer", "influxql keep"): lambda c, s: c.influxql("ALTER RETENTION POLICY autogen ON plant DURATION 100d"),
}


@pytest.fixture(scope="module")
def clients(http, grpc, sql):
    sql("CREATE DATABASE plant KEEP 36500")
    sql("CREATE TABLE plant.t (ts TIMESTAMP, v INT) KEEP 36500d")
    sql("CREATE STABLE plant.m (_ts TIMESTAMP, _value DOUBLE) TAGS (k NCHAR(8))")
    sql(f"CREATE TOPIC p AS {SELECT}")
    sql("CREATE KAFKA MAPPING lines INTO DATABASE plant FORMAT LINE")
    clients = {"anonymous": Client(http, grpc, "", "")}
    for role in RIGHTS.keys() - clients.keys():
        sql(f"CREATE USER {role} PASS '{PASSWORD}'")
        if role == "restricted":
            sql(f"GRANT READ ON plant.t TO {role}")
            sql(f"GRANT READ ON plant.m WITH k = 'a' TO {role}")
        for right in RIGHTS[role] if role != "restricted" else []:
            sql(f"GRANT {right} ON {'p' if right == 'subscribe' else 'plant.*'} TO {role}")
        clients[role] = Client(http, grpc, role, PASSWORD)
    return clients


@pytest.mark.parametrize("role", RIGHTS)
@pytest.mark.parametrize(("right", "route"), ROUTES)
def test_route_by_role(clients, sql, right, route, role):
    second, is_allowed = next(SECONDS), right in RIGHTS[role]
    if is_allowed:
        ROUTES[right, route](clients[role], second)
    else:
        with pytest.raises(Refused):
            ROUTES[right, route](clients[role], second)
    stored = [row for table in "tm" for row in sql(f"SELECT * FROM plant.{table} WHERE _c0 = {second}000")]
    assert len(stored) == (is_allowed and right == "write")


@pytest.mark.parametrize("role", ["nobody", "operator"])
@pytest.mark.parametrize("route", SQL_ROUTES)
def test_administration_needs_more_than_grants(clients, route, role):
    for statement in [
        "DROP DATABASE plant",
        "ALTER DATABASE plant KEEP 100",
        "DROP TOPIC p",
        "DROP CONSUMER GROUP ws ON p",
        f"CREATE USER other PASS '{PASSWORD}'",
        "CREATE TOKEN other FROM USER root",
    ]:
        with pytest.raises(Refused):
            SQL_ROUTES[route](clients[role], statement)


def test_open_routes_reveal_no_names(clients, http):
    for path in ["/ping", "/health", "/-/ping", "/ready", "/metrics"]:
        response = requests.get(f"http://{http}{path}")
        assert response.ok and "plant" not in response.text and "nobody" not in response.text
    assert requests.get(f"http://{http}/query?q=SHOW+DATABASES").status_code == 401
    assert "plant" not in clients["nobody"].post("/query", {"q": "SHOW DATABASES"}).text


def test_users_see_only_their_own_connections(clients, http, sql):
    socket = Socket(http)
    with closing(socket.ws):
        socket.ok("conn", user="reader", password=PASSWORD)
        assert {row[1] for row in socket.rows("SHOW CONNECTIONS")} == {"reader"}
        assert ("reader", "{}:{}".format(*socket.ws.local_address)) in [(r[1], r[4]) for r in sql("SHOW CONNECTIONS")]
        assert [row[1] for row in sql("SHOW APPS")] == ["127.0.0.1"]
