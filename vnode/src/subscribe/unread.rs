//! Finds the first record that a topic has for a group, without a reader.
//!
//! All tables of a vgroup share its WAL, so versions after a group's position do not mean that it has anything to read.

use std::ops::Range;
use std::sync::Arc;

use model::{Result, TopicId, Version};
use wal::{Record, WalError};

use super::ReadOptions;
use super::batch_builder::BatchBuilder;
use super::compiled::{Compiled, TopicCache};
use super::counters::ReadCounters;
use super::evaluate::{BlockSchemas, Evaluator};
use super::hidden::{Boundary, Shown};
use super::read_tracker::ReadTracker;
use crate::replica::Replica;
use crate::state::GroupKey;

/// A search reads past this many commits and other internal records, whatever its deadline.
const INTERNAL_RECORDS_MIN: usize = 256;
/// How long one call of [`UnreadSearch::shows_any`] searches.
const ANY_BUDGET_NS: i64 = 20_000_000;

/// The result of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Unread {
    /// The topic shows no retained record from the group's position up to this version.
    pub next: Version,
    /// When the record at `next` was received, if the topic shows it. `None` at the end of the range or at the deadline.
    pub oldest_ns: Option<i64>,
}

/// Searches the WAL of one vnode.
#[derive(Clone)]
pub(crate) struct UnreadSearch {
    pub replica: Arc<Replica>,
    pub topics: Arc<TopicCache>,
    pub tracker: Arc<ReadTracker>,
}

impl UnreadSearch {
    /// Searches each group's range, in about `budget_ns` for all. The next call continues where this one stopped. Blocks.
    pub(crate) fn find_all(&self, groups: &[(GroupKey, Range<Version>)], budget_ns: i64) -> Vec<Unread> {
        let clock = &self.replica.clock;
        let deadline_ns = clock.now_ns().saturating_add(budget_ns);
        let shares = (1..=groups.len()).rev().map(|left| i64::try_from(left).unwrap_or(i64::MAX));
        Vec::from_iter(groups.iter().zip(shares).map(|((key, range), left)| {
            let now_ns = clock.now_ns();
            let share_ns = deadline_ns.saturating_sub(now_ns).min(budget_ns) / left;
            self.find(key, range.clone(), now_ns.saturating_add(share_ns))
        }))
    }

    /// Whether a reader without a group may get a message before `end`. Blocks.
    pub(crate) fn shows_any(&self, topic: TopicId, end: Version) -> bool {
        let deadline_ns = self.replica.clock.now_ns().saturating_add(ANY_BUDGET_NS);
        self.find(&(topic, String::new()), Version(0)..end, deadline_ns).next < end
    }

    /// Checks at least one record, so that a group with a message right at its position never depends on the deadline.
    fn find(&self, key: &GroupKey, range: Range<Version>, deadline_ns: i64) -> Unread {
        let (Replica { group, state, clock, .. }, tracker) = (&*self.replica, &self.tracker);
        let generation = tracker.hidden.lock().generation();
        let (definition, tables) = {
            let state = state.read();
            (state.topics.get(key.0).cloned(), state.tables.len())
        };
        let wal = group.log();
        let first = tracker.unread_from(key, range.start).max(wal.first_version());
        let Some(definition) = definition else { return Unread { next: first, oldest_ns: None } };
        let topic = self.topics.get(&definition, |owner| state.read().current_schema(owner).cloned());
        let (mut reader, mut schemas) = (wal.reader(first), BlockSchemas::new());
        let (mut at, mut internal, mut is_late) = (first, 0, false);
        let shown = loop {
            let Boundary { next, shown } = tracker.hidden.lock().skip(key.0, at);
            let shown = shown.filter(|shown| shown.tables == tables);
            at = next;
            if shown.is_some() || at >= range.end || is_late {
                break shown;
            }
            reader.seek(at);
            let record = match reader.next() {
                Ok(Some(record)) => record,
                Ok(None) | Err(WalError::Purged { .. }) => break None,
                // A reader stops here too. The group has waited at least since the last intact record.
                Err(_) => {
                    break at
                        .prev()
                        .and_then(|last| self.received_ns(last))
                        .map(|received_ns| Shown { received_ns, tables });
                }
            };
            if record.kind.is_for_consumers() {
                // A record that the topic fails on holds up the group like any other.
                let is_shown = |topic: &Arc<Compiled>| {
                    shows(&self.replica, topic, &record, &mut schemas).unwrap_or(true)
                };
                if topic.as_ref().map_or(true, is_shown) {
                    break Some(Shown { received_ns: record.time_ns, tables });
                }
            }
            internal += usize::from(!record.kind.is_for_consumers());
            is_late = (record.kind.is_for_consumers() || internal > INTERNAL_RECORDS_MIN)
                && clock.now_ns() >= deadline_ns;
            at = wal.padding_at(record.version).map_or(record.version.next(), |padding| padding.end);
        };
        tracker.hidden.lock().add(generation, key.0, first..at, shown);
        Unread { next: at, oldest_ns: shown.filter(|_| at < range.end).map(|shown| shown.received_ns) }
    }

    /// When the record at `version` was received, if it can be read. Blocks.
    pub(crate) fn received_ns(&self, version: Version) -> Option<i64> {
        Some(self.replica.group.log().reader(version).next_identity().ok()??.time_ns)
    }
}

/// Whether a reader without exclusions gets a message for a Data, Meta or Delete record.
pub(super) fn shows(
    replica: &Replica,
    topic: &Compiled,
    record: &Record,
    block_schemas: &mut BlockSchemas,
) -> Result<bool> {
    let mut evaluator = Evaluator {
        topic,
        state: &replica.state,
        exclude_replicated: false,
        excluded_mark: 0,
        by_write: false,
        block_schemas,
        counters: &ReadCounters::default(),
    };
    let mut builder = BatchBuilder::default();
    builder.add(ReadOptions::default(), record.version, evaluator.evaluate(record)?);
    Ok(!builder.is_empty())
}
