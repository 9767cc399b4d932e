//! What must hold at every moment. `calm` checks the rest once the faults have ended.
//!
//! - A fencing token has one owner.
//! - A reader sends exactly the rows that the topic's definition shows of the records that it passes.
//! - An application gets each row with the version of its record, and no message that overlaps an earlier one.
//! - A committed offset never moves back, and covers no record that the group has yet to process.
//! - The mnode removes no consumer whose heartbeats and polls arrived in time.
//! - After a power loss, no version or row number is used again, and exactly the readers that had read lost versions
//!   are told.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use model::{Error, VgroupId};
use tokio::time::Instant;

use crate::schema::{Filter, LATE, Member, Partition};

pub const SESSION_TIMEOUT_MS: u32 = 6_000;
pub const MAX_POLL_INTERVAL_MS: u32 = 10_000;
/// The time between two checks of the mnode.
pub const TICK: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
#[expect(dead_code, reason = "the fields are for the failure message")]
pub enum Violation {
    TwoOwners { partition: Partition, epoch: u64 },
    WrongRows { member: Member, partition: Partition, versions: Range<u64> },
    OutOfOrder { member: Member, partition: Partition, versions: Range<u64> },
    CommitMovedBack { partition: Partition, from: Option<u64>, to: Option<u64> },
    CommitCoversUnprocessed { partition: Partition, version: u64 },
    RemovedEarly(Member),
    VersionReused { vgroup: VgroupId, version: u64 },
    RowNumberReused { vgroup: VgroupId, version: u64 },
    WrongTruncation { member: Member, partition: Partition, expected: Option<Range<u64>> },
    NotDelivered { partition: Partition, version: u64 },
    NotAtRest(Error),
    MovedWithoutNeed,
    Failed(Error),
    Hangs,
    Panicked,
}

/// What a run has exercised.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub messages: usize,
    pub commits: usize,
    pub removals: usize,
    pub truncations: usize,
}

/// A message, or the notice that a reader has caught up.
#[derive(Debug)]
pub struct Read {
    /// The consumer's number for the reader.
    pub generation: u64,
    /// Only a message has one.
    pub begin: Option<u64>,
    pub next: u64,
    /// The version of each record that has rows, and their count.
    pub records: Vec<(u64, usize)>,
    pub truncation: Option<Range<u64>>,
}

/// The WAL of one vgroup.
#[derive(Default)]
struct Log {
    /// Rows by version.
    records: BTreeMap<u64, Vec<i64>>,
    /// Records that went with a power loss or with the vgroup. A prefetched message may still carry their rows.
    lost_records: BTreeMap<u64, Vec<i64>>,
    /// The versions that each power loss took.
    truncations: Vec<Range<u64>>,
    /// Every version and row number that was ever used is lower.
    next_version: u64,
    next_row: u64,
}

struct Definition {
    filter: Filter,
    /// The first row that was written after a later definition was in force on every vnode.
    replaced_at: Option<i64>,
}

#[derive(Default)]
struct Progress {
    /// Where `latest` was resolved.
    start: Option<u64>,
    /// The end of the written records when `latest` was last about to be resolved. Whatever the group has processed below
    /// it, it got under a start that it has forgotten.
    fresh_from: u64,
    committed: Option<u64>,
    processed: BTreeSet<u64>,
}

struct Heartbeat {
    arrived: Instant,
    has_polled: bool,
}

#[derive(Default)]
pub struct Oracle {
    next_number: i64,
    logs: BTreeMap<VgroupId, Log>,
    definitions: BTreeMap<&'static str, Vec<Definition>>,
    progress: BTreeMap<Partition, Progress>,
    /// The topics and groups whose offsets and members a statement may remove.
    dropping: BTreeSet<(&'static str, &'static str)>,
    /// By partition and epoch.
    owners: BTreeMap<(Partition, u64), Member>,
    /// The position of each reader on the server, by generation.
    positions: BTreeMap<(Member, u64), u64>,
    /// The end of the last message that an application got, by partition and epoch.
    message_ends: BTreeMap<(Member, Partition, u64), u64>,
    heartbeats: BTreeMap<Member, Vec<Heartbeat>>,
    leaving: BTreeSet<Member>,
    pub counts: Counts,
    pub violation: Option<Violation>,
}

impl Oracle {
    /// Keeps the first violation.
    pub fn report(&mut self, violation: Violation) {
        self.violation.get_or_insert(violation);
    }

    pub fn next_numbers(&mut self, count: i64) -> Vec<i64> {
        self.next_number += count;
        (self.next_number - count..self.next_number).collect()
    }

    /// `next_row` is the row number that the vnode assigns after this write.
    pub fn note_write(&mut self, vgroup: VgroupId, version: u64, numbers: Vec<i64>, next_row: u64) {
        let log = self.logs.entry(vgroup).or_default();
        let reuses_version = version < log.next_version;
        let reuses_row = next_row < log.next_row + numbers.len() as u64;
        (log.next_version, log.next_row) = (version + 1, next_row);
        log.records.insert(version, numbers);
        if reuses_version {
            self.report(Violation::VersionReused { vgroup, version });
        } else if reuses_row {
            self.report(Violation::RowNumberReused { vgroup, version });
        }
    }

    /// A power loss took the versions `lost`, with the rows and commits among them.
    pub fn note_loss(&mut self, vgroup: VgroupId, lost: Range<u64>) {
        let log = self.logs.entry(vgroup).or_default();
        log.lost_records.append(&mut log.records.split_off(&lost.start));
        log.next_version = log.next_version.max(lost.end);
        log.truncations.push(lost);
        for (_, progress) in self.progress.iter_mut().filter(|(partition, _)| partition.vgroup == vgroup) {
            progress.committed = None;
        }
    }

    /// No group is owed the records of a vgroup that no longer exists.
    pub fn note_vgroups(&mut self, exists: impl Fn(VgroupId) -> bool) {
        for (_, log) in self.logs.iter_mut().filter(|(vgroup, _)| !exists(**vgroup)) {
            log.lost_records.append(&mut log.records);
        }
    }

    /// From now on, readers may use this definition or an earlier one.
    pub fn begin_definition(&mut self, topic: &'static str, filter: Filter) {
        self.definitions.entry(topic).or_default().push(Definition { filter, replaced_at: None });
    }

    /// Every vnode has the last definition.
    pub fn confirm_definition(&mut self, topic: &str) {
        for earlier in self.definitions.get_mut(topic).unwrap().iter_mut().rev().skip(1) {
            earlier.replaced_at.get_or_insert(self.next_number);
        }
    }

    /// The filters that may have been in force since the row `number` was written.
    fn filters_since(&self, topic: &str, number: i64) -> impl Iterator<Item = Filter> {
        let is_relevant = move |of: &&Definition| of.replaced_at.is_none_or(|first| number < first);
        self.definitions[topic].iter().filter(is_relevant).map(|definition| definition.filter)
    }

    pub fn begin_drop(&mut self, topic: &'static str, group: &'static str) {
        self.dropping.insert((topic, group));
    }

    /// No statement is running, and the offsets have been noted since.
    pub fn end_drops(&mut self) {
        self.dropping.clear();
    }

    /// A consumer learns that it owns `tokens`, and nothing else.
    pub fn note_assignment(&mut self, member: Member, tokens: &[(Partition, u64)]) {
        for &(partition, epoch) in tokens {
            if *self.owners.entry((partition, epoch)).or_insert(member) != member {
                self.report(Violation::TwoOwners { partition, epoch });
            }
        }
        self.message_ends
            .retain(|&(of, partition, epoch), _| of != member || tokens.contains(&(partition, epoch)));
    }

    /// A consumer that was removed may get its tokens back, and then starts again at the committed offsets.
    pub fn note_subscribed(&mut self, member: Member) {
        self.note_assignment(member, &[]);
    }

    /// A reader starts at a position that its consumer has named.
    pub fn note_reader(&mut self, member: Member, generation: u64, position: u64) {
        self.positions.insert((member, generation), position);
    }

    /// A reader with `latest` and no position is about to open, and the offsets have just been noted.
    pub fn note_latest_reader(&mut self, partition: Partition) {
        let progress = self.progress.entry(partition).or_default();
        if progress.start.is_none() && progress.committed.is_none() {
            progress.fresh_from = self.logs.get(&partition.vgroup).map_or(0, |log| log.next_version);
        }
    }

    /// The server sends `read`.
    pub fn note_read(&mut self, member: Member, partition: Partition, read: &Read) {
        let position = self.positions.insert((member, read.generation), read.next);
        let Some(from) = position.or(read.begin) else { return };
        self.counts.truncations += usize::from(read.truncation.is_some());
        let empty = Log::default();
        let log = self.logs.get(&partition.vgroup).unwrap_or(&empty);
        let lost = log.truncations.iter().find(|lost| lost.start < from && from <= lost.end);
        let expected = lost.map(|lost| lost.start..from);
        let is_shown_by = |filter: Filter| {
            let passed = log.records.range(from..read.next.max(from));
            let counts = passed.map(|(version, numbers)| (*version, filter.apply(numbers).len()));
            counts.filter(|(_, count)| *count > 0).eq(read.records.iter().copied())
        };
        let has_right_rows = self.filters_since(partition.topic, self.next_number).any(is_shown_by);
        if read.truncation != expected {
            self.report(Violation::WrongTruncation { member, partition, expected });
        } else if !has_right_rows {
            self.report(Violation::WrongRows { member, partition, versions: from..read.next });
        }
    }

    /// A poll returns a message. `rows` has the version and the number of each row.
    pub fn note_message(
        &mut self,
        member: Member,
        (partition, epoch): (Partition, u64),
        versions: Range<u64>,
        rows: &[(u64, i64)],
    ) {
        self.counts.messages += 1;
        let end = self.message_ends.insert((member, partition, epoch), versions.end);
        let log = &*self.logs.entry(partition.vgroup).or_default();
        let is_of_record = |rows: &[(u64, i64)]| {
            let (version, numbers) = (rows[0].0, Vec::from_iter(rows.iter().map(|(_, number)| *number)));
            let record = log.records.get(&version).or_else(|| log.lost_records.get(&version));
            versions.contains(&version)
                && record.is_some_and(|record| Filter::CHOICES.iter().any(|by| by.apply(record) == numbers))
        };
        let has_right_rows = rows.chunk_by(|a, b| a.0 == b.0).all(is_of_record);
        if versions.is_empty() || end.is_some_and(|end| versions.start < end) {
            self.report(Violation::OutOfOrder { member, partition, versions });
        } else if !has_right_rows {
            self.report(Violation::WrongRows { member, partition, versions });
        }
    }

    pub fn note_processed(&mut self, partition: Partition, rows: &[(u64, i64)]) {
        self.progress
            .entry(partition)
            .or_default()
            .processed
            .extend(rows.iter().map(|(version, _)| *version));
    }

    /// What the vnode holds now.
    pub fn note_offsets(&mut self, partition: Partition, start: Option<u64>, committed: Option<u64>) {
        let is_dropping = self.dropping.contains(&(partition.topic, partition.group));
        let progress = self.progress.entry(partition).or_default();
        let before = std::mem::replace(&mut progress.committed, committed);
        self.counts.commits += usize::from(committed > before);
        let has_processed = progress.processed.last().is_some_and(|last| *last >= progress.fresh_from);
        // The first commit clears the start.
        if committed.is_none() {
            progress.start = start;
        } else if before.is_none() && progress.start.is_none() && !has_processed {
            // The server has committed the start before its reader sent anything.
            progress.start = committed;
        }
        if is_dropping {
            if committed < before {
                progress.processed.clear();
            }
        } else if committed < before {
            self.report(Violation::CommitMovedBack { partition, from: before, to: committed });
        } else if let Some(version) = committed.and_then(|offset| self.first_unprocessed(partition, offset)) {
            self.report(Violation::CommitCoversUnprocessed { partition, version });
        }
    }

    /// The first record below `end` that the group must get under every definition, and has not processed.
    fn first_unprocessed(&self, partition: Partition, end: u64) -> Option<u64> {
        let progress = self.progress.get(&partition)?;
        let from = progress.start.filter(|_| partition.group == LATE).unwrap_or(0);
        let is_owed =
            |number: &i64| self.filters_since(partition.topic, *number).all(|filter| filter.shows(*number));
        let records = self.logs.get(&partition.vgroup)?.records.range(from..end.max(from));
        let mut unprocessed = records.filter(|&(version, _)| !progress.processed.contains(version));
        unprocessed.find(|(_, numbers)| numbers.iter().any(is_owed)).map(|(version, _)| *version)
    }

    /// Every group has had the time to process every record.
    pub fn check_complete(&mut self) {
        // A group that starts at `latest` may have passed the parent of a split without starting there.
        let started = self.progress.iter().filter(|(partition, progress)| {
            partition.group != LATE || progress.start.is_some() || progress.committed.is_some()
        });
        let missing = started
            .map(|(partition, _)| *partition)
            .find_map(|partition| Some((partition, self.first_unprocessed(partition, u64::MAX)?)));
        if let Some((partition, version)) = missing {
            self.report(Violation::NotDelivered { partition, version });
        }
    }

    /// A heartbeat arrives at the server. An accepted subscription counts as one that reports a poll.
    pub fn note_heartbeat(&mut self, member: Member, has_polled: bool) {
        self.heartbeats.entry(member).or_default().push(Heartbeat { arrived: Instant::now(), has_polled });
    }

    pub fn note_leaving(&mut self, member: Member) {
        self.leaving.insert(member);
    }

    /// The mnode removes a consumer now.
    pub fn note_removal(&mut self, member: Member) {
        if self.leaving.contains(&member) || self.dropping.iter().any(|(_, group)| *group == member.group) {
            return;
        }
        self.counts.removals += 1;
        // A heartbeat of this very instant may have arrived after the decision.
        let is_within = |heartbeat: &Heartbeat, timeout_ms: u32| {
            let age = heartbeat.arrived.elapsed();
            !age.is_zero() && age < Duration::from_millis(timeout_ms.into())
        };
        let heartbeats = self.heartbeats.entry(member).or_default();
        let is_alive = heartbeats.iter().any(|heartbeat| is_within(heartbeat, SESSION_TIMEOUT_MS));
        let polls = heartbeats.iter().any(|it| it.has_polled && is_within(it, MAX_POLL_INTERVAL_MS));
        if is_alive && polls {
            self.report(Violation::RemovedEarly(member));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTITION: Partition = Partition { topic: "t", group: LATE, vgroup: VgroupId(2) };

    fn write(oracle: &mut Oracle, version: u64) {
        let numbers = oracle.next_numbers(1);
        oracle.note_write(PARTITION.vgroup, version, numbers, version);
    }

    /// The group starts at 10, processes that record and misses 20. Its next reader finds `start` and no commit.
    fn reopened_with(start: Option<u64>) -> Oracle {
        let mut oracle = Oracle::default();
        oracle.begin_definition(PARTITION.topic, Filter::All);
        write(&mut oracle, 5);
        oracle.note_latest_reader(PARTITION);
        oracle.note_offsets(PARTITION, Some(10), None);
        write(&mut oracle, 10);
        oracle.note_processed(PARTITION, &[(10, 1)]);
        write(&mut oracle, 20);
        oracle.note_offsets(PARTITION, start, None);
        oracle.note_latest_reader(PARTITION);
        oracle
    }

    #[test]
    fn a_group_that_forgot_its_start_is_owed_the_records_from_the_new_one() {
        let mut oracle = reopened_with(None);
        oracle.note_offsets(PARTITION, None, Some(30));
        assert!(oracle.violation.is_none(), "{:?}", oracle.violation);
        write(&mut oracle, 30);
        oracle.note_offsets(PARTITION, None, Some(31));
        assert!(matches!(oracle.violation, Some(Violation::CommitCoversUnprocessed { version: 30, .. })));
    }

    #[test]
    fn a_group_that_kept_its_start_is_owed_the_records_from_there() {
        let mut oracle = reopened_with(Some(10));
        oracle.note_offsets(PARTITION, None, Some(30));
        assert!(matches!(oracle.violation, Some(Violation::CommitCoversUnprocessed { version: 20, .. })));
    }
}
