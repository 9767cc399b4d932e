//! WAL_UNREAD_PERIOD keeps what a group has not read. `holds_model` mixes these cases.

use std::assert_matches;
use std::sync::atomic::{AtomicU64, Ordering};

use model::{Clock as _, DnodeId, UnreadHold, Version, WalHolder};

use super::cluster::{Cluster, eventually};
use super::full_disk::FullDisk;
use super::lag::commit;
use super::reading::select_topic;
use super::*;
use crate::held_space::HeldSegments as _;

pub(super) const NS_PER_S: i64 = 1_000_000_000;
pub(super) const RETENTION_S: i64 = 10;
const UNREAD_S: i64 = 10_000;

pub(super) fn holding(unread_period_s: i64) -> DatabaseInfo {
    let mut database = database(1);
    (database.options.wal.retention_period_s, database.options.wal.unread_period_s) =
        (RETENTION_S, unread_period_s);
    database
}

/// A topic of the rows whose value is above `v`.
pub(super) fn above(v: i32, definition_version: u32) -> TopicDefinition {
    select_topic(&format!("CREATE TOPIC t AS SELECT ts, v FROM meter WHERE v > {v}"), definition_version)
}

/// What a group reads from its committed offset on.
pub(super) struct Consumed {
    pub(super) values: Vec<i32>,
    pub(super) has_gap: bool,
    /// What a consumer would commit.
    pub(super) next: Option<Version>,
}

pub(super) async fn consume(vnode: &Arc<Vnode>, group: &str, epoch: u64) -> Consumed {
    let request =
        SubscribeRequest { group: group.into(), epoch: Epoch(epoch), ..request(OffsetReset::Earliest) };
    let mut reader = vnode.subscribe(request).await.unwrap();
    let mut consumed = Consumed { values: Vec::new(), has_gap: false, next: None };
    while let Read::Batch(batch) = reader.read(i64::MAX).unwrap() {
        for block in &batch.blocks {
            consumed
                .values
                .extend_from_slice(block.columns().unwrap()[1].as_primitive::<Int32Type>().values());
        }
        consumed.has_gap |= batch.skipped.is_some();
        consumed.next = Some(batch.next);
    }
    consumed
}

/// The values that the group `g` reads, and whether it is told of a gap.
async fn unread(vnode: &Arc<Vnode>) -> (Vec<i32>, bool) {
    let Consumed { values, has_gap, .. } = consume(vnode, "g", 1).await;
    (values, has_gap)
}

async fn write(vnode: &Arc<Vnode>, v: i32) -> Version {
    vnode.write(rows(&[("a", v.into(), v)], Some(1))).await.unwrap().version
}

async fn pass(vnode: &Vnode, time: &ManualClock, s: i64) {
    time.advance_ns(s * NS_PER_S);
    vnode.tick().await.unwrap();
}

/// Writes each value into a segment of its own, and lets the retention period pass.
async fn write_aged(vnode: &Arc<Vnode>, time: &ManualClock, values: impl IntoIterator<Item = i32>) {
    for v in values {
        write(vnode, v).await;
        vnode.flush().await.unwrap();
    }
    pass(vnode, time, RETENTION_S + 1).await;
}

async fn hold(vnode: &Vnode) -> UnreadHold {
    let [hold] = <[UnreadHold; 1]>::try_from(vnode.unread_holds().await.unwrap()).unwrap();
    hold
}

async fn left_s(vnode: &Vnode, time: &ManualClock) -> i64 {
    (hold(vnode).await.expires_ns.unwrap() - time.now_ns()) / NS_PER_S
}

/// Vnodes on one disk, each with the topic [`above`] 0 and a group `g` that has committed.
#[derive(Default)]
struct Node {
    disk: FullDisk,
    space: Arc<HeldSpace>,
}

impl Node {
    async fn open(&self, dir: &Path, time: &Arc<ManualClock>) -> Arc<Vnode> {
        let options = VnodeOptions { space: Arc::clone(&self.space), ..options(dir, holding(UNREAD_S)) };
        Vnode::open(options, Arc::new(self.disk.clone()), Arc::clone(time) as _).await.unwrap()
    }

    async fn create(&self, dir: &Path, time: &Arc<ManualClock>) -> Arc<Vnode> {
        let vnode = self.open(dir, time).await;
        with_meter(&vnode).await;
        vnode.apply_topic(TopicDdl::Create(above(0, 1))).await.unwrap();
        own(&vnode, "g", ME, 1).await;
        commit(&vnode, "g", 1, vnode.positions().end()).await;
        vnode
    }
}

#[tokio::test]
async fn a_hold_ends_at_the_reported_time_and_waits_for_a_trusted_clock() {
    let (dir, time) = (tempfile::tempdir().unwrap(), clock());
    let vnode = Node::default().create(dir.path(), &time).await;
    write(&vnode, -1).await;
    assert_eq!(vnode.unread_holds().await.unwrap(), []);
    write(&vnode, 1).await;
    assert_eq!(left_s(&vnode, &time).await, UNREAD_S, "the open segment can close at once");
    vnode.flush().await.unwrap();
    pass(&vnode, &time, RETENTION_S + 1).await;
    let (holder, bytes) =
        (WalHolder::Group { topic: T, group: "g".into() }, vnode.replica.group.segment_ages()[0].bytes);
    assert_eq!(
        hold(&vnode).await,
        UnreadHold { holder, bytes, expires_ns: Some(START_NS + UNREAD_S * NS_PER_S) }
    );

    pass(&vnode, &time, UNREAD_S - RETENTION_S - 1).await;
    time.pause_expiry(true);
    pass(&vnode, &time, 1).await;
    assert_eq!((unread(&vnode).await, left_s(&vnode, &time).await), ((vec![1], false), -1));
    time.pause_expiry(false);
    vnode.tick().await.unwrap();
    assert_eq!(unread(&vnode).await, (vec![], true));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn segments_that_a_backup_links_are_not_given_up_for_space() {
    let (dir, backup, time) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap(), clock());
    let node = Node::default();
    let vnode = node.create(dir.path(), &time).await;
    write_aged(&vnode, &time, [1, 2]).await;
    vnode.export_for_backup(&backup.path().join("export")).await.unwrap();
    assert!(!raft::MakeRoom::make_room(&*node.space).await);
    assert_eq!(unread(&vnode).await, (vec![1, 2], false));
    drop(backup);
    assert!(raft::MakeRoom::make_room(&*node.space).await);
    assert_eq!(unread(&vnode).await, (vec![2], true));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn the_size_limit_wins_and_shows_in_the_expiry() {
    let (dir, time) = (tempfile::tempdir().unwrap(), clock());
    let vnode = Node::default().create(dir.path(), &time).await;
    write_aged(&vnode, &time, 1..=20).await;
    let mut limited = holding(UNREAD_S);
    limited.options.wal.retention_size_kib = 2;
    vnode.alter(Arc::new(limited));
    vnode.tick().await.unwrap();
    assert!(left_s(&vnode, &time).await < 600);
    assert!(unread(&vnode).await.1);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_restored_vnode_gets_a_new_unread_period() {
    let (dir, time, node) = (tempfile::tempdir().unwrap(), clock(), Node::default());
    let vnode = node.create(dir.path(), &time).await;
    write_aged(&vnode, &time, [1]).await;
    crash(vnode).await;
    std::fs::write(dir.path().join("restored"), "").unwrap();
    time.advance_ns(2 * UNREAD_S * NS_PER_S);
    let vnode = node.open(dir.path(), &time).await;
    pass(&vnode, &time, 0).await;
    // The timer may be the one that stores the start.
    let has_start = || std::fs::metadata(dir.path().join("restored")).unwrap().len() > 0;
    eventually("the start to be stored", || has_start().then_some(())).await;
    pass(&vnode, &time, UNREAD_S - 1).await;
    crash(vnode).await;
    let vnode = node.open(dir.path(), &time).await;
    pass(&vnode, &time, 0).await;
    assert_eq!((unread(&vnode).await, left_s(&vnode, &time).await), ((vec![1], false), 1));
    pass(&vnode, &time, 1).await;
    assert_eq!(unread(&vnode).await, (vec![], true));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_reload_holds_the_searched_records_that_it_shows() {
    let (dir, time) = (tempfile::tempdir().unwrap(), clock());
    let vnode = Node::default().create(dir.path(), &time).await;
    write_aged(&vnode, &time, [-1]).await;
    // Another group holds this one.
    own(&vnode, "other", ME, 1).await;
    write(&vnode, 1).await;
    commit(&vnode, "other", 1, Version::ZERO).await;
    commit(&vnode, "g", 2, vnode.positions().end()).await;
    write_aged(&vnode, &time, [-2]).await;
    vnode.drop_group(T, "other").await.unwrap();
    vnode.apply_topic(TopicDdl::Reload(above(-9, 2))).await.unwrap();
    write_aged(&vnode, &time, [-3]).await;
    assert_eq!(unread(&vnode).await, (vec![-2, -3], false));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_topic_that_awaits_its_reload_holds_the_rows_of_the_new_table() {
    let (dir, time) = (tempfile::tempdir().unwrap(), clock());
    let vnode = Node::default().create(dir.path(), &time).await;
    let of_table = |relation, definition_version| {
        let mut topic = above(0, definition_version);
        let mut query: query::topic::TopicDefinition = serde_json::from_str(&topic.definition).unwrap();
        query.relation = relation;
        topic.definition = serde_json::to_string(&query).unwrap();
        TopicDdl::Reload(topic)
    };
    // To the vnode, a super table that it lacks is one that was dropped.
    vnode.apply_topic(of_table(model::TableUid(999), 2)).await.unwrap();
    write_aged(&vnode, &time, [1, 2]).await;
    assert!(hold(&vnode).await.bytes > 0);
    vnode.apply_topic(of_table(METER, 3)).await.unwrap();
    assert_eq!(unread(&vnode).await, (vec![1, 2], false));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn the_unread_rows_of_a_dropped_table_are_neither_held_nor_a_gap() {
    let (dir, time) = (tempfile::tempdir().unwrap(), clock());
    let vnode = Node::default().create(dir.path(), &time).await;
    write_aged(&vnode, &time, [1, 2]).await;
    let end = vnode.shown_end();
    vnode.drop_tables(vec![DropTable { name: "a".into(), if_exists: false }]).await.unwrap();
    vnode.tick().await.unwrap();
    assert!(vnode.positions().retained >= end);
    assert_eq!(unread(&vnode).await, (vec![], false));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_deleted_event_is_a_gap_and_deleted_commits_are_none() {
    for has_event in [false, true] {
        let (dir, time) = (tempfile::tempdir().unwrap(), clock());
        let vnode = try_open(dir.path(), &time, holding(0)).await.unwrap();
        with_meter(&vnode).await;
        with_topic(&vnode, TopicKind::Database, TopicMeta::With).await;
        own(&vnode, "g", ME, 1).await;
        let offset = write(&vnode, 1).await.next();
        commit(&vnode, "g", 1, offset).await;
        if has_event {
            vnode.drop_tables(vec![DropTable { name: "a".into(), if_exists: false }]).await.unwrap();
        }
        vnode.flush().await.unwrap();
        pass(&vnode, &time, RETENTION_S + 1).await;
        write(&vnode, 2).await;
        crash(vnode).await;
        let vnode = try_open(dir.path(), &time, holding(0)).await.unwrap();
        assert!(vnode.positions().retained > offset);
        assert_eq!((unread(&vnode).await.1, vnode.intact_from(T) > offset), (has_event, has_event));
        vnode.close().await.unwrap();
    }
}

#[tokio::test]
async fn messages_that_the_reader_excludes_are_neither_held_nor_a_gap() {
    let (dir, time, node) = (tempfile::tempdir().unwrap(), clock(), Node::default());
    let vnode = node.create(dir.path(), &time).await;
    let mut request = request(OffsetReset::Earliest);
    request.options.exclude_replicated = true;
    let mut reader = vnode.subscribe(request).await.unwrap();
    let replicated = WriteRequest { replicated: true, ..rows(&[("a", 1, 1)], Some(1)) };
    let written = vnode.write(replicated).await.unwrap().version;
    assert_matches!(reader.read(i64::MAX).unwrap(), Read::CaughtUp(_));
    drop(reader);
    write_aged(&vnode, &time, [-1]).await;
    assert!(vnode.positions().retained > written);
    crash(vnode).await;
    let vnode = node.open(dir.path(), &time).await;
    assert_eq!(unread(&vnode).await, (vec![], false));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn the_bound_takes_the_oldest_segments_of_the_largest_holder() {
    const BOUND: u64 = 3_000;
    let (dirs, time) = ([(); 2].map(|()| tempfile::tempdir().unwrap()), clock());
    let total_bytes = Arc::new(AtomicU64::new(1 << 40));
    let measured = Arc::clone(&total_bytes);
    let measure =
        move || Some(DiskSize { free_bytes: 1 << 40, total_bytes: measured.load(Ordering::Relaxed) });
    let node = Node { space: Arc::new(HeldSpace::new(None, Arc::new(measure))), ..Node::default() };
    let (small, large) = (node.create(dirs[0].path(), &time).await, node.create(dirs[1].path(), &time).await);
    write_aged(&small, &time, [-1]).await;
    write_aged(&small, &time, [1]).await;
    write_aged(&large, &time, 1..=30).await;
    assert!(hold(&large).await.bytes > BOUND);

    total_bytes.store(4 * BOUND, Ordering::Relaxed);
    small.tick().await.unwrap();
    let (kept, cut) = (hold(&small).await, hold(&large).await);
    assert!(kept.bytes + cut.bytes <= BOUND);
    assert!(left_s(&large, &time).await < 600 && left_s(&small, &time).await > UNREAD_S / 2);
    assert_eq!(unread(&small).await, (vec![1], false));
    let (values, has_gap) = unread(&large).await;
    assert_eq!((values.last(), has_gap), (Some(&30), true));
    for vnode in [small, large] {
        vnode.close().await.unwrap();
    }
}

#[tokio::test]
async fn held_segments_yield_to_a_write_or_a_flush_of_another_vgroup() {
    #[derive(Clone, Copy, PartialEq)]
    enum Refused {
        Reservation,
        Append,
        Flush,
    }
    for refused in [Refused::Reservation, Refused::Append, Refused::Flush] {
        let (dirs, time, node) = ([(); 2].map(|()| tempfile::tempdir().unwrap()), clock(), Node::default());
        let (holder, other) =
            (node.create(dirs[0].path(), &time).await, node.create(dirs[1].path(), &time).await);
        write_aged(&holder, &time, 1..=5).await;
        write(&other, 1).await;
        if refused == Refused::Reservation {
            other.flush().await.unwrap();
        }
        // Not even the clock is needed.
        time.pause_expiry(true);
        node.disk.fill(3);
        if refused == Refused::Flush {
            other.flush().await.unwrap();
        }
        write(&other, 2).await;
        assert_eq!(unread(&holder).await, (vec![4, 5], true), "no more is deleted than needed");
        assert_eq!(unread(&other).await, (vec![1, 2], false));
        for vnode in [holder, other] {
            vnode.close().await.unwrap();
        }
    }
}

#[tokio::test]
async fn the_bound_is_foreseen_for_a_reader_that_is_behind() {
    let (dir, time) = (tempfile::tempdir().unwrap(), clock());
    let total_bytes = Arc::new(AtomicU64::new(1 << 40));
    let measured = Arc::clone(&total_bytes);
    let measure =
        move || Some(DiskSize { free_bytes: 1 << 40, total_bytes: measured.load(Ordering::Relaxed) });
    let node = Node { space: Arc::new(HeldSpace::new(None, Arc::new(measure))), ..Node::default() };
    let vnode = node.create(dir.path(), &time).await;
    for v in 1..=20 {
        write_aged(&vnode, &time, [v]).await;
    }
    // They took 220 s, and the bound has room for as many again.
    total_bytes.store(8 * hold(&vnode).await.bytes, Ordering::Relaxed);
    let left = left_s(&vnode, &time).await;
    assert!((100..600).contains(&left), "{left}");

    let written = write(&vnode, 21).await;
    commit(&vnode, "g", 2, written).await;
    assert_eq!(left_s(&vnode, &time).await, UNREAD_S);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn held_segments_yield_after_a_restart_with_the_clock_in_doubt() {
    let (dir, time, node) = (tempfile::tempdir().unwrap(), clock(), Node::default());
    let vnode = node.create(dir.path(), &time).await;
    write_aged(&vnode, &time, 1..=3).await;
    time.pause_expiry(true);
    crash(vnode).await;
    let vnode = node.open(dir.path(), &time).await;
    write(&vnode, 4).await;
    node.disk.fill(1);
    write(&vnode, 5).await;
    assert_eq!(unread(&vnode).await, (vec![2, 3, 4, 5], true));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn the_held_segments_of_a_follower_yield_to_its_append() {
    let mut cluster = Cluster::start(holding(UNREAD_S)).await;
    let (node, disk) = (cluster.other_than(cluster.leader().await.0).0, Arc::new(FullDisk::default()));
    cluster.close(node).await;
    cluster.own_disks.insert(node, Arc::clone(&disk));
    cluster.open(node).await;
    let (leader, follower) = (cluster.leader().await.1, Arc::clone(&cluster.vnodes[&node]));
    leader.apply_topic(TopicDdl::Reload(above(0, 2))).await.unwrap();
    commit(&leader, "g", 1, leader.positions().end()).await;
    let (oldest, mut newest) = (write(&leader, 1).await, Version::ZERO);
    for v in [2, 3] {
        cluster.converge().await;
        follower.flush().await.unwrap();
        newest = write(&leader, v).await;
    }
    cluster.converge().await;
    cluster.clock.advance_ns((RETENTION_S + 1) * NS_PER_S);
    let is_held = || follower.holds.held_bytes() > 0;
    eventually("the follower to hold segments", || is_held().then_some(())).await;
    follower.tick().await.unwrap();
    assert!(follower.positions().retained <= oldest);

    disk.fill(1);
    write(&leader, 4).await;
    cluster.converge().await;
    assert!((oldest.next()..newest).contains(&follower.positions().retained));
    assert_eq!(unread(&leader).await, (vec![1, 2, 3, 4], false));
    cluster.stop().await;
}

#[tokio::test]
async fn the_timer_has_nothing_to_do_while_holders_stand_still() {
    let (dir, time) = (tempfile::tempdir().unwrap(), clock());
    let vnode = Node::default().create(dir.path(), &time).await;
    for v in 1..20 {
        let (group, written) = (format!("g{v}"), write(&vnode, v).await);
        own(&vnode, &group, ME, 1).await;
        commit(&vnode, &group, 1, written).await;
    }
    write_aged(&vnode, &time, [20]).await;
    pass(&vnode, &time, 1).await;
    let expired = vnode.replica.group.segment_ages()[0].next;
    assert!(!vnode.holds.has_work_below(expired) && !vnode.holds.is_due());
    assert_eq!(vnode.unread_holds().await.unwrap().len(), 20);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn the_parent_and_the_child_of_a_split_hold_for_a_group_that_had_committed() {
    let (dirs, time, node) = ([(); 2].map(|()| tempfile::tempdir().unwrap()), clock(), Node::default());
    let parent = node.create(dirs[0].path(), &time).await;
    own(&parent, "never committed", ME, 1).await;
    write(&parent, 1).await;
    let after = holding(UNREAD_S).split(VgroupId(2), [VgroupId(3), VgroupId(4)]).unwrap();
    let vgroup = after.vgroup_of("a").unwrap();
    parent.seal().await.unwrap();
    parent.fork(Arc::new(after.clone()), vgroup, &[DnodeId(1)], dirs[1].path()).await.unwrap();
    let options = VnodeOptions { vgroup, ..options(dirs[1].path(), after) };
    let child = Vnode::open(options, Arc::new(node.disk.clone()), Arc::clone(&time) as _).await.unwrap();
    write_aged(&child, &time, [-1, 2]).await;
    parent.tick().await.unwrap();
    own(&child, "g", ME, 1).await;
    assert_eq!((unread(&parent).await, unread(&child).await), ((vec![1], false), (vec![2], false)));
    assert_eq!(hold(&child).await.holder, WalHolder::Group { topic: T, group: "g".into() });

    assert!(!parent.is_drained());
    commit(&parent, "g", 2, parent.shown_end()).await;
    parent.drop_group(T, "never committed").await.unwrap();
    parent.tick().await.unwrap();
    assert!(parent.is_drained());
    for vnode in [parent, child] {
        vnode.close().await.unwrap();
    }
}

#[tokio::test]
async fn a_failover_loses_no_message_and_reports_no_gap() {
    let mut cluster = Cluster::start(holding(UNREAD_S)).await;
    let (node, leader) = cluster.leader().await;
    leader.apply_topic(TopicDdl::Reload(above(0, 2))).await.unwrap();
    commit(&leader, "g", 1, leader.positions().end()).await;
    let hidden = write(&leader, -1).await;
    for v in [-2, 1, 2] {
        write(&leader, v).await;
        cluster.converge().await;
        for vnode in cluster.vnodes.values() {
            vnode.flush().await.unwrap();
        }
    }
    pass(&leader, &cluster.clock, RETENTION_S + 1).await;
    let has_passed = || cluster.vnodes.values().all(|vnode| vnode.positions().retained > hidden);
    eventually("every replica to delete the hidden rows", || has_passed().then_some(())).await;
    drop(leader);
    cluster.close(node).await;
    let (_, successor) = cluster.leader().await;
    assert_eq!(unread(&successor).await, (vec![1, 2], false));
    cluster.stop().await;
}
