//! One server with a cold store, and the statements that tests of a cluster need too.

use std::fs;
use std::path::Path;
use std::process::Command;

use client::{Connection, Error};

use super::proxy::Fault;
use super::rows::{self, DAYS, files, stubs};
use super::store::{Settings, Store};
use crate::streams::sorted_rows;
use crate::support::{Server, connect, number, query, wait_for};

pub struct Site {
    pub server: Server,
    pub db: Connection,
    pub store: Store,
}

impl Site {
    /// A server without databases.
    pub async fn empty(store: Store, args: &[&str], settings: Settings<'_>) -> Self {
        let server = Server::try_start_with_variables(args, None, store.variables(settings)).unwrap();
        Self { db: connect(&server).await, server, store }
    }

    /// The old [`rows`] are local, and may move.
    pub async fn local(store: Store, settings: Settings<'_>) -> Self {
        let site = Self::empty(store, &[], settings).await;
        rows::create(&site.db, "d", "SS_KEEPLOCAL 1d").await;
        site
    }

    /// The old [`rows`] are remote, and in no cache.
    pub async fn moved(store: Store, settings: Settings<'_>) -> Self {
        let site = Self::local(store, settings).await;
        site.move_out().await;
        site
    }

    /// Moves the two files of `d`.
    pub async fn move_out(&self) {
        query(&self.db, "SSMIGRATE DATABASE d").await;
        self.await_files(DAYS).await;
    }

    /// Waits until the old rows are in exactly two files, of which so many are stubs.
    pub async fn await_files(&self, remote: usize) {
        let is_done = || async { (files(&self.server).len(), stubs(&self.server).len()) == (DAYS, remote) };
        wait_for(&format!("{remote} of {DAYS} files are remote, and there is no other"), is_done).await;
    }

    /// SIGKILL and a new start, which empties the caches.
    pub async fn restart(&mut self) {
        self.server.kill();
        self.start().await;
    }

    pub async fn restart_with(&mut self, settings: Settings<'_>) {
        self.server.set_variables(self.store.variables(settings));
        self.restart().await;
    }

    /// Starts the stopped server with a store that works.
    pub async fn start(&mut self) {
        if let Store::Bucket { proxy, .. } = &self.store {
            proxy.set(Fault::None);
        }
        self.server.start_again();
        self.db = connect(&self.server).await;
    }

    /// Copies the stopped server's directory.
    pub fn save(&self) {
        copy(&self.server.data_dir(), &self.server.scratch().join("saved"));
    }

    /// Replaces the stopped server's directory by that copy.
    pub fn go_back(&self) {
        fs::remove_dir_all(self.server.data_dir()).unwrap();
        copy(&self.server.scratch().join("saved"), &self.server.data_dir());
    }

    /// Bytes of data files since the start. For a directory, only the server can count them.
    pub async fn downloaded_bytes(&self) -> u64 {
        match &self.store {
            Store::Directory(_) => total(&self.db, "downloaded_bytes").await.cast_unsigned(),
            Store::Bucket { proxy, .. } => proxy.counts().downloaded_bytes,
        }
    }
}

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

/// The sum of a column of `ins_tiering` over all nodes.
pub async fn total(db: &Connection, column: &str) -> i64 {
    number(db, &format!("SELECT SUM({column}) FROM information_schema.ins_tiering")).await
}

/// The vgroup of `d` that takes writes.
pub async fn vgroup(db: &Connection) -> i64 {
    let live = "db_name = 'd' AND `state` <> 'retired'";
    number(db, &format!("SELECT vgroup_id FROM information_schema.ins_vgroups WHERE {live}")).await
}

/// The error of a statement that must fail.
pub async fn failure(db: &Connection, sql: &str) -> Error {
    let rows = async { db.sql(sql).await?.rows().await }.await;
    rows.err().unwrap_or_else(|| panic!("{sql} has succeeded"))
}

/// Waits for a sweep that begins after this call, and whose note contains `note`.
pub async fn await_sweep(db: &Connection, note: &str) {
    let sql =
        format!("SELECT last_sweep FROM information_schema.ins_tiering WHERE sweep_note LIKE '%{note}%'");
    for _ in 0..2 {
        let known = sorted_rows(db, &sql).await;
        wait_for(note, || async { sorted_rows(db, &sql).await.iter().any(|time| !known.contains(time)) })
            .await;
    }
}

/// Runs a SCRUB statement to its end.
pub async fn scrub(db: &Connection, statement: &str) {
    query(db, statement).await;
    let running = "SELECT dnode_id FROM information_schema.ins_scrubs WHERE status = 'running'";
    wait_for(statement, || async { query(db, running).await.is_empty() }).await;
}

/// Runs a COMPACT statement to its end.
pub async fn compact(db: &Connection, statement: &str) {
    query(db, statement).await;
    let statuses = || sorted_rows(db, "SELECT status FROM information_schema.ins_compacts");
    wait_for(statement, || async { statuses().await.iter().all(|status| status == "done") }).await;
}

/// Asserts that no node has blamed itself or an object for a fault of the store.
pub async fn assert_undamaged(db: &Connection, servers: &[&Server]) {
    assert_eq!(total(db, "lost_files").await, 0);
    let damaged = query(db, "SELECT * FROM information_schema.ins_vnodes WHERE status = 'damaged'").await;
    assert!(damaged.is_empty(), "{damaged:?}");
    for log in servers.iter().map(|server| server.log()) {
        let signs =
            ["replica is damaged", "restoring a replica", "repaired a time bucket", "data file is lost"];
        // A new replica is logged as restored too.
        let mut lines = log.lines().filter(|line| !line.contains("the replica is not on this node"));
        assert!(!lines.any(|line| signs.iter().any(|sign| line.contains(sign))), "{log}");
    }
}
