//! Which files move, how they come back, and what happens when a directory or an object is missing.

use std::fs;

use client::Code;

use super::rows::{self, DAY_MS, DAYS, SCAN, SCAN_SUM, START_MS, assert_only, assert_whole, stubs};
use super::site::{Site, assert_undamaged, failure, scrub, total, vgroup};
use super::store::{Store, key_of};
use crate::cluster::http::get;
use crate::support::{Server, console_page, number, query, sql_refusal, tidemark, wait_for};

const TO_LOCAL: &str = "SSMIGRATE DATABASE d TO LOCAL";

#[tokio::test(flavor = "multi_thread")]
async fn large_old_files_move_by_themselves_and_their_sizes_are_shown() {
    let settings = [("TIDEMARK_TIERING_QUIET_MS", "0"), ("TIDEMARK_TIERING_FILE_BYTES_MIN", "100000")];
    let mut site = Site::empty(Store::directory(), &[], &settings).await;
    let db = &site.db;
    rows::create(db, "d", "").await;
    query(db, &format!("INSERT INTO d.c0 VALUES ({}, 0, 'small')", START_MS - DAY_MS)).await;
    query(db, "SSMIGRATE DATABASE d").await;
    assert_eq!(site.store.keys(), [""; 0], "nothing moves without SS_KEEPLOCAL");
    query(db, "ALTER DATABASE d SS_KEEPLOCAL 36000d").await;
    query(db, "SSMIGRATE DATABASE d").await;
    assert_eq!(site.store.keys(), [""; 0], "no file is that old");

    query(db, "ALTER DATABASE d SS_KEEPLOCAL 1d").await;
    site.await_files(DAYS).await;
    query(db, "SSMIGRATE DATABASE d").await;
    let sizes =
        site.store.parts().into_iter().map(|key| site.store.root().join(key).metadata().unwrap().len());
    let (remote_bytes, stub_bytes) = (
        sizes.sum::<u64>() as i64,
        stubs(&site.server).iter().map(|stub| stub.metadata().unwrap().len()).sum::<u64>() as i64,
    );
    assert!(stub_bytes < remote_bytes / 10, "{stub_bytes} of {remote_bytes}");
    let of_d =
        |column, table| format!("SELECT SUM({column}) FROM information_schema.{table} WHERE db_name = 'd'");
    assert_eq!(total(db, "remote_files").await, DAYS as i64);
    assert_eq!(number(db, &of_d("remote_bytes", "ins_filesets")).await, remote_bytes);
    assert!(number(db, &of_d("total_size", "ins_filesets")).await > remote_bytes, "the small file is local");
    assert_eq!(number(db, &of_d("`ss`", "ins_disk_usage")).await, (remote_bytes + 1_023) / 1_024);
    assert!(number(db, &of_d("data1", "ins_disk_usage")).await < remote_bytes / 1_024 / 10);

    assert_whole(db).await;
    assert!(total(db, "cache_misses").await > 0 && total(db, "cache_hits").await > 0);
    let metrics = get(&site.server, "/metrics");
    assert!(metrics.contains(&format!("\ntidemark_tier_remote_bytes {remote_bytes}\n")), "{metrics}");
    assert!(console_page(&site.server, "").contains(site.store.root().to_str().unwrap()));

    assert!(site.server.terminate().success());
    let verified = tidemark().arg("verify").arg(site.server.data_dir()).output().unwrap();
    assert!(verified.status.success(), "{verified:?}");
    assert!(String::from_utf8_lossy(&verified.stdout).contains("only the stubs"), "{verified:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn to_local_succeeds_only_when_nothing_needs_the_store() {
    let mut site = Site::moved(Store::directory(), &[]).await;
    let error = failure(&site.db, TO_LOCAL).await;
    assert!(error.help().contains("SS_KEEPLOCAL 0"), "{error}");
    query(&site.db, "ALTER DATABASE d SS_KEEPLOCAL 0").await;

    // Without `[tiering]` the server starts, but can neither read nor move those files.
    site.server.set_variables(Vec::new());
    site.restart().await;
    for sql in [SCAN, TO_LOCAL, "SSMIGRATE DATABASE d"] {
        assert_eq!(sql_refusal(&site.db, sql).await, Some(Code::TieringNotConfigured), "{sql}");
    }
    site.restart_with(&[]).await;
    site.store.set_mounted(false);
    assert_eq!(sql_refusal(&site.db, TO_LOCAL).await, Some(Code::ColdStoreUnavailable));
    site.store.set_mounted(true);

    let backup = site.db.begin_backup().await.unwrap();
    let error = failure(&site.db, TO_LOCAL).await;
    assert!(error.code() == Code::Conflict && error.message().contains("backup"), "{error}");
    drop(backup);
    wait_for("the backup has ended", || async { sql_refusal(&site.db, TO_LOCAL).await.is_none() }).await;

    fs::remove_dir_all(site.store.root()).unwrap();
    site.server.set_variables(Vec::new());
    site.restart().await;
    site.await_files(0).await;
    assert_whole(&site.db).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_that_is_not_mounted_has_lost_nothing_and_gets_no_file() {
    let site = Site::moved(Store::directory(), &[]).await;
    let db = &site.db;
    site.store.set_mounted(false);
    query(db, &format!("INSERT INTO d.c0 VALUES ({}, 0, 'late')", START_MS + 1)).await;
    for sql in [SCAN, "SSMIGRATE DATABASE d"] {
        let error = failure(db, sql).await;
        assert!(error.code() == Code::ColdStoreUnavailable && error.message().contains("mounted"), "{error}");
    }
    scrub(db, "SCRUB").await;
    assert_undamaged(db, &[&site.server]).await;
    assert_eq!(metric(&site.server, "scrub_failures_total"), 0, "TidemarkDamagedData would fire");
    let noted = "SELECT COUNT(*) FROM information_schema.ins_scrubs WHERE note LIKE '%mounted%'";
    assert_eq!(number(db, noted).await, 1);
    site.store.set_mounted(true);
    wait_for("queries recover", || async { sql_refusal(db, SCAN).await.is_none() }).await;
    assert_eq!(number(db, SCAN).await, SCAN_SUM);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_scrub_finds_a_lost_object_which_can_be_put_back_or_given_up() {
    let mut site = Site::moved(Store::directory(), &[]).await;
    let stub = stubs(&site.server).remove(0);
    let (key, db) = (key_of(&stub), &site.db);
    let content = fs::read(site.store.root().join(&key)).unwrap();
    site.store.remove(&key);
    scrub(db, "SCRUB").await;
    assert_eq!((total(db, "lost_files").await, site.downloaded_bytes().await), (1, 0));
    let (error, object_number) = (failure(db, SCAN).await, key.split(['/', '.']).nth(1).unwrap());
    assert!(error.code() == Code::ColdObjectLost && error.message().contains(object_number), "{error}");
    assert_eq!(
        query(db, &format!("SELECT pad FROM d.m WHERE ts >= {}", START_MS + DAY_MS)).await.len(),
        2_000
    );

    fs::write(site.store.root().join(&key), content).unwrap();
    scrub(db, "SCRUB").await;
    assert_eq!(total(db, "lost_files").await, 0);
    assert_whole(db).await;

    // The cache has the good blocks, and must not hide the damage.
    site.store.corrupt(&stub);
    scrub(db, "SCRUB").await;
    assert_eq!(total(db, "lost_files").await, 0);
    scrub(db, "SCRUB WITH OBJECTS").await;
    assert_eq!(total(db, "lost_files").await, 1);
    let stem = stub.file_name().unwrap().to_str().unwrap().split('.').next().unwrap();
    query(db, &format!("DROP DAMAGED FILE '{stem}.parquet' ON VGROUP {}", vgroup(db).await)).await;
    site.restart().await;
    assert_only(&site.db, |_, ts| ts >= START_MS + DAY_MS).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_object_stays_lost_after_restarts_until_it_is_put_back() {
    let mut site = Site::moved(Store::directory(), &[]).await;
    let stub = stubs(&site.server).remove(0);
    let object = site.store.root().join(key_of(&stub));
    let content = fs::read(&object).unwrap();
    site.store.corrupt(&stub);
    scrub(&site.db, "SCRUB WITH OBJECTS").await;
    for is_mounted in [false, true] {
        assert!(site.server.terminate().success());
        site.store.set_mounted(is_mounted);
        site.start().await;
        wait_for("the loss is known", || async { total(&site.db, "lost_files").await == 1 }).await;
        scrub(&site.db, "SCRUB").await;
        assert_eq!(total(&site.db, "lost_files").await, 1);
        assert_eq!(metric(&site.server, "damaged_replicas"), 1);
    }

    assert!(site.server.terminate().success());
    fs::write(object, content).unwrap();
    site.start().await;
    wait_for("the object is read", || async { site.downloaded_bytes().await > 0 }).await;
    wait_for("the loss ends", || async { total(&site.db, "lost_files").await == 0 }).await;
    assert_whole(&site.db).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_is_shown_for_as_long_as_it_lasts_without_further_queries() {
    let site = Site::moved(Store::directory(), &[("TIDEMARK_TIERING_TIMEOUT_MS", "2000")]).await;
    site.store.set_mounted(false);
    scrub(&site.db, "SCRUB").await;
    let failed = || metric(&site.server, "tier_failed_requests_total");
    for _ in 0..2 {
        let before = failed();
        wait_for("another request fails", || async { failed() > before }).await;
    }
    let is_shown = || console_page(&site.server, "").contains("The cold store fails");
    assert!(is_shown());
    site.store.set_mounted(true);
    wait_for("the outage ends", || async { !is_shown() }).await;
}

fn metric(server: &Server, name: &str) -> u64 {
    let (metrics, prefix) = (get(server, "/metrics"), format!("tidemark_{name} "));
    metrics.lines().find_map(|line| line.strip_prefix(&prefix)).unwrap().parse().unwrap()
}
