//! Certificates that peers refuse.

use client::Connection;

use super::column;
use crate::mqtt::secured::{Certified, authority, issue, issue_until};
use crate::support::{Cluster, ClusterOptions, query, wait_for};

const YEAR_2000: u64 = 946_684_800;
const COUNT: &str = "SELECT COUNT(*) FROM d.m";

/// Waits until SHOW DNODES and the error of a query both contain `cause`.
async fn await_named(connection: &Connection, cause: &str) {
    wait_for(&format!("SHOW DNODES has {cause}"), || async {
        let notes = column::<String>(connection, "SELECT note FROM information_schema.ins_dnodes").await;
        notes.iter().any(|note| note.contains(cause))
    })
    .await;
    wait_for(&format!("an error has {cause}"), || async {
        let counted = async { connection.sql(COUNT).await?.rows().await };
        counted.await.is_err_and(|error| error.message().contains(cause) && error.help().contains("SIGHUP"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_peer_is_named_and_returns_after_a_reload() {
    // The nodes share the files, but each reads them only when it starts or reloads.
    let dir = tempfile::tempdir().unwrap();
    let [cert, key, ca] = ["cert", "key", "ca"].map(|name| dir.path().join(name).display().to_string());
    let install = |own: Certified| {
        std::fs::write(&cert, own.pem()).unwrap();
        std::fs::write(&key, own.key().serialize_pem()).unwrap();
    };
    let (old_ca, new_ca) = (authority("old"), authority("new"));
    install(issue("node", &old_ca));
    std::fs::write(&ca, old_ca.pem()).unwrap();
    let args = ["--tls-cert", &cert, "--tls-key", &key, "--tls-peer-ca", &ca].map(str::to_owned).into();
    let options =
        ClusterOptions { nodes: 2, args, proxies: false, ca_file: Some(ca.clone()), ..Default::default() };
    let mut cluster = Cluster::start_with(options).await;
    let connection = cluster.connect_to(1).await;
    query(&connection, "CREATE DATABASE d VGROUPS 2").await;
    query(&connection, "CREATE STABLE d.m (ts TIMESTAMP, v INT) TAGS (g INT)").await;

    cluster.terminate(2);
    install(issue_until("node", &old_ca, YEAR_2000));
    cluster.restart(2);
    let expired =
        format!("peer={} cause=the server's certificate expired at 2000-01-01", cluster.endpoint(2));
    await_named(&connection, &expired).await;
    cluster.node(1).await_log(&expired);
    cluster.node(2).await_log(&format!("path={cert} not_after=2000-01-01"));
    cluster.node(2).await_log("it has expired or is not valid yet");

    // The renewal is from an issuer that only its own node has heard of.
    install(issue("node", &new_ca));
    std::fs::write(&ca, old_ca.pem() + &new_ca.pem()).unwrap();
    cluster.node(2).reload().unwrap();
    await_named(&connection, "from an unknown CA").await;
    cluster.node(1).await_log(&format!("trusts only tls_peer_ca={ca}"));

    cluster.node(1).reload().unwrap();
    cluster.await_healthy().await;
    query(&connection, COUNT).await;

    // An open connection outlasts the certificate.
    install(issue_until("node", &old_ca, YEAR_2000));
    cluster.node(1).reload().unwrap();
    let own = "SELECT status FROM information_schema.ins_dnodes WHERE id = 1 AND note LIKE '%expired at 2000-01-01%'";
    assert_eq!(column::<String>(&connection, own).await, ["unreachable"]);
}
