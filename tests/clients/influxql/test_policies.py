"""The statements on retention policies, compared with the judge."""

import itertools
import re
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from influxql.endpoint import Answer, Endpoint
from influxql.pair import Pair

Sql = Callable[[str], Any]
NOW = int(time.time())
DAY = 86400
SHOW = "SHOW RETENTION POLICIES"
_databases = itertools.count()


@pytest.fixture
def new(http: str, judge: str) -> Pair:
    """A database that neither server has yet."""
    return Pair(Endpoint(http, name := f"policies_{next(_databases)}"), Endpoint(judge, name))


def run(pair: Pair, *texts: str) -> None:
    """`$d` is the database. Each statement succeeds, and leaves the same policies in both servers."""
    for text in texts:
        assert not pair.query(text.replace("$d", pair.tidemark.database)).error, text
        found, expected = (server.query(SHOW).rows for server in (pair.tidemark, pair.judge))
        # The fourth column is the number of replicas, which is 3 in a cluster.
        assert [row[:3] + row[4:] for row in found] == [row[:3] + row[4:] for row in expected], text


def send(server: Endpoint, text: str) -> Answer:
    return server.query(text.replace("$d", server.database))


def create(name: str, duration: str, rest: str = "") -> str:
    return f"CREATE RETENTION POLICY {name} ON $d DURATION {duration} REPLICATION 1 {rest}"


def aged(*days: float) -> list[str]:
    return [f"m,h=a v={age} {NOW - int(age * DAY)}000000000" for age in days]


def ages(server: Endpoint, source: str) -> list[float]:
    return sorted(value for _, value in server.query(f"SELECT v FROM {source}").rows)


def durations(server: Endpoint) -> dict[str, str]:
    return {row[0]: row[1] for row in server.query(SHOW).rows}


def warning(answer: Answer) -> str:
    assert not answer.error, answer.text
    return " ".join(message["text"] for message in answer.body["results"][0].get("messages", []))


def test_policies_are_listed_as_they_were_defined(new: Pair) -> None:
    run(
        new,
        "CREATE DATABASE $d",
        create("z", "2d"),
        create('"1d"', "365d", "SHARD DURATION 30d"),
        create("z", "48h"),
        create("a", "INF", "DEFAULT"),
        create("a", "0s", "DEFAULT"),
        "ALTER RETENTION POLICY autogen ON $d DURATION 26280h0m0s",
        "ALTER RETENTION POLICY z ON $d DURATION 30d SHARD DURATION 10m DEFAULT",
        "ALTER RETENTION POLICY a ON $d SHARD DURATION 2d",
        'DROP RETENTION POLICY "1d" ON $d',
        "DROP RETENTION POLICY absent ON $d",
        "DROP RETENTION POLICY z ON absent",
        "DROP RETENTION POLICY autogen ON $d",
        create('"1d"', "1d"),
        "CREATE DATABASE $d",
    )


def test_a_contradiction_fails_and_changes_nothing(new: Pair) -> None:
    run(new, "CREATE DATABASE $d WITH DURATION 30d NAME month", create("week", "7d"))
    before = new.tidemark.query(SHOW)
    for text in [
        create("week", "8d"),
        create("week", "6d"),
        create("month", "60d"),
        create("week", "7d", "DEFAULT"),
        create("minute", "1m"),
        create('""', "7d"),
        create("week", "7d").replace("$d", "absent"),
        "CREATE DATABASE $d WITH DURATION 7d NAME week",
        "CREATE DATABASE $d WITH DURATION 7d NAME month",
        "CREATE DATABASE $d WITH DURATION 60d NAME month",
        "ALTER RETENTION POLICY absent ON $d DURATION 7d",
        "ALTER RETENTION POLICY autogen ON $d DEFAULT",
        "ALTER RETENTION POLICY week ON $d DURATION 59m",
    ]:
        found, expected = send(new.tidemark, text).error, send(new.judge, text).error
        assert found and expected and found.startswith(expected), text
        assert new.tidemark.query(SHOW) == before, text


def test_an_empty_policy_gives_empty_results(new: Pair) -> None:
    run(new, "CREATE DATABASE $d", create("empty", "7d"), create("full", "7d"))
    new.write(aged(1))
    new.write(aged(2), rp="full")
    for text in [
        "SELECT v FROM {}.m",
        "SELECT count(v) FROM {}./.*/",
        "SELECT v FROM {}.absent",
        "SHOW FIELD KEYS FROM {}.m",
        "SHOW SERIES FROM {}.m",
        "SHOW SERIES FROM {}.m WHERE time > 0",
    ]:
        assert new.query(text.format("empty")).series == []
        assert not new.query(text.format("full")).error
        assert str(new.query(text.format("absent")).error).startswith("retention policy not found: absent")
    assert new.query("SELECT v FROM m", rp="empty").series == []
    for text in ["SHOW TAG KEYS FROM empty.m", "SHOW TAG VALUES FROM empty.m WITH KEY = h"]:
        assert not new.query(text).error


def test_each_policy_has_its_own_duration(new: Pair) -> None:
    """The judge removes whole shards in the background, so only Tidemark's points are checked."""
    run(new, "CREATE DATABASE $d WITH DURATION 30d", create("year", "52w"), create("week", "7d"))
    server, policies = new.tidemark, ["autogen", "year", "week"]
    for policy in policies:
        server.post("/write", "\n".join(aged(1, 5, 20, 100, 400)), rp=policy)
    assert [ages(server, f"{policy}.m") for policy in policies] == [[1, 5, 20], [1, 5, 20, 100], [1, 5]]
    run(new, "ALTER RETENTION POLICY autogen ON $d DURATION 2d", "ALTER RETENTION POLICY year ON $d DURATION 50d")
    assert [ages(server, f"{policy}.m") for policy in policies] == [[1], [1, 5, 20], [1, 5]]


def test_the_only_policy_follows_keep(new: Pair, sql: Sql) -> None:
    run(new, "CREATE DATABASE $d WITH DURATION 30d", "ALTER RETENTION POLICY autogen ON $d DURATION 40d")
    sql(f"ALTER DATABASE {new.tidemark.database} KEEP 50d")
    assert durations(new.tidemark) == {"autogen": "1200h0m0s"}
    # KEEP cannot go below three shard durations, but the policy can.
    run(new, "ALTER RETENTION POLICY autogen ON $d DURATION 2d")


def test_shortening_the_only_policy_spares_one_that_is_created_meanwhile(http: str) -> None:
    for _ in range(10):
        server = Endpoint(http, f"policies_{next(_databases)}")
        server.create()
        server.write(aged(1))
        texts = ["ALTER RETENTION POLICY autogen ON $d DURATION 30d", create("year", "52w")]
        with ThreadPoolExecutor() as pool:
            assert [answer.error for answer in pool.map(send, [server] * 2, texts)] == [None, None]
        assert durations(server) == {"autogen": "720h0m0s", "year": "8736h0m0s"}
        server.execute(f"DROP DATABASE {server.database}")


def test_the_only_policy_spares_a_table_with_its_own_keep(new: Pair, sql: Sql) -> None:
    name = new.tidemark.database
    run(new, "CREATE DATABASE $d")
    sql(f"CREATE STABLE {name}.s (ts TIMESTAMP, v INT) TAGS (t INT) KEEP 365d")
    sql(f"INSERT INTO {name}.t USING {name}.s TAGS (1) VALUES (now - 100d, 100)")
    new.write(aged(1, 100))
    run(new, "ALTER RETENTION POLICY autogen ON $d DURATION 30d")
    assert [ages(new.tidemark, source) for source in ["m", "s"]] == [[1], [100]]


def test_a_rename_does_not_shorten_a_policy_that_a_write_began(new: Pair, sql: Sql) -> None:
    server = new.tidemark
    server.create()
    server.write(aged(100), rp="year")
    assert not send(server, "ALTER RETENTION POLICY autogen ON $d DURATION 7d").error
    rename = f"ALTER DATABASE {server.database} DEFAULT_POLICY 'year'"
    with pytest.raises(AssertionError, match="first define year with CREATE RETENTION POLICY"):
        sql(rename)
    assert not send(server, create("year", "7d")).error
    sql(rename)
    assert ages(server, "m") == [100]


def test_the_policy_tag_stays_while_rows_depend_on_it(new: Pair, sql: Sql) -> None:
    server = new.tidemark
    run(new, "CREATE DATABASE $d WITH DURATION 7d", create("year", "52w"))
    server.write(aged(100), rp="year")
    table = f"{server.database}.m"
    for change in ["DROP TAG `_rp`", "RENAME TAG `_rp` policy"]:
        with pytest.raises(AssertionError, match="longer retention policies"):
            sql(f"ALTER STABLE {table} {change}")
    sql(f"ALTER STABLE {table} KEEP 364d")
    sql(f"ALTER STABLE {table} RENAME TAG `_rp` policy")
    assert ages(server, "m") == [100]


def test_a_new_default_policy_does_not_get_the_points_of_opentsdb(new: Pair) -> None:
    server = new.tidemark
    server.create()
    for age, default in enumerate(["week", "month"]):
        put = server.post(f"/opentsdb/v1/put/telnet/{server.database}", f"put t {NOW - age} 1 h=a")
        assert put.status == 204, put.text
        assert not send(server, create(default, "7d", "DEFAULT")).error
    assert [len(server.query(f"SELECT * FROM {policy}.t").rows) for policy in ["autogen", "week"]] == [2, 0]


def test_less_than_a_day_is_raised(new: Pair) -> None:
    for text in [
        "CREATE DATABASE $d WITH DURATION 2h",
        "CREATE DATABASE $d WITH DURATION 2h",
        create("raw", "2h"),
        create("raw", "2h"),
        "ALTER RETENTION POLICY raw ON $d DURATION 2h",
    ]:
        assert "for 1d, not 2h" in warning(send(new.tidemark, text)), text
    assert durations(new.tidemark) == {"autogen": "24h0m0s", "raw": "24h0m0s"}


def test_points_stay_in_their_policy_when_the_default_changes(new: Pair) -> None:
    run(new, "CREATE DATABASE $d")
    new.write(aged(1))
    contents = "SELECT v FROM m; SELECT v FROM autogen.m; SELECT v FROM b.m; SHOW FIELD KEYS; SHOW SERIES FROM b.m"
    for age, text in enumerate(
        [
            create("b", "30d", "DEFAULT"),
            "ALTER RETENTION POLICY autogen ON $d DEFAULT",
            "ALTER RETENTION POLICY b ON $d DEFAULT",
        ],
        start=2,
    ):
        run(new, text)
        assert not new.query(contents).error
        new.write(aged(age))
        assert not new.query(contents).error
    assert [ages(new.tidemark, source) for source in ["m", "autogen.m"]] == [[2, 4], [1, 3]]
    run(new, "CREATE DATABASE $d WITH DURATION 30d NAME b")


def test_a_default_policy_that_comes_before_the_points_gets_those_of_sql(new: Pair, sql: Sql) -> None:
    run(new, "CREATE DATABASE $d", create("year", "52w"), create("month", "30d", "DEFAULT"))
    name = new.tidemark.database
    sql(f"CREATE STABLE {name}.m (ts TIMESTAMP, v DOUBLE) TAGS (h NCHAR(8))")
    sql(f"INSERT INTO {name}.t USING {name}.m TAGS ('a') VALUES (now, 7)")
    assert [ages(new.tidemark, source) for source in ["m", "month.m", "autogen.m"]] == [[7], [7], []]


@pytest.mark.parametrize(
    ("options", "policy", "text"),
    [
        ("DEFAULT_POLICY 'p 1'", "", 'CREATE DATABASE $d WITH DURATION 30d NAME "p 1"'),
        ("DEFAULT_POLICY 'p 1'", "", create('"p 1"', "30d", "DEFAULT")),
        ("", "p 1", create('"p 1"', "30d")),
        ("", "p 1", create('"p 1"', "30d", "DEFAULT")),
    ],
)
def test_create_names_the_alter_instead_of_shortening(
    new: Pair, sql: Sql, options: str, policy: str, text: str
) -> None:
    server = new.tidemark
    sql(f"CREATE DATABASE {server.database} PRECISION 'ns' KEEP 106580 {options}")
    server.write(aged(1, 100), rp=policy)
    [said] = {warning(send(server, text)) for _ in range(2)}
    assert ages(server, '"p 1".m') == [1, 100]
    assert durations(server)["p 1"] == "0s"
    assert ages(server, "m") == ([1, 100] if options or "DEFAULT" in text else [])
    [alter] = re.findall("ALTER .*", said)
    server.execute(alter)
    assert ages(server, '"p 1".m') == [1]
    assert warning(send(server, text)) == ""


def test_create_does_not_shorten_a_normal_table(new: Pair, sql: Sql) -> None:
    name = new.tidemark.database
    new.tidemark.create()
    sql(f"CREATE TABLE {name}.t (ts TIMESTAMP, v INT)")
    sql(f"INSERT INTO {name}.t VALUES (now - 100d, 1)")
    for text in [create("month", "30d", "DEFAULT"), create("autogen", "30d")]:
        assert not send(new.tidemark, text).error
        assert sql(f"SELECT v FROM {name}.t") == [[1]]


@pytest.mark.parametrize("dropped", ["autogen", "a", "b"])
def test_drop_removes_only_the_series_of_its_policy(new: Pair, sql: Sql, dropped: str) -> None:
    policies = ["autogen", "a", "b"]
    run(new, "CREATE DATABASE $d", create("a", "7d"), create("b", "7d"))
    for age, policy in enumerate(policies):
        new.write([*aged(age), f"of_{policy} v=1 {NOW}000000000"], rp=policy)
    run(new, "ALTER RETENTION POLICY a ON $d DEFAULT", 'DROP RETENTION POLICY "default" ON $d')
    run(new, *[f"DROP RETENTION POLICY {dropped} ON $d"] * 2)
    others = [policy for policy in policies if policy != dropped]
    assert new.tidemark.query("SHOW MEASUREMENTS").rows == [["m"], *sorted([f"of_{name}"] for name in others)]
    name = new.tidemark.database
    assert sql(f"SELECT COUNT(*) FROM information_schema.ins_tables WHERE db_name = '{name}'") == [[4]]
    if dropped != "a":
        assert str(new.query(f"SELECT v FROM {dropped}.m").error).startswith(f"retention policy not found: {dropped}")
    run(new, create(dropped, "9d"))
    for source in ["m", *(f"{policy}./.*/" for policy in policies)]:
        assert not new.query(f"SELECT v FROM {source}").error


def test_a_policy_that_a_write_began_can_be_altered_and_dropped(new: Pair) -> None:
    server = new.tidemark
    server.create()
    for policy in ["a", "b"]:
        server.write(aged(1, 100), rp=policy)
    assert warning(send(server, "ALTER RETENTION POLICY autogen ON $d DURATION 30d")) == ""
    assert warning(send(server, "ALTER RETENTION POLICY a ON $d DURATION 40d")) == ""
    assert durations(server) == {"autogen": "720h0m0s", "a": "960h0m0s", "b": "0s"}
    assert [ages(server, "a.m"), ages(server, "b.m")] == [[1], [1, 100]]
    assert not send(server, "DROP RETENTION POLICY b ON $d").error
    assert str(server.query("SELECT v FROM b.m").error).startswith("retention policy not found: b")


def test_only_the_owner_changes_policies(new: Pair, sql: Sql) -> None:
    name = new.tidemark.database
    run(new, "CREATE DATABASE $d", create("a", "7d"))
    new.write(aged(1), rp="a")
    sql(f"CREATE USER {name} PASS 'Secret-123'")
    sql(f"GRANT ALL ON {name}.* TO {name}")
    user = Endpoint(new.tidemark.address, name, (name, "Secret-123"))
    for text in [create("b", "7d"), "ALTER RETENTION POLICY a ON $d DEFAULT", "DROP RETENTION POLICY a ON $d"]:
        assert send(user, text).status == 403, text
    assert durations(user) == {"autogen": "0s", "a": "168h0m0s"}
    assert ages(user, "a.m") == [1]


def test_a_restricted_user_learns_only_of_her_policies(new: Pair, sql: Sql) -> None:
    name = new.tidemark.database
    run(new, "CREATE DATABASE $d", *(create(policy, "7d") for policy in ["hers", "other", "empty"]))
    new.write(aged(1), rp="hers")
    new.write(["secret v=1"], rp="other")
    sql(f"CREATE USER {name} PASS 'Secret-123'")
    sql(f"GRANT READ ON {name}.m TO {name}")
    user = Endpoint(new.tidemark.address, name, (name, "Secret-123"))
    assert durations(user) == {"autogen": "0s", "hers": "168h0m0s"}
    assert [ages(user, f"{policy}.m") for policy in ["hers", "other", "empty", "absent"]] == [[1], [], [], []]
    assert send(user, "DROP RETENTION POLICY hers ON $d").status == 403


def test_a_stream_cannot_double_a_rollup_that_points_have_filled(new: Pair, sql: Sql) -> None:
    server, name = new.tidemark, new.tidemark.database
    server.create()
    server.write([f"{measurement},meter=a kwh=1 0" for measurement in ["power", "power_1d"]])
    with pytest.raises(AssertionError, match="would double a series"):
        sql(
            f"CREATE STREAM {name} TRIGGER AT_ONCE IGNORE EXPIRED 0 FILL_HISTORY 1 INTO {name}.power_1d TAGS (meter) "
            f"AS SELECT _wstart, SUM(kwh) FROM {name}.power PARTITION BY meter INTERVAL(1d)"
        )
