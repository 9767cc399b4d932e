//! Splits on a single node.

use std::collections::BTreeMap;

use model::{Code, DnodeId, Version};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::row_numbers::kill;
use super::row_offsets::{resumes_at, row_commit};
use super::table_keep::set_keep;
use super::*;

const PARENT: VgroupId = VgroupId(2);
const CHILDREN: [VgroupId; 2] = [VgroupId(3), VgroupId(4)];

/// One database on one node.
struct Node {
    root: tempfile::TempDir,
    clock: Arc<ManualClock>,
    database: DatabaseInfo,
    vnodes: BTreeMap<VgroupId, Arc<Vnode>>,
}

impl Node {
    async fn start() -> Self {
        let root = tempfile::tempdir().unwrap();
        let mut node = Self { root, clock: clock(), database: database(1), vnodes: BTreeMap::new() };
        let parent = node.open(PARENT).await;
        with_meter(&parent).await;
        with_topic(&parent, TopicKind::Database, TopicMeta::With).await;
        node
    }

    fn dir(&self, vgroup: VgroupId) -> std::path::PathBuf {
        self.root.path().join(vgroup.to_string())
    }

    /// Opens a vnode, after a crash if it is open.
    async fn open(&mut self, vgroup: VgroupId) -> Arc<Vnode> {
        if let Some(vnode) = self.vnodes.remove(&vgroup) {
            vnode.discard().await;
        }
        let options = VnodeOptions { vgroup, ..options(&self.dir(vgroup), self.database.clone()) };
        let vnode = Vnode::open(options, Arc::new(StdDisk), Arc::clone(&self.clock) as _).await.unwrap();
        self.vnodes.insert(vgroup, Arc::clone(&vnode));
        vnode
    }

    async fn split(&mut self, parent: VgroupId, children: [VgroupId; 2]) {
        let vnode = Arc::clone(&self.vnodes[&parent]);
        self.database = self.database.split(parent, children).unwrap();
        let after = Arc::new(self.database.clone());
        vnode.seal().await.unwrap();
        for child in children {
            vnode.fork(Arc::clone(&after), child, &[DnodeId(1)], &self.dir(child)).await.unwrap();
            self.open(child).await;
        }
        vnode.alter(after);
        vnode.release_rows().await.unwrap();
    }

    fn vnode_of(&self, table: &str) -> &Arc<Vnode> {
        &self.vnodes[&self.database.vgroup_of(table).unwrap()]
    }

    async fn rows(&self) -> Vec<Row> {
        let mut found = Vec::new();
        for vgroup in &self.database.vgroups {
            found.extend(scan(&self.vnodes[vgroup]).await);
        }
        found.sort();
        found
    }

    async fn stop(self) {
        for vnode in self.vnodes.values() {
            vnode.close().await.unwrap();
        }
    }
}

/// A table name that the first split places in `child`.
fn name_in(child: VgroupId, prefix: &str) -> String {
    let after = database(1).split(PARENT, CHILDREN).unwrap();
    (0..).map(|n| format!("{prefix}{n}")).find(|name| after.vgroup_of(name) == Some(child)).unwrap()
}

fn delete(table: &str, first: i64, last: i64) -> DeleteRequest {
    let range = TimeRange { first: START_MS + first, last_inclusive: START_MS + last };
    DeleteRequest {
        target: DeleteTarget::Table(table.into()),
        range,
        origin: Origin::Client,
        fence: None,
        ack: crate::Ack::Durable,
    }
}

async fn commit(vnode: &Vnode, offset: Version, sequence: u64, keep: bool) {
    let (group, epoch) = ("g".into(), Epoch(1));
    vnode
        .commit(CommitRequest {
            topic: T,
            group,
            consumer: ME,
            epoch,
            offset,
            sequence,
            keep,
            snapshot: None,
            ack: crate::Ack::Durable,
        })
        .await
        .unwrap();
}

#[tokio::test]
async fn the_parent_keeps_its_final_row_number_and_the_children_count_from_zero() {
    let mut node = Node::start().await;
    let table = name_in(CHILDREN[0], "t");
    let write = |tick| rows(&[(&table, tick, 1), (&table, tick + 1, 2)], Some(1));
    node.vnodes[&PARENT].write(write(0)).await.unwrap();
    node.vnodes[&PARENT].commit_row(row_commit(1, 1)).await.unwrap();
    node.split(PARENT, CHILDREN).await;

    kill(node.vnodes.remove(&PARENT).unwrap(), &node.dir(PARENT)).await;
    let parent = node.open(PARENT).await;
    assert_eq!((parent.next_row(), parent.committed_groups()), (2, vec![(T, "g".to_owned())]));
    assert!(parent.has_backlog(T, "g"));
    parent.commit_row(row_commit(2, 2)).await.unwrap();
    assert!(!parent.has_backlog(T, "g"));

    node.vnode_of(&table).write(write(2)).await.unwrap();
    assert_eq!(node.vnode_of(&table).next_row(), 2);
    for child in CHILDREN {
        assert_eq!(resumes_at(&node.vnodes[&child]).await, Some(0));
    }
    node.stop().await;
}

#[tokio::test]
async fn rows_match_a_model_across_repeated_splits() {
    for seed in 0..3 {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let mut node = Node::start().await;
        let mut model: BTreeMap<(String, i64), i32> = BTreeMap::new();
        for step in 1..=120 {
            let (table, tick) = (format!("t{}", random.random_range(0..10)), random.random_range(0..6));
            let vnode = Arc::clone(node.vnode_of(&table));
            match random.random_range(0..20) {
                _ if step % 40 == 30 => {
                    let first = u32::try_from(node.vnodes.len()).unwrap() + 2;
                    let tables = vnode.tables_from(TableUid(0), usize::MAX);
                    node.split(vnode.vgroup(), [VgroupId(first), VgroupId(first + 1)]).await;
                    for table in tables {
                        assert_eq!(node.vnode_of(&table.name).table(&table.name), Some(table));
                    }
                }
                0 | 1 => vnode.flush().await.unwrap(),
                2 => vnode.compact(TimeRange::ALL, &Arc::default()).await.unwrap(),
                3 => drop(node.open(vnode.vgroup()).await),
                4 => {
                    vnode
                        .drop_tables(vec![DropTable { name: table.clone(), if_exists: true }])
                        .await
                        .unwrap();
                    model.retain(|(name, _), _| *name != table);
                }
                5..8 if vnode.table(&table).is_some() => {
                    vnode.delete(delete(&table, tick, tick + 1)).await.unwrap();
                    model.retain(|(name, at), _| *name != table || !(tick..=tick + 1).contains(at));
                }
                _ => {
                    vnode.write(rows(&[(&table, tick, step)], Some(tick))).await.unwrap();
                    model.insert((table, tick), step);
                }
            }
            let expected: Vec<Row> = model.iter().map(|((name, tick), v)| row(name, *tick, *v)).collect();
            assert_eq!(node.rows().await, expected, "seed={seed} step={step}");
        }
        let mut file_rows = 0;
        for vgroup in node.database.log_vgroups() {
            node.vnodes[&vgroup].compact(TimeRange::ALL, &Arc::default()).await.unwrap();
            file_rows += node.vnodes[&vgroup].counts().file_rows;
        }
        assert_eq!(file_rows, model.len() as u64, "compaction frees the sibling's rows; seed={seed}");
        node.stop().await;
    }
}

#[tokio::test]
async fn a_sealed_vnode_refuses_changes_after_replay_checkpoint_and_export() {
    let mut node = Node::start().await;
    let mut vnode = Arc::clone(&node.vnodes[&PARENT]);
    let after = Arc::new(node.database.split(PARENT, CHILDREN).unwrap());
    let unsealed = vnode.fork(after, CHILDREN[0], &[DnodeId(1)], &node.dir(CHILDREN[0])).await;
    assert_eq!(unsealed.unwrap_err().code(), Code::Conflict);
    assert_eq!(vnode.release_rows().await.unwrap_err().code(), Code::Conflict);
    let queued = vnode.begin_write(rows(&[("a", 1, 1)], Some(1))).await.unwrap();
    let sealed_at = vnode.seal().await.unwrap();
    assert!(queued.finish().await.unwrap().version < sealed_at);
    for round in 1..=3 {
        match round {
            1 => {}
            2 => vnode.flush().await.unwrap(),
            _ => {
                let copy = node.root.path().join("copy");
                vnode.export(&copy, false).await.unwrap();
                node.vnodes.remove(&PARENT).unwrap().discard().await;
                std::fs::remove_dir_all(node.dir(PARENT)).unwrap();
                std::fs::rename(copy, node.dir(PARENT)).unwrap();
            }
        }
        vnode = node.open(PARENT).await;
        assert_eq!((vnode.sealed_at(), vnode.seal().await.unwrap()), (Some(sealed_at), sealed_at));
        let refusals = [
            vnode.begin_write(rows(&[("a", 2, 1)], None)).await.unwrap_err(),
            vnode.delete(delete("a", 0, 9)).await.unwrap_err(),
            vnode.drop_tables(vec![DropTable { name: "b".into(), if_exists: true }]).await.unwrap_err(),
            vnode.apply_stable(StableDdl::Drop { uid: METER }, Origin::Client).await.unwrap_err(),
        ];
        assert_eq!(refusals.map(|error| error.code()), [Code::VgroupSplit; 4]);
        commit(&vnode, Version(round), round, false).await;
        assert_eq!(scan(&vnode).await, [row("a", 1, 1)]);
    }
    node.stop().await;
}

#[tokio::test]
async fn a_child_has_only_its_own_tables_and_the_parent_frees_its_files() {
    let mut node = Node::start().await;
    let parent = Arc::clone(&node.vnodes[&PARENT]);
    let [own, moved] = CHILDREN.map(|child| name_in(child, "t"));
    let normal = name_in(CHILDREN[1], "n");
    let columns =
        meter().schema.columns.iter().map(|column| (column.name.clone(), column.data_type)).collect();
    let kind = CreateTableKind::Normal(TableSchema::new(columns, vec![]));
    let create = CreateTable { name: normal.clone(), if_not_exists: false, kind, ttl_days: 0, comment: None };
    parent.create_tables(vec![create]).await.unwrap();
    let mut to_normal = rows(&[(&normal, 1, 1)], None);
    to_normal.blocks[0].stable = None;
    parent.write(to_normal.clone()).await.unwrap();
    parent.write(rows(&[(&own, 1, 1)], Some(1))).await.unwrap();
    let to_moved = rows(&[(&moved, 1, 1)], Some(1));
    for _ in 0..2 {
        // The second write caches the table's uid in the request.
        parent.write(to_moved.clone()).await.unwrap();
    }
    // Compacted after the seal, the parent's file has a later version than the child's first records.
    parent.flush().await.unwrap();
    parent.write(rows(&[(&own, 2, 2)], None)).await.unwrap();
    parent.seal().await.unwrap();
    for sequence in 1..20 {
        commit(&parent, Version(sequence % 2), sequence, false).await;
    }
    parent.compact(TimeRange::ALL, &Arc::default()).await.unwrap();
    node.split(PARENT, CHILDREN).await;

    let [first, second] = CHILDREN.map(|child| Arc::clone(&node.vnodes[&child]));
    assert_eq!(
        [first.counts(), second.counts()].map(|counts| (counts.tables, counts.files)),
        [(1, 1), (2, 2)]
    );
    first.delete(delete(&own, 1, 1)).await.unwrap();
    assert_eq!(scan(&first).await, [row(&own, 2, 2)]);
    let refusals = [
        first.write(to_moved).await.unwrap_err(),
        first.write(rows(&[(&moved, 1, 1)], None)).await.unwrap_err(),
        first.write(to_normal.clone()).await.unwrap_err(),
        first.delete(delete(&moved, 0, 9)).await.unwrap_err(),
        first.drop_tables(vec![DropTable { name: moved, if_exists: true }]).await.unwrap_err(),
    ];
    assert_eq!(refusals.map(|error| error.code()), [Code::VgroupSplit; 5]);
    second.write(to_normal).await.unwrap();
    let is_compacted = || (second.counts().file_rows == 2).then_some(());
    super::cluster::eventually("automatic compaction", is_compacted).await;

    // Even with outdated metadata, the parent must not pass for an empty vgroup.
    assert_eq!(std::fs::read_dir(node.dir(PARENT).join("data")).unwrap().count(), 0);
    let after = Arc::new(std::mem::replace(&mut node.database, database(1)));
    let parent = node.open(PARENT).await;
    assert_eq!(parent.scan(request_all()).err().map(|error| error.code()), Some(Code::VgroupSplit));
    let late = parent.fork(after, CHILDREN[0], &[DnodeId(1)], &node.root.path().join("late")).await;
    assert_eq!(late.unwrap_err().code(), Code::VgroupSplit);
    node.stop().await;
}

#[tokio::test]
async fn groups_continue_at_the_first_record_of_a_child() {
    let mut node = Node::start().await;
    let parent = Arc::clone(&node.vnodes[&PARENT]);
    let [table, moved] = CHILDREN.map(|child| name_in(child, "t"));
    parent.write(rows(&[(&table, 1, 1), (&moved, 1, 1)], Some(1))).await.unwrap();
    let origin = parent.seal().await.unwrap().next();
    let of = |group: &str, epoch, reset| SubscribeRequest {
        group: group.into(),
        epoch: Epoch(epoch),
        ..request(reset)
    };
    own(&parent, "new", ME, 1).await;
    let early = parent.subscribe(of("new", 1, OffsetReset::Latest)).await;
    assert_eq!(early.unwrap_err().code(), Code::VgroupSplit, "the children would not know this start");
    node.split(PARENT, CHILDREN).await;
    assert!(parent.has_backlog(T, "new"));
    parent.subscribe(of("new", 1, OffsetReset::Latest)).await.unwrap();
    assert!(!parent.has_backlog(T, "new"));

    let child = Arc::clone(&node.vnodes[&CHILDREN[0]]);
    child.write(rows(&[(&table, 2, 2)], None)).await.unwrap();
    assert_eq!(
        child.subscribe(request(OffsetReset::Latest)).await.unwrap_err().code(),
        Code::ConsumerMismatch
    );
    child.set_owner(OwnerChange { topic: T, group: "g".into(), epoch: Epoch(1), owner: None }).await.unwrap();
    child.flush().await.unwrap();
    let child = node.open(CHILDREN[0]).await;
    own(&child, "g", ME, 2).await;
    own(&child, "new", ME, 2).await;
    assert_eq!((child.offsets(T, "g").committed, child.offsets(T, "g").start), (None, Some(origin)));
    let inherited =
        [OffsetReset::Latest, OffsetReset::None, OffsetReset::Earliest].map(|reset| of("g", 2, reset));
    for request in inherited.into_iter().chain([of("new", 2, OffsetReset::Earliest)]) {
        let mut reader = child.subscribe(request).await.unwrap();
        let Read::Batch(batch) = reader.read(i64::MAX).unwrap() else { panic!("no batch") };
        assert_eq!((batch.begin, batch.skipped, batch.rows(), &*batch.json), (origin, None, 1, ""));
        assert_eq!(drain(&mut reader), [], "the sibling's table is not dropped");
    }
    assert_eq!(drain(&mut child.subscribe(of("new", 2, OffsetReset::Latest)).await.unwrap()), []);
    node.stop().await;
}

#[tokio::test]
async fn a_group_whose_snapshot_has_only_skipped_the_parent_is_still_empty_after_a_restart() {
    let mut node = Node::start().await;
    let parent = Arc::clone(&node.vnodes[&PARENT]);
    parent.write(rows(&[("a", 1, 1)], Some(1))).await.unwrap();
    node.split(PARENT, CHILDREN).await;
    own(&parent, "new", ME, 1).await;
    let mut snapshot = SubscribeRequest { group: "new".into(), ..request(OffsetReset::Earliest) };
    snapshot.options.snapshot = true;
    drop(parent.subscribe(snapshot).await.unwrap());
    assert!(!parent.has_backlog(T, "new"));
    commit(&parent, parent.sealed_at().unwrap().next(), 1, false).await;
    parent.flush().await.unwrap();

    let parent = node.open(PARENT).await;
    let asked = ["g", "new"].map(|group| (T, group.to_owned(), Epoch(1)));
    assert_eq!(parent.empty_groups(&asked).await.unwrap(), [(T, "new".to_owned())]);
    node.stop().await;
}

#[tokio::test]
async fn an_uncommitted_snapshot_hides_nothing_of_a_parent_from_other_readers() {
    for (is_before_split, is_restarted) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut node = Node::start().await;
        let mut parent = Arc::clone(&node.vnodes[&PARENT]);
        parent.write(rows(&[("a", 1, 1)], Some(1))).await.unwrap();
        let mut snapshot = request(OffsetReset::Earliest);
        snapshot.options.snapshot = true;
        if is_before_split {
            drop(parent.subscribe(snapshot.clone()).await.unwrap());
        }
        node.split(PARENT, CHILDREN).await;
        drop(parent.subscribe(snapshot).await.unwrap());
        if is_restarted {
            parent.flush().await.unwrap();
            parent = node.open(PARENT).await;
        }
        assert_eq!(resumes_at(&parent).await, None);
        let messages = drain(&mut subscribe(&parent, OffsetReset::Earliest).await);
        assert_eq!(Vec::from_iter(messages.into_iter().flat_map(|(_, rows)| rows)), [row("a", 1, 1)]);
        assert_eq!(parent.offsets(T, "g").snapshot.is_some(), is_before_split, "a later reader resumes it");

        commit(&parent, parent.shown_end(), 1, false).await;
        assert!(!parent.has_backlog(T, "g") && parent.shows_records(T));
        assert_eq!(drain(&mut subscribe(&parent, OffsetReset::Earliest).await), []);
        node.stop().await;
    }
}

#[tokio::test]
async fn a_parent_keeps_its_backlog_until_it_is_read_and_expired() {
    let mut node = Node::start().await;
    let parent = Arc::clone(&node.vnodes[&PARENT]);
    let rows_only =
        TopicDefinition { definition_version: 2, ..topic(TopicKind::Database, TopicMeta::Without) };
    parent.apply_topic(TopicDdl::Reload(rows_only)).await.unwrap();
    let written = parent.write(rows(&[("a", 1, 1)], Some(1))).await.unwrap().version;
    parent.alter_table("a", TableChange::Options { comment: None, ttl_days: Some(1) }).await.unwrap();
    commit(&parent, written, 1, true).await;
    parent.flush().await.unwrap();
    node.split(PARENT, CHILDREN).await;
    let origin = parent.sealed_at().unwrap().next();
    assert_eq!(node.vnodes[&CHILDREN[0]].keep_version().map(|keep| keep.from), Some(origin));

    node.database.options.wal.retention_period_s = 0;
    let parent = node.open(PARENT).await;
    parent.tick().await.unwrap();
    assert!(parent.has_backlog(T, "g") && !parent.is_drained(), "the keep version holds the WAL");
    commit(&parent, written.next(), 2, false).await;
    assert!(written.next() < parent.shown_end());
    assert!(!parent.has_backlog(T, "g"), "the topic does not show ALTER TABLE");
    commit(&parent, written, 3, false).await;
    assert!(parent.has_backlog(T, "g"), "the group went back");
    assert_eq!(
        drain(&mut subscribe(&parent, OffsetReset::None).await),
        [(String::new(), vec![row("a", 1, 1)])]
    );

    commit(&parent, parent.shown_end(), 4, true).await;
    parent.flush().await.unwrap();
    assert!(parent.is_drained() && !parent.has_backlog(T, "never read"));
    node.stop().await;
}

#[tokio::test]
async fn an_expired_parent_stays_until_a_lagging_group_has_passed_the_gap() {
    let mut node = Node::start().await;
    let parent = Arc::clone(&node.vnodes[&PARENT]);
    let unread = parent.write(rows(&[("a", 1, 1)], Some(1))).await.unwrap().version;
    commit(&parent, unread, 1, false).await;
    node.split(PARENT, CHILDREN).await;
    node.database.options.wal.retention_period_s = 0;
    let parent = node.open(PARENT).await;
    parent.flush().await.unwrap();
    assert!(parent.positions().retained >= parent.shown_end());
    assert!(parent.has_backlog(T, "g") && !parent.is_drained());
    commit(&parent, parent.positions().retained, 2, false).await;
    assert!(!parent.has_backlog(T, "g") && parent.is_drained());
    node.stop().await;
}

#[tokio::test]
async fn writes_that_race_with_an_abandoned_seal_are_inherited_or_refused() {
    let mut node = Node::start().await;
    let parent = Arc::clone(&node.vnodes[&PARENT]);
    let writer = |table: &'static str| {
        let parent = Arc::clone(&parent);
        tokio::spawn(async move {
            let mut written = Vec::new();
            for tick in 0..10_000 {
                match parent.write(rows(&[(table, tick, 1)], Some(1))).await {
                    Ok(outcome) => written.push((outcome.version, row(table, tick, 1))),
                    Err(error) if error.code() == Code::VgroupSplit => return written,
                    Err(error) => panic!("{error}"),
                }
            }
            panic!("the seal never took effect");
        })
    };
    let writers = ["a", "b", "c", "d", "e", "f"].map(writer);
    parent.applied().passed(Version(20)).await;
    {
        // The caller leaves as soon as the record is in the log, or is already applied.
        let mut seal = Box::pin(parent.seal());
        let is_appended = || {
            let last = parent.replica.group.log().get(parent.positions().appended).unwrap();
            last.is_some_and(|record| record.kind == wal::Kind::Offset)
        };
        while !is_appended() && futures::poll!(&mut seal).is_pending() {
            tokio::task::yield_now().await;
        }
    }
    let written: Vec<_> = futures::future::try_join_all(writers).await.unwrap().concat();
    assert!(written.iter().all(|(version, _)| Some(*version) < parent.sealed_at()));
    node.split(PARENT, CHILDREN).await;
    assert_eq!(node.rows().await, written.into_iter().map(|(_, row)| row).collect::<Vec<_>>());
    node.stop().await;
}

#[tokio::test]
async fn a_write_applied_before_a_split_is_recognized_by_the_parent_and_the_children() {
    let mut node = Node::start().await;
    let names = CHILDREN.map(|child| name_in(child, "t"));
    let write = rows(&[(&names[0], 1, 1), (&names[1], 1, 1)], Some(1));
    let first = send(&node.vnodes[&PARENT], 1, &write).await.unwrap();
    node.split(PARENT, CHILDREN).await;

    assert_eq!(send(&node.vnodes[&PARENT], 1, &write).await.unwrap(), first);
    assert_eq!(send(&node.vnodes[&PARENT], 2, &write).await.unwrap_err().code(), Code::VgroupSplit);
    for name in &names {
        let (child, part) = (node.vnode_of(name), rows(&[(name, 1, 1)], Some(1)));
        assert_eq!(send(child, 1, &part).await.unwrap(), WriteOutcome { affected_rows: 1, ..first });
        assert!(send(child, 2, &part).await.unwrap().version > first.version);
    }
    node.stop().await;
}

#[tokio::test]
async fn a_sealed_parent_tells_an_applied_delete_from_one_that_the_children_must_take() {
    let mut node = Node::start().await;
    let parent = Arc::clone(&node.vnodes[&PARENT]);
    parent.write(rows(&[("a", 1, 1), ("a", 2, 2)], Some(1))).await.unwrap();
    let first = parent.delete_once(attempt(1, 0), delete("a", 1, 1)).await.unwrap();
    node.split(PARENT, CHILDREN).await;
    node.vnode_of("a").write(rows(&[("a", 1, 3)], None)).await.unwrap();

    for vnode in [&parent, node.vnode_of("a")] {
        assert_eq!(vnode.delete_once(attempt(1, 1), delete("a", 1, 1)).await.unwrap(), first);
    }
    let never_applied = parent.delete_once(attempt(2, 1), delete("a", 2, 2)).await;
    assert_eq!(never_applied.unwrap_err().code(), Code::VgroupSplit);
    assert_eq!(node.rows().await, [row("a", 1, 3), row("a", 2, 2)]);
    node.stop().await;
}

#[tokio::test]
async fn generated_timestamps_continue_in_the_children() {
    let mut node = Node::start().await;
    node.vnodes[&PARENT].write(generated("a", 0, &[1, 2])).await.unwrap();
    node.split(PARENT, CHILDREN).await;

    let request = TimesRequest { table: "a".into(), as_of_ns: START_NS, ticks: vec![START_MS] };
    assert_eq!(
        node.vnodes[&PARENT].reserve_times(vec![request]).await.unwrap_err().code(),
        Code::VgroupSplit
    );
    node.vnode_of("a").write(generated("a", 0, &[3])).await.unwrap();
    assert_eq!(node.rows().await, [row("a", 0, 1), row("a", 1, 2), row("a", 2, 3)]);
    node.stop().await;
}

#[tokio::test]
async fn a_replicated_parent_refuses_scans_from_its_seal_on() {
    let cluster = super::cluster::Cluster::start(database(1)).await;
    let (_, leader) = cluster.leader().await;
    leader.write(rows(&[("a", 1, 1)], Some(1))).await.unwrap();
    assert_eq!(scan(&leader).await, [row("a", 1, 1)]);
    // Its metadata still shows it as live, while the other replicas may have finished the split.
    leader.seal().await.unwrap();
    assert_eq!(leader.scan(request_all()).err().map(|error| error.code()), Some(Code::VgroupSplit));
    cluster.stop().await;

    // No child can take writes without the only replica.
    let node = Node::start().await;
    node.vnodes[&PARENT].write(rows(&[("a", 1, 1)], Some(1))).await.unwrap();
    node.vnodes[&PARENT].seal().await.unwrap();
    assert_eq!(node.rows().await, [row("a", 1, 1)]);
    node.stop().await;
}

#[tokio::test]
async fn lost_descendants_are_rescued_from_a_parent_that_has_its_rows() {
    for is_sealed in [false, true] {
        let mut node = Node::start().await;
        let parent = node.vnodes.remove(&PARENT).unwrap();
        let mut expected = Vec::new();
        for v in 0..12 {
            expected.push(row(&format!("t{v}"), 1, v));
            parent.write(rows(&[(&format!("t{v}"), 1, v)], Some(1))).await.unwrap();
            if v == 6 {
                parent.flush().await.unwrap();
            }
        }
        if is_sealed {
            parent.seal().await.unwrap();
        }
        crash(parent).await;

        let after = node.database.split(PARENT, CHILDREN).unwrap();
        node.database = after.split(CHILDREN[0], [VgroupId(5), VgroupId(6)]).unwrap();
        let (disk, dir): (Arc<dyn wal::Disk>, _) = (Arc::new(StdDisk), node.dir(PARENT));
        let ancestor = VnodeRestore {
            vgroup: PARENT,
            database: Arc::new(node.database.clone()),
            source: raft::RestoreSource { dir, later_logs: Vec::new(), until: None, now_ns: START_NS },
            used_next: Version::ZERO,
            epoch: Epoch(9),
            keeps_damaged_files: false,
        };
        for vgroup in node.database.vgroups.clone() {
            rescue_child(&disk, &ancestor, vgroup, &node.dir(vgroup)).unwrap();
            node.open(vgroup).await;
        }
        expected.sort();
        assert_eq!(node.rows().await, expected);

        assert!(!has_released_rows(&disk, &ancestor.source.dir).unwrap());
        node.open(PARENT).await.release_rows().await.unwrap();
        node.vnodes.remove(&PARENT).unwrap().close().await.unwrap();
        assert!(has_released_rows(&disk, &ancestor.source.dir).unwrap());
        node.stop().await;
    }
}

#[tokio::test]
async fn a_child_forgets_a_group_only_if_it_had_not_committed_in_the_parent() {
    for has_committed in [false, true] {
        let mut node = Node::start().await;
        if has_committed {
            let commit = CommitRequest {
                topic: T,
                group: "g".into(),
                consumer: ME,
                epoch: Epoch(1),
                offset: Version(1),
                sequence: 1,
                keep: false,
                snapshot: None,
                ack: crate::Ack::Durable,
            };
            node.vnodes[&PARENT].commit(commit).await.unwrap();
        }
        node.split(PARENT, CHILDREN).await;
        let asked = [(T, "g".to_owned(), Epoch(9))];
        let forgotten = node.vnodes[&CHILDREN[0]].forget_groups(&asked, None).await.unwrap();
        assert_eq!(forgotten.is_empty(), has_committed);
        node.stop().await;
    }
}

#[tokio::test]
async fn the_copy_of_a_childs_bucket_has_no_rows_of_its_sibling() {
    let mut node = Node::start().await;
    let [left, right] = CHILDREN.map(|child| name_in(child, "t"));
    let written = rows(&[(left.as_str(), 0, 1), (right.as_str(), 0, 2)], Some(1));
    node.vnodes[&PARENT].write(written).await.unwrap();
    node.split(PARENT, CHILDREN).await;
    let (expected, staged) = (node.rows().await, tempfile::tempdir().unwrap());
    let child = Arc::clone(&node.vnodes[&CHILDREN[0]]);
    let repair = child.begin_repair((METER, child.data_files()[0].bucket)).unwrap();
    let copy = child.export_bucket(repair.request(), staged.path()).await.unwrap();
    repair.install(copy, staged.path().to_owned()).await.unwrap();
    assert_eq!(child.data_files().iter().map(|file| file.rows).sum::<u64>(), 1);
    drop(child);
    for child in CHILDREN {
        node.open(child).await;
    }
    assert_eq!(node.rows().await, expected);
    node.stop().await;
}

#[tokio::test]
async fn children_inherit_the_keep_and_the_deleted_range_of_each_table() {
    let mut node = Node::start().await;
    let (parent, old) = (Arc::clone(&node.vnodes[&PARENT]), -40 * 86_400_000);
    let [short, long] = CHILDREN.map(|child| name_in(child, "t"));
    let (short, long) = (short.as_str(), long.as_str());
    parent.write(rows(&[(short, old, 1), (short, 0, 2), (long, old, 3)], Some(1))).await.unwrap();
    parent.flush().await.unwrap();
    set_keep(&mut node.database, &parent, long, 100);
    set_keep(&mut node.database, &parent, "meter", 10);
    parent.tick().await.unwrap();
    drop(parent);

    node.split(PARENT, CHILDREN).await;
    let lost = TimeRange { first: START_MS + old, last_inclusive: START_MS + old };
    for (name, deleted, days) in [(short, Some(lost), 10), (long, None, 100)] {
        let vnode = node.vnode_of(name);
        vnode.tick().await.unwrap();
        let child = vnode.table(name).map(|table| table.uid);
        let found = vnode.retention(&RetentionRequest::summary(METER, child)).unwrap();
        assert_eq!((found.deleted, found.unrecorded, found.keep_minutes), (deleted, None, days * 1_440));
        // Rows that were only hidden would return.
        let mut without = node.database.clone();
        without.options.table_keeps = Arc::default();
        vnode.alter(Arc::new(without));
    }
    let mut expected = vec![row(short, 0, 2), row(long, old, 3)];
    expected.sort();
    assert_eq!(node.rows().await, expected);
    node.stop().await;
}
