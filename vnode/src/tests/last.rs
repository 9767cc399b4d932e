//! The last cache of a whole vnode: what it answers, and from when on.

use model::CacheModel;
use query::source::{LatestRow, Summary};

use super::*;

const DAY_MS: i64 = 86_400_000;
const MIB: usize = 1 << 20;

fn cached(model: CacheModel) -> DatabaseInfo {
    let mut database = database(1);
    database.options.cache_model = model;
    database
}

/// The rows that LAST(v) chooses among, and of how many tables the cache gave them.
pub(super) async fn last(vnode: &Vnode) -> (Vec<Row>, usize) {
    let latest = vec![LatestRow { with_value_of: Some(ColumnId(2)), columns: vec![ColumnId(2)] }];
    let summary = Summary { summands: None, latest: Some(latest) };
    let request = ScanRequest { order: ScanOrder::Any, ..request_all() };
    let scanned = vnode.scan_summed(request, &summary).unwrap();
    let batches: Vec<RecordBatch> = scanned.rows.try_collect().await.unwrap();
    let (scanned_rows, cached) = (named_rows(&batches), scanned.latest.lock());
    let cached: Vec<Row> =
        cached.iter().flat_map(|rows| named_rows(std::slice::from_ref(&rows.rows))).collect();
    let mut best: std::collections::BTreeMap<String, Row> = std::collections::BTreeMap::new();
    for row in scanned_rows.iter().chain(&cached) {
        let held = best.entry(row.0.clone()).or_insert_with(|| row.clone());
        if (row.2.is_some(), row.1) > (held.2.is_some(), held.1) {
            *held = row.clone();
        }
    }
    let tables: std::collections::BTreeSet<&str> = cached.iter().map(|row| row.0.as_str()).collect();
    (best.into_values().collect(), tables.len())
}

#[tokio::test]
async fn tables_of_before_come_back_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let time = clock();
    let vnode = try_open(dir.path(), &time, cached(CacheModel::Both)).await.unwrap();
    with_meter(&vnode).await;
    vnode.write(rows(&[("a", 1, 1), ("a", 2, 2), ("b", 5, 3)], Some(1))).await.unwrap();
    let expected = vec![row("a", 2, 2), row("b", 5, 3)];
    assert_eq!(last(&vnode).await, (expected.clone(), 2), "held from their creation on");
    vnode.flush().await.unwrap();
    vnode.write(rows(&[("c", 7, 4)], Some(1))).await.unwrap();
    crash(vnode).await;

    let vnode = try_open(dir.path(), &time, cached(CacheModel::Both)).await.unwrap();
    assert_eq!(vnode.counts().cached_tables, 1, "the log has only made one of them");
    vnode.write(rows(&[("a", 3, 5)], None)).await.unwrap();
    vnode.cache_loader.load_last_rows(METER).await.unwrap();
    let expected = vec![row("a", 3, 5), row("b", 5, 3), row("c", 7, 4)];
    assert_eq!(last(&vnode).await, (expected.clone(), 3));
    // Nothing is left to load, and what was loaded is kept up.
    vnode.cache_loader.load_last_rows(METER).await.unwrap();
    vnode.write(rows(&[("b", 4, 6), ("c", 7, 7)], None)).await.unwrap();
    let expected = vec![row("a", 3, 5), row("b", 5, 3), row("c", 7, 7)];
    assert_eq!(last(&vnode).await, (expected, 3));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_query_that_misses_tables_has_them_loaded() {
    let dir = tempfile::tempdir().unwrap();
    let time = clock();
    let vnode = open(dir.path(), &time).await;
    with_meter(&vnode).await;
    vnode.write(rows(&[("a", 1, 1), ("b", 2, 2)], Some(1))).await.unwrap();
    let expected = vec![row("a", 1, 1), row("b", 2, 2)];
    assert_eq!(last(&vnode).await, (expected.clone(), 0), "there is no cache");
    vnode.alter(Arc::new(cached(CacheModel::LastRow)));
    while last(&vnode).await != (expected.clone(), 2) {
        tokio::task::yield_now().await;
    }
    vnode.alter(Arc::new(database(1)));
    assert_eq!((last(&vnode).await, vnode.counts().cache_bytes), ((expected, 0), 0));
    vnode.close().await.unwrap();
}

/// Files go with KEEP, and a longer one does not bring them back.
#[tokio::test]
async fn rows_past_keep_leave_the_cache_with_their_files() {
    let dir = tempfile::tempdir().unwrap();
    let time = clock();
    let vnode = try_open(dir.path(), &time, cached(CacheModel::Both)).await.unwrap();
    with_meter(&vnode).await;
    vnode.write(rows(&[("a", -40 * DAY_MS, 1), ("b", 0, 2)], Some(1))).await.unwrap();
    vnode.flush().await.unwrap();
    let mut narrow = cached(CacheModel::Both);
    narrow.options.keep_minutes = [30 * 1_440; 3];
    vnode.alter(Arc::new(narrow));
    assert_eq!(last(&vnode).await, (vec![row("b", 0, 2)], 1), "hidden at once");
    vnode.tick().await.unwrap();
    vnode.alter(Arc::new(cached(CacheModel::Both)));
    assert_eq!(last(&vnode).await.0, vec![row("b", 0, 2)]);
    assert_eq!(scan(&vnode).await, vec![row("b", 0, 2)]);
    vnode.close().await.unwrap();
}

/// CACHESIZE bounds it: what does not fit is read.
#[tokio::test]
async fn what_does_not_fit_is_scanned() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = try_open(dir.path(), &clock(), cached(CacheModel::Both)).await.unwrap();
    with_meter(&vnode).await;
    let names: Vec<String> = (0..60_000).map(|n| format!("d{n:05}")).collect();
    for some in names.chunks(10_000) {
        let written: Vec<_> = some.iter().map(|name| (name.as_str(), 1, 1)).collect();
        vnode.write(rows(&written, Some(1))).await.unwrap();
    }
    let counts = vnode.counts();
    assert!(counts.cache_bytes <= MIB && counts.cached_tables < names.len(), "{counts:?}");
    assert!(counts.cached_tables > 20_000, "a table takes few bytes: {counts:?}");
    let (found, _) = last(&vnode).await;
    assert_eq!(found.len(), names.len());
    // Nor does a load find room.
    vnode.cache_loader.load_last_rows(METER).await.unwrap();
    assert!(vnode.counts().cache_bytes <= MIB);
    assert_eq!(last(&vnode).await.0, found);
    vnode.close().await.unwrap();
}
