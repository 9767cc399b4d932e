//! Streams when the mnode's leader changes.

use super::recovery::{
    RESULTS, assert_up_to_date, create_databases, create_rollup, delete, has_recomputed, insert,
    split_first_vgroup,
};
use super::{caught_up, sorted_rows};
use crate::support::{Cluster, query};

async fn start() -> Cluster {
    let cluster = Cluster::start().await;
    let connection = cluster.connect().await;
    create_databases(&connection, 3).await;
    create_rollup(&connection).await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_leader_continues_a_stream_and_follows_a_split() {
    let mut cluster = start().await;
    let first = cluster.leader(1).await;
    insert(&cluster.connect().await, 0..15, 1).await;
    cluster.kill(first);
    let second = cluster.leader(1).await;
    let connection = cluster.connect_to(second).await;
    insert(&connection, [3, 25], 2).await;
    delete(&connection, 10..20).await;
    assert_up_to_date(&connection).await;

    cluster.restart(first);
    cluster.await_healthy().await;
    let splits = async {
        split_first_vgroup(&connection, "d").await;
        split_first_vgroup(&connection, "results").await;
    };
    tokio::join!(insert(&connection, 26..45, 3), splits);
    drop(connection);
    cluster.terminate(cluster.leader(1).await);
    let connection = cluster.connect_to(cluster.leader(1).await).await;
    insert(&connection, [4, 55], 4).await;
    assert_up_to_date(&connection).await;
    assert!(!(1..=3).any(|id| has_recomputed(cluster.node(id))));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frozen_leader_that_resumes_changes_no_result() {
    let mut cluster = start().await;
    let old = cluster.leader(1).await;
    // It freezes while it computes the results of these rows.
    insert(&cluster.connect().await, 0..15, 1).await;
    cluster.pause(old);
    let connection = cluster.connect_to(cluster.leader(1).await).await;
    insert(&connection, [3, 14], 2).await;
    assert_up_to_date(&connection).await;

    // While the stream is paused, nothing would repair a stale write, and the old leader has changes to read.
    query(&connection, "PAUSE STREAM s").await;
    let at_pause = sorted_rows(&connection, RESULTS).await;
    insert(&connection, [4, 25], 3).await;
    cluster.resume(old);
    cluster.await_healthy().await;
    assert_eq!(sorted_rows(&cluster.connect_to(old).await, RESULTS).await, at_pause);

    query(&connection, "RESUME STREAM s").await;
    assert_up_to_date(&cluster.connect_to(old).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_leader_has_the_horizons_and_reads_hidden_rows_on_every_node() {
    let mut cluster = Cluster::start().await;
    let connection = cluster.connect().await;
    query(&connection, "CREATE DATABASE d VGROUPS 3 REPLICA 3 DURATION 1d KEEP 100d").await;
    query(&connection, "CREATE STABLE d.m (ts TIMESTAMP, v INT) TAGS (g INT)").await;
    query(
        &connection,
        "CREATE STREAM steps TRIGGER AT_ONCE IGNORE EXPIRED 0 INTO d.steps AS SELECT _wstart, \
                        CONSUMPTION(v, 50) AS total FROM d.m PARTITION BY tbname, g INTERVAL(1d)",
    )
    .await;
    query(
        &connection,
        "CREATE STREAM runs TRIGGER AT_ONCE IGNORE EXPIRED 0 INTO d.runs AS SELECT _wstart, \
                        COUNT(*) AS total FROM d.m PARTITION BY tbname, g SESSION(ts, 3d)",
    )
    .await;
    // The session of the last three rows begins with a hidden one.
    for table in 0..6 {
        let rows = "(NOW - 20d, 1000) (NOW - 19d, 1010) (NOW - 5d, 0) (NOW - 3d, 1020)";
        query(&connection, &format!("INSERT INTO d.t{table} USING d.m TAGS (0) VALUES {rows}")).await;
    }
    for sql in ["ALTER STABLE d.m KEEP 4d", "FLUSH DATABASE d", "TRIM DATABASE d"] {
        query(&connection, sql).await;
    }

    cluster.kill(cluster.leader(1).await);
    let connection = cluster.connect_to(cluster.leader(1).await).await;
    for table in 0..6 {
        query(&connection, &format!("INSERT INTO d.t{table} VALUES (NOW - 2d, 1100)")).await;
    }
    query(&connection, "ALTER TABLE USING d.m SET TAG g = 1 WHERE g = 0").await;
    caught_up(&connection).await;
    let sums = |target: &str| format!("SELECT g, SUM(total) FROM d.{target} GROUP BY g");
    assert_eq!(sorted_rows(&connection, &sums("steps")).await, ["0,60", "1,540"]);
    assert_eq!(sorted_rows(&connection, &sums("runs")).await, ["0,12", "1,18"]);
}
