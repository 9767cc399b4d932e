//! The change feed and the fences of streams.

use model::{Code, DnodeId, Version};

use super::*;
use crate::changes::{Change, ChangeBatch, ChangesRequest, Spacing};

async fn read(vnode: &Vnode, child: Option<&str>, from: Version) -> ChangeBatch {
    let child = child.map(|name| vnode.table(name).unwrap().uid);
    vnode.read_changes(ChangesRequest { relation: METER, child, from, gap_ticks: 10 }).await.unwrap()
}

fn changes(batch: ChangeBatch) -> Vec<Change> {
    batch.records.into_iter().flat_map(|record| record.changes).collect()
}

fn ticks(first: i64, last: i64) -> TimeRange {
    TimeRange { first: START_MS + first, last_inclusive: START_MS + last }
}

fn delete(target: DeleteTarget, fence: Option<Fence>) -> DeleteRequest {
    DeleteRequest { target, range: ticks(0, 20), origin: Origin::Client, fence, ack: crate::Ack::Durable }
}

#[tokio::test]
async fn the_feed_names_the_tables_and_times_that_changed() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    let from = vnode.shown_end();
    vnode.write(rows(&[("a", 1, 0), ("a", 11, 0), ("a", 22, 0), ("b", 5, 0)], Some(1))).await.unwrap();
    vnode.delete(delete(DeleteTarget::Table("a".into()), None)).await.unwrap();
    vnode.delete(delete(DeleteTarget::Stable(METER), None)).await.unwrap();
    vnode.alter_table("b", TableChange::SetTags(vec![("zone".into(), Value::Int(2))])).await.unwrap();
    vnode.drop_tables(vec![DropTable { name: "a".into(), if_exists: false }]).await.unwrap();

    let all = [
        Change::Rows { table: "a".into(), time: ticks(1, 11), spacing: Spacing::Even { rows: 2 } },
        Change::Rows { table: "a".into(), time: ticks(22, 22), spacing: Spacing::Even { rows: 1 } },
        Change::Rows { table: "b".into(), time: ticks(5, 5), spacing: Spacing::Even { rows: 1 } },
        Change::Deleted { table: Some("a".into()), time: ticks(1, 11) },
        Change::Deleted { table: None, time: ticks(5, 5) },
        Change::Tags(vec!["zone".into()]),
        Change::Table { name: "b".into(), dropped: false },
        Change::Table { name: "a".into(), dropped: true },
    ];
    let batch = read(&vnode, None, from).await;
    assert!(batch.is_caught_up() && !batch.lost);
    assert_eq!((vnode.change_lag(from).await.unwrap(), vnode.change_lag(batch.next).await.unwrap()), (5, 0));
    assert_eq!(changes(batch), all);
    assert_eq!(changes(read(&vnode, Some("b"), from).await), [2, 4, 5, 6].map(|at| all[at].clone()));

    let beyond = read(&vnode, None, Version(1_000_000)).await;
    assert!(beyond.lost && beyond.next == vnode.positions().end());
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn the_feed_tells_a_power_loss_from_a_kill_and_from_a_reboot() {
    let dir = tempfile::tempdir().unwrap();
    let (mut vnode, disk) = on_a_small_disk(dir.path()).await;
    // In this order, each stop must leave no trace for the next.
    for (is_clean, loses_cache) in
        [(false, true), (false, false), (true, true), (false, false), (false, true)]
    {
        // The fence makes this position durable, so that it does not reveal the loss by itself.
        vnode.fence(Fence::of_stream(1, 1)).await.unwrap();
        let last_shown = read(&vnode, None, Version::ZERO).await.next;
        // The second read passes the mark of the previous round, if no row follows it.
        let from = read(&vnode, None, last_shown).await.next;
        vnode.write(rows(&[("a", 1, 0)], Some(1))).await.unwrap();
        if is_clean {
            vnode.close().await.unwrap();
            drop(vnode);
            disk.crash(1);
        } else {
            super::served_rows::kill_on(vnode, &disk, dir.path(), loses_cache.then_some(1)).await;
        }
        vnode = super::power_loss::reopen(dir.path(), &disk).await;
        // The feed must still tell after another restart.
        vnode.close().await.unwrap();
        drop(vnode);
        vnode = super::power_loss::reopen(dir.path(), &disk).await;
        let batch = read(&vnode, None, from).await;
        assert!(changes(read(&vnode, None, batch.next).await).is_empty());
        let is_reported = changes(batch).contains(&Change::PowerLoss);
        assert_eq!(is_reported, !is_clean && loses_cache, "clean={is_clean} loses_cache={loses_cache}");
    }
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_moved_vgroup_still_tells_of_a_power_loss() {
    let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    let version = vnode.write(rows(&[("a", 1, 0)], Some(1))).await.unwrap().version;
    let loss = crate::power_loss::PowerLoss { version, opened_ns: 1 };
    loss.store(&vnode.replica.disk, dir.path()).await.unwrap();
    vnode.close().await.unwrap();
    drop(vnode);

    let vnode = open(dir.path(), &clock()).await;
    vnode.export(other.path(), false).await.unwrap();
    vnode.close().await.unwrap();
    let moved = open(other.path(), &clock()).await;
    assert!(changes(read(&moved, None, version).await).contains(&Change::PowerLoss));
    moved.close().await.unwrap();
}

#[tokio::test]
async fn a_record_with_very_many_ranges_is_reported_coarsely() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    let scattered = Vec::from_iter((0..140_000).map(|row| ("a", row * 20, 0)));
    let from = vnode.write(rows(&scattered, Some(1))).await.unwrap().version;
    let whole = Change::Rows {
        table: "a".into(),
        time: ticks(0, 139_999 * 20),
        spacing: Spacing::Even { rows: 140_000 },
    };
    assert_eq!(changes(read(&vnode, None, from).await), [whole]);
    vnode.close().await.unwrap();
}

/// Asserts that epoch 2 of stream 1 is the lowest that may write.
async fn assert_fenced(vnode: &Arc<Vnode>, table: &str, sequence: u64) {
    let write = |stream, epoch| WriteRequest {
        fence: Some(Fence::of_stream(stream, epoch)),
        ..rows(&[(table, 1, 1)], Some(1))
    };
    let old = Fence::of_stream(1, 1);
    assert_eq!(vnode.write(write(1, 1)).await.unwrap_err().code(), Code::StreamFenced);
    assert_eq!(send(vnode, sequence, &write(1, 1)).await.unwrap_err().code(), Code::StreamFenced);
    let deleted = vnode.delete(delete(DeleteTarget::Stable(METER), Some(old))).await;
    assert_eq!(deleted.unwrap_err().code(), Code::StreamFenced);
    assert_eq!(vnode.fence(old).await.unwrap_err().code(), Code::StreamFenced);
    vnode.write(write(1, 2)).await.unwrap();
    vnode.write(write(2, 1)).await.unwrap();
}

#[tokio::test]
async fn a_fence_survives_crashes_checkpoints_and_splits() {
    let (dir, child_dir, clock) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap(), clock());
    let fence = Fence::of_stream(1, 2);
    let vnode = open(dir.path(), &clock).await;
    with_meter(&vnode).await;
    vnode.fence(fence).await.unwrap();
    assert_fenced(&vnode, "a", 1).await;
    let end = vnode.positions().end();
    vnode.fence(fence).await.unwrap();
    assert_eq!(vnode.positions().end(), end, "repeating a fence appends no record");

    crash(vnode).await;
    let vnode = open(dir.path(), &clock).await;
    assert_fenced(&vnode, "a", 2).await;
    vnode.close().await.unwrap();
    drop(vnode);
    let vnode = open(dir.path(), &clock).await;
    assert_fenced(&vnode, "a", 3).await;

    let after = database(1).split(VgroupId(2), [VgroupId(3), VgroupId(4)]).unwrap();
    let vgroup = after.vgroup_of("a").unwrap();
    vnode.seal().await.unwrap();
    assert_eq!(vnode.fence(fence).await.unwrap_err().code(), Code::VgroupSplit);
    vnode.fork(Arc::new(after.clone()), vgroup, &[DnodeId(1)], child_dir.path()).await.unwrap();
    let options = VnodeOptions { vgroup, ..options(child_dir.path(), after) };
    let child = Vnode::open(options, Arc::new(StdDisk), clock).await.unwrap();
    assert_fenced(&child, "a", 4).await;
    let batch = read(&child, None, Version::ZERO).await;
    assert_eq!((batch.lost, batch.records.len()), (false, 2), "a child is read from its origin");
    for vnode in [vnode, child] {
        vnode.close().await.unwrap();
    }
}
