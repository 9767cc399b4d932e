//! A group keeps its start from its first assignment on, also in the vgroups in which it commits nothing.

use std::sync::Arc;
use std::time::Duration;

use client::{Consumer, ConsumerSettings, Message};

use super::consumer::receive;
use super::{Fixture, for_60_tables};

const HANG_DEADLINE: Duration = Duration::from_mins(1);
const POLL_WAIT: Duration = Duration::from_millis(20);
const ONE_ROW: &str = "INSERT INTO a0 USING s TAGS (0) VALUES (1, 7)";

async fn with_topic() -> Fixture {
    let db = Fixture::new().await;
    db.sql("CREATE TOPIC t AS SELECT v FROM s").await;
    db
}

async fn join(db: &Fixture, reset: &str) -> Consumer {
    join_with(db, reset, "false", &["t"]).await
}

async fn join_with(db: &Fixture, reset: &str, auto_commit: &str, topics: &[&str]) -> Consumer {
    let mut config = ConsumerSettings::default();
    for (key, value) in [("group.id", "g"), ("auto.offset.reset", reset), ("enable.auto.commit", auto_commit)]
    {
        config.set(key, value).unwrap();
    }
    let service = Arc::new(db.engine.subscriptions(db.root.clone(), None));
    let consumer = Consumer::in_process(service, config).unwrap();
    consumer.subscribe(topics.iter().copied()).await.unwrap();
    consumer
}

/// Polls until each member has a vgroup, all three vgroups are read to their end, and `rows` have arrived. Returns the
/// messages, each with its member.
async fn drain(members: &[&Consumer], rows: usize) -> Vec<(usize, Message)> {
    let poll = async {
        let (mut messages, mut received) = (Vec::new(), 0);
        loop {
            let (mut vgroups, mut is_idle) = (0, true);
            for (index, member) in members.iter().enumerate() {
                let before = member.membership().vgroups;
                while let Some(message) = member.poll(POLL_WAIT).await.unwrap() {
                    received += message.rows().count();
                    messages.push((index, message));
                }
                // A vgroup has a position once its reader has answered.
                vgroups += before.iter().filter(|(_, vgroup)| member.position("t", *vgroup).is_ok()).count();
                is_idle &=
                    !before.is_empty() && member.membership().vgroups == before && !member.is_reading();
            }
            if is_idle && vgroups == 3 && received >= rows {
                return messages;
            }
        }
    };
    tokio::time::timeout(HANG_DEADLINE, poll).await.unwrap()
}

async fn offset_count(db: &Fixture) -> usize {
    db.sql("SELECT vgroup_id FROM information_schema.ins_subscriptions WHERE `committed` IS NOT NULL")
        .await
        .len()
}

/// Rows for every vgroup arrive while the group has no member.
async fn misses_nothing_while_away(db: &Fixture) {
    db.sql(&for_60_tables("INSERT INTO", "a# USING s TAGS (#) VALUES (2, #) ")).await;
    assert_eq!(receive(&join(db, "latest").await, 60).await, Vec::from_iter(0..60));
}

#[tokio::test]
async fn the_first_commit_keeps_the_place_in_quiet_vgroups() {
    let db = with_topic().await;
    let consumer = join(&db, "latest").await;
    drain(&[&consumer], 0).await;
    db.sql(ONE_ROW).await;
    let messages = drain(&[&consumer], 1).await;
    assert_eq!(offset_count(&db).await, 0);
    consumer.commit_sync(&messages[0].1).await.unwrap();
    assert_eq!(offset_count(&db).await, 3);
    consumer.close().await.unwrap();
    misses_nothing_while_away(&db).await;
}

#[tokio::test]
async fn uncommitted_messages_of_other_vgroups_come_again() {
    let db = with_topic().await;
    db.sql(&for_60_tables("INSERT INTO", "a# USING s TAGS (#) VALUES (1, #) ")).await;
    let consumer = join(&db, "earliest").await;
    let messages = drain(&[&consumer], 60).await;
    consumer.commit_sync(&messages[0].1).await.unwrap();
    consumer.close().await.unwrap();

    let rows = messages[1..].iter().flat_map(|(_, message)| message.rows());
    let mut rest = Vec::from_iter(rows.map(|row| row.get::<i32>(0).unwrap()));
    rest.sort_unstable();
    assert!(!rest.is_empty());
    assert_eq!(receive(&join(&db, "latest").await, rest.len()).await, rest);
}

#[tokio::test]
async fn a_member_without_messages_keeps_its_place_once_another_has_committed() {
    let db = with_topic().await;
    let (first, second) = (join(&db, "latest").await, join(&db, "latest").await);
    let members = [&first, &second];
    drain(&members, 0).await;
    db.sql(ONE_ROW).await;
    let (busy, message) = drain(&members, 1).await.remove(0);
    members[busy].commit_sync(&message).await.unwrap();
    members[1 - busy].close().await.unwrap();
    members[busy].close().await.unwrap();
    assert_eq!(offset_count(&db).await, 3);
    misses_nothing_while_away(&db).await;
}

#[tokio::test]
async fn latest_begins_at_the_assignment() {
    let db = with_topic().await;
    db.sql(ONE_ROW).await;
    let consumer = join(&db, "latest").await;
    db.sql(&for_60_tables("INSERT INTO", "a# USING s TAGS (#) VALUES (2, #) ")).await;
    assert_eq!(receive(&consumer, 60).await, Vec::from_iter(0..60));
}

#[tokio::test]
async fn a_start_survives_a_lost_member_and_yields_to_earliest() {
    let db = with_topic().await;
    db.sql("INSERT INTO old USING s TAGS (0) VALUES (1, -1)").await;
    join(&db, "latest").await.abandon().await.unwrap();
    db.sql(ONE_ROW).await;
    for (reset, expected) in [("latest", vec![7]), ("earliest", vec![-1, 7])] {
        let consumer = join(&db, reset).await;
        assert_eq!(receive(&consumer, expected.len()).await, expected);
        consumer.abandon().await.unwrap();
    }
    assert_eq!(offset_count(&db).await, 0);
}

#[tokio::test]
async fn an_orderly_close_without_any_commit_leaves_nothing_behind() {
    let db = with_topic().await;
    for reset in ["earliest", "latest"] {
        let consumer = join(&db, reset).await;
        drain(&[&consumer], 0).await;
        consumer.close().await.unwrap();
    }
    db.sql("INSERT INTO old USING s TAGS (0) VALUES (1, -1)").await;
    assert_eq!(offset_count(&db).await, 0);
    let consumer = join(&db, "latest").await;
    db.sql(ONE_ROW).await;
    assert_eq!(drain(&[&consumer], 1).await.len(), 1);
}

#[tokio::test]
async fn with_auto_commit_the_start_is_the_offset_before_any_poll() {
    let db = with_topic().await;
    join_with(&db, "latest", "true", &["t"]).await.abandon().await.unwrap();
    assert_eq!(offset_count(&db).await, 3);
    misses_nothing_while_away(&db).await;
}

#[tokio::test]
async fn a_commit_in_one_topic_keeps_the_place_in_another_with_or_without_the_unread_period() {
    let db = with_topic().await;
    db.sql("ALTER DATABASE d WAL_UNREAD_PERIOD 0").await;
    db.sql("CREATE TOPIC quiet AS SELECT v FROM s WHERE v < 0").await;
    let consumer = join(&db, "latest").await;
    db.sql(ONE_ROW).await;
    consumer.commit_sync(&drain(&[&consumer], 1).await[0].1).await.unwrap();
    consumer.close().await.unwrap();

    let consumer = join_with(&db, "latest", "false", &["t", "quiet"]).await;
    let stored = async {
        while offset_count(&db).await < 6 {
            assert!(consumer.poll(POLL_WAIT).await.unwrap().is_none());
        }
    };
    tokio::time::timeout(HANG_DEADLINE, stored).await.unwrap();
}
