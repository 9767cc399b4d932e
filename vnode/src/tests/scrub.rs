//! A scrub finds damage that no reader has met.

use std::fs;

use wal_sim::{Op, SimDisk, SimFault};

use super::*;

/// A vnode with a checkpoint, two data files and closed segments, and the names of those.
async fn flushed(dir: &Path) -> (Arc<Vnode>, Vec<String>) {
    let vnode = open(dir, &clock()).await;
    with_meter(&vnode).await;
    for tick in 0..2 {
        vnode.write(rows(&[("a", tick, 1)], Some(1))).await.unwrap();
        vnode.flush().await.unwrap();
    }
    vnode.scrub_now().await.unwrap();
    assert!(vnode.damage().is_none());
    let names = vnode.files_to_scrub().await.unwrap().into_keys().collect();
    (vnode, names)
}

#[tokio::test]
async fn a_flipped_bit_in_a_data_file_or_a_closed_segment_is_recorded() {
    for folder in ["data/", "wal/"] {
        let dir = tempfile::tempdir().unwrap();
        let (vnode, names) = flushed(dir.path()).await;
        let name = names.into_iter().find(|name| name.starts_with(folder)).unwrap();
        let mut bytes = fs::read(dir.path().join(&name)).unwrap();
        bytes[20] ^= 1;
        fs::write(dir.path().join(&name), bytes).unwrap();

        vnode.scrub_now().await.unwrap();
        assert!(vnode.damage().unwrap().message().contains(&name));
        assert_eq!(vnode.damaged_paths(), [name]);
        assert_eq!(vnode.damaged_files().len(), usize::from(folder == "data/"));
        crash(vnode).await;
    }
}

#[tokio::test]
async fn a_damaged_checkpoint_is_rewritten() {
    let dir = tempfile::tempdir().unwrap();
    let (vnode, _) = flushed(dir.path()).await;
    fs::write(dir.path().join(crate::checkpoint::FILE), []).unwrap();
    vnode.scrub_now().await.unwrap();
    assert!(vnode.damage().is_none());
    assert!(!verify_files(&(Arc::new(StdDisk) as _), dir.path()).unwrap().is_empty());
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn files_that_were_compacted_meanwhile_are_no_damage() {
    let dir = tempfile::tempdir().unwrap();
    let (vnode, names) = flushed(dir.path()).await;
    let time = query::source::TimeRange { first: i64::MIN, last_inclusive: i64::MAX };
    vnode.compact(time, &Arc::default()).await.unwrap();
    assert_eq!(vnode.data_files().len(), 1);
    for name in names {
        vnode.scrub_file(&name, None).await.unwrap();
    }
    assert!(vnode.damage().is_none());
    vnode.close().await.unwrap();
}

const EIO: i32 = 5;
const EMFILE: i32 = 24;

/// A flushed vnode on a simulated disk, and the name of its first file in `folder`.
async fn simulated(dir: &Path, folder: &str) -> (Arc<Vnode>, SimDisk, String) {
    let (vnode, disk) = on_a_small_disk(dir).await;
    vnode.write(rows(&[("a", 0, 1)], Some(1))).await.unwrap();
    vnode.flush().await.unwrap();
    let name = vnode.files_to_scrub().await.unwrap().into_keys().find(|name| name.starts_with(folder));
    (vnode, disk, name.unwrap())
}

fn fail(disk: &SimDisk, op: Op, errno: i32, times: u64) {
    disk.clear_faults();
    (0..times).for_each(|nth| disk.fail_nth(op, nth, SimFault::Errno(errno)));
}

#[tokio::test]
async fn only_a_read_that_keeps_failing_with_eio_is_damage() {
    for folder in ["data/", "wal/"] {
        let dir = tempfile::tempdir().unwrap();
        let (vnode, disk, name) = simulated(dir.path(), folder).await;
        fail(&disk, Op::Read, EIO, 1);
        vnode.scrub_file(&name, None).await.unwrap();
        fail(&disk, Op::Open, EMFILE, 1_000);
        assert_eq!(vnode.scrub_file(&name, None).await.unwrap_err().code(), model::Code::Io);
        assert!(vnode.damage().is_none());

        fail(&disk, Op::Read, EIO, 1_000);
        vnode.scrub_file(&name, None).await.unwrap();
        disk.clear_faults();
        assert!(vnode.damage().unwrap().message().contains("the disk cannot read"));
        assert_eq!(vnode.damaged_buckets().len(), usize::from(folder == "data/"));
        assert_eq!(vnode.damaged_paths(), [name]);
        crash(vnode).await;
    }
}

#[tokio::test]
async fn a_failed_read_makes_its_file_a_suspect_once() {
    let dir = tempfile::tempdir().unwrap();
    let (vnode, disk, name) = simulated(dir.path(), "data/").await;
    let snapshot = vnode.replica.state.read().store.snapshot();
    let limits = store::IntegerLimits { column: model::ColumnId(2), data_type: Arrow::Int32, range: 0..=1 };
    fail(&disk, Op::Read, EIO, 1);
    assert_eq!(snapshot.outliers(METER, &[limits]).unwrap_err().code(), model::Code::Io);
    assert_eq!(vnode.take_suspects(), [name]);
    assert!(vnode.take_suspects().is_empty() && vnode.damage().is_none());
    drop(snapshot);
    crash(vnode).await;
}

#[tokio::test]
async fn a_replica_tells_whether_it_can_read_a_record() {
    let dir = tempfile::tempdir().unwrap();
    let (vnode, disk, name) = simulated(dir.path(), "wal/").await;
    let crate::VnodePositions { retained: first, appended, .. } = vnode.positions();
    assert!(vnode.can_read(first).await);
    assert!(!vnode.can_read(model::Version(appended.0 + 100)).await);
    assert!(disk.damage(&dir.path().join(name), |bytes| bytes.fill(7)));
    assert!(!vnode.can_read(first).await);
    crash(vnode).await;
}
