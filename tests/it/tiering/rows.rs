//! The old rows of most tests: the super table `d.m`, with one file of about 320 KB in each of two days.
//!
//! Their values of `v` are 1 to 4,000. A row that a test adds has `v` 0, so the checks here pass over it.

use std::path::PathBuf;
use std::sync::LazyLock;

use client::Connection;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::store::entries;
use crate::streams::sorted_rows;
use crate::support::{Server, query};

pub const DAY_MS: i64 = 86_400_000;
pub const DAYS: usize = 2;
pub const START_MS: i64 = 19_676 * DAY_MS;
pub const END_MS: i64 = START_MS + DAYS as i64 * DAY_MS;
pub const ROWS: usize = DAYS * TABLES * ROWS_PER_DAY;
const TABLES: usize = 4;
const ROWS_PER_DAY: usize = 500;
const STEP_MS: i64 = 120_000;

/// Neither statistics nor block sums can answer it.
pub const SCAN: &str = "SELECT SUM(v) FROM d.m WHERE v * v > 25";
pub const SCAN_SUM: i64 = 8_001_985;

struct Row {
    table: usize,
    ts: i64,
    v: usize,
    /// Random, so that the file is much larger than its stub.
    pad: String,
}

static ALL: LazyLock<Vec<Row>> = LazyLock::new(|| {
    let mut random = StdRng::seed_from_u64(1);
    let row = |index: usize| {
        let mut pad = [0_u8; 160];
        random.fill_bytes(&mut pad);
        let (run, step) = (index / ROWS_PER_DAY, index % ROWS_PER_DAY);
        let ts = START_MS + (run / TABLES) as i64 * DAY_MS + step as i64 * STEP_MS;
        Row { table: run % TABLES, ts, v: index + 1, pad: hex::encode(pad) }
    };
    (0..ROWS).map(row).collect()
});

/// Creates `database` with the children `c0` to `c3` of `m`, and flushes their rows.
pub async fn create(db: &Connection, database: &str, options: &str) {
    query(db, &format!("CREATE DATABASE {database} VGROUPS 1 DURATION 1d KEEP 36500 {options}")).await;
    query(db, &format!("CREATE STABLE {database}.m (ts TIMESTAMP, v INT, pad VARCHAR(320)) TAGS (g INT)"))
        .await;
    for run in ALL.chunks(ROWS_PER_DAY) {
        let values =
            Vec::from_iter(run.iter().map(|row| format!("({},{},'{}')", row.ts, row.v, row.pad))).concat();
        let table = run[0].table;
        query(
            db,
            &format!("INSERT INTO {database}.c{table} USING {database}.m TAGS ({table}) VALUES {values}"),
        )
        .await;
    }
    query(db, &format!("FLUSH DATABASE {database}")).await;
}

/// Reads every column of every row.
pub async fn assert_whole(db: &Connection) {
    assert_only(db, |_, _| true).await;
}

/// Like [`assert_whole`], for the rows whose child number and time are left.
pub async fn assert_only(db: &Connection, is_left: impl Fn(usize, i64) -> bool) {
    let left = ALL.iter().filter(|row| is_left(row.table, row.ts));
    let mut expected =
        Vec::from_iter(left.map(|row| format!("c{},{},{},{}", row.table, row.ts, row.v, row.pad)));
    expected.sort();
    let found = sorted_rows(db, "SELECT tbname, ts, v, pad FROM d.m WHERE v <> 0").await;
    assert_eq!(found.len(), expected.len());
    assert_eq!(found.iter().zip(&expected).find(|(found, expected)| found != expected), None);
}

/// All files of a server's time buckets of those two days.
pub fn files(server: &Server) -> Vec<PathBuf> {
    let is_old = |path: &PathBuf| {
        let bucket = path.file_name().unwrap().to_str().unwrap().split('_').nth(1);
        let bucket = bucket.and_then(|bucket| bucket.parse::<i64>().ok());
        bucket.is_some_and(|bucket| (START_MS / DAY_MS..END_MS / DAY_MS).contains(&bucket))
    };
    let vnodes = entries(&server.data_dir().join("vnode"));
    vnodes.iter().flat_map(|vnode| entries(&vnode.join("data"))).filter(is_old).collect()
}

/// Those of [`files`] that are stubs.
pub fn stubs(server: &Server) -> Vec<PathBuf> {
    files(server).into_iter().filter(|path| path.extension().is_some_and(|found| found == "stub")).collect()
}
