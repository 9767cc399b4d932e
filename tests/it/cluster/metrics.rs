//! The cluster's gauges in `/metrics`.

use super::metric;
use crate::support::{Cluster, query, wait_for};

#[tokio::test(flavor = "multi_thread")]
async fn gauges_show_nodes_roles_and_lag() {
    let mut cluster = Cluster::start().await;
    let connection = cluster.connect().await;
    query(&connection, "CREATE DATABASE d VGROUPS 1 REPLICA 3").await;
    cluster.await_healthy().await;
    for (series, sum) in [
        (r#"dnodes{state="online"}"#, 9.0),
        ("mnodes", 9.0),
        ("mnode_leader", 1.0),
        (r#"replicas{role="leader"}"#, 1.0),
        (r#"replicas{role="follower"}"#, 2.0),
        (r#"replicas{role="damaged"}"#, 0.0),
    ] {
        let total = || (1..=3).map(|id| metric(cluster.node(id), series)).sum::<Option<f64>>();
        wait_for(series, || async { total() == Some(sum) }).await;
    }

    // The follower gets no records, but can still ask the leader for its position.
    let leader = cluster.leader(2).await;
    let follower = if leader == 3 { 2 } else { 3 };
    (1..=3).filter(|&id| id != follower).for_each(|id| cluster.cut(id, follower));
    query(&cluster.connect_to(leader).await, "CREATE TABLE d.n (ts TIMESTAMP, v INT)").await;
    let lag = r#"replication_lag_versions{vgroup="2"}"#;
    wait_for("the follower lags", || async { metric(cluster.node(follower), lag) > Some(0.0) }).await;
    let offline = r#"dnodes{state="offline"}"#;
    wait_for("it is offline", || async { metric(cluster.node(leader), offline) == Some(1.0) }).await;
    cluster.heal();
    wait_for("it catches up", || async { metric(cluster.node(follower), lag) == Some(0.0) }).await;
}
