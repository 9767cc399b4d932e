"""Fills the server that `tests/it/rights/routes.rs` has started."""

import json
import os

import pytest
import requests

from own_server import eventually
from restricted.plant import ANN, CHAIN, GRANTS, ROOT, ROWS, TABLES

DASHBOARD = {
    "panels": [
        {"title": "Sites", "type": "table", "sql": "SELECT _ts, site, note FROM plant.meters"},
        {"title": "Alarms", "type": "alarms"},
        {"title": "View", "type": "table", "sql": "SELECT _ts, site FROM plant.sites"},
    ]
}
LISTINGS = [
    "SELECT name FROM information_schema.ins_databases",
    "SELECT stable_name FROM information_schema.ins_stables WHERE db_name = 'plant'",
    "SELECT COUNT(*) FROM plant.meters",
    "SELECT topic_name FROM information_schema.ins_topics",
    "SELECT stream_name, status = 'paused' FROM information_schema.ins_streams",
    "SELECT id, `status` FROM _executor.alarms",
    "SHOW DASHBOARDS",
    "SHOW MQTT GRANTS",
]


def quoted(text):
    return "'" + text.replace("\\", "\\\\").replace("'", "\\'") + "'"


@pytest.fixture(scope="session", autouse=True)
def plant(http, sql):
    host, port = os.environ["TIDEMARK_TEST_MQTT"].split(":")
    for statement in [
        f"CREATE USER {ANN[0]} PASS '{ANN[1]}'",
        *TABLES,
        *GRANTS,
        f"CREATE DASHBOARD shared AS {quoted(json.dumps(DASHBOARD))}",
        f"CREATE RULE CHAIN zqxjvk_chain FROM JSON {quoted(CHAIN)}",
        "CREATE MQTT DEVICE 'zqxjvk_device' INTO plant.zqxjvk_devices",
        "CREATE INTEGRATION zqxjvk_sink TYPE HTTP FROM TOPIC zqxjvk_topic DISABLED "
        f"WITH ('restEndpointUrl' = 'http://{http}/ping')",
        f"CREATE SOURCE zqxjvk_source TYPE MQTT DISABLED WITH ('host' = '{host}', 'port' = {port}, 'filters' = 'a/+') "
        "INTO plant.zqxjvk_sourced TABLE 's_${topic[1]}' TAGS (name = '${topic[1]}') COLUMNS (*)",
        ROWS,
    ]:
        sql(statement)
    line = 'zqxjvk_stable,zqxjvk_tag=zqxjvk zqxjvk_column="zqxjvk_rejected"'
    requests.post(f"http://{http}/write?db=plant", line, auth=ROOT)
    eventually(lambda: len(sql("SHOW ALARMS")) == 4 and sql("SHOW REJECTED VALUES"))
    # The server creates the main queue's topic in the background.
    eventually(lambda: ["_queue_main"] in sql("SELECT topic_name FROM information_schema.ins_topics"))
    before = [sorted(sql(listing)) for listing in LISTINGS]
    yield
    assert [sorted(sql(listing)) for listing in LISTINGS] == before, "a refused request has changed something"
