"""CREATE, DROP and SHOW of continuous queries, and the time ranges of their runs."""

import time

import influxdb
import pytest
import requests

from influxql.endpoint import ROOT, Endpoint
from influxql.influxd import PATIENCE_S
from influxql.pair import Pair


def create(name, database, select="mean(v) INTO t FROM m", grouping="time(1h)", resample=""):
    grouping = grouping and f"GROUP BY {grouping}"
    return f"CREATE CONTINUOUS QUERY {name} ON {database} {resample} BEGIN SELECT {select} {grouping} END"


def listed(server, statement="SHOW CONTINUOUS QUERIES"):
    """InfluxDB omits `values` if there are none."""
    return [{"values": []} | series for series in server.query(statement).series if series["name"] == server.database]


def wait_for(condition):
    deadline = time.monotonic() + PATIENCE_S
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def test_statements(pair: Pair):
    name, servers = pair.tidemark.database, (pair.tidemark, pair.judge)
    assert listed(pair.tidemark) == listed(pair.judge)
    pair.query(f"CREATE RETENTION POLICY year ON {name} DURATION 52w REPLICATION 1")
    for text, params in [
        (create("z", name), {"db": ""}),
        (create("z", name, "MEAN(V) into T from M"), {}),
        (create("policy_parameter", name), {"rp": "year"}),
        (create('"a b"', name, "mean(*) INTO year.:MEASUREMENT FROM /.*/, n", "time(90m, 5m), * fill(0)"), {}),
        (create("r", name, "max(v) INTO t FROM (SELECT v FROM year.m)", resample="RESAMPLE EVERY 60s FOR 1d"), {}),
        (create("zoned", name, "sum(v) INTO t FROM m WHERE h = 'a'", "time(1d) tz('Europe/Berlin')"), {}),
        (f"DROP CONTINUOUS QUERY absent ON {name}", {}),
        ("DROP CONTINUOUS QUERY absent ON absent", {}),
    ]:
        pair.query(text, **params)
    for text in [
        create("z", name, "max(v) INTO t FROM m"),
        create("q", "absent"),
        create("q", name, "mean(v) INTO absent..t FROM m"),
        create("q", name, "mean(v) INTO absent.t FROM m"),
        create("q", name, "mean(v) INTO t FROM (SELECT v FROM absent.m)"),
    ]:
        found, expected = (server.query(text).error for server in servers)
        assert expected and found.startswith(expected), text
    pair.query(f"DROP CONTINUOUS QUERY policy_parameter ON {name}")
    assert len(listed(pair.judge)[0]["values"]) == 4 and listed(pair.tidemark) == listed(pair.judge)

    pair.query(f"DROP DATABASE {name}; CREATE DATABASE {name}")
    assert listed(pair.tidemark) == listed(pair.judge) == [{"name": name, "columns": ["name", "query"], "values": []}]


@pytest.mark.parametrize(("select", "grouping"), [("v INTO t FROM m", ""), ("absent(v) INTO t FROM m", "time(1h)")])
def test_a_query_that_cannot_run_is_stored_with_a_warning(pair: Pair, select, grouping):
    name = pair.tidemark.database
    text = create("q", name, select, grouping)
    pair.judge.execute(text)
    assert "cannot run" in pair.tidemark.query(text).text
    wait_for(lambda: "q is failing" in pair.tidemark.query("SHOW CONTINUOUS QUERIES").text)
    found, expected = (
        influxdb.InfluxDBClient(*own.address.split(":"), *ROOT).get_list_continuous_queries()
        for own in (pair.tidemark, pair.judge)
    )
    assert [entry for entry in found if name in entry] == [entry for entry in expected if name in entry] != []
    pair.query(f"DROP DATABASE {name}")


def test_rollups(pair: Pair):
    """Each query counts its runs in the points of its own measurement."""
    name, servers = pair.tidemark.database, (pair.tidemark, pair.judge)
    forms = {
        "plain": ("", "time(2s)"),
        "shifted": ("", "time(4s, 1s)"),
        "often": ("RESAMPLE EVERY 2s", "time(4s)"),
        "seldom": ("RESAMPLE EVERY 4s", "time(2s)"),
        "again": ("RESAMPLE EVERY 2s FOR 4s", "time(2s)"),
    }
    start = int(time.time())
    pair.write([f"{form} v=0 {start + second}" for form in forms for second in range(120)], precision="s")
    for form, (resample, grouping) in forms.items():
        select = f"first(v) + 1 AS v INTO {form} FROM {form} WHERE time < '2000-01-01' AND v >= 0"
        pair.query(create(form, name, select, grouping, resample))
    # InfluxDB makes its first run within a second. Later intervals have only regular runs.
    first = (int(time.time()) + 2) // 4 * 4 + 4
    for server in servers:
        wait_for(lambda own=server: own.query(f"SELECT v FROM again WHERE time >= {first + 6}s AND v = 2").rows)
    for form in forms:
        answer = pair.query(f"SELECT v FROM {form} WHERE time >= {first}s AND time < {first + 4}s")
        assert any(value for _, value in answer.rows), form
    pair.query(f"DROP DATABASE {name}")


def test_privileges(pair: Pair, http: str):
    name = pair.tidemark.database
    pair.write(["m,h=a v=1"])
    grants = {"reads": f"READ ON {name}.*", "all": f"ALL ON {name}.*", "restricted": f"READ ON {name}.m WITH h = 'a'"}
    users = {}
    for user, grant in grants.items():
        for sql in (f"CREATE USER cq_{user} PASS 'Reader-pass-2'", f"GRANT {grant} TO cq_{user}"):
            assert requests.post(f"http://{http}/rest/sql", sql, auth=ROOT).json()["code"] == 0
        users[user] = Endpoint(http, name, (f"cq_{user}", "Reader-pass-2"))
    pair.tidemark.execute(create("roots", name))
    users["all"].execute(create("hers", name))
    for user in ("reads", "restricted"):
        for text in (create("q", name), f"DROP CONTINUOUS QUERY hers ON {name}"):
            assert users[user].query(text).status == 403, (user, text)

    def names(server, statement):
        return [row[0] for series in listed(server, statement) for row in series["values"]]

    servers = [pair.tidemark, *users.values()]
    both = ["roots", "hers"]
    assert [names(server, "SHOW CONTINUOUS QUERIES") for server in servers] == [both, both, both, []]
    assert [names(server, "SHOW CONTINUOUS QUERIES STATUS") for server in servers] == [both, [], ["hers"], []]
    pair.query(f"DROP DATABASE {name}")
