"""Building and changing a rule chain on its page."""

import html
import json
import re
from pathlib import Path

from playwright.sync_api import expect
from test_rules import HOSTILE, PREFIX, Client, confirm, row_of

MANUAL = Path(__file__).parents[3] / "docs/rule-nodes.md"


def press(page, name):
    """Uses a button with the keyboard, and waits for the next page."""
    with page.expect_navigation():
        page.get_by_role("button", name=name, exact=True).press("Enter")


def select(page, name):
    with page.expect_navigation():
        page.locator("#chain-graph a", has_text=name).press("Enter")


def add(page, kind, name):
    page.wait_for_load_state()
    page.get_by_label("Search the types").fill(kind)
    with page.expect_navigation():
        page.keyboard.press("Enter")
    page.get_by_label("Node name").fill(name)


def stored(client, name):
    return client.get("chain/export", name=name).json()["metadata"]


def links(metadata):
    return [(link["fromIndex"], link["type"], link["toIndex"]) for link in metadata["connections"]]


def revision(client, name):
    return re.search(r'data-revision="(\d+)', client.get("chain", name=name).text)[1]


def test_a_chain_is_built_from_nothing_and_raises_an_alarm(sized_page, http, sql, new_database, look):
    page, root, db = sized_page, Client(http), new_database("VGROUPS 1")
    name = f"{db} {HOSTILE}"
    page.goto("/console/rules")
    page.get_by_label("Name of the new chain").fill(name)
    press(page, "Create chain")
    look(page, "chain-palette")
    add(page, "script filter", "Too hot?")
    page.get_by_label("jsScript").fill("return );")
    page.get_by_role("button", name="Add to the chain").click()
    expect(page.locator("#node .error")).to_contain_text("line 1")
    page.get_by_label("jsScript").fill("return msg.temperature > 50;")
    press(page, "Add to the chain")

    page.get_by_role("link", name="Add a node after it").click()
    add(page, "create alarm", HOSTILE)
    expect(page.get_by_label("Relation")).to_have_value("True")
    look(page, "chain-new-node")
    press(page, "Add to the chain")
    page.get_by_role("link", name="Close").click()
    page.get_by_role("link", name="Add node").click()
    add(page, "clear alarm", "Cool")
    press(page, "Add to the chain")

    if page.viewport_size["width"] > 600:
        with page.expect_navigation():
            page.locator("#chain-graph a", has_text="Too hot?").drag_to(page.locator("#chain-graph a", has_text="Cool"))
    else:
        select(page, "Too hot?")
        page.get_by_label("To node").select_option("Cool (clear alarm)")
    press(page, "Connect")
    assert links(stored(root, name)) == [(0, "True", 1), (0, "False", 2)]
    look(page, "chain-connections")

    sql(f"CREATE STABLE {db}.climate (ts TIMESTAMP, temperature DOUBLE) TAGS (site INT)")
    sql(f"CREATE TOPIC {db} AS STABLE {db}.climate")
    sql(f"CREATE QUEUE {db}")
    assert root.post("chain/root", name=name, queue=db).ok
    sql(f"ALTER QUEUE {db} BIND TOPIC {db}")
    sql(f"INSERT INTO {db}.boiler USING {db}.climate TAGS (1) VALUES (now, 60)")
    expect(row_of(page, "Nodes", "create alarm").locator(".number")).to_have_text(["1", "0"])

    press(page, "Disconnect False from Cool")
    page.get_by_role("button", name="Remove node").click()
    with page.expect_navigation():
        confirm(page, "It is the first node")
    expect(page.locator("#chain-status")).to_contain_text("has no first node")
    select(page, "Cool")
    press(page, "Make it the first node")
    metadata = stored(root, name)
    assert ([node["name"] for node in metadata["nodes"]], links(metadata)) == ([HOSTILE, "Cool"], [])
    assert metadata["firstNodeIndex"] == 1
    expect(page.locator("main img")).to_have_count(0)


def test_the_compiler_accepts_every_offered_type_as_it_is(http):
    """No queue feeds this chain and nothing is connected to its timers, so it calls nothing."""
    root, name = Client(http), "all types"
    assert root.post("rules/new", name=name).ok
    assert "choose another name" in root.post("rules/new", name=name).text
    palette = root.get("chain", name=name, add="choose").text
    kinds = re.findall(r"<strong>([^<]+)</strong> <span>", palette)
    assert len(kinds) == MANUAL.read_text().count("Node`")
    fields = {}
    for kind in kinds:
        page = root.get("chain", name=name, add=kind).text
        areas = re.findall(r'<textarea name="(\w+)"[^>]*>(.*?)</textarea>', page, re.DOTALL)
        fields[kind] = {key: html.unescape(text) for key, text in areas}
    nodes = [
        {"type": kind, "name": kind, "configuration": json.loads(own.pop("configuration")) | own}
        for kind, own in fields.items()
    ]
    file = json.dumps({"ruleChain": {"name": "defaults"}, "metadata": {"firstNodeIndex": 0, "nodes": nodes}})
    report = root.post("rules/import", text=file, strict="true")
    assert report.ok, report.text
    expected = re.compile("relations are not imported|executor.smtp.host|device profile|calculated|synchronization")
    assert [warning for warning in re.findall("Warning: ([^<]+)", report.text) if not expected.search(warning)] == []


def test_changes_keep_secrets_unknown_members_and_other_changes(http):
    """No queue feeds this chain, so it calls nothing."""
    root, name = Client(http), "imported"

    def call(headers):
        configuration = {"restEndpointUrlPattern": f"http://{http}/hook", "headers": headers}
        return {"type": PREFIX + "rest.TbRestApiCallNode", "name": "call", "configuration": configuration, "own": 1}

    def change(what, index, **fields):
        fields = {"revision": revision(root, name)} | fields
        return root.post("chain/change", name=name, change=what, index=index, **fields)

    nodes = [call({}), call({"Authorization": "hidden"}), {"type": PREFIX + "sms.TbSendSmsNode", "name": "stub"}]
    connections = [{"fromIndex": 1, "toIndex": 2, "type": "Success", "own": 2}]
    metadata = {"firstNodeIndex": 1, "nodes": nodes, "connections": connections, "own": 3}
    assert root.post("rules/import", text=json.dumps({"ruleChain": {"name": name, "own": 4}, "metadata": metadata})).ok

    before = revision(root, name)
    assert change("remove", 0).ok
    assert "0x03d3" in change("remove", 0, revision=before).text
    assert "already has a node" in change("rename", 0, title="stub").text
    assert change("rename", 0, title="notify").ok
    assert "toIndex" in change("connect", 0, to=7, relation="Success").text
    file = root.get("chain/export", name=name).json()
    metadata = file["metadata"]
    assert metadata["nodes"][0] == call({"Authorization": "***"}) | {"name": "notify"}
    assert metadata["connections"] == [{"fromIndex": 0, "toIndex": 1, "type": "Success", "own": 2}]
    assert (metadata["firstNodeIndex"], metadata["own"], file["ruleChain"]["own"]) == (0, 3, 4)
