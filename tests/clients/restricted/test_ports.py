"""A restricted user with psql, MQTT, InfluxQL and `tidemark export`."""

import os
import subprocess

import paho.mqtt.client as mqtt
import psycopg
import pytest
import requests

import mqtt_client
from postgres_port.port import Port
from restricted.plant import ANN, GRANTS, HERS, ROOT, SELECT, assert_filtered

NOT_AUTHORIZED = 0x87


@pytest.fixture(scope="module")
def port(http):
    return Port(int(os.environ["TIDEMARK_TEST_POSTGRES"].rpartition(":")[2]), http, 0)


def rows(port, login, query):
    with port.connect("plant", user=login[0], password=login[1]) as connection:
        return connection.execute(query).fetchall()


@pytest.mark.parametrize(
    ("command", "shown"),
    [
        (r"\l+", "plant"),
        (r"\dn+", "plant"),
        (r"\d", "meters"),
        (r"\dt+ *.*", "tariff"),
        (r"\dv+", "sites"),
        (r"\di", "meters"),
        (r"\d plant.*", "site"),
        (r"\copy meters TO STDOUT", HERS),
        (SELECT, HERS),
        ("SELECT * FROM public.sites", HERS),
        ("SELECT * FROM information_schema.columns", "price"),
    ],
)
def test_psql(port, command, shown):
    assert_filtered(lambda login: port.psql("plant", "-c", command, user=login[0], password=login[1]), shown)


def test_no_relation_of_the_catalog_has_anything_hidden(port):
    listing = (
        "SELECT nspname, relname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace "
        "WHERE nspname IN ('pg_catalog', 'information_schema') AND relkind IN ('r', 'v')"
    )
    names = [".".join(row) for row in rows(port, ROOT, listing)]
    assert "pg_catalog.pg_attribute" in names
    assert_filtered(lambda login: [rows(port, login, f"SELECT * FROM {name}") for name in names], "tariff")


def test_the_catalog_finds_only_her_children_and_has_no_sizes(port):
    found = "SELECT to_regclass('annex') IS NOT NULL, to_regclass('zqxjvk_child') IS NOT NULL"
    assert [rows(port, login, found) for login in [ANN, ROOT]] == [[(True, False)], [(True, True)]]
    sizes = "SELECT pg_database_size('plant'), pg_total_relation_size('meters'), pg_total_relation_size('tariff')"
    assert rows(port, ANN, sizes) == [(None, None, None)] and None not in rows(port, ROOT, sizes)[0]
    privileges = "SELECT has_table_privilege('meters', 'SELECT'), has_table_privilege('meters', 'INSERT')"
    assert rows(port, ANN, privileges) == [(True, False)]


def test_copy_gives_her_the_columns_that_root_gets(port):
    command = r"\copy meters TO STDOUT CSV HEADER"
    [hers, all] = [port.psql("plant", "-c", command, user=user, password=word) for user, word in [ANN, ROOT]]
    assert hers.splitlines() == [line for line in all.splitlines() if "zqxjvk" not in line]


def test_she_connects_only_to_her_databases(port):
    with pytest.raises(psycopg.OperationalError, match='database "zqxjvk_db" does not exist'):
        port.connect("zqxjvk_db", user=ANN[0], password=ANN[1])


def test_mqtt_needs_its_own_grants():
    with mqtt_client.Client(mqtt.MQTTv5, "mqtt", ANN) as client:
        codes = [client.subscribe(topic, 1) for topic in ["#", "zqxjvk/+", "zqxjvk_topic", "$share/g/zqxjvk_topic"]]
        assert [*codes, client.publish("zqxjvk/annex", '{"v": 1}')] == [NOT_AUTHORIZED] * 5


def test_a_device_is_not_public(http, sql):
    """Its name is the customer of a hidden table."""
    [[*_, token]] = sql("CREATE MQTT DEVICE 'zqxjvk' INTO plant.zqxjvk_devices")
    for login in [{"auth": ("zqxjvk", token)}, {"headers": {"Authorization": f"Bearer {token}"}}]:
        assert requests.post(f"http://{http}/rest/sql", SELECT, **login).json()["code"] == 0x0357


@pytest.mark.parametrize("what", [["plant"], ["plant.meters"], ["--query", SELECT]], ids=str)
def test_export(grpc, tmp_path, what):
    def export(login):
        directory = tmp_path / login[0]
        directory.mkdir()
        command = [os.environ["TIDEMARK_TEST_BINARY"], "export", "-h", grpc, "-u", login[0], "-p", login[1]]
        done = subprocess.run(
            [*command, *what, "--format", "csv", "--to", directory / "out"], capture_output=True, text=True
        )
        assert done.returncode == 0, done.stderr
        return done.stderr, [(path.name, path.read_bytes()) for path in directory.rglob("*") if path.is_file()]

    assert_filtered(export)


def test_she_saves_a_dashboard_only_with_read_or_write_somewhere(http, sql):
    def save(user):
        statement = f"CREATE OR REPLACE DASHBOARD {user} AS '{{}}'"
        return requests.post(f"http://{http}/rest/sql", statement, auth=(user, ANN[1])).json()["code"]

    sql(f"CREATE USER bob PASS '{ANN[1]}'")
    assert save("bob") == 0x0303
    for privilege in ["READ", "WRITE"]:
        sql(f"GRANT {privilege} ON zqxjvk_db.* TO bob")
        assert save("bob") == 0
        sql(f"REVOKE {privilege} ON zqxjvk_db.* FROM bob")
        assert save("bob") == 0x0303
    # Without any grant, he is not restricted.
    sql("REVOKE READ ON plant.* WITH ss_customer = CURRENT_USER FROM PUBLIC")
    try:
        assert save("bob") == 0
    finally:
        sql(GRANTS[0])
        sql("DROP DASHBOARD bob")


def test_influxql_counts_only_her_series_and_lists_only_her_policies(http, sql):
    def answer(login, statement):
        return requests.get(f"http://{http}/query", {"db": "plant", "q": statement}, auth=login).json()["results"]

    lines = {"zqxjvk_policy": "kept,ss_customer=zqxjvk v=1", "own_policy": "kept,ss_customer=ann v=1"}
    for policy, line in lines.items():
        assert requests.post(f"http://{http}/write?db=plant&rp={policy}", line, auth=ROOT).ok
    try:
        assert_filtered(lambda login: answer(login, "SHOW RETENTION POLICIES"), "own_policy")
        [hidden, missing] = [answer(ANN, f"SELECT * FROM {name}.kept") for name in ["zqxjvk_policy", "zqxjvk_police"]]
        assert str(hidden).replace("zqxjvk_policy", "zqxjvk_police") == str(missing)
    finally:
        sql("DROP STABLE plant.kept")
    for login, count in [(ANN, 1), (ROOT, 2)]:
        [result] = answer(login, "SHOW TAG VALUES CARDINALITY FROM meters WITH KEY = site")
        assert [series["values"] for series in result["series"]] == [[[count]]], result


def test_select_into_copies_only_her_series(http, sql):
    def copy(login, target):
        statement = f"SELECT * INTO {target} FROM /.*/ GROUP BY *"
        return requests.post(f"http://{http}/query", {"db": "plant", "q": statement}, auth=login)

    def copied(login):
        sql("CREATE DATABASE copies VGROUPS 1")
        try:
            sql("GRANT WRITE ON copies.* TO ann")
            answer = copy(login, "copies..:MEASUREMENT").text
            statements = {"db": "copies", "q": "SELECT * FROM /.*/; SHOW FIELD KEYS"}
            return answer, requests.get(f"http://{http}/query", statements, auth=ROOT).text
        finally:
            sql("DROP DATABASE copies")

    assert_filtered(copied)
    assert copy(ANN, "meters").status_code == 403
