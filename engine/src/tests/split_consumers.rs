//! Consumers across SPLIT VGROUP.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use client::{Code, Consumer, ConsumerSettings};

use super::{Fixture, for_60_tables};

const HANG_DEADLINE: Duration = Duration::from_mins(1);
const TABLES: usize = 60;

async fn with_topic() -> Fixture {
    let db = Fixture::new().await;
    db.sql("CREATE TOPIC t AS SELECT k, v FROM s").await;
    db
}

async fn join(db: &Fixture, reset: &str, auto_commit: bool) -> Consumer {
    join_group(db, "g", reset, auto_commit).await
}

async fn join_group(db: &Fixture, group: &str, reset: &str, auto_commit: bool) -> Consumer {
    let mut config = ConsumerSettings::default();
    for (key, value) in [
        ("group.id", group),
        ("auto.offset.reset", reset),
        ("enable.auto.commit", &auto_commit.to_string()),
        ("auto.commit.interval.ms", "1"),
        ("min.poll.rows", "1"),
    ] {
        config.set(key, value).unwrap();
    }
    let service = Arc::new(db.engine.subscriptions(db.root.clone(), None));
    let consumer = Consumer::in_process(service, config).unwrap();
    consumer.subscribe(["t"]).await.unwrap();
    consumer
}

/// Writes each round's number to every table.
async fn write(db: &Fixture, rounds: std::ops::Range<i32>) {
    for round in rounds {
        let item = format!("a# USING s TAGS (#) VALUES ({}, {round}) ", round + 1);
        db.sql(&for_60_tables("INSERT INTO", &item)).await;
    }
}

/// Asserts that every table delivers exactly `rounds`, in order.
async fn expect(consumer: &Consumer, rounds: std::ops::Range<i32>) {
    let mut next = BTreeMap::new();
    let mut left = TABLES * rounds.len();
    while left > 0 {
        let message = consumer.poll(HANG_DEADLINE).await.unwrap().expect("rows are missing");
        assert!(message.skipped().is_none(), "vgroup {} reports a gap", message.vgroup());
        for row in message.rows() {
            let (table, round) = (row.get::<i32>(0).unwrap(), row.get::<i32>(1).unwrap());
            let expected = next.entry(table).or_insert(rounds.start);
            assert_eq!(round, *expected, "table {table} in vgroup {}", message.vgroup());
            *expected += 1;
            left -= 1;
        }
    }
}

fn vgroups(consumer: &Consumer) -> BTreeSet<u32> {
    consumer.membership().vgroups.iter().map(|(_, vgroup)| *vgroup).collect()
}

/// Polls, so that automatic commits are sent, until the consumer has exactly `expected`.
async fn await_vgroups(consumer: &Consumer, expected: &[u32]) {
    let poll = async {
        while !vgroups(consumer).iter().eq(expected) {
            assert!(consumer.poll(Duration::from_millis(20)).await.unwrap().is_none());
        }
    };
    assert!(tokio::time::timeout(HANG_DEADLINE, poll).await.is_ok(), "{:?}", vgroups(consumer));
}

#[tokio::test]
async fn a_backlog_stays_in_order_across_repeated_splits_without_commits() {
    let db = with_topic().await;
    write(&db, 0..20).await;
    db.sql("SPLIT VGROUP 2").await;
    write(&db, 20..30).await;
    db.sql("SPLIT VGROUP 5").await;
    write(&db, 30..32).await;

    // Nothing is committed, so the second member reads the same again.
    for _ in 0..2 {
        let consumer = join(&db, "earliest", false).await;
        expect(&consumer, 0..32).await;
        assert!(vgroups(&consumer).iter().eq(&[2, 3, 4, 5, 6, 7, 8]));
        consumer.close().await.unwrap();
    }
}

#[tokio::test]
async fn a_latest_group_that_was_away_misses_nothing_in_the_children() {
    let db = with_topic().await;
    write(&db, 0..2).await;
    let first = join(&db, "earliest", false).await;
    expect(&first, 0..2).await;
    first.commit_all_sync().await.unwrap();
    first.close().await.unwrap();

    write(&db, 2..12).await;
    db.sql("SPLIT VGROUP 3").await;
    write(&db, 12..14).await;
    let second = join(&db, "latest", false).await;
    expect(&second, 2..14).await;
    assert!(vgroups(&second).contains(&3), "the backlog is not committed yet");
    second.commit_all_sync().await.unwrap();
    await_vgroups(&second, &[2, 4, 5, 6]).await;
}

#[tokio::test]
async fn the_lag_of_an_idle_group_includes_the_children_of_splits() {
    let db = with_topic().await;
    write(&db, 0..1).await;
    let consumer = join(&db, "earliest", false).await;
    expect(&consumer, 0..1).await;
    consumer.commit_all_sync().await.unwrap();
    consumer.close().await.unwrap();

    for (round, parent) in [(1, 2), (2, 5)] {
        db.sql(&format!("SPLIT VGROUP {parent}")).await;
        write(&db, round..round + 1).await;
        let lag = db.sql("SELECT SUM(lag_rows) FROM information_schema.ins_subscriptions").await;
        assert_eq!(lag, [(60 * round).to_string()]);
    }
}

#[tokio::test]
async fn a_running_consumer_follows_a_split() {
    let db = with_topic().await;
    let consumer = join(&db, "earliest", true).await;
    let writes = async {
        write(&db, 0..10).await;
        db.sql("SPLIT VGROUP 4").await;
        write(&db, 10..20).await;
    };
    tokio::join!(Box::pin(writes), expect(&consumer, 0..20));
    await_vgroups(&consumer, &[2, 3, 5, 6]).await;
    write(&db, 20..21).await;
    expect(&consumer, 20..21).await;
}

#[tokio::test]
async fn a_group_without_commits_keeps_the_parent_that_its_member_has_skipped() {
    let db = with_topic().await;
    write(&db, 0..3).await;
    db.sql("SPLIT VGROUP 2").await;
    write(&db, 3..5).await;
    let skipping = join(&db, "latest", false).await;
    assert!(skipping.poll(Duration::from_millis(20)).await.unwrap().is_none());

    // The mnode asks about the parents of all groups at once.
    let other = join_group(&db, "other", "earliest", true).await;
    expect(&other, 0..5).await;
    await_vgroups(&other, &[3, 4, 5, 6]).await;
    assert!(vgroups(&skipping).contains(&2));

    skipping.close().await.unwrap();
    expect(&join(&db, "earliest", false).await, 0..5).await;
}

/// Joins with `earliest`, waits for the vgroups `assigned`, and leaves all but `read` paused.
async fn join_paused(db: &Fixture, is_snapshot: bool, assigned: &[u32], read: &[u32]) -> Consumer {
    let mut config = ConsumerSettings::default();
    for (key, value) in [
        ("group.id", "g"),
        ("auto.offset.reset", "earliest"),
        ("enable.auto.commit", "false"),
        ("experimental.snapshot.enable", &is_snapshot.to_string()),
    ] {
        config.set(key, value).unwrap();
    }
    let service = Arc::new(db.engine.subscriptions(db.root.clone(), None));
    let consumer = Consumer::in_process(service, config).unwrap();
    consumer.pause_new_vgroups(true);
    consumer.subscribe(["t"]).await.unwrap();
    await_vgroups(&consumer, assigned).await;
    for &vgroup in read {
        consumer.resume("t", vgroup).unwrap();
    }
    consumer
}

#[tokio::test]
async fn a_paused_child_begins_its_snapshot_before_its_sibling_can_commit() {
    let db = with_topic().await;
    write(&db, 0..3).await;
    db.sql("SPLIT VGROUP 2").await;
    let first = join_paused(&db, true, &[2, 3, 4, 5, 6], &[2, 5]).await;
    let message = first.poll(HANG_DEADLINE).await.unwrap().expect("a snapshot");
    first.commit_sync(&message).await.unwrap();
    first.close().await.unwrap();

    let plain = join_paused(&db, false, &[3, 4, 5, 6], &[6]).await;
    let refusal = plain.poll(HANG_DEADLINE).await.expect_err("only the snapshot has the parent's rows");
    assert_eq!(refusal.code(), Code::SnapshotUnfinished);
    plain.close().await.unwrap();

    let last = join_paused(&db, true, &[3, 4, 5, 6], &[6]).await;
    assert!(last.poll(HANG_DEADLINE).await.unwrap().expect("a snapshot").is_snapshot());
}

#[tokio::test]
async fn a_reader_of_the_wal_that_commits_nothing_leaves_the_snapshot_of_a_child_possible() {
    let db = with_topic().await;
    write(&db, 0..3).await;
    db.sql("SPLIT VGROUP 2").await;
    write(&db, 3..4).await;
    for is_snapshot in [true, false, true] {
        let consumer = join_paused(&db, is_snapshot, &[2, 3, 4, 5, 6], &[2, 5]).await;
        let message = loop {
            let message = consumer.poll(HANG_DEADLINE).await.unwrap().expect("rows of the child");
            if message.vgroup() == 5 {
                break message;
            }
        };
        assert_eq!(message.is_snapshot(), is_snapshot);
        consumer.close().await.unwrap();
    }
}

#[tokio::test]
async fn a_commit_in_the_wal_of_a_child_leaves_the_rows_of_the_parent_to_the_next_consumer() {
    for (is_skipped, has_reconnected) in [(false, false), (true, false), (true, true)] {
        let db = with_topic().await;
        db.sql("ALTER DATABASE d WAL_UNREAD_PERIOD 0").await;
        write(&db, 0..1).await;
        db.sql("SPLIT VGROUP 2").await;
        write(&db, 1..2).await;
        if is_skipped {
            let skipping = join_paused(&db, true, &[2, 3, 4, 5, 6], &[2, 5]).await;
            assert!(skipping.poll(HANG_DEADLINE).await.unwrap().expect("a snapshot").is_snapshot());
            skipping.close().await.unwrap();
        }
        let plain = join_paused(&db, false, &[2, 3, 4, 5, 6], &[2, 5]).await;
        loop {
            let message = plain.poll(HANG_DEADLINE).await.unwrap().expect("rows of the child");
            if message.vgroup() == 5 {
                assert!(
                    db.engine.streams.is_without_skip(model::VgroupId(5)),
                    "the commit would ask the parent"
                );
                if has_reconnected {
                    db.engine.streams.forget_skips();
                }
                plain.commit_sync(&message).await.unwrap();
                break;
            }
        }
        plain.close().await.unwrap();

        let last = join_paused(&db, true, &[2, 3, 4, 5, 6], &[2]).await;
        assert_eq!(last.poll(HANG_DEADLINE).await.unwrap().expect("rows of the parent").vgroup(), 2);
    }
}
