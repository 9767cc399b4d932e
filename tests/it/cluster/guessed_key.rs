//! The check of a guessed key, between sessions on the PostgreSQL ports of several nodes.

use futures::future::join_all;

use super::column;
use crate::support::{Cluster, ClusterOptions, connect_postgres, query};

#[tokio::test(flavor = "multi_thread")]
async fn of_devices_that_write_one_key_through_different_nodes_only_one_is_stored() {
    let args = vec!["--postgres".to_owned(), "127.0.0.1:0".to_owned()];
    let cluster = Cluster::start_with(ClusterOptions { args, ..ClusterOptions::default() }).await;
    let connection = cluster.connect().await;
    query(&connection, "CREATE DATABASE d VGROUPS 1").await;
    let mut clients = Vec::new();
    for id in 1..=3 {
        clients.push(connect_postgres(cluster.node(id)).await);
    }
    clients[0].batch_execute("CREATE TABLE t (ts timestamptz, v float8, site text)").await.unwrap();
    let mut accepted = Vec::new();
    for second in 0..8 {
        let insert = |site: usize| {
            let sql = format!("INSERT INTO t VALUES ('2024-01-01 00:00:0{second}', 1, 's{site}')");
            let client = &clients[site];
            async move { client.batch_execute(&sql).await }
        };
        for (site, outcome) in join_all((0..3).map(insert)).await.into_iter().enumerate() {
            match outcome {
                Ok(()) => accepted.push(format!("s{site}")),
                Err(error) => assert!(format!("{error:?}").contains("another site"), "{error:?}"),
            }
        }
    }
    assert_eq!(accepted.len(), 8);
    assert_eq!(column::<String>(&connection, "SELECT site FROM d.t ORDER BY ts").await, accepted);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_gets_its_hidden_key_through_any_node() {
    let args = vec!["--postgres".to_owned(), "127.0.0.1:0".to_owned()];
    let cluster = Cluster::start_with(ClusterOptions { args, ..ClusterOptions::default() }).await;
    let connection = cluster.connect().await;
    query(&connection, "CREATE DATABASE d VGROUPS 1").await;
    for id in 1..=3 {
        let insert = |status: &str| format!("INSERT INTO t{id} VALUES ('2024-01-01', '{status}')");
        let (on, off) = (insert("on"), insert("off"));
        let load = format!(
            "CREATE TABLE IF NOT EXISTS t{id} (ts timestamptz, status text); BEGIN; {on}; {off}; {on}; COMMIT"
        );
        for node in [id, id % 3 + 1] {
            connect_postgres(cluster.node(node)).await.batch_execute(&load).await.unwrap();
            let stored = format!("SELECT status FROM d.t{id} ORDER BY status");
            assert_eq!(column::<String>(&connection, &stored).await, ["off", "on", "on"]);
        }
    }
}
