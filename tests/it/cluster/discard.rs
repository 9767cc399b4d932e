//! A data file that is damaged on every replica is given up.

use super::{column, live_vgroups};
use crate::support::{Cluster, query, wait_for};

#[tokio::test(flavor = "multi_thread")]
async fn a_file_is_given_up_only_once_no_replica_can_have_it() {
    let mut cluster = Cluster::start().await;
    let connection = cluster.connect_to(1).await;
    query(&connection, "CREATE DATABASE d VGROUPS 1 REPLICA 3").await;
    query(&connection, "CREATE TABLE d.n (ts TIMESTAMP, v INT)").await;
    query(&connection, "INSERT INTO d.n VALUES (1700000000000, 1)").await;
    query(&connection, "FLUSH DATABASE d").await;
    query(&connection, "INSERT INTO d.n VALUES (1700000000001, 2)").await;
    let vgroup = live_vgroups(&connection, "d").await[0];
    let paths = [1, 2, 3].map(|dnode| {
        let dir = cluster.node(dnode).data_dir().join(format!("vnode/{vgroup}/data"));
        std::fs::read_dir(dir).unwrap().next().unwrap().unwrap().path()
    });
    let discard =
        format!("DROP DAMAGED FILE '{}' ON VGROUP {vgroup}", paths[0].file_name().unwrap().to_str().unwrap());
    let damage = |path: &std::path::Path| {
        let mut bytes = std::fs::read(path).unwrap();
        bytes[10] ^= 1;
        std::fs::write(path, bytes).unwrap();
    };

    cluster.kill(3);
    paths.iter().for_each(|path| damage(path));
    let refusal = connection.sql(&discard).await.err().unwrap();
    assert!(refusal.message().contains("dnode=3 may have a good copy"), "{refusal}");

    cluster.restart(3);
    wait_for("the file is given up", || async { connection.sql(&discard).await.is_ok() }).await;
    wait_for("the other replicas are whole", || async {
        let Ok(result) = connection.sql("CHECK DATABASE d").await else { return false };
        let Ok(checked) = result.rows().await else { return false };
        checked.iter().filter(|row| row.by_name::<String>("status").unwrap() == "ok").count() == 3
    })
    .await;
    assert_eq!(column::<i32>(&connection, "SELECT v FROM d.n").await, [2]);
}
