//! Two readers of a topic across backups, splits and repeated restores: a group, and a program that stores its own offsets.
//!
//! The group resumes at its restored commits. The program gets every row once, unless its seek is refused, and is told if
//! it has read a row that a restore has lost. No lag counts the jump of a restore.
//! `SEEDS=n` runs more seeds, and `SEED=n` runs one. A failed test prints its history.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::{Code, Consumer, ConsumerSettings, Message};
use futures::TryStreamExt as _;
use model::backup::{RESTORED_VERSION_MIN, day_of_version};
use model::{Clock as _, DatabaseInfo, TopicId, VgroupId};
use node::restore::{RestorePlan, finish_restore, plan_restore};
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use routing::{FileRange, GroupPosition, SystemClock};

use super::Fixture;
use super::split_model::{FIRST_CHILD, Row, check_commit, rows_of, split, topic_id, write};
use crate::SqlSettings;

const SEEDS: u64 = 1;
const TABLES: i32 = 12;
const GROUP: &str = "g";
/// The program's group commits only before the first write. So it keeps every parent, and lags by every row.
const PROGRAM: &str = "p";
/// More than the records of a history, and less than the shortest jump.
const LAG_MAX: u64 = 5_000;
const HANG_DEADLINE: Duration = Duration::from_mins(1);
const PAUSE: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug)]
enum Step {
    Write,
    Split,
    Backup,
    Restart,
    Group,
    Program,
}

/// Each life of a server has these steps in a random order, and ends with a restore.
const DECK: [Step; 7] =
    [Step::Write, Step::Write, Step::Split, Step::Backup, Step::Restart, Step::Group, Step::Program];
/// Whether each restore takes the newest backup or a random one. The second restores a restored server.
const TAKES_NEWEST: [bool; 3] = [false, true, false];

/// What a server has. A restore takes it back.
#[derive(Clone, Default)]
struct Contents {
    rows: BTreeSet<Row>,
    /// The rows that the group must get, and those that it must not. After a refused commit, a row is in neither.
    owed: BTreeSet<Row>,
    committed: BTreeSet<Row>,
}

struct Backup {
    plan: RestorePlan,
    /// In the order of the plan.
    files: Vec<Vec<u8>>,
    contents: Contents,
}

/// What the program has stored for one vgroup. It outlives a restore.
#[derive(Default)]
struct Stored {
    offset: i64,
    rows: BTreeSet<Row>,
}

struct Run {
    db: Fixture,
    rng: StdRng,
    contents: Contents,
    /// Those that the running server descends from.
    backups: Vec<Backup>,
    stored: BTreeMap<u32, Stored>,
    round: i32,
    restored_s: i64,
}

impl Run {
    async fn start(seed: u64) -> Self {
        let db = Fixture::new().await;
        db.sql("CREATE TOPIC t AS SELECT k, v FROM s").await;
        let consumer = join(&db, PROGRAM).await;
        for at in consumer.assignment("t").await.unwrap() {
            consumer.commit_offset_sync("t", at.vgroup, at.end).await.unwrap();
        }
        consumer.close().await.unwrap();
        Self {
            db,
            rng: StdRng::seed_from_u64(seed),
            contents: Contents::default(),
            backups: Vec::new(),
            stored: BTreeMap::new(),
            round: 0,
            restored_s: 0,
        }
    }

    async fn step(mut self, step: Step) -> Self {
        println!("{step:?}");
        match step {
            Step::Write => {
                self.round += 1;
                let rows = write(&self.db, self.round, 0..TABLES).await;
                self.contents.rows.extend(&rows);
                self.contents.owed.extend(rows);
            }
            Step::Split => {
                // A child may have no table, and a parent without rows can be removed at any moment.
                let mut live = database(&self.db).vgroups.clone();
                live.retain(|vgroup| vgroup.0 < FIRST_CHILD);
                split(&self.db, live[self.rng.random_range(0..live.len())].0).await;
            }
            Step::Backup => Box::pin(self.back_up()).await,
            Step::Restart => self.db = Box::pin(self.db.restart()).await,
            Step::Group => Box::pin(self.read_as_group()).await,
            Step::Program => Box::pin(self.read_as_program()).await,
        }
        self
    }

    async fn back_up(&mut self) {
        let (engine, root) = (&self.db.engine, &self.db.root);
        let backup = engine.begin_backup(root, false).await.unwrap();
        let plan = plan_restore(std::slice::from_ref(backup.listing()), None).unwrap();
        let mut files = Vec::new();
        for planned in &plan.files {
            let range =
                FileRange { file: planned.file, offset: 0, len: backup.listing().files[planned.file].len };
            let chunks = engine.read_backup(root, backup.id(), range).await.unwrap();
            let chunks: Vec<Bytes> = chunks.try_collect().await.unwrap();
            files.push(chunks.concat());
        }
        self.backups.push(Backup { plan, files, contents: self.contents.clone() });
    }

    async fn restore(&mut self, takes_newest: bool) {
        if !takes_newest {
            let kept = self.rng.random_range(1..=self.backups.len());
            self.backups.truncate(kept);
        }
        println!("restore backup {}", self.backups.len());
        let (backup, dir) = (self.backups.last().unwrap(), tempfile::tempdir().unwrap());
        for (planned, content) in backup.plan.files.iter().zip(&backup.files) {
            let path = dir.path().join(&planned.path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, content).unwrap();
        }
        // The length of the jump comes from the second of the restore.
        while now_s() == self.restored_s {
            tokio::time::sleep(PAUSE).await;
        }
        finish_restore(dir.path(), &backup.plan).await.unwrap();
        self.restored_s = now_s();
        self.contents = backup.contents.clone();
        self.db.node.close().await.unwrap();
        self.db = Box::pin(Fixture::open(dir, SqlSettings::default())).await;

        let (topic, mut is_ahead) = (topic_id(&self.db), false);
        for vgroup in database(&self.db).log_vgroups() {
            let vnode = self.db.engine.router.route(vgroup).unwrap();
            let at = vnode.offsets(GROUP, &[topic]).await.unwrap().pop().unwrap();
            // This is how `tidemark replicate` notices a restore.
            let jump = day_of_version(at.log_end);
            assert!(jump >= RESTORED_VERSION_MIN && at.committed < Some(jump), "vgroup {vgroup}: {at:?}");
            is_ahead |= self.stored.get(&vgroup.0).is_some_and(|it| it.offset.unsigned_abs() > at.log_end.0);
        }
        // Such an offset is refused only until another restore jumps past it.
        if is_ahead {
            Box::pin(self.read_as_program()).await;
        }
    }

    /// Reads every owed row, and commits some of the vgroups.
    async fn read_as_group(&mut self) {
        let consumer = join(&self.db, GROUP).await;
        let mut awaited = self.contents.owed.clone();
        let mut delivered = BTreeMap::<u32, Vec<Message>>::new();
        while !awaited.is_empty() {
            let message = next_message(&consumer, &awaited).await;
            assert!(message.skipped().is_none() && !message.is_truncation(), "the group is told of a gap");
            for row in rows_of(&message) {
                assert!(self.contents.rows.contains(&row), "{row:?} is not in the server");
                assert!(!self.contents.committed.contains(&row), "{row:?} was committed");
                awaited.remove(&row);
            }
            delivered.entry(message.vgroup()).or_default().push(message);
        }
        for (vgroup, messages) in delivered.iter().rev() {
            if self.rng.random_bool(0.3) {
                continue;
            }
            println!("  commit vgroup={vgroup}");
            let result = consumer.commit_sync(messages.iter().max_by_key(|it| it.next()).unwrap()).await;
            let rows = Vec::from_iter(messages.iter().flat_map(rows_of));
            self.contents.owed.retain(|row| !rows.contains(row));
            if result.is_ok() {
                self.contents.committed.extend(rows);
            }
            check_commit(result);
        }
        consumer.close().await.unwrap();
    }

    /// Seeks to the stored offsets, and reads every row that it has not stored.
    async fn read_as_program(&mut self) {
        let (consumer, rows) = (join(&self.db, PROGRAM).await, &self.contents.rows);
        consumer.assignment("t").await.unwrap();
        self.stored.retain(|&vgroup, stored| {
            let Err(error) = consumer.seek("t", vgroup, stored.offset) else { return true };
            println!("  seek vgroup={vgroup}: {error}");
            let is_expected = if error.code() == Code::VgroupNotAssigned {
                stored.rows.is_disjoint(rows)
            } else {
                // The offset is from a server that had more restores behind it.
                error.code() == Code::OffsetOutOfRange
                    && stored.offset.unsigned_abs() >= RESTORED_VERSION_MIN.0
            };
            assert!(is_expected, "{error}");
            false
        });
        let mut awaited = rows.clone();
        awaited.retain(|row| self.stored.values().all(|stored| !stored.rows.contains(row)));
        while !awaited.is_empty() || self.stored.values().any(|stored| !stored.rows.is_subset(rows)) {
            let message = next_message(&consumer, &awaited).await;
            let stored = self.stored.entry(message.vgroup()).or_default();
            if message.is_truncation() {
                stored.rows.retain(|row| rows.contains(row));
            } else {
                assert!(message.skipped().is_none(), "the program is told of a gap");
                assert!(stored.rows.is_subset(rows), "no truncation was reported");
            }
            for row in rows_of(&message) {
                assert!(awaited.remove(&row), "{row:?} is a duplicate, or is not in the server");
                stored.rows.insert(row);
            }
            stored.offset = message.next();
        }
        consumer.close().await.unwrap();
        assert_eq!(lag_rows(&self.db, topic_id(&self.db)).await, rows.len() as u64);
    }
}

fn now_s() -> i64 {
    SystemClock::default().now_ns() / 1_000_000_000
}

fn database(db: &Fixture) -> Arc<DatabaseInfo> {
    let catalog = db.engine.cache.catalog();
    let database = catalog.databases().find(|database| database.info.name == "d");
    Arc::clone(&database.unwrap().info)
}

/// The rows by which the program's group lags.
async fn lag_rows(db: &Fixture, topic: TopicId) -> u64 {
    let mut rows = 0;
    for vgroup in database(db).log_vgroups() {
        let groups = vec![GroupPosition { topic, group: PROGRAM.to_owned(), position: None }];
        let vnode = db.engine.router.route(vgroup).unwrap();
        let progress = vnode.progress(groups).await.unwrap().pop().unwrap();
        assert!(progress.lag < Some(LAG_MAX), "vgroup {vgroup}: {progress:?}");
        rows += progress.lag_rows.unwrap_or(0);
    }
    rows
}

/// Returns once the consumer has every live vgroup.
async fn join(db: &Fixture, group: &str) -> Consumer {
    let mut config = ConsumerSettings::default();
    for (key, value) in [
        ("group.id", group),
        ("auto.offset.reset", "earliest"),
        ("enable.auto.commit", "false"),
        ("min.poll.rows", "1"),
        ("session.timeout.ms", "600000"),
    ] {
        config.set(key, value).unwrap();
    }
    let service = Arc::new(db.engine.subscriptions(db.root.clone(), None));
    let consumer = Consumer::in_process(service, config).unwrap();
    consumer.subscribe(["t"]).await.unwrap();
    let live = database(db).vgroups.clone();
    let is_assigned = |vgroup: &VgroupId| consumer.membership().vgroups.contains(&("t".to_owned(), vgroup.0));
    let assigned = async {
        while !live.iter().all(is_assigned) {
            tokio::time::sleep(PAUSE).await;
        }
    };
    tokio::time::timeout(HANG_DEADLINE, assigned).await.expect("a vgroup is not assigned");
    consumer
}

async fn next_message(consumer: &Consumer, awaited: &BTreeSet<Row>) -> Message {
    let Some(message) = consumer.poll(HANG_DEADLINE).await.unwrap() else {
        panic!("a truncation or these rows are not delivered: {awaited:?}");
    };
    let (vgroup, next, lag) = (message.vgroup(), message.next(), message.lag());
    println!("  vgroup={vgroup} next={next} skipped={:?} rows={:?}", message.skipped(), rows_of(&message));
    assert!(lag < LAG_MAX, "lag={lag}");
    message
}

async fn run(seed: u64) {
    println!("SEED={seed}");
    let mut run = Box::pin(Run::start(seed)).await;
    run = Box::pin(run.step(Step::Write)).await;
    for takes_newest in TAKES_NEWEST {
        let mut deck = DECK;
        deck.shuffle(&mut run.rng);
        // The program reads further than the backups, so that each restore loses rows that it has stored.
        for step in deck.into_iter().chain([Step::Write, Step::Program]) {
            run = Box::pin(run.step(step)).await;
        }
        Box::pin(run.restore(takes_newest)).await;
    }
    for step in [Step::Write, Step::Group, Step::Program] {
        run = Box::pin(run.step(step)).await;
    }
}

#[tokio::test]
async fn a_group_a_stored_offset_and_the_lag_are_right_or_refused_after_each_restore() {
    let variable = |name: &str| std::env::var(name).ok().map(|value| value.parse::<u64>().unwrap());
    for seed in variable("SEED").map_or(0..variable("SEEDS").unwrap_or(SEEDS), |seed| seed..seed + 1) {
        Box::pin(run(seed)).await;
    }
}
