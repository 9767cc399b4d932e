//! After a crash the row numbers skip only what a client may hold, and never less.

use model::Version;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use wal_sim::{Op, SimDisk, SimFault};

use super::cluster::{Cluster, NODES, eventually};
use super::power_loss::{lose_power, reopen, write_each};
use super::row_numbers::{kill_untracked, values_from};
use super::row_offsets::{resumes_at, row_commit};
use super::*;
use crate::served_rows::{
    LIMIT_FILE, QUIET_NS, RESERVED_ROWS_MAX, RESERVED_ROWS_MIN, ServedRows, TrackingMode,
};
use crate::state::JUMP_ROWS;
use crate::subscribe::RowSearch;

const CHANGES: [Op; 6] = [Op::Create, Op::Write, Op::Sync, Op::Rename, Op::SyncDir, Op::Remove];

fn fail_some_change(disk: &SimDisk, random: &mut ChaCha8Rng, nth_max: u64) {
    let op = CHANGES[random.random_range(0..CHANGES.len())];
    disk.fail_nth(op, random.random_range(0..nth_max), SimFault::Errno(5));
}

/// The files alone. A failed call leaves them as a crash at that call would. Returns the first broken promise.
async fn run_files(seed: u64, disk: SimDisk) -> Result<(), String> {
    let (mut random, dir) = (ChaCha8Rng::seed_from_u64(seed), Path::new("/vnode"));
    let load = |now_ns| ServedRows::load(Arc::new(disk.clone()), dir, now_ns).unwrap();
    let has_faults = seed.is_multiple_of(2);
    let (mut now_ns, mut next_row, mut told) = (START_NS, 0_u64, 0);
    let mut served = load(now_ns);
    served.maintain(TrackingMode::Alone { next_row }, now_ns).await;
    for step in 0..60 {
        match random.random_range(0..10) {
            0..5 => {
                let rows_max = [10_u64, 3_000, 400_000][random.random_range(0..3_usize)];
                next_row += random.random_range(0..rows_max);
                if served.cover(next_row, now_ns).await.is_ok() {
                    told = next_row;
                }
            }
            5 => {
                now_ns += [1, QUIET_NS / 10, QUIET_NS][random.random_range(0..3_usize)];
                served.maintain(TrackingMode::Alone { next_row }, now_ns).await;
            }
            6 if has_faults => (0..3).for_each(|_| fail_some_change(&disk, &mut random, 2)),
            6 => served.release().await,
            _ => {
                let (before, is_power_loss) = (served.bound(), random.random_bool(0.5));
                served.stop().await;
                disk.clear_faults();
                if is_power_loss {
                    disk.crash(random.random());
                }
                served = load(now_ns);
                let bound = served.bound();
                let most =
                    if is_power_loss { before.map(|before| before + RESERVED_ROWS_MAX) } else { before };
                if bound.is_some_and(|bound| bound < told)
                    || (!has_faults && (bound.is_none() || bound > most))
                {
                    return Err(format!("seed {seed} step {step}: told {told}, {before:?} became {bound:?}"));
                }
                next_row = bound.unwrap_or(next_row + JUMP_ROWS);
            }
        }
    }
    served.stop().await;
    Ok(())
}

#[tokio::test]
async fn the_bound_covers_every_served_number_and_is_exact_after_a_kill() {
    for seed in 0..300 {
        run_files(seed, SimDisk::new()).await.unwrap();
    }
}

#[tokio::test]
async fn the_model_detects_a_missing_sync() {
    for op in [Op::Sync, Op::SyncDir] {
        let mut found = 0;
        for seed in 0..10 {
            let disk = SimDisk::new();
            disk.skip(op);
            found += usize::from(run_files(seed, disk).await.is_err());
        }
        assert!(found > 0, "{op:?}");
    }
}

/// Like [`kill`], on a simulated disk. With a seed, the power fails too.
pub(super) async fn kill_on(vnode: Arc<Vnode>, disk: &SimDisk, dir: &Path, power_loss: Option<u64>) {
    let path = dir.join("wal").join("end");
    let reservation = wal::read_file(disk, &path).unwrap().unwrap();
    if let Some(seed) = power_loss {
        disk.crash(seed);
    }
    crash(vnode).await;
    disk.put(&path, &reservation);
}

async fn with_rows(dir: &Path) -> (Arc<Vnode>, SimDisk) {
    let (vnode, disk) = on_a_small_disk(dir).await;
    with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
    write_each(&vnode, 0..3).await;
    (vnode, disk)
}

#[tokio::test]
async fn a_reader_misses_no_row_through_kills_power_losses_and_failed_recoveries() {
    let mut jumps = 0;
    for seed in 0..12 {
        let (dir, mut random) = (tempfile::tempdir().unwrap(), ChaCha8Rng::seed_from_u64(seed));
        let (mut vnode, disk) = with_rows(dir.path()).await;
        let mut position = values_from(&vnode, 0).await.1;
        for round in 1..=5 {
            let (before, is_power_loss) = (vnode.next_row(), random.random_bool(0.5));
            kill_on(vnode, &disk, dir.path(), is_power_loss.then(|| random.random())).await;
            let is_interrupted = is_power_loss && random.random_bool(0.5);
            if is_interrupted {
                fail_some_change(&disk, &mut random, 4);
                let opened =
                    Vnode::open(options(dir.path(), database(1)), Arc::new(disk.clone()), clock()).await;
                disk.crash(random.random());
                if let Ok(vnode) = opened {
                    crash(vnode).await;
                }
            }
            vnode = reopen(dir.path(), &disk).await;
            let after = vnode.next_row();
            let allowed = position..=if is_power_loss { before + RESERVED_ROWS_MIN } else { before };
            assert!(allowed.contains(&after), "seed {seed} round {round}: {after} is not in {allowed:?}");
            jumps += usize::from(after > before);

            let written = round * 10..round * 10 + 5;
            write_each(&vnode, written.clone()).await;
            let (values, next) = values_from(&vnode, position).await;
            assert_eq!(values, Vec::from_iter(written), "seed {seed} round {round}");
            position = next;
        }
        crash(vnode).await;
    }
    assert!(jumps > 0);
}

#[tokio::test]
async fn a_power_loss_leaves_no_gap_unless_a_reader_was_active() {
    for is_read in [false, true] {
        let (dir, disk, time) = (tempfile::tempdir().unwrap(), SimDisk::new(), clock());
        let opened =
            Vnode::open(options(dir.path(), database(1)), Arc::new(disk.clone()), Arc::clone(&time) as _);
        let vnode = opened.await.unwrap();
        with_meter(&vnode).await;
        write_each(&vnode, 0..3).await;
        if is_read {
            assert_eq!(vnode.find_row(RowSearch::Next).await.unwrap().number, 3);
            time.advance_ns(QUIET_NS);
            vnode.tick().await.unwrap();
            // The timer may have begun the release first.
            vnode.replica.served.stop().await;
        }
        vnode.replica.proposer.sync().await.unwrap();
        write_each(&vnode, 3..6).await;
        lose_power(vnode, &disk, 1).await;
        let vnode = reopen(dir.path(), &disk).await;
        assert_eq!(vnode.next_row(), scan(&vnode).await.len() as u64, "{is_read}");
        crash(vnode).await;
    }
}

#[tokio::test]
async fn a_steady_reader_causes_few_syncs() {
    let (disk, dir) = (SimDisk::new(), Path::new("/vnode"));
    let served = ServedRows::load(Arc::new(disk.clone()), dir, START_NS).unwrap();
    served.maintain(TrackingMode::Alone { next_row: 0 }, START_NS).await;
    for next_row in (0..2_000_000).step_by(1_000) {
        served.cover(next_row, START_NS).await.unwrap();
    }
    served.stop().await;
    let syncs = disk.counts().of(Op::Sync);
    assert!((4..20).contains(&syncs), "{syncs}");
}

#[tokio::test]
async fn a_truncated_wal_continues_at_the_last_served_number() {
    for is_killed in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let (vnode, disk) = with_rows(dir.path()).await;
        let kept = vnode.positions().end();
        write_each(&vnode, 3..8).await;
        assert_eq!(values_from(&vnode, 0).await.1, 8);
        write_each(&vnode, 8..12).await;
        if is_killed {
            kill_on(vnode, &disk, dir.path(), None).await;
        } else {
            vnode.replica.served.release().await;
            crash(vnode).await;
            disk.crash(1);
        }
        let opened = wal::Wal::open(
            Arc::new(disk.clone()),
            &dir.path().join("wal"),
            wal::Options::default(),
            START_NS,
        );
        opened.unwrap().0.cut_from(kept, START_NS).unwrap();

        let vnode = reopen(dir.path(), &disk).await;
        assert_eq!((scan(&vnode).await.len(), vnode.next_row()), (3, 8), "{is_killed}");
        crash(vnode).await;
    }
}

#[tokio::test]
async fn a_full_disk_stops_no_reader_and_the_limit_returns_afterwards() {
    let dir = tempfile::tempdir().unwrap();
    let (vnode, disk) = with_rows(dir.path()).await;
    disk.set_capacity(Some(0));
    assert_eq!(values_from(&vnode, 0).await, (vec![0, 1, 2], 3));
    assert_eq!(wal::read_file(&disk, &dir.path().join(LIMIT_FILE)).unwrap(), None);

    disk.set_capacity(None);
    vnode.tick().await.unwrap();
    kill_on(vnode, &disk, dir.path(), None).await;
    let vnode = reopen(dir.path(), &disk).await;
    assert_eq!(vnode.next_row(), 3);
    crash(vnode).await;
}

#[tokio::test]
async fn a_group_that_has_reached_a_jump_resumes_behind_it() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
    write_each(&vnode, 0..3).await;
    vnode.commit_row(row_commit(1, 2)).await.unwrap();
    kill_untracked(vnode, dir.path()).await;

    let vnode = open(dir.path(), &clock()).await;
    assert_eq!(resumes_at(&vnode).await, Some(2));
    vnode.commit_row(row_commit(2, 3)).await.unwrap();
    assert_eq!(resumes_at(&vnode).await, Some(JUMP_ROWS + 3));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_limit_that_is_damaged_or_copied_counts_for_nothing() {
    let [original, copy] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let load = |dir: &Path| ServedRows::load(Arc::new(StdDisk), dir, START_NS).unwrap();
    load(original.path()).maintain(TrackingMode::Alone { next_row: 7 }, START_NS).await;
    let path = original.path().join(LIMIT_FILE);
    std::fs::copy(&path, copy.path().join(LIMIT_FILE)).unwrap();
    assert_eq!((load(original.path()).bound(), load(copy.path()).bound()), (Some(7), None));

    let mut content = std::fs::read(&path).unwrap();
    content[24] ^= 1;
    std::fs::write(&path, content).unwrap();
    assert_eq!(load(original.path()).bound(), None);
}

#[tokio::test]
async fn an_older_limit_that_is_put_back_counts_for_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let load = || ServedRows::load(Arc::new(StdDisk), dir.path(), START_NS).unwrap();
    let (served, path) = (load(), dir.path().join(LIMIT_FILE));
    served.maintain(TrackingMode::Alone { next_row: 7 }, START_NS).await;
    let older = std::fs::read(&path).unwrap();
    served.cover(100, START_NS).await.unwrap();
    served.stop().await;

    std::fs::write(&path, older).unwrap();
    assert_eq!(load().bound(), None);
}

#[tokio::test]
async fn a_failed_sync_at_opening_keeps_the_bound_but_not_the_reservation() {
    let disk = SimDisk::new();
    let load = || ServedRows::load(Arc::new(disk.clone()), Path::new("/vnode"), START_NS).unwrap();
    let served = load();
    served.maintain(TrackingMode::Alone { next_row: 0 }, START_NS).await;
    served.cover(10, START_NS).await.unwrap();
    served.stop().await;

    disk.fail_nth(Op::SyncDir, 0, SimFault::Errno(30));
    let served = load();
    assert_eq!(served.bound(), Some(10));
    served.cover(20, START_NS).await.unwrap();
    served.stop().await;
    disk.crash(1);
    assert_eq!(load().bound(), Some(20 + RESERVED_ROWS_MIN));
}

#[tokio::test]
async fn only_a_replica_without_others_has_a_limit() {
    let cluster = Cluster::start(database(1)).await;
    let (node, leader) = cluster.leader().await;
    let path = cluster.dir(node, cluster.vgroup).join(LIMIT_FILE);
    write_each(&leader, 0..3).await;
    assert_eq!(leader.find_row(RowSearch::Version(Version::ZERO)).await.unwrap().bounds.next, 3);
    leader.tick().await.unwrap();
    assert!(!path.exists());

    leader.set_members(&[node], &[]).await.unwrap();
    eventually("the limit", || path.exists().then_some(())).await;
    assert_eq!(leader.replica.served.bound(), Some(3));

    // The file goes first, so the outcome of the change does not matter.
    drop(
        leader.set_members(&[node], &Vec::from_iter(NODES.into_iter().filter(|other| *other != node))).await,
    );
    leader.tick().await.unwrap();
    assert!(!path.exists());
    drop(leader);
    cluster.stop().await;
}
