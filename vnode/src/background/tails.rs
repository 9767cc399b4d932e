//! Finds each topic's last message in the WAL segments that retention is about to delete.
//!
//! A segment is searched from its end in growing windows, so a topic costs about as much as the rows after its last message.
//! Every replica searches, because any of them may lead later. None does unless there is a Kafka port.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use model::{Result, TopicId, Version};
use parking_lot::Mutex;

use crate::blocking::blocking;
use crate::checkpoint::{Checkpoints, topics_with_tails};
use crate::record::TopicDefinition;
use crate::state::VnodeState;
use crate::subscribe::{RowSearch, UnreadSearch, find_row};

/// How long a round searches the topics in which a Kafka group has committed, and then the others.
const COMMITTED_NS: i64 = 1_000_000_000;
const OTHERS_NS: i64 = 100_000_000;
/// How long the timer and TRIM DATABASE .. WAL wait for the others. They may have no Kafka consumer at all.
const EXPIRY_WAIT_NS: u64 = 60_000_000_000;
const TRIM_WAIT_NS: u64 = 5_000_000_000;
/// How long both wait for the topics with a commit. A search that is slower than the writes must not fill the disk.
const COMMITTED_WAIT_NS: u64 = 600_000_000_000;
/// The first window has one version. The next one is twice as long, unless the last had this many bytes.
const WINDOW_BYTES: usize = 4 << 20;
const EVERYTHING: Version = Version(u64::MAX);

/// The search of one vnode.
pub(super) struct TailSearch {
    search: UnreadSearch,
    checkpoints: Arc<Checkpoints>,
    unfinished: Mutex<BTreeMap<TopicId, Progress>>,
    /// Locked during a round, and while results are stored.
    waits: tokio::sync::Mutex<Waits>,
}

/// How long deletions have waited for the search.
#[derive(Default)]
struct Waits {
    /// Since when the topics without a commit have been behind.
    others_since_ns: Option<i64>,
    /// Since when the segments before a version have waited for topics with a commit.
    committed: Option<(i64, Version)>,
    overdue_below: Version,
}

impl Waits {
    /// The version below which segments have waited long enough for topics with a commit. `due` is set if those are behind.
    fn overdue_below(&mut self, due: Option<Version>, now_ns: i64) -> Version {
        let ended = self.committed.take_if(|(since_ns, _)| since_ns.abs_diff(now_ns) >= COMMITTED_WAIT_NS);
        if let Some((_, below)) = ended {
            self.overdue_below = self.overdue_below.max(below);
        }
        self.committed = due.map(|due| self.committed.unwrap_or((now_ns, due)));
        self.overdue_below
    }
}

/// The search of one segment for one topic.
struct Progress {
    topic: Arc<TopicDefinition>,
    segment: Range<Version>,
    /// The segment has no message from here on.
    end: Version,
    window: u64,
}

/// A topic that is not searched far enough.
struct Pending {
    topic: Arc<TopicDefinition>,
    from: Version,
    has_commit: bool,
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

    pub(super) fn is_unsaved(&self) -> bool {
        self.search.replica.state.read().has_unsaved_tails
    }

    /// Stores how far the deletion went. After RELOAD TOPIC and a crash, nothing else tells that it came first.
    pub(super) async fn save(&self) {
        let _round = self.waits.lock().await;
        self.store().await;
    }

    async fn round(self: &Arc<Self>, due: Version, wait_ns: u64) -> Version {
        let replica = &*self.search.replica;
        if topics_with_tails(replica).is_empty() {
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
        let (pending, now_ns) = (self.pending(due), replica.clock.now_ns());
        let overdue_below =
            waits.overdue_below(pending.iter().any(|it| it.has_commit).then_some(due), now_ns);
        let since_ns = &mut waits.others_since_ns;
        *since_ns = pending.iter().any(|it| !it.has_commit).then_some(since_ns.unwrap_or(now_ns));
        let is_overdue = since_ns.is_some_and(|since_ns| since_ns.abs_diff(now_ns) >= wait_ns);
        let Some(least) = pending.into_iter().find(|it| it.has_commit || !is_overdue) else { return due };
        let needs_room = replica.group.has_failed_to_write() || replica.space.is_disk_short().await;
        if needs_room { due } else { least.from.max(overdue_below).min(due) }
    }

    async fn run(self: &Arc<Self>, due: Version) -> Result<()> {
        let pending = self.pending(due);
        if pending.is_empty() {
            return Ok(());
        }
        let UnreadSearch { replica, tracker, .. } = &self.search;
        // In this order, because a deletion in between only raises the row.
        let first = replica.group.log().first_version();
        let found = find_row(replica, tracker, RowSearch::First).await;
        let first_row = found.map_or_else(|_| replica.state.read().rows.next(), |found| found.number);
        let search = Arc::clone(self);
        blocking(move || {
            search.unfinished.lock().retain(|_, progress| progress.segment.start >= first);
            for (has_commit, budget_ns) in [(true, COMMITTED_NS), (false, OTHERS_NS)] {
                let deadline_ns = search.search.replica.clock.now_ns().saturating_add(budget_ns);
                for Pending { topic, .. } in pending.iter().filter(|it| it.has_commit == has_commit) {
                    search.search_topic(topic, first..due, first_row, deadline_ns);
                }
            }
            Ok(())
        })
        .await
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
    fn search_topic(
        &self,
        topic: &Arc<TopicDefinition>,
        range: Range<Version>,
        first_row: u64,
        deadline_ns: i64,
    ) {
        let replica = &*self.search.replica;
        let is_current =
            || replica.state.read().topics.get(topic.id).is_some_and(|it| Arc::ptr_eq(it, topic));
        while replica.clock.now_ns() < deadline_ns
            && !self.is_closing()
            && replica.group.log().first_version() == range.start
            && is_current()
        {
            let from = replica.state.read().tails_end(topic, range.start);
            let Some(from) = from else {
                replica.state.write().begin_tails(topic.id, range.start, first_row);
                continue;
            };
            let end = replica.group.segment_ages().into_iter().map(|it| it.next).find(|end| *end > from);
            let Some(end) = end.filter(|_| from < range.end) else { return };
            let segment = from..end;
            let known = self.unfinished.lock().remove(&topic.id);
            let known = known.filter(|it| Arc::ptr_eq(&it.topic, topic) && it.segment == segment);
            let progress =
                known.unwrap_or_else(|| Progress { topic: Arc::clone(topic), segment, end, window: 1 });
            if let Some(progress) = self.step(progress) {
                self.unfinished.lock().insert(topic.id, progress);
            }
        }
    }

    /// Searches one window. `None` if that has settled the segment. Blocks.
    fn step(&self, progress: Progress) -> Option<Progress> {
        let Progress { topic, segment, end, window } = progress;
        let replica = &*self.search.replica;
        let start = Version(end.0.saturating_sub(window)).max(segment.start);
        let after_message = match self.search.last_message(&topic, start..end) {
            Ok(found) if found.after.is_none() && start > segment.start => {
                let window = if found.bytes < WINDOW_BYTES { window.saturating_mul(2) } else { window };
                return Some(Progress { topic, segment, end: start, window });
            }
            Ok(found) => found.after,
            // What cannot be read or evaluated may hold a message. Its readers report the error.
            Err(_) => Some((replica.state.read().rows.next(), end)),
        };
        // The tags of a deleted record may be forgotten, which would hide its rows.
        if replica.group.log().first_version() <= segment.start {
            replica.state.write().add_tail(&topic, segment, after_message);
        }
        None
    }

    /// The topics that are not searched up to `due`, the least searched first.
    fn pending(&self, due: Version) -> Vec<Pending> {
        let replica = &*self.search.replica;
        let (topics, first) = (topics_with_tails(replica), replica.group.log().first_version());
        let state = replica.state.read();
        let mut pending = Vec::from_iter(topics.into_iter().filter_map(|topic| {
            let from = state.tails_end(&topic, first).unwrap_or(first);
            (from < due).then(|| Pending { has_commit: has_row_commit(&state, topic.id), topic, from })
        }));
        pending.sort_by_key(|it| it.from);
        pending
    }

    fn is_closing(&self) -> bool {
        *self.search.replica.closing.borrow()
    }
}

fn has_row_commit(state: &VnodeState, topic: TopicId) -> bool {
    state
        .groups
        .of_topic(topic)
        .any(|(_, group)| group.committed.as_ref().is_some_and(|it| it.rows.is_some()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_that_stays_behind_delays_each_segment_for_a_limited_time() {
        let (mut waits, wait_ns) = (Waits::default(), COMMITTED_WAIT_NS.cast_signed());
        assert_eq!(waits.overdue_below(Some(Version(10)), 0), Version::ZERO);
        assert_eq!(waits.overdue_below(Some(Version(20)), wait_ns - 1), Version::ZERO);
        assert_eq!(waits.overdue_below(Some(Version(30)), wait_ns), Version(10));
        assert_eq!(waits.overdue_below(Some(Version(40)), 2 * wait_ns), Version(30));
        assert_eq!(waits.overdue_below(None, 2 * wait_ns + 1), Version(30));
        assert_eq!(waits.overdue_below(Some(Version(50)), 9 * wait_ns), Version(30), "a new wait begins");
    }
}
