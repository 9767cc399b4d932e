//! The SDK's consumer, connected to the engine in process.

use std::sync::Arc;
use std::time::Duration;

use client::{Consumer, ConsumerSettings};
use model::Code;

use super::{Fixture, PASSWORD, for_60_tables, log_in};
use crate::Session;

const HANG_DEADLINE: Duration = Duration::from_mins(2);

pub(super) fn consumer(db: &Fixture, session: &Session) -> Consumer {
    let mut config = ConsumerSettings::default();
    for (key, value) in
        [("group.id", "g"), ("auto.offset.reset", "earliest"), ("enable.auto.commit", "false")]
    {
        config.set(key, value).unwrap();
    }
    Consumer::in_process(Arc::new(db.engine.subscriptions(session.clone(), None)), config).unwrap()
}

pub(super) async fn receive(consumer: &Consumer, rows: usize) -> Vec<i32> {
    let mut values = Vec::new();
    while values.len() < rows {
        let message = consumer.poll(HANG_DEADLINE).await.unwrap().unwrap();
        values.extend(message.rows().map(|row| row.get::<i32>(0).unwrap()));
    }
    values.sort_unstable();
    values
}

#[tokio::test]
async fn the_next_member_resumes_at_the_committed_offsets() {
    let db = Fixture::new().await;
    db.sql("CREATE TOPIC t AS SELECT v FROM s").await;
    db.sql(&for_60_tables("INSERT INTO", "a# USING s TAGS (#) VALUES (1, #) ")).await;
    let first = consumer(&db, &db.root);
    first.subscribe(["t"]).await.unwrap();
    assert_eq!(receive(&first, 60).await, Vec::from_iter(0..60));
    first.commit_all_sync().await.unwrap();

    // Delivered but not committed, so the next member gets these rows again.
    db.sql(&for_60_tables("INSERT INTO", "a# VALUES (2, -1) ")).await;
    assert_eq!(receive(&first, 60).await, [-1; 60]);
    first.close().await.unwrap();
    let second = consumer(&db, &db.root);
    second.subscribe(["t"]).await.unwrap();
    assert_eq!(receive(&second, 60).await, [-1; 60]);
}

#[tokio::test]
async fn a_consumer_needs_the_privilege_and_ends_with_its_session() {
    let db = Fixture::new().await;
    db.sql("CREATE TOPIC t AS SELECT v FROM s").await;
    let consumer = consumer(&db, &log_in(&db.engine, "u", PASSWORD).await);
    assert_eq!(consumer.subscribe(["t"]).await.unwrap_err().code(), Code::NoPrivilege);

    db.sql("GRANT SUBSCRIBE ON t TO u").await;
    consumer.subscribe(["t"]).await.unwrap();
    db.sql("INSERT INTO a USING s TAGS (1) VALUES (1, 7)").await;
    assert_eq!(receive(&consumer, 1).await, [7]);

    db.sql("ALTER USER u PASS 'Another_123'").await;
    assert_eq!(consumer.commit_all_sync().await.unwrap_err().code(), Code::AuthFailure);
    assert!(consumer.poll(HANG_DEADLINE).await.is_err());
}
