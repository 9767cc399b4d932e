"""SELECT .. INTO leaves what it leaves in the judge, and reports what it does not store."""

import re
import time

import pytest
import requests

from influxql.dataset import HOUR, MINUTE, POLICY, SECOND
from influxql.endpoint import ROOT, Endpoint
from influxql.pair import Pair

# The Saturday before a clock change in Europe. The judge has the whole weekend in one shard.
START = 1_743_206_400 * SECOND
RANGE = f"time >= {START} AND time < {START + 40 * HOUR}"
SERIES = ["cpu,host=a,dc=x", "cpu,host=b,dc=x", "cpu,dc=y", r"cpu,host=c\ \,\=ä", "mem,host=a"]
POINTS = [
    f"{series} v={(step * 7 + index * 11) % 23 + index / 8},n={step * index - 3}i"
    + (f',w={step},s="it\'s \\"{step}\\"",b={step % 2 == 0}' if step % 3 == index else "")
    + f" {START + step * 170 * MINUTE + index * SECOND}"
    for index, series in enumerate(SERIES)
    for step in (0, 1, 2, 3, 7, 8, 12)
]
# `{}` is the target, which is a new measurement.
STATEMENTS = """
    SELECT * INTO {} FROM cpu GROUP BY *
    SELECT * INTO {} FROM cpu
    SELECT * INTO {} FROM cpu GROUP BY dc
    SELECT w, host INTO {} FROM cpu GROUP BY host, absent
    SELECT v * 2, n + 1, n / 1, n * 2.0, floor(v), w - w INTO {} FROM cpu GROUP BY /^h/
    SELECT v AS x, w AS x, n, n, s AS "a b,c=d" INTO {} FROM cpu GROUP BY *
    SELECT n::float, v::integer, absent INTO {} FROM cpu GROUP BY *
    SELECT v, w, s INTO {} FROM cpu GROUP BY * fill(0)
    SELECT sqrt(n), v INTO {} FROM cpu GROUP BY *
    SELECT sqrt(n) INTO {} FROM cpu GROUP BY *
    SELECT v INTO {} FROM cpu GROUP BY * ORDER BY time DESC LIMIT 2 OFFSET 1 SLIMIT 2
    SELECT v INTO {} FROM cpu, mem GROUP BY host
    SELECT v INTO {} FROM absent
    SELECT count(v), mean(n), sum(n), spread(n), median(n), stddev(n), mode(b) INTO {} FROM cpu GROUP BY *
    SELECT max(v), host, n INTO {} FROM cpu
    SELECT distinct(s) INTO {} FROM cpu WHERE host = 'b' AND time > {START} + 10h GROUP BY time(1h)
    SELECT mean(*), last(*) INTO {} FROM cpu WHERE {RANGE} GROUP BY time(6h), *
    SELECT count(v), count(w), stddev(v) INTO {} FROM cpu WHERE {RANGE} GROUP BY time(4h), *
    SELECT count(v) INTO {} FROM cpu WHERE {RANGE} GROUP BY time(1h), * LIMIT 3
    SELECT count(v) + count(w) INTO {} FROM cpu WHERE {RANGE} GROUP BY time(4h), *
    SELECT count(v), mean(v), max(n), mean(w) INTO {} FROM cpu WHERE {RANGE} GROUP BY time(4h), * fill(0)
    SELECT last(s), last(b), max(v) INTO {} FROM cpu WHERE {RANGE} GROUP BY time(4h), dc fill(0) SLIMIT 1 SOFFSET 1
    SELECT count(v), mean(v), max(n) INTO {} FROM cpu WHERE {RANGE} GROUP BY time(4h), * fill(1.5)
    SELECT mean(w), last(s) INTO {} FROM cpu WHERE {RANGE} GROUP BY time(4h), * fill(previous)
    SELECT mean(w), min(n) INTO {} FROM cpu WHERE {RANGE} GROUP BY time(2h, 10m), * fill(linear)
    SELECT derivative(max(n)), difference(max(n)) INTO {} FROM cpu WHERE {RANGE} GROUP BY time(2h), *
    SELECT cumulative_sum(count(v)) INTO {} FROM cpu WHERE {RANGE} GROUP BY time(2h), *
    SELECT moving_average(count(v), 2) INTO {} FROM cpu WHERE {RANGE} GROUP BY time(2h), *
    SELECT elapsed(v, 1m), cumulative_sum(n) INTO {} FROM cpu GROUP BY *
    SELECT integral(v) / 3600 INTO {} FROM cpu WHERE {RANGE} GROUP BY time(12h), * tz('Europe/Berlin')
    SELECT sum(n) INTO {} FROM cpu WHERE {RANGE} GROUP BY time(1d), * tz('Europe/Berlin')
    SELECT top(v, 3) INTO {} FROM cpu
    SELECT top(v, 2), host INTO {} FROM cpu GROUP BY dc
    SELECT top(v, host, 3) INTO {} FROM cpu
    SELECT top(v, host, dc, 2), host, n INTO {} FROM cpu WHERE {RANGE} GROUP BY time(12h)
    SELECT bottom(v, host, n, 2) AS host INTO {} FROM cpu GROUP BY dc
    SELECT bottom(v, host, 2) INTO {} FROM cpu GROUP BY host
    SELECT top(m, host, 2) INTO {} FROM (SELECT max(v) AS m FROM cpu GROUP BY host)
    SELECT top(v, host, 2) INTO {} FROM (SELECT v FROM cpu)
    SELECT * INTO {} FROM (SELECT top(v, host, 2) FROM cpu)
    SELECT mean(x) INTO {} FROM (SELECT abs(v - n) AS x FROM cpu) WHERE {RANGE} GROUP BY time(2h), dc fill(linear)
    SELECT max(*) INTO {} FROM (SELECT * FROM cpu) WHERE {RANGE} GROUP BY time(6h), host
    SELECT sum(c) INTO {} FROM (SELECT count(v) AS c FROM cpu GROUP BY time(2h), *) WHERE {RANGE} GROUP BY time(4h)
    SELECT v AS x, w AS y INTO {} FROM (SELECT v, w FROM cpu GROUP BY host) GROUP BY host
    SELECT mean(s) INTO {} FROM cpu
    SELECT v INTO {} FROM cpu GROUP BY time(1h)
    SELECT v INTO absent..{} FROM cpu
"""


@pytest.fixture
def pair(pair: Pair) -> Pair:
    pair.tidemark.create(POLICY)
    return pair


def warnings(answer):
    return " ".join(message["text"] for message in answer.body["results"][0].get("messages", []))


def written(answer):
    [[_, count]] = answer.rows
    return count


def test_points_and_their_types_are_the_judges(pair: Pair, subtests) -> None:
    pair.write(POINTS)
    for index, line in enumerate(STATEMENTS.strip().splitlines()):
        text = line.strip().format(target := f"t{index}", START=START, RANGE=RANGE)
        with subtests.test(text):
            pair.query(text)
            pair.query(f"SELECT * FROM {target} GROUP BY *")
            pair.query(f"SHOW FIELD KEYS FROM {target}; SHOW SERIES FROM {target}")


def test_too_many_windows_fail_before_the_first_write(pair: Pair) -> None:
    """The windows of the first series are more than one write holds."""
    own, end = pair.tidemark, START // SECOND
    own.write([f"m,h=a v=1 {end - 50_000}", f"m,h=b v=1 {end - 20_000_000}"], precision="s")
    text = f"SELECT sum(v) INTO t FROM m WHERE time < {end}s {{}} GROUP BY time(1s), * fill(0)"
    assert "max-select-buckets" in own.query(text.format("")).error
    assert own.query("SELECT count(*) FROM t").rows == []
    assert written(own.query(text.format("AND h = 'a'"))) == 50_000


def test_targets(pair: Pair) -> None:
    pair.write(POINTS)
    other = f"{pair.judge.database}_other"
    for server in (pair.tidemark, pair.judge):
        Endpoint(server.address, other).create(POLICY)
    for text, params, target in [
        (f"SELECT * INTO {POLICY}.:MEASUREMENT FROM /.*/ GROUP BY *", {}, f"{POLICY}./.*/"),
        (f"SELECT * INTO {other}..:MEASUREMENT FROM mem, /c/ WHERE host != 'a' GROUP BY *", {}, f"{other}../.*/"),
        (f"SELECT max(v) INTO {other}.{POLICY}.:MEASUREMENT FROM /.*/ GROUP BY host", {}, f"{other}.{POLICY}./.*/"),
        ("SELECT v INTO by_rp FROM autogen.mem", {"rp": POLICY}, f"{POLICY}.by_rp"),
        ("SELECT v INTO autogen.from_rp FROM mem", {"rp": POLICY}, "from_rp"),
        (f'SELECT v INTO {other}.."a.b c" FROM {pair.judge.database}..mem', {"db": ""}, f'{other}.."a.b c"'),
    ]:
        assert written(pair.query(text, **params)) > 0
        assert pair.query(f"SELECT v, n, s, max FROM {target} GROUP BY host, dc").rows
    assert pair.query(f"SELECT v INTO n FROM {other}..cpu", db="").error
    assert pair.query("SELECT * INTO autogen.:MEASUREMENT FROM absent./.*/").error


def test_the_targets_policy_must_exist(pair: Pair) -> None:
    pair.write(POINTS)
    name = pair.judge.database
    pair.query(f"DROP RETENTION POLICY {POLICY} ON {name}")
    for policy in (name, POLICY):
        error = pair.query(f"SELECT * INTO {policy}.cpu FROM cpu GROUP BY *").error
        assert error.startswith(f"retention policy not found: {policy}"), error
    assert [row[0] for row in pair.tidemark.query("SHOW RETENTION POLICIES").rows] == ["autogen"]
    pair.tidemark.write(["other v=1 1"], rp="begun")
    assert written(pair.tidemark.query("SELECT v INTO begun.mem FROM mem")) == 7


def test_a_get_writes_and_warns(pair: Pair) -> None:
    pair.write(POINTS)
    url, params = f"http://{pair.tidemark.address}/query", {"db": pair.tidemark.database, "epoch": "s"}
    params["q"] = "SELECT v INTO copy FROM mem"
    assert requests.get(url, params, auth=ROOT, headers={"User-Agent": "Mozilla/5.0"}).status_code == 403
    assert pair.query("SELECT v FROM copy").rows == []
    [result] = requests.get(url, params, auth=ROOT).json()["results"]
    assert result["series"] == [{"name": "result", "columns": ["time", "written"], "values": [[0, 7]]}]
    assert result["messages"][0]["text"].startswith("deprecated use of 'SELECT v INTO")


def many_points(measurement: str, hosts: int, count: int) -> list[str]:
    return [f"{measurement},host=h{i % hosts} n={i % 97}i {START + i * SECOND}" for i in range(count)]


def test_a_statement_does_not_read_what_it_writes(pair: Pair) -> None:
    """There are enough points for several writes."""
    pair.write(many_points("a", 3, 100_000))
    pair.write([f"z,host=h0 n=1i {START - SECOND}"])
    for text in [
        "SELECT n + 1 AS n INTO a FROM a GROUP BY *",
        "SELECT n * 2 AS n INTO z FROM /.*/ GROUP BY *",
        "SELECT n + 1 AS n INTO a FROM a",
        f"SELECT sum(n) AS n INTO {POLICY}.:MEASUREMENT FROM /.*/ WHERE {RANGE} GROUP BY time(2s), *",
    ]:
        assert written(pair.query(text)) >= 100_000
        pair.query("SELECT count(n), sum(n) FROM a, z GROUP BY *")
    assert pair.query(f"SELECT count(n), sum(n) FROM {POLICY}./.*/ GROUP BY *").rows


def test_a_copy_keeps_the_types_of_each_measurement(pair: Pair) -> None:
    """The judge would write 1 as a float, and skip the string."""
    server = pair.tidemark
    server.write(["a value=1i 1", "b value=2.5 1", 'c value="on" 1'])
    assert written(server.query(f"SELECT * INTO {POLICY}.:MEASUREMENT FROM /.*/ GROUP BY *")) == 3
    assert [row[1] for row in server.query("SHOW FIELD KEYS").rows] == ["integer", "float", "string"]
    assert server.query(f"SELECT value FROM {POLICY}.c", epoch="ns").rows == [[1, "on"]]
    answer = server.query("SELECT value INTO merged FROM b, c")
    assert written(answer) == 1 and "the field value of c was skipped" in warnings(answer)


def test_a_rejected_point_costs_no_other(pair: Pair, sql) -> None:
    server = pair.tidemark
    pair.write(["m v=1.5 1", 'm s="on",v=2 2', "m v=3 3", "typed s=0,v=0 0"])
    error = pair.query("SELECT * INTO typed FROM m").error
    assert error.startswith("partial write: ") and "written=2 dropped=1" in error, error
    assert pair.query("SELECT v FROM typed", epoch="ns").rows == [[0, 0], [1, 1.5], [3, 3]]
    wait_until(lambda: "influxql" in str(sql(f"SHOW REJECTED VALUES FROM {server.database}")))

    server.write(["narrow v=1i 0"])
    assert written(server.query("SELECT v INTO narrow FROM m")) == 3
    assert server.query("SHOW FIELD KEYS FROM narrow").rows == [["v", "float"]]
    assert "name time" in server.query("SELECT v AS time INTO n FROM m").error


def test_points_beyond_the_targets_policy_are_an_error(pair: Pair) -> None:
    now = time.time_ns()
    pair.write([f"m v=1 {now - 24 * 90 * HOUR}", f"m v=2 {now - HOUR}"])
    pair.query(f"CREATE RETENTION POLICY month ON {pair.judge.database} DURATION 30d REPLICATION 1")
    error = pair.query("SELECT v INTO month.m FROM m").error
    assert error.startswith("partial write: points beyond retention policy") and "written=1 dropped=1" in error, error
    assert len(pair.query("SELECT v FROM month.m").rows) == 1


def test_what_the_target_does_not_keep_gets_a_warning(pair: Pair, new_database) -> None:
    server, coarse = pair.tidemark, new_database("PRECISION 'ms'")
    pair.write([f"m,h=a v=0 {START}", f"m,h=a v=1 {START + 5}", f"m,h=b v=2 {START + 5}"])
    assert warnings(pair.query("SELECT v INTO kept FROM m GROUP BY *")) == ""
    assert re.search(r"GROUP BY \* \(count=1\)", warnings(pair.query("SELECT v INTO merged FROM m")))

    answer = server.query("SELECT ln(v), v INTO logs FROM m GROUP BY *")
    assert written(answer) == 3 and warnings(answer) == "infinite values were not written (count=1)"

    answer = server.query(f"SELECT v INTO {coarse}..m FROM m GROUP BY *")
    assert re.search(r"rounded down.*\(count=2\).*overwrote.*\(count=1\)", warnings(answer))
    assert server.query(f"SELECT v FROM {coarse}..m GROUP BY *", epoch="ns").rows == [[START, 1], [START, 2]]
    assert written(server.query(f"SELECT v INTO back FROM {coarse}..m GROUP BY *")) == 2
    assert server.query("SELECT v FROM back GROUP BY *", epoch="ns").rows == [[START, 1], [START, 2]]


@pytest.mark.parametrize("grants", ["READ ON {0}.*", "WRITE ON {0}.*", "READ ON {0}.*, WRITE ON {1}.*"])
def test_it_needs_read_on_the_source_and_write_on_the_target(pair: Pair, sql, new_database, grants) -> None:
    source, target = pair.tidemark.database, new_database()
    pair.tidemark.write([f"m v=1 {START}"])
    user = Endpoint(pair.tidemark.address, source, (f"user_{source}", "Secret-123"))
    sql(f"CREATE USER {user.login[0]} PASS '{user.login[1]}'")
    for grant in grants.format(source, target).split(", "):
        sql(f"GRANT {grant} TO {user.login[0]}")
    assert user.query("SELECT v INTO copy FROM m").status == 403
    assert bool(user.query(f"SELECT v INTO {target}..copy FROM m").error) == ("{1}" not in grants)
    assert len(pair.tidemark.query(f"SELECT v FROM copy, {target}..copy").rows) == ("{1}" in grants)


def wait_until(condition):
    deadline = time.monotonic() + 60
    while not (value := condition()):
        assert time.monotonic() < deadline
        time.sleep(0.01)
    return value


def test_it_outlives_its_client(pair: Pair) -> None:
    server = pair.tidemark
    server.write(many_points("m", 3, 100_000))
    server.send("/query", "", q="SELECT * INTO copy FROM m GROUP BY *").close()
    wait_until(lambda: server.query("SELECT count(n) FROM copy", epoch="s").rows == [[0, 100_000]])


def test_kill_query_stops_it_and_the_error_counts_the_points(pair: Pair, sql) -> None:
    server = pair.tidemark
    server.write(["m v=1 0"])
    text = "SELECT max(v) INTO filled FROM m WHERE time >= 0 AND time < 9000000s GROUP BY time(1s) fill(0)"
    connection = server.send("/query", "", q=text)
    wait_until(lambda: server.query("SELECT max FROM filled LIMIT 1").rows)
    [listed] = [row for row in sql("SHOW QUERIES") if "INTO filled" in str(row)]
    sql(f"KILL QUERY '{listed[0]}'")
    error = connection.getresponse().read().decode()
    connection.close()
    [[_, count]] = server.query("SELECT count(max) FROM filled").rows
    assert "KILL QUERY" in error and f"written={count} " in error and count < 9_000_000, error
