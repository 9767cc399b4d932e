"""DELETE and DROP leave what they leave in the judge."""

from collections.abc import Callable
from typing import Any

import pytest

from influxql.dataset import POLICY
from influxql.endpoint import Endpoint
from influxql.pair import Pair

POINTS = [
    f"{series} v={second} {second}"
    for series in ["cpu,host=a,dc=x", "cpu,host=b,dc=x", "cpu,dc=y", "mem,host=a", "Mem"]
    for second in (10, 20, 30)
]
CONTENTS = (
    f"SELECT v FROM /.*/ GROUP BY host, dc; SELECT v FROM {POLICY}.cpu GROUP BY host, dc;SHOW MEASUREMENTS; SHOW SERIES"
)


def load(pair: Pair) -> None:
    pair.write(POINTS, precision="s")
    pair.write(POINTS[:6], precision="s", rp=POLICY)


def check_contents(pair: Pair, text: str) -> None:
    """The judge sometimes keeps a tag value after its last series, so its series give the expected values."""
    assert not pair.query(CONTENTS).error, text
    keys = [key.split(",") for [key] in pair.judge.query("SHOW SERIES").rows]
    expected = {(name, tag) for name, *tags in keys for tag in tags if tag.startswith("host=")}
    found = pair.tidemark.query("SHOW TAG VALUES WITH KEY = host").series
    assert [(one["name"], "=".join(row)) for one in found for row in one["values"]] == sorted(expected), text


def test_deletes(pair: Pair) -> None:
    for text in [
        "DELETE FROM cpu WHERE time < 20s",
        "DELETE FROM cpu WHERE time > 10s AND time <= '1970-01-01T00:00:20Z' AND host = 'a'",
        "DELETE FROM cpu WHERE host != 'a'",
        "DELETE FROM cpu WHERE host = '' OR host =~ /b/",
        "DELETE FROM /(?i)mem/ WHERE time = 30s",
        "DELETE WHERE host = 'a' AND time >= 20s",
        "DELETE FROM cpu WHERE absent = 'a'",
        "DELETE FROM absent",
        "DELETE FROM cpu",
    ]:
        load(pair)
        assert pair.query(text).series == []
        check_contents(pair, text)


def test_drops(pair: Pair) -> None:
    for text in [
        "DROP SERIES FROM cpu WHERE host = 'a'",
        "DROP SERIES FROM cpu WHERE host !~ /a|b/",
        "DROP SERIES WHERE host = 'a'",
        "DROP SERIES FROM /em$/",
        "DROP MEASUREMENT absent",
        "DROP MEASUREMENT mem",
    ]:
        load(pair)
        assert pair.query(text).series == []
        check_contents(pair, text)
    load(pair)
    assert pair.query("DROP MEASUREMENT cpu").series == []
    assert pair.query("SHOW MEASUREMENTS").rows == [["Mem"], ["mem"]]
    # The types of its fields are gone too.
    pair.write(['cpu v="text" 1'])
    assert pair.query("SELECT * FROM cpu", epoch="ns").rows == [[1, "text"]]


def test_a_condition_that_cannot_be_applied_deletes_nothing(pair: Pair) -> None:
    load(pair)
    before = pair.query(CONTENTS)
    for text in [
        "DELETE FROM cpu WHERE v = 10",
        "DELETE FROM cpu WHERE host = 'a' AND v > 10",
        "DELETE FROM cpu WHERE host = 'a' OR time < 20s",
        "DROP SERIES FROM cpu WHERE time < 20s",
        "DROP SERIES FROM cpu WHERE v = 10",
        f"DELETE FROM {POLICY}.cpu",
        "DELETE",
    ]:
        assert pair.tidemark.query(text).error, text
        assert pair.tidemark.query(CONTENTS) == before, text


def test_drop_database(pair: Pair) -> None:
    load(pair)
    name = pair.tidemark.database
    assert not pair.query(f"DROP DATABASE {name}; DROP DATABASE {name}").error
    assert [name] not in pair.tidemark.query("SHOW DATABASES").rows
    assert str(pair.query("SELECT v FROM cpu").error).startswith(f"database not found: {name}")
    assert not pair.query(f"CREATE DATABASE {name}; SELECT v FROM cpu; SHOW MEASUREMENTS").error


def test_the_duration_of_the_default_policy_is_keep(http: str, judge: str, sql: Callable[[str], Any]) -> None:
    pair = Pair(Endpoint(http, "kept"), Endpoint(judge, "kept"))
    for text, days in [
        ("CREATE DATABASE kept WITH DURATION 30d", 30),
        ("ALTER RETENTION POLICY autogen ON kept DURATION 52w", 364),
    ]:
        assert not pair.query(text).error
        [found], [expected] = (server.query("SHOW RETENTION POLICIES").rows for server in (pair.tidemark, pair.judge))
        assert found[:2] == expected[:2] == ["autogen", f"{days * 24}h0m0s"]
        [[keep]] = sql("SELECT `keep` FROM information_schema.ins_databases WHERE name = 'kept'")
        assert keep.startswith((f"{days}d", f"{days * 1440}m")), keep


def test_a_writer_can_drop_series(pair: Pair, sql: Callable[[str], Any]) -> None:
    load(pair)
    name, text = pair.tidemark.database, "DROP SERIES FROM cpu WHERE host = 'a'"
    sql(f"CREATE USER {name} PASS 'Secret-123'")
    sql(f"GRANT WRITE ON {name}.* TO {name}")
    assert not Endpoint(pair.tidemark.address, name, (name, "Secret-123")).query(text).error
    assert not pair.judge.query(text).error
    assert not pair.query(CONTENTS).error


def test_many_measurements_are_listed_without_a_search_for_rows(pair: Pair) -> None:
    pair.write([f"m{number:03},host=a v=1 1" for number in range(201)])
    assert not pair.query("SHOW MEASUREMENTS; SHOW TAG KEYS; SHOW FIELD KEYS; SHOW SERIES LIMIT 3").error
    assert not pair.query("DELETE FROM m000; SHOW MEASUREMENTS WITH MEASUREMENT =~ /m00/").error
    assert pair.tidemark.query("SHOW MEASUREMENTS LIMIT 1").rows == [["m000"]]


def test_databases_are_listed_by_name(pair: Pair) -> None:
    names = [f"{pair.tidemark.database}_{suffix}" for suffix in "ba"]
    assert not pair.tidemark.query(";".join(f"CREATE DATABASE {name}" for name in names)).error
    assert [name for [name] in pair.tidemark.query("SHOW DATABASES").rows if name in names] == sorted(names)
    assert not pair.tidemark.query(";".join(f"DROP DATABASE {name}" for name in names)).error


@pytest.mark.parametrize("grant", ["READ", ""])
def test_a_reader_cannot_delete(pair: Pair, sql: Callable[[str], Any], grant: str) -> None:
    load(pair)
    name = pair.tidemark.database
    sql(f"CREATE USER {name} PASS 'Secret-123'")
    if grant:
        sql(f"GRANT {grant} ON {name}.* TO {name}")
    user, before = Endpoint(pair.tidemark.address, name, (name, "Secret-123")), pair.query(CONTENTS)
    for text in [
        "DELETE FROM cpu",
        "DELETE WHERE time < 20s",
        "DROP SERIES FROM cpu WHERE host = 'a'",
        "DROP MEASUREMENT cpu",
        f"DROP DATABASE {name}",
        f"ALTER RETENTION POLICY autogen ON {name} DURATION 30d",
    ]:
        assert user.query(text).status == 403, text
    assert pair.query(CONTENTS) == before
    if grant:
        assert user.query(CONTENTS) == before
    else:
        for text in ["SELECT v FROM /.*/", "SHOW MEASUREMENTS", "SHOW SERIES", "SHOW TAG KEYS", "SHOW FIELD KEYS"]:
            assert "cpu" not in user.query(text).text, text
