"""Runs FINALIZE UPGRADE so that it succeeds, is refused, or is interrupted."""

from contextlib import suppress
from threading import Event, Lock

import pytest

from cluster import settled
from nodes import NEW, OLD, UNAVAILABLE, SqlError
from waiting import note, wait_until

STATEMENT = "FINALIZE UPGRADE"
DNODE_OFFLINE, NOT_FINALIZED = 0x0408, 0x6F35


def finalize(cluster, release=NEW):
    """All nodes must run `release`."""
    note("finalizing")
    cluster.sql(STATEMENT)
    assert cluster.formats() == [release.level] * len(cluster.nodes)
    cluster.await_level(release.level)
    for node in cluster.nodes:
        node.sql(STATEMENT)


def assert_refused(cluster, code, obstacle):
    """Through every running node of the new release. The error must name `obstacle`."""
    for node in cluster.running(OLD):
        # It succeeds if the mnode's leader is old too, but must change nothing.
        with suppress(SqlError):
            node.sql(STATEMENT)
    for node in cluster.running(NEW):
        if node.is_up:
            with pytest.raises(SqlError) as refusal:
                node.sql(STATEMENT)
            assert refusal.value.code == code and obstacle in refusal.value.text
    assert cluster.formats() == [OLD.level] * len(cluster.nodes)
    cluster.await_level(OLD.level)


def assert_releases_are_shown(cluster):
    dnodes = {node.id: node.release.version() for node in cluster.nodes}
    executor = cluster.executor.release.version()

    def check():
        for node in cluster.nodes:
            assert {row["id"]: row["release"] for row in node.sql("SHOW DNODES")} == dnodes
            shown = {row["service_id"]: row["release"] for row in node.sql("SHOW EXECUTORS")}
            assert shown.get(cluster.executor.name) == executor

    settled(check)


def assert_durability(cluster, level, period_ms):
    """Of the load's database, which the old release has created with its defaults."""
    query = "SELECT `wal_level`, `wal_fsync_period` FROM information_schema.ins_databases WHERE name = 'plant'"

    def check():
        for node in cluster.nodes:
            assert node.sql(query) == [{"wal_level": level, "wal_fsync_period": period_ms}]

    settled(check)


def one_format_raised(cluster, leader):
    return NEW.level in cluster.formats()


def all_formats_raised(cluster, leader):
    return OLD.level not in cluster.formats()


def level_logged(cluster, leader):
    # The first node has logged the same for the old level.
    return all_formats_raised(cluster, leader) and f"cluster level raised level={NEW.level}" in leader.log.read_text()


# They read only files. A request could wait for a peer, whose proxy waits for the step.
STEPS = [one_format_raised, all_formats_raised, level_logged]


def interrupt(cluster, receiver, victim, step):
    """Kills `victim` at `step`. The proxies check for it before they forward anything, so it cannot be missed."""
    leader, killed, killing = cluster.mnode_leader(), Event(), Lock()

    def kill_at_step():
        with killing:
            if not killed.is_set() and step(cluster, leader):
                victim.kill()
                note(f"killed {victim} at the formats {cluster.formats()}")
                killed.set()

    cluster.network.before_forwarding = kill_at_step
    # Either outcome is right.
    with suppress(*UNAVAILABLE):
        receiver.sql(STATEMENT)
    wait_until(f"the step {step.__name__} is reached", killed.is_set)
    # The level must never be ahead of a directory, or the old release could open one that has new records.
    levels = [settled(lambda n=node: n.sql("SHOW CLUSTER")[0]["level"]) for node in cluster.others(victim)]
    assert max(levels) <= min(cluster.formats())
