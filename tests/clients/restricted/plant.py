"""A database of which the user `ann` may read a part. All that is hidden has `MARKER` in its name or content."""

import re
from collections.abc import Callable
from pathlib import Path

MARKER = "zqx"
ANN = ("ann", "Secret-123")
ROOT = ("root", "taosdata")
# Her child table. Its tag `site` has the same text.
HERS = "annex"
SELECT = "SELECT tbname, site, note FROM plant.meters"
CHAIN = (Path(__file__).parents[3] / "examples/chains/high_temperature.json").read_text()

TABLES = [
    "CREATE DATABASE plant VGROUPS 2",
    "CREATE DATABASE zqx_db VGROUPS 1",
    "CREATE STABLE plant.meters (_ts TIMESTAMP, _value DOUBLE, note VARCHAR(20)) "
    "TAGS (ss_customer NCHAR(20), site NCHAR(20))",
    "CREATE STABLE plant.zqx_stable (_ts TIMESTAMP, _value DOUBLE, zqx_column INT) TAGS (zqx_tag NCHAR(20))",
    "CREATE TABLE plant.tariff (ts TIMESTAMP, price INT)",
    "CREATE TABLE plant.zqx_normal (ts TIMESTAMP, zqx_column INT)",
    "CREATE TABLE zqx_db.meters (ts TIMESTAMP, zqx_column INT)",
    "CREATE VIEW plant.sites AS SELECT _ts, _value, site FROM plant.meters",
    "CREATE VIEW plant.zqx_view AS SELECT site FROM plant.meters",
    "CREATE TOPIC zqx_topic AS STABLE plant.meters",
    "CREATE STREAM zqx_stream TRIGGER AT_ONCE INTO plant.zqx_hours AS "
    "SELECT _wstart, MAX(_value) AS v FROM plant.meters PARTITION BY site INTERVAL(1h)",
    "CREATE ALERT high ON plant.meters WHEN _value > 0",
    "CREATE ALERT zqx_alert EVERY 1s AS SELECT tbname, MAX(_value) AS zqx FROM plant.meters GROUP BY tbname",
    "CREATE MQTT MAPPING zqx_mapping FOR 'zqx/+' INTO plant.zqx_mapped TABLE 'm_${topic[1]}' "
    "TAGS (room = '${topic[1]}') COLUMNS (*)",
    "CREATE QUEUE zqx_queue",
]
ROWS = (
    "INSERT INTO plant.annex USING plant.meters TAGS ('ann', 'annex') VALUES (NOW, 1, 'annex') "
    "plant.zqx_child USING plant.meters TAGS ('zqx', 'zqx_site') VALUES (NOW, 2, 'zqx_note') "
    "plant.zqx_other USING plant.zqx_stable TAGS ('zqx') VALUES (NOW, 3, 3) "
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
