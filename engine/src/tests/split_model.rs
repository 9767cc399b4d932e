//! One consumer group across splits and restarts, against the set of rows that it is owed. Its consumers are native ones,
//! with and without snapshot mode, and Kafka clients. A commit may follow a reconnect, or find a parent unreachable.
//!
//! A row is owed until a message with it is committed. The last consumer must get every owed row, and may get others.
//! `SEEDS=n` runs more seeds, and `SEED=n` runs one. A failed test prints its history.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use arrow::array::AsArray as _;
use arrow::datatypes::Int32Type;
use client::{Code, Consumer, ConsumerSettings, Message};
use mnode::{KafkaLease, KafkaMember, KafkaMembers};
use model::{ConsumerId, TopicId, VgroupId};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::Fixture;
use crate::{RowCommit, RowRequest};

const SEEDS: u64 = 3;
const STEPS: usize = 10;
const TABLES: i32 = 24;
const SPLITS_MAX: u32 = 3;
/// The fixture's database has the vgroups 2 to 4. Only the first and its descendants are split.
const ROOT: u32 = 2;
pub(super) const FIRST_CHILD: u32 = 5;
const HANG_DEADLINE: Duration = Duration::from_mins(1);
/// A consumer may stop at any time, so the check does not depend on how long it waits for a message.
const POLL: Duration = Duration::from_millis(20);
const EMPTY_POLLS_MAX: usize = 8;

/// The table and the round of the write.
pub(super) type Row = (i32, i32);

#[derive(Clone, Copy, Debug)]
enum Commits {
    Nothing,
    /// The last message, which covers only its own vgroup.
    Last,
    Each,
    AllPositions,
}

/// What one consumer does.
#[derive(Clone, Copy, Debug)]
struct Visit {
    is_snapshot: bool,
    messages: usize,
    commits: Commits,
    paused: Option<u32>,
    /// Each commit comes after a reconnect, before the new readers have found any skip.
    reconnects: bool,
}

impl Visit {
    fn random(rng: &mut StdRng, next_vgroup: u32) -> Self {
        let commits = [Commits::Nothing, Commits::Last, Commits::Last, Commits::Each, Commits::AllPositions];
        Self {
            is_snapshot: rng.random_bool(0.5),
            messages: rng.random_range(0..10),
            commits: commits[rng.random_range(0..commits.len())],
            paused: rng.random_bool(0.4).then(|| rng.random_range(ROOT..next_vgroup)),
            reconnects: rng.random_bool(0.4),
        }
    }

    fn before_commit(self, db: &Fixture) {
        if self.reconnects {
            db.engine.streams.forget_skips();
        }
    }

    /// Returns the rows that were committed.
    async fn run(self, db: &Fixture) -> Vec<Row> {
        println!("{self:?}");
        let consumer = join(db, self.is_snapshot).await;
        let mut delivered = BTreeMap::<u32, Vec<Row>>::new();
        let (mut committed, mut last, mut messages, mut empty_polls) = (Vec::new(), None, 0, 0);
        while messages < self.messages && empty_polls < EMPTY_POLLS_MAX {
            match poll(&consumer, self.paused).await {
                Polled::Refused => break,
                Polled::Nothing => empty_polls += 1,
                Polled::Message(message) => {
                    messages += 1;
                    let rows = delivered.entry(message.vgroup()).or_default();
                    rows.extend(rows_of(&message));
                    if matches!(self.commits, Commits::Each) {
                        self.before_commit(db);
                        check_commit(consumer.commit_sync(&message).await);
                        committed.append(rows);
                    }
                    last = Some(message);
                }
            }
        }
        self.before_commit(db);
        match (self.commits, last) {
            (Commits::Last, Some(message)) => {
                check_commit(consumer.commit_sync(&message).await);
                committed.extend(delivered.remove(&message.vgroup()).unwrap());
            }
            (Commits::AllPositions, _) => {
                check_commit(consumer.commit_all_sync().await);
                committed.extend(delivered.into_values().flatten());
            }
            _ => {}
        }
        consumer.close().await.unwrap();
        committed
    }
}

/// A rebalance may refuse a commit, or a part of it. The model then demands no second delivery.
pub(super) fn check_commit(result: client::Result<()>) {
    if let Err(error) = result {
        println!("  commit: {error}");
        assert_matches!(error.code(), Code::VgroupNotAssigned | Code::ConsumerMismatch, "{error}");
    }
}

async fn join(db: &Fixture, is_snapshot: bool) -> Consumer {
    let mut config = ConsumerSettings::default();
    for (key, value) in [
        ("group.id", "g"),
        ("auto.offset.reset", "earliest"),
        ("enable.auto.commit", "false"),
        ("min.poll.rows", "1"),
        ("experimental.snapshot.enable", if is_snapshot { "true" } else { "false" }),
    ] {
        config.set(key, value).unwrap();
    }
    let service = Arc::new(db.engine.subscriptions(db.root.clone(), None));
    let consumer = Consumer::in_process(service, config).unwrap();
    consumer.pause_new_vgroups(true);
    consumer.subscribe(["t"]).await.unwrap();
    consumer
}

enum Polled {
    Message(Box<Message>),
    Nothing,
    /// The group must go on in snapshot mode.
    Refused,
}

async fn poll(consumer: &Consumer, paused: Option<u32>) -> Polled {
    for (topic, vgroup) in consumer.membership().vgroups {
        if Some(vgroup) != paused {
            // Fails only if the vgroup has just been revoked.
            let _ = consumer.resume(&topic, vgroup);
        }
    }
    match consumer.poll(POLL).await {
        Ok(None) => Polled::Nothing,
        Ok(Some(message)) => {
            let (vgroup, is_snapshot) = (message.vgroup(), message.is_snapshot());
            println!("  vgroup={vgroup} snapshot={is_snapshot} rows={:?}", rows_of(&message));
            assert!(message.skipped().is_none(), "vgroup {vgroup} reports a gap");
            Polled::Message(Box::new(message))
        }
        Err(error) => {
            println!("  poll: {error}");
            assert_eq!(error.code(), Code::SnapshotUnfinished, "{error}");
            Polled::Refused
        }
    }
}

pub(super) fn rows_of(message: &Message) -> Vec<Row> {
    message.rows().map(|row| (row.get::<i32>(0).unwrap(), row.get::<i32>(1).unwrap())).collect()
}

pub(super) fn topic_id(db: &Fixture) -> TopicId {
    db.engine.metadata().catalog().topic("t").unwrap().id
}

/// Reads up to `rows_max` rows of one partition and commits them, as the Kafka port does for a client with `earliest`.
/// Returns the rows that were committed. `id` must be new. The vgroup `silent` does not answer while the commit looks
/// for skips.
async fn kafka_visit(db: &Fixture, id: u64, vgroup: u32, rows_max: usize, silent: Option<u32>) -> Vec<Row> {
    println!("Kafka client: vgroup={vgroup} rows_max={rows_max} silent={silent:?}");
    let metadata = db.engine.metadata();
    let members: KafkaMembers = Arc::new(Vec::<KafkaMember>::new);
    let (term, topic) = (db.engine.mnode().kafka_term().unwrap(), metadata.catalog().topic("t").unwrap());
    let lease = term.lease(ConsumerId(id), "g", topic, members).await.unwrap();
    let visit = async {
        lease.ready().await?;
        kafka_commit(db, &lease, VgroupId(vgroup), rows_max, silent).await
    };
    let outcome = tokio::time::timeout(HANG_DEADLINE, Box::pin(visit)).await.expect("the Kafka commit hangs");
    println!("  {outcome:?}");
    outcome.unwrap_or_else(|error| {
        // A parent that the group has passed can be removed at any moment.
        let database = db.engine.cache.catalog().database_of(VgroupId(ROOT + 1)).unwrap().info.clone();
        let has_removed = (ROOT..=vgroup).any(|earlier| !database.log_vgroups().contains(&VgroupId(earlier)));
        assert!(error.code() == Code::SnapshotUnfinished || has_removed, "{error}");
        Vec::new()
    })
}

async fn kafka_commit(
    db: &Fixture,
    lease: &KafkaLease,
    vgroup: VgroupId,
    rows_max: usize,
    silent: Option<u32>,
) -> model::Result<Vec<Row>> {
    let (engine, topic) = (&db.engine, topic_id(db));
    let database = engine.cache.catalog().database_of(VgroupId(ROOT + 1)).unwrap().info.clone();
    if !database.log_vgroups().contains(&vgroup) {
        return Ok(Vec::new());
    }
    let parents =
        Vec::from_iter(std::iter::successors(database.parent_of(vgroup), |&child| database.parent_of(child)));
    // OffsetFetch refuses a child if only its snapshot may have the rows of an ancestor.
    let has_removed_parent = vgroup.0 >= FIRST_CHILD && parents.last() != Some(&VgroupId(ROOT));
    if engine.has_snapshot("g", topic, vgroup).await?
        && (has_removed_parent || engine.has_passed_any("g", topic, &parents).await?)
    {
        return Ok(Vec::new());
    }
    let offset = engine.row_offsets("g", vec![(vgroup, topic)]).await.pop().unwrap()?;
    let request = RowRequest { from: offset.map_or(0, |offset| offset.row), rows_max, bytes_max: 1 << 20 };
    let batch = engine.row_reader(topic, vgroup).read(&db.root, request).await?;
    let mut rows = Vec::new();
    for block in &batch.blocks {
        let columns = block.rows.columns()?;
        let values = |column: usize| columns[column].as_primitive::<Int32Type>().values().to_vec();
        rows.extend(values(0).into_iter().zip(values(1)));
    }
    let epoch = lease.epoch(vgroup).await?;
    *db.router.unreachable.lock() = silent.map(VgroupId);
    let undone = engine.undo_skips(lease, "g", (topic, vgroup), &parents).await;
    *db.router.unreachable.lock() = None;
    if silent.is_some() && undone.as_ref().is_err_and(|error| error.code() == Code::Unreachable) {
        return Ok(Vec::new());
    }
    undone?;
    let (group, consumer, row) = ("g".to_owned(), lease.id(), batch.next);
    let commit = RowCommit { topic, group, consumer, epoch, sequence: 1, row, metadata: String::new() };
    engine.commit_rows(vec![(vgroup, commit)]).await.pop().unwrap()?;
    Ok(rows)
}

/// Whether one consumer gets all of `owed`. False if it is refused.
async fn finish(db: &Fixture, is_snapshot: bool, mut owed: BTreeSet<Row>) -> bool {
    println!("last consumer: snapshot={is_snapshot}");
    let consumer = join(db, is_snapshot).await;
    let read = async {
        while !owed.is_empty() {
            match poll(&consumer, None).await {
                Polled::Refused => break,
                Polled::Nothing => {}
                Polled::Message(message) => {
                    for row in rows_of(&message) {
                        owed.remove(&row);
                    }
                }
            }
        }
    };
    let has_ended = tokio::time::timeout(HANG_DEADLINE, read).await.is_ok();
    assert!(has_ended, "neither committed nor delivered: {owed:?}");
    consumer.close().await.unwrap();
    owed.is_empty()
}

pub(super) async fn write(db: &Fixture, round: i32, tables: std::ops::Range<i32>) -> Vec<Row> {
    println!("write round={round} tables={tables:?}");
    let item = |table| format!("a{table} USING s TAGS ({table}) VALUES ({}, {round})", round + 1);
    let items: Vec<String> = tables.clone().map(item).collect();
    db.sql(&format!("INSERT INTO {}", items.join(" "))).await;
    tables.map(|table| (table, round)).collect()
}

pub(super) async fn split(db: &Fixture, vgroup: u32) {
    println!("split {vgroup}");
    db.sql(&format!("SPLIT VGROUP {vgroup}")).await;
}

async fn run(seed: u64) {
    println!("SEED={seed}");
    let mut rng = StdRng::seed_from_u64(seed);
    let mut db = Fixture::new().await;
    if rng.random_bool(0.5) {
        println!("no start offsets");
        db.sql("ALTER DATABASE d WAL_UNREAD_PERIOD 0").await;
    } else {
        db.sql("ALTER DATABASE d WAL_UNREAD_PERIOD 3600").await;
    }
    db.sql("CREATE TOPIC t AS SELECT k, v FROM s").await;
    let mut owed = BTreeSet::from_iter(write(&db, 0, 0..TABLES).await);
    let (mut live, mut next_vgroup, mut round) = (vec![ROOT], FIRST_CHILD, 0);
    // Only a group that has not committed skips a parent, so most histories begin with a split.
    let begins_with_split = rng.random_bool(0.7);
    for step in 0..STEPS {
        let choice: u32 = if step == 0 && begins_with_split { 0 } else { rng.random_range(0..12) };
        let visit = Visit::random(&mut rng, next_vgroup);
        let mut committed = Vec::new();
        match choice {
            0..=2 if next_vgroup < FIRST_CHILD + 2 * SPLITS_MAX => {
                let parent = live.swap_remove(rng.random_range(0..live.len()));
                live.extend([next_vgroup, next_vgroup + 1]);
                next_vgroup += 2;
                if choice == 2 {
                    committed = tokio::join!(Box::pin(split(&db, parent)), Box::pin(visit.run(&db))).1;
                } else {
                    split(&db, parent).await;
                }
            }
            3..=5 => {
                round += 1;
                let first = rng.random_range(0..TABLES / 2);
                owed.extend(write(&db, round, first..TABLES).await);
            }
            6 => {
                println!("restart");
                db = Box::pin(db.restart()).await;
            }
            10 | 11 => {
                let vgroup = rng.random_range(ROOT..next_vgroup);
                let (rows_max, silent) = (1 + 4 * visit.messages, rng.random_bool(0.4).then_some(ROOT));
                committed = Box::pin(kafka_visit(&db, step as u64 + 1, vgroup, rows_max, silent)).await;
            }
            _ => committed = Box::pin(visit.run(&db)).await,
        }
        owed.retain(|row| !committed.contains(row));
    }
    Box::pin(finish_in_either_mode(&db, rng.random_bool(0.5), owed)).await;
}

async fn finish_in_either_mode(db: &Fixture, is_snapshot: bool, owed: BTreeSet<Row>) {
    if !Box::pin(finish(db, is_snapshot, owed.clone())).await {
        assert!(!is_snapshot, "refused in snapshot mode");
        assert!(Box::pin(finish(db, true, owed)).await, "refused in snapshot mode");
    }
}

/// Few random histories have these steps in a row.
#[tokio::test]
async fn a_kafka_commit_in_a_child_takes_back_the_skip_of_its_parent() {
    let db = Fixture::new().await;
    db.sql("CREATE TOPIC t AS SELECT k, v FROM s").await;
    let mut owed = BTreeSet::from_iter(write(&db, 0, 0..TABLES).await);
    split(&db, ROOT).await;
    owed.extend(write(&db, 1, 0..TABLES).await);
    let has_skipped = || db.engine.has_skipped("g", topic_id(&db), VgroupId(ROOT));
    let skipping = join(&db, true).await;
    let skip = async {
        while !has_skipped().await.unwrap() {
            poll(&skipping, None).await;
        }
    };
    tokio::time::timeout(HANG_DEADLINE, Box::pin(skip)).await.expect("the parent is not skipped");
    skipping.close().await.unwrap();
    assert!(has_skipped().await.unwrap());

    let refused = Box::pin(kafka_visit(&db, 1, FIRST_CHILD, 1, Some(ROOT))).await;
    assert!(refused.is_empty() && has_skipped().await.unwrap(), "{refused:?}");
    let committed = Box::pin(kafka_visit(&db, 2, FIRST_CHILD, 1, None)).await;
    assert!(!has_skipped().await.unwrap());
    owed.retain(|row| !committed.contains(row));
    Box::pin(finish_in_either_mode(&db, true, owed)).await;
}

#[tokio::test]
async fn every_row_is_committed_or_reaches_the_last_consumer() {
    let variable = |name: &str| std::env::var(name).ok().map(|value| value.parse::<u64>().unwrap());
    for seed in variable("SEED").map_or(0..variable("SEEDS").unwrap_or(SEEDS), |seed| seed..seed + 1) {
        Box::pin(run(seed)).await;
    }
}
