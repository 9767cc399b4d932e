//! What clients of HTTP, InfluxDB and MQTT see when the cluster changes or a node is cut off.

use super::http::{Request, status};
use super::{column, get, live_vgroups, metric, post, rest};
use crate::mqtt::{Client, LISTEN, Login, Publish, Reply, Version};
use crate::support::{Cluster, ClusterOptions, number, query, wait_for};

const TELEMETRY: &str = "v1/devices/me/telemetry";
const IMPLEMENTATION_SPECIFIC_ERROR: u8 = 0x83;
const ROWS_PER_MESSAGE: i64 = 500;

/// A cluster with MQTT listeners and further arguments, and a device that writes to `d.q`.
async fn cluster_with_a_device(args: &[&str]) -> Cluster {
    let args = LISTEN.iter().chain(args).map(|&arg| arg.to_owned()).collect();
    let cluster = Cluster::start_with(ClusterOptions { args, ..ClusterOptions::default() }).await;
    let connection = cluster.connect().await;
    query(&connection, "CREATE DATABASE d VGROUPS 1 REPLICA 3").await;
    query(&connection, "CREATE MQTT DEVICE 'dev' TOKEN 'token_of_dev' INTO d.q").await;
    cluster
}

fn device(cluster: &Cluster, id: u32) -> Client {
    Client::connect(cluster.node(id), Version::V5, &Login::token("token_of_dev"))
}

/// Publishes numbered rows without timestamps before and after a join and a failover.
async fn publish_while_the_nodes_change(mut cluster: Cluster) {
    let mut written = 0;
    let mut publish = |cluster: &Cluster, id, messages| {
        let mut device = device(cluster, id);
        for _ in 0..messages {
            let rows =
                Vec::from_iter((written..written + ROWS_PER_MESSAGE).map(|v| format!(r#"{{"v":{v}}}"#)));
            assert_eq!(device.publish(TELEMETRY, format!("[{}]", rows.join(","))), Some(0));
            written += ROWS_PER_MESSAGE;
        }
    };
    // With one row for each millisecond, the table is then 15 s ahead of the clock.
    publish(&cluster, 1, 30);
    let joined = cluster.add_node();
    publish(&cluster, 2, 1);
    publish(&cluster, joined, 1);
    let leader = cluster.leader(live_vgroups(&cluster.connect().await, "d").await[0]).await;
    cluster.kill(leader);
    let other = leader % 3 + 1;
    publish(&cluster, other, 1);

    let last = format!("SELECT v FROM d.q WHERE v = {}", written - 1);
    wait_for("the last row is stored", || async {
        rest(cluster.node(other), &last).is_ok_and(|rows| rows.contains(r#""rows":1}"#))
    })
    .await;
    let in_time_order = "SELECT CAST(v AS BIGINT) FROM d.q ORDER BY ts";
    let values = column::<i64>(&cluster.connect_to(other).await, in_time_order).await;
    assert_eq!(values.len() as i64, written, "rows overwrote each other");
    assert!(values.is_sorted(), "the timestamps are not in the order of the acknowledgements");
}

#[tokio::test(flavor = "multi_thread")]
async fn generated_timestamps_follow_the_acknowledgements() {
    publish_while_the_nodes_change(cluster_with_a_device(&[]).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended suite: every row passes through a rule chain"]
async fn extended_generated_timestamps_follow_the_acknowledgements_through_a_queue() {
    let config = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&config, "[executor.mqtt]\ningest = \"queue\"\n").unwrap();
    let cluster = cluster_with_a_device(&["--config", config.path().to_str().unwrap()]).await;
    publish_while_the_nodes_change(cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_majority_makes_its_clients_try_elsewhere() {
    let mut cluster = cluster_with_a_device(&[]).await;
    let isolated = cluster.leader(1).await % 3 + 1;
    let other = isolated % 3 + 1;
    let mut publisher = device(&cluster, isolated);
    assert_eq!(publisher.publish(TELEMETRY, r#"{"v":1}"#), Some(0));

    // The requests wait for a leader at the same time.
    cluster.isolate(isolated);
    let node = cluster.node(isolated);
    publisher.send_publish(&Publish::new(TELEMETRY, r#"{"v":2}"#));
    // The first attempt may place the vgroup on the isolated node.
    let create = "CREATE DATABASE IF NOT EXISTS later VGROUPS 1";
    wait_for(create, || async { rest(cluster.node(other), create).is_ok() }).await;
    let point =
        Request::send(node.http_address(), "POST", "/influxdb/v1/write?db=later", "weather degrees=1");
    let transactions = Request::sql(node.http_address(), "SHOW TRANSACTIONS");
    let (reply, point, transactions) = (publisher.next(), point.response(), transactions.result());
    let readiness = |cluster: &Cluster, id| status(&get(cluster.node(id), "/ready"));
    wait_for("it is not ready", || async { readiness(&cluster, isolated) != 200 }).await;
    assert_eq!(
        (reply, status(&point), transactions.map(drop), readiness(&cluster, isolated)),
        (Reply::Disconnect(IMPLEMENTATION_SPECIFIC_ERROR), 503, Ok(()), 503)
    );
    assert_eq!(readiness(&cluster, other), 200);

    cluster.heal();
    wait_for("it is ready again", || async { readiness(&cluster, isolated) == 200 }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn influxql_creates_a_replicated_database_or_warns() {
    let mut cluster = Cluster::start().await;
    let connection = cluster.connect_to(1).await;
    let create = async |cluster: &Cluster, name: &str| {
        let response = post(cluster.node(1), &format!("/query?q=CREATE+DATABASE+{name}"), "");
        assert_eq!(status(&response), 200, "{response}");
        // The default for unread WAL must survive the way to the mnode's leader.
        let replicas = format!(
            "SELECT `replica` FROM information_schema.ins_databases WHERE name = '{name}' AND wal_unread_period = 604800"
        );
        (number(&connection, &replicas).await, response.contains(r#""level":"warning""#))
    };
    assert_eq!(create(&cluster, "on_three").await, (3, false));

    cluster.terminate(3);
    let offline = r#"dnodes{state="offline"}"#;
    wait_for("the node is offline", || async { metric(cluster.node(1), offline) == Some(1.0) }).await;
    assert_eq!(create(&cluster, "on_two").await, (1, true));
}
