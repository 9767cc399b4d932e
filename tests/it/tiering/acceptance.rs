//! What must hold in every store while it works.

use std::fs;
use std::time::Duration;

use client::{Code, Connection};

use super::proxy::Fault;
use super::rows::{self, DAY_MS, DAYS, END_MS, ROWS, START_MS, assert_whole, files, stubs};
use super::site::{Site, await_sweep, compact, failure, scrub, total, vgroup};
use super::store::{EAGER_SWEEPS, Store, key_of};
use crate::streams::sorted_rows;
use crate::support::{connect, number, query, tidemark, wait_for};
use crate::upgrade::fixture::Fixture;

/// `@` is the database.
const QUERIES: [&str; 8] = [
    "SELECT tbname, ts, v, pad FROM @.m",
    "SELECT COUNT(*), SUM(v), MIN(v), MAX(v) FROM @.m",
    "SELECT g, COUNT(pad), SUM(v) FROM @.m WHERE v % 3 = 0 GROUP BY g",
    "SELECT tbname, LAST(v), LAST(pad), LAST_ROW(ts) FROM @.m PARTITION BY tbname",
    "SELECT tbname, FIRST(v), FIRST(pad) FROM @.m PARTITION BY tbname",
    "SELECT _wstart, MAX(v), COUNT(*) FROM @.m INTERVAL(5h)",
    "SELECT ts, v FROM @.c1 ORDER BY ts DESC LIMIT 7",
    "SELECT v, pad FROM @.m ORDER BY v DESC LIMIT 7",
];

/// Compares `d` with `twin`, whose files stay local.
async fn compare(db: &Connection, phase: &str) {
    for sql in QUERIES {
        let tiered = sorted_rows(db, &sql.replace('@', "d")).await;
        let local = sorted_rows(db, &sql.replace('@', "twin")).await;
        assert_eq!(tiered.len(), local.len(), "{phase}: {sql}");
        assert_eq!(tiered.iter().zip(&local).find(|(tiered, local)| tiered != local), None, "{phase}: {sql}");
    }
}

pub async fn answers_stay_the_same(store: Store) {
    let mut site = Site::empty(store, &[], &[]).await;
    rows::create(&site.db, "d", "SS_KEEPLOCAL 1d CACHEMODEL 'both'").await;
    rows::create(&site.db, "twin", "").await;
    if let Store::Bucket { proxy, .. } = &site.store {
        proxy.set(Fault::Delay(Duration::from_millis(20)));
    }
    tokio::join!(query(&site.db, "SSMIGRATE DATABASE d"), compare(&site.db, "during the move"));
    let moved = stubs(&site.server);
    assert_eq!(moved.len(), DAYS);
    site.restart().await;
    compare(&site.db, "after a restart").await;
    assert!(site.downloaded_bytes().await > 0);

    // A new row, a whole and a partial overwrite, a delete in both files, and a drop.
    let (late_ms, second_ms) = (START_MS + 1, START_MS + DAY_MS);
    for change in [
        format!("INSERT INTO @.c0 VALUES ({late_ms}, 5001, 'late') ({second_ms}, 5002, NULL)"),
        format!("INSERT INTO @.c1 (ts, v) VALUES ({START_MS}, 5003)"),
        format!("DELETE FROM @.c2 WHERE ts > {late_ms} AND ts <= {second_ms}"),
        "DROP TABLE @.c3".to_owned(),
    ] {
        for database in ["d", "twin"] {
            query(&site.db, &change.replace('@', database)).await;
        }
    }
    compare(&site.db, "with changes in memory").await;
    query(&site.db, "SSMIGRATE DATABASE d").await;
    site.restart().await;
    compare(&site.db, "with changes in files").await;
    assert!(moved.iter().all(|stub| stub.exists()), "only COMPACT rewrites a remote file");

    // The deleted rows leave the cold store.
    compact(&site.db, "COMPACT DATABASE d").await;
    wait_for("the old stubs are gone", || async { !moved.iter().any(|stub| stub.exists()) }).await;
    assert_eq!(total(&site.db, "remote_files").await, DAYS as i64);
    compare(&site.db, "after a compaction").await;
}

/// These files fit into their stubs, so only the way back reads their objects.
pub async fn files_of_format_9_move_and_come_back(store: Store) {
    const DATABASES: [&str; 2] = ["main_a", "scaled_a"];
    async fn answers(db: &Connection) -> Vec<Vec<String>> {
        let mut answers = Vec::new();
        for table in ["main_a.meters", "main_a.every_type", "scaled_a.t"] {
            answers.push(sorted_rows(db, &format!("SELECT * FROM {table}")).await);
        }
        answers
    }

    let mut server = Fixture::named("format-9").unpack();
    let file = server.data_dir().join("vnode/16/data/17592186044417_1967_0.parquet");
    let original = fs::read(&file).unwrap();
    server.set_variables(store.variables(&[]));
    server.start_again();
    let mut site = Site { db: connect(&server).await, server, store };
    let expected = answers(&site.db).await;
    assert_eq!(expected[2].len(), 202);
    for database in DATABASES {
        query(&site.db, &format!("ALTER DATABASE {database} SS_KEEPLOCAL 1d")).await;
    }
    // The downtime is unknown.
    assert_eq!(failure(&site.db, "SSMIGRATE DATABASE scaled_a").await.code(), Code::ExpiryPaused);
    query(&site.db, "CONFIRM CLOCK").await;
    for database in DATABASES {
        query(&site.db, &format!("SSMIGRATE DATABASE {database}")).await;
    }
    site.restart().await;
    wait_for("the local file is gone", || async { !file.exists() }).await;
    assert_eq!(answers(&site.db).await, expected);

    for database in DATABASES {
        query(&site.db, &format!("ALTER DATABASE {database} SS_KEEPLOCAL 0")).await;
        query(&site.db, &format!("SSMIGRATE DATABASE {database} TO LOCAL")).await;
    }
    assert!(fs::read(&file).unwrap() == original);
    assert_eq!(answers(&site.db).await, expected);
}

pub async fn startup_recent_rows_block_sums_and_splits_download_nothing(store: Store) {
    let mut site = Site::moved(store, EAGER_SWEEPS).await;
    let parts = site.store.parts();
    query(&site.db, "ALTER DATABASE d CACHEMODEL 'both'").await;
    query(&site.db, "INSERT INTO d.recent USING d.m TAGS (9) VALUES (now, 0, 'new')").await;
    site.restart().await;
    let db = &site.db;
    assert_eq!(sorted_rows(db, "SELECT pad FROM d.m WHERE ts > now - 1d").await, ["new"]);
    let sums = format!("SELECT COUNT(*), SUM(v), MIN(v), MAX(v) FROM d.m WHERE ts < {END_MS}");
    assert_eq!(sorted_rows(db, &sums).await, ["4000,8002000,1,4000"]);
    scrub(db, "SCRUB").await;
    query(db, &format!("SPLIT VGROUP {}", vgroup(db).await)).await;
    query(db, "FLUSH DATABASE d").await;
    await_sweep(db, "in use: 2, unused: 0").await;
    assert_eq!(site.store.proxy().counts().downloads, 0);
    assert_eq!(site.store.parts(), parts, "the children share their parent's objects");

    // Startup has left these tables out of the last cache.
    let newest = sorted_rows(db, "SELECT tbname, LAST(v) FROM d.m PARTITION BY tbname").await;
    assert_eq!(newest, ["c0,2500", "c1,3000", "c2,3500", "c3,4000", "recent,0"]);
    assert_whole(db).await;
}

pub async fn an_hour_downloads_a_part_of_its_file_once(store: Store) {
    let (file_bytes, downloaded_bytes) = download_an_hour(store, 4, 1).await;
    // The cache fetches whole blocks, which are a large share of so small a file.
    assert!(downloaded_bytes < file_bytes / 2, "{downloaded_bytes} of {file_bytes}");
}

pub async fn an_hour_downloads_under_2_percent_of_a_gibibyte(store: Store) {
    let (file_bytes, downloaded_bytes) = download_an_hour(store, 52, 10).await;
    assert!(
        file_bytes >= 1 << 30 && downloaded_bytes < file_bytes / 50,
        "{downloaded_bytes} of {file_bytes}"
    );
}

/// Moves one file in which each device has four random numbers for every second of `days`, and queries an hour twice.
/// Returns the bytes of the file, and those that were downloaded.
async fn download_an_hour(store: Store, devices: u32, days: u32) -> (u64, u64) {
    // The start of a time bucket.
    const FIRST_MS: i64 = 19_680 * DAY_MS;
    let mut site = Site::empty(store, &[], &[]).await;
    let db = &site.db;
    query(db, "CREATE DATABASE d VGROUPS 1 DURATION 10d KEEP 36500 SS_KEEPLOCAL 1d").await;
    query(db, "CREATE STABLE d.m (ts TIMESTAMP, a DOUBLE, b DOUBLE, c DOUBLE, e DOUBLE) TAGS (g INT)").await;
    query(db, "CREATE TABLE d.ticks (ts TIMESTAMP, v INT)").await;
    let first = Vec::from_iter((0..675).map(|second| format!("({}, 0)", FIRST_MS + second * 1_000))).concat();
    query(db, &format!("INSERT INTO d.ticks VALUES {first}")).await;
    for doubling in 0..7 {
        query(db, &format!("INSERT INTO d.ticks SELECT ts + {}s, v FROM d.ticks", 675 << doubling)).await;
    }
    for device in 0..devices {
        query(db, &format!("CREATE TABLE d.c{device} USING d.m TAGS ({device})")).await;
        for day in 0..days {
            let values = format!("ts + {}s, RAND(), RAND(), RAND(), RAND()", day * 86_400);
            query(db, &format!("INSERT INTO d.c{device} SELECT {values} FROM d.ticks")).await;
        }
    }
    query(db, "DROP TABLE d.ticks").await;
    let range = format!("ts >= {} AND ts < {}", FIRST_MS + 5 * 3_600_000, FIRST_MS + 6 * 3_600_000);
    // In the small file, all columns would take most of the blocks.
    let hour = format!("SELECT {} FROM d.c3 WHERE {range}", if days == 1 { "ts, c" } else { "*" });
    let expected = sorted_rows(db, &hour).await;
    assert_eq!(expected.len(), 3_600);
    query(db, "SSMIGRATE DATABASE d").await;
    assert_eq!(total(db, "remote_files").await, 1);

    site.restart().await;
    assert!(sorted_rows(&site.db, &hour).await == expected);
    // Reading ahead may outlast the query.
    wait_for("the downloads end", || async { site.store.proxy().counts().running == 0 }).await;
    let first = site.store.proxy().counts();
    assert!(first.downloads > 0);
    // A count could include a late request of the first query.
    site.store.proxy().set(Fault::Refuse(403, "AccessDenied"));
    assert!(sorted_rows(&site.db, &hour).await == expected);
    (total(&site.db, "remote_bytes").await.cast_unsigned(), first.downloaded_bytes)
}

pub async fn sweeps_delete_unused_objects_unless_a_copy_has_swept(store: Store) {
    let mut site = Site::moved(store, EAGER_SWEEPS).await;
    await_sweep(&site.db, "in use: 2, unused: 0").await;
    assert_whole(&site.db).await;
    query(&site.db, "ALTER DATABASE d KEEP 30").await;
    query(&site.db, "TRIM DATABASE d").await;
    await_sweep(&site.db, "in use: 0, unused: 0").await;
    assert_eq!((site.store.parts(), files(&site.server)), (vec![], vec![]));

    query(&site.db, "DROP DATABASE d").await;
    rows::create(&site.db, "d", "SS_KEEPLOCAL 1d").await;
    site.move_out().await;
    let mut parts = Vec::from_iter(stubs(&site.server).iter().map(|stub| key_of(stub)));
    parts.sort();
    // One of two equal directories sweeps, and then the other gives up the objects that both use.
    site.server.kill();
    site.save();
    site.start().await;
    await_sweep(&site.db, "in use: 2").await;
    site.server.kill();
    site.go_back();
    site.start().await;
    query(&site.db, "DROP DATABASE d").await;
    wait_for("the stubs are gone", || async { stubs(&site.server).is_empty() }).await;
    await_sweep(&site.db, "a copy of this server also uses").await;
    assert_eq!(site.store.parts(), parts);

    let marker = site.store.keys().into_iter().find(|key| key.ends_with("/sweeps-stopped"));
    site.store.remove(&marker.unwrap());
    await_sweep(&site.db, "in use: 0, unused: 0").await;
    assert_eq!(site.store.parts(), [""; 0]);
}

pub async fn a_backup_is_complete_and_downloads_a_file_once(store: Store) {
    let mut site = Site::moved(store, &[]).await;
    let (backups, data) = (site.server.scratch().join("backups"), site.server.data_dir());
    let back_up = |site: &Site| {
        let output = site.server.run("backup", &[backups.to_str().unwrap()]);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    };
    back_up(&site);
    assert!(site.downloaded_bytes().await > 0);
    query(&site.db, "INSERT INTO d.c0 VALUES (now, 0, 'new')").await;
    site.restart().await;
    back_up(&site);
    assert_eq!(site.downloaded_bytes().await, 0);

    site.server.kill();
    fs::remove_dir_all(&data).unwrap();
    let restored = tidemark().arg("restore").arg(&backups).arg("--data-dir").arg(&data).output().unwrap();
    assert!(restored.status.success(), "{}", String::from_utf8_lossy(&restored.stderr));
    site.server.set_variables(Vec::new());
    site.start().await;
    site.await_files(0).await;
    assert_whole(&site.db).await;
    assert_eq!(number(&site.db, "SELECT COUNT(*) FROM d.m").await, ROWS as i64 + 1);
}
