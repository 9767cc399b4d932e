//! `tidemark replicate` copies a database whose WAL has expired.

use std::collections::BTreeSet;
use std::process::{Command, Stdio};
use std::time::Duration;

use client::Connection;

use crate::replicate::everything;
use crate::support::{Server, connect, number, query, tidemark, wait_for};

const START_MS: i64 = 1_700_000_000_000;
const CHILDREN: i64 = 6;

struct Servers {
    source: Server,
    target: Server,
    from: Connection,
    to: Connection,
}

impl Servers {
    /// The source has `rows` rows in each child table, and none of them in its WAL.
    async fn start(rows: i64) -> Self {
        let (source, target) = (Server::start_on_held_clock(), Server::start());
        let (from, to) = (connect(&source).await, connect(&target).await);
        let servers = Self { source, target, from, to };
        servers
            .run(&[
                "CREATE DATABASE d VGROUPS 2 WAL_RETENTION_PERIOD 1",
                "CREATE STABLE d.st (ts TIMESTAMP, v INT, s VARCHAR(2)) TAGS (g INT, h NCHAR(8))",
                "CREATE STABLE d.keyed (ts TIMESTAMP, k INT PRIMARY KEY, v DECIMAL(10,2)) TAGS (j JSON)",
                "CREATE STABLE d.childless (ts TIMESTAMP, v INT) TAGS (g INT)",
                "CREATE TABLE d.rowless USING d.st TAGS (NULL, 'it''s')",
                "CREATE TABLE d.n (ts TIMESTAMP, a INT, b INT)",
                "CREATE TOPIC t WITH META AS DATABASE d",
                r#"INSERT INTO d.k USING d.keyed TAGS ('{"a":1}') VALUES (1700000000000, 1, 1.25) (1700000000000, 2, NULL)"#,
                "INSERT INTO d.n VALUES (1700000000000, 1, 2) (1700000000001, 3, 4)",
                "INSERT INTO d.n (ts, b) VALUES (1700000000000, 5)",
            ])
            .await;
        let values: String = (0..rows).map(|n| format!("({}, {n}, 'x')", START_MS + n)).collect();
        for child in 0..CHILDREN {
            servers
                .run(&[&format!("INSERT INTO d.c{child} USING d.st TAGS ({child}, 'h') VALUES {values}")])
                .await;
        }
        servers.expire_wal().await;
        servers.run(&["TRIM DATABASE d WAL"]).await;
        servers
    }

    async fn run(&self, statements: &[&str]) {
        for statement in statements {
            query(&self.from, statement).await;
        }
    }

    /// Also lets the session of a killed command time out.
    async fn expire_wal(&self) {
        self.run(&["FLUSH DATABASE d"]).await;
        self.source.advance(Duration::from_secs(13));
    }

    fn command(&self) -> Command {
        let mut command = tidemark();
        command.args(["replicate", "--from", self.source.address(), "--to", self.target.address()]);
        command.args(["--topic", "t"]);
        command
    }

    async fn assert_converges(&self) {
        let output = self.command().arg("--until-end").output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        assert_eq!(everything(&self.to, "d").await, everything(&self.from, "d").await);
    }

    /// Leaves the group with snapshots that have begun, as a command does that is killed before its first commit.
    async fn begin_snapshots(&self) {
        self.begin_snapshots_in(|_| true).await;
    }

    async fn begin_snapshots_in(&self, is_chosen: impl Fn(&u32) -> bool) {
        let consumer = crate::support::consumer(&self.from, "replicate", &[("enable.auto.commit", "false")]);
        consumer.subscribe(["t"]).await.unwrap();
        let vgroups = consumer.membership().vgroups.into_iter().map(|(_, vgroup)| vgroup);
        let vgroups: BTreeSet<u32> = vgroups.filter(is_chosen).collect();
        assert!(!vgroups.is_empty());
        consumer.begin_snapshots("t", &vgroups).await.unwrap();
        consumer.close().await.unwrap();
    }

    async fn newest_vgroup(&self) -> u32 {
        let newest = "SELECT MAX(vgroup_id) FROM information_schema.ins_vgroups WHERE db_name = 'd'";
        u32::try_from(number(&self.from, newest).await).unwrap()
    }

    async fn split_newest(&self) -> u32 {
        let vgroup = self.newest_vgroup().await;
        self.run(&[&format!("SPLIT VGROUP {vgroup}")]).await;
        vgroup
    }

    /// Advances the clock meanwhile, because the mnode releases the children of a drained parent on a timer.
    async fn assert_converges_after_split(&self) {
        let mut child = self.command().arg("--until-end").spawn().unwrap();
        let has_ended = || {
            self.source.advance(Duration::from_millis(20));
            std::future::ready(child.try_wait().unwrap().is_some())
        };
        wait_for("the command ends", has_ended).await;
        assert!(child.wait().unwrap().success());
        assert_eq!(everything(&self.to, "d").await, everything(&self.from, "d").await);
    }

    /// Changes that cannot be applied to a copy that already reflects them.
    async fn change_everything(&self) {
        self.run(&[
            "ALTER TABLE d.n RENAME COLUMN a other",
            "ALTER TABLE d.n RENAME COLUMN b a",
            "ALTER TABLE d.n RENAME COLUMN other b",
            "INSERT INTO d.n (ts, a) VALUES (1700000000001, 9)",
            "ALTER STABLE d.st MODIFY COLUMN s VARCHAR(20)",
            "INSERT INTO d.c5 VALUES (1700000000001, -1, 'longer than before')",
            "ALTER STABLE d.st DROP COLUMN v",
            "ALTER STABLE d.st ADD COLUMN v DOUBLE",
            "ALTER STABLE d.st RENAME TAG h label",
            "ALTER TABLE d.c1 SET TAG label = 'new'",
            "DELETE FROM d.st WHERE ts >= 1700000000002",
            "INSERT INTO d.c1 (ts, v) VALUES (1700000000003, 0.5)",
            "DROP TABLE d.c2",
            "CREATE TABLE d.c2 (ts TIMESTAMP, b BOOL)",
            "INSERT INTO d.c2 VALUES (1700000000000, true)",
            "DROP STABLE d.keyed",
            "CREATE STABLE d.keyed (ts TIMESTAMP, w BOOL) TAGS (g INT)",
            "INSERT INTO d.k USING d.keyed TAGS (1) VALUES (1700000000000, false)",
        ])
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_group_copies_what_is_stored_and_then_follows() {
    let servers = Servers::start(5).await;
    servers.assert_converges().await;
    assert_eq!(number(&servers.to, "SELECT COUNT(*) FROM d.st").await, 5 * CHILDREN);
    servers.change_everything().await;
    servers.assert_converges().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_between_the_start_of_a_snapshot_and_its_rows_converge() {
    let servers = Servers::start(5).await;
    servers.begin_snapshots().await;
    servers.change_everything().await;
    servers.expire_wal().await;
    servers.assert_converges().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn vgroups_may_be_split_before_and_during_the_snapshot() {
    let servers = Servers::start(5).await;
    servers.split_newest().await;
    servers.begin_snapshots().await;
    servers.split_newest().await;
    servers.change_everything().await;
    servers.assert_converges_after_split().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_after_asking_a_sealed_vgroup_for_a_snapshot_loses_nothing() {
    let servers = Servers::start(5).await;
    // The group is assigned the parent only if its WAL has something to read.
    servers.run(&["ALTER DATABASE d WAL_RETENTION_PERIOD 3600", "ALTER STABLE d.st ADD COLUMN w INT"]).await;
    let parent = servers.split_newest().await;
    servers.begin_snapshots_in(|vgroup| *vgroup <= parent).await;
    servers.assert_converges_after_split().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_snapshots_of_children_replace_that_of_their_parent() {
    let servers = Servers::start(5).await;
    let parent = servers.newest_vgroup().await;
    servers.begin_snapshots_in(|vgroup| *vgroup == parent).await;
    servers.split_newest().await;
    servers.assert_converges_after_split().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_super_table_that_only_one_wal_shows_is_refused_with_a_remedy() {
    let servers = Servers::start(5).await;
    let newest = servers.newest_vgroup().await;
    servers.begin_snapshots_in(|vgroup| *vgroup == newest).await;
    servers.run(&["CREATE STABLE d.brief (ts TIMESTAMP, v INT) TAGS (g INT)", "DROP STABLE d.brief"]).await;
    servers.begin_snapshots_in(|vgroup| *vgroup != newest).await;
    servers.run(&["ALTER STABLE d.st ADD COLUMN w INT"]).await;
    let output = servers.command().arg("--until-end").output().unwrap();
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(text.contains("error[0x4007]") && text.contains("DROP CONSUMER GROUP"), "{text}");
    query(&servers.to, "DROP DATABASE d").await;
    servers.run(&["DROP CONSUMER GROUP replicate ON t"]).await;
    servers.assert_converges().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn subscribe_names_the_option_that_finishes_a_snapshot() {
    let servers = Servers::start(5).await;
    let first =
        servers.source.run("subscribe", &["t", "-g", "g", "--snapshot", "--with-meta", "--limit", "5"]);
    assert!(first.status.success());
    let second = servers.source.run("subscribe", &["t", "-g", "g", "--timeout", "10s"]);
    let text = String::from_utf8_lossy(&second.stderr);
    assert!(text.contains("error[0x6f60]") && text.contains("pass --snapshot"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_initial_copy_resumes_after_changes() {
    let servers = Servers::start(10_000).await;
    let mut child = servers.command().stdout(Stdio::null()).spawn().unwrap();
    let has_rows = async || match servers.to.sql("SELECT ts FROM d.st LIMIT 1").await {
        Ok(result) => result.rows().await.is_ok_and(|rows| rows.iter().next().is_some()),
        Err(_) => false,
    };
    wait_for("the first rows arrive", has_rows).await;
    child.kill().unwrap();
    child.wait().unwrap();
    servers.change_everything().await;
    servers.source.advance(Duration::from_secs(13));
    servers.assert_converges().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_whose_wal_was_trimmed_is_refused() {
    let servers = Servers::start(5).await;
    servers.begin_snapshots().await;
    servers.change_everything().await;
    servers.expire_wal().await;
    servers.run(&["TRIM DATABASE d WAL"]).await;
    let output = servers.command().arg("--until-end").output().unwrap();
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(text.contains("error[0x4007]") && text.contains("DROP CONSUMER GROUP"), "{text}");
    servers.run(&["DROP CONSUMER GROUP replicate ON t"]).await;
    servers.assert_converges().await;
}
