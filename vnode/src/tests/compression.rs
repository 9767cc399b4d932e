//! Which WAL segments are compressed, and that their readers notice nothing.

use super::cluster::eventually;
use super::*;
use crate::subscribe::RowSearch;

const NS_PER_S: i64 = 1_000_000_000;

fn retaining(retention_period_s: i64) -> DatabaseInfo {
    let mut database = database(1);
    database.options.wal.retention_period_s = retention_period_s;
    database
}

/// The number of compressed segments. All segments must be intact.
pub(super) fn compressed(dir: &Path) -> usize {
    let disk: Arc<dyn wal::Disk> = Arc::new(StdDisk);
    let reports = wal::verify(&disk, &dir.join("wal")).unwrap();
    assert!(reports.iter().all(|report| !report.state.is_bad()), "{reports:?}");
    reports.iter().filter(|report| report.is_compressed).count()
}

/// A vnode with one closed, flushed segment, and the rows in it.
async fn flushed(dir: &Path, clock: &Arc<ManualClock>, period_s: i64) -> (Arc<Vnode>, Vec<Row>) {
    let vnode = try_open(dir, clock, retaining(period_s)).await.unwrap();
    with_meter(&vnode).await;
    with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
    for tick in 0..50 {
        vnode.write(rows(&[("a", tick, 1)], Some(1))).await.unwrap();
    }
    vnode.flush().await.unwrap();
    (vnode, (0..50).map(|tick| row("a", tick, 1)).collect())
}

/// The versions at which some Kafka row numbers are found.
async fn row_versions(vnode: &Arc<Vnode>) -> Vec<model::Version> {
    let mut versions = Vec::new();
    for number in [31, 0, 49, 7] {
        let found = vnode.find_row(RowSearch::Number(number)).await.unwrap();
        assert_eq!(found.number, number);
        versions.push(found.version);
    }
    versions
}

#[tokio::test]
async fn the_timer_compresses_an_old_segment_and_a_consumer_reads_it_after_a_restart() {
    let (dir, clock) = (tempfile::tempdir().unwrap(), clock());
    let (vnode, written) = flushed(dir.path(), &clock, -1).await;
    let (plain_rows, plain_bytes) = (row_versions(&vnode).await, vnode.counts().wal_bytes);
    clock.advance_ns(3_600 * NS_PER_S);
    vnode.maintenance.compress_log().await.unwrap();
    assert_eq!(compressed(dir.path()), 0);

    clock.advance_ns(NS_PER_S);
    vnode.maintenance.start_compressing();
    eventually("the compression", || (vnode.counts().wal_bytes < plain_bytes / 2).then_some(())).await;
    crash(vnode).await;
    assert_eq!(compressed(dir.path()), 1);

    let vnode = try_open(dir.path(), &clock, retaining(-1)).await.unwrap();
    assert_eq!(row_versions(&vnode).await, plain_rows);
    own(&vnode, "g", ME, 1).await;
    let batches = drain(&mut subscribe(&vnode, OffsetReset::Earliest).await);
    assert_eq!(Vec::from_iter(batches.into_iter().flat_map(|(_, rows)| rows)), written);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_compressed_segment_that_has_lost_no_record_is_rewritten_after_a_scrub() {
    let (dir, clock) = (tempfile::tempdir().unwrap(), clock());
    let (vnode, _) = flushed(dir.path(), &clock, -1).await;
    let versions = row_versions(&vnode).await;
    clock.advance_ns(3_601 * NS_PER_S);
    vnode.maintenance.compress_log().await.unwrap();
    let mut names = vnode.files_to_scrub().await.unwrap().into_keys();
    let path = dir.path().join(names.find(|name| name.starts_with("wal/")).unwrap());
    let mut bytes = std::fs::read(&path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(&path, bytes).unwrap();

    vnode.scrub_now().await.unwrap();
    assert!(vnode.damage().is_some() && vnode.log_damage().is_none());
    vnode.maintenance.compress_log().await.unwrap();
    assert!(vnode.damage().is_none());
    assert_eq!(compressed(dir.path()), 1);
    assert_eq!(row_versions(&vnode).await, versions);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_segment_past_a_short_period_is_compressed_only_if_it_is_kept() {
    for is_kept in [false, true] {
        let (dir, clock) = (tempfile::tempdir().unwrap(), clock());
        let (vnode, _) = flushed(dir.path(), &clock, 10).await;
        if is_kept {
            vnode.maintenance.keep_from(model::Version(1));
            vnode.tick().await.unwrap();
            eventually("the keep version", || vnode.keep_version()).await;
        }
        clock.advance_ns(11 * NS_PER_S);
        vnode.maintenance.compress_log().await.unwrap();
        assert_eq!(compressed(dir.path()), usize::from(is_kept));
        assert_eq!(vnode.replica.group.has_closed_segment(), is_kept);
        vnode.close().await.unwrap();
    }
}
