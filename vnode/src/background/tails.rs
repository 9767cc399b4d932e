//! Finds the last message of each topic and change feed in the WAL segments that retention is about to delete or to hold.
//!
//! A segment is searched from its end in growing windows, so a topic costs about as much as the rows after its last message.
//! Every replica searches, because any of them may lead later.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use model::{Result, Version};
use parking_lot::Mutex;

use crate::blocking::blocking;
use crate::changes::{self, ChangesRequest};
use crate::checkpoint::Checkpoints;
use crate::holds::services;
use crate::record::TopicMeta;
use crate::state::{Feed, LastMessage, Subject, Tail};
use crate::subscribe::{RowSearch, UnreadSearch, find_row};

/// How long a round searches the subjects that have a reader, and then the others.
const READERS_NS: i64 = 1_000_000_000;
const OTHERS_NS: i64 = 100_000_000;
/// How long the timer and TRIM DATABASE .. WAL wait for the others. Only a seek or a new group needs them.
const EXPIRY_WAIT_NS: u64 = 60_000_000_000;
const TRIM_WAIT_NS: u64 = 5_000_000_000;
/// How long both wait for the subjects with a reader. A search that is slower than the writes must not fill the disk.
const READERS_WAIT_NS: u64 = 600_000_000_000;
/// The first window has one version. The next one is twice as long, unless the last had this many bytes.
const WINDOW_BYTES: usize = 4 << 20;
/// How long a round waits for those of the node's other vnodes.
const TURN_WAIT: Duration = Duration::from_secs(2);
const EVERYTHING: Version = Version(u64::MAX);

/// The search of one vnode.
pub(super) struct TailSearch {
    search: UnreadSearch,
    checkpoints: Arc<Checkpoints>,
    unfinished: Mutex<BTreeMap<Subject, Progress>>,
    /// The last drop of tables after which each subject's tails were checked.
    checked: Mutex<BTreeMap<Subject, Version>>,
    /// Locked during a round, and while results are stored.
    waits: tokio::sync::Mutex<Waits>,
}

/// How long deletions have waited for the search.
#[derive(Default)]
struct Waits {
    /// Since when the topics without a reader have been behind.
    others_since_ns: Option<i64>,
    /// Since when the segments before a version have waited for subjects with a reader.
    readers: Option<(i64, Version)>,
    overdue_below: Version,
}

impl Waits {
    /// The version below which segments have waited long enough for subjects with a reader. `due` is set if those are behind.
    fn overdue_below(&mut self, due: Option<Version>, now_ns: i64) -> Version {
        let ended = self.readers.take_if(|(since_ns, _)| since_ns.abs_diff(now_ns) >= READERS_WAIT_NS);
        if let Some((_, below)) = ended {
            self.overdue_below = self.overdue_below.max(below);
        }
        self.readers = due.map(|due| self.readers.unwrap_or((now_ns, due)));
        self.overdue_below
    }
}

/// The search of one segment for one subject.
struct Progress {
    definition_version: u32,
    segment: Range<Version>,
    /// The segment is searched from here on.
    end: Version,
    window: u64,
    /// The version after the last message, if that has no row.
    next: Option<Version>,
}

/// A subject that needs a search.
struct Pending {
    subject: Subject,
    /// Where the search continues.
    from: Version,
    has_reader: bool,
}

impl TailSearch {
    pub(super) fn new(search: UnreadSearch, checkpoints: Arc<Checkpoints>) -> Arc<Self> {
        // The checkpoint may be older than the last deletion.
        let first = search.replica.group.log().first_version();
        search.replica.state.write().prune_tails(first);
        Arc::new(Self {
            search,
            checkpoints,
            unfinished: Mutex::default(),
            checked: Mutex::default(),
            waits: tokio::sync::Mutex::default(),
        })
    }

    /// Searches the segments before `due` for one round. Returns the version below which segments may be deleted.
    pub(super) async fn before_expiry(self: &Arc<Self>, due: Version) -> Version {
        self.round(due, EXPIRY_WAIT_NS).await
    }

    /// The same with as many rounds as it takes.
    pub(super) async fn before_trim(self: &Arc<Self>, due: Version) -> Version {
        loop {
            let searched = self.round(due, TRIM_WAIT_NS).await;
            if searched >= due || self.is_closing() {
                return searched;
            }
        }
    }

    /// Whether a round has something to do while the segments before `held` are held.
    pub(super) fn is_due(&self, held: Version) -> bool {
        self.is_unsaved()
            || (held > self.search.replica.group.log().first_version() && !self.pending(held).is_empty())
    }

    fn is_unsaved(&self) -> bool {
        self.search.replica.state.read().has_unsaved_tails
    }

    /// Stores how far the deletion went. After RELOAD TOPIC and a crash, nothing else tells that it came first.
    pub(super) async fn save(&self) {
        let _round = self.waits.lock().await;
        self.store().await;
    }

    async fn round(self: &Arc<Self>, due: Version, wait_ns: u64) -> Version {
        let replica = &*self.search.replica;
        if !replica.may_have_readers() {
            return EVERYTHING;
        }
        if due <= replica.group.log().first_version() {
            return due;
        }
        let mut waits = self.waits.lock().await;
        if let Err(error) = self.run(due).await {
            tracing::warn!(vgroup = %replica.vgroup, %error, "cannot search the WAL for last messages");
            return EVERYTHING;
        }
        self.store().await;
        let (mut pending, now_ns) = (self.pending(due), replica.clock.now_ns());
        pending.retain(|it| it.from < due);
        let overdue_below =
            waits.overdue_below(pending.iter().any(|it| it.has_reader).then_some(due), now_ns);
        let since_ns = &mut waits.others_since_ns;
        *since_ns = pending.iter().any(|it| !it.has_reader).then_some(since_ns.unwrap_or(now_ns));
        let is_overdue = since_ns.is_some_and(|since_ns| since_ns.abs_diff(now_ns) >= wait_ns);
        let Some(least) = pending.into_iter().find(|it| it.has_reader || !is_overdue) else { return due };
        let needs_room = replica.group.has_failed_to_write() || replica.space.is_disk_short().await;
        if needs_room { due } else { least.from.max(overdue_below).min(due) }
    }

    async fn run(self: &Arc<Self>, due: Version) -> Result<()> {
        let pending = self.pending(due);
        if pending.is_empty() {
            return Ok(());
        }
        let UnreadSearch { replica, tracker, .. } = &self.search;
        let Ok(_turn) = tokio::time::timeout(TURN_WAIT, replica.space.searching.lock()).await else {
            return Ok(());
        };
        replica.state.write().tails.is_complete = true;
        // In this order, because a deletion in between only raises the row.
        let first = replica.group.log().first_version();
        let found = find_row(replica, tracker, RowSearch::First).await;
        let first_row = found.map_or_else(|_| replica.state.read().rows.next(), |found| found.number);
        let (search, began_ns) = (Arc::clone(self), replica.clock.now_ns());
        blocking(move || {
            search.forget_dropped();
            search.unfinished.lock().retain(|_, progress| progress.segment.start >= first);
            for (has_reader, budget_ns) in [(true, READERS_NS), (false, OTHERS_NS)] {
                let deadline_ns = search.search.replica.clock.now_ns().saturating_add(budget_ns);
                for Pending { subject, .. } in pending.iter().filter(|it| it.has_reader == has_reader) {
                    search.search_subject(*subject, first..due, first_row, deadline_ns);
                }
            }
            Ok(())
        })
        .await?;
        // The rest keeps the node's searches to half of one core.
        let spent_ns = replica.clock.now_ns().saturating_sub(began_ns).clamp(0, READERS_NS);
        if spent_ns >= OTHERS_NS {
            tokio::time::sleep(Duration::from_nanos(spent_ns.unsigned_abs())).await;
        }
        Ok(())
    }

    /// After a failure the deletion still goes ahead, because the disk may be full.
    async fn store(&self) {
        let replica = &*self.search.replica;
        if !self.is_unsaved() {
            return;
        }
        replica.state.write().has_unsaved_tails = false;
        if let Err(error) = self.checkpoints.save_tails(replica).await {
            replica.state.write().has_unsaved_tails = true;
            tracing::debug!(vgroup = %replica.vgroup, %error, "cannot store the last messages of WAL segments, will retry");
        }
    }

    /// Searches the oldest segments of `range` first. The WAL begins with it, and with `first_row`. Blocks.
    fn search_subject(&self, subject: Subject, range: Range<Version>, first_row: u64, deadline_ns: i64) {
        let replica = &*self.search.replica;
        while replica.clock.now_ns() < deadline_ns
            && !self.is_closing()
            && replica.group.log().first_version() == range.start
        {
            let (definition_version, from, last_drop) = {
                let state = replica.state.read();
                let Some(definition_version) = state.definition_version(subject) else { return };
                (definition_version, state.tails_end(subject, range.start), state.last_drop)
            };
            let is_checked = self.checked.lock().insert(subject, last_drop) == Some(last_drop);
            let is_checked = is_checked || matches!(subject, Subject::Feed(_));
            let Some(from) = from.filter(|_| is_checked || self.has_its_messages(subject, range.start))
            else {
                replica.state.write().begin_tails(subject, range.start, first_row);
                continue;
            };
            let end = replica.group.segment_ages().into_iter().map(|it| it.next).find(|end| *end > from);
            let Some(end) = end.filter(|_| from < range.end) else { return };
            let (segment, known) = (from..end, self.unfinished.lock().remove(&subject));
            let known =
                known.filter(|it| it.definition_version == definition_version && it.segment == segment);
            let progress =
                known.unwrap_or(Progress { definition_version, segment, end, window: 1, next: None });
            if let Some(progress) = self.step(subject, progress) {
                self.unfinished.lock().insert(subject, progress);
            }
        }
    }

    /// Whether the retained messages that the tails follow are still there. Dropping a table hides its rows from topics.
    /// Blocks.
    fn has_its_messages(&self, subject: Subject, first: Version) -> bool {
        let tails = self.search.replica.state.read().current_tails(subject).to_vec();
        tails.into_iter().filter(|tail| tail.from > first).all(|Tail { row, from, .. }| {
            let found = self.last_message(subject, from.prev().unwrap_or_default()..from, &mut 0);
            found.is_ok_and(|found| found.next == Some(from) && found.next_row.is_none_or(|next| next == row))
        })
    }

    /// Searches one window. `None` if that has settled the segment. Blocks.
    fn step(&self, subject: Subject, progress: Progress) -> Option<Progress> {
        let Progress { definition_version, segment, end, window, next } = progress;
        let replica = &*self.search.replica;
        let (start, mut bytes) = (Version(end.0.saturating_sub(window)).max(segment.start), 0);
        let found = match self.last_message(subject, start..end, &mut bytes) {
            Ok(found) => LastMessage { next: next.or(found.next), ..found },
            // What cannot be read or evaluated may hold a message. Its readers report the error.
            Err(_) => {
                LastMessage { next: next.or(Some(end)), next_row: Some(replica.state.read().rows.next()) }
            }
        };
        let is_found = if self.has_rows(subject) { found.next_row.is_some() } else { found.next.is_some() };
        if !is_found && start > segment.start {
            let window = if bytes < WINDOW_BYTES { window.saturating_mul(2) } else { window };
            return Some(Progress { definition_version, segment, end: start, window, next: found.next });
        }
        // The tags of a deleted record may be forgotten, which would hide its rows.
        let mut state = replica.state.write();
        if replica.group.log().first_version() <= segment.start
            && state.definition_version(subject) == Some(definition_version)
        {
            state.add_tail(subject, definition_version, segment, found);
        }
        None
    }

    /// Adds what it has read to `bytes`. Blocks.
    fn last_message(
        &self,
        subject: Subject,
        range: Range<Version>,
        bytes: &mut usize,
    ) -> Result<LastMessage> {
        let replica = &*self.search.replica;
        match subject {
            Subject::Topic(topic) => {
                let topic = replica.state.read().topics.get(topic).cloned();
                topic.map_or(Ok(LastMessage::default()), |topic| {
                    self.search.last_message(&topic, range, bytes)
                })
            }
            Subject::Feed(Feed { relation, child }) => {
                let request = ChangesRequest { relation, child, from: range.start, gap_ticks: i64::MAX };
                Ok(LastMessage { next: changes::last(replica, &request, range.end, bytes)?, next_row: None })
            }
        }
    }

    /// Whether a reader by row number can get messages of the subject.
    fn has_rows(&self, subject: Subject) -> bool {
        let Subject::Topic(topic) = subject else { return false };
        self.search.replica.state.read().topics.get(topic).is_some_and(|topic| topic.meta != TopicMeta::Only)
    }

    /// The subjects that are not searched up to `due`, or not checked since the last drop. The least searched is first.
    ///
    /// A topic that awaits its reload is not searched, so its groups hold everything, and a deletion is a gap.
    fn pending(&self, due: Version) -> Vec<Pending> {
        let UnreadSearch { replica, topics, .. } = &self.search;
        let mut read = BTreeSet::from_iter(services(replica).into_iter().map(|service| service.subject));
        let (first, checked) = (replica.group.log().first_version(), self.checked.lock());
        let state = replica.state.read();
        let mut subjects = read.clone();
        for topic in state.topics.iter() {
            let subject = Subject::Topic(topic.id);
            if state.groups.of_topic(topic.id).next().is_some() {
                read.insert(subject);
            }
            if !read.contains(&subject) && model::alert::is_internal_topic(&topic.name) {
                continue;
            }
            match topics.awaits_reload(topic, &state) {
                true => subjects.remove(&subject),
                false => subjects.insert(subject),
            };
        }
        let mut pending = Vec::from_iter(subjects.into_iter().filter_map(|subject| {
            let from = state.tails_end(subject, first).unwrap_or(first);
            let is_pending = from < due || checked.get(&subject) != Some(&state.last_drop);
            is_pending.then(|| Pending { subject, from, has_reader: read.contains(&subject) })
        }));
        pending.sort_by_key(|it| it.from);
        pending
    }

    fn forget_dropped(&self) {
        let mut checked = self.checked.lock();
        let state = self.search.replica.state.read();
        checked.retain(|subject, _| !state.current_tails(*subject).is_empty());
    }

    fn is_closing(&self) -> bool {
        *self.search.replica.closing.borrow()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_that_stays_behind_delays_each_segment_for_a_limited_time() {
        let (mut waits, wait_ns) = (Waits::default(), READERS_WAIT_NS.cast_signed());
        assert_eq!(waits.overdue_below(Some(Version(10)), 0), Version::ZERO);
        assert_eq!(waits.overdue_below(Some(Version(20)), wait_ns - 1), Version::ZERO);
        assert_eq!(waits.overdue_below(Some(Version(30)), wait_ns), Version(10));
        assert_eq!(waits.overdue_below(Some(Version(40)), 2 * wait_ns), Version(30));
        assert_eq!(waits.overdue_below(None, 2 * wait_ns + 1), Version(30));
        assert_eq!(waits.overdue_below(Some(Version(50)), 9 * wait_ns), Version(30), "a new wait begins");
    }
}
