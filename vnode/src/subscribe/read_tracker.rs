//! Tracks what readers learn that the WAL does not store: ranges that a topic hides, gaps caused by retention, and
//! corruption. It is kept in memory and starts empty when the vnode opens.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use model::{Error, TopicId, Version, VgroupId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::hidden::HiddenRanges;
use super::numbered::RowIndex;
use super::recent_drops::RecentDrops;
use super::result_cache::ResultCache;
use crate::state::GroupKey;

/// The counter of versions that retention deleted before a group read them. It sums the gaps that readers encountered,
/// over all vnodes and groups of the process, and is recorded through the `metrics` facade.
pub const SKIPPED_VERSIONS: &str = "tidemark_subscribe_skipped_versions_total";
/// The counter of gaps that readers encountered.
pub const GAPS: &str = "tidemark_subscribe_gaps_total";

/// A group's lag and losses, as SHOW SUBSCRIPTIONS reports them. `docs/internals/positions.md` defines both.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Behind {
    /// Versions that may have messages for the group. `None` if its resume position is unknown.
    pub lag: Option<u64>,
    /// Versions that retention deleted before the group read them, or that a truncation removed afterwards, plus the
    /// unread rows of dropped tables. Counted since the vnode was opened.
    pub skipped: u64,
}

/// Number of versions in a range, padding included.
pub(super) const fn span(range: Range<Version>) -> u64 {
    range.end.0.saturating_sub(range.start.0)
}

/// The read progress of one group on one topic.
#[derive(Clone, Copy, Debug, Default)]
struct GroupProgress {
    /// The end of the last delivered batch. The topic hides all records from here to `read_to`, which is how far
    /// readers have scanned since.
    delivered: Version,
    read_to: Version,
    /// The end of the last gap. Losses below it are already counted.
    gap_to: Version,
    /// A half-open range in which the backlog check found only hidden records.
    probed: (Version, Version),
    skipped: u64,
}

impl GroupProgress {
    /// The topic may now show records that it did not show before.
    fn forget_hidden(&mut self) {
        self.read_to = self.delivered;
        self.probed = Default::default();
    }

    /// The first version at which a group at `position` may have a message.
    fn unread_from(&self, position: Version) -> Version {
        let is_hidden = self.delivered <= position && position < self.read_to;
        if is_hidden { self.read_to } else { position }
    }
}

/// The read progress of all groups on one vnode, and any corruption that their readers found.
#[derive(Debug)]
pub(crate) struct ReadTracker {
    vgroup: VgroupId,
    groups: Mutex<BTreeMap<GroupKey, GroupProgress>>,
    /// The version that could not be read, and why.
    damage: Mutex<Option<(Version, Error)>>,
    /// The version at which damage or an I/O error has last stopped a reader.
    pub(crate) stopped_at: Mutex<Option<Version>>,
    /// The file name of the last segment in which a read has failed with an I/O error.
    pub(crate) suspect: Mutex<Option<String>>,
    /// The last term in which this replica was known to lead.
    term: AtomicU64,
    /// What searches for unread records have passed.
    pub(super) hidden: Mutex<HiddenRanges>,
    /// Evaluation results that readers share.
    pub(super) results: Arc<ResultCache>,
    /// Where recently read row numbers are.
    pub(super) rows: RowIndex,
    /// The last drops of tables.
    pub(crate) drops: Mutex<RecentDrops>,
}

impl ReadTracker {
    pub(crate) fn new(vgroup: VgroupId) -> Self {
        Self {
            vgroup,
            groups: Mutex::default(),
            damage: Mutex::default(),
            stopped_at: Mutex::default(),
            suspect: Mutex::default(),
            term: AtomicU64::new(0),
            hidden: Mutex::default(),
            results: Arc::default(),
            rows: RowIndex::default(),
            drops: Mutex::default(),
        }
    }

    pub(super) const fn vgroup(&self) -> VgroupId {
        self.vgroup
    }

    #[cfg(test)]
    pub(crate) fn counts(&self) -> super::result_cache::Counts {
        self.results.counts()
    }

    /// Records nothing for a reader without a group.
    fn update<T: Default>(&self, key: &GroupKey, update: impl FnOnce(&mut GroupProgress) -> T) -> T {
        if key.1.is_empty() {
            return T::default();
        }
        let mut groups = self.groups.lock();
        match groups.get_mut(key) {
            Some(progress) => update(progress),
            None => update(groups.entry(key.clone()).or_default()),
        }
    }

    fn progress(&self, key: &GroupKey) -> GroupProgress {
        self.groups.lock().get(key).copied().unwrap_or_default()
    }

    /// Call before using the tracker as leader. A topic may have been reloaded under another leader.
    pub(crate) fn enter_term(&self, term: u64) {
        if self.term.swap(term, Ordering::AcqRel) != term {
            self.groups.lock().values_mut().for_each(GroupProgress::forget_hidden);
            self.hidden.lock().clear();
        }
    }

    /// Where the backlog check of a group at `position` continues.
    pub(super) fn probed_to(&self, key: &GroupKey, position: Version) -> Version {
        let (from, to) = self.progress(key).probed;
        if (from..to).contains(&position) { to } else { position }
    }

    /// Records that the backlog check found only hidden records in `range`.
    pub(super) fn probed(&self, key: &GroupKey, range: Range<Version>) {
        self.update(key, |progress| progress.probed = (range.start, range.end));
    }

    /// Records the delivery of a batch that ends at `next`.
    pub(super) fn delivered(&self, key: &GroupKey, next: Version) {
        self.update(key, |progress| (progress.delivered, progress.read_to) = (next, next));
    }

    /// The version up to which the group's readers have delivered every message, if one has read.
    pub(super) fn delivered_to(&self, key: &GroupKey) -> Option<Version> {
        Some(self.progress(key).read_to).filter(|to| *to > Version::ZERO)
    }

    /// Counts unread rows of dropped tables. They are no gap.
    pub(crate) fn add_skipped(&self, key: &GroupKey, rows: u64) {
        self.update(key, |progress| progress.skipped = progress.skipped.saturating_add(rows));
    }

    /// Records that a reader found only hidden records in `from..to`.
    pub(super) fn record_hidden(&self, key: &GroupKey, from: Version, to: Version) {
        self.update(key, |progress| {
            if progress.read_to != from {
                progress.delivered = from;
            }
            progress.read_to = to;
        });
    }

    /// The first version at which a group at `position` may have a message.
    pub(crate) fn unread_from(&self, key: &GroupKey, position: Version) -> Version {
        self.progress(key).unread_from(position)
    }

    /// Records that a group lost `from..to` to retention or a truncation. Returns whether any of it is new, because a
    /// new owner or a retry encounters the same gap.
    pub(super) fn gap(
        &self,
        key: &GroupKey,
        from: Version,
        to: Version,
        count: impl Fn(Range<Version>) -> u64,
    ) -> bool {
        let lost = self.update(key, |progress| {
            let lost = count(from.max(progress.gap_to)..to);
            progress.skipped += lost;
            progress.gap_to = progress.gap_to.max(to);
            lost
        });
        if lost > 0 {
            metrics::counter!(SKIPPED_VERSIONS).increment(lost);
            metrics::counter!(GAPS).increment(1);
        }
        lost > 0
    }

    /// The lag of a group that resumes at `position`. The WAL begins at `first`, and has no records for consumers from
    /// `shown_end` on. `count` gives the number of records in a range, without padding.
    pub(crate) fn behind(
        &self,
        key: &GroupKey,
        position: Option<Version>,
        first: Version,
        shown_end: Version,
        count: impl Fn(Range<Version>) -> u64,
    ) -> Behind {
        let progress = self.progress(key);
        let Some(position) = position else { return Behind { lag: None, skipped: progress.skipped } };
        let unread = progress.unread_from(position);
        let next = self.hidden.lock().skip(key.0, unread.max(first)).next;
        let lag = count(next..shown_end);
        // Deleted records that no reader has reported yet.
        let deleted = count(unread.max(progress.read_to).max(progress.gap_to)..first);
        Behind { lag: Some(lag), skipped: progress.skipped.saturating_add(deleted) }
    }

    /// Like [`behind`](Self::behind), for a topic whose table is not on this vnode.
    pub(crate) fn behind_without_table(&self, key: &GroupKey, position: Option<Version>) -> Behind {
        Behind { lag: position.map(|_| 0), skipped: self.progress(key).skipped }
    }

    /// A group was dropped.
    pub(crate) fn forget_group(&self, topic: TopicId, group: &str) {
        self.groups.lock().remove(&(topic, group.to_owned()));
    }

    /// Call after a topic change. `applied` is false if the change had been applied before.
    pub(crate) fn topic_changed(&self, topic: TopicId, is_drop: bool, applied: bool) {
        if is_drop {
            self.forget_topic(topic);
        } else if applied {
            self.reloaded(topic);
        }
    }

    /// A topic was dropped.
    fn forget_topic(&self, topic: TopicId) {
        self.groups.lock().retain(|key, _| key.0 != topic);
        self.hidden.lock().forget(topic);
    }

    /// The new definition may show records that the old one hid.
    fn reloaded(&self, topic: TopicId) {
        self.hidden.lock().forget(topic);
        let mut groups = self.groups.lock();
        groups
            .iter_mut()
            .filter(|(key, _)| key.0 == topic)
            .for_each(|(_, progress)| progress.forget_hidden());
    }

    /// Records that `version` cannot be read. Logs it once, however many readers encounter it.
    pub(super) fn damaged(&self, version: Version, first: Version, error: &Error) {
        let mut damage = self.damage.lock();
        if damage.as_ref().is_none_or(|(at, _)| *at < first) {
            tracing::error!(vgroup = %self.vgroup, %version, %error, "WAL is damaged, consumers cannot read past this version");
            *damage = Some((version, error.clone()));
        }
    }

    /// The known corruption in a WAL that begins at `first`. Retention deletes damaged segments like any other.
    pub(crate) fn damage(&self, first: Version) -> Option<Error> {
        self.damage.lock().as_ref().filter(|(at, _)| *at >= first).map(|(_, error)| error.clone())
    }
}

#[cfg(test)]
mod tests {
    use model::Code;

    use super::*;

    const T: TopicId = TopicId(1);
    const FIRST: Version = Version(0);

    fn key() -> GroupKey {
        (T, "g".into())
    }

    fn lag(tracker: &ReadTracker, position: u64, shown_end: u64) -> Option<u64> {
        tracker.behind(&key(), Some(Version(position)), FIRST, Version(shown_end), span).lag
    }

    #[test]
    fn hidden_records_do_not_count_as_lag() {
        let tracker = ReadTracker::new(VgroupId(2));
        assert_eq!(lag(&tracker, 10, 50), Some(40), "nothing has been read");
        tracker.delivered(&key(), Version(20));
        assert_eq!(lag(&tracker, 10, 50), Some(40), "the delivered batch is not consumed yet");
        tracker.record_hidden(&key(), Version(20), Version(30));
        tracker.record_hidden(&key(), Version(30), Version(50));
        assert_eq!(lag(&tracker, 20, 50), Some(0), "only hidden records follow the batch");
        assert_eq!(lag(&tracker, 19, 50), Some(31), "a seek back repeats the last message");
        assert_eq!(lag(&tracker, 20, 53), Some(3), "not scanned yet");
        tracker.record_hidden(&key(), Version(5), Version(8));
        assert_eq!((lag(&tracker, 5, 50), lag(&tracker, 20, 50)), (Some(42), Some(30)), "after a seek");
        tracker.reloaded(T);
        assert_eq!(lag(&tracker, 5, 50), Some(45), "the new definition may show it");
        assert_eq!(lag(&tracker, 90, 50), Some(0), "only internal records follow");
        tracker.forget_group(T, "g");
        assert_eq!(tracker.behind(&key(), None, FIRST, Version(50), span), Behind::default());
    }

    #[test]
    fn a_gap_is_counted_once_across_readers() {
        let tracker = ReadTracker::new(VgroupId(2));
        let skipped =
            |first: u64| tracker.behind(&key(), Some(Version(10)), Version(first), Version(90), span).skipped;
        assert_eq!(skipped(40), 30, "before any reader reports it");
        assert!(tracker.gap(&key(), Version(10), Version(40), span));
        assert_eq!(skipped(40), 30);
        assert!(!tracker.gap(&key(), Version(10), Version(40), span), "taken over without a commit");
        assert!(tracker.gap(&key(), Version(10), Version(45), span), "retention has deleted more");
        assert_eq!(skipped(45), 35);
        tracker.forget_topic(T);
        assert_eq!(tracker.behind(&key(), None, FIRST, Version(0), span).skipped, 0);
    }

    #[test]
    fn deleted_hidden_records_are_not_a_gap() {
        let tracker = ReadTracker::new(VgroupId(2));
        tracker.delivered(&key(), Version(20));
        tracker.record_hidden(&key(), Version(20), Version(60));
        assert_eq!(tracker.unread_from(&key(), Version(20)), Version(60));
        let behind = tracker.behind(&key(), Some(Version(20)), Version(50), Version(60), span);
        assert_eq!(behind, Behind { lag: Some(0), skipped: 0 });
    }

    #[test]
    fn damage_is_cleared_when_its_segment_is_deleted() {
        let tracker = ReadTracker::new(VgroupId(2));
        tracker.damaged(Version(7), FIRST, &Error::with(Code::Damaged, "first"));
        tracker.damaged(Version(9), FIRST, &Error::with(Code::Damaged, "second"));
        let reported = |first: u64| tracker.damage(Version(first)).map(|error| error.to_string());
        assert!(reported(7).is_some_and(|error| error.contains("first")), "{:?}", reported(7));
        assert_eq!(reported(8), None);
        tracker.damaged(Version(9), Version(8), &Error::with(Code::Damaged, "second"));
        assert!(reported(8).is_some_and(|error| error.contains("second")));
    }
}
