"""The Devices pages, with clients on the server's MQTT listener."""

import json
import re

from playwright.sync_api import expect

from mqtt_client import Client

MARKUP = "<img src=x onerror=alert(1)>'`"
V311, V5 = 4, 5


def press(scope, name):
    scope.get_by_role("button", name=name, exact=True).click()


def confirm(page, name):
    press(page.get_by_role("dialog"), name)


def test_from_a_published_message_to_rows(blank_page, sql, look):
    page = blank_page
    page.goto("/console/devices")
    look(page, "devices-empty")
    page.get_by_role("link", name="Map a topic").click()
    expect(page.get_by_text("Waiting for a message")).to_be_visible()
    reading = json.dumps({"temperature": 21.5, "contact": True, "color": {"x": 0.4}, "<b>note</b>": MARKUP})
    with Client(V311, "mqtt") as sensor:
        sensor.publish(f"zigbee2mqtt/{MARKUP}", reading)
        sensor.publish("shellies/kettle/relay/0/power", "2011.5")
        page.reload()
        expect(page.locator("tbody tr")).to_have_count(2)
        look(page, "mapping-recent")
        page.get_by_role("link", name=f"zigbee2mqtt/{MARKUP}").click()

        # The proposal needs no change, and its preview writes nothing.
        expect(page.get_by_label("Topic filter")).to_have_value("zigbee2mqtt/+")
        preview = page.locator("#preview")
        expect(preview.locator("tr", has_text="temperature")).to_have_text("temperatureDOUBLE21.5")
        expect(preview.locator("tr", has_text="Child table")).to_contain_text(f"zigbee2mqtt_{MARKUP}")
        expect(page.locator("#mapping-sql")).to_contain_text("CREATE DATABASE home;")
        expect(page.locator("main img, main b")).to_have_count(0)
        look(page, "mapping-editor")
        page.get_by_label("Columns").fill("*\ncelsius = $[temperature")
        expect(preview.locator(".error")).to_contain_text("not closed")
        press(page, "Create mapping")
        expect(page.locator("[data-output] .error")).to_be_visible()
        assert ["home"] not in sql("SHOW DATABASES")
        page.get_by_label("Columns").fill("*\ncelsius = $[temperature]")
        expect(preview.locator("tr", has_text="celsius")).to_contain_text("21.5")
        page.set_viewport_size({"width": 390, "height": 844})
        press(page, "Create mapping")

        expect(page.get_by_text("Waiting for the next message")).to_be_visible()
        sensor.publish(f"zigbee2mqtt/{MARKUP}", reading)
        sensor.publish("zigbee2mqtt/cellar", '{"temperature": "broken", "contact": false}')
    expect(page.locator(".newest-rows tbody tr")).to_have_count(2)
    expect(page.locator("main img, main b")).to_have_count(0)
    look(page, "mapping")
    assert sql("SELECT device FROM home.zigbee2mqtt WHERE celsius = 21.5") == [[MARKUP]]

    # Topics without a mapping come first, although they are older.
    page.goto("/console/mapping/new")
    expect(page.locator("tbody tr").first).to_contain_text("shellies/kettle")
    page.goto("/console/mapping?name=zigbee2mqtt")
    page.get_by_role("link", name="Copy").click()
    expect(page.get_by_label("Columns")).to_have_value("*\ncelsius = $[temperature]")
    expect(page.locator("#preview")).to_contain_text("also matches this topic")
    page.goto("/console/mappings")
    expect(page.locator("td.number")).to_have_text(["2", "0", "1", "Drop"])
    look(page, "mappings")
    press(page, "Drop")
    confirm(page, "Drop")
    expect(page.get_by_text("No mappings")).to_be_visible()


def test_a_pasted_message_gives_a_statement_that_runs(blank_page, sql, new_database):
    page, database = blank_page, new_database("VGROUPS 1")
    page.goto("/console/mapping/create")
    page.get_by_label("Database").first.fill(database)
    page.get_by_label("Topic", exact=True).fill("plant/7/power")
    page.get_by_role("textbox", name="Payload").fill("nan")
    expect(page.locator("#preview")).to_contain_text("count as no value")
    page.get_by_role("textbox", name="Payload").fill("231,10.2\n229,9.8")
    expect(page.get_by_label("Payload format")).to_have_value("CSV")
    expect(page.locator("#preview tr", has_text="v1")).to_have_text("v1DOUBLE10.29.8")
    page.get_by_label("Topic filter").fill("other/+/power")
    expect(page.locator("#preview")).to_contain_text("does not match")
    sql(page.locator("#mapping-sql").inner_text())
    assert [row[:4] for row in sql("SHOW MQTT MAPPINGS")] == [["plant", "other/+/power", database, "plant"]]


def test_a_device_from_its_token_to_its_end(blank_page, sql, look):
    page = blank_page
    page.goto("/console/device/new")
    page.get_by_role("textbox", name=re.compile("^Name")).fill(MARKUP)
    page.get_by_label("Database").fill("fleet")
    page.get_by_label("Tags").fill(f"room = {MARKUP}")
    press(page, "Create device")
    token = page.locator("pre.token").inner_text()
    look(page, "device-new")
    for number in range(55):
        sql(f"CREATE MQTT DEVICE 'pump{number:02}' INTO fleet.pumps")

    with Client(V311, "mqtt", (token, None), session=MARKUP) as device:
        device.publish("v1/devices/me/telemetry", '{"rpm": 1450}')
        page.goto("/console/devices?search=fleet")
        expect(page.locator("tbody tr")).to_contain_text(re.compile("<img.*Connected.*rpm 1450.*(ago|just now)"))
        page.get_by_role("link", name=MARKUP).click()
        expect(page.get_by_role("button", name="New token")).to_be_visible()
        page.go_back()
        page.get_by_role("link", name="56 matching registered devices").click()
        assert token not in page.content()
        expect(page.locator("tbody tr").first).to_contain_text(re.compile("<img.*Connected.*(ago|just now)"))
        page.get_by_role("link", name="Next").click()
        expect(page.locator("tbody tr")).to_have_count(6)
        page.get_by_label("Search").fill("PUMP5")
        press(page, "Search")
        expect(page.locator("tbody tr")).to_have_count(5)
        page.goto("/console/devices/registered?search=m")
        look(page, "devices")
        page.get_by_role("link", name="Connections").click()
        expect(page.locator("tbody tr")).to_contain_text(re.compile("<img.*Persistent.*Device.*3.1.1"))
        expect(page.locator("td.number")).to_have_text("1")
        look(page, "connections")
    expect(page.get_by_text("No client is connected")).to_be_visible()

    page.get_by_role("link", name="Sessions").click()
    expect(page.locator("tbody tr")).to_contain_text("Offline")
    expect(page.locator("main img")).to_have_count(0)
    look(page, "sessions")
    press(page, "Drop")
    confirm(page, "Drop")
    expect(page.get_by_text("No persistent sessions")).to_be_visible()

    page.goto("/console/devices/registered?search=onerror")
    press(page, "New token")
    confirm(page, "New token")
    for login, is_refused in [(page.locator("pre.token").inner_text(), False), (token, True)]:
        with Client(V5, "mqtt", (login, None)) as device:
            assert device.connack.is_failure == is_refused
    press(page, "Dismiss")
    press(page.locator("tbody"), "Drop")
    confirm(page, "Drop")
    expect(page.get_by_text("Nothing matches")).to_be_visible()


def test_only_super_users_see_and_change_the_listener(open_console, sql):
    sql("CREATE USER guest PASS 'Secret-pass-1' CREATEDB 1")
    page = open_console("guest", "Secret-pass-1")
    for path in ["devices/registered", "mappings", "connections", "sessions"]:
        assert "Only super users" in page.request.get(f"/console/{path}").text()
    for path in ["device/new", "mapping/new", "mapping/create?topic=a", "mapping?name=plant"]:
        assert not page.request.get(f"/console/{path}").ok
    headers = {"x-csrf-token": page.locator("meta[name=csrf-token]").get_attribute("content")}
    form = {"name": "n", "filter": "a", "database": "denied", "stable": "s", "table": "t", "columns": "*", "topic": "a"}
    for path in ["device/new", "device/token", "mapping/create", "mapping/propose", "mapping/preview"]:
        assert "only root can" in page.request.post(f"/console/{path}", form=form, headers=headers).text()
    assert ["denied"] not in sql("SHOW DATABASES")
