//! One link fails, in one direction or both, while a third node reaches both of its ends.

use std::time::Duration;

use super::http::{Request, status};
use super::{
    CHILDREN, assert_replicas_agree, balanced_database, insert_into_all, live_vgroups, metric, post, rest,
};
use crate::support::{Cluster, Server, consumer, number, query, read_to_the_end, wait_for};

/// Longer than a node waits before it gives up a call to a silent peer, and shorter than its retries.
const SILENCE: Duration = Duration::from_secs(4);

fn has_no_rows(node: &Server, sql: &str) -> bool {
    rest(node, sql).is_ok_and(|response| response.contains(r#""rows":0}"#))
}

/// Waits until every node has written a row into each child table.
async fn write_through_every_node(cluster: &Cluster) {
    for id in cluster.up() {
        let insert = insert_into_all(&id.to_string());
        let what = format!("dnode {id} writes to every vgroup");
        wait_for(&what, || async { rest(cluster.node(id), &insert).is_ok() }).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn resent_statements_do_not_undo_later_ones() {
    let mut cluster = Cluster::start().await;
    let connection = cluster.connect().await;
    for sql in [
        "CREATE DATABASE d VGROUPS 1 REPLICA 3 KEEP 36500",
        "CREATE STABLE d.m (ts TIMESTAMP, v INT) TAGS (g INT)",
        "INSERT INTO d.t USING d.m TAGS (0) VALUES (1, 1)",
        "CREATE USER ann PASS 'Secret_123'",
        "GRANT READ ON d.* TO ann",
    ] {
        query(&connection, sql).await;
    }
    let leaders = [cluster.leader(1).await, cluster.leader(live_vgroups(&connection, "d").await[0]).await];
    let sender = (1..=3).find(|id| !leaders.contains(id)).unwrap();
    let (rows, grants) =
        ("SELECT v FROM d.m", "SELECT * FROM information_schema.ins_user_privileges WHERE user_name = 'ann'");
    rest(cluster.node(sender), rows).unwrap();

    // The leaders apply both statements, but the sender does not get their answers.
    leaders.into_iter().for_each(|leader| cluster.cut_one_way(leader, sender));
    let pending = ["DELETE FROM d.m", "REVOKE READ ON d.* FROM ann"]
        .map(|sql| Request::sql(cluster.node(sender).http_address(), sql));
    let node = cluster.node(leaders[0]);
    wait_for("both are applied", || async { has_no_rows(node, rows) && has_no_rows(node, grants) }).await;
    rest(node, "INSERT INTO d.t VALUES (2, 2)").unwrap();
    rest(node, "GRANT READ ON d.* TO ann").unwrap();
    // A node that has another route resends by then. Otherwise it does so when the link is back.
    pending[0].is_answered_within(SILENCE);
    cluster.heal();

    let [deleted, _] = pending.map(|request| request.result().unwrap());
    cluster.await_healthy().await;
    let left = (query(&connection, rows).await.len(), query(&connection, grants).await.len());
    assert_eq!(left, (1, 1), "the later row and the later grant");
    assert!(deleted.contains("[[1]]"), "{deleted}");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_serves_current_metadata_across_a_broken_link() {
    let mut cluster = Cluster::start().await;
    balanced_database(&mut cluster, "KEEP 36500").await;
    let leader = cluster.leader(1).await;
    let cut_off = leader % 3 + 1;
    for sql in [
        "CREATE TABLE d.n (ts TIMESTAMP, a INT, b INT)",
        "INSERT INTO d.n VALUES (1, 1, 1)",
        "CREATE TOPIC t AS SELECT v FROM d.m",
    ] {
        rest(cluster.node(cut_off), sql).unwrap();
    }

    cluster.break_link(leader, cut_off);
    let (near, far) = (cluster.node(leader), cluster.node(cut_off));
    rest(near, "CREATE DATABASE later VGROUPS 1 REPLICA 3").unwrap();
    // Agents drop the points after a 404, and send them again after a 503.
    wait_for("the new database takes points", || async {
        let response = post(far, "/influxdb/v1/write?db=later", "weather degrees=1");
        assert!([204, 503].contains(&status(&response)), "{response}");
        status(&response) == 204
    })
    .await;
    write_through_every_node(&cluster).await;

    for sql in [
        "ALTER TABLE d.n DROP COLUMN b",
        "ALTER TABLE d.n ADD COLUMN b INT",
        "INSERT INTO d.n VALUES (1, 1, 77)",
    ] {
        rest(near, sql).unwrap();
    }
    let read = rest(far, "SELECT b FROM d.n").unwrap();
    assert!(read.contains("[[77]]"), "{read}");

    let connection = cluster.connect_to(cut_off).await;
    let reader = consumer(&connection, "g", &[("auto.offset.reset", "earliest")]);
    reader.subscribe(["t"]).await.unwrap();
    let messages = read_to_the_end(&reader).await.unwrap();
    assert_eq!(messages.iter().map(|message| message.rows().count() as i64).sum::<i64>(), 3 * CHILDREN);
    reader.close().await.unwrap();
    assert_replicas_agree(&connection, "d").await;

    // The operator is told.
    let note = format!("through dnode {}", cut_off % 3 + 1);
    wait_for(&note, || async { rest(far, "SHOW DNODES").unwrap().contains(&note) }).await;
    let broken_links = |cluster: &Cluster| metric(cluster.node(cut_off), "peer_broken_links");
    wait_for("the link is counted", || async { broken_links(&cluster) == Some(1.0) }).await;

    cluster.kill(cut_off);
    cluster.restart(cut_off);
    write_through_every_node(&cluster).await;
    cluster.heal();
    wait_for("the link is used again", || async { broken_links(&cluster) == Some(0.0) }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_split_finishes_across_a_broken_link() {
    let mut cluster = Cluster::start().await;
    balanced_database(&mut cluster, "KEEP 36500").await;
    let leader = cluster.leader(1).await;
    let (cut_off, connection) = (leader % 3 + 1, cluster.connect_to(leader).await);
    query(&connection, &insert_into_all("0")).await;
    let led = format!(
        "SELECT vgroup_id FROM information_schema.ins_vnodes WHERE dnode_id = {cut_off} AND status = 'leader'
         AND db_name = 'd'"
    );
    let vgroup = number(&connection, &led).await;

    // The order to seal the vgroup can arrive, but its answer cannot.
    cluster.cut_one_way(cut_off, leader);
    let split = Request::sql(cluster.node(leader).http_address(), &format!("SPLIT VGROUP {vgroup}"));
    split.is_answered_within(Duration::from_millis(300));
    cluster.break_link(leader, cut_off);

    split.result().unwrap();
    assert_eq!(live_vgroups(&connection, "d").await.len(), 4);
    write_through_every_node(&cluster).await;
    for id in cluster.up() {
        let counted = rest(cluster.node(id), "SELECT COUNT(*) FROM d.m").unwrap();
        assert!(counted.contains(&format!("[[{}]]", 4 * CHILDREN)), "dnode {id}: {counted}");
    }
}
