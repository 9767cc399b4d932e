//! What a query topic shows of a record, worked out once for all groups that come to it at about the same time.
//!
//! Groups that keep up read each record soon after it is applied, one after the other. The first that comes evaluates the
//! topic's expressions; what comes of it is kept until each of the others has had it. A group that is far ahead or behind
//! works for itself, and where only one group reads a topic nothing is kept at all.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use model::{Result, TopicId, Version};
use parking_lot::Mutex;

use super::counters::ReadCounters;
use super::evaluate::TopicOutput;

/// Records kept of one topic: groups whose places lie further apart do not read in step.
const RECORDS_MAX: usize = 64;
/// Bytes of their bodies, of which rows may be views. A larger record is not kept.
const BYTES_MAX: usize = 8 << 20;

/// A reading of a record that has one outcome, whoever does it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ResultKey {
    pub(super) version: Version,
    /// Of the topic's definition: a RELOAD shows other things.
    pub(super) definition_version: u32,
    pub(super) exclude_replicated: bool,
    pub(super) excluded_mark: u32,
    pub(super) by_write: bool,
}

#[derive(Debug)]
struct Entry {
    key: ResultKey,
    bytes: usize,
    /// Readers that are yet to come to it.
    readers_left: usize,
    /// Locked while it is worked out: who comes meanwhile waits no longer than the work takes.
    output: Arc<Mutex<Option<TopicOutput>>>,
}

#[derive(Debug, Default)]
struct TopicResults {
    readers: usize,
    entries: VecDeque<Entry>,
    bytes: usize,
}

impl TopicResults {
    /// The place of a record's outcome, for one of the readers. `None` where nobody else is to come.
    fn slot(
        &mut self,
        key: ResultKey,
        bytes: usize,
        first: Version,
    ) -> Option<Arc<Mutex<Option<TopicOutput>>>> {
        // What retention has taken nobody comes to any more, and a view of it would hold its segment's space.
        while self.entries.front().is_some_and(|entry| entry.key.version < first) {
            self.evict(0);
        }
        if let Some(at) = self.entries.iter().position(|entry| entry.key == key) {
            let entry = self.entries.get_mut(at)?;
            entry.readers_left = entry.readers_left.saturating_sub(1);
            let (output, is_last) = (Arc::clone(&entry.output), entry.readers_left == 0);
            if is_last {
                self.evict(at);
            }
            return Some(output);
        }
        let readers_left = self.readers.saturating_sub(1);
        // Who is behind does not push out what those ahead keep for it.
        let is_behind = self.entries.back().is_some_and(|entry| key.version < entry.key.version);
        if readers_left == 0 || is_behind || bytes > BYTES_MAX {
            return None;
        }
        let output = Arc::default();
        self.entries.push_back(Entry { key, bytes, readers_left, output: Arc::clone(&output) });
        self.bytes += bytes;
        while self.entries.len() > RECORDS_MAX || self.bytes > BYTES_MAX {
            self.evict(0);
        }
        Some(output)
    }

    fn evict(&mut self, at: usize) {
        let bytes = self.entries.remove(at).map_or(0, |entry| entry.bytes);
        self.bytes = self.bytes.saturating_sub(bytes);
    }
}

/// The readers of a vnode, by topic.
#[derive(Debug, Default)]
pub(super) struct ResultCache {
    topics: Mutex<BTreeMap<TopicId, TopicResults>>,
    pub(super) counters: ReadCounters,
}

impl ResultCache {
    /// What `topic` shows of a record whose body has so many bytes, in a log that begins at `first`: what another reader has
    /// worked out, or what `evaluate` comes to.
    pub(super) fn get_or_evaluate(
        &self,
        topic: TopicId,
        key: ResultKey,
        bytes: usize,
        first: Version,
        evaluate: impl FnOnce() -> Result<TopicOutput>,
    ) -> Result<TopicOutput> {
        let slot = self.topics.lock().get_mut(&topic).and_then(|topic| topic.slot(key, bytes, first));
        let Some(slot) = slot else {
            self.counters.evaluated.fetch_add(1, Ordering::Relaxed);
            return evaluate();
        };
        let mut cached = slot.lock();
        if let Some(output) = &*cached {
            self.counters.shared.fetch_add(1, Ordering::Relaxed);
            return Ok(output.clone());
        }
        self.counters.evaluated.fetch_add(1, Ordering::Relaxed);
        let output = evaluate()?;
        *cached = Some(output.clone());
        Ok(output)
    }

    #[cfg(test)]
    pub(crate) fn counts(&self) -> Counts {
        let load = |counter: &std::sync::atomic::AtomicU64| counter.load(Ordering::Relaxed);
        let ReadCounters { evaluated, shared, skipped, columns } = &self.counters;
        let kept = self.topics.lock().values().map(|topic| topic.entries.len()).sum();
        Counts {
            evaluated: load(evaluated),
            shared: load(shared),
            skipped: load(skipped),
            columns: load(columns),
            kept,
        }
    }
}

/// What was done so far, and how many outcomes are kept.
#[cfg(test)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) evaluated: u64,
    pub(crate) shared: u64,
    pub(crate) skipped: u64,
    pub(crate) columns: u64,
    pub(crate) kept: usize,
}

/// A reader's place among those of its topic.
#[derive(Debug)]
pub(super) struct ReaderGuard {
    results: Arc<ResultCache>,
    topic: TopicId,
}

impl ReaderGuard {
    pub(super) fn begin(results: &Arc<ResultCache>, topic: TopicId) -> Self {
        results.topics.lock().entry(topic).or_default().readers += 1;
        Self { results: Arc::clone(results), topic }
    }
}

impl Drop for ReaderGuard {
    fn drop(&mut self) {
        let mut topics = self.results.topics.lock();
        let Some(topic) = topics.get_mut(&self.topic) else { return };
        topic.readers = topic.readers.saturating_sub(1);
        if topic.readers <= 1 {
            topic.entries.clear();
            topic.bytes = 0;
        }
        if topic.readers == 0 {
            topics.remove(&self.topic);
        }
    }
}
