//! FINALIZE UPGRADE, and the format of directories and backups before and after it.

use std::fs;
use std::process::Command;

use client::{Code, Connection};
use serde_json::Value;

use super::{column, metric};
use crate::support::{Cluster, Server, connect, number, query, wait_for};

const RELEASE: &str = env!("CARGO_PKG_VERSION");
const RELEASES: &str = "SELECT `release` FROM information_schema.ins_dnodes";

async fn level(connection: &Connection) -> i64 {
    number(connection, "SELECT `level` FROM information_schema.ins_cluster").await
}

fn format_of(server: &Server) -> u32 {
    let line = fs::read_to_string(server.data_dir().join("FORMAT")).unwrap();
    line.trim().strip_prefix("tidemark data format ").unwrap().parse().unwrap()
}

fn set_format(server: &Server, format: u32) {
    fs::write(server.data_dir().join("FORMAT"), format!("tidemark data format {format}\n")).unwrap();
}

fn formats(cluster: &Cluster) -> [u32; 3] {
    [1, 2, 3].map(|id| format_of(cluster.node(id)))
}

/// The format of a backup through a node that does not lead the mnode.
async fn backup_format(cluster: &Cluster) -> Option<u64> {
    let (follower, dir) = (cluster.leader(1).await % 3 + 1, tempfile::tempdir().unwrap());
    let backups = dir.path().join("backups");
    let output = cluster.node(follower).run("backup", &[backups.to_str().unwrap()]);
    assert!(output.status.success(), "{output:?}");
    let file = fs::read_dir(backups.join("manifests")).unwrap().next().unwrap().unwrap().path();
    let manifest: Value = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
    manifest["content"]["listing"]["format"].as_u64()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_keeps_the_previous_format_until_it_is_finalized() {
    let mut cluster = Cluster::start_at_previous_level().await;
    let connection = cluster.connect_to(2).await;
    assert_eq!((level(&connection).await, formats(&cluster)), (12, [12; 3]));
    assert_eq!(column::<String>(&connection, RELEASES).await, [RELEASE; 3]);
    let gauges = ["cluster_level", "cluster_level_supported"].map(|series| metric(cluster.node(2), series));
    assert_eq!(gauges, [Some(12.0), Some(13.0)]);
    assert_eq!(backup_format(&cluster).await, Some(12));

    // An offline node stops it before any change.
    cluster.terminate(3);
    let refusal = match connection.sql("FINALIZE UPGRADE").await {
        Ok(result) => result.rows().await.expect_err("it is refused"),
        Err(error) => error,
    };
    assert_eq!(refusal.code(), Code::DnodeOffline);
    assert!(refusal.message().contains(&format!("dnode 3 at {}", cluster.endpoint(3))), "{refusal}");
    assert_eq!((level(&connection).await, formats(&cluster)), (12, [12; 3]));

    let (dir, copy) = (cluster.node(3).data_dir(), cluster.node(3).scratch().join("copy"));
    assert!(Command::new("cp").arg("-a").args([&dir, &copy]).status().unwrap().success());

    // A start that is refused raises nothing, and one that succeeds raises only to the cluster's level.
    set_format(cluster.node(3), 11);
    for secret in [None, Some("another secret, long enough")] {
        let log = cluster.try_restart(3, secret).unwrap_err();
        assert!(log.contains("0x6f30"), "{log}");
        assert_eq!(format_of(cluster.node(3)), 11);
    }
    cluster.restart(3);
    cluster.await_healthy().await;
    assert_eq!(formats(&cluster), [12; 3]);

    for _ in 0..2 {
        query(&connection, "FINALIZE UPGRADE").await;
        assert_eq!((level(&connection).await, formats(&cluster)), (13, [13; 3]));
    }
    assert_eq!(backup_format(&cluster).await, Some(13));

    // A directory from before the statement follows the level in the log.
    cluster.terminate(3);
    cluster.wipe(3);
    fs::rename(&copy, &dir).unwrap();
    assert_eq!(format_of(cluster.node(3)), 12);
    cluster.restart(3);
    cluster.await_healthy().await;
    let returned = cluster.connect_to(3).await;
    wait_for("the copy has the level", || async { level(&returned).await == 13 }).await;
    assert_eq!(formats(&cluster), [13; 3]);

    // A wiped node takes the level.
    cluster.terminate(3);
    cluster.wipe(3);
    cluster.restart(3);
    cluster.await_healthy().await;
    assert_eq!((level(&cluster.connect_to(3).await).await, formats(&cluster)), (13, [13; 3]));

    // The executors of the other nodes report through a peer call.
    wait_for("each executor has announced its release", || async {
        let rows = query(&connection, "SHOW EXECUTORS").await;
        Vec::from_iter(rows.iter().map(|row| row.by_name::<String>("release").unwrap())) == [RELEASE; 3]
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_has_the_newest_level_also_with_an_older_format_file() {
    let mut server = Server::start();
    assert_eq!(format_of(&server), 13);
    server.kill();
    set_format(&server, 12);
    server.start_again();
    let connection = connect(&server).await;
    assert_eq!((level(&connection).await, format_of(&server)), (13, 13));
    assert_eq!(column::<String>(&connection, RELEASES).await, [RELEASE]);
    query(&connection, "FINALIZE UPGRADE").await;
}
