"""Fields, tags and types that differ between times or policies. Each remedy is taken from its message, and run."""

import re

import pytest

from influxql.dataset import POLICY
from influxql.endpoint import Endpoint

DAY = 86400
# Mondays, so that the judge has them in different shards.
NEW = 1767571200
OLD = NEW - 28 * DAY
RECENT, EARLY = f"time >= {NEW}s AND time < {NEW + DAY}s", f"time >= {OLD}s AND time < {OLD + DAY}s"
QUERIES = [
    "SELECT temp FROM $m WHERE room = 'a' AND $t",
    "SELECT temp FROM $m WHERE room != 'a' AND $t",
    "SELECT temp FROM $m WHERE room =~ /a|b/ AND $t",
    "SELECT temp FROM $m WHERE room !~ /a/ AND $t",
    "SELECT temp FROM $m WHERE room = '' AND $t",
    "SELECT temp, room FROM $m WHERE $t",
    "SELECT room FROM $m WHERE $t",
    "SELECT temp, room::tag FROM $m WHERE $t",
    "SELECT * FROM $m WHERE $t",
    "SELECT *::field FROM $m WHERE $t",
    "SELECT /o|e/ FROM $m WHERE $t",
    "SELECT * FROM $m WHERE $t GROUP BY *",
    "SELECT count(*) FROM $m WHERE $t",
    "SELECT last(temp), room FROM $m WHERE $t",
    "SELECT mean(temp) FROM $m WHERE room = 'b' AND $t GROUP BY time(12h), room",
    "SELECT max(temp) FROM (SELECT temp, room FROM $m) WHERE room = 'a' AND $t",
    "SELECT temp FROM (SELECT temp FROM $m WHERE room = 'a') WHERE $t",
    "SELECT * FROM (SELECT * FROM $m) WHERE $t",
]


def tagged(start, name="m"):
    return [f"{name},room={room} temp={start % 97 + at} {start + at}" for at, room in enumerate("abc")]


def untagged(start, name="m"):
    return [f'{name} temp={start % 97 + at},room="{room}" {start + at}' for at, room in enumerate("abc")]


def warnings(answer):
    return [message["text"] for message in answer.body["results"][0].get("messages", [])]


def compare(pair, source, times):
    for text in QUERIES:
        assert not warnings(pair.query(text.replace("$m", source).replace("$t", times))), text


def written(message):
    """What a message tells the user to write."""
    return re.search(r"write ([^ ;]+)", message)[1]


@pytest.mark.parametrize("lines", [untagged(OLD) + tagged(NEW), tagged(OLD) + untagged(NEW)], ids=["tag", "field"])
def test_a_name_that_changed_its_role(pair, lines):
    pair.write(lines, precision="s")
    compare(pair, "m", RECENT)
    compare(pair, "m", EARLY)
    for text in ["SELECT * FROM m", "SHOW FIELD KEYS", "SHOW TAG KEYS", "SHOW TAG VALUES WITH KEY = room"]:
        assert pair.query(text).rows


def test_a_field_of_another_measurement(pair):
    pair.write(untagged(OLD, "a") + tagged(NEW, "b"), precision="s")
    compare(pair, "a, b", RECENT)


def test_a_copy_without_its_tags_changes_no_other_policy(pair):
    pair.write(tagged(NEW), precision="s")
    pair.tidemark.create(POLICY)
    pair.query(f"SELECT * INTO {POLICY}.m FROM m")
    for source in ["m", f"{POLICY}.m"]:
        compare(pair, source, "time > 0")
        pair.query(f"SHOW FIELD KEYS FROM {source}")


def test_a_time_range_with_both_warns(pair):
    pair.write(untagged(OLD) + tagged(NEW), precision="s")
    [warning] = warnings(pair.query("SELECT temp FROM m WHERE room = 'a'"))
    for name, time in zip(re.search(r"write (\S+) or (\S+)", warning).groups(), [NEW, OLD], strict=True):
        answer = pair.tidemark.query(f"SELECT temp FROM m WHERE {name} = 'a'", epoch="s")
        assert answer.rows == [[time, time % 97]] and not warnings(answer)


def test_a_tag_is_found_from_its_first_point_on(pair):
    """InfluxDB finds it only in the next shard."""
    pair.tidemark.write(untagged(NEW) + tagged(NEW + 10), precision="s")
    assert len(pair.tidemark.query(f"SELECT temp FROM m WHERE room = 'a' AND time >= {NEW + 10}s").rows) == 1


@pytest.mark.parametrize(
    ("text", "warns"),
    [
        (f"DELETE FROM m WHERE room = 'a' AND {RECENT}", False),
        (f"DELETE FROM m WHERE room != 'a' AND {RECENT}", False),
        ("DELETE FROM m WHERE room =~ /a|b/", True),
        ("DROP SERIES FROM m WHERE room = 'a'", True),
    ],
)
def test_deleting_by_the_tag(pair, text, warns):
    """Without the cast, the judge deletes in some shards and can then fail in one that has the field."""
    pair.write(untagged(OLD) + tagged(NEW), precision="s")
    pair.judge.execute(text.replace("room", "room::tag"))
    found = warnings(pair.tidemark.query(text))
    assert 3 < len(pair.query("SELECT * FROM m").rows) < 6 and len(found) == warns
    for warning in found:
        assert not warnings(pair.query(text.replace("room", written(warning))))


@pytest.mark.parametrize("test", ["!= 'a'", "= ''", "!~ /a/"])
def test_points_with_the_field_are_not_deleted_for_lacking_the_tag(pair, test):
    server = pair.tidemark
    server.write(tagged(NEW), precision="s")
    server.write(untagged(NEW), precision="s", rp=POLICY)
    error = server.query(f"DROP SERIES FROM m WHERE room {test}").error
    assert error.startswith("fields not supported") and len(server.query(f"SELECT * FROM {POLICY}.m").rows) == 3
    server.execute(f"DELETE FROM m WHERE {written(error)} {test}")
    assert not server.query(f"SELECT * FROM {POLICY}.m").rows


def test_deleting_by_the_tag_needs_no_read(pair, sql):
    server, name = pair.tidemark, f"writer_{pair.tidemark.database}"
    server.write(untagged(OLD) + tagged(NEW), precision="s")
    sql(f"CREATE USER {name} PASS 'Another-secret-2'")
    sql(f"GRANT WRITE ON {server.database}.* TO {name}")
    writer = Endpoint(server.address, server.database, (name, "Another-secret-2"))
    writer.execute("DELETE FROM m WHERE room = 'a'")
    assert writer.query("DELETE FROM m WHERE room != 'b'").error.startswith("fields not supported")
    assert len(server.query("SELECT * FROM m").rows) == 5


def test_each_policy_has_its_own_fields(pair):
    pair.tidemark.create(POLICY)
    pair.write([f'{name},h=a value={at},state="on" {NEW + at}' for name in "ab" for at in range(4)], precision="s")
    pair.write([f"b,h=b other=1 {NEW + 9}", f"c,h=a value=1 {NEW}"], precision="s")
    for _ in range(3):
        pair.query(f"SELECT mean(*) INTO {POLICY}.:MEASUREMENT FROM /.*/ WHERE {RECENT} GROUP BY time(2s), *")
    for policy in ["autogen", POLICY]:
        for text in [
            "SELECT * FROM $.a",
            "SELECT * FROM $./.*/",
            "SELECT /value/ FROM $.b",
            f"SELECT mean(*), count(*) FROM $.b WHERE {RECENT} GROUP BY time(12h), *",
            "SELECT last(*) FROM $.a",
            "SHOW FIELD KEYS FROM $./.*/",
        ]:
            assert pair.query(text.replace("$", policy)).rows
    assert pair.query("SHOW FIELD KEYS").rows
    assert pair.query(f"SHOW FIELD KEYS FROM a, {POLICY}.a").rows
    # Within a shard, a field is listed also where it has no values.
    assert pair.query(f"SELECT * FROM b WHERE time < {NEW + 5}s").series[0]["columns"][2] == "other"


def test_rare_fields_of_a_wide_measurement_are_found(pair):
    lines = [f"m,h=a common=1 {NEW + at}" for at in range(1000)]
    lines += [f"m,h={at % 3} common=1,f{at % 150}=1 {NEW + 1000 + at}" for at in range(600)]
    pair.write([*lines, *(f"m,h=a f1=1 {NEW + 2000 + at}" for at in range(600)), f"m z=1 {NEW + DAY}"], precision="s")
    pair.write([f"m,h=a f75_mean=1 {NEW}"], precision="s", rp=POLICY)
    assert len(pair.query("SHOW FIELD KEYS").rows) == 152
    pair.query("SELECT count(*) FROM m")


def test_a_wildcard_warns_of_an_empty_default_policy(pair):
    pair.write(tagged(NEW), precision="s", rp=POLICY)
    [warning] = warnings(pair.query("SELECT * FROM m"))
    assert "no series in the default retention policy" in warning


@pytest.mark.parametrize(
    "text",
    [
        "SELECT count(v) FROM m WHERE flags & 16 = 16",
        "SELECT v FROM m WHERE 1 | flags = 17",
        "SELECT v FROM m WHERE flags / 16 % 2 = 1",
        "SELECT v FROM (SELECT * FROM m) WHERE flags ^ 1 = 16",
        "SELECT flags & 16 FROM m",
        "SELECT last(flags) & 16 FROM m",
    ],
)
def test_integers_that_a_rollup_has_made_floats(pair, text):
    pair.write([f"m v=1,flags={flags}i {NEW + at}" for at, flags in enumerate([17, 2, 16])], precision="s")
    expected = pair.query(text)
    assert expected.rows and not warnings(expected)
    pair.write([f"m flags=11.5 {NEW}"], precision="s", rp=POLICY)
    answer = pair.tidemark.query(text)
    [message] = [answer.error] if answer.error else warnings(answer)
    repaired = pair.tidemark.query(text.replace("flags", "flags" + re.search("::[a-z]+", message)[0]))
    assert repaired.rows == expected.rows and not warnings(repaired)


@pytest.fixture
def mixed(pair):
    """A field that was boolean and is a number, in a text column."""
    values = [(OLD, "true"), (OLD + 1, "false"), (NEW, "9.5"), (NEW + 1, "10.5"), (NEW + 2, "0.0")]
    line = "a\\ `b,h=a value={},other=1 {}".format
    pair.judge.write([line(value, time) for time, value in values], precision="s")
    pair.tidemark.write([line(f'"{value}"', time) for time, value in values], precision="s")
    return pair


@pytest.mark.parametrize(
    "text",
    [
        "SELECT last(value) FROM $",
        "SELECT max(value) FROM $",
        "SELECT * FROM $",
        "SELECT value * 2 FROM $",
        "SELECT mean(value::float) FROM $",
        "SELECT other FROM $ AND value > 10",
        "SELECT other FROM $ AND abs(value) * 2 > 20",
    ],
)
def test_numbers_in_a_text_column(mixed, sql, text):
    text = text.replace("$", f'"a `b" WHERE {RECENT}')
    answer = mixed.tidemark.query(text)
    [message] = [answer.error] if answer.error else warnings(answer)
    for statement in re.search("(INSERT INTO .*); (ALTER STABLE .* DOUBLE)", message).groups():
        sql(statement)
    repaired = mixed.query(text)
    assert repaired.rows and not warnings(repaired)
    assert mixed.tidemark.query(f'SELECT * FROM "a `b" WHERE {EARLY}', epoch="s").rows == [
        [OLD, "a", 1, 1],
        [OLD + 1, "a", 1, 0],
    ]


def test_booleans_in_a_column_of_another_type(mixed, sql):
    text = f'SELECT other FROM "a `b" WHERE {EARLY} AND value = '
    expected = mixed.judge.query(text + "true").rows
    [warning] = warnings(mixed.tidemark.query(text + "true"))
    assert expected and mixed.tidemark.query(text + written(warning)).rows == expected
    [warning] = warnings(mixed.tidemark.query(f'SELECT value FROM "a `b" WHERE {EARLY}'))
    for statement in re.search("(INSERT INTO .*); (ALTER STABLE .* DOUBLE)", warning).groups():
        sql(statement)
    [warning] = warnings(mixed.tidemark.query(text + "true"))
    assert mixed.tidemark.query(text + written(warning)).rows == expected


def test_text_that_is_meant_as_text_does_not_warn(pair):
    pair.write([f'm code="200",state="on",v=1 {NEW}', f'm code="404",state="3",v=2.5 {NEW + 1}'], precision="s")
    assert "add ::string" in warnings(pair.query("SELECT code FROM m"))[0]
    for text in [
        "code::string FROM m",
        "state FROM m",
        "count(code) FROM m",
        "v FROM m WHERE code = '200' AND v / 2 > 0",
    ]:
        assert not warnings(pair.query(f"SELECT {text}")), text
