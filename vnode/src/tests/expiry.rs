//! Deletion by age: through the log, by confirmed options and by a trusted clock.

use futures::future::BoxFuture;
use model::{Code, DnodeId, Error, Version};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use super::cluster::{Cluster, eventually};
use super::*;
use crate::WalHold;
use crate::record::OffsetRecord;

const DAY_MS: i64 = 86_400_000;
const DAY_NS: i64 = DAY_MS * 1_000_000;
const OLD: i64 = -40 * DAY_MS;

fn keeping(days: u64) -> DatabaseInfo {
    let mut database = database(1);
    database.options.keep_minutes = [days * 1_440; 3];
    database
}

/// Stands in for the mnode.
#[derive(Debug)]
struct Authority {
    /// `None` while it is unreachable.
    database: Mutex<Option<DatabaseInfo>>,
    calls: watch::Sender<usize>,
    /// An answer is read first, and then waits for a permit.
    delivery: Semaphore,
    /// Of the other replicas. `None` while no majority answers.
    holds: Mutex<Option<Vec<WalHold>>>,
}

impl OptionsSource for Authority {
    fn current(&self, _: VgroupId) -> BoxFuture<'_, Result<Arc<DatabaseInfo>>> {
        Box::pin(async move {
            let answer = self.database.lock().clone().map(Arc::new);
            self.calls.send_modify(|calls| *calls += 1);
            drop(self.delivery.acquire().await.unwrap());
            answer.ok_or_else(|| Error::of(Code::Unreachable))
        })
    }

    fn wal_holds(&self, _: VgroupId, _: Vec<DnodeId>) -> BoxFuture<'_, Result<Vec<WalHold>>> {
        let holds = self.holds.lock().clone();
        Box::pin(async move { holds.ok_or_else(|| Error::of(Code::Unreachable)) })
    }
}

/// A vnode with KEEP 100d and two files: one with an old row, and one with a new row.
struct Stored {
    dir: tempfile::TempDir,
    clock: Arc<ManualClock>,
    authority: Arc<Authority>,
    vnode: Arc<Vnode>,
}

impl Stored {
    async fn new() -> Self {
        let (dir, clock) = (tempfile::tempdir().unwrap(), clock());
        let authority = Arc::new(Authority {
            database: Mutex::new(Some(keeping(100))),
            calls: watch::Sender::new(0),
            delivery: Semaphore::new(1),
            holds: Mutex::new(Some(Vec::new())),
        });
        let options = VnodeOptions {
            current_options: Some(Arc::clone(&authority) as _),
            ..options(dir.path(), keeping(100))
        };
        let vnode = Vnode::open(options, Arc::new(StdDisk), Arc::clone(&clock) as _).await.unwrap();
        with_meter(&vnode).await;
        vnode.write(rows(&[("a", OLD, 1), ("a", 0, 2)], Some(1))).await.unwrap();
        vnode.flush().await.unwrap();
        assert_eq!((vnode.counts().files, *authority.calls.borrow()), (2, 0));
        Self { dir, clock, authority, vnode }
    }

    fn alter(&self, database: DatabaseInfo) {
        *self.authority.database.lock() = Some(database.clone());
        self.vnode.alter(Arc::new(database));
    }

    fn applied(&self) -> Version {
        self.vnode.positions().applied
    }

    fn files_on_disk(&self) -> usize {
        std::fs::read_dir(self.dir.path().join(checkpoint::DATA_DIR)).unwrap().count()
    }
}

#[tokio::test]
async fn replicas_lose_the_same_rows_whatever_they_have_flushed() {
    let mut cluster = Cluster::start(keeping(100)).await;
    let (leader_node, leader) = cluster.leader().await;
    leader.write(rows(&[("a", OLD, 1), ("a", 0, 2)], Some(1))).await.unwrap();
    leader.flush().await.unwrap();
    leader.write(rows(&[("b", OLD, 3)], Some(1))).await.unwrap();
    cluster.converge().await;
    let (node, follower) = cluster.other_than(leader_node);
    follower.flush().await.unwrap();
    drop(follower);

    // Only the leader learns of the shorter KEEP.
    leader.alter(Arc::new(keeping(30)));
    leader.tick().await.unwrap();
    cluster.assert_rows(&[row("a", 0, 2)]).await;

    // With a longer KEEP, rows before the cut-off can be written again, and they stay.
    leader.alter(Arc::new(keeping(100)));
    leader.write(rows(&[("a", OLD + 1, 4)], None)).await.unwrap();
    let expected = [row("a", OLD + 1, 4), row("a", 0, 2)];
    cluster.assert_rows(&expected).await;
    crash(cluster.vnodes.remove(&node).unwrap()).await;
    cluster.open(node).await;
    cluster.assert_rows(&expected).await;
    for vnode in cluster.vnodes.values() {
        vnode.compact(TimeRange::ALL, &Arc::default()).await.unwrap();
        assert_eq!(vnode.counts().file_rows, 2);
    }
    cluster.assert_rows(&expected).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_follower_deletes_no_row_by_its_own_keep_or_clock() {
    let mut cluster = Cluster::start(keeping(100)).await;
    let (leader_node, leader) = cluster.leader().await;
    let (node, _) = cluster.other_than(leader_node);
    let own_clock = clock();
    cluster.close(node).await;
    cluster.own_clocks.insert(node, Arc::clone(&own_clock));
    cluster.open(node).await;
    leader.write(rows(&[("a", OLD, 1), ("a", 0, 2)], Some(1))).await.unwrap();
    cluster.converge().await;
    let follower = Arc::clone(&cluster.vnodes[&node]);
    follower.flush().await.unwrap();

    follower.alter(Arc::new(keeping(30)));
    follower.tick().await.unwrap();
    follower.alter(Arc::new(keeping(100)));
    own_clock.pause_expiry(true);
    own_clock.advance_ns(365 * DAY_NS);
    follower.tick().await.unwrap();
    follower.trim_wal().await.unwrap();
    own_clock.pause_expiry(false);
    follower.tick().await.unwrap();
    own_clock.advance_ns(-365 * DAY_NS);
    cluster.assert_rows(&[row("a", OLD, 1), row("a", 0, 2)]).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_leader_logs_no_cut_off_by_an_outdated_keep() {
    let stored = Stored::new().await;
    let (vnode, applied) = (&stored.vnode, stored.applied());
    *stored.authority.database.lock() = None;
    vnode.alter(Arc::new(keeping(30)));
    assert_eq!(vnode.tick().await.unwrap_err().code(), Code::Unreachable);
    vnode.flush().await.unwrap();
    *stored.authority.database.lock() = Some(keeping(100));
    vnode.tick().await.unwrap();
    assert_eq!((stored.applied(), stored.files_on_disk()), (applied, 2));

    stored.alter(keeping(30));
    vnode.tick().await.unwrap();
    assert_eq!((stored.applied(), stored.files_on_disk()), (applied.next(), 1));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_keep_that_is_raised_after_its_confirmation_saves_the_rows_written_since() {
    let stored = Stored::new().await;
    let delayed = stored.authority.delivery.acquire().await.unwrap();
    stored.alter(keeping(30));
    stored.authority.calls.subscribe().wait_for(|calls| *calls > 0).await.unwrap();

    // The answer with KEEP 30d is still on its way. It holds up neither writes nor flushes.
    stored.alter(keeping(100));
    stored.vnode.write(rows(&[("a", OLD + 1, 3)], None)).await.unwrap();
    stored.vnode.maintenance.flush().await.unwrap();
    drop(delayed);
    stored.vnode.tick().await.unwrap();
    assert_eq!(scan(&stored.vnode).await, [row("a", OLD, 1), row("a", OLD + 1, 3), row("a", 0, 2)]);
    stored.vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_cut_off_from_an_earlier_term_or_in_a_sealed_vnode_is_not_logged() {
    let stored = Stored::new().await;
    let (replica, database) = (&stored.vnode.replica, Arc::new(keeping(30)));
    let first_kept = propose::expire::cut_off(&database.options, START_NS);
    let is_logged = |term| {
        let context = propose::Context { database: Arc::clone(&database), ..replica.proposer.context(term) };
        let expiration = propose::expire::Expiration { term: 1, now_ns: START_NS, first_kept };
        expiration.checked(&replica.state.read(), &context).unwrap().is_some()
    };
    assert_eq!([1, 3].map(is_logged), [true, false]);
    stored.vnode.seal().await.unwrap();
    assert!(!is_logged(1));
    stored.vnode.close().await.unwrap();
}

#[tokio::test]
async fn expiry_takes_one_version_for_each_bucket_and_no_reader_sees_it() {
    let stored = Stored::new().await;
    let vnode = &stored.vnode;
    let mut database = keeping(100);
    database.options.wal.retention_period_s = -1;
    stored.alter(database);
    with_topic(vnode, TopicKind::Database, TopicMeta::With).await;
    let mut reader = subscribe(vnode, OffsetReset::Earliest).await;
    assert!(!drain(&mut reader).is_empty());
    let (applied, shown_end) = (stored.applied(), vnode.shown_end());
    for _ in 0..130 {
        stored.clock.advance_ns(DAY_NS);
        vnode.tick().await.unwrap();
    }
    assert_eq!((stored.applied(), stored.files_on_disk()), (applied.next().next(), 0));
    assert_eq!(*stored.authority.calls.borrow(), 2, "an idle vnode does not ask the mnode");
    assert_eq!((drain(&mut reader), vnode.shown_end()), (vec![], shown_end));
    assert_eq!(vnode.change_lag(shown_end).await.unwrap(), 0);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_plain_cut_off_gives_only_a_bound_on_the_deleted_rows() {
    let stored = Stored::new().await;
    let summary = RetentionRequest::summary(METER, None);
    assert_eq!(stored.vnode.retention(&summary).unwrap().unrecorded, None);
    let cut_off = propose::expire::cut_off(&keeping(30).options, START_NS);
    let record = OffsetRecord::Expire { first_kept: cut_off };
    let proposer = &stored.vnode.replica.proposer;
    proposer
        .pipelined(|_, _, _| propose::Checked::new(wal::Kind::Offset, record.encode()).map(Some))
        .await
        .unwrap();
    let logged = Unrecorded { before: cut_off, likely_before: cut_off };
    assert_eq!(stored.vnode.retention(&summary).unwrap().unrecorded, Some(logged));
    stored.vnode.close().await.unwrap();

    let Stored { dir, clock, vnode, .. } = stored;
    drop(vnode);
    let vnode = try_open(dir.path(), &clock, keeping(100)).await.unwrap();
    let Retention { deleted, unrecorded, .. } = vnode.retention(&summary).unwrap();
    assert_eq!((deleted, unrecorded.map(|bounds| bounds.before)), (None, Some(cut_off)));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn the_timer_expires_rows_without_a_statement() {
    let stored = Stored::new().await;
    stored.alter(keeping(30));
    eventually("the file to go", || (stored.files_on_disk() == 1).then_some(())).await;
    stored.vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_clock_in_doubt_hides_rows_but_deletes_nothing() {
    let stored = Stored::new().await;
    let (vnode, retained) = (&stored.vnode, stored.vnode.positions().retained);
    stored.clock.pause_expiry(true);
    vnode.tick().await.unwrap();
    vnode.trim_wal().await.unwrap();
    stored.clock.advance_ns(365 * DAY_NS);
    assert_eq!(scan(vnode).await, []);
    assert_eq!(vnode.tick().await.unwrap_err().code(), Code::ExpiryPaused);
    assert_eq!(vnode.trim_wal().await.unwrap_err().code(), Code::ExpiryPaused);
    vnode.compact(TimeRange::ALL, &Arc::default()).await.unwrap();

    stored.clock.advance_ns(-365 * DAY_NS);
    stored.clock.pause_expiry(false);
    vnode.tick().await.unwrap();
    assert_eq!(scan(vnode).await, [row("a", OLD, 1), row("a", 0, 2)]);
    assert_eq!(vnode.positions().retained, retained);

    // Once the clock is trusted, the same time deletes both.
    stored.clock.advance_ns(365 * DAY_NS);
    vnode.tick().await.unwrap();
    assert_eq!(stored.files_on_disk(), 0);
    assert!(vnode.positions().retained > retained);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_clock_in_doubt_hides_nothing_from_a_snapshot() {
    let stored = Stored::new().await;
    with_topic(&stored.vnode, TopicKind::Database, TopicMeta::Without).await;
    stored.clock.pause_expiry(true);
    stored.clock.advance_ns(365 * DAY_NS);
    let options = ReadOptions { snapshot: true, ..ReadOptions::default() };
    let request = SubscribeRequest { options, ..request(OffsetReset::Earliest) };
    let (mut reader, mut found) = (stored.vnode.subscribe(request).await.unwrap(), 0);
    while let Read::Batch(batch) = reader.next_read(i64::MAX).await.unwrap() {
        found += batch.rows();
    }
    assert_eq!(found, 2);
    stored.vnode.close().await.unwrap();
}

#[tokio::test]
async fn the_wal_is_not_deleted_by_an_outdated_period() {
    let stored = Stored::new().await;
    let (vnode, retained) = (&stored.vnode, stored.vnode.positions().retained);
    let mut longer = keeping(100);
    longer.options.wal.retention_period_s = 7 * 86_400;
    *stored.authority.database.lock() = None;
    stored.clock.advance_ns(DAY_NS);
    assert_eq!(vnode.tick().await.unwrap_err().code(), Code::Unreachable);
    assert_eq!(vnode.trim_wal().await.unwrap_err().code(), Code::Unreachable);
    *stored.authority.database.lock() = Some(longer);
    vnode.tick().await.unwrap();
    vnode.trim_wal().await.unwrap();
    assert_eq!(vnode.positions().retained, retained);

    stored.alter(keeping(100));
    vnode.tick().await.unwrap();
    assert!(vnode.positions().retained > retained);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_keep_version_that_only_another_replica_has_applied_holds_the_wal() {
    for is_by_size in [false, true] {
        let stored = Stored::new().await;
        let (vnode, retained) = (&stored.vnode, stored.vnode.positions().retained);
        let answer = |last| {
            *stored.authority.holds.lock() = Some(vec![WalHold { last, from: Some(retained), unread: None }]);
        };
        *stored.authority.holds.lock() = None;
        for tick in 1..50 {
            vnode.write(rows(&[("a", tick, 1)], Some(1))).await.unwrap();
        }
        vnode.replica.group.roll().await.unwrap();
        vnode.flush().await.unwrap();
        if is_by_size {
            let mut small = keeping(100);
            small.options.wal.retention_size_kib = 1;
            stored.alter(small);
        } else {
            stored.clock.advance_ns(DAY_NS);
        }
        vnode.tick().await.unwrap();
        assert_eq!(vnode.positions().retained, retained, "no majority answers");

        answer(Version(u64::MAX));
        vnode.tick().await.unwrap();
        assert_eq!(vnode.positions().retained, retained);

        // The keep version of a replica that is behind is outdated.
        answer(Version::ZERO);
        vnode.tick().await.unwrap();
        assert!(vnode.positions().retained > retained, "is_by_size={is_by_size}");
        vnode.close().await.unwrap();
    }
}

#[tokio::test]
async fn unread_segments_wait_for_confirmed_options_and_for_a_replica_that_is_ahead() {
    let stored = Stored::new().await;
    let (vnode, retained) = (&stored.vnode, stored.vnode.positions().retained);
    let holding = |days: i64| {
        let mut database = keeping(100);
        database.options.wal.unread_period_s = days * 86_400;
        database
    };
    // Only the other replica has applied the commit, and this node has yet to learn of the option and of its rise.
    let ahead = WalHold { last: Version(u64::MAX), from: None, unread: Some(retained) };
    *stored.authority.holds.lock() = Some(vec![ahead]);
    for (own, confirmed) in [(0, 7), (1, 7), (7, 7)] {
        *stored.authority.database.lock() = Some(holding(confirmed));
        vnode.alter(Arc::new(holding(own)));
        stored.clock.advance_ns(2 * DAY_NS);
        vnode.tick().await.unwrap();
        assert_eq!(vnode.positions().retained, retained, "own={own}");
    }
    *stored.authority.holds.lock() = Some(Vec::new());
    vnode.tick().await.unwrap();
    assert!(vnode.positions().retained > retained);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_keep_version_holds_the_wal_before_it_is_applied() {
    let cluster = Cluster::start(database(1)).await;
    let (node, leader) = cluster.leader().await;
    with_meter(&leader).await;
    let (from, end) = (Version(1), leader.positions().appended);
    cluster.isolate(Some(node));
    let proposed = leader
        .replica
        .proposer
        .pipelined(|state, _, is_idle| crate::propose::control::keep_from(state, from, is_idle));
    tokio::select! {
        _ = proposed => {}
        () = eventually("the record is appended", || (leader.positions().appended > end).then_some(())) => {}
    }
    assert!(leader.keep_version().is_none());
    assert_eq!(leader.wal_hold().await.unwrap().from, Some(from));
    cluster.stop().await;
}

#[tokio::test]
async fn a_replica_without_a_leader_keeps_its_wal() {
    let cluster = Cluster::start(database(1)).await;
    let (leader_node, leader) = cluster.leader().await;
    let (node, follower) = cluster.other_than(leader_node);
    let written = leader.write(rows(&[("a", 0, 1)], Some(1))).await.unwrap().version;
    cluster.converge().await;
    follower.flush().await.unwrap();
    let has_leader = || follower.status().borrow().leader.is_some();

    cluster.isolate(Some(node));
    eventually("the leader to be missed", || (!has_leader()).then_some(())).await;
    cluster.clock.advance_ns(DAY_NS);
    follower.tick().await.unwrap();
    assert!(follower.positions().retained <= written);
    cluster.isolate(None);
    eventually("retention", || (follower.positions().retained > written).then_some(())).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_restarted_follower_deletes_no_segment_before_it_has_the_keep_version() {
    let mut cluster = Cluster::start(database(1)).await;
    let (leader_node, leader) = cluster.leader().await;
    let node = cluster.other_than(leader_node).0;
    let kept = leader.write(rows(&[("a", 0, 1)], Some(1))).await.unwrap().version;
    for tick in 1..20 {
        leader.write(rows(&[("a", tick, 1)], Some(1))).await.unwrap();
    }
    cluster.converge().await;
    cluster.close(node).await;
    leader.maintenance.keep_from(kept);
    leader.tick().await.unwrap();

    cluster.isolate(Some(node));
    cluster.database.options.wal.retention_size_kib = 1;
    cluster.open(node).await;
    let follower = Arc::clone(&cluster.vnodes[&node]);
    follower.tick().await.unwrap();
    assert!(follower.positions().retained <= kept);
    cluster.isolate(None);
    eventually("the follower to catch up", || follower.replica.group.is_caught_up().then_some(())).await;
    follower.tick().await.unwrap();
    assert_eq!(follower.keep_version().map(|keep| keep.from), Some(kept));
    assert!(follower.positions().retained <= kept);
    cluster.stop().await;
}

#[tokio::test]
async fn a_delete_also_removes_hidden_rows() {
    let stored = Stored::new().await;
    stored.clock.pause_expiry(true);
    stored.clock.advance_ns(80 * DAY_NS);
    let request = DeleteRequest {
        target: DeleteTarget::Stable(METER),
        range: TimeRange::ALL,
        origin: Origin::Client,
        fence: None,
        ack: crate::Ack::Durable,
    };
    assert_eq!(stored.vnode.delete(request).await.unwrap().affected_rows, 1);
    stored.clock.advance_ns(-80 * DAY_NS);
    assert_eq!(scan(&stored.vnode).await, []);
    stored.vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_backup_is_not_valid_before_an_expiry_that_removed_its_files() {
    let stored = Stored::new().await;
    stored.clock.advance_ns(80 * DAY_NS);
    stored.vnode.tick().await.unwrap();
    let into = tempfile::tempdir().unwrap();
    let exported = stored.vnode.export_for_backup(&into.path().join("vnode")).await.unwrap();
    assert_eq!((exported.files.len(), exported.valid_from_ns), (1, START_NS + 80 * DAY_NS));
    stored.vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_backup_is_not_valid_before_files_expired_without_a_record() {
    let stored = Stored::new().await;
    stored.clock.pause_expiry(true);
    stored.clock.advance_ns(DAY_NS);
    let lost =
        LostRanges { first_tick: START_MS + OLD, last_tick_inclusive: START_MS + OLD, runs: Vec::new() };
    let expired = ExpiredOwner { owner: METER, first_kept: START_MS, children: Vec::new(), lost: Some(lost) };
    stored.vnode.replica.state.write().expire_files(vec![expired]);
    stored.vnode.maintenance.tick().await.unwrap();
    let into = tempfile::tempdir().unwrap();
    let exported = stored.vnode.export_for_backup(&into.path().join("vnode")).await.unwrap();
    assert_eq!((exported.files.len(), exported.valid_from_ns), (1, START_NS + DAY_NS));
    stored.vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_lone_replica_expires_files_on_a_full_disk() {
    let dir = tempfile::tempdir().unwrap();
    let (vnode, disk) = on_a_small_disk(dir.path()).await;
    vnode.write(rows(&[("a", OLD, 1), ("a", 0, 2)], Some(1))).await.unwrap();
    vnode.flush().await.unwrap();
    disk.set_capacity(Some(0));
    assert_eq!(vnode.begin_check().await.unwrap_err().code(), Code::NoDiskSpace, "no record fits");
    vnode.alter(Arc::new(keeping(30)));
    vnode.tick().await.unwrap();
    let state = &vnode.replica.state;
    assert_eq!((vnode.counts().files, state.read().store.has_obsolete()), (1, false));
    let deleted = vnode.retention(&RetentionRequest::summary(METER, None)).unwrap().deleted;
    assert_eq!(deleted, Some(TimeRange { first: START_MS + OLD, last_inclusive: START_MS + OLD }));
    disk.set_capacity(None);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn the_fence_of_a_stream_has_its_own_record() {
    let stored = Stored::new().await;
    let fence = Fence::of_stream(1, 1);
    stored.vnode.fence(fence).await.unwrap();
    let record = stored.vnode.replica.group.log().get(stored.applied()).unwrap().unwrap();
    assert_eq!(OffsetRecord::decode(&record.body).unwrap(), OffsetRecord::StreamFence(fence));
    stored.vnode.close().await.unwrap();
}
