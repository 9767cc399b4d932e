//! Three nodes that share a cold store.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use client::{Code, Connection};

use super::faults::{SHORT_TIMEOUT, fail_and_recover};
use super::rows::{self, DAYS, assert_whole, files, stubs};
use super::site::{assert_undamaged, await_sweep, compact, failure, scrub, total, vgroup};
use super::store::{EAGER_SWEEPS, Settings, Store, key_of};
use crate::streams::sorted_rows;
use crate::support::{Cluster, ClusterOptions, query, sql_refusal, wait_for};

const NODES: [u32; 3] = [1, 2, 3];

/// Moves the old rows of a database with these options. The connection is to node 1.
async fn start(store: &Store, settings: Settings<'_>, options: &str) -> (Cluster, Connection) {
    let variables = store.variables(settings);
    let mut cluster =
        Cluster::start_with(ClusterOptions { variables, proxies: false, ..ClusterOptions::default() }).await;
    let db = cluster.connect_to(1).await;
    rows::create(&db, "d", &format!("SS_KEEPLOCAL 1d {options}")).await;
    cluster.await_healthy().await;
    query(&db, "SSMIGRATE DATABASE d").await;
    (cluster, db)
}

/// Waits until exactly these nodes have the two stubs, and no node has another file of the old rows.
async fn await_stubs(cluster: &Cluster, holders: &[u32]) {
    let is_done = |id: u32| {
        let expected = if holders.contains(&id) { DAYS } else { 0 };
        (stubs(cluster.node(id)).len(), files(cluster.node(id)).len()) == (expected, expected)
    };
    wait_for(&format!("{holders:?} have the stubs"), || async { cluster.up().into_iter().all(is_done) })
        .await;
}

/// Makes every replica read every row.
async fn assert_replicas_are_whole(db: &Connection) {
    let report = query(db, "CHECK DATABASE d").await;
    let statuses = Vec::from_iter(report.iter().map(|row| row.by_name::<String>("status").unwrap()));
    assert_eq!(statuses, ["ok"; 3], "{report:?}");
    assert_whole(db).await;
}

/// Waits until the nodes have replaced these stubs, and know of no lost object.
async fn await_repair(cluster: &mut Cluster, db: &Connection, lost: &[PathBuf]) {
    wait_for("the lost files are replaced", || async { !lost.iter().any(|stub| stub.exists()) }).await;
    wait_for("no file is lost", || async { total(db, "lost_files").await == 0 }).await;
    cluster.await_healthy().await;
}

pub async fn replicas_move_without_downloads_and_outlast_faults(store: Store) {
    let settings = [EAGER_SWEEPS, [SHORT_TIMEOUT].as_slice()].concat();
    let (mut cluster, db) = start(&store, &settings, "").await;
    let (parts, vgroup) = (store.parts(), vgroup(&db).await);
    let target = cluster.leader(vgroup as u32).await % 3 + 1;
    query(&db, &format!("REDISTRIBUTE VGROUP {vgroup} DNODE {target}")).await;
    await_stubs(&cluster, &[target]).await;
    await_sweep(&db, "in use: 2, unused: 0").await;
    query(&db, "ALTER DATABASE d REPLICA 3").await;
    await_stubs(&cluster, &NODES).await;
    cluster.await_healthy().await;
    assert_eq!(store.proxy().counts().downloads, 0);
    assert_eq!(store.parts(), parts, "new replicas share their source's objects");

    let before = NODES.map(|id| stubs(cluster.node(id)));
    fail_and_recover(&db, store.proxy()).await;
    assert_replicas_are_whole(&db).await;
    assert_undamaged(&db, &NODES.map(|id| cluster.node(id))).await;
    assert_eq!(NODES.map(|id| stubs(cluster.node(id))), before);

    // A node that is offline may need any object.
    cluster.kill(3);
    cluster.leader(1).await;
    cluster.leader(vgroup as u32).await;
    query(&db, "ALTER DATABASE d KEEP 30").await;
    await_stubs(&cluster, &[]).await;
    await_sweep(&db, "dnode 3 does not answer").await;
    assert_eq!(store.parts(), parts);
    cluster.restart(3);
    // The node replays the check, whose view holds the stubs for a minute. That is all the patience of `wait_for`.
    let released = async {
        while !stubs(cluster.node(3)).is_empty() {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::time::timeout(Duration::from_mins(3), released).await.unwrap();
    await_sweep(&db, "in use: 0, unused: 0").await;
    assert_eq!(store.parts(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended suite: three nodes"]
async fn extended_the_scrub_gets_lost_objects_repaired_from_other_replicas() {
    let store = Store::directory();
    let (mut cluster, db) = start(&store, &[], "REPLICA 3").await;
    await_stubs(&cluster, &NODES).await;
    assert_eq!(store.parts().len(), 3 * DAYS, "each replica uploads its own files");

    // Each replica loses an object, and only node 3 keeps the first day.
    let lost = [(1, 0), (2, 0), (3, 1)].map(|(id, day)| stubs(cluster.node(id)).remove(day));
    store.remove(&key_of(&lost[0]));
    store.corrupt(&lost[1]);
    fs::write(store.root().join(key_of(&lost[2])), b"short").unwrap();
    scrub(&db, "SCRUB WITH OBJECTS").await;
    await_repair(&mut cluster, &db, &lost).await;
    query(&db, "SSMIGRATE DATABASE d").await;
    await_stubs(&cluster, &NODES).await;
    assert_replicas_are_whole(&db).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended suite: three nodes"]
async fn extended_a_rebuild_does_not_replace_the_only_good_copy() {
    let store = Store::directory();
    let (mut cluster, db) = start(&store, &[], "REPLICA 3").await;
    await_stubs(&cluster, &NODES).await;
    let (vgroup, good) = (vgroup(&db).await, stubs(cluster.node(3)));
    cluster.kill(3);
    fs::write(cluster.node(3).data_dir().join(format!("vnode/{vgroup}/vote")), b"").unwrap();
    // No node knows of this loss when node 3 asks for a new replica.
    let lost = [stubs(cluster.node(1)), stubs(cluster.node(2))].concat();
    for stub in &lost {
        store.remove(&key_of(stub));
    }
    cluster.restart(3);
    cluster.node(3).await_log("error[0x6f0e]");
    scrub(&db, "SCRUB").await;
    await_repair(&mut cluster, &db, &lost).await;
    assert_eq!(stubs(cluster.node(3)), good);
    assert_replicas_are_whole(&db).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended suite: three nodes"]
async fn extended_a_snapshot_with_a_lost_object_is_not_installed() {
    let store = Store::directory();
    let (mut cluster, db) = start(&store, &[], "REPLICA 3 WAL_RETENTION_PERIOD 0").await;
    await_stubs(&cluster, &NODES).await;
    let (vgroup, good) = (vgroup(&db).await as u32, stubs(cluster.node(3)));
    cluster.kill(3);
    cluster.leader(1).await;
    cluster.leader(vgroup).await;
    // Node 3 then needs records that the leader no longer has.
    for _ in 0..2 {
        for sql in ["INSERT INTO d.c0 VALUES (now, 0, 'new')", "FLUSH DATABASE d", "TRIM DATABASE d WAL"] {
            wait_for(sql, || async { sql_refusal(&db, sql).await.is_none() }).await;
        }
    }
    let objects = [1, 2].map(|id| store.root().join(key_of(&stubs(cluster.node(id))[0])));
    let contents = objects.each_ref().map(|object| fs::read(object).unwrap());
    for object in &objects {
        fs::remove_file(object).unwrap();
    }
    cluster.restart(3);
    cluster.node(3).await_log("error[0x6f0e]");
    assert_eq!(stubs(cluster.node(3)), good);

    for (object, content) in objects.iter().zip(contents) {
        fs::write(object, content).unwrap();
    }
    scrub(&db, "SCRUB").await;
    cluster.node(3).await_log(&format!("installed a snapshot vgroup={vgroup}"));
    cluster.await_healthy().await;
    assert_replicas_are_whole(&db).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended suite: three nodes"]
async fn extended_to_local_waits_for_every_replica() {
    const TO_LOCAL: &str = "SSMIGRATE DATABASE d TO LOCAL";
    let store = Store::directory();
    let (mut cluster, db) = start(&store, &[], "REPLICA 3").await;
    let vgroup = vgroup(&db).await as u32;
    query(&db, "ALTER DATABASE d SS_KEEPLOCAL 0").await;
    cluster.kill(3);
    cluster.leader(1).await;
    cluster.leader(vgroup).await;
    let error = failure(&db, TO_LOCAL).await;
    assert!(error.code() == Code::DnodeOffline && error.message().contains("dnode 3"), "{error}");

    cluster.restart(3);
    cluster.await_healthy().await;
    query(&db, TO_LOCAL).await;
    fs::remove_dir_all(store.root()).unwrap();
    assert_eq!(total(&db, "remote_files").await, 0);
    assert_replicas_are_whole(&db).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended suite: three nodes"]
async fn extended_compact_names_a_replica_that_it_has_skipped() {
    let store = Store::directory();
    let (mut cluster, db) = start(&store, &[], "REPLICA 3").await;
    await_stubs(&cluster, &NODES).await;
    let (vgroup, old) = (vgroup(&db).await as u32, NODES.map(|id| stubs(cluster.node(id)).remove(0)));
    query(&db, &format!("DELETE FROM d.c0 WHERE ts = {}", rows::START_MS)).await;
    cluster.kill(3);
    cluster.leader(1).await;
    cluster.leader(vgroup).await;
    query(&db, "COMPACT DATABASE d").await;
    let ended =
        "SELECT status FROM information_schema.ins_compacts WHERE status NOT IN ('waiting', 'running')";
    wait_for("the compaction ends", || async { !query(&db, ended).await.is_empty() }).await;
    assert_eq!(sorted_rows(&db, ended).await, ["failed"]);
    let note = query(&db, "SHOW COMPACTS").await.iter().next().unwrap().by_name::<String>("note").unwrap();
    assert!(note.starts_with(&format!("vgroup {vgroup}: ")) && note.contains("dnodes=3;"), "{note}");
    wait_for("the others are compacted", || async { !old[0].exists() && !old[1].exists() }).await;
    assert!(old[2].exists());

    cluster.restart(3);
    cluster.await_healthy().await;
    compact(&db, "COMPACT DATABASE d").await;
    wait_for("no replica uses an old object", || async { !old[2].exists() }).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended suite: three nodes"]
async fn extended_raising_replica_says_that_objects_are_shared_until_they_move_again() {
    let store = Store::directory();
    let (mut cluster, db) = start(&store, &[], "").await;
    query(&db, "CREATE DATABASE e VGROUPS 1 SS_KEEPLOCAL 1d").await;
    for (database, is_noted) in [("d", true), ("e", false)] {
        let output = cluster.node(1).run("sql", &["-s", &format!("ALTER DATABASE {database} REPLICA 3")]);
        assert!(output.status.success(), "{output:?}");
        assert_eq!(
            String::from_utf8_lossy(&output.stderr).contains("share the objects"),
            is_noted,
            "{output:?}"
        );
        wait_for("the replicas exist", || async { query(&db, "SHOW TRANSACTIONS").await.is_empty() }).await;
    }
    await_stubs(&cluster, &NODES).await;
    cluster.await_healthy().await;
    let objects = || {
        BTreeSet::from_iter(NODES.iter().flat_map(|&id| stubs(cluster.node(id))).map(|stub| key_of(&stub)))
    };
    assert_eq!(objects().len(), DAYS);

    query(&db, "ALTER DATABASE d SS_KEEPLOCAL 0").await;
    wait_for("the files are local", || async {
        sql_refusal(&db, "SSMIGRATE DATABASE d TO LOCAL").await.is_none()
    })
    .await;
    query(&db, "ALTER DATABASE d SS_KEEPLOCAL 1d").await;
    query(&db, "SSMIGRATE DATABASE d").await;
    await_stubs(&cluster, &NODES).await;
    assert_eq!(objects().len(), 3 * DAYS);
}
