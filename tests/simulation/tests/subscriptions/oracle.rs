//! What must hold at every moment. `calm` checks the rest once the faults have ended.
//!
//! - A fencing token has one owner.
//! - A reader sends exactly the rows that the topic's definition shows of the records that it passes.
//! - An application gets each row with the version of its record, and no message that overlaps an earlier one.
//! - A committed offset never moves back, and covers no record that the group has yet to process.
//! - No reader passes a row that its group is owed, or starts after it, unless it reports a gap. `starts` says which
//!   rows those are. A group with `earliest` is also owed every row that is still in the WAL.
//! - A gap has only deleted versions, and among them a matching row that the group had not committed.
//! - A seek to the end of an earlier message fails exactly if a later message was deleted.
//! - The mnode removes no consumer whose heartbeats and polls arrived in time.
//! - After a power loss, no version or row number is used again, and exactly the readers that had read lost versions
//!   are told, as long as the WAL has the padding.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use mnode::ConsumerRow;
use model::{Error, VgroupId};
use proto::v1;
use tokio::time::Instant;

use crate::schema::{EARLY, Filter, Member, Partition};
use crate::starts::Starts;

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
    StartsTooLate { member: Member, partition: Partition, version: u64 },
    UnreportedGap { member: Member, partition: Partition, version: u64 },
    FalseGap { member: Member, partition: Partition, gap: Range<u64> },
    WrongSeek { topic: &'static str, vgroup: VgroupId, deleted: Range<u64>, is_accepted: bool },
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
    /// How often the start of a WAL has moved.
    pub deletions: usize,
    pub gaps: usize,
    /// Those to a deleted version.
    pub seeks: usize,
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
    pub gap: Option<Range<u64>>,
    pub log_first: u64,
}

/// The WAL of one vgroup.
#[derive(Default)]
struct Log {
    /// Rows by version.
    records: BTreeMap<u64, Vec<i64>>,
    /// Retention has deleted the versions below it.
    first: u64,
    /// Records that went with a power loss. A prefetched message may still carry their rows.
    lost_records: BTreeMap<u64, Vec<i64>>,
    /// The versions that each power loss took.
    truncations: Vec<Range<u64>>,
    /// Every version and row number that was ever used is lower.
    next_version: u64,
    next_row: u64,
}

#[derive(Debug)]
struct Definition {
    filter: Filter,
    /// The first row that was written after a later definition was in force on every vnode.
    replaced_at: Option<i64>,
}

#[derive(Default)]
struct Progress {
    /// Whether it had an offset in a vgroup that is gone.
    has_had_offset: bool,
    /// With `earliest`, the version at which its stored start lies.
    owed_from: u64,
    committed: Option<u64>,
    /// The records that an application has processed, or has found in a gap.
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
    pub starts: Starts,
    /// By consumer id.
    members: BTreeMap<u64, Member>,
    /// The ends of the messages of each topic, which a sink may have stored.
    stored_offsets: BTreeMap<(&'static str, VgroupId), BTreeSet<u64>>,
    /// Where each WAL began when a topic was created, or after a deletion that raced its reload. Nobody knows whether the
    /// records before that had a message.
    unknown_before: BTreeMap<(&'static str, VgroupId), u64>,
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

    /// What explains a violation, besides the history.
    pub fn summary(&self) -> String {
        let firsts = Vec::from_iter(self.logs.iter().map(|(vgroup, log)| (vgroup.0, log.first)));
        format!("{:?}\ndefinitions: {:?}\nfirst retained versions: {firsts:?}", self.starts, self.definitions)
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

    /// The WAL of `vgroup` begins at `first`. Returns whether that is news.
    pub fn note_log_first(&mut self, vgroup: VgroupId, first: u64) -> bool {
        let log = self.logs.entry(vgroup).or_default();
        let has_moved = first > log.first;
        log.first = log.first.max(first);
        self.counts.deletions += usize::from(has_moved);
        has_moved
    }

    /// The WAL and the offsets of a vgroup that no longer exists are deleted.
    pub fn note_vgroups(&mut self, exists: impl Fn(VgroupId) -> bool) {
        for (_, log) in self.logs.iter_mut().filter(|(vgroup, _)| !exists(**vgroup)) {
            log.first = u64::MAX;
        }
        for partition in Vec::from_iter(self.progress.keys().copied().filter(|of| !exists(of.vgroup))) {
            let progress = self.progress.entry(partition).or_default();
            progress.has_had_offset |= progress.committed.take().is_some();
            // With `earliest`, the start is stored at the first poll. Until then nothing keeps the parent of a split.
            if partition.group == EARLY && !progress.has_had_offset {
                progress.owed_from = u64::MAX;
            }
        }
    }

    /// The offsets of an earlier topic with this name mean nothing.
    pub fn note_new_topic(&mut self, topic: &str) {
        self.stored_offsets.retain(|(of, _), _| *of != topic);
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

    /// Whether a record is a message under every definition that may apply to it.
    fn must_match(&self, topic: &str, numbers: &[i64]) -> bool {
        numbers.iter().any(|number| self.filters_since(topic, *number).all(|filter| filter.shows(*number)))
    }

    /// Whether a record is a message under any definition that may apply to it.
    fn may_match(&self, topic: &str, numbers: &[i64]) -> bool {
        numbers.iter().any(|number| self.filters_since(topic, *number).any(|filter| filter.shows(*number)))
    }

    fn records(&self, vgroup: VgroupId, versions: Range<u64>) -> impl Iterator<Item = (u64, &[i64])> {
        let versions = versions.start..versions.end.max(versions.start);
        let records = self.logs.get(&vgroup).map(|log| log.records.range(versions));
        records.into_iter().flatten().map(|(version, numbers)| (*version, numbers.as_slice()))
    }

    fn log_first(&self, vgroup: VgroupId) -> u64 {
        self.logs.get(&vgroup).map_or(0, |log| log.first)
    }

    pub fn is_dropping(&self, partition: Partition) -> bool {
        self.dropping.contains(&(partition.topic, partition.group))
    }

    pub fn begin_drop(&mut self, topic: &'static str, group: &'static str) {
        self.dropping.insert((topic, group));
    }

    /// The group's offsets are gone, so what it processes from now on counts for the new group.
    pub fn note_dropped(&mut self, topic: &'static str, group: &'static str) {
        for (_, progress) in self.progress.iter_mut().filter(|(of, _)| (of.topic, of.group) == (topic, group))
        {
            progress.committed = None;
            progress.processed.clear();
        }
    }

    /// No statement is running, and the offsets have been noted since.
    pub fn end_drops(&mut self) {
        self.dropping.clear();
    }

    /// A subscription arrives at the server, which lists `consumers`. Returns the topics in which the group may now
    /// start afresh.
    pub fn note_request(
        &mut self,
        member: Member,
        request: &v1::SubscribeRequest,
        consumers: &[ConsumerRow],
    ) -> Vec<&'static str> {
        self.members.insert(request.consumer, member);
        if request.parameters.as_ref().is_some_and(|parameters| parameters.enable_auto_commit) {
            self.starts.note_auto_commit(member);
        }
        let listed =
            consumers.iter().filter_map(|row| Some((*self.members.get(&row.id.0)?, row.topic.clone())));
        let staying = BTreeSet::from_iter(listed.filter(|(other, _)| self.is_far_from_timeout(*other)));
        // The server learns of the group's commits from a member that polls, and only in that member's topics.
        let has_polled = self.positions.keys().any(|(of, _)| *of == member);
        let has_committed = self.progress.iter().any(|(partition, progress)| {
            has_polled
                && partition.group == member.group
                && self.starts.is_member(partition.topic, member)
                && progress.committed.is_some()
                && !self.is_dropping(*partition)
        });
        self.starts.note_request(member, &request.topics, has_committed, &staying)
    }

    /// The server treats `member` as the owner of `partition`. Returns the group's first row in the topic, if it starts
    /// now.
    pub fn note_owner(&mut self, member: Member, partition: Partition) -> Option<i64> {
        let is_member = !self.is_dropping(partition) && self.is_far_from_timeout(member);
        (is_member && self.starts.note_owner(member, partition.topic, self.next_number))
            .then_some(self.next_number)
    }

    fn is_far_from_timeout(&self, member: Member) -> bool {
        let Some(heartbeats) = self.heartbeats.get(&member) else { return false };
        let is_recent = |heartbeat: Option<&Heartbeat>, timeout_ms: u32| {
            heartbeat.is_some_and(|it| it.arrived.elapsed() + TICK < Duration::from_millis(timeout_ms.into()))
        };
        is_recent(heartbeats.last(), SESSION_TIMEOUT_MS)
            && is_recent(heartbeats.iter().rfind(|it| it.has_polled), MAX_POLL_INTERVAL_MS)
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

    /// The server sends `read`.
    pub fn note_read(&mut self, member: Member, partition: Partition, read: &Read) {
        self.note_log_first(partition.vgroup, read.log_first);
        self.counts.truncations += usize::from(read.truncation.is_some());
        self.counts.gaps += usize::from(read.gap.is_some());
        if read.begin.is_some() {
            self.stored_offsets.entry((partition.topic, partition.vgroup)).or_default().insert(read.next);
        }
        if let Some(gap) = read.gap.clone().filter(|gap| !self.is_real(partition, gap)) {
            self.report(Violation::FalseGap { member, partition, gap });
        }
        let position = self.positions.insert((member, read.generation), read.next);
        if position.is_none() && !self.is_dropping(partition) {
            let begin = read.begin.unwrap_or(read.next);
            let start = read.gap.as_ref().map_or(begin, |gap| gap.start.min(begin));
            if let Some(version) = self.first_unprocessed(partition, start) {
                self.report(Violation::StartsTooLate { member, partition, version });
            }
        }
        if let Some(violation) =
            position.or(read.begin).and_then(|from| self.check_read(member, partition, from, read))
        {
            self.report(violation);
        }
    }

    fn is_real(&self, partition: Partition, gap: &Range<u64>) -> bool {
        let progress = self.progress.get(&partition).filter(|_| !self.is_dropping(partition));
        let is_committed = |version: u64| {
            progress.is_some_and(|it| Some(version) < it.committed && it.processed.contains(&version))
        };
        let mut records = self.records(partition.vgroup, gap.clone());
        let unknown_before = self.unknown_before.get(&(partition.topic, partition.vgroup));
        gap.end <= self.log_first(partition.vgroup)
            && (unknown_before.is_some_and(|first| gap.start < *first)
                || records.any(|(version, numbers)| {
                    self.may_match(partition.topic, numbers) && !is_committed(version)
                }))
    }

    /// `topic` got its definition just now, and the WAL of `vgroup` begins at `first`.
    pub fn note_created(&mut self, topic: &'static str, vgroup: VgroupId, first: u64) {
        self.unknown_before.insert((topic, vgroup), first);
    }

    /// What is wrong with a read from the version `from`.
    fn check_read(&self, member: Member, partition: Partition, from: u64, read: &Read) -> Option<Violation> {
        let log = &self.logs[&partition.vgroup];
        let lost = log.truncations.iter().find(|lost| lost.start < from && from <= lost.end);
        let expected = lost.map(|lost| lost.start..from);
        let is_padding_deleted = lost.is_some_and(|lost| lost.start < log.first);
        let is_untold = read.truncation.is_none() && is_padding_deleted;
        if read.truncation != expected && !is_untold {
            return Some(Violation::WrongTruncation { member, partition, expected });
        }
        let is_missed =
            |version: u64| version < log.first && read.records.iter().all(|(sent, _)| *sent != version);
        let is_in_gap = |version: u64| read.gap.as_ref().is_some_and(|gap| gap.contains(&version));
        let passed = Vec::from_iter(self.records(partition.vgroup, from..read.next));
        for &(version, numbers) in &passed {
            if is_missed(version) && !is_in_gap(version) && self.must_match(partition.topic, numbers) {
                return Some(Violation::UnreportedGap { member, partition, version });
            }
        }
        let is_shown_by = |filter: Filter| {
            let readable = passed.iter().filter(|(version, _)| !is_missed(*version));
            let counts = readable.map(|(version, numbers)| (*version, filter.apply(numbers).len()));
            counts.filter(|(_, count)| *count > 0).eq(read.records.iter().copied())
        };
        let has_right_rows = self.filters_since(partition.topic, self.next_number).any(is_shown_by);
        (!has_right_rows).then_some(Violation::WrongRows { member, partition, versions: from..read.next })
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

    /// An application has handled the report of a gap.
    pub fn note_gap(&mut self, partition: Partition, gap: Range<u64>) {
        let versions = Vec::from_iter(self.records(partition.vgroup, gap).map(|(version, _)| version));
        self.progress.entry(partition).or_default().processed.extend(versions);
    }

    /// What the vnode holds now.
    pub fn note_committed(&mut self, partition: Partition, committed: Option<u64>) {
        let is_dropping = self.is_dropping(partition);
        // The start of `earliest` is the first retained version. Its reader has the gap before that, but may not have sent it yet.
        let is_first = self.progress.get(&partition).is_none_or(|it| it.committed.is_none());
        if let Some(start) = committed.filter(|_| is_first && partition.group == EARLY) {
            let first = self.log_first(partition.vgroup);
            self.progress.entry(partition).or_default().owed_from = start.min(first);
        }
        let progress = self.progress.entry(partition).or_default();
        let before = std::mem::replace(&mut progress.committed, committed);
        self.counts.commits += usize::from(committed > before);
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

    /// The first record below `end` that the group is owed, and has neither processed nor found in a gap.
    fn first_unprocessed(&self, partition: Partition, end: u64) -> Option<u64> {
        let Partition { topic, group, vgroup } = partition;
        let (progress, first_row) = (self.progress.get(&partition), self.starts.first_row(topic, group));
        let is_unprocessed = |&(version, numbers): &(u64, &[i64])| {
            let is_owed = first_row.is_some_and(|first| numbers[0] >= first)
                || (group == EARLY && version >= self.log_first(vgroup));
            is_owed
                && progress.is_none_or(|it| version >= it.owed_from && !it.processed.contains(&version))
                && self.must_match(topic, numbers)
        };
        self.records(vgroup, 0..end).find(is_unprocessed).map(|(version, _)| version)
    }

    /// Every group has had the time to process every record.
    pub fn check_complete(&mut self) {
        let missing = self
            .progress
            .keys()
            .find_map(|&partition| Some((partition, self.first_unprocessed(partition, u64::MAX)?)));
        if let Some((partition, version)) = missing {
            self.report(Violation::NotDelivered { partition, version });
        }
    }

    /// The ends of the messages that were sent, below `begin`.
    pub fn stored_offsets(&self, topic: &'static str, vgroup: VgroupId, begin: u64) -> Vec<u64> {
        let offsets = self.stored_offsets.get(&(topic, vgroup));
        offsets.into_iter().flatten().copied().filter(|offset| *offset < begin).collect()
    }

    /// A consumer seeks to the start of `deleted`, which ends where the WAL begins.
    pub fn note_seek(
        &mut self,
        topic: &'static str,
        vgroup: VgroupId,
        deleted: Range<u64>,
        is_accepted: bool,
    ) {
        self.counts.seeks += 1;
        let is_right = if is_accepted {
            self.records(vgroup, deleted.clone()).all(|(_, numbers)| !self.must_match(topic, numbers))
        } else {
            self.records(vgroup, deleted.clone()).any(|(_, numbers)| self.may_match(topic, numbers))
        };
        if !is_right {
            self.report(Violation::WrongSeek { topic, vgroup, deleted, is_accepted });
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
    use std::assert_matches;

    use super::*;
    use crate::schema::LATE;

    const MEMBER: Member = Member { number: 1, group: LATE };
    const PARTITION: Partition = Partition { topic: "t", group: LATE, vgroup: VgroupId(2) };

    /// The versions 10, 20, 30 and 40 have the rows 0 to 3, of which the first and the last match. The group is assigned
    /// the topic after the first. A reader then starts at `begin`, and finds the WAL deleted up to `log_first`.
    fn read(begin: u64, log_first: u64, gap: Option<Range<u64>>) -> Option<Violation> {
        let mut oracle = Oracle::default();
        oracle.begin_definition(PARTITION.topic, Filter::Zero);
        oracle.note_heartbeat(MEMBER, true);
        oracle.starts.note_accepted(MEMBER, &[PARTITION.topic.to_owned()]);
        for version in [10, 20, 30, 40] {
            let numbers = oracle.next_numbers(1);
            oracle.note_write(PARTITION.vgroup, version, numbers, version);
            oracle.note_owner(MEMBER, PARTITION);
        }
        let (begin, next) = (Some(begin), log_first.max(begin + 1));
        let read = Read { generation: 1, begin, next, records: Vec::new(), truncation: None, gap, log_first };
        oracle.note_read(MEMBER, PARTITION, &read);
        oracle.violation
    }

    #[test]
    fn a_group_is_owed_the_rows_after_its_first_assignment() {
        assert!(read(15, 0, None).is_none());
        assert_matches!(read(45, 0, None), Some(Violation::StartsTooLate { version: 40, .. }));
    }

    #[test]
    fn exactly_the_deletion_of_a_matching_row_is_a_gap() {
        assert!(read(15, 35, None).is_none());
        assert_matches!(read(15, 35, Some(15..35)), Some(Violation::FalseGap { .. }));
        assert!(read(15, 45, Some(15..45)).is_none());
        assert_matches!(read(15, 45, None), Some(Violation::UnreportedGap { version: 40, .. }));
    }
}
