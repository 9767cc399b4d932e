"""The acceptance cases of a rolling upgrade. Each starts with three nodes and an executor of the old release."""

import pytest

import features
import finalization
import operations
import sql_suite
from finalization import DNODE_OFFLINE, NOT_FINALIZED, assert_refused
from load import Load
from nodes import NEW, OLD
from waiting import note, wait_until


@pytest.mark.parametrize("leader_first", [True, False], ids=["leader_first", "leader_last"])
def test_case_1_clients_of_other_nodes_see_no_error(cluster, load, leader_first):
    while old := cluster.running(OLD):
        leader = cluster.mnode_leader()
        preferred = [node for node in old if (node is leader) == leader_first]
        node = (preferred or old)[0]
        node.stop()
        load.await_progress()
        node.start(NEW)
        cluster.await_healthy()
        load.await_progress()
    cluster.restart(cluster.executor, NEW)
    load.verify()
    assert not load.errors


@pytest.mark.proxies
@pytest.mark.parametrize("new_nodes", [1, 2], ids=["one_new", "two_new"])
def test_case_2_a_mixed_cluster_does_everything(cluster, load, new_nodes):
    for node in cluster.nodes[:new_nodes]:
        cluster.restart(node, NEW)
    majority = OLD if new_nodes == 1 else NEW
    [single] = cluster.running(operations.other(majority))
    for release in (OLD, NEW):
        cluster.elect_mnode_leader(release)
        operations.run_ddl(cluster)
        operations.split(cluster, operations.other(release))
        operations.move(cluster)
        cluster.spread_leaders("plant")
        operations.back_up(load, cluster.running(release)[0])
        operations.break_link(load, release)
    operations.rebuild(cluster, single)
    load.verify()
    sql_suite.compare_merged(cluster)
    sql_suite.compare_captured(cluster, single)
    assert cluster.formats() == [OLD.level] * 3


def test_case_3_the_cluster_can_go_back(cluster, load):
    cluster.upgrade()
    # Two files in each vgroup, so that the compaction has something to merge.
    cluster.sql("FLUSH DATABASE plant")
    load.await_progress()
    operations.compact(cluster)
    operations.back_up(load, cluster.nodes[0])
    cluster.executor.kill()
    cluster.executor.start(OLD)
    for node in cluster.nodes:
        load.await_progress()
        node.kill()
        assert node.format() == OLD.level
        OLD.run("verify", node.data)
        node.start(OLD)
        cluster.await_healthy()
    load.verify()


def test_case_4_features_work_before_and_after_finalization(cluster, load):
    cluster.restart(cluster.nodes[0], NEW)
    for release in (OLD, NEW):
        cluster.elect_mnode_leader(release)
        features.check_all(cluster, cluster.running(operations.other(release))[0])
    for server in [*cluster.running(OLD), cluster.executor]:
        cluster.restart(server, NEW)
    finalization.finalize(cluster)
    features.check_all(cluster, cluster.nodes[0])
    load.verify()


def test_case_5_an_old_or_offline_node_prevents_finalization(cluster, load):
    for node in cluster.nodes[:2]:
        cluster.restart(node, NEW)
    last = cluster.nodes[2]
    finalization.assert_releases_are_shown(cluster)
    for release in (OLD, NEW):
        cluster.elect_mnode_leader(release)
        assert_refused(cluster, NOT_FINALIZED, f"dnode {last.id} at {last.endpoint}")

    cluster.restart(last, NEW)
    finalization.assert_releases_are_shown(cluster)
    assert_refused(cluster, NOT_FINALIZED, cluster.executor.name)

    cluster.restart(cluster.executor, NEW)
    finalization.assert_releases_are_shown(cluster)
    last.kill()
    cluster.mnode_leader()
    assert_refused(cluster, DNODE_OFFLINE, f"dnode {last.id} at {last.endpoint}")
    # Nothing has changed, so the way back is still open.
    last.start(OLD)
    cluster.await_healthy()
    cluster.restart(last, NEW)
    finalization.finalize(cluster)
    load.verify()


@pytest.mark.proxies
@pytest.mark.parametrize("role", ["leader", "receiver", "bystander"])
@pytest.mark.parametrize("step", finalization.STEPS, ids=lambda step: step.__name__)
def test_case_5_a_repetition_completes_it_after_a_kill(cluster, step, role):
    """Each run needs its own cluster, so the load is small. The receiver is the node that gets the statement."""
    with Load(cluster, writers=["rest"], readers=[]) as load:
        cluster.upgrade()
        leader = cluster.mnode_leader()
        receiver, bystander = cluster.others(leader)
        victim = {"leader": leader, "receiver": receiver, "bystander": bystander}[role]
        finalization.interrupt(cluster, receiver, victim, step)
        victim.start()
        cluster.await_healthy()
        finalization.finalize(cluster)
        load.verify()


def test_case_6_the_old_release_cannot_return(cluster, load):
    cluster.upgrade()
    finalization.assert_durability(cluster, level=1, period_ms=3000)
    finalization.finalize(cluster)
    finalization.assert_durability(cluster, level=2, period_ms=0)
    assert "ALTER DATABASE `plant` WAL_LEVEL 1" in "".join(node.log.read_text() for node in cluster.nodes)
    load.await_progress()
    assert not load.errors

    executor = cluster.new_executor("old-executor")
    executor.spawn(OLD)
    assert "0x6f30" in cluster.new_node("old-joiner").refusal(OLD)
    wait_until(f"{executor} is refused", lambda: "0x6f30" in executor.log.read_text())
    assert not executor.is_ready()
    executor.kill()
    assert len(cluster.sql("SHOW DNODES")) == len(cluster.nodes)

    for node in cluster.nodes:
        node.stop()
        note(f"trying the old binary on {node.data}")
        files = node.files()
        assert "0x6f02" in node.refusal(OLD)
        verified = OLD.attempt("verify", node.data)
        assert verified.returncode == 1 and "0x6f02" in verified.stdout
        assert node.files() == files
        node.start(NEW)
        cluster.await_healthy()
    cluster.await_level(NEW.level)
    load.verify()
