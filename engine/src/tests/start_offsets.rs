//! A group that commits single messages keeps its place in its other vgroups.

use std::sync::Arc;
use std::time::Duration;

use client::{Consumer, ConsumerConfig, Message};

use super::consumer::receive;
use super::{Fixture, for_60_tables};

const HANG_DEADLINE: Duration = Duration::from_secs(60);
const POLL_WAIT: Duration = Duration::from_millis(20);
const ONE_ROW: &str = "INSERT INTO a0 USING s TAGS (0) VALUES (1, 7)";

async fn with_topic() -> Fixture {
    let db = Fixture::new().await;
    db.sql("CREATE TOPIC t AS SELECT v FROM s").await;
    db
}

async fn join(db: &Fixture, reset: &str) -> Consumer {
    let mut config = ConsumerConfig::default();
    for (key, value) in [("group.id", "g"), ("auto.offset.reset", reset), ("enable.auto.commit", "false")] {
        config.set(key, value).unwrap();
    }
    let service = Arc::new(db.engine.subscriptions(db.root.clone(), None));
    let consumer = Consumer::with_service(service, config).unwrap();
    consumer.subscribe(["t"]).await.unwrap();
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
async fn nothing_is_stored_without_a_commit_or_without_the_unread_period() {
    let db = with_topic().await;
    db.sql(ONE_ROW).await;
    let consumer = join(&db, "earliest").await;
    drain(&[&consumer], 1).await;
    consumer.close().await.unwrap();
    assert_eq!(offset_count(&db).await, 0);

    db.sql("ALTER DATABASE d WAL_UNREAD_PERIOD 0").await;
    let consumer = join(&db, "earliest").await;
    let messages = drain(&[&consumer], 1).await;
    consumer.commit_sync(&messages[0].1).await.unwrap();
    consumer.close().await.unwrap();
    assert_eq!(offset_count(&db).await, 1);
}
