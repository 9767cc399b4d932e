//! The check of a guessed key, between sessions on the PostgreSQL ports of several nodes.

use futures::future::join_all;
use tokio::net::TcpStream;
use tokio_postgres::{Client, Config, NoTls};

use super::column;
use crate::support::{Cluster, ClusterOptions, PATIENCE, Server, consumer, query};

async fn connect(server: &Server) -> Client {
    let socket = TcpStream::connect(server.listener("postgres").unwrap()).await.unwrap();
    let mut config = Config::new();
    config.user("root").password("taosdata").dbname("d");
    let (client, connection) = config.connect_raw(socket, NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

#[tokio::test(flavor = "multi_thread")]
async fn of_devices_that_write_one_key_through_different_nodes_only_one_is_stored() {
    let args = vec!["--postgres".to_owned(), "127.0.0.1:0".to_owned()];
    let cluster = Cluster::start_with(ClusterOptions { args, ..ClusterOptions::default() }).await;
    let connection = cluster.connect().await;
    query(&connection, "CREATE DATABASE d VGROUPS 1").await;
    let mut clients = Vec::new();
    for id in 1..=3 {
        clients.push(connect(cluster.node(id)).await);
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
async fn an_insert_into_several_vgroups_reaches_a_topic_once_while_another_node_checks_one_table() {
    const TABLES: [&str; 4] = ["t0", "t1", "t2", "t3"];
    const ROUNDS: u32 = 10;
    let args = vec!["--postgres".to_owned(), "127.0.0.1:0".to_owned()];
    let cluster = Cluster::start_with(ClusterOptions { args, ..ClusterOptions::default() }).await;
    let connection = cluster.connect().await;
    query(&connection, "CREATE DATABASE d VGROUPS 2").await;
    query(&connection, "CREATE TOPIC w AS DATABASE d").await;
    let clients = [connect(cluster.node(1)).await, connect(cluster.node(2)).await];
    for table in TABLES {
        let create = format!("CREATE TABLE {table} (ts timestamptz, v float8, site text)");
        clients[0].batch_execute(&create).await.unwrap();
    }
    let mut written = Vec::<String>::new();
    let mut insert = |tables: &[&str]| {
        let mut sql = "INSERT INTO".to_owned();
        for table in tables {
            let (minute, second) = (written.len() / 60, written.len() % 60);
            let site = format!("s{:03}", written.len());
            sql += &format!(" {table} VALUES ('2024-01-01 00:{minute:02}:{second:02}', 1, '{site}')");
            written.push(site);
        }
        sql
    };
    for _ in 0..ROUNDS {
        let (all, one) = (insert(&TABLES), insert(&TABLES[..1]));
        for outcome in join_all([clients[0].batch_execute(&all), clients[1].batch_execute(&one)]).await {
            outcome.unwrap();
        }
    }
    // Each vgroup delivers these rows last, so no repeated row can follow them.
    clients[0].batch_execute(&insert(&TABLES)).await.unwrap();

    let consumer = consumer(&connection, "g", &[("auto.offset.reset", "earliest")]);
    consumer.subscribe(["w"]).await.unwrap();
    let mut delivered = Vec::<String>::new();
    while !written.iter().all(|site| delivered.contains(site)) {
        let message = consumer.poll(PATIENCE).await.unwrap().expect("every row is delivered");
        delivered.extend(message.rows().map(|row| row.get::<String>(2).unwrap()));
    }
    delivered.sort_unstable();
    assert_eq!(delivered, written);
}
