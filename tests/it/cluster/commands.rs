//! The commands on a cluster, and after SPLIT VGROUP.

use std::process::{Child, Output, Stdio};

use client::Connection;

use super::live_vgroups;
use crate::replicate::everything;
use crate::support::{Cluster, Server, connect, number, query, tidemark, wait_for};

const START_MS: i64 = 1_700_000_000_000;
const TABLES: i64 = 12;

/// A command that is killed when the test ends, also by a panic.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn run(args: &[&str]) -> (bool, String) {
    let Output { status, stdout, stderr } = tidemark().args(args).output().unwrap();
    (status.success(), String::from_utf8([stdout, stderr].concat()).unwrap())
}

/// Rows, a schema change and a delete. Applied in another order or to other tables, they give other answers.
async fn change(connection: &Connection, step: i64) {
    let insert = |ts: i64| {
        let row =
            |n| format!("d.c{n} USING d.s TAGS ({n}) (ts, v) VALUES ({START_MS}, {step}) ({ts}, {step}) ");
        format!("INSERT INTO {}", (0..TABLES).map(row).collect::<String>())
    };
    let ts = START_MS + 10 * step;
    for sql in [
        insert(ts + 1),
        insert(ts + 2),
        format!("ALTER STABLE d.s ADD COLUMN added{step} INT"),
        format!("DELETE FROM d.s WHERE ts > {ts}"),
        insert(ts + 2),
    ] {
        query(connection, &sql).await;
    }
}

async fn split_newest(connection: &Connection) {
    let vgroup = *live_vgroups(connection, "d").await.last().unwrap();
    query(connection, &format!("SPLIT VGROUP {vgroup}")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replicate_follows_splits_and_a_failover() {
    let mut cluster = Cluster::start().await;
    let (from, target) = (cluster.connect().await, Server::start());
    let to = connect(&target).await;
    query(&from, "CREATE DATABASE d VGROUPS 2 REPLICA 3").await;
    query(&from, "CREATE TOPIC t WITH META AS DATABASE d").await;
    query(&from, "CREATE STABLE d.s (ts TIMESTAMP, v INT) TAGS (g INT)").await;
    let hosts = cluster.endpoints();
    let args = ["replicate", "--from", &hosts, "--to", target.address(), "--topic", "t"];

    // A new group starts behind two generations of splits. The target cannot have three replicas.
    for step in 0..2 {
        change(&from, step).await;
        split_newest(&from).await;
    }
    change(&from, 2).await;
    let (is_ok, text) = run(&[&args[..], &["--until-end"]].concat());
    assert!(is_ok && text.contains("REPLICA 1"), "{text}");
    assert_eq!(everything(&to, "d").await, everything(&from, "d").await);

    // A running one sees a split, and loses its node.
    let mut running = Running(tidemark().args(args).stdout(Stdio::null()).spawn().unwrap());
    let has_step = async |step: i64| {
        let sql = format!("SELECT COUNT(*) FROM d.s WHERE v = {step} AND ts = {START_MS}");
        let columns = "SELECT `columns` FROM information_schema.ins_stables WHERE db_name = 'd'";
        number(&to, &sql).await == TABLES && number(&to, columns).await == step + 3
    };
    change(&from, 3).await;
    wait_for("the copy follows", || has_step(3)).await;
    split_newest(&from).await;
    change(&from, 4).await;
    cluster.kill(1);
    cluster.restart(1);
    cluster.await_healthy().await;
    change(&from, 5).await;
    let wanted = everything(&from, "d").await;
    wait_for("the copy is equal", || async { everything(&to, "d").await == wanted }).await;
    assert!(running.0.try_wait().unwrap().is_none());
    drop(running);

    let (is_ok, text) =
        run(&["replicate", "--from", &cluster.endpoint(1), "--to", &cluster.endpoint(2), "--topic", "t"]);
    assert!(!is_ok && text.contains("into itself"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn import_and_subscribe_work_across_a_split_with_a_dead_address() {
    let mut cluster = Cluster::start().await;
    let (connection, hosts) = (cluster.connect().await, cluster.endpoints());
    query(&connection, "CREATE DATABASE d VGROUPS 1 REPLICA 3").await;
    query(&connection, "CREATE STABLE d.s (ts TIMESTAMP, v INT) TAGS (g INT)").await;
    query(&connection, "CREATE TOPIC t AS SELECT ts, tbname, v FROM d.s").await;
    let file = cluster.node(2).scratch().join("rows.csv");
    let import = |v: i64| {
        let rows: String = (0..20).map(|n| format!("{},{v},{n}\n", START_MS + v)).collect();
        std::fs::write(&file, format!("ts,v,g\n{rows}")).unwrap();
        let (is_ok, text) =
            run(&["import", file.to_str().unwrap(), "--into", "d.s", "--tags", "g", "-h", &hosts]);
        assert!(is_ok, "{text}");
    };
    import(1);
    split_newest(&connection).await;
    cluster.kill(1);
    import(2);

    let (is_ok, text) = run(&[
        "subscribe",
        "t",
        "-g",
        "g",
        "--from",
        "earliest",
        "--limit",
        "40",
        "-o",
        "json",
        "-h",
        &hosts,
    ]);
    let value = |line| serde_json::from_str::<serde_json::Value>(line).ok()?["row"]["v"].as_i64();
    assert!(is_ok, "{text}");
    assert_eq!(Vec::from_iter(text.lines().filter_map(value)), [[1; 20], [2; 20]].concat());
}

#[tokio::test(flavor = "multi_thread")]
async fn wal_repair_changes_only_logs_without_other_replicas() {
    let mut cluster = Cluster::start().await;
    let connection = cluster.connect().await;
    for (database, replicas) in [("three", 3), ("one", 1)] {
        query(&connection, &format!("CREATE DATABASE {database} VGROUPS 1 REPLICA {replicas}")).await;
        query(&connection, &format!("CREATE TABLE {database}.n (ts TIMESTAMP, v VARCHAR(20))")).await;
        for value in ["to be damaged", "later"] {
            query(&connection, &format!("INSERT INTO {database}.n VALUES (now, '{value}')")).await;
        }
    }
    let node = cluster.leader(3).await;
    let wal = |vgroup: u32| cluster.node(node).data_dir().join(format!("vnode/{vgroup}/wal"));
    let (dir, wals) = (cluster.node(node).data_dir(), [wal(2), wal(3)]);
    let find = |wal: &std::path::Path| {
        std::fs::read_dir(wal).unwrap().flatten().find_map(|file| {
            let bytes = std::fs::read(file.path()).ok()?;
            let at = bytes.windows(13).position(|text| text == b"to be damaged")?;
            bytes.windows(5).any(|text| text == b"later").then(|| (file.path(), bytes, at))
        })
    };
    wait_for("the replica has both rows", || async { find(&wals[0]).is_some() }).await;
    for id in cluster.up() {
        let (is_ok, text) = run(&["verify", cluster.node(id).data_dir().to_str().unwrap()]);
        assert!(is_ok, "a node holds only some vgroups: {text}");
    }
    cluster.terminate(node);
    let [(file, damaged), _] = wals.each_ref().map(|wal| {
        let (file, mut bytes, at) = find(wal).unwrap();
        bytes[at] ^= 1;
        std::fs::write(&file, &bytes).unwrap();
        (file, bytes)
    });

    let (is_ok, text) = run(&["wal", "repair", dir.to_str().unwrap()]);
    assert!(!is_ok && text.contains(&format!("{} is replicated", wals[0].display())), "{text}");
    assert!(text.contains(&format!("{} repaired", wals[1].display())), "{text}");
    assert!(!run(&["wal", "repair", file.to_str().unwrap()]).0);
    assert_eq!(std::fs::read(file).unwrap(), damaged);
}
