//! Expiry on nodes whose wall clock is wrong, or whose KEEP is out of date.

use std::time::Duration;

use client::Connection;

use super::{
    CHILDREN, assert_replicas_agree, balance_leaders, balanced_database, column, insert_into_all,
    live_vgroups,
};
use crate::support::{Cluster, ClusterOptions, FakeClock, Server, connect, number, query, wait_for};

const YEAR_HOURS: i64 = 365 * 24;
/// How often a vnode looks for expired files.
const EXPIRY_PERIOD: Duration = Duration::from_secs(2);
const COUNT: &str = "SELECT COUNT(*) FROM d.m";

/// The number of data files that a node has of these vgroups.
fn data_files(node: &Server, vgroups: &[u32]) -> usize {
    let dirs = vgroups.iter().map(|vgroup| node.data_dir().join(format!("vnode/{vgroup}/data")));
    let entries = dirs.filter_map(|dir| std::fs::read_dir(dir).ok()).flatten().flatten();
    entries.filter(|entry| entry.path().extension().is_some_and(|found| found == "parquet")).count()
}

/// Asks for everything that has expired to be deleted now. A node whose clock is in doubt refuses.
async fn try_to_trim(connection: &Connection) {
    for sql in ["TRIM DATABASE d", "TRIM DATABASE d WAL"] {
        let _refused = connection.sql(sql).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs libfaketime; run tests/clients/run"]
async fn a_node_that_misses_a_longer_keep_deletes_only_what_the_leaders_do() {
    // Without a grace period, moving all clocks is a quick way to let time pass.
    let variables = vec![("TIDEMARK_CLOCK_GRACE_MS", "0".into())];
    let options = ClusterOptions { variables, fake_clocks: true, ..ClusterOptions::default() };
    let mut cluster = Cluster::start_with(options).await;
    balanced_database(&mut cluster, "DURATION 1h KEEP 1d").await;
    let leader = cluster.leader(1).await;
    let (isolated, connection) = (leader % 3 + 1, cluster.connect_to(leader).await);
    for sql in [
        insert_into_all("NOW - 23h").as_str(),
        "FLUSH DATABASE d",
        "CREATE DATABASE short VGROUPS 1 REPLICA 3 DURATION 1h KEEP 1d",
        "CREATE TABLE short.n (ts TIMESTAMP, v INT)",
        "INSERT INTO short.n VALUES (NOW - 23h, 1)",
        "FLUSH DATABASE short",
    ] {
        query(&connection, sql).await;
    }
    let short = live_vgroups(&connection, "short").await;
    assert!((1..=3).all(|id| data_files(cluster.node(id), &short) == 1));

    cluster.isolate(isolated);
    query(&connection, "ALTER DATABASE d KEEP 365d").await;
    (1..=3).for_each(|id| cluster.clock(id).set_offset_hours(4));
    let has_expired = |cluster: &Cluster, id| data_files(cluster.node(id), &short) == 0;
    wait_for("the majority expires the other database", || async {
        (1..=3).all(|id| id == isolated || has_expired(&cluster, id))
    })
    .await;
    // No event shows that a node has decided to delete nothing.
    tokio::time::sleep(EXPIRY_PERIOD).await;
    let vgroups = live_vgroups(&connection, "d").await;
    assert_eq!(data_files(cluster.node(isolated), &vgroups), 3, "it has deleted files by its old KEEP");
    cluster.heal();
    wait_for("the third node follows", || async { has_expired(&cluster, isolated) }).await;

    balance_leaders(&mut cluster).await;
    assert_eq!(number(&connection, COUNT).await, CHILDREN);
    assert_replicas_agree(&connection, "d").await;
    assert_replicas_agree(&connection, "short").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs libfaketime; run tests/clients/run"]
async fn a_node_whose_clock_is_far_ahead_neither_expires_nor_leads() {
    let mut cluster =
        Cluster::start_with(ClusterOptions { fake_clocks: true, ..ClusterOptions::default() }).await;
    balanced_database(&mut cluster, "DURATION 1d KEEP 30d").await;
    let wrong = cluster.leader(1).await;
    let connection = cluster.connect_to(wrong % 3 + 1).await;
    query(&connection, &insert_into_all("NOW")).await;
    query(&connection, "FLUSH DATABASE d").await;
    let vgroups = live_vgroups(&connection, "d").await;

    cluster.clock(wrong).set_offset_hours(YEAR_HOURS);
    try_to_trim(&connection).await;
    assert_eq!([1, 2, 3].map(|id| data_files(cluster.node(id), &vgroups)), [3; 3]);
    for group in [1].iter().chain(&vgroups) {
        wait_for("it hands over", || async { cluster.leader(*group).await != wrong }).await;
    }
    assert_eq!(number(&connection, COUNT).await, CHILDREN);
    let doubtful = "SELECT dnode_id FROM information_schema.ins_clocks WHERE status <> 'ok'";
    wait_for("only it is reported", || async { column::<u32>(&connection, doubtful).await == [wrong] }).await;

    cluster.clock(wrong).set_offset_hours(0);
    let skewed = "SELECT dnode_id FROM information_schema.ins_clocks WHERE offset_ms <> 0";
    wait_for("the clocks agree", || async { query(&connection, skewed).await.is_empty() }).await;
    balance_leaders(&mut cluster).await;
    assert_eq!(number(&connection, COUNT).await, CHILDREN);
    assert_replicas_agree(&connection, "d").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs libfaketime; run tests/clients/run"]
async fn two_nodes_that_dispute_the_time_neither_hide_nor_delete_rows() {
    let mut cluster =
        Cluster::start_with(ClusterOptions { fake_clocks: true, ..ClusterOptions::default() }).await;
    balanced_database(&mut cluster, "DURATION 1d KEEP 30d").await;
    let connection = cluster.connect_to(1).await;
    query(&connection, &insert_into_all("NOW")).await;
    query(&connection, "FLUSH DATABASE d").await;
    let vgroups = live_vgroups(&connection, "d").await;

    // The last answer of the third node agreed with both others.
    cluster.terminate(3);
    cluster.clock(2).set_offset_hours(YEAR_HOURS);
    assert_eq!(number(&connection, COUNT).await, CHILDREN);
    let disputed = "SELECT dnode_id FROM information_schema.ins_clocks WHERE status = 'disputed'";
    wait_for("the dispute", || async { column::<u32>(&connection, disputed).await.len() == 2 }).await;
    let _offline_node = connection.sql("CONFIRM CLOCK").await;
    try_to_trim(&connection).await;
    assert_eq!([1, 2].map(|id| data_files(cluster.node(id), &vgroups)), [3; 2]);
    assert_eq!(number(&cluster.connect_to(2).await, COUNT).await, CHILDREN);
    assert!(!cluster.node(3).log().contains("ERROR"), "{}", cluster.node(3).log());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs libfaketime; run tests/clients/run"]
async fn a_single_node_deletes_nothing_after_a_jump_until_the_clock_is_confirmed() {
    let clock = FakeClock::new();
    let mut server = clock.start_server();
    let connection = connect(&server).await;
    query(&connection, "CREATE DATABASE d VGROUPS 1 DURATION 1d KEEP 30d").await;
    query(&connection, "CREATE STABLE d.m (ts TIMESTAMP, v INT) TAGS (g INT)").await;
    query(&connection, "CREATE TOPIC t AS SELECT v FROM d.m").await;
    query(&connection, &insert_into_all("NOW")).await;
    query(&connection, "FLUSH DATABASE d").await;
    let vgroups = live_vgroups(&connection, "d").await;
    let restart_with_offset = |server: &mut Server, hours| {
        server.kill();
        clock.set_offset_hours(hours);
        server.start_again();
    };
    let assert_nothing_is_lost = async |server: &Server| {
        assert_eq!(number(&connect(server).await, COUNT).await, CHILDREN);
        let limit = CHILDREN.to_string();
        let args = [
            "t",
            "-g",
            "g",
            "--from",
            "earliest",
            "--commit",
            "never",
            "--limit",
            &limit,
            "--timeout",
            "10s",
        ];
        let output = server.run("subscribe", &args);
        assert_eq!(String::from_utf8_lossy(&output.stdout).lines().count() as i64, CHILDREN, "{output:?}");
    };

    // While it runs.
    clock.set_offset_hours(YEAR_HOURS);
    try_to_trim(&connect(&server).await).await;
    clock.set_offset_hours(0);
    assert_nothing_is_lost(&server).await;
    let log = server.await_log("CONFIRM CLOCK");
    assert!(log.lines().any(|line| line.contains("WARN") && line.contains("CONFIRM CLOCK")));
    server.sql("CONFIRM CLOCK");

    // While it is down. A second restart does not end the wait.
    for _ in 0..2 {
        restart_with_offset(&mut server, YEAR_HOURS);
        try_to_trim(&connect(&server).await).await;
    }
    restart_with_offset(&mut server, 0);
    assert_nothing_is_lost(&server).await;

    // This time the year has really passed.
    restart_with_offset(&mut server, YEAR_HOURS);
    server.sql("CONFIRM CLOCK");
    wait_for("the rows expire", || async { data_files(&server, &vgroups) == 0 }).await;
}
