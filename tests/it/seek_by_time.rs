//! Seeking by write time, and the speed of a replay.

use std::process::Stdio;
use std::time::Duration;

use client::{Code, Connection};
use model::{Precision, Zone, format_timestamp};

use crate::support::one_table::{reading, values, write};
use crate::support::{
    Sentinel, Server, connect, consumer, next_message, number, query, read_to_the_end, tidemark, wait_for,
};

const MINUTE: Duration = Duration::from_mins(1);

/// Writes the rows 0 to 3, ten minutes apart, and returns their write times.
async fn start(options: &str) -> (Server, Connection, Vec<i64>) {
    let server = Server::start_on_held_clock();
    let connection = connect(&server).await;
    query(&connection, &format!("CREATE DATABASE d {options}")).await;
    query(&connection, "CREATE TABLE d.n (ts TIMESTAMP, v INT)").await;
    query(&connection, "CREATE TOPIC t AS SELECT ts, v FROM d.n").await;
    for v in 0..4 {
        server.advance(10 * MINUTE);
        write(&connection, v..v + 1).await;
    }
    let consumer = reading(&connection, "times", "earliest").await;
    let times = read_to_the_end(&consumer).await.unwrap().iter().map(client::Message::written_ns).collect();
    consumer.close().await.unwrap();
    (server, connection, times)
}

/// Runs `tidemark subscribe --since`, and returns the values that it prints and its notes.
fn since(server: &Server, group: &str, time: &str) -> (Vec<i64>, String) {
    let args = ["t", "-g", group, "--since", time, "--timeout", "200ms", "--tz", "+02:00"];
    let output = server.run("subscribe", &args);
    let notes = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{notes}");
    let value =
        |line: &str| serde_json::from_str::<serde_json::Value>(line).unwrap()["row"]["v"].as_i64().unwrap();
    (String::from_utf8_lossy(&output.stdout).lines().map(value).collect(), notes)
}

fn local_text(time_ns: i64) -> String {
    format_timestamp(time_ns, Precision::Ns, Zone::parse("+02:00").unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_seek_starts_at_the_first_write_at_or_after_the_time() {
    let (_server, connection, times) = start("VGROUPS 2").await;
    let consumer = reading(&connection, "g", "latest").await;
    for (time_ns, first) in
        [(times[2], 2), (times[2] + 1, 3), (i64::MIN, 0), (i64::MAX, 4), (times[1] - 1, 1)]
    {
        let positions = consumer.seek_to_time("t", time_ns).await.unwrap();
        assert_eq!(positions.len(), 2);
        for at in positions {
            assert_eq!((consumer.position("t", at.vgroup).unwrap(), at.is_trimmed), (at.offset, false));
        }
        assert_eq!(values(&read_to_the_end(&consumer).await.unwrap()), Vec::from_iter(first..4));
    }
    assert_eq!(consumer.seek_to_time("other", 0).await.unwrap_err().code(), Code::TopicNotAssigned);
}

#[tokio::test(flavor = "multi_thread")]
async fn since_overrides_the_committed_offsets_and_reports_a_trimmed_wal() {
    let (server, connection, times) = start("VGROUPS 2").await;
    assert_eq!(since(&server, "g", &local_text(times[2])), (vec![2, 3], String::new()));
    assert_eq!(since(&server, "g", &local_text(times[1])).0, [1, 2, 3]);
    assert_eq!(since(&server, "ago", "3650d").0, [0, 1, 2, 3]);

    query(&connection, "FLUSH DATABASE d").await;
    server.advance(120 * MINUTE);
    query(&connection, "TRIM DATABASE d WAL").await;
    write(&connection, 4..5).await;
    let (printed, notes) = since(&server, "late", &local_text(times[1]));
    assert_eq!(printed, [4]);
    assert!(notes.contains("no longer reaches back"), "{notes}");

    let refused = server.run("subscribe", &["t", "-g", "g", "--since", "yesterday"]);
    assert_eq!(refused.status.code(), Some(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn since_reports_a_split_parent_that_the_group_has_left() {
    let (server, connection, times) = start("VGROUPS 1").await;
    let time = local_text(times[1]);
    assert_eq!(since(&server, "old", &time).0, [1, 2, 3]);
    let vgroup = "SELECT vgroup_id FROM information_schema.ins_vgroups WHERE db_name = 'd'";
    query(&connection, &format!("SPLIT VGROUP {}", number(&connection, vgroup).await)).await;
    assert_eq!(since(&server, "new", &time), (vec![1, 2, 3], String::new()));

    // The mnode takes a drained parent from the group on a timer, here during a pause of the replay.
    let mut command = tidemark();
    command.args(["subscribe", "t", "-h", server.address(), "-g", "old", "--replay", "--since", &time]);
    command.args(["--timeout", "200ms"]).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let has_ended = || {
        server.advance(Duration::from_millis(50));
        std::future::ready(child.try_wait().unwrap().is_some())
    };
    wait_for("the replay ends", has_ended).await;
    let notes = String::from_utf8(child.wait_with_output().unwrap().stderr).unwrap();
    assert!(notes.contains("may be missing"), "{notes}");

    let consumer = reading(&connection, "old", "earliest").await;
    let has_only_children = async || {
        server.advance(Duration::from_millis(50));
        assert!(consumer.poll(Duration::ZERO).await.unwrap().is_none());
        consumer.membership().vgroups.len() == 2
    };
    wait_for("the parent leaves", has_only_children).await;
    for (time_ns, is_trimmed) in [(times[1], true), (i64::MAX, false)] {
        let positions = consumer.offsets_for_time("t", time_ns).await.unwrap();
        assert_eq!(Vec::from_iter(positions.iter().map(|at| at.is_trimmed)), [is_trimmed; 2]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_speed_divides_the_intervals() {
    let (server, connection, times) = start("VGROUPS 1").await;
    query(&connection, "ALTER ALL DNODES 'mqRebalanceInterval' '10000'").await;
    let plain = consumer(&connection, "g", &[]);
    assert_eq!(plain.set_replay_speed(2.0).unwrap_err().code(), Code::InvalidParameters);
    let consumer = consumer(&connection, "g", &[("enable.replay", "true")]);
    for wrong in [0.0, -1.0, f64::NAN, f64::INFINITY] {
        assert_eq!(consumer.set_replay_speed(wrong).unwrap_err().code(), Code::InvalidParameters);
    }
    consumer.set_replay_speed(5.0).unwrap();
    let sentinel = Sentinel::create(&connection, "g").await;
    consumer.subscribe(["t", &sentinel.topic]).await.unwrap();
    consumer.seek_to_time(&sentinel.topic, 0).await.unwrap();
    consumer.seek_to_time("t", times[2]).await.unwrap();
    assert_eq!(values(&[next_message(&consumer).await]), [2]);
    sentinel.assert_is_next(&consumer).await;
    server.advance(MINUTE);
    sentinel.assert_is_next(&consumer).await;
    server.advance(MINUTE);
    assert_eq!(values(&[next_message(&consumer).await]), [3]);
}
