//! Caches a query topic's output for a record, so that groups that read it at about the same time evaluate it once.
//!
//! Groups that keep up read each record soon after it is applied. The first reader evaluates the topic, and the result
//! is cached until all other readers have taken it. A group that is far ahead or behind evaluates records itself.
//! Nothing is cached for a topic with only one reader.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use model::{Result, SchemaVersion, TopicId, Version};
use parking_lot::Mutex;

use super::counters::ReadCounters;
use super::evaluate::TopicOutput;

/// The most cached records for one topic. Groups that are further apart do not share results.
const RECORDS_MAX: usize = 64;
/// The largest total size of their bodies, which the cached rows may reference. A larger record is not cached.
const BYTES_MAX: usize = 8 << 20;

/// The inputs that determine a topic's output for a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ResultKey {
    pub(super) version: Version,
    /// RELOAD TOPIC changes the output.
    pub(super) definition_version: u32,
    /// So does the change of a column's type.
    pub(super) retyped_for: Option<SchemaVersion>,
    pub(super) exclude_replicated: bool,
    pub(super) excluded_mark: u32,
    pub(super) by_write: bool,
}

#[derive(Debug)]
struct Entry {
    key: ResultKey,
    bytes: usize,
    /// The number of readers that have not taken the result yet.
    readers_left: usize,
    /// Locked during evaluation, so a concurrent reader waits no longer than its own evaluation would take.
    output: Arc<Mutex<Option<TopicOutput>>>,
}

#[derive(Debug, Default)]
struct TopicResults {
    readers: usize,
    entries: VecDeque<Entry>,
    bytes: usize,
}

impl TopicResults {
    /// Returns the slot for a record's result, and counts one reader as served. `None` if the result will not be
    /// shared.
    fn slot(
        &mut self,
        key: ResultKey,
        bytes: usize,
        first: Version,
    ) -> Option<Arc<Mutex<Option<TopicOutput>>>> {
        // No reader will ask for a deleted record, and its cached rows would keep the segment's disk space in use.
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
        // A lagging reader must not evict the results that faster readers have cached for it.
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

/// The cached results and reader counts of a vnode, by topic.
#[derive(Debug, Default)]
pub(super) struct ResultCache {
    topics: Mutex<BTreeMap<TopicId, TopicResults>>,
    pub(super) counters: ReadCounters,
}

impl ResultCache {
    /// Returns another reader's result for `key`, or else calls `evaluate`. `bytes` is the size of the record's body,
    /// and `first` is the first version of the WAL.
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

/// The values of the read counters, and the number of cached results.
#[cfg(test)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) evaluated: u64,
    pub(crate) shared: u64,
    pub(crate) skipped: u64,
    pub(crate) columns: u64,
    pub(crate) kept: usize,
}

/// Counts a reader of a topic until it is dropped.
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
