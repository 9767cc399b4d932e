"""What an operator does to a cluster in which both releases run."""

import itertools
import shutil

from cluster import settled
from load import assert_stored
from nodes import NEW, OLD, Dnode
from waiting import note, wait_until

NAMES = itertools.count(1)


def run_ddl(cluster):
    """Each change goes through the next node, and all nodes must then describe the same objects."""
    note("running DDL")
    statements = [
        "CREATE DATABASE ddl VGROUPS 1 REPLICA 3",
        "CREATE STABLE ddl.s (ts TIMESTAMP, v INT, gone INT) TAGS (k INT)",
        "CREATE TABLE ddl.a USING ddl.s TAGS (1) ddl.b USING ddl.s TAGS (2)",
        "ALTER STABLE ddl.s ADD COLUMN note VARCHAR(8)",
        "ALTER STABLE ddl.s DROP COLUMN gone",
        "ALTER STABLE ddl.s ADD TAG site VARCHAR(8)",
        "ALTER TABLE ddl.a SET TAG site = 'north'",
        "INSERT INTO ddl.a VALUES (now, 1, 'kept') (now - 1h, 2, 'deleted') ddl.b VALUES (now, 3, 'dropped')",
        "DELETE FROM ddl.a WHERE ts < now - 30m",
        "DROP TABLE ddl.b",
        "ALTER DATABASE ddl KEEP 100d",
        "CREATE VIEW ddl.notes AS SELECT v, note, site FROM ddl.s",
        "CREATE TOPIC ddl AS STABLE ddl.s",
        "CREATE USER reader PASS 'Reader-pass-1'",
        "GRANT READ ON ddl.* TO reader",
    ]
    for node, statement in zip(itertools.cycle(cluster.nodes), statements):
        node.sql(statement)
    for node in cluster.nodes:
        assert node.sql("SELECT * FROM ddl.notes") == [{"v": 1, "note": "kept", "site": "north"}]
        login = ["--host", node.grpc, "--user", "reader", "--password", "Reader-pass-1"]
        assert node.release.run("sql", *login, "-o", "json", "-s", "SELECT v FROM ddl.s") == '{"v":1}\n'
        for statement in ("SHOW CREATE DATABASE ddl", "SHOW CREATE STABLE ddl.s", "SHOW CREATE TABLE ddl.a"):
            # The new release may add columns.
            assert cluster.running(OLD)[0].sql(statement)[0].items() <= node.sql(statement)[0].items()
    for node, statement in zip(cluster.nodes, ["DROP USER reader", "DROP TOPIC ddl", "DROP DATABASE ddl"], strict=True):
        node.sql(statement)


def split(cluster, release):
    """Splits a vgroup of the load that a node of `release` leads."""
    leaders = cluster.spread_leaders("plant")
    vgroup = next(vgroup for vgroup, leader in leaders.items() if leader.release is release)
    note(f"splitting vgroup {vgroup}, which {leaders[vgroup]} leads")
    cluster.sql(f"SPLIT VGROUP {vgroup}")
    assert len(cluster.vgroup_leaders("plant")) == len(leaders) + 1


def move(cluster):
    """Moves a single replica from one release to the other and back, each time with files and a WAL tail."""
    cluster.sql("CREATE DATABASE moved VGROUPS 1")
    cluster.sql("CREATE TABLE moved.t (ts TIMESTAMP, n INT)")
    [(vgroup, home)] = cluster.vgroup_leaders("moved").items()
    away = next(node for node in cluster.nodes if node.release is not home.release)
    for flushed, target in ((1, away), (3, home)):
        note(f"moving vgroup {vgroup} to {target}")
        cluster.sql(f"INSERT INTO moved.t VALUES (now + {flushed}s, {flushed})")
        cluster.sql("FLUSH DATABASE moved")
        cluster.sql(f"INSERT INTO moved.t VALUES (now + {flushed + 1}s, {flushed + 1})")
        cluster.sql(f"REDISTRIBUTE VGROUP {vgroup} DNODE {target.id}")
        assert cluster.vgroup_leaders("moved") == {vgroup: target}
        assert [row["n"] for row in cluster.sql("SELECT n FROM moved.t ORDER BY n")] == list(range(1, flushed + 2))
    cluster.sql("DROP DATABASE moved")


def back_up(load, node):
    """Takes a backup through `node` with its own binary. The old release must restore every acknowledged row."""
    note(f"taking a backup through {node}")
    cluster, rows, name = load.cluster, load.rows(), f"restored{next(NAMES)}"
    destination = cluster.directory / f"{name}-backup"
    node.release.run("backup", destination, "--host", node.grpc)
    restored = Dnode(cluster.directory, cluster.stack, name)
    OLD.run("restore", destination, "--data-dir", restored.data)
    restored.start(OLD)
    assert_stored(restored, rows)
    restored.stop()


def break_link(load, relay_release):
    """Breaks the link between two nodes. All writers must go on through the third, which runs `relay_release`."""
    cluster = load.cluster
    relay = cluster.running(relay_release)[0]
    a, b = cluster.others(relay)
    note(f"breaking the link between {a} and {b}")

    def is_relayed(node, other):
        return next(row["note"] for row in node.sql("SHOW DNODES") if row["id"] == other.id)

    with cluster.network.broken_link(a, b):
        wait_until(f"{relay} relays", lambda: is_relayed(a, b) and is_relayed(b, a))
        load.await_progress()
        rows = load.rows()
        for node in (a, b):
            assert_stored(node, rows)
    wait_until("the link is used again", lambda: not is_relayed(a, b) and not is_relayed(b, a))
    cluster.await_healthy()


def rebuild(cluster, node):
    """Replaces the disk of the only node of its release, so that the other release sends it every replica."""
    assert cluster.running(node.release) == [node]
    cluster.sql("FLUSH DATABASE plant")
    node.stop()
    shutil.rmtree(node.data)
    node.start()
    cluster.await_healthy()
    cluster.check_databases()


def compact(cluster):
    note("flushing and compacting")
    cluster.sql("FLUSH DATABASE plant")
    cluster.sql("COMPACT DATABASE plant")

    def outcome():
        # Only the node that got the statement lists it.
        [run] = cluster.sql("SHOW COMPACTS")
        assert run["status"] not in ("waiting", "running")
        return run["status"]

    assert settled(outcome) == "done"


def other(release):
    return NEW if release is OLD else OLD
