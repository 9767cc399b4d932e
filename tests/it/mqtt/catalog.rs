//! Devices, mappings and grants: how they are listed and stored, and what they let clients do.

use super::{Client, Login, Version};
use crate::support::Server;

const BAD_CREDENTIALS: u8 = 0x86;
const NOT_AUTHORIZED: u8 = 0x87;
/// Success, or success without a subscriber.
const ACCEPTED: [Option<u8>; 2] = [Some(0), Some(0x10)];

/// The rows as CSV, without the header.
fn rows(server: &Server, sql: &str) -> Vec<String> {
    server.sql(sql).lines().skip(1).map(str::to_owned).collect()
}

fn refusal(server: &Server, login: &Login) -> Option<u8> {
    Client::try_connect(server.mqtt_address(), Version::V5, login).err()
}

#[test]
fn the_catalog_is_listed_survives_restarts_and_goes_with_its_database() {
    let mut server = super::start();
    server.sql("CREATE DATABASE plant VGROUPS 1; CREATE USER ann PASS 'Secret-1'");
    let token = rows(&server, "CREATE MQTT DEVICE 'Pump 2' INTO plant.pumps TAGS (floor = 2)").remove(0);
    server.sql(
        "USE plant; CREATE MQTT DEVICE fan INTO fans;
         CREATE MQTT MAPPING m FOR 'a/+' INTO s TABLE 't_${topic[1]}' COLUMNS (v = '$[0]') FORMAT CSV;
         GRANT MQTT PUBLISH 'a/+' TO 'Pump 2'; GRANT MQTT SUBSCRIBE 'a/#' TO USER ann",
    );
    let assert_catalog = |server: &Server| {
        // Each with the number of columns from its time of creation on.
        let listings = [("SHOW MQTT DEVICES LIKE 'P%'", 3), ("SHOW MQTT MAPPINGS", 3)];
        let [devices, mappings] = listings.map(|(sql, last)| {
            let without_time = |row: &String| row.rsplitn(last + 1, ',').last().unwrap().replace('"', "");
            Vec::from_iter(rows(server, sql).iter().map(without_time))
        });
        assert_eq!(devices, ["Pump 2,plant,pumps,{floor:2}"]);
        assert_eq!(mappings, ["m,a/+,plant,s,t_${topic[1]},{},{v:$[0]},CSV"]);
        assert_eq!(rows(server, "SHOW MQTT GRANTS"), ["Pump 2,DEVICE,PUBLISH,a/+", "ann,USER,SUBSCRIBE,a/#"]);
        assert_eq!(refusal(server, &Login::token(&token)), None);
    };
    assert_catalog(&server);
    // First from the log, then from the snapshot.
    server.kill();
    server.start_again();
    assert_catalog(&server);
    assert!(server.terminate().success());
    server.start_again();
    assert_catalog(&server);

    server.sql("DROP DATABASE plant; DROP USER ann; CREATE DATABASE plant VGROUPS 1");
    for list in ["DEVICES", "MAPPINGS", "GRANTS"] {
        assert_eq!(rows(&server, &format!("SHOW MQTT {list}")), [""; 0]);
    }
    assert_eq!(refusal(&server, &Login::token(&token)), Some(BAD_CREDENTIALS));
}

#[test]
fn grants_and_tokens_act_at_once_and_tokens_stay_secret() {
    let mut server = super::start();
    server.sql("CREATE DATABASE plant VGROUPS 1");
    server.sql("CREATE MQTT DEVICE pump TOKEN 'hush-1' INTO plant.pumps");
    let mut pump = Client::connect(&server, Version::V5, &Login::token("hush-1"));
    assert_eq!(pump.publish("a/1", "x"), Some(NOT_AUTHORIZED));
    server.sql("GRANT MQTT PUBLISH 'a/+' TO pump");
    assert!(ACCEPTED.contains(&pump.publish("a/1", "x")));
    assert_eq!(pump.subscribe("a/1", 1), NOT_AUTHORIZED);
    server.sql("REVOKE MQTT PUBLISH 'a/+' FROM pump");
    assert_eq!(pump.publish("a/1", "x"), Some(NOT_AUTHORIZED));

    assert_eq!(rows(&server, "ALTER MQTT DEVICE pump TOKEN 'hush-2'"), ["hush-2"]);
    assert!(!ACCEPTED.contains(&pump.publish("v2/t", r#"{"v":1}"#)));
    assert_eq!(refusal(&server, &Login::token("hush-2")), None);
    for wrong in [Login::token("hush-1"), Login::user("hush-2", "password")] {
        assert_eq!(refusal(&server, &wrong), Some(BAD_CREDENTIALS));
    }
    for sql in ["CREATE MQTT DEVICE fan TOKEN 'hush-2' INTO plant.fans", "ALTER MQTT DEVICE pump 'hush-3'"] {
        let error = server.sql_error(sql);
        assert!(!error.contains("hush"), "{error}");
    }
    assert!(server.terminate().success());
    let (log, snapshot) =
        (server.log(), std::fs::read(server.data_dir().join("mnode/mnode.snapshot")).unwrap());
    assert!(log.contains("login failed") && !log.contains("hush"), "{log}");
    assert!(!String::from_utf8_lossy(&snapshot).contains("hush"));
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_device_defined_through_any_node_logs_in_on_all() {
    use super::LISTEN;
    use crate::support::{Cluster, ClusterOptions, wait_for};

    let options = ClusterOptions { args: LISTEN.map(str::to_owned).into(), ..ClusterOptions::default() };
    let cluster = Cluster::start_with(options).await;
    cluster.node(1).sql("CREATE DATABASE plant VGROUPS 1");
    for id in cluster.up() {
        let token = rows(cluster.node(id), &format!("CREATE MQTT DEVICE d{id} INTO plant.s")).remove(0);
        cluster.node(id).sql(&format!("GRANT MQTT SUBSCRIBE 'a/#' TO d{id}"));
        for node in cluster.up().into_iter().map(|other| cluster.node(other)) {
            wait_for("the grant", || async { node.sql("SHOW MQTT GRANTS").contains(&format!("d{id},")) })
                .await;
            assert_eq!(Client::connect(node, Version::V5, &Login::token(&token)).subscribe("a/b", 1), 1);
        }
    }
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn every_node_queues_for_a_subscription_once_it_is_acknowledged() {
    use super::{LISTEN, persistent};
    use crate::support::{Cluster, ClusterOptions};

    let options = ClusterOptions { args: LISTEN.map(str::to_owned).into(), ..ClusterOptions::default() };
    let mut cluster = Cluster::start_with(options).await;
    let login = persistent(Login::root(), "c");
    let publisher = |server: &Server| Client::connect(server, Version::V5, &Login::root());
    // A live delivery would hide a missed queue, but its packet id is below those of queued messages.
    let assert_queued = |subscriber: &mut Client, publisher: &mut Client, topic: &str| {
        assert_eq!(publisher.publish(topic, "x"), Some(0));
        let received = subscriber.receive();
        assert!(received.topic == topic && received.id >= Some(0x8000), "{received:?}");
    };
    let mut publishers = [1, 2, 3].map(|id| publisher(cluster.node(id)));
    for id in cluster.up() {
        let mut subscriber = Client::connect(cluster.node(id), Version::V5, &login);
        for (n, publisher) in publishers.iter_mut().enumerate() {
            assert_eq!(subscriber.subscribe(&format!("{id}/{n}"), 1), 1);
            assert_queued(&mut subscriber, publisher, &format!("{id}/{n}"));
        }
        subscriber.disconnect();
    }

    // The mnode's leader misses a subscription, and publishes as soon as it is back.
    let leader = cluster.leader(1).await;
    cluster.kill(leader);
    let mut subscriber = Client::connect(cluster.node(leader % 3 + 1), Version::V5, &login);
    assert_eq!(subscriber.subscribe("missed", 1), 1);
    cluster.restart(leader);
    assert_queued(&mut subscriber, &mut publisher(cluster.node(leader)), "missed");
}
