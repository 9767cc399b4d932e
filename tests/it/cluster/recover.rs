//! `tidemark recover`: a new cluster from the nodes that are left of one without a majority.

use std::path::{Path, PathBuf};
use std::process::Command;

use client::{Connection, Consumer};

use super::{column, hosts, live_vgroups};
use crate::support::{
    Cluster, ClusterOptions, SECRET, Server, connect, consumer, number, query, read_to_the_end, tidemark,
    wait_for,
};

const STORED: &str = "SELECT v FROM d.m ORDER BY v";

async fn prepare(connection: &Connection, options: &str) {
    query(connection, &format!("CREATE DATABASE d {options}")).await;
    query(connection, "CREATE STABLE d.m (ts TIMESTAMP, v INT) TAGS (g INT)").await;
    query(connection, "CREATE TOPIC t AS SELECT v FROM d.m").await;
}

/// Writes one row for each value, spread over 16 tables.
async fn write(connection: &Connection, values: std::ops::Range<i64>) {
    let row =
        |v| format!(" d.t{0} USING d.m TAGS ({0}) (ts, v) VALUES ({1}, {v})", v % 16, 1_700_000_000_000 + v);
    query(connection, &format!("INSERT INTO{}", String::from_iter(values.map(row)))).await;
}

/// Joins the group `g`, and returns the values that it has yet to read, in ascending order.
async fn consume(connection: &Connection) -> (Consumer, Vec<i64>) {
    let consumer =
        consumer(connection, "g", &[("auto.offset.reset", "earliest"), ("enable.auto.commit", "false")]);
    consumer.subscribe(["t"]).await.unwrap();
    let messages = read_to_the_end(&consumer).await.unwrap();
    let mut values =
        Vec::from_iter(messages.iter().flat_map(|m| m.rows().map(|row| row.get::<i64>(0).unwrap())));
    values.sort_unstable();
    (consumer, values)
}

/// Returns once every running replica of `d` and of the metadata has all records so far.
async fn await_replicated(connection: &Connection) {
    // A change of the metadata returns when all reachable nodes have it.
    query(connection, "ALTER ALL DNODES 'mqRebalanceInterval' '2'").await;
    let checked = query(connection, "CHECK DATABASE d").await;
    assert!(checked.iter().all(|row| row.by_name::<String>("status").unwrap() == "ok"));
}

fn recover(survivors: &[PathBuf], target: &Path) -> Command {
    let mut command = tidemark();
    command.arg("recover").args(survivors).arg("--data-dir").arg(target);
    command
}

/// What the command printed, as `Err` if it failed.
fn outcome(command: &mut Command) -> Result<String, String> {
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(text) } else { Err(text) }
}

/// A stopped server whose data directory does not exist.
fn new_machine() -> Server {
    let mut server = Server::start();
    server.kill();
    std::fs::remove_dir_all(server.data_dir()).unwrap();
    server
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_replica_becomes_a_cluster_that_the_old_nodes_cannot_join() {
    let mut cluster = Cluster::start().await;
    let connection = cluster.connect_to(1).await;
    prepare(&connection, "VGROUPS 2 REPLICA 3").await;
    query(&connection, "CREATE DATABASE single VGROUPS 3 REPLICA 1").await;
    query(&connection, "CREATE STABLE single.m (ts TIMESTAMP, v INT) TAGS (g INT)").await;
    write(&connection, 0..50).await;
    query(&connection, "FLUSH DATABASE d").await;
    let (consumer, _) = consume(&connection).await;
    consumer.commit_all_sync().await.unwrap();
    write(&connection, 50..100).await;
    await_replicated(&connection).await;

    let mut recovered = new_machine();
    let (survivor, target) = ([cluster.node(3).data_dir()], recovered.data_dir());
    let refused = outcome(&mut recover(&survivor, &target)).unwrap_err();
    assert!(refused.contains("data directory is in use"), "{refused}");

    // The survivor misses the last rows.
    cluster.kill(3);
    write(&connection, 100..120).await;
    [1, 2].into_iter().for_each(|id| cluster.kill(id));
    drop((consumer, connection));
    let preview = outcome(recover(&survivor, &target).arg("--dry-run")).unwrap();
    assert!(!target.exists());
    let lines = |text: &str| preview.lines().filter(|line| line.contains(text)).count();
    let expected = [
        "metadata: last version",
        "of database d: last version",
        "single: NO REPLICA",
        "consumer group g on t",
    ];
    assert_eq!(expected.map(lines), [1, 2, 2, 1], "{preview}");

    // A run that was killed leaves its staging directory.
    let name = target.file_name().unwrap().display();
    std::fs::create_dir_all(target.with_file_name(format!(".{name}.restoring")).join("mnode/wal")).unwrap();
    let report = outcome(&mut recover(&survivor, &target)).unwrap();
    assert!(report.contains("ALTER DATABASE `d` REPLICA 3"), "{report}");
    assert!(report.contains("are not told that later writes are gone"), "{report}");
    assert!(outcome(&mut recover(&survivor, &target)).unwrap_err().contains("not empty"));
    outcome(tidemark().arg("verify").arg(&target)).unwrap();

    recovered.reconfigure(&[], Some(SECRET));
    recovered.start_again();
    let connection = connect(&recovered).await;
    assert_eq!(column::<i64>(&connection, STORED).await, Vec::from_iter(0..100));
    assert_eq!(consume(&connection).await.1, Vec::from_iter(50..100));
    for table in 0..16 {
        query(&connection, &format!("INSERT INTO single.t{table} USING single.m TAGS (1) VALUES (now, 1)"))
            .await;
    }
    assert_eq!(number(&connection, "SELECT COUNT(*) FROM single.m").await, 16);

    // The old nodes return with the same secret, and one is even given the new address. They stay a cluster of their own.
    [3, 1].into_iter().for_each(|id| cluster.restart(id));
    cluster.try_restart_joining(2, recovered.address(), Some(SECRET)).unwrap();
    cluster.await_healthy().await;
    let old = cluster.connect_to(3).await;
    write(&old, 120..130).await;
    assert_eq!(column::<i64>(&old, STORED).await, Vec::from_iter(0..130));
    await_replicated(&old).await;
    (1..=3).for_each(|id| cluster.kill(id));

    let _joined =
        [(); 2].map(|()| Server::try_start(&["--join", recovered.address()], Some(SECRET)).unwrap());
    for database in ["d", "single"] {
        let statement = format!("ALTER DATABASE {database} REPLICA 3");
        wait_for("the database has three replicas", || async { connection.sql(&statement).await.is_ok() })
            .await;
    }
    assert_eq!(query(&connection, "SHOW DNODES").await.iter().count(), 3);
    write(&connection, 200..210).await;
    assert_eq!(column::<i64>(&connection, STORED).await, Vec::from_iter((0..100).chain(200..210)));
    await_replicated(&connection).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_vgroup_comes_from_the_survivor_with_the_newest_replica() {
    let mut cluster = Cluster::start_with(ClusterOptions { nodes: 4, ..ClusterOptions::default() }).await;
    let connection = cluster.connect_to(1).await;
    prepare(&connection, "VGROUPS 4 REPLICA 3").await;
    write(&connection, 0..50).await;
    query(&connection, "SPLIT VGROUP 2").await;
    await_replicated(&connection).await;

    // Node 4 falls behind. Nodes 2 and 3 are lost later, which leaves some vgroup without a majority.
    cluster.kill(4);
    query(&connection, "ALTER STABLE d.m ADD COLUMN w INT").await;
    write(&connection, 50..100).await;
    let mut expected = Vec::from_iter(0..50);
    let tables = "SELECT table_name FROM information_schema.ins_tables WHERE db_name = 'd' AND vgroup_id =";
    for vgroup in live_vgroups(&connection, "d").await {
        if hosts(&connection, vgroup).await.contains(&1) {
            for table in column::<String>(&connection, &format!("{tables} {vgroup}")).await {
                expected.extend(
                    column::<i64>(&connection, &format!("SELECT v FROM d.{table} WHERE v >= 50")).await,
                );
            }
        }
    }
    expected.sort_unstable();
    assert!(expected.len() > 50 && expected.len() < 100, "{expected:?}");
    query(&connection, "CHECK DATABASE d").await;
    [1, 2, 3].into_iter().for_each(|id| cluster.kill(id));

    let mut recovered = new_machine();
    let survivors = [4, 1].map(|id| cluster.node(id).data_dir());
    let report = outcome(&mut recover(&survivors, &recovered.data_dir())).unwrap();
    assert!(!report.contains("NO REPLICA"), "{report}");
    recovered.start_again();
    let connection = connect(&recovered).await;
    assert_eq!(column::<i64>(&connection, "SELECT v FROM d.m WHERE w IS NULL ORDER BY v").await, expected);
    write(&connection, 50..100).await;
    assert_eq!(column::<i64>(&connection, STORED).await, Vec::from_iter(0..100));

    recovered.kill();
    let mixed = [cluster.node(1).data_dir(), recovered.data_dir()];
    let refused = outcome(recover(&mixed, Path::new("unused")).arg("--dry-run")).unwrap_err();
    assert!(refused.contains("belongs to no cluster"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_children_are_split_again_from_a_replica_that_has_missed_the_split() {
    let mut cluster = Cluster::start().await;
    let connection = cluster.connect_to(1).await;
    prepare(&connection, "VGROUPS 1 REPLICA 3").await;
    write(&connection, 0..50).await;
    await_replicated(&connection).await;
    cluster.kill(3);
    query(&connection, "SPLIT VGROUP 2").await;
    write(&connection, 50..60).await;
    [1, 2].into_iter().for_each(|id| cluster.kill(id));
    let survivors = [1, 3].map(|id| cluster.node(id).data_dir());
    ["vnode/3", "vnode/4"]
        .into_iter()
        .for_each(|child| std::fs::remove_dir_all(survivors[0].join(child)).unwrap());

    let mut recovered = new_machine();
    let report = outcome(&mut recover(&survivors, &recovered.data_dir())).unwrap();
    assert_eq!(report.matches("SPLIT AGAIN from vgroup 2").count(), 2, "{report}");
    outcome(tidemark().arg("verify").arg(recovered.data_dir())).unwrap();
    recovered.start_again();
    let connection = connect(&recovered).await;
    assert_eq!(column::<i64>(&connection, STORED).await, Vec::from_iter(0..50));
    write(&connection, 60..70).await;
    assert_eq!(consume(&connection).await.1, Vec::from_iter((0..50).chain(60..70)));
}
