//! Commits, lag, rebalancing and retention during a snapshot.

use client::Code;

use super::{Mirror, ROWS, TABLES, create, lag, split, subscribe, trim, write};
use crate::support::{
    ByHand, POLL_INTERVAL, Server, connect, consumer, next_message, query, read_to_the_end, refusal, wait_for,
};

const SHORT_RETENTION: &str = "VGROUPS 1 WAL_RETENTION_PERIOD 1 WAL_RETENTION_SIZE 1";

#[tokio::test(flavor = "multi_thread")]
async fn a_group_resumes_after_its_last_committed_row() {
    let server = Server::start();
    let connection = connect(&server).await;
    create(&connection, SHORT_RETENTION).await;
    let mut mirror = Mirror::default();
    for messages in [1, 4, 37] {
        let consumer = subscribe(&connection, "g", "t").await;
        mirror.take(&consumer, messages).await;
        assert!(lag(&connection).await > 0);
        consumer.close().await.unwrap();
        assert!(lag(&connection).await > 0);
    }

    let plain = consumer(&connection, "g", &[("auto.offset.reset", "earliest")]);
    plain.subscribe(["t"]).await.unwrap();
    assert_eq!(refusal(&plain).await.code(), Code::SnapshotUnfinished);
    plain.close().await.unwrap();

    let consumer = subscribe(&connection, "g", "t").await;
    mirror.converge(&connection, &consumer).await;
    assert_eq!((mirror.repeats, mirror.gaps), (0, 0));
    consumer.commit_all_sync().await.unwrap();
    consumer.close().await.unwrap();
    assert_eq!(lag(&connection).await, 0);

    // The snapshot is over for good, although no message of the WAL was committed.
    write(&connection, 0, 0..1, 1).await;
    let message = next_message(&subscribe(&connection, "g", "t").await).await;
    assert_eq!((message.is_snapshot(), message.rows_len()), (false, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_of_the_wal_leaves_the_only_copy_of_a_parents_rows() {
    for later_splits in [0, 2] {
        let server = Server::start();
        let connection = connect(&server).await;
        create(&connection, "VGROUPS 1").await;
        split(&connection).await;
        // One message has the whole snapshot of a child, so the other child's stays unread.
        let settings = [("auto.offset.reset", "earliest"), ("experimental.snapshot.enable", "true")];
        let (mut mirror, first) = (Mirror::default(), consumer(&connection, "g", &settings));
        first.subscribe(["t"]).await.unwrap();
        mirror.take(&first, 1).await;
        wait_for("the other child's snapshot", || async { lag(&connection).await > 0 }).await;
        first.close().await.unwrap();
        for _ in 0..later_splits {
            split(&connection).await;
        }

        let plain = consumer(&connection, "g", &settings[..1]);
        plain.subscribe(["t"]).await.unwrap();
        assert_eq!(refusal(&plain).await.code(), Code::SnapshotUnfinished);
        plain.close().await.unwrap();
        mirror.converge(&connection, &subscribe(&connection, "g", "t").await).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_waits_until_the_group_has_caught_up() {
    let server = Server::start();
    let connection = connect(&server).await;
    create(&connection, SHORT_RETENTION).await;
    let (mut mirror, consumer) = (Mirror::default(), subscribe(&connection, "g", "t").await);
    mirror.take(&consumer, 3).await;
    for table in 0..TABLES {
        write(&connection, table, ROWS - 5..ROWS + 5, 1).await;
        write(&connection, table, 0..5, 2).await;
        trim(&connection).await;
    }
    mirror.converge(&connection, &consumer).await;
    assert_eq!((mirror.repeats, mirror.stale, mirror.gaps), (0, 0, 0));

    // Once that is committed, the group is like any other.
    consumer.commit_all_sync().await.unwrap();
    let part = consumer.assignment("t").await.unwrap().remove(0);
    wait_for("retention passes the committed offset", || async {
        trim(&connection).await;
        consumer.assignment("t").await.unwrap()[0].begin >= part.end
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_overtaken_snapshot_reports_the_gap_and_starts_again() {
    let server = Server::start();
    let connection = connect(&server).await;
    create(&connection, SHORT_RETENTION).await;
    let (mut mirror, consumer) = (Mirror::default(), subscribe(&connection, "g", "t").await);
    mirror.take(&consumer, 3).await;
    consumer.close().await.unwrap();
    write(&connection, 0, 0..5, 1).await;
    write(&connection, 1, 0..ROWS, 1).await;
    trim(&connection).await;

    let consumer = subscribe(&connection, "g", "t").await;
    let notice = next_message(&consumer).await;
    assert!(notice.is_snapshot() && notice.skipped().is_some() && notice.rows_len() == 0, "{notice:?}");
    mirror.converge(&connection, &consumer).await;
    assert_eq!((mirror.repeats, mirror.gaps), (25, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_member_takes_over_in_the_middle() {
    let server = Server::start();
    let connection = connect(&server).await;
    create(&connection, "VGROUPS 2 WAL_RETENTION_PERIOD 1 WAL_RETENTION_SIZE 1").await;
    let (mut mirror, first) = (Mirror::default(), subscribe(&connection, "g", "t").await);
    mirror.take(&first, 20).await;
    let second = subscribe(&connection, "g", "t").await;
    while second.membership().vgroups.is_empty() {
        for consumer in [&first, &second] {
            if let Some(message) = consumer.poll(POLL_INTERVAL).await.unwrap() {
                mirror.apply(&message);
            }
        }
    }
    first.close().await.unwrap();
    mirror.converge(&connection, &second).await;
    assert_eq!(mirror.gaps, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_new_group_with_earliest_gets_a_snapshot() {
    let server = Server::start();
    let connection = connect(&server).await;
    create(&connection, "VGROUPS 1").await;
    let latest = consumer(&connection, "late", &[("experimental.snapshot.enable", "true")]);
    latest.subscribe(["t"]).await.unwrap();
    assert!(read_to_the_end(&latest).await.unwrap().is_empty());

    // A snapshot of which nothing was committed does not bind the group.
    let undecided = subscribe(&connection, "g", "t").await;
    assert!(next_message(&undecided).await.is_snapshot());
    undecided.close().await.unwrap();
    let plain = consumer(&connection, "g", &[("auto.offset.reset", "earliest"), ("min.poll.rows", "1")]);
    plain.subscribe(["t"]).await.unwrap();
    assert_eq!(next_message(&plain).await.blocks()[0].table(), Some("c0"));
    plain.commit_all_sync().await.unwrap();
    plain.close().await.unwrap();

    let message = next_message(&subscribe(&connection, "g", "t").await).await;
    assert_eq!((message.is_snapshot(), message.blocks()[0].table()), (false, Some("c1")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_malformed_cursor_is_refused() {
    use proto::v1;

    let server = Server::start();
    let connection = connect(&server).await;
    query(&connection, "CREATE DATABASE d VGROUPS 1").await;
    query(&connection, "CREATE TOPIC t AS DATABASE d").await;
    let mut member = ByHand::log_in(&server, 1, "g").await;
    member.subscribe(&["t"]).await.unwrap();
    let (vgroup, held) = member.assigned(1).await.pop_first().unwrap();
    let (requests, mut stream) = member.consume().await;
    let start = v1::ConsumeStart {
        topic: held.topic,
        vgroup,
        epoch: held.epoch,
        position: Some(1),
        snapshot: vec![1, 99].into(),
        ..Default::default()
    };
    crate::support::send(&requests, v1::consume_request::Action::Start(start)).await;
    let event = stream.message().await.unwrap().unwrap().event;
    let Some(v1::consume_response::Event::Fault(fault)) = event else { panic!("{event:?}") };
    assert!(fault.error.unwrap().message.contains("invalid snapshot cursor"));
}
