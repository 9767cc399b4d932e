//! Row numbers follow the WAL without holes, and none is used twice, whatever the WAL loses.

use std::ops::Range;

use model::{Code, Version};
use wal_sim::{Op, SimFault};

use super::cluster::Cluster;
use super::power_loss::{lose_power, reopen, write_each};
use super::*;
use crate::record::DataHeader;
use crate::served_rows::LIMIT_FILE;
use crate::state::JUMP_ROWS;
use crate::subscribe::RowRequest;

/// The numbers of each Data record in the WAL.
fn numbers(vnode: &Vnode) -> Vec<Range<u64>> {
    let log = vnode.replica.group.log();
    let (mut reader, mut found) = (log.reader(log.first_version()), Vec::new());
    while let Some(record) = reader.next().unwrap() {
        if record.kind == wal::Kind::Data {
            let header = DataHeader::decode(&record.body).unwrap();
            found.extend(header.first_row.map(|first| first..first + header.rows()));
        }
    }
    found
}

/// The values of a database topic from the row `from` on, and the number after them.
pub(super) async fn values_from(vnode: &Arc<Vnode>, mut from: u64) -> (Vec<i32>, u64) {
    let (mut reader, mut values) = (vnode.row_reader(T), Vec::new());
    loop {
        let batch = reader.read(RowRequest { from, rows_max: 1 << 20, bytes_max: 1 << 20 }).await.unwrap();
        for block in &batch.blocks {
            values.extend_from_slice(block.rows.columns().unwrap()[1].as_primitive::<Int32Type>().values());
        }
        from = batch.next;
        if from == batch.bounds.next {
            return (values, from);
        }
    }
}

/// Like [`crash`], and the WAL's versions stay reserved, so that the next opening pads it.
pub(super) async fn kill(vnode: Arc<Vnode>, dir: &Path) {
    let path = dir.join("wal").join("end");
    let reservation = std::fs::read(&path).unwrap();
    crash(vnode).await;
    std::fs::write(path, reservation).unwrap();
}

/// Like [`kill`], and the served numbers are unknown, as before format 11. The next opening jumps by [`JUMP_ROWS`].
pub(super) async fn kill_untracked(vnode: Arc<Vnode>, dir: &Path) {
    kill(vnode, dir).await;
    std::fs::remove_file(dir.join(LIMIT_FILE)).unwrap();
}

fn pair(tick: i64) -> WriteRequest {
    rows(&[("a", tick, 1), ("b", tick, 2)], Some(1))
}

#[tokio::test]
async fn batched_refused_and_resent_writes_leave_no_hole() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    let (term, mut pending) = (vnode.serving_term().unwrap(), Vec::new());
    for tick in (1..=20_i64).chain(15..=20) {
        pending.push(vnode.begin_write_in(term, write_id(tick.cast_unsigned()), pair(tick)).await.unwrap());
    }
    futures::future::try_join_all(pending.into_iter().map(PendingWrite::finish)).await.unwrap();
    vnode.write(rows(&[("missing", 1, 1)], None)).await.unwrap_err();
    vnode.write(pair(21)).await.unwrap();
    let found = numbers(&vnode);
    assert!(found.len() < 21 && found.windows(2).all(|two| two[0].end == two[1].start), "{found:?}");
    assert_eq!((found[0].start, vnode.next_row()), (0, 42));

    // A clean stop needs no jump.
    vnode.close().await.unwrap();
    drop(vnode);
    let vnode = open(dir.path(), &clock()).await;
    vnode.write(pair(22)).await.unwrap();
    assert_eq!(numbers(&vnode).pop(), Some(42..44));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn failed_appends_never_make_numbers_overlap() {
    for nth in 0..4 {
        let dir = tempfile::tempdir().unwrap();
        let (vnode, disk) = on_a_small_disk(dir.path()).await;
        disk.fail_nth(Op::Write, nth, SimFault::Errno(5));
        let mut failed = 0;
        for round in 0..6 {
            let writes = (0..4).map(|at| vnode.write(pair(round * 4 + at)));
            failed += futures::future::join_all(writes).await.iter().filter(|done| done.is_err()).count();
        }
        let found = numbers(&vnode);
        assert!(failed > 0 && found.windows(2).all(|two| two[0].end <= two[1].start), "{nth}: {found:?}");
        let written: u64 = found.iter().map(|range| range.end - range.start).sum();
        assert_eq!(vnode.replica.state.read().rows.count_from(0), written, "{nth}");
        vnode.close().await.unwrap();
    }
}

#[tokio::test]
async fn the_next_leader_continues_after_the_committed_rows() {
    let cluster = Cluster::start(database(1)).await;
    let (old_node, old) = cluster.leader().await;
    send(&old, 1, &pair(1)).await.unwrap();
    cluster.isolate(Some(old_node));
    let _lost = old.begin_write_in(old.serving_term().unwrap(), write_id(2), pair(2)).await.unwrap();

    let (_, new) = cluster.leader().await;
    for sequence in 1..=3_u64 {
        send(&new, sequence, &pair(sequence.cast_signed())).await.unwrap();
    }
    cluster.isolate(None);
    cluster.converge().await;
    for vnode in cluster.vnodes.values() {
        assert_eq!((numbers(vnode), vnode.next_row()), (vec![0..2, 2..4, 4..6], 6));
    }
    cluster.stop().await;
}

#[tokio::test]
async fn a_surviving_reader_gets_every_row_after_two_power_losses_in_a_row() {
    let mut losses = 0;
    for seed in 0..8 {
        let dir = tempfile::tempdir().unwrap();
        let (mut vnode, disk) = on_a_small_disk(dir.path()).await;
        with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
        let mut position = 0;
        for round in 0..3_i32 {
            let written = round * 100..round * 100 + 10 * (round + 1);
            write_each(&vnode, written.clone()).await;
            let (values, next) = values_from(&vnode, position).await;
            assert_eq!(values, Vec::from_iter(written), "seed {seed} round {round}");
            position = next;

            let stored = scan(&vnode).await.len();
            lose_power(vnode, &disk, seed * 3 + u64::from(round.cast_unsigned())).await;
            // On a full disk, the jump has to wait for the first write that finds room.
            let is_full = seed % 2 == 0;
            disk.set_capacity(is_full.then_some(0));
            vnode = reopen(dir.path(), &disk).await;
            assert!(is_full || vnode.next_row() > position, "seed {seed} round {round}");
            losses += usize::from(scan(&vnode).await.len() < stored);
            disk.set_capacity(None);
        }
        crash(vnode).await;
    }
    assert!(losses > 4, "{losses}");
}

#[tokio::test]
async fn numbers_stay_beyond_the_jumps_that_a_repair_discards() {
    let dir = tempfile::tempdir().unwrap();
    let mut vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    write_each(&vnode, 0..3).await;
    let kept = vnode.positions().end();
    for round in 1..=2 {
        kill_untracked(vnode, dir.path()).await;
        vnode = open(dir.path(), &clock()).await;
        assert_eq!(vnode.next_row(), round * (JUMP_ROWS + 3));
        write_each(&vnode, 0..3).await;
    }
    let served = vnode.next_row();
    kill_untracked(vnode, dir.path()).await;
    let (log, _) =
        wal::Wal::open(Arc::new(StdDisk), &dir.path().join("wal"), wal::Options::default(), START_NS)
            .unwrap();
    log.cut_from(kept, START_NS).unwrap();
    drop(log);

    let vnode = open(dir.path(), &clock()).await;
    write_each(&vnode, 0..1).await;
    let found = numbers(&vnode);
    assert!(found.len() == 4 && found[3].start >= served, "{found:?}");
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_restore_jumps_further_the_older_its_backup_is() {
    let mut nexts = Vec::new();
    for age_s in [0, 60] {
        let dir = tempfile::tempdir().unwrap();
        let vnode = open(dir.path(), &clock()).await;
        with_meter(&vnode).await;
        with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
        write_each(&vnode, 0..3).await;
        crash(vnode).await;
        let (path, now_ns) = (dir.path().to_owned(), START_NS + age_s * 1_000_000_000);
        let request = VnodeRestore {
            vgroup: VgroupId(2),
            database: Arc::new(database(1)),
            source: raft::RestoreSource { dir: path, later_logs: Vec::new(), until: None, now_ns },
            used_next: Version::ZERO,
            epoch: Epoch(9),
            keeps_damaged_files: false,
        };
        restore(&(Arc::new(StdDisk) as Arc<dyn wal::Disk>), &request).unwrap();

        let vnode = try_open(dir.path(), &Arc::new(ManualClock::at(now_ns)), database(1)).await.unwrap();
        nexts.push(vnode.next_row());
        let padding = vnode.replica.group.log().padding_at(Version(1 << 39)).unwrap();
        assert_eq!(padding.end, model::backup::version_after_restore(padding.start, now_ns));
        write_each(&vnode, 7..9).await;
        // This reader had passed rows that the backup lacks, and a crash of the original.
        assert_eq!(values_from(&vnode, JUMP_ROWS + 500).await.0, [7, 8]);
        assert_eq!(vnode.replica.state.read().rows.count_from(0), 5);
        vnode.close().await.unwrap();
    }
    assert_eq!(nexts, [3 + (1 << 40), 3 + (1 << 40) + 60 * (1 << 24)]);
}

#[tokio::test]
async fn a_reader_at_the_end_survives_a_jump_that_has_expired() {
    let (dir, time) = (tempfile::tempdir().unwrap(), clock());
    let mut short = database(1);
    short.options.wal.retention_period_s = 0;
    let vnode = try_open(dir.path(), &time, short.clone()).await.unwrap();
    with_meter(&vnode).await;
    with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
    write_each(&vnode, 0..3).await;
    kill_untracked(vnode, dir.path()).await;
    try_open(dir.path(), &time, short.clone()).await.unwrap().close().await.unwrap();

    let vnode = try_open(dir.path(), &time, short).await.unwrap();
    vnode.flush().await.unwrap();
    write_each(&vnode, 7..9).await;
    assert_eq!(numbers(&vnode).len(), 2);
    assert_eq!(values_from(&vnode, 3).await, (vec![7, 8], JUMP_ROWS + 5));
    let expired = vnode.row_reader(T).read(RowRequest { from: 2, rows_max: 1, bytes_max: 1 }).await;
    assert_eq!(expired.unwrap_err().code(), Code::OffsetOutOfRange);
    vnode.close().await.unwrap();
}
