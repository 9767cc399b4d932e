//! Stores a group's start in each partition that had no message when the group subscribed.
//!
//! Clients commit only where they have read something, so the first messages of such a partition would neither be kept for
//! the group nor be read with `latest`. The client's reset policy is unknown, but here all policies give the same messages.
//!
//! The searches run in the background, so they delay no rebalance. Members ask for their offsets before they read, and
//! OffsetFetch does not say "no offset" until the search has ended. Each request of a member repeats the searches that failed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use engine::{RowBatch, RowRequest, RowSearch};
use mnode::{KafkaLease, KafkaPartition, KafkaPartitionState};
use model::VgroupId;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::offsets::{self, VgroupCommit};
use super::registry::in_time;
use crate::errors::ErrorCode;
use crate::request::Client;
use crate::topics::Topic;

/// How long OffsetFetch waits for searches before the client must ask again. The member's heartbeats wait behind it.
const SEARCH_WAIT: Duration = Duration::from_secs(2);
/// How often a partition without an offset is checked for whether its messages have expired.
const RECHECK: Duration = Duration::from_mins(1);

/// A group's starts in one topic. Dropping it ends the searches.
pub(super) struct Starts {
    /// Messages that were received after this millisecond belong to the group, however late a search finds them.
    subscribed_ms: i64,
    progress: watch::Sender<BTreeMap<VgroupId, Progress>>,
    searches: JoinSet<()>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Searching,
    Failed,
    /// The group has an offset, or needs none.
    Done,
    /// The start depends on the client's reset policy while `row` is retained.
    Undecided {
        row: u64,
        recheck: Instant,
    },
    Rechecking,
}

impl Starts {
    pub fn new(subscribed_ms: i64) -> Self {
        Self { subscribed_ms, progress: watch::Sender::new(BTreeMap::new()), searches: JoinSet::new() }
    }

    pub const fn subscribed_ms(&self) -> i64 {
        self.subscribed_ms
    }

    /// Begins the searches that are due.
    pub fn advance(
        &mut self,
        client: &Arc<Client>,
        lease: &Arc<KafkaLease>,
        group: &str,
        topic: &Topic,
    ) -> Searches {
        while self.searches.try_join_next().is_some() {}
        let partitions = topic.metadata.kafka().partitions(topic.info.database);
        for partition in partitions.iter().filter(|it| matches!(it.state, KafkaPartitionState::Served)) {
            let vgroup = partition.vgroup;
            let known = self.progress.borrow().get(&vgroup).copied();
            let old_row = match known {
                None | Some(Progress::Failed) => None,
                Some(Progress::Undecided { row, recheck }) if Instant::now() >= recheck => Some(row),
                Some(_) => continue,
            };
            let search = Search {
                client: Arc::clone(client),
                lease: Arc::clone(lease),
                group: group.to_owned(),
                topic: topic.clone(),
                partition: partition.clone(),
                // The members have long since applied their policy to the messages that a recheck finds.
                subscribed_ms: if old_row.is_some() { i64::MAX } else { self.subscribed_ms },
                old_row,
            };
            let progress = self.progress.clone();
            let set = move |next: Progress| {
                progress.send_modify(|all| {
                    all.insert(vgroup, next);
                });
            };
            set(if old_row.is_some() { Progress::Rechecking } else { Progress::Searching });
            self.searches.spawn(async move {
                let outcome = search.run().await;
                set(outcome.unwrap_or_else(|code| after_failure(code, old_row)));
            });
        }
        Searches(self.progress.subscribe())
    }
}

/// The progress of a group's searches in one topic.
pub(super) struct Searches(watch::Receiver<BTreeMap<VgroupId, Progress>>);

impl Searches {
    /// Those of `vgroups` in which a start may still be stored, after a bounded wait.
    pub async fn unfinished(mut self, mut vgroups: BTreeSet<VgroupId>) -> BTreeSet<VgroupId> {
        let have_ended = |all: &BTreeMap<VgroupId, Progress>| {
            vgroups.iter().all(|vgroup| all.get(vgroup) != Some(&Progress::Searching))
        };
        let _ = timeout(SEARCH_WAIT, self.0.wait_for(have_ended)).await;
        let all = self.0.borrow();
        vgroups.retain(|vgroup| matches!(all.get(vgroup), Some(Progress::Searching | Progress::Failed)));
        vgroups
    }
}

/// A lasting failure, such as a damaged old segment, must not keep a member from reading new rows.
fn after_failure(code: ErrorCode, old_row: Option<u64>) -> Progress {
    let is_passing = matches!(code, ErrorCode::CoordinatorLoadInProgress | ErrorCode::OffsetOutOfRange);
    if is_passing && old_row.is_none() { Progress::Failed } else { undecided(old_row.unwrap_or(0)) }
}

fn undecided(row: u64) -> Progress {
    Progress::Undecided { row, recheck: Instant::now() + RECHECK }
}

/// Finds and stores the start in one partition.
struct Search {
    client: Arc<Client>,
    lease: Arc<KafkaLease>,
    group: String,
    topic: Topic,
    partition: KafkaPartition,
    subscribed_ms: i64,
    /// The row that has left an earlier search undecided.
    old_row: Option<u64>,
}

/// The beginning of a partition's messages.
#[derive(Debug, PartialEq, Eq)]
enum First {
    /// No row before this one is a message.
    Nothing(u64),
    /// A message from after the subscription.
    New(u64),
    Old(u64),
}

impl Search {
    async fn run(&self) -> Result<Progress, ErrorCode> {
        let Self { client, lease, group, topic, partition, .. } = self;
        let (engine, vgroup) = (&*client.engine, partition.vgroup);
        if in_time(offsets::has_own(engine, group, topic, vgroup)).await? {
            return Ok(Progress::Done);
        }
        let row = match in_time(offsets::checked_position(engine, group, topic, partition)).await? {
            // The start that the child of a split inherits holds its WAL only once it is stored there.
            Some(inherited) => inherited.row,
            None => match self.first().await? {
                First::Old(row) => return Ok(undecided(row)),
                // The parent of a split gets no more rows, and an offset there would override `latest` in its children.
                First::Nothing(_) if !topic.database.info.vgroups.contains(&vgroup) => {
                    return Ok(Progress::Done);
                }
                First::Nothing(row) | First::New(row) => row,
            },
        };
        // An earlier coordinator can commit until the lease has its epoch.
        let epoch = in_time(lease.epoch(vgroup)).await?;
        if !in_time(offsets::has_own(engine, group, topic, vgroup)).await? {
            // Clients' commits count from 1, so this replaces none of them.
            let commit = VgroupCommit { group, topic, vgroup, epoch, sequence: 0, row, metadata: "" };
            in_time(commit.store(engine, lease)).await?;
        }
        Ok(Progress::Done)
    }

    async fn first(&self) -> Result<First, ErrorCode> {
        let Client { engine, session, .. } = &*self.client;
        let (topic, vgroup) = (self.topic.info.id, self.partition.vgroup);
        let found = in_time(engine.find_row(session, topic, vgroup, RowSearch::First)).await?;
        if let Some(row) = self.old_row.filter(|row| *row >= found.number) {
            return Ok(First::Old(row));
        }
        // The end is fixed, so that steady writes cannot prolong the search.
        let (mut rows, mut reader) = (found.number..found.bounds.next, engine.row_reader(topic, vgroup));
        while !rows.is_empty() {
            let request = RowRequest { from: rows.start, rows_max: 1, bytes_max: 1 };
            let batch = in_time(reader.read(session, request)).await?;
            if let Some(first) = judge(first_message(&batch), batch.next, &rows, self.subscribed_ms) {
                return Ok(first);
            }
            rows.start = batch.next;
            tokio::task::yield_now().await;
        }
        Ok(First::Nothing(rows.start))
    }
}

/// Its number and its receive time in nanoseconds.
fn first_message(batch: &RowBatch) -> Option<(u64, i64)> {
    let block = batch.blocks.first()?;
    Some((*block.numbers.first()?, *block.received_ns.first()?))
}

/// Judges a read that began at the start of `rows` and ended at `next`. `None` if the search must continue.
fn judge(message: Option<(u64, i64)>, next: u64, rows: &Range<u64>, subscribed_ms: i64) -> Option<First> {
    match message {
        Some((row, time_ns)) if row >= rows.end || time_ns / 1_000_000 > subscribed_ms => {
            Some(First::New(row))
        }
        Some((row, _)) => Some(First::Old(row)),
        // A read makes no progress while the topic waits for RELOAD TOPIC, which may show these rows.
        None => (next <= rows.start).then_some(First::Nothing(rows.start)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_message_from_before_the_subscription_leaves_the_start_to_the_client() {
        let read = |message, next| judge(message, next, &(10..20), 5);
        assert_eq!(read(Some((12, 5_999_999)), 13), Some(First::Old(12)));
        assert_eq!(read(Some((12, 6_000_000)), 13), Some(First::New(12)), "the search came late");
        assert_eq!(read(Some((20, 0)), 21), Some(First::New(20)), "a write overtook the search");
        assert_eq!(read(None, 15), None);
        assert_eq!(read(None, 10), Some(First::Nothing(10)));
    }

    #[tokio::test(start_paused = true)]
    async fn offsets_wait_for_slow_and_offline_vgroups_but_not_for_rechecks_or_damage() {
        let all = [
            Progress::Searching,
            after_failure(ErrorCode::CoordinatorLoadInProgress, None),
            after_failure(ErrorCode::CoordinatorLoadInProgress, Some(7)),
            after_failure(ErrorCode::KafkaStorageError, None),
            Progress::Rechecking,
            Progress::Done,
        ];
        let progress = watch::Sender::new(BTreeMap::from_iter((0..).map(VgroupId).zip(all)));
        let vgroups = |ids: Range<u32>| BTreeSet::from_iter(ids.map(VgroupId));
        let unfinished = || Searches(progress.subscribe()).unfinished(vgroups(0..7));
        assert_eq!(unfinished().await, vgroups(0..2));

        let finish = async {
            tokio::task::yield_now().await;
            progress.send_modify(|all| all.extend([(VgroupId(0), Progress::Done)]));
        };
        assert_eq!(tokio::join!(unfinished(), finish).0, vgroups(1..2));
    }
}
