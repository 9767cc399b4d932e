//! Finds each topic's last message in each closed WAL segment, before retention deletes it.
//!
//! A segment is searched from its end in growing windows, so a topic costs about as much as the rows after its last message.
//! Every replica searches, because any of them may lead later. None does unless there is a Kafka port.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use model::{Feature, Version};
use parking_lot::Mutex;

use crate::blocking::blocking;
use crate::checkpoint::Checkpoints;
use crate::record::{TopicDefinition, TopicMeta};
use crate::subscribe::{RowSearch, UnreadSearch, find_row};

/// How long a round takes ahead of any deletion, before one by age, and before TRIM DATABASE .. WAL.
const AHEAD_NS: i64 = 100_000_000;
const BEFORE_EXPIRY_NS: i64 = 1_000_000_000;
const BEFORE_TRIM_NS: i64 = 5_000_000_000;
/// How long expired segments wait for a search that is behind.
const WAIT_NS_MAX: u64 = 60_000_000_000;
/// The versions of the first window. The next one is twice as long, unless the last had this many bytes.
const WINDOW_MIN: u64 = 4;
const WINDOW_BYTES: usize = 4 << 20;
const EVERYTHING: Version = Version(u64::MAX);

/// The search of one vnode.
pub(super) struct TailSearch {
    search: UnreadSearch,
    checkpoints: Arc<Checkpoints>,
    /// Locked during a round.
    unfinished: Mutex<Option<Progress>>,
    /// Whether the checkpoint may lack a result.
    is_unsaved: AtomicBool,
    /// Since when expired segments have been ahead of the search.
    behind_since_ns: Mutex<Option<i64>>,
}

/// The search of one segment for one topic.
struct Progress {
    topic: Arc<TopicDefinition>,
    segment: Range<Version>,
    /// The segment has no message from here on.
    end: Version,
    window: u64,
}

impl TailSearch {
    pub(super) fn new(search: UnreadSearch, checkpoints: Arc<Checkpoints>) -> Arc<Self> {
        // The checkpoint is older than the last deletion.
        let first = search.replica.group.log().first_version();
        search.replica.state.write().prune_tails(first);
        Arc::new(Self {
            search,
            checkpoints,
            unfinished: Mutex::default(),
            is_unsaved: AtomicBool::new(false),
            behind_since_ns: Mutex::default(),
        })
    }

    /// Whether a segment is waiting to be searched.
    pub(super) fn is_due(&self) -> bool {
        self.search.replica.group.has_closed_segment() && self.segment_from(self.searched_to()).is_some()
    }

    /// Runs a short round, unless another vnode is searching. The size limit and a full disk wait for no search.
    pub(super) async fn run_ahead(self: &Arc<Self>) {
        if self.is_due()
            && let Ok(_turn) = self.search.replica.space.searching.try_lock()
        {
            self.run(AHEAD_NS).await;
        }
    }

    /// Searches and stores the results. Returns the version below which segments may be deleted for their age.
    pub(super) async fn before_expiry(self: &Arc<Self>) -> Version {
        self.run(BEFORE_EXPIRY_NS).await;
        // Before the save, so that it covers no later result.
        let searched = self.searched_to();
        self.save().await;
        let replica = &*self.search.replica;
        let (expired, now_ns) = (self.checkpoints.expired_below(replica), replica.clock.now_ns());
        let mut since_ns = self.behind_since_ns.lock();
        *since_ns = (searched < expired).then_some(since_ns.unwrap_or(now_ns));
        let cannot_wait =
            |since_ns: i64| since_ns.abs_diff(now_ns) >= WAIT_NS_MAX || replica.group.has_failed_to_write();
        if since_ns.is_some_and(cannot_wait) { EVERYTHING } else { searched }
    }

    /// Searches and stores the results, for a deletion that does not wait.
    pub(super) async fn before_trim(self: &Arc<Self>) {
        self.run(BEFORE_TRIM_NS).await;
        self.save().await;
    }

    async fn run(self: &Arc<Self>, budget_ns: i64) {
        if !self.is_due() {
            return;
        }
        let UnreadSearch { replica, tracker, .. } = &self.search;
        // In this order, because a deletion in between only raises the row.
        let first = replica.group.log().first_version();
        let found = find_row(replica, tracker, RowSearch::First).await;
        let first_row = found.map_or_else(|_| replica.state.read().rows.next(), |found| found.number);
        let (search, deadline_ns) = (Arc::clone(self), replica.clock.now_ns().saturating_add(budget_ns));
        let searched = blocking(move || {
            search.round(first, first_row, deadline_ns);
            Ok(())
        });
        if let Err(error) = searched.await {
            tracing::debug!(vgroup = %replica.vgroup, %error, "cannot search the WAL for last messages, will retry");
        }
    }

    /// After a failure the deletion still goes ahead, because the disk may be full. The next flush stores the results.
    async fn save(&self) {
        let replica = &*self.search.replica;
        if self.is_unsaved.swap(false, Ordering::AcqRel)
            && let Err(error) = self.checkpoints.save_tails(replica).await
        {
            self.is_unsaved.store(true, Ordering::Release);
            tracing::debug!(vgroup = %replica.vgroup, %error, "cannot store the last messages of WAL segments");
        }
    }

    /// Searches the oldest segments first, in a WAL that begins at `first` and `first_row`. Blocks.
    fn round(&self, first: Version, first_row: u64, deadline_ns: i64) {
        let replica = &*self.search.replica;
        let mut unfinished = self.unfinished.lock();
        while replica.clock.now_ns() < deadline_ns
            && !*replica.closing.borrow()
            && replica.group.log().first_version() == first
            && let Some((topic, from)) = self.least_searched(first)
        {
            let Some(from) = from else {
                replica.state.write().begin_tails(topic.id, first, first_row);
                continue;
            };
            let Some(segment) = self.segment_from(from) else { return };
            let known =
                unfinished.take().filter(|it| Arc::ptr_eq(&it.topic, &topic) && it.segment == segment);
            let end = segment.end;
            *unfinished = self.step(known.unwrap_or(Progress { topic, segment, end, window: WINDOW_MIN }));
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
            self.is_unsaved.store(true, Ordering::Release);
        }
        None
    }

    /// The version before which all topics are searched.
    fn searched_to(&self) -> Version {
        let first = self.search.replica.group.log().first_version();
        self.least_searched(first).map_or(EVERYTHING, |(_, from)| from.unwrap_or(first))
    }

    /// Among the topics that Kafka clients consume, with the version at which its search continues.
    fn least_searched(&self, first: Version) -> Option<(Arc<TopicDefinition>, Option<Version>)> {
        let replica = &*self.search.replica;
        let source = replica.services.source.as_ref()?;
        if !source.has_row_readers() || !source.level().has(Feature::TopicTails) {
            return None;
        }
        let state = replica.state.read();
        let topics = state
            .topics
            .iter()
            .filter(|topic| topic.meta != TopicMeta::Only && !model::alert::is_internal_topic(&topic.name));
        let least = topics.map(|topic| (topic, state.tails_end(topic, first))).min_by_key(|(_, from)| *from);
        least.map(|(topic, from)| (Arc::clone(topic), from))
    }

    /// The rest of the closed segment that holds `from`, if the checkpoint covers it. No crash can then take it back.
    fn segment_from(&self, from: Version) -> Option<Range<Version>> {
        let group = &self.search.replica.group;
        let covered = group.positions().floor.map(Version::next).filter(|covered| *covered > from)?;
        let end = group.segment_ages().into_iter().map(|segment| segment.next).find(|end| *end > from)?;
        (end <= covered).then_some(from..end)
    }
}
