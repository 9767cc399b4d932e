//! Retention, streams, snapshots and splits on remote files.

use super::rows::{DAYS, ROWS, SCAN_SUM, START_MS, assert_only, assert_whole, files, stubs};
use super::site::{Site, await_sweep, compact, vgroup};
use super::store::{EAGER_SWEEPS, Store};
use crate::streams::sorted_rows;
use crate::support::{consumer, next_message, query, wait_for};

#[tokio::test(flavor = "multi_thread")]
async fn the_keep_of_a_table_deletes_remote_rows_without_a_download() {
    let mut site = Site::moved(Store::directory(), &[]).await;
    let moved = stubs(&site.server);
    // What is only hidden would return with the last statement.
    for sql in ["ALTER TABLE d.c0 KEEP 30d", "TRIM DATABASE d", "FLUSH DATABASE d", "ALTER TABLE d.c0 KEEP 0"]
    {
        query(&site.db, sql).await;
    }
    assert_eq!(site.downloaded_bytes().await, 0);
    site.restart().await;
    assert_only(&site.db, |table, _| table != 0).await;
    assert_eq!(stubs(&site.server), moved);

    site.store.set_mounted(false);
    for sql in ["ALTER STABLE d.m KEEP 30d", "TRIM DATABASE d", "FLUSH DATABASE d"] {
        query(&site.db, sql).await;
    }
    wait_for("the stubs are gone", || async { files(&site.server).is_empty() }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_group_and_a_new_stream_read_the_remote_history() {
    let mut site = Site::moved(Store::directory(), &[]).await;
    query(&site.db, "CREATE TOPIC history AS STABLE d.m").await;
    let settings = [
        ("experimental.snapshot.enable", "true"),
        ("auto.offset.reset", "earliest"),
        ("session.timeout.ms", "60000"),
    ];
    let reader = consumer(&site.db, "new", &settings);
    reader.subscribe(["history"]).await.unwrap();
    let mut values = Vec::new();
    while values.len() < ROWS {
        let message = next_message(&reader).await;
        for block in message.blocks() {
            assert!(message.is_snapshot(), "{message:?}");
            for row in block.rows() {
                values.push(row.get::<usize>(1).unwrap());
            }
        }
    }
    reader.close().await.unwrap();
    values.sort_unstable();
    assert!(values.into_iter().eq(1..=ROWS));
    assert!(site.downloaded_bytes().await > 0);

    site.restart().await;
    let db = &site.db;
    let select = "SELECT _wstart AS w, SUM(v) AS total FROM d.m WHERE v * v > 25 INTERVAL(1h)";
    query(
        db,
        &format!("CREATE STREAM s TRIGGER AT_ONCE IGNORE EXPIRED 0 FILL_HISTORY 1 INTO d.r AS {select}"),
    )
    .await;
    let has_sum =
        |sum: i64| async move { sorted_rows(db, "SELECT SUM(total) FROM d.r").await == [sum.to_string()] };
    wait_for("the history is filled in", || has_sum(SCAN_SUM)).await;
    // Its window is computed again from the remote rows.
    query(db, &format!("INSERT INTO d.c0 VALUES ({}, 100, 'late')", START_MS + 1)).await;
    wait_for("the late row counts", || has_sum(SCAN_SUM + 100)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_children_of_a_split_keep_their_objects_until_both_are_compacted() {
    let mut site = Site::moved(Store::directory(), EAGER_SWEEPS).await;
    let shared = site.store.parts();
    query(&site.db, &format!("SPLIT VGROUP {}", vgroup(&site.db).await)).await;
    site.restart().await;
    await_sweep(&site.db, &format!("in use: {DAYS}, unused: 0")).await;
    assert_whole(&site.db).await;

    compact(&site.db, "COMPACT DATABASE d").await;
    let is_swept = || async { !site.store.parts().iter().any(|key| shared.contains(key)) };
    wait_for("the shared objects are deleted", is_swept).await;
    site.restart().await;
    assert_whole(&site.db).await;
    assert!(site.downloaded_bytes().await > 0);
}
