//! A source over TLS, and one on a cluster.

use model::Code;
use rcgen::{CertificateParams, KeyPair};

use super::brokers::{Broker as _, TOPIC};
use super::{INTO, await_shown, await_values, create, shown};
use crate::integrations::{Fixture, Session};
use crate::support::mosquitto::Mosquitto;
use crate::support::{Cluster, ClusterOptions, ReservedPort};

#[tokio::test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn an_mqtt_source_verifies_its_broker_and_reads_over_tls() {
    let [(certificate, key), (other, _)] = [(); 2].map(|()| {
        let key = KeyPair::generate().unwrap();
        let certificate =
            CertificateParams::new(["127.0.0.1".to_owned()]).unwrap().self_signed(&key).unwrap();
        (certificate.pem(), key.serialize_pem())
    });
    let (fixture, mut broker, reserved) = (Fixture::start().await, Mosquitto::stopped(), ReservedPort::new());
    let port = reserved.address.port();
    broker.configure(&format!("listener {port} 127.0.0.1"));
    broker.configure_file("certfile", &certificate);
    broker.configure_file("keyfile", &key);
    broker.start_again();
    let source = |trusted: &str| {
        let tls = format!("'ssl' = true, 'credentials.caCert' = '{trusted}'");
        format!(
            "TYPE MQTT CHECK WITH ('host' = '127.0.0.1', 'port' = {port}, 'filters' = '{TOPIC}', {tls}) {INTO}"
        )
    };

    let refused = fixture.error(&format!("CREATE SOURCE src {}", source(&other))).await;
    assert!(
        refused.code() == Code::ConnectionCheck && refused.to_string().contains("certificate"),
        "{refused}"
    );
    create(&fixture, &source(&certificate)).await;
    broker.send_readings(0..2_000);
    await_values(&fixture, "d.s", 0..2_000).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn another_node_continues_a_source_when_its_node_dies() {
    let options = ClusterOptions { proxies: false, ..ClusterOptions::default() };
    let (mut cluster, broker) = (Cluster::start_with(options).await, Mosquitto::start());
    let session = Session(cluster.connect().await);
    session.run("CREATE DATABASE d VGROUPS 2 REPLICA 3").await;
    session.run(&format!("CREATE SOURCE src {} {INTO}", broker.source(TOPIC, ""))).await;
    await_shown(&session, "state", "Active").await;
    broker.send_readings(0..100);
    await_values(&session, "d.s", 0..100).await;

    let executor: String = shown(&session, "executors").await.unwrap();
    let node = cluster.up().into_iter().find(|node| executor.ends_with(&format!("-dnode{node}"))).unwrap();
    broker.send_readings(100..200);
    cluster.kill(node);
    broker.send_readings(200..300);
    await_values(&Session(cluster.connect().await), "d.s", 0..300).await;
}
