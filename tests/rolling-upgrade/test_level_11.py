"""The two ways to the new release for a cluster of 0.5.0 that has not finalized its upgrade from 0.4.0."""

import json
import time

import pytest

from finalization import NOT_FINALIZED, finalize
from nodes import NEW, OLD, SqlError
from waiting import wait_until

pytestmark = pytest.mark.level_11

ROWS = 20
START_MS = time.time_ns() // 1_000_000
NEEDS_LEVEL_12 = "GRANT READ ON kept.s WITH k = 1 TO PUBLIC"


def insert(cluster, numbers):
    values = " ".join(f"({START_MS + n}, {n})" for n in numbers)
    cluster.sql(f"INSERT INTO kept.t USING kept.s TAGS (1) VALUES {values}")


def consume(node, *options):
    output = OLD.run("subscribe", "kept", "--host", node.grpc, "--group", "reader", *options)
    return [json.loads(line)["row"]["n"] for line in output.splitlines()]


@pytest.fixture(autouse=True)
def stored(cluster):
    """Rows in a file and rows only in the WAL. A group has committed the first one."""
    assert_level(cluster, 11)
    cluster.sql("CREATE DATABASE kept VGROUPS 1 REPLICA 3")
    cluster.sql("CREATE STABLE kept.s (ts TIMESTAMP, n INT) TAGS (k INT)")
    cluster.sql("CREATE TOPIC kept AS SELECT n FROM kept.s")
    insert(cluster, [0])
    assert consume(cluster.nodes[0], "--from", "earliest", "--commit", "end", "--limit", 1) == [0]
    insert(cluster, range(1, ROWS // 2))
    cluster.sql("FLUSH DATABASE kept")
    insert(cluster, range(ROWS // 2, ROWS))
    cluster.await_healthy()


def assert_level(cluster, level):
    cluster.await_level(level)
    assert cluster.formats() == [level] * len(cluster.nodes)


def assert_intact(cluster):
    for node in cluster.nodes:
        assert [row["n"] for row in node.sql("SELECT n FROM kept.s ORDER BY ts")] == list(range(ROWS))
    unread = consume(cluster.nodes[0], "--from", "none", "--commit", "never", "--limit", ROWS - 1)
    assert unread == list(range(1, ROWS))
    cluster.check_databases()


def assert_new_release_is_refused(node):
    log = node.refusal(NEW)
    for text in ("0x6f30", "below level 12", "release 0.5.0 on every node and FINALIZE UPGRADE", "stop all nodes"):
        assert text in log


def test_case_7_a_running_cluster_must_finalize_with_the_old_release(cluster):
    node = cluster.nodes[2]
    node.stop()
    files = node.files()
    assert_new_release_is_refused(node)
    assert node.files() == files
    node.start(OLD)
    cluster.await_healthy()
    assert_new_release_is_refused(cluster.new_node("new-joiner"))
    assert len(cluster.sql("SHOW DNODES")) == len(cluster.nodes)
    assert_level(cluster, 11)

    finalize(cluster, OLD)
    cluster.upgrade()
    assert_level(cluster, OLD.level)
    finalize(cluster)
    assert_intact(cluster)


def test_case_7_a_stopped_cluster_comes_back_at_level_12(cluster):
    with pytest.raises(SqlError) as refusal:
        cluster.sql(NEEDS_LEVEL_12)
    assert refusal.value.code == NOT_FINALIZED

    first, killed, last = cluster.nodes
    cluster.executor.stop()
    killed.kill()
    first.stop()
    last.stop()
    for node in cluster.nodes:
        node.start(NEW)
    cluster.await_healthy()
    cluster.executor.start(NEW)
    assert_level(cluster, OLD.level)
    assert_intact(cluster)
    cluster.sql(NEEDS_LEVEL_12)

    cluster.restart(killed, OLD)
    assert_level(cluster, OLD.level)
    assert "`k` = 1" in str(killed.sql("SELECT * FROM information_schema.ins_user_privileges"))
    cluster.restart(killed, NEW)
    finalize(cluster)
    assert_intact(cluster)


def test_case_7_a_new_node_stops_when_old_nodes_start_after_it(cluster):
    cluster.executor.stop()
    for node in cluster.nodes:
        node.stop()
    early, *others = cluster.nodes
    early.start(NEW)
    for node in others:
        node.start(OLD)
    wait_until(f"{early} exits", lambda: early.process.poll() is not None)
    assert early.process.returncode == 1 and "the cluster runs below level 12" in early.log.read_text()
    early.start(OLD)
    cluster.await_healthy()
    assert_intact(cluster)
