//! A backup of a cluster becomes a single node.

use super::restored::{Backups, consume, now, prepare, stored, write};
use crate::support::{Cluster, SECRET, Server, connect, query, wait_for};

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_restored_as_one_node_that_can_grow() {
    let (mut cluster, backups) = (Cluster::start().await, Backups::new());
    let connection = cluster.connect().await;
    prepare(cluster.node(1), "VGROUPS 3 REPLICA 3");
    write(&connection, 0..50).await;
    let (consumer, _) = consume(&connection).await;
    consumer.commit_all_sync().await.unwrap();
    backups.take(cluster.node(2));

    // The second backup comes from other replicas.
    cluster.kill(1);
    let connection = cluster.connect_to(3).await;
    write(&connection, 50..100).await;
    let time = now();
    write(&connection, 100..150).await;
    backups.take(cluster.node(3));
    for node in cluster.up() {
        wait_for("the snapshots are removed", || async {
            let scratch = std::fs::read_dir(cluster.node(node).data_dir().join("tmp"));
            scratch.is_ok_and(|mut entries| entries.next().is_none())
                || !cluster.node(node).data_dir().join("tmp").exists()
        })
        .await;
    }
    drop((consumer, cluster));

    let (earlier, _) = backups.restore(Some(&time));
    assert_eq!(stored(&connect(&earlier).await).await, Vec::from_iter(0..100));

    let (mut restored, report) = backups.restore(None);
    assert!(report.contains("ALTER DATABASE `d` REPLICA 3"), "{report}");
    assert_eq!(consume(&connect(&restored).await).await.1, Vec::from_iter(50..150));
    restored.kill();
    restored.reconfigure(&[], Some(SECRET));
    restored.start_again();
    let joined = [(); 2].map(|()| Server::try_start(&["--join", restored.address()], Some(SECRET)).unwrap());
    let connection = connect(&joined[0]).await;
    assert_eq!(query(&connection, "SHOW DNODES").await.iter().count(), 3);
    wait_for("the database has three replicas", || async {
        connection.sql("ALTER DATABASE d REPLICA 3").await.is_ok()
    })
    .await;
    write(&connection, 150..160).await;
    assert_eq!(stored(&connection).await, Vec::from_iter(0..160));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offline_vgroup_fails_the_backup() {
    let mut cluster = Cluster::start().await;
    prepare(cluster.node(1), "VGROUPS 3 REPLICA 1");
    cluster.kill(3);
    let output = Backups::new().try_take(cluster.node(1));
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("cannot back up vgroup"), "{error}");
}
