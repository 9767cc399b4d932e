"""Topics, the live tail, consumer groups and offset resets, checked against `tidemark subscribe`."""

import contextlib
import json
import re
import subprocess
from urllib.parse import urlencode

import pytest
import requests
from playwright.sync_api import expect

from processes import BINARY, run

MARKUP = "<img src=x onerror=alert(1)>"
PASSWORD = "Secret-pass-1"


class Console:
    """A logged-in session without a browser."""

    def __init__(self, http, user="root", password="taosdata"):
        self.base, self.session = f"http://{http}/console", requests.Session()
        self.session.headers["x-csrf-token"] = "none"
        assert self.post("login", user=user, password=password).ok
        self.session.headers["x-csrf-token"] = re.findall(r'"csrf-token" content="([^"]+)"', self.get("topics").text)[0]

    def get(self, path, **params):
        return self.session.get(f"{self.base}/{path}", params=params)

    def post(self, path, **fields):
        return self.session.post(f"{self.base}/{path}", fields)

    def tail(self, topic, cursor="", back=0, search=""):
        """The values of the column `v`, oldest first, the next cursor and the whole response."""
        text = self.get("topic/tail", name=topic, cursor=cursor, back=back, search=search).text
        values = [int(value) for value in re.findall(r'data-column="v">(\d+)', text)]
        return values[::-1], re.findall(r'data-cursor="([^"]+)"', text)[0], text


@pytest.fixture
def database(sql, new_database):
    """A database with the super table `m` and a topic of its own name."""
    name = new_database("VGROUPS 2")
    sql(f"CREATE STABLE {name}.m (ts TIMESTAMP, v INT, note NCHAR(60)) TAGS (site INT)")
    sql(f"CREATE TOPIC {name} AS STABLE {name}.m")
    return name


@pytest.fixture
def write(sql, database):
    """Writes each value in a statement of its own, spread over four tables."""

    def write_(*values, note="ok"):
        for v in values:
            sql(f"INSERT INTO {database}.d{v % 4} USING {database}.m TAGS ({v % 4}) VALUES ({v + 1}, {v}, '{note}')")

    return write_


@pytest.fixture
def consume(grpc):
    """Reads exactly `count` rows as a real consumer, commits and leaves. Returns the JSON lines."""

    def consume_(topic, group, count):
        options = ["--group", group, "--from", "earliest", "--limit", str(count), "--timeout", "40s"]
        return [json.loads(line) for line in run("subscribe", topic, "-h", grpc, *options).splitlines()]

    return consume_


@contextlib.contextmanager
def member(grpc, topic, group):
    """A consumer that has read a row and keeps running."""
    command = [BINARY, "subscribe", topic, "-h", grpc, "--group", group, "--from", "earliest", "--commit", "never"]
    with subprocess.Popen([*command, "--set", "client.id=billing-1"], stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout.readline()
            yield process
        finally:
            process.terminate()


def values(lines):
    return sorted(line["row"]["v"] for line in lines)


def offsets(sql, topic):
    columns = "consumer_group, vgroup_id, consumer_id, `committed`, `lag`"
    return sorted(sql(f"SELECT {columns} FROM information_schema.ins_subscriptions WHERE topic_name = '{topic}'"))


def confirm(page, action, question):
    page.get_by_role("main").get_by_role("button", name=action, exact=True).click()
    expect(page.get_by_role("dialog")).to_contain_text(question)
    page.get_by_role("dialog").get_by_role("button", name=action).click()


def test_create_a_topic_tail_it_and_drop_it(page, sql, database, write, consume, screenshot):
    name = f"{MARKUP} `电力` '../"
    page.goto("/console/topics/new")
    page.get_by_label("Name", exact=True).fill(name)
    page.locator("[name=database]").select_option(database)
    editor = page.get_by_label("SELECT statement")
    editor.fill("SELECT ts,\n  '😀', voltage FROM m")
    page.get_by_role("button", name="Create topic").click()
    expect(page.get_by_role("alert")).to_contain_text("line 2, column 8")
    assert editor.evaluate("e => e.value.slice(e.selectionStart, e.selectionEnd)") == "voltage"
    screenshot(page, "topics-create")
    editor.fill("SELECT ts, tbname, v, note FROM m WHERE v > 0")
    page.get_by_role("button", name="Create topic").click()
    expect(page.get_by_role("heading", level=1)).to_have_text(name)

    # The tail shows new rows, and the group still gets all of them.
    write(0, 1)
    assert values(consume(name, "billing", 1)) == [1]
    rows = page.get_by_role("region", name="Tail rows").locator("tbody tr")
    write(2, 3, note=MARKUP)
    expect(rows).to_have_count(3)
    expect(rows.first).to_contain_text(MARKUP)
    page.get_by_role("button", name="Pause tail").click()
    write(4)
    expect(page.locator("#groups")).to_contain_text("billing")
    expect(page.locator("#tail-state")).to_contain_text("Paused · 3 rows")
    page.get_by_role("button", name="Resume tail").click()
    expect(rows).to_have_count(4)
    screenshot(page, "topics-topic")
    assert values(consume(name, "billing", 3)) == [2, 3, 4]

    page.get_by_label("Start").select_option("Now")
    expect(page.get_by_text("Waiting for writes")).to_be_visible()
    confirm(page, "Drop topic", "committed offsets of 1 consumer group: billing")
    page.wait_for_url("**/console/topics")
    assert [name] not in sql("SHOW TOPICS")


def test_a_group_is_reset_only_while_idle(page, http, grpc, sql, database, write, consume, screenshot):
    group = f"billing {MARKUP}"
    write(*range(8))
    assert values(consume(database, group, 8)) == list(range(8))
    write(8, 9)
    page.goto("/console/topics")
    expect(page.locator("#groups")).to_contain_text(group)
    expect(page.locator("#groups")).to_contain_text("2 rows")
    screenshot(page, "topics")
    page.get_by_role("link", name=group).click()
    expect(page.locator(".stat", has_text="Lag in rows").locator(".value")).to_have_text("2")

    with member(grpc, database, group):
        expect(page.get_by_role("region", name="Members")).to_contain_text("billing-1")
        expect(page.get_by_role("button", name="Reset offsets")).to_be_hidden()
        screenshot(page, "topics-group")
        before = [row[:4] for row in offsets(sql, database)]
        refusal = Console(http).post("group/reset", topic=database, name=group, to="earliest")
        assert "0x03ec" in refusal.text and "stop the group" in refusal.text
        assert [row[:4] for row in offsets(sql, database)] == before

    confirm(page, "Reset offsets", "read all retained messages again")
    expect(page.locator("#toast")).to_contain_text("in 2 vgroups")
    assert values(consume(database, group, 10)) == list(range(10))

    with member(grpc, database, "other") as process:
        page.goto("/console/group?" + urlencode({"topic": database, "name": "other"}))
        confirm(page, "Force drop group", "removes 1 running consumer")
        page.wait_for_url("**/console/topic?*")
        assert process.wait() == 1
    assert {row[0] for row in offsets(sql, database)} == {group}


def test_each_reset_target_takes_effect(http, sql, database, write, consume):
    console = Console(http)

    def reset(**fields):
        return console.post("group/reset", **{"topic": database, "name": "g"} | fields)

    write(*range(4))
    middle = sql("SELECT NOW + 1a")[0][0]
    while sql("SELECT NOW")[0][0] < middle:
        pass
    write(*range(4, 8))
    last = consume(database, "g", 8)[-1]

    assert reset(to="time", time=middle).ok
    assert values(consume(database, "g", 4)) == [4, 5, 6, 7]
    assert reset(to="version", vgroup=last["vgroup"], version=last["version"]).ok
    assert consume(database, "g", 1) == [last]
    write(8, 9, 10, 11)
    assert reset(to="latest").ok
    assert [row[2::2] for row in offsets(sql, database)] == [[None, 0], [None, 0]]
    write(12)
    assert values(consume(database, "g", 1)) == [12]

    assert "choose a version from" in reset(to="version", vgroup=last["vgroup"], version=2**64 - 1).text
    assert "choose a vgroup" in reset(to="version", vgroup=1, version=0).text
    assert "0x0118" in reset(to="time", time="9999-01-01").text
    assert "0x03e8" in reset(to="latest", name="missing").text
    assert {row[0] for row in offsets(sql, database)} == {"g"}


def test_the_tail_leaves_no_trace_and_says_what_it_skips(http, sql, database, write, consume):
    console = Console(http)
    write(0, 1, 2, 3)
    consume(database, "g", 4)
    write(4, 5)

    def state():
        consumers = sql(f"SELECT * FROM performance_schema.perf_consumers WHERE topics = '{database}'")
        return [row[:2] + row[3:] for row in offsets(sql, database)], consumers

    before = state()
    found, cursor = [], ""
    while len(found) < 6:
        new, cursor, _ = console.tail(database, cursor, back=3600)
        found += new
    assert sorted(found) == list(range(6))
    assert console.tail(database, cursor)[0] == []
    assert state() == before
    assert values(consume(database, "g", 2)) == [4, 5]

    start = cursor = console.tail(database)[1]
    sql(f"INSERT INTO {database}.d0 VALUES " + " ".join(f"({v}, {v}, NULL)" for v in range(1000, 2000)))
    found, text = [], ""
    while not found:
        found, cursor, text = console.tail(database, cursor)
    assert found == list(range(1800, 2000))
    assert "Skipped 800 older rows" in text
    # A search finds what the newest 200 rows do not have.
    assert console.tail(database, start, search="V=1003 null")[0] == [1003]
    assert console.tail(database, start, search="110")[0] == [*range(1100, 1111)]
    assert "0x0118" in console.get("topic/tail", name=database, cursor="1_x").text


def test_the_tail_shows_metadata_events(page, sql, database, write, screenshot):
    page.goto("/console/topics/new")
    page.get_by_label("Name", exact=True).fill("changes")
    page.locator("[name=source]").select_option("Super table")
    page.locator("[name=database]").select_option(database)
    page.locator("[name=stable]").fill("m")
    page.locator("[name=meta]").select_option("with")
    page.get_by_label("Tag filter").fill("site = 1")
    page.get_by_role("button", name="Create topic").click()
    write(1, 2, 5)
    sql(f"DELETE FROM {database}.d1 WHERE ts < 3")
    rows = page.get_by_role("region", name="Tail rows")
    for text in ['"type":"create"', '"type":"delete"']:
        expect(rows).to_contain_text(text)
    expect(rows.locator("[data-column=v]")).to_have_text(["5", "1"])
    page.get_by_role("button", name="Switch theme").click()
    screenshot(page, "topics-events")
    page.set_viewport_size({"width": 400, "height": 800})
    assert page.evaluate("document.documentElement.scrollWidth") == 400
    screenshot(page, "topics-narrow")


def test_the_tail_is_searched(blank_page, sql, database, write, look):
    page, topic = blank_page, f"{database}_all"
    sql(f"CREATE TOPIC {topic} AS DATABASE {database}")
    sql(f"CREATE TABLE {database}.door (ts TIMESTAMP, `<b>open` BOOL)")
    write(1, 2, note=MARKUP)
    write(3)
    sql(f"INSERT INTO {database}.door VALUES (now, true)")
    page.goto(f"/console/topic?name={topic}")
    table, search = page.get_by_role("region", name="Tail rows"), page.get_by_label("Search the tail")
    shown = table.locator("tbody tr:visible [data-column=tbname]")
    expect(shown).to_have_text(["door", "d3", "d2", "d1"])
    assert {"tbname", "ts", "<b>open", "v", "note"} <= set(table.locator("th").all_text_contents())
    look(page, "topics-tail")

    search.fill("ALERT(1)")
    expect(shown).to_have_text(["d2", "d1"])
    expect(table.locator("tr:visible mark")).to_have_text(["alert(1)"] * 2)
    write(4)
    write(7, note=MARKUP)
    expect(shown).to_have_text(["d3", "d2", "d1"])
    look(page, "topics-tail-search")

    page.get_by_role("button", name="Pause tail").click()
    search.fill("v=2")
    expect(page.locator("#tail-state")).to_contain_text("Paused · 1 of 3 rows")
    expect(table.locator("tr:visible mark")).to_have_text(["2"])
    search.fill("")
    page.get_by_role("button", name="Resume tail").click()
    expect(shown).to_have_count(6)
    expect(table.locator("img, b, mark")).to_have_count(0)


def test_standard_sql_and_database_topics(http, database, write):
    console = Console(http)

    def create(name, **fields):
        return console.post("topics/new", name=name, database=database, **fields)

    standard = {"source": "query", "dialect": "standard"}
    assert "line 1, column 12" in create("std", query="SELECT ts, nope FROM m", **standard).text
    assert create("std", query="SELECT v::text || 'x' AS label FROM m", **standard).ok
    assert create("whole", source="database").ok
    assert "already exists" in create("whole", source="database").text
    write(7)
    assert ">7x<" in console.tail("std", back=3600)[2]
    assert console.tail("whole", back=3600)[0] == [7]


def test_the_form_creates_only_a_topic(http, sql, database):
    console, drop = Console(http), f"DROP DATABASE {database}"
    before = sql("SHOW TOPICS")
    for fields in [
        {"query": f"SELECT ts FROM m; {drop}"},
        {"query": f"SELECT ts FROM m; {drop}", "dialect": "standard"},
        {"query": drop},
        {"query": f"DATABASE {database}"},
        {"source": "stable", "stable": "m", "filter": f"site = 1; {drop}"},
        {"source": "stable", "stable": "m` --"},
        {"source": "database", "database": f"{database}` --"},
        {"source": "database", "name": " "},
        {"source": "database", "name": "a\nb"},
    ]:
        refusal = console.post("topics/new", **{"name": "t", "source": "query", "database": database} | fields)
        assert refusal.status_code in (400, 404), fields
    assert sql("SHOW TOPICS") == before


def test_every_page_gives_a_group_the_same_state(page, sql, database, write, consume):
    write(0)
    consume(database, "stopped", 1)
    write(4)
    for path in ["", "topics", f"topic?name={database}", f"group?topic={database}&name=stopped"]:
        page.goto(f"/console/{path}")
        expect(page.locator("#groups tr, #group .heading").filter(has_text="stopped")).to_contain_text("No members")


def test_privileges_and_internal_groups(page, http, sql, database, write, consume):
    write(1)
    consume(database, "g", 1)
    sql(f"CREATE USER reader PASS '{PASSWORD}'")
    reader = Console(http, "reader", PASSWORD)
    assert "No database to read" in reader.get("topics/new").text
    for refusal in [
        reader.get("topic/tail", name=database),
        reader.get("group", topic=database, name="g"),
        reader.post("group/reset", topic=database, name="g", to="earliest"),
    ]:
        assert refusal.status_code == 403 and "SUBSCRIBE" in refusal.text

    sql(f"GRANT SUBSCRIBE ON {database} TO reader")
    cursor = reader.tail(database)[1]
    assert (
        reader.post("topics/new", name="copy", source="query", query=f"SELECT * FROM {database}.m").status_code == 403
    )
    text = reader.get("group", topic=database, name="g").text
    assert "Reset offsets" in text and "Drop group" not in text
    assert reader.post("topic/drop", name=database).status_code == 403

    sql("CREATE QUEUE audit")
    sql(f"ALTER QUEUE audit BIND TOPIC {database}")
    page.goto(f"/console/topic?name={database}")
    expect(page.get_by_text("cannot be dropped while")).to_be_visible()
    page.get_by_text("1 internal group").click()
    link = page.locator("#groups").get_by_role("link", name="audit", exact=True)
    expect(link).to_have_attribute("href", "/console/queue?name=audit")
    assert "0x7129" in reader.post("group/reset", topic=database, name="_queue.audit", to="latest").text

    sql(f"CREATE ALERT high ON {database}.m WHEN v > 5")
    page.goto("/console/topics")
    internal = page.locator("#topics").get_by_role("link", name="_alert.high")
    expect(page.locator("#internal-topics")).to_be_visible()
    expect(internal).to_have_count(0)
    page.locator("#internal-topics summary").click()
    expect(internal.first).to_be_visible()
    page.reload()
    expect(internal.first).to_be_visible()
    page.get_by_role("link", name="Create topic").click()
    assert not page.locator("[name=database]").input_value().startswith("_")

    sql(f"REVOKE SUBSCRIBE ON {database} FROM reader")
    sql(f"GRANT READ ON {database}.* TO reader")
    assert reader.get("topic/tail", name=database, cursor=cursor).status_code == 403
