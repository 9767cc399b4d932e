"""The statements that need the new cluster level. To add one, write a function like these.

It prepares the upgraded cluster and yields the statement, which must be refused until FINALIZE UPGRADE. The code after
`yield` runs once the statement has succeeded. It checks the effect, and leaves the cluster healthy.
"""

import json
import shutil
import subprocess
from collections.abc import Callable
from contextlib import contextmanager

from nodes import ENVIRONMENT, NEW
from waiting import PATIENCE_S, wait_until

FEATURES: list[Callable] = []


def feature(function):
    FEATURES.append(contextmanager(function))
    return function


def assert_unread_period(cluster, database, seconds):
    for node in cluster.nodes:
        query = f"SELECT wal_unread_period FROM information_schema.ins_databases WHERE name = '{database}'"
        assert node.sql(query) == [{"wal_unread_period": seconds}]


@feature
def create_with_unread_period(cluster):
    yield "CREATE DATABASE patient VGROUPS 1 WAL_UNREAD_PERIOD 7200"
    assert_unread_period(cluster, "patient", 7200)


@feature
def alter_unread_period(cluster):
    assert_unread_period(cluster, "plant", 0)
    yield "ALTER DATABASE plant WAL_UNREAD_PERIOD 86400"
    assert_unread_period(cluster, "plant", 86400)


def flushed_vgroup(cluster, database):
    """Creates a database with one row in a file. Returns its vgroup and the node that holds it."""
    cluster.sql(f"CREATE DATABASE {database} VGROUPS 1")
    cluster.sql(f"CREATE TABLE {database}.t (ts TIMESTAMP, v INT)")
    cluster.sql(f"INSERT INTO {database}.t VALUES (now, 1)")
    cluster.sql(f"FLUSH DATABASE {database}")
    [vgroup] = cluster.sql(f"SHOW {database}.VGROUPS")
    return vgroup["vgroup_id"], cluster.by_id(vgroup["v1_dnode"])


@feature
def drop_vgroup(cluster):
    vgroup, node = flushed_vgroup(cluster, "lost")
    node.stop()
    shutil.rmtree(node.data / f"vnode/{vgroup}")
    node.start()
    cluster.mnode_leader()
    yield f"DROP VGROUP {vgroup} UNSAFE"

    assert cluster.sql("SHOW lost.TABLES") == []
    cluster.sql("DROP DATABASE lost")


@feature
def partial_backup_and_drop_damaged_file(cluster):
    vgroup, node = flushed_vgroup(cluster, "rotten")
    [file] = node.data.glob(f"vnode/{vgroup}/data/*.parquet")
    intact = file.read_bytes()
    file.write_bytes(intact[:10] + bytes([intact[10] ^ 1]) + intact[11:])

    def manifests():
        destination = cluster.directory / "partial-backup"
        command = [NEW.binary, "backup", destination, "--host", node.grpc]
        assert subprocess.run(command, env=ENVIRONMENT, check=False).returncode == 1
        return len(list(destination.glob("manifests/*.json")))

    assert manifests() == 0
    statement = f"DROP DAMAGED FILE '{file.name}' ON VGROUP {vgroup}"
    yield f"{statement} DRY RUN"

    assert manifests() == 1
    assert [row["table_name"] for row in cluster.sql(statement)] == ["t"]
    assert cluster.sql("SELECT v FROM rotten.t") == []
    cluster.sql("DROP DATABASE rotten")


@feature
def scrub(cluster):
    assert "unknown" in [row["status"] for row in cluster.sql("SHOW SCRUBS")]
    assert not any((node.data / "SCRUB").exists() for node in cluster.nodes)
    yield "SCRUB"

    def has_finished():
        return all(row["status"] == "background" and row["last_finished"] for row in cluster.sql("SHOW SCRUBS"))

    wait_until("every node has read its files", has_finished)


@feature
def cancel_drop_dnode(cluster):
    """A damaged file cannot be copied, so the drop stays pending while every node is online."""
    spare = cluster.join("spare", NEW)
    cluster.sql("CREATE DATABASE stuck VGROUPS 1")
    cluster.sql("CREATE TABLE stuck.t (ts TIMESTAMP, v INT)")
    cluster.sql("INSERT INTO stuck.t VALUES (now, 1)")
    cluster.sql("FLUSH DATABASE stuck")
    [vgroup] = cluster.sql("SHOW stuck.VGROUPS")
    assert vgroup["v1_dnode"] == spare.id, "a new vgroup goes to the node with the fewest replicas"
    [file] = spare.data.glob(f"vnode/{vgroup['vgroup_id']}/data/*.parquet")
    intact = file.read_bytes()
    file.write_bytes(intact[:10] + bytes([intact[10] ^ 1]) + intact[11:])

    command = [NEW.binary, "sql", "--host", cluster.nodes[0].grpc, "-s", f"DROP DNODE {spare.id}"]
    drop = cluster.stack.enter_context(subprocess.Popen(command, env=ENVIRONMENT))
    cluster.stack.callback(drop.kill)

    def pending():
        return [row["id"] for row in cluster.sql("SHOW TRANSACTIONS") if row["oper"] == "drop-dnode"]

    [transaction] = wait_until("the drop is pending", pending)
    yield f"KILL TRANSACTION {transaction}"

    assert drop.wait(PATIENCE_S) == 1
    wait_until("no change is pending", lambda: not cluster.sql("SHOW TRANSACTIONS"))
    assert [row["status"] for row in cluster.sql("SHOW DNODES") if row["id"] == spare.id] == ["ready"]
    assert cluster.sql("SHOW stuck.VGROUPS")[0]["v1_dnode"] == spare.id
    cluster.sql("DROP DATABASE stuck")
    cluster.sql(f"DROP DNODE {spare.id}")
    spare.await_exit()


@feature
def payload_template(cluster):
    # A topic of the load, because the old limit leaves no room for another.
    yield (
        "CREATE INTEGRATION shaped TYPE REDIS FROM TOPIC everything DISABLED"
        " WITH ('host' = 'redis.example', 'stream' = 's', 'payloadTemplate' = '[$[v]]')"
    )
    assert "payloadTemplate" in str(cluster.sql("SHOW CREATE INTEGRATION shaped"))
    cluster.sql("DROP INTEGRATION shaped")


@feature
def table_keep(cluster):
    cluster.sql("CREATE DATABASE brief VGROUPS 1")
    cluster.sql("CREATE STABLE brief.s (ts TIMESTAMP, v INT) TAGS (k INT)")
    yield "ALTER STABLE brief.s KEEP 30d"
    assert " KEEP 30d" in str(cluster.sql("SHOW CREATE STABLE brief.s"))
    cluster.sql("DROP DATABASE brief")


@feature
def text_to_number(cluster):
    cluster.sql("CREATE DATABASE parsed VGROUPS 1")
    cluster.sql("CREATE STABLE parsed.s (ts TIMESTAMP, v VARCHAR(16)) TAGS (k INT)")
    cluster.sql("INSERT INTO parsed.a USING parsed.s TAGS (1) VALUES (now, '21.50') (now + 1s, 'unavailable')")
    yield "ALTER STABLE parsed.s MODIFY COLUMN v DOUBLE"
    assert cluster.sql("SELECT v FROM parsed.s ORDER BY ts") == [{"v": 21.5}, {"v": None}]
    cluster.sql("DROP DATABASE parsed")


@feature
def pause_alert(cluster):
    cluster.sql("CREATE DATABASE paused VGROUPS 1")
    cluster.sql("CREATE TABLE paused.t (ts TIMESTAMP, v INT)")
    cluster.sql("CREATE ALERT resting ON paused.t WHEN v > 5")
    yield "PAUSE ALERT resting"
    assert [row["state"] for row in cluster.sql("SHOW ALERTS LIKE 'resting'")] == ["Paused"]
    cluster.sql("DROP ALERT resting")
    cluster.sql("DROP DATABASE paused")


@feature
def alert_on_a_query(cluster):
    cluster.sql("CREATE DATABASE asked VGROUPS 1")
    cluster.sql("CREATE TABLE asked.t (ts TIMESTAMP, v INT)")
    cluster.sql("INSERT INTO asked.t VALUES (now, 1)")
    yield "CREATE ALERT asking EVERY 1s AS SELECT v FROM asked.t"
    wait_until("the alarm is raised", lambda: cluster.sql("SHOW ALARMS ACTIVE LIKE 'asking'"))
    cluster.sql("DROP ALERT asking")
    cluster.sql("DROP DATABASE asked")


def assert_default_policy(cluster, database, name):
    for node in cluster.nodes:
        answer = json.loads(node.request(f"/query?q=SHOW+RETENTION+POLICIES+ON+{database}"))
        assert [row[0] for row in answer["results"][0]["series"][0]["values"] if row[-1]] == [name]


@feature
def create_with_default_policy(cluster):
    yield "CREATE DATABASE yearly VGROUPS 1 DEFAULT_POLICY 'one_year'"
    assert_default_policy(cluster, "yearly", "one_year")
    cluster.sql("DROP DATABASE yearly")


@feature
def alter_default_policy(cluster):
    cluster.sql("CREATE DATABASE renamed VGROUPS 1 DEFAULT_POLICY 'autogen'")
    assert_default_policy(cluster, "renamed", "autogen")
    yield "ALTER DATABASE renamed DEFAULT_POLICY 'one_year'"
    assert_default_policy(cluster, "renamed", "one_year")
    cluster.sql("DROP DATABASE renamed")


@feature
def migrate(cluster):
    """`KeepLocal` in behaviors.py checks that files move."""
    yield "SSMIGRATE DATABASE plant"
    assert {row["remote_bytes"] for row in cluster.sql("SHOW TIERING")} == {0}
