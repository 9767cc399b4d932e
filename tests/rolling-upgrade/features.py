"""Features that the load does not use, and for which nodes call each other. To add one, write a function like these.

It sends its statements to `node`, checks their effect, and drops what it has created, because it runs several times.
"""

import json
import time
from hashlib import sha256
from urllib.parse import urlencode

from nodes import NEW, SqlError
from waiting import eventually, note, wait_until

FEATURES = []


def feature(function):
    FEATURES.append(function)
    return function


def check_all(cluster, node):
    for check in FEATURES:
        note(f"checking {check.__name__} through {node}")
        check(cluster, node)


@feature
def scrub(cluster, node):
    node.sql("SCRUB")

    def has_finished():
        return all(row["status"] == "background" and row["last_finished"] for row in node.sql("SHOW SCRUBS"))

    wait_until("every node has read its files", has_finished)


@feature
def database_options(cluster, node):
    node.sql("CREATE DATABASE yearly VGROUPS 1 WAL_UNREAD_PERIOD 7200")
    node.sql("ALTER DATABASE yearly DEFAULT_POLICY 'one_year'")
    for other in cluster.nodes:
        query = "SELECT wal_unread_period FROM information_schema.ins_databases WHERE name = 'yearly'"
        assert other.sql(query) == [{"wal_unread_period": 7200}]
        answer = json.loads(other.request("/query?q=SHOW+RETENTION+POLICIES+ON+yearly"))
        assert [row[0] for row in answer["results"][0]["series"][0]["values"] if row[-1]] == ["one_year"]
    node.sql("DROP DATABASE yearly")


def influxql(node, statement):
    return json.loads(node.request(f"/query?{urlencode({'db': 'sampled', 'q': statement})}", b""))["results"][0]


@feature
def downsampling(cluster, node):
    node.sql("CREATE DATABASE sampled VGROUPS 1 REPLICA 3")
    statements = [
        "CREATE RETENTION POLICY brief ON sampled DURATION 2d REPLICATION 1",
        "CREATE CONTINUOUS QUERY hourly ON sampled BEGIN SELECT mean(v) INTO means FROM m GROUP BY time(1h) END",
    ]
    for statement in statements:
        assert "error" not in influxql(node, statement)
    old_ms = time.time_ns() // 1_000_000 - 5 * 86_400_000
    for policy in ("autogen", "month"):
        node.request(f"/write?db=sampled&precision=ms&rp={policy}", f"m v=1 {old_ms}")
    assert "error" not in influxql(node, "ALTER RETENTION POLICY month ON sampled DURATION 3d")

    def check():
        for other in cluster.nodes:
            assert other.sql("SELECT `_rp` FROM sampled.m") == [{"_rp": None}]

    eventually(check)
    node.sql("DROP DATABASE sampled")


@feature
def text_to_number(cluster, node):
    node.sql("CREATE DATABASE parsed VGROUPS 1 REPLICA 3")
    node.sql("CREATE STABLE parsed.s (ts TIMESTAMP, v VARCHAR(16)) TAGS (k INT)")
    node.sql("INSERT INTO parsed.a USING parsed.s TAGS (1) VALUES (now, '21.50') (now + 1s, 'unavailable')")
    node.sql("ALTER STABLE parsed.s MODIFY COLUMN v DOUBLE")
    for other in cluster.nodes:
        assert other.sql("SELECT v FROM parsed.s ORDER BY ts") == [{"v": 21.5}, {"v": None}]
    node.sql("DROP DATABASE parsed")


@feature
def counters(cluster, node):
    node.sql("CREATE DATABASE metered VGROUPS 1")
    node.sql("CREATE TABLE metered.t (ts TIMESTAMP, v INT)")
    node.sql("INSERT INTO metered.t VALUES (now - 2s, 100) (now - 1s, 110) (now, 10)")
    select = "SELECT _wstart AS ts, INCREASE(v) AS total FROM metered.t INTERVAL(1h)"
    node.sql(f"CREATE STREAM metering TRIGGER AT_ONCE FILL_HISTORY 1 INTO metered.hours AS {select}")
    node.sql("CREATE TABLE metered.dips (ts TIMESTAMP, v INT)")
    node.sql("INSERT INTO metered.dips VALUES (now - 2s, 100) (now - 1s, 110) (now, 108)")
    for other in cluster.nodes:
        assert other.sql("SELECT INCREASE(v) AS total FROM metered.t") == [{"total": 20}]
        assert other.sql("SELECT CONSUMPTION(v, 50) AS total FROM metered.dips") == [{"total": 8}]
        # The previous release takes a small drop for a reset.
        assert other.sql("SELECT INCREASE(v) AS total FROM metered.dips") in ([{"total": 8}], [{"total": 118}])

    def check():
        for other in cluster.nodes:
            [stream] = other.sql("SHOW metered.STREAMS")
            assert (stream["status"], stream["lag"]) == ("ready", 0)
            assert other.sql("SELECT SUM(total) AS total FROM metered.hours") == [{"total": 20}]

    eventually(check)
    node.sql("DROP DATABASE metered")


@feature
def materialized_view(cluster, node):
    node.sql("CREATE DATABASE viewed VGROUPS 1 REPLICA 3")
    node.sql("CREATE TABLE viewed.t (ts TIMESTAMP, v INT)")
    node.sql("INSERT INTO viewed.t VALUES (now - 3h, 1) (now - 2h, 2)")
    select = "SELECT time_bucket('1 hour', ts) AS ts, SUM(v) AS total FROM viewed.t GROUP BY 1"
    node.sql(f"CREATE MATERIALIZED VIEW viewed.hours AS {select}")

    def check():
        for other in cluster.nodes:
            assert other.sql("SELECT total FROM viewed.hours ORDER BY total") == [{"total": 1}, {"total": 2}]

    eventually(check)
    changed = select.replace("SUM", "MAX(v) AS most, SUM")
    try:
        node.sql(f"CREATE OR REPLACE MATERIALIZED VIEW viewed.hours AS {changed}")
    except SqlError as refusal:
        assert refusal.code in (0x0100, 0x6F35) and set(cluster.formats()) != {NEW.level}
        assert "most" not in [row["field"] for row in node.sql("DESCRIBE viewed.hours")]
    else:
        assert node.sql("SELECT most FROM viewed.hours ORDER BY most") == [{"most": 1}, {"most": 2}]
    eventually(check)
    node.sql("DROP DATABASE viewed")


@feature
def grant_on_a_table(cluster, node):
    node.sql("CREATE DATABASE granted VGROUPS 1")
    node.sql("CREATE STABLE granted.s (ts TIMESTAMP, v INT) TAGS (k INT)")
    node.sql("GRANT READ ON granted.s WITH k = 1 TO PUBLIC")
    query = "SELECT `condition` FROM information_schema.ins_user_privileges WHERE db_name = 'granted'"

    def check():
        for other in cluster.nodes:
            assert other.sql(query) == [{"condition": "`k` = 1"}]

    eventually(check)
    node.sql("DROP DATABASE granted")


@feature
def alert_on_a_query(cluster, node):
    node.sql("CREATE DATABASE asked VGROUPS 1")
    node.sql("CREATE TABLE asked.t (ts TIMESTAMP, v INT)")
    node.sql("INSERT INTO asked.t VALUES (now, 1)")
    # A new name, so that no alarm of an earlier run matches.
    name = f"asking{time.time_ns()}"
    node.sql(f"CREATE ALERT {name} EVERY 1s AS SELECT v FROM asked.t")
    wait_until("the alarm is raised", lambda: node.sql(f"SHOW ALARMS ACTIVE LIKE '{name}'"))
    node.sql(f"DROP ALERT {name}")
    node.sql("DROP DATABASE asked")


@feature
def tiering(cluster, node):
    # The hashes make the file larger than its stub.
    rows = [{"digest": sha256(str(n).encode()).hexdigest()} for n in range(1_000)]
    values = " ".join(f"({1_700_000_000_000 + n}, '{row['digest']}')" for n, row in enumerate(rows))
    node.sql("CREATE DATABASE tiered VGROUPS 1 REPLICA 3 KEEP 36500")
    node.sql("CREATE TABLE tiered.t (ts TIMESTAMP, digest VARCHAR(64))")
    node.sql(f"INSERT INTO tiered.t VALUES {values}")
    node.sql("FLUSH DATABASE tiered")
    node.sql("ALTER DATABASE tiered SS_KEEPLOCAL 1d")
    node.sql("SSMIGRATE DATABASE tiered")
    [vgroup] = cluster.vgroup_leaders("tiered")

    def check():
        for other in cluster.nodes:
            assert len(list(other.data.glob(f"vnode/{vgroup}/data/*.stub"))) == 1, other
            assert other.sql("SELECT digest FROM tiered.t ORDER BY ts") == rows
        assert sum(row["downloaded_bytes"] for row in node.sql("SHOW TIERING")) > 0

    eventually(check)
    node.sql("DROP DATABASE tiered")
