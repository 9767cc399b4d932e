"""A database of which the user `ann` may read a part. All that is hidden has `MARKER` in its name or content."""

import re
from collections.abc import Callable
from pathlib import Path

MARKER = "zqxjvk"
ANN = ("ann", "Secret-123")
ROOT = ("root", "taosdata")
# Her child table. Its tag `site` has the same text.
HERS = "annex"
SELECT = "SELECT tbname, site, note FROM plant.meters"
CHAIN = (Path(__file__).parents[3] / "examples/chains/high_temperature.json").read_text()

TABLES = [
    "CREATE DATABASE plant VGROUPS 2",
    "CREATE DATABASE zqxjvk_db VGROUPS 1",
    "CREATE STABLE plant.meters (_ts TIMESTAMP, _value DOUBLE, note VARCHAR(20)) "
    "TAGS (ss_customer NCHAR(20), site NCHAR(20))",
    "CREATE STABLE plant.zqxjvk_stable (_ts TIMESTAMP, _value DOUBLE, zqxjvk_column INT) TAGS (zqxjvk_tag NCHAR(20))",
    "CREATE TABLE plant.tariff (ts TIMESTAMP, price INT)",
    "CREATE TABLE plant.zqxjvk_normal (ts TIMESTAMP, zqxjvk_column INT)",
    "CREATE TABLE zqxjvk_db.meters (ts TIMESTAMP, zqxjvk_column INT)",
    "CREATE VIEW plant.sites AS SELECT _ts, _value, site FROM plant.meters",
    "CREATE VIEW plant.zqxjvk_view AS SELECT site FROM plant.meters",
    "CREATE TOPIC zqxjvk_topic AS STABLE plant.meters",
    "CREATE STREAM zqxjvk_stream TRIGGER AT_ONCE INTO plant.zqxjvk_hours AS "
    "SELECT _wstart, MAX(_value) AS v FROM plant.meters PARTITION BY site INTERVAL(1h)",
    "CREATE ALERT high ON plant.meters WHEN _value > 0",
    "CREATE ALERT zqxjvk_alert EVERY 1s AS SELECT tbname, MAX(_value) AS zqxjvk FROM plant.meters GROUP BY tbname",
    "CREATE MQTT MAPPING zqxjvk_mapping FOR 'zqxjvk/+' INTO plant.zqxjvk_mapped TABLE 'm_${topic[1]}' "
    "TAGS (room = '${topic[1]}') COLUMNS (*)",
    "CREATE QUEUE zqxjvk_queue",
]
ROWS = (
    "INSERT INTO plant.annex USING plant.meters TAGS ('ann', 'annex') VALUES (NOW, 1, 'annex') "
    "plant.zqxjvk_child USING plant.meters TAGS ('zqxjvk', 'zqxjvk_site') VALUES (NOW, 2, 'zqxjvk_note') "
    "plant.zqxjvk_other USING plant.zqxjvk_stable TAGS ('zqxjvk') VALUES (NOW, 3, 3) "
    "plant.tariff VALUES (NOW, 30)"
)
GRANTS = [
    "GRANT READ ON plant.* WITH ss_customer = CURRENT_USER TO PUBLIC",
    "GRANT READ ON plant.tariff TO ann",
    "GRANT READ ON plant.sites TO ann",
]


def assert_nothing_hidden(answer: object, sent: object = "") -> None:
    """An answer may repeat the names that were `sent`."""
    text = str(answer).lower()
    for name in re.findall(rf"{MARKER}\w*", str(sent).lower()):
        text = re.sub(rf"{name}\b", "", text)
    assert MARKER not in text, re.findall(rf".{{0,80}}{MARKER}.{{0,80}}", text)


def assert_filtered(ask: Callable[[tuple[str, str]], object], shown: str = HERS) -> None:
    """`ask` takes a login. Root's answer proves that the request can return what is hidden."""
    assert MARKER in str(ask(ROOT)), "root gets nothing that is hidden from her"
    answer = ask(ANN)
    assert shown in str(answer), answer
    assert_nothing_hidden(answer)
