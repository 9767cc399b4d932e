//! Grants on tables survive a failover.

use super::column;
use super::http::rest;
use crate::support::{Cluster, query, wait_for};

#[tokio::test(flavor = "multi_thread")]
async fn table_grants_survive_a_failover() {
    let mut cluster = Cluster::start_at_previous_level().await;
    let leader = cluster.leader(1).await;
    let follower = leader % 3 + 1;
    let connection = cluster.connect_to(follower).await;
    query(&connection, "CREATE DATABASE d VGROUPS 1 REPLICA 3").await;
    query(&connection, "CREATE STABLE d.m (ts TIMESTAMP, v INT) TAGS (g INT)").await;
    let grant = "GRANT READ ON d.m WITH g IN (1, CURRENT_USER) TO PUBLIC";
    query(&connection, grant).await;

    cluster.kill(leader);
    let second = "GRANT READ ON d.* WITH g = 2 TO PUBLIC";
    wait_for("a new leader takes a grant", || async { rest(cluster.node(follower), second).is_ok() }).await;
    cluster.restart(leader);
    cluster.await_healthy().await;
    let sql = "SELECT `condition` FROM information_schema.ins_user_privileges WHERE db_name = 'd' ORDER BY table_name";
    for id in 1..=3 {
        let connection = cluster.connect_to(id).await;
        wait_for("the node has both grants", || async {
            column::<String>(&connection, sql).await == ["`g` = 2", "`g` IN (1, CURRENT_USER)"]
        })
        .await;
    }
}
