//! Replay: the gaps between the original writes come back, on a clock that the test moves.

use std::time::Duration;

use client::{Code, ConsumerSettings};

use super::{all, column, prepared, run};
use crate::support::{Sentinel, Server, consumer, next_message, query};

const MINUTE: Duration = Duration::from_mins(1);

/// The gaps are minutes long, so only the test can move the clock that far.
// Subscription scenarios: 72
#[tokio::test(flavor = "multi_thread")]
async fn writes_come_back_with_their_gaps() {
    let server = Server::start_on_held_clock();
    let connection = prepared(&server, "VGROUPS 1").await;
    // Checks of consumers do not matter here: none is due in these minutes.
    query(&connection, "ALTER ALL DNODES 'mqRebalanceInterval' '10000'").await;
    query(&connection, "CREATE TOPIC t AS SELECT ts, c1 FROM d.st WHERE c1 >= 0").await;
    query(&connection, "CREATE TABLE d.w USING d.st TAGS (1, 'w')").await;
    for (v, minutes) in [(0, 0), (1, 5), (-1, 1), (2, 2)] {
        server.advance(minutes * MINUTE);
        query(&connection, &format!("INSERT INTO d.w VALUES ({}, {v}, 'x')", super::START_MS + v)).await;
    }
    let consumer =
        consumer(&connection, "g", &[("enable.replay", "true"), ("auto.offset.reset", "earliest")]);
    let sentinel = Sentinel::create(&connection, "g").await;
    consumer.subscribe(["t", &sentinel.topic]).await.expect("subscribe");
    let mut messages = vec![next_message(&consumer).await];
    for minutes in [5, 3] {
        sentinel.assert_is_next(&consumer).await;
        server.advance((minutes - 1) * MINUTE);
        sentinel.assert_is_next(&consumer).await;
        server.advance(MINUTE);
        messages.push(next_message(&consumer).await);
    }
    assert_eq!(column::<i64>(&messages, "c1"), [0, 1, 2], "one write a message, whatever min.poll.rows says");
    let gaps = messages.windows(2).map(|pair| pair[1].written_ns() - pair[0].written_ns());
    let minutes: Vec<_> = gaps.map(|gap| gap as u128 / MINUTE.as_nanos()).collect();
    assert_eq!(minutes, [5, 3]);
    consumer.close().await.expect("close");
}

/// The consumer has credit for one message, and more vgroups than that.
#[tokio::test(flavor = "multi_thread")]
async fn a_super_table_in_two_vgroups_comes_back_in_write_order() {
    let server = Server::start();
    let connection = prepared(&server, "").await;
    query(&connection, "CREATE TOPIC t AS SELECT ts, c1 FROM d.st").await;
    for (v, slot) in (0_i64..).zip([1, 1, 0, 1, 0, 0, 0, 1]) {
        let mut tables = (0..).map(|n| format!("w{n}"));
        let table = tables.find(|name| model::vgroup_slot(name, 2) == Some(slot)).expect("a table");
        let row = format!("({}, {v}, 'x')", super::START_MS + v);
        query(&connection, &format!("INSERT INTO d.{table} USING d.st TAGS (1, 'w') VALUES {row}")).await;
    }
    let mut config = ConsumerSettings::new("g").with("auto.offset.reset", "earliest").expect("a policy");
    (config.enable_replay, config.messages_ahead) = (true, 1);
    let consumer = connection.consumer_with(config).expect("a consumer");
    consumer.set_replay_speed(1_000_000.0).expect("a speed");
    consumer.subscribe(["t"]).await.expect("subscribe");
    let messages = all(&consumer).await;
    assert_eq!(column::<i64>(&messages, "c1"), [0, 1, 2, 3, 4, 5, 6, 7]);
    assert_ne!(messages[1].vgroup(), messages[2].vgroup());
    consumer.close().await.expect("close");
}

// Subscription scenarios: 73
#[tokio::test(flavor = "multi_thread")]
async fn what_cannot_be_replayed_is_refused() {
    let server = Server::start();
    let connection = prepared(&server, "VGROUPS 2").await;
    run(
        &connection,
        &[
            "CREATE TOPIC whole AS DATABASE d",
            "CREATE TOPIC of_stable AS STABLE d.st",
            "CREATE TOPIC of_child AS SELECT ts, c1 FROM d.c",
        ],
    )
    .await;
    let consumer = consumer(&connection, "g", &[("enable.replay", "true")]);
    for topic in ["whole", "of_stable"] {
        assert_eq!(consumer.subscribe([topic]).await.expect_err(topic).code(), Code::ReplayKind);
    }
    consumer.subscribe(["of_child"]).await.expect("a query topic");
    consumer.close().await.expect("close");
}
