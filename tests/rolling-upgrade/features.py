"""The statements that need the new cluster level. To add one, write a function like these.

It prepares the upgraded cluster and yields the statement, which must be refused until FINALIZE UPGRADE. The code after
`yield` runs once the statement has succeeded. It checks the effect, and leaves the cluster healthy.
"""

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
