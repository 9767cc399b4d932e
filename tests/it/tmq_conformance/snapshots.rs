//! Snapshot mode as the SDK and `tidemark subscribe` show it.

use client::{Connection, Consumer};

use super::{all, code_of, column, run, sorted, start, subscribed, write};
use crate::support::next_message;

async fn reading(connection: &Connection) -> Consumer {
    subscribed(connection, "g", &["t"], &[("experimental.snapshot.enable", "true"), ("min.poll.rows", "2")])
        .await
}

// Subscription scenarios: 67
#[tokio::test(flavor = "multi_thread")]
async fn a_flushed_database_is_read_from_storage() {
    let (_server, connection) = start("VGROUPS 2").await;
    write(&connection, 8, 0).await;
    run(&connection, &["FLUSH DATABASE d", "CREATE TOPIC t AS DATABASE d"]).await;
    let consumer = reading(&connection).await;
    let messages = all(&consumer).await;
    assert!(messages.iter().all(client::Message::is_snapshot));
    assert_eq!(sorted(column::<i64>(&messages, "c1")), Vec::from_iter(0..8));
    assert!(all(&consumer).await.is_empty());
    consumer.close().await.expect("close");
    assert!(crate::support::query(&connection, "SHOW CONSUMERS").await.iter().next().is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_work_again_after_the_snapshot() {
    let (_server, connection) = start("VGROUPS 1").await;
    write(&connection, 8, 0).await;
    run(&connection, &["CREATE TOPIC t AS SELECT c1 FROM d.st"]).await;
    let consumer = reading(&connection).await;
    let first = next_message(&consumer).await;
    let (vgroup, version) = (first.vgroup(), first.next());
    consumer.commit_sync(&first).await.expect("a message can be committed");
    let codes = [
        code_of(consumer.assignment("t").await),
        code_of(consumer.position("t", vgroup)),
        code_of(consumer.committed("t", vgroup).await),
        code_of(consumer.seek("t", vgroup, version)),
        code_of(consumer.seek_to_time("t", 0).await),
        code_of(consumer.commit_offset_sync("t", vgroup, version).await),
    ];
    assert_eq!(codes, [0x4006; 6]);
    consumer.close().await.expect("close");

    let consumer = reading(&connection).await;
    let mut messages = vec![first];
    messages.extend(all(&consumer).await);
    assert_eq!(sorted(column::<i64>(&messages, "c1")), Vec::from_iter(0..8));
    assert!(consumer.position("t", vgroup).expect("the snapshot has ended") >= version);
    assert_eq!(code_of(consumer.committed("t", vgroup).await), 0x4006);
    consumer.commit_all_sync().await.expect("commit");
    assert!(consumer.committed("t", vgroup).await.expect("committed") >= version);

    assert_eq!(code_of(consumer.assignment("t").await), 0x4006);
    write(&connection, 1, 8).await;
    assert!(!next_message(&consumer).await.is_snapshot());
    assert_eq!(code_of(consumer.assignment("t").await), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_resumes_a_snapshot_without_losing_a_cut_message() {
    let (server, connection) = start("VGROUPS 1").await;
    let rows: Vec<_> = (0..8).map(|n| format!("({}, {n}, '')", super::START_MS + n)).collect();
    run(&connection, &[&format!("INSERT INTO d.n VALUES {}", rows.join(" "))]).await;
    run(&connection, &["CREATE TOPIC t AS SELECT c1 FROM d.n"]).await;
    let printed = |more: &[&str]| {
        let output = server.run("subscribe", &[&["t", "-g", "g", "--snapshot"], more].concat());
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let value = |line: &str| {
            let line: serde_json::Value = serde_json::from_str(line).expect("JSON");
            assert_eq!(line["snapshot"], true);
            line["row"]["c1"].as_i64().expect("c1")
        };
        String::from_utf8_lossy(&output.stdout).lines().map(value).collect::<Vec<_>>()
    };
    assert_eq!(printed(&["--limit", "4", "--set", "min.poll.rows=3"]), [0, 1, 2, 3]);
    assert_eq!(printed(&["--timeout", "200ms"]), [3, 4, 5, 6, 7]);
    assert!(printed(&["--timeout", "200ms"]).is_empty());
}
