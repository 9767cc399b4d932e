//! What must hold in a bucket while it fails, or while the server is killed.

use std::fs;
use std::path::PathBuf;

use client::{Code, Connection};
use rustix::process::Signal;
use tokio::task::JoinHandle;

use super::proxy::{FLAKES, Fault, Proxy};
use super::rows::{DAYS, END_MS, SCAN, SCAN_SUM, START_MS, assert_whole, files, stubs};
use super::site::{Site, assert_undamaged, await_sweep, compact, failure, scrub, total};
use super::store::{EAGER_SWEEPS, Store};
use crate::cluster::http::{get, rest};
use crate::support::s3::{KEY, SECRET};
use crate::support::{PATIENCE, POLL_INTERVAL, console_page, number, query, sql_refusal, tidemark, wait_for};

/// A cut response, a wrong bucket, refused credentials and an overloaded store.
const FAULTS: [Fault; 4] = [
    Fault::Cut,
    Fault::Refuse(404, "NoSuchBucket"),
    Fault::Refuse(403, "InvalidAccessKeyId"),
    Fault::Refuse(503, "SlowDown"),
];

/// Runs a statement in the background. The result is the code of its error.
fn spawn(db: &Connection, sql: &'static str) -> JoinHandle<Option<Code>> {
    let db = db.clone();
    tokio::spawn(async move { sql_refusal(&db, sql).await })
}

pub async fn a_kill_at_each_step_loses_no_row_and_leaves_no_file(store: Store) {
    let mut site = Site::local(store, &[]).await;
    let local = contents(&files(&site.server));
    site.server.kill();
    site.save();
    site.start().await;
    kill_at_each_request(&mut site, "SSMIGRATE DATABASE d").await;
    site.await_files(DAYS).await;
    let remote = contents(&files(&site.server));

    // No request marks the last two steps, so their states are made by hand. The checkpoint lists the stubs:
    site.server.kill();
    put_back(&local);
    site.start().await;
    site.await_files(DAYS).await;
    assert_whole(&site.db).await;
    query(&site.db, "ALTER DATABASE d SS_KEEPLOCAL 0").await;
    site.server.kill();
    let (data, saved) = (site.server.data_dir(), site.server.scratch().join("saved"));
    let moved = site.server.scratch().join("moved");
    fs::rename(&data, &moved).unwrap();

    // The stubs are written, but not yet listed:
    fs::rename(&saved, &data).unwrap();
    put_back(&remote);
    site.start().await;
    site.await_files(0).await;
    assert_whole(&site.db).await;
    site.server.kill();

    fs::rename(&moved, &saved).unwrap();
    site.go_back();
    site.start().await;
    kill_at_each_request(&mut site, "SSMIGRATE DATABASE d TO LOCAL").await;
    site.await_files(0).await;
    assert!(contents(&files(&site.server)) == local);
}

fn contents(files: &[PathBuf]) -> Vec<(PathBuf, Vec<u8>)> {
    files.iter().map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}

fn put_back(files: &[(PathBuf, Vec<u8>)]) {
    for (path, content) in files {
        fs::write(path, content).unwrap();
    }
}

/// Starts each attempt from the saved directory, and lets it get one request further, until `statement` succeeds.
async fn kill_at_each_request(site: &mut Site, statement: &'static str) {
    let mut answered = 0;
    loop {
        let proxy = site.store.proxy();
        proxy.set(Fault::HangAfter(answered));
        let moving = spawn(&site.db, statement);
        wait_for("a request hangs", || async { moving.is_finished() || proxy.counts().hanging > 0 }).await;
        if moving.is_finished() {
            proxy.set(Fault::None);
            assert_eq!(moving.await.unwrap(), None, "{statement}");
            assert!(answered >= DAYS, "{statement} has made {answered} requests");
            return;
        }
        site.server.kill();
        moving.abort();
        site.start().await;
        assert_whole(&site.db).await;
        wait_for("each day has one file", || async { files(&site.server).len() == DAYS }).await;
        site.server.kill();
        site.go_back();
        site.start().await;
        answered += 1;
    }
}

/// It would outlast the test, so whatever waits for the store fails it.
const LONG_TIMEOUT: (&str, &str) = ("TIDEMARK_TIERING_TIMEOUT_MS", "3600000");

pub async fn a_hanging_store_holds_up_only_its_readers(store: Store) {
    let mut site = Site::moved(store, &[LONG_TIMEOUT]).await;
    let (db, proxy) = (&site.db, site.store.proxy());
    proxy.set(Fault::HangAfter(0));
    let mut waiting = vec![spawn(db, "SELECT v, pad FROM d.m")];
    wait_for("both files are fetched at once", || async { proxy.counts().downloads >= DAYS }).await;
    let block_sums = format!("SELECT SUM(v) FROM d.m WHERE ts < {END_MS}");
    assert_eq!(tokio::time::timeout(PATIENCE, number(db, &block_sums)).await.ok(), Some(8_002_000));
    // More queries than threads, and an upload.
    waiting.extend((0..24).map(|_| spawn(db, SCAN)));
    query(db, &format!("INSERT INTO d.late USING d.m TAGS (8) VALUES ({START_MS}, 0, 'late')")).await;
    waiting.push(spawn(db, "SSMIGRATE DATABASE d"));
    let has_upload = || async {
        let counts = proxy.counts();
        counts.requests > counts.downloads
    };
    wait_for("the upload begins", has_upload).await;

    let local_work = async {
        for n in 1..=3 {
            query(db, &format!("INSERT INTO d.recent USING d.m TAGS (9) VALUES (now + {n}s, 0, 'new')"))
                .await;
            query(db, "FLUSH DATABASE d").await;
            assert_eq!(query(db, "SELECT pad FROM d.m WHERE ts > now - 1d").await.len(), n);
        }
        compact(db, "COMPACT DATABASE d START WITH '2025-01-01'").await;
    };
    tokio::time::timeout(PATIENCE, local_work).await.expect("local work does not wait for the store");
    assert!(!waiting.iter().any(JoinHandle::is_finished));
    proxy.set(Fault::None);
    for statement in waiting {
        assert_eq!(statement.await.unwrap(), None);
    }

    site.restart().await;
    let reader = hang_a_query(&site).await;
    site.server.signal(Signal::TERM);
    let stopping = async {
        while !site.server.has_exited() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(PATIENCE, stopping).await.expect("a stop does not wait for the store");
    reader.abort();

    site.start().await;
    let reader = hang_a_query(&site).await;
    let dropping = query(&site.db, "DROP DATABASE d");
    tokio::time::timeout(PATIENCE, dropping).await.expect("a drop does not wait for the store");
    reader.abort();
}

async fn hang_a_query(site: &Site) -> JoinHandle<Option<Code>> {
    site.store.proxy().set(Fault::HangAfter(0));
    let reader = spawn(&site.db, SCAN);
    wait_for("the query hangs", || async { site.store.proxy().counts().hanging > 0 }).await;
    reader
}

/// Each of [`FAULTS`] that could pass holds up a query for this long.
pub const SHORT_TIMEOUT: (&str, &str) = ("TIDEMARK_TIERING_TIMEOUT_MS", "3000");

/// Needs [`SHORT_TIMEOUT`]. The old rows must be in no cache. They are readable again afterwards.
pub async fn fail_and_recover(db: &Connection, proxy: &Proxy) {
    for fault in FAULTS {
        proxy.set(fault);
        let error = failure(db, SCAN).await;
        assert_eq!(error.code(), Code::ColdStoreUnavailable, "{fault:?}: {error}");
    }
    proxy.set(FAULTS[1]);
    scrub(db, "SCRUB WITH OBJECTS").await;
    assert!(total(db, "failed_requests").await > 0);
    proxy.set(Fault::None);
    // The query may first join a fetch that is still failing.
    wait_for("queries recover", || async { sql_refusal(db, SCAN).await.is_none() }).await;
    assert_eq!(number(db, SCAN).await, SCAN_SUM);
}

pub async fn faults_of_the_store_damage_nothing(store: Store) {
    let mut site = Site::moved(store, &[]).await;
    let moved = stubs(&site.server);
    query(&site.db, "INSERT INTO d.recent USING d.m TAGS (9) VALUES (now, 0, 'new')").await;
    let wrong_bucket = [("TIDEMARK_TIERING_URL", "s3://missing/site")];
    let no_credentials = [("AWS_SECRET_ACCESS_KEY", "")];
    for (settings, remedy) in [(wrong_bucket, "s3://missing/site"), (no_credentials, "AWS_ACCESS_KEY_ID")] {
        site.restart_with(&settings).await;
        let error = failure(&site.db, SCAN).await;
        assert!(error.code() == Code::ColdStoreUnavailable && error.to_string().contains(remedy), "{error}");
        assert_eq!(query(&site.db, "SELECT pad FROM d.recent").await.len(), 1);
        assert_undamaged(&site.db, &[&site.server]).await;
    }
    site.restart_with(&[SHORT_TIMEOUT]).await;
    fail_and_recover(&site.db, site.store.proxy()).await;
    assert_whole(&site.db).await;
    assert_undamaged(&site.db, &[&site.server]).await;
    assert_eq!(stubs(&site.server), moved);
}

pub async fn moves_queries_and_backups_outlast_a_fault_in_fifty_requests(store: Store) {
    let site = Site::local(store, &[]).await;
    let Store::Bucket { proxy, prefix, .. } = &site.store else { panic!("it needs a bucket") };
    proxy.set(Fault::Flaky);
    while proxy.counts().requests < 2 * 50 * FLAKES.len() {
        site.move_out().await;
        assert_whole(&site.db).await;
        // A new destination, so that the backup downloads and uploads everything.
        let destination = format!("s3://cold/backups/{prefix}/{}", proxy.counts().requests);
        let mut backup = tidemark();
        backup.args(["backup", "-h", site.server.address(), &destination]);
        let output = backup.envs(site.store.variables(&[])).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        query(&site.db, "ALTER DATABASE d SS_KEEPLOCAL 0").await;
        query(&site.db, "SSMIGRATE DATABASE d TO LOCAL").await;
        query(&site.db, "ALTER DATABASE d SS_KEEPLOCAL 1d").await;
    }
    assert_whole(&site.db).await;
    assert_eq!(total(&site.db, "failed_requests").await, 0);
}

pub async fn no_output_shows_a_credential(store: Store) {
    const TOKEN: &str = "not-a-session-token";
    let mut site = Site::moved(store, &[]).await;
    query(&site.db, &format!("INSERT INTO d.late USING d.m TAGS (8) VALUES ({START_MS}, 0, 'late')")).await;
    let settings = [("AWS_SESSION_TOKEN", TOKEN), ("TIDEMARK_LOG", "debug,openraft=error,h2=info")];
    let settings = [settings.as_slice(), EAGER_SWEEPS].concat();
    site.restart_with(&settings).await;
    let mut outputs = Vec::new();
    site.store.proxy().set(Fault::Refuse(403, "SignatureDoesNotMatch"));
    for sql in [SCAN, "SSMIGRATE DATABASE d"] {
        outputs.push(rest(&site.server, sql).unwrap_err());
    }
    await_sweep(&site.db, "SignatureDoesNotMatch").await;
    scrub(&site.db, "SCRUB WITH OBJECTS").await;
    let shown = ["SHOW TIERING", "SHOW SCRUBS", "SHOW VNODES", "SHOW VARIABLES", "SHOW CREATE DATABASE d"];
    outputs.extend(shown.map(|sql| rest(&site.server, sql).unwrap()));
    assert!(outputs[0].contains("SignatureDoesNotMatch"), "the cause is shown: {}", outputs[0]);
    outputs.extend([get(&site.server, "/metrics"), console_page(&site.server, "")]);
    let backup = site.server.run("backup", &[site.server.scratch().join("backups").to_str().unwrap()]);
    assert!(!backup.status.success());
    outputs.push(format!("{backup:?}"));

    let mistakes = [
        ("TIDEMARK_TIERING_URL", format!("s3://{KEY}:{SECRET}@cold/site")),
        ("TIDEMARK_TIERING_ENDPOINT", format!("http://{KEY}:{SECRET}@{}", site.store.proxy().address)),
    ];
    for mistake in [None, Some(&mistakes[0]), Some(&mistakes[1])] {
        let mut command = tidemark();
        command.envs(site.store.variables(&settings)).envs(mistake.cloned());
        let printed = command.args(["serve", "--print-config"]).output().unwrap();
        assert_eq!(printed.status.success(), mistake.is_none(), "{printed:?}");
        outputs.push(format!("{printed:?}"));
    }

    site.server.kill();
    outputs.push(site.server.log());
    for output in outputs {
        let line =
            output.lines().find(|line| [KEY, SECRET, TOKEN].iter().any(|secret| line.contains(secret)));
        assert_eq!(line, None);
    }
}
