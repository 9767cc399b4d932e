//! KEEP of super tables and tables, the durations of retention policies, and the record of what expiry has deleted.

use std::collections::BTreeMap;

use model::{CacheModel, Code, DatabaseChange, KeepChange, RetentionPolicy};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::cluster::Cluster;
use super::*;
use crate::propose::expire_tables::{Losses, RUNS_MAX, Survey, bucket_cut_offs};

const DAY_MS: i64 = 86_400_000;
const DAY_MINUTES: u64 = 1_440;
const BUCKET_MS: i64 = 10 * DAY_MS;
const CHILDREN: [&str; 3] = ["a", "b", "c"];
/// The first is the untagged one. The second is what [`rows`] gives a table in zone 1.
const POLICIES: [&str; 4] = ["autogen", "z1", "z2", "z3"];

/// The super table, with its second tag as `_rp`.
async fn with_policy_tag(vnode: &Vnode) {
    let mut stable = meter();
    model::POLICY_TAG.clone_into(&mut Arc::make_mut(&mut stable.schema).tags[1].name);
    vnode.apply_stable(StableDdl::Create(stable), Origin::Client).await.unwrap();
}

/// With 0 days, the policy follows KEEP.
fn set_policy(database: &mut DatabaseInfo, vnode: &Vnode, name: &str, days: u64) {
    let duration_ns = (days > 0).then_some(days * DAY_MINUTES * 60_000_000_000);
    DatabaseChange::SetPolicy(RetentionPolicy { duration_ns, ..RetentionPolicy::new(name) })
        .apply(&mut database.options);
    vnode.alter(Arc::new(database.clone()));
}

/// Gives `name`, or else the super table, a KEEP.
pub(super) fn set_keep(database: &mut DatabaseInfo, vnode: &Vnode, name: &str, days: u64) {
    let uid = vnode.table(name).map_or(METER, |table| table.uid);
    let change = KeepChange { uid, name: name.into(), stable: Some(METER), minutes: days * DAY_MINUTES };
    Arc::make_mut(&mut database.options.table_keeps).apply(&change);
    vnode.alter(Arc::new(database.clone()));
}

fn retention(vnode: &Vnode) -> Retention {
    let page = Some(TablePage { first: TableUid(0), limit: 100 });
    vnode.retention(&RetentionRequest { page, ..RetentionRequest::summary(METER, None) }).unwrap()
}

/// A vnode whose clock is trusted only while it is told to expire, and what it should hold.
struct World {
    dir: tempfile::TempDir,
    clock: Arc<ManualClock>,
    database: DatabaseInfo,
    vnode: Arc<Vnode>,
    /// Times are relative to the start.
    now: i64,
    /// KEEP in days by name, with that of the database under "", and the durations of policies.
    keeps: BTreeMap<&'static str, i64>,
    /// The policy of each child that has left "z1".
    policies: BTreeMap<&'static str, &'static str>,
    stored: BTreeMap<(&'static str, i64), i32>,
    lost: BTreeMap<&'static str, Vec<i64>>,
}

impl World {
    async fn new() -> Self {
        let (dir, clock, mut database) = (tempfile::tempdir().unwrap(), clock(), database(1));
        database.options.cache_model = CacheModel::Both;
        clock.pause_expiry(true);
        let vnode = try_open(dir.path(), &clock, database.clone()).await.unwrap();
        with_policy_tag(&vnode).await;
        let policies = BTreeMap::new();
        let (keeps, stored, lost) = (BTreeMap::from([("", 3_650)]), BTreeMap::new(), BTreeMap::new());
        let mut world = Self { dir, clock, database, vnode, now: 0, keeps, policies, stored, lost };
        for name in CHILDREN {
            world.write(name, 0, 0).await;
        }
        world
    }

    fn keep_days(&self, name: &str) -> i64 {
        let own = self.keeps.get(name).or_else(|| self.keeps.get("meter"));
        let own = own.or_else(|| self.keeps.get(self.policies.get(name).unwrap_or(&POLICIES[1])));
        own.copied().unwrap_or(i64::MAX).min(self.keeps[""])
    }

    fn first_kept(&self, name: &str) -> i64 {
        self.now - self.keep_days(name) * DAY_MS
    }

    fn set_keep(&mut self, name: &'static str, days: i64) {
        self.keeps.insert(name, days);
        self.keeps.retain(|_, days| *days > 0);
        if name.is_empty() {
            self.database.options.keep_minutes = [days.unsigned_abs() * DAY_MINUTES; 3];
            self.vnode.alter(Arc::new(self.database.clone()));
        } else if POLICIES.contains(&name) {
            set_policy(&mut self.database, &self.vnode, name, days.unsigned_abs());
        } else {
            set_keep(&mut self.database, &self.vnode, name, days.unsigned_abs());
        }
    }

    async fn move_to(&mut self, child: &'static str, policy: &'static str) {
        let value = if policy == POLICIES[0] { Value::Null } else { Value::Text(policy.into()) };
        let change = TableChange::SetTags(vec![(model::POLICY_TAG.into(), value)]);
        self.vnode.alter_table(child, change).await.unwrap();
        self.policies.insert(child, policy);
    }

    async fn write(&mut self, name: &'static str, tick: i64, value: i32) {
        let written = self.vnode.write(rows(&[(name, tick, value)], Some(1))).await;
        if tick >= self.first_kept(name) {
            written.unwrap();
            self.stored.insert((name, tick), value);
        } else {
            assert_eq!(written.unwrap_err().code(), Code::TimestampOutOfRange);
        }
    }

    async fn expire(&mut self) {
        self.clock.pause_expiry(false);
        self.vnode.tick().await.unwrap();
        // Rows in memory go only with a file of their super table.
        self.vnode.flush().await.unwrap();
        self.vnode.tick().await.unwrap();
        self.clock.pause_expiry(true);
        // This waits for a run of the timer that has read the clock.
        self.vnode.flush().await.unwrap();
        for ((name, tick), value) in std::mem::take(&mut self.stored) {
            if START_MS + tick < (START_MS + self.first_kept(name)).div_euclid(BUCKET_MS) * BUCKET_MS {
                self.lost.entry(name).or_default().push(START_MS + tick);
            } else {
                self.stored.insert((name, tick), value);
            }
        }
    }

    async fn reopened(self, is_crash: bool) -> Self {
        let Self { dir, clock, database, vnode, now, keeps, policies, stored, lost } = self;
        if is_crash {
            crash(vnode).await;
        } else {
            vnode.close().await.unwrap();
            drop(vnode);
        }
        let vnode = try_open(dir.path(), &clock, database.clone()).await.unwrap();
        Self { dir, clock, database, vnode, now, keeps, policies, stored, lost }
    }

    async fn check(&self, place: &str) {
        let is_visible = |name: &str, tick: i64| tick >= self.first_kept(name);
        let visible = self.stored.iter().filter(|((name, tick), _)| is_visible(name, *tick));
        let visible = Vec::from_iter(visible.map(|((name, tick), value)| row(name, *tick, *value)));
        for order in [ScanOrder::TableTime, ScanOrder::Time, ScanOrder::Any] {
            let batches = self.vnode.scan(ScanRequest { order, ..request_all() }).unwrap();
            let batches: Vec<RecordBatch> = batches.try_collect().await.unwrap();
            let mut found = named_rows(&batches);
            found.sort();
            assert_eq!(found, visible, "{place}");
        }
        let newest =
            CHILDREN.iter().filter_map(|name| visible.iter().rfind(|found| found.0 == *name).cloned());
        let newest = Vec::from_iter(newest);
        assert_eq!(super::last::last(&self.vnode).await.0, newest, "{place}");

        let found = retention(&self.vnode);
        assert_eq!((found.unrecorded, found.deleted.is_some()), (None, !self.lost.is_empty()), "{place}");
        for (name, table) in CHILDREN.into_iter().zip(found.tables.unwrap()) {
            let lost = self.lost.get(name).map(Vec::as_slice).unwrap_or_default();
            assert_eq!(table.deleted.map(|time| time.first), lost.iter().copied().min(), "{place} {name}");
            for range in [table.deleted, found.deleted] {
                assert!(lost.iter().all(|tick| range.unwrap().contains(*tick)), "{place} {name}");
            }
            assert_eq!(
                table.keep_minutes,
                self.keep_days(name).unsigned_abs() * DAY_MINUTES,
                "{place} {name}"
            );
            let hides = self.stored.keys().any(|(of, tick)| *of == name && !is_visible(name, *tick));
            assert!(
                found.keep_minutes <= table.keep_minutes && (table.may_hide_rows || !hides),
                "{place} {name}"
            );
        }
    }
}

#[tokio::test]
async fn rows_and_deleted_ranges_match_a_model_under_changing_keeps() {
    for seed in 0..12 {
        let (mut random, mut world) = (ChaCha8Rng::seed_from_u64(seed), World::new().await);
        let has_policies = seed >= 6;
        for step in 0..100 {
            let child = CHILDREN[random.random_range(0..CHILDREN.len())];
            match random.random_range(0..if has_policies { 26 } else { 20 }) {
                // The KEEP of the super table would replace all durations.
                11 if has_policies && step % 3 > 0 => world.set_keep("meter", 0),
                20..=22 => {
                    // A longer duration would raise KEEP.
                    let days = (15 * random.random_range(0..6_i64)).min(world.keeps[""]);
                    world.set_keep(POLICIES[random.random_range(0..3)], days);
                }
                23.. => world.move_to(child, POLICIES[random.random_range(0..POLICIES.len())]).await,
                0..=8 => {
                    let tick = world.now - random.random_range(0..90 * DAY_MS);
                    world.write(child, tick, step).await;
                }
                9 | 10 => world.set_keep(child, 15 * random.random_range(0..6_i64)),
                11 => world.set_keep("meter", 15 * random.random_range(0..6_i64)),
                12 => world.set_keep("", 30 * random.random_range(1..5_i64)),
                13 => {
                    let passed_ms = random.random_range(0..15 * DAY_MS);
                    world.clock.advance_ns(passed_ms * 1_000_000);
                    world.now += passed_ms;
                }
                14 => world.vnode.flush().await.unwrap(),
                15 => world.vnode.compact(TimeRange::ALL, &Arc::default()).await.unwrap(),
                16 | 17 => world.expire().await,
                choice => world = world.reopened(choice == 18).await,
            }
            world.check(&format!("seed={seed} step={step}")).await;
        }
        world.vnode.compact(TimeRange::ALL, &Arc::default()).await.unwrap();
        assert_eq!(world.vnode.counts().file_rows, world.stored.len() as u64, "seed={seed}");
        world.vnode.close().await.unwrap();
    }
}

#[tokio::test]
async fn one_child_among_many_frees_its_space_with_one_record_that_no_reader_sees() {
    let (dir, clock, mut database) = (tempfile::tempdir().unwrap(), clock(), database(1));
    let vnode = open(dir.path(), &clock).await;
    with_meter(&vnode).await;
    let names = Vec::from_iter((0..10).map(|n| format!("t{n}")));
    let old = Vec::from_iter(names.iter().map(|name| (name.as_str(), -40 * DAY_MS, 1)));
    vnode.write(rows(&old, Some(1))).await.unwrap();
    vnode.flush().await.unwrap();
    let (applied, shown_end) = (vnode.positions().applied, vnode.shown_end());

    set_keep(&mut database, &vnode, "t4", 5);
    for _ in 0..3 {
        vnode.tick().await.unwrap();
        vnode.compactor.compact_automatically().await.unwrap();
    }
    assert_eq!((vnode.counts().file_rows, vnode.positions().applied), (9, applied.next()));
    assert_eq!(vnode.shown_end(), shown_end);

    // The union outlives the child, and its KEEP does not pass to the next table of its name.
    vnode.drop_tables(vec![DropTable { name: "t4".into(), if_exists: false }]).await.unwrap();
    vnode.write(rows(&[("t4", 0, 2)], Some(1))).await.unwrap();
    let found = retention(&vnode);
    assert!(found.deleted.unwrap().contains(START_MS - 40 * DAY_MS));
    assert!(found.tables.unwrap().iter().all(|table| table.deleted.is_none()));
    assert_eq!(found.keep_minutes, 3_650 * DAY_MINUTES);
    vnode.close().await.unwrap();
}

/// Creates `count` children with a row of 40 days ago, alternately in the policies "z1" and "z2".
async fn interleave(vnode: &Arc<Vnode>, count: usize) {
    let names = Vec::from_iter((0..count).map(|n| format!("t{n}")));
    let mut request =
        rows(&Vec::from_iter(names.iter().map(|name| (name.as_str(), -40 * DAY_MS, 1))), Some(1));
    for run in request.blocks[0].runs.iter_mut().skip(1).step_by(2) {
        run.table = Arc::new(TableName::new(run.table.name.as_str(), Some(tags(2))));
    }
    vnode.write(request).await.unwrap();
}

#[tokio::test]
async fn interleaved_policies_expire_with_one_record_and_a_bounded_number_of_ranges() {
    const TABLES: usize = 2 * RUNS_MAX + 1_000;
    let (dir, clock, mut database) = (tempfile::tempdir().unwrap(), clock(), database(1));
    let vnode = open(dir.path(), &clock).await;
    with_policy_tag(&vnode).await;
    interleave(&vnode, TABLES).await;
    vnode.flush().await.unwrap();
    let applied = vnode.positions().applied;

    set_policy(&mut database, &vnode, "z1", 5);
    for _ in 0..3 {
        vnode.tick().await.unwrap();
        vnode.compactor.compact_automatically().await.unwrap();
    }
    assert_eq!((vnode.counts().file_rows, vnode.positions().applied), (TABLES as u64 / 2, applied.next()));
    assert!(vnode.replica.state.read().expired.lost(METER).unwrap().runs.len() <= RUNS_MAX);

    // A new series is refused by the policy that it would get.
    let old = |zone| vnode.write(rows(&[("new", -6 * DAY_MS, 1)], Some(zone)));
    assert_eq!(old(1).await.unwrap_err().code(), Code::TimestampOutOfRange);
    old(2).await.unwrap();
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_new_series_outdates_a_survey_only_with_rows_that_it_would_delete() {
    let (dir, mut pending) = (tempfile::tempdir().unwrap(), database(1));
    let vnode = open(dir.path(), &clock()).await;
    with_policy_tag(&vnode).await;
    vnode.write(rows(&[("a", 0, 1)], Some(1))).await.unwrap();
    set_policy(&mut pending, &vnode, "z1", 5);
    let is_current = surveying(&vnode, &pending);
    vnode.write(rows(&[("b", 0, 2)], Some(2))).await.unwrap();
    assert!(is_current());
    vnode.write(rows(&[("b", -40 * DAY_MS, 3)], None)).await.unwrap();
    assert!(!is_current());

    // So does a series that moves to a longer policy.
    let is_current = surveying(&vnode, &pending);
    let change = TableChange::SetTags(vec![(model::POLICY_TAG.into(), Value::Null)]);
    vnode.alter_table("a", change).await.unwrap();
    assert!(!is_current());
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn the_hidden_rows_of_a_dropped_child_count_as_deleted() {
    let (dir, clock, mut database) = (tempfile::tempdir().unwrap(), clock(), database(1));
    let vnode = open(dir.path(), &clock).await;
    with_meter(&vnode).await;
    let written = [("a", -8 * DAY_MS, 1), ("a", 0, 2), ("b", -9 * DAY_MS, 3), ("c", -9 * DAY_MS, 4)];
    vnode.write(rows(&written, Some(1))).await.unwrap();
    set_keep(&mut database, &vnode, "a", 5);

    vnode.drop_tables(vec![DropTable { name: "b".into(), if_exists: false }]).await.unwrap();
    assert_eq!(retention(&vnode).deleted, None);
    vnode.drop_tables(vec![DropTable { name: "a".into(), if_exists: false }]).await.unwrap();
    let deleted = retention(&vnode).deleted.unwrap();
    assert_eq!(deleted.first, START_MS - 8 * DAY_MS);
    assert!(deleted.last_inclusive < START_MS - 4 * DAY_MS);

    // The replay does not know the child's KEEP.
    crash(vnode).await;
    let vnode = open(dir.path(), &clock).await;
    let found = retention(&vnode);
    assert_eq!(found.deleted, Some(deleted));
    assert!(found.tables.unwrap().iter().all(|table| table.deleted.is_none()));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_snapshot_and_the_count_of_a_delete_leave_out_what_each_keep_hides() {
    let mut world = World::new().await;
    for name in CHILDREN {
        world.write(name, -2 * DAY_MS, 1).await;
    }
    // No time bucket is past this.
    world.set_keep("b", 1);
    world.clock.pause_expiry(false);
    with_topic(&world.vnode, TopicKind::Database, TopicMeta::Without).await;
    let options = ReadOptions { snapshot: true, ..ReadOptions::default() };
    let request = SubscribeRequest { options, ..request(OffsetReset::Earliest) };
    let (mut reader, mut found) = (world.vnode.subscribe(request).await.unwrap(), 0);
    while let Read::Batch(batch) = reader.next_read(i64::MAX).await.unwrap() {
        found += batch.rows();
    }
    assert_eq!(found, 5);
    let target = DeleteTarget::Stable(METER);
    let delete = DeleteRequest {
        target,
        range: TimeRange::ALL,
        origin: Origin::Client,
        fence: None,
        ack: crate::Ack::Durable,
    };
    assert_eq!(world.vnode.delete(delete).await.unwrap().affected_rows, 5);
    world.vnode.close().await.unwrap();
}

#[tokio::test]
async fn replicas_lose_the_same_rows_by_the_keeps_of_the_leader() {
    let mut database = database(1);
    let cluster = Cluster::start(database.clone()).await;
    let (_, leader) = cluster.leader().await;
    let old = -40 * DAY_MS;
    leader.write(rows(&[("a", old, 1), ("a", 0, 2), ("b", old, 3)], Some(1))).await.unwrap();
    leader.flush().await.unwrap();
    set_keep(&mut database, &leader, "b", 100);
    set_keep(&mut database, &leader, "meter", 10);
    leader.tick().await.unwrap();
    drop(leader);
    cluster.assert_rows(&[row("a", 0, 2), row("b", old, 3)]).await;
    let lost = Some(TimeRange { first: START_MS + old, last_inclusive: START_MS + old });
    for vnode in cluster.vnodes.values() {
        let tables = retention(vnode).tables.unwrap();
        assert_eq!(Vec::from_iter(tables.iter().map(|table| table.deleted)), [lost, None]);
    }

    // The digests depend neither on each replica's KEEP nor on whether it has rewritten its file.
    let (node, leader) = cluster.leader().await;
    cluster.other_than(node).1.compact(TimeRange::ALL, &Arc::default()).await.unwrap();
    let version = leader.begin_check().await.unwrap();
    let expected = leader.digest(version).await.unwrap();
    assert_eq!(expected.rows, 2);
    for (_, vnode) in cluster.vnodes.iter().filter(|(other, _)| **other != node) {
        assert_eq!(vnode.digest(version).await.unwrap(), expected);
    }
    drop(leader);
    cluster.stop().await;
}

/// A vnode that keeps everything, with the children a and b, and options by which only b keeps a row for 40 days.
async fn with_pending_keeps(dir: &Path) -> (Arc<Vnode>, DatabaseInfo) {
    let (vnode, mut pending) = (open(dir, &clock()).await, database(1));
    with_meter(&vnode).await;
    vnode.write(rows(&[("a", 0, 1), ("b", 0, 2)], Some(1))).await.unwrap();
    set_keep(&mut pending, &vnode, "b", 100);
    set_keep(&mut pending, &vnode, "meter", 10);
    vnode.alter(Arc::new(database(1)));
    (vnode, pending)
}

/// Starts a survey that finds nothing. The result tells whether it is still current.
fn surveying(vnode: &Vnode, database: &DatabaseInfo) -> impl Fn() -> bool + use<> {
    let (shared, options) = (Arc::clone(&vnode.replica.state), database.options.clone());
    let state = vnode.replica.state.read();
    let cut_offs = bucket_cut_offs(&state, &options, METER, START_NS);
    let owner = Losses { tables: &[], times: Vec::new(), cut_offs }.surveyed(METER, None, 1, false);
    let survey = Survey { version: state.applied(), owners: vec![owner] };
    move || !survey.current(&shared.read(), &options, START_NS).is_empty()
}

#[tokio::test]
async fn a_backfill_outdates_a_survey_only_with_rows_that_it_would_delete() {
    let dir = tempfile::tempdir().unwrap();
    let (vnode, pending) = with_pending_keeps(dir.path()).await;
    let is_current = surveying(&vnode, &pending);
    vnode.write(rows(&[("a", 1, 3), ("b", -40 * DAY_MS, 4)], None)).await.unwrap();
    assert!(is_current());
    vnode.write(rows(&[("a", -40 * DAY_MS, 5), ("b", 1, 6)], None)).await.unwrap();
    assert!(!is_current());
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_survey_does_not_replace_the_ranges_of_a_record_that_it_has_missed() {
    let dir = tempfile::tempdir().unwrap();
    let (vnode, pending) = with_pending_keeps(dir.path()).await;
    vnode.write(rows(&[("a", -40 * DAY_MS, 3)], None)).await.unwrap();
    vnode.flush().await.unwrap();
    let is_current = surveying(&vnode, &pending);
    assert!(is_current());
    vnode.alter(Arc::new(pending));
    vnode.tick().await.unwrap();
    assert!(retention(&vnode).deleted.is_some() && !is_current());
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_restore_replays_the_expiry_of_a_child_and_its_ranges() {
    let (dir, old) = (tempfile::tempdir().unwrap(), -40 * DAY_MS);
    let (vnode, pending) = with_pending_keeps(dir.path()).await;
    vnode.write(rows(&[("a", old, 3), ("b", old, 4)], None)).await.unwrap();
    vnode.flush().await.unwrap();
    vnode.alter(Arc::new(pending));
    vnode.tick().await.unwrap();
    let into = tempfile::tempdir().unwrap();
    let path = into.path().join("vnode");
    vnode.export_for_backup(&path).await.unwrap();
    vnode.close().await.unwrap();

    // Without the KEEP of tables, rows that were only hidden would return.
    let request = VnodeRestore {
        vgroup: VgroupId(2),
        database: Arc::new(database(1)),
        source: raft::RestoreSource {
            dir: path.clone(),
            later_logs: Vec::new(),
            until: None,
            now_ns: START_NS,
        },
        used_next: model::Version::ZERO,
        epoch: Epoch(9),
        keeps_damaged_files: false,
    };
    restore(&(Arc::new(StdDisk) as Arc<dyn wal::Disk>), &request).unwrap();
    let vnode = open(&path, &clock()).await;
    assert_eq!(scan(&vnode).await, [row("a", 0, 1), row("b", old, 4), row("b", 0, 2)]);
    let found = retention(&vnode);
    let lost = Some(TimeRange { first: START_MS + old, last_inclusive: START_MS + old });
    assert_eq!((found.deleted, found.unrecorded), (lost, None));
    assert_eq!(Vec::from_iter(found.tables.unwrap().iter().map(|table| table.deleted)), [lost, None]);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn the_digest_shows_a_keep_that_the_shortest_one_conceals() {
    let (dir, mut database) = (tempfile::tempdir().unwrap(), database(1));
    let vnode = try_open(dir.path(), &clock(), database.clone()).await.unwrap();
    with_meter(&vnode).await;
    vnode.write(rows(&[("a", 1, 0), ("b", 1, 0)], Some(1))).await.unwrap();
    set_keep(&mut database, &vnode, "a", 2);
    for (name, days) in [("", 5), ("", 9), ("b", 3), ("b", 4)] {
        let lagging = retention(&vnode);
        set_keep(&mut database, &vnode, name, days);
        let (current, digest) = (retention(&vnode), Some(database.options.keep_digest(METER)));
        assert_eq!((current.keep_minutes, current.keep_digest), (lagging.keep_minutes, digest));
        assert_ne!(lagging.keep_digest, digest, "{name} {days}");
    }
    vnode.close().await.unwrap();
}
