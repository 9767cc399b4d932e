//! Fetches missing blocks into a cache. Readers of a block share its request, and adjacent blocks share one too.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use model::cold::ColdCollect as _;
use model::invariant::{self, Invariant as _};
use model::{Code, Error, Result};
use parking_lot::{Condvar, Mutex};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{Semaphore, watch};

use super::cache::{BlockCache, BlockKey, copy_from};
use super::client::{Client, Object, no_answer};
use super::name::{PART_BYTES, split};
use super::pool::is_cancelled;

/// A read of one page of each column fetches at least this much for each.
pub(super) const BLOCK_BYTES: u64 = 256 << 10;
/// A request ends at each multiple of this many blocks, so that it lies within a part.
const REQUEST_BLOCKS: u64 = 8;
const _: () = assert!(PART_BYTES.is_multiple_of(REQUEST_BLOCKS * BLOCK_BYTES));
/// A miss behind a cached block fetches this many blocks.
const SEQUENTIAL_BLOCKS: u64 = 4;
/// Bounds the memory of the blocks in transit. A request counts as two at least.
const TRANSIT_BLOCKS_MAX: usize = 128;
/// How often a waiting thread looks whether it was cancelled.
const CANCEL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a thread waits for a failing store if too many others wait for it.
const SHORT_WAIT: Duration = Duration::from_secs(1);

/// What one reader fetches from.
#[derive(Clone, Copy, Debug)]
pub(super) struct Source {
    pub(super) object: Object,
    /// As in [`BlockKey`].
    pub(super) reader: u64,
    /// The stub has the bytes from here on, so the last block ends here.
    pub(super) end: u64,
}

impl Source {
    const fn key(&self, block: u64) -> BlockKey {
        BlockKey { object: self.object.name, reader: self.reader, block }
    }

    fn blocks_of(&self, bytes: &Range<u64>) -> Range<u64> {
        let end = bytes.end.min(self.end);
        if bytes.start < end { bytes.start / BLOCK_BYTES..end.div_ceil(BLOCK_BYTES) } else { 0..0 }
    }
}

/// A request for consecutive blocks.
struct Fetch {
    source: Source,
    blocks: Range<u64>,
    /// It has no bytes if the fetch was stopped.
    outcome: Mutex<Option<Result<Bytes>>>,
    done: Condvar,
}

impl Fetch {
    fn bytes(&self) -> Range<u64> {
        self.blocks.start * BLOCK_BYTES..(self.blocks.end * BLOCK_BYTES).min(self.source.end)
    }
}

enum Mode {
    Spawned(Handle),
    /// A simulated store answers on the thread that asks.
    Simulated,
    NoRuntime,
}

pub(super) struct Fetcher {
    client: Arc<Client>,
    pub(super) cache: BlockCache,
    mode: Mode,
    /// Locked before the cache.
    running: Mutex<BTreeMap<BlockKey, Arc<Fetch>>>,
    transit: Semaphore,
    /// The threads that wait for a fetch.
    waiting: AtomicUsize,
    /// Stops the fetches that have been started.
    stop: watch::Sender<()>,
    /// Held while blocks are written, so that they take one blocking thread.
    persisting: tokio::sync::Mutex<()>,
    pub(super) hits: AtomicU64,
    pub(super) misses: AtomicU64,
}

impl Fetcher {
    pub(super) fn new(client: &Arc<Client>, cache: BlockCache) -> Arc<Self> {
        let mode = match client.store.simulated_wait() {
            Some(_) => Mode::Simulated,
            None => Handle::try_current().map_or(Mode::NoRuntime, Mode::Spawned),
        };
        Arc::new(Self {
            client: Arc::clone(client),
            cache,
            mode,
            running: Mutex::default(),
            transit: Semaphore::new(TRANSIT_BLOCKS_MAX),
            waiting: AtomicUsize::new(0),
            stop: watch::Sender::new(()),
            persisting: tokio::sync::Mutex::default(),
            hits: AtomicU64::new(0),
            misses: AtomicU64::new(0),
        })
    }

    /// Fills `buffer` from `offset`, which must lie before the source's end. Stops waiting once `abandoned` is set. Blocks.
    pub(super) fn read(
        self: &Arc<Self>,
        source: Source,
        mut buffer: &mut [u8],
        offset: u64,
        abandoned: &AtomicBool,
    ) -> Result<()> {
        let end = offset + buffer.len() as u64;
        invariant::ensure(end <= source.end, "a fetch ends before the stub's bytes")?;
        for range in split(offset..end, BLOCK_BYTES) {
            let length = usize::try_from(range.end - range.start).map_err(Error::internal)?;
            let part = buffer.split_off_mut(..length).invariant("the blocks of a read cover its buffer")?;
            self.read_block(source, part, range.start..end, abandoned)?;
        }
        Ok(())
    }

    /// Reads the start of `rest`, within one block. A miss fetches all of `rest`.
    fn read_block(
        self: &Arc<Self>,
        source: Source,
        buffer: &mut [u8],
        rest: Range<u64>,
        abandoned: &AtomicBool,
    ) -> Result<()> {
        let block = rest.start / BLOCK_BYTES;
        // It repeats only if another reader's fetch has ended in between, or if the fetch was stopped.
        while !self.cache.read(source.key(block), rest.start % BLOCK_BYTES, buffer) {
            self.ensure_wanted(abandoned)?;
            let running = self.running.lock().get(&source.key(block)).cloned();
            let Some(fetch) = running.or_else(|| self.start_at(source, &rest)) else { continue };
            let bytes = without_stalling(|| self.wait(&fetch, abandoned))?;
            if bytes.is_empty() {
                continue;
            }
            let is_copied = copy_from(&bytes, rest.start - fetch.bytes().start, buffer);
            return invariant::ensure(is_copied, "a fetch has the block that it was started for");
        }
        self.hits.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// Fetches `bytes`, and more if the reader seems sequential. Returns the new fetch of the first block, if there is one.
    fn start_at(self: &Arc<Self>, source: Source, bytes: &Range<u64>) -> Option<Arc<Fetch>> {
        let first = bytes.start / BLOCK_BYTES;
        // Another reader's fetch has just ended.
        if self.cache.contains(source.key(first)) {
            return None;
        }
        let is_sequential =
            first.checked_sub(1).is_some_and(|before| self.cache.contains(source.key(before)));
        let ahead = if is_sequential { (first + SEQUENTIAL_BLOCKS) * BLOCK_BYTES } else { 0 };
        let blocks = source.blocks_of(&(bytes.start..bytes.end.max(ahead)));
        self.start(source, blocks.cold_collect()).into_iter().find(|fetch| fetch.blocks.start == first)
    }

    /// Whether reading `ranges` needs no request.
    pub(super) fn has(&self, source: Source, ranges: &[Range<u64>]) -> bool {
        let mut previous = None;
        let mut blocks = ranges.iter().flat_map(|range| source.blocks_of(range));
        blocks.all(|block| previous.replace(block) == Some(block) || self.cache.contains(source.key(block)))
    }

    /// Starts to fetch `ranges`, as far as there is room.
    pub(super) fn prefetch(self: &Arc<Self>, source: Source, ranges: &[Range<u64>]) {
        let room = usize::try_from(self.cache.prefetch_bytes_max() / BLOCK_BYTES).unwrap_or(usize::MAX);
        let room = room.saturating_sub(self.running.lock().len());
        let mut missing = BTreeSet::new();
        let mut previous = None;
        for block in ranges.iter().flat_map(|range| source.blocks_of(range)) {
            if missing.len() >= room {
                break;
            }
            let key = source.key(block);
            if previous.replace(block) != Some(block)
                && !self.cache.contains(key)
                && !self.running.lock().contains_key(&key)
            {
                missing.insert(block);
            }
        }
        if !missing.is_empty() && !is_cancelled() {
            self.start(source, missing);
        }
    }

    /// Starts requests for those `blocks` that are neither cached nor being fetched.
    fn start(self: &Arc<Self>, source: Source, blocks: BTreeSet<u64>) -> Vec<Arc<Fetch>> {
        let mut running = self.running.lock();
        let mut runs: Vec<Range<u64>> = Vec::new();
        for block in blocks {
            if running.contains_key(&source.key(block)) || self.cache.contains(source.key(block)) {
                continue;
            }
            match runs.last_mut() {
                Some(run) if run.end == block && !block.is_multiple_of(REQUEST_BLOCKS) => run.end += 1,
                _ => runs.push(block..block + 1),
            }
        }
        let new =
            |blocks| Arc::new(Fetch { source, blocks, outcome: Mutex::new(None), done: Condvar::new() });
        let fetches: Vec<_> = runs.into_iter().map(new).collect();
        for fetch in &fetches {
            running.extend(fetch.blocks.clone().map(|block| (source.key(block), Arc::clone(fetch))));
        }
        drop(running);
        for fetch in &fetches {
            match &self.mode {
                Mode::Spawned(runtime) => {
                    drop(runtime.spawn(Arc::clone(self).run(Arc::clone(fetch), self.stop.subscribe())));
                }
                Mode::Simulated => {
                    let blocks = self.finish(fetch, self.client.get_at_once(source.object, fetch.bytes()));
                    self.cache.persist_or_copy(&blocks);
                }
                Mode::NoRuntime => {
                    self.finish(fetch, Err(Error::internal("the cold tier was opened outside a runtime")));
                }
            }
        }
        fetches
    }

    /// It ends when the store answers or gives up, when it is stopped, or when the tier is closed.
    async fn run(self: Arc<Self>, fetch: Arc<Fetch>, mut stop: watch::Receiver<()>) {
        let weight = u32::try_from(fetch.blocks.end - fetch.blocks.start).map_or(2, |blocks| blocks.max(2));
        // Held until the blocks are on disk, which bounds those that wait for it.
        let _turn = self.transit.acquire_many(weight).await;
        let outcome = tokio::select! {
            biased;
            _ = stop.changed() => Ok(Bytes::new()),
            outcome = self.client.get(fetch.source.object, fetch.bytes()) => outcome,
        };
        let blocks = self.finish(&fetch, outcome);
        if blocks.is_empty() {
            return;
        }
        if self.cache.has_disk() {
            let (fetcher, _writer) = (Arc::clone(&self), self.persisting.lock().await);
            tokio::task::spawn_blocking(move || fetcher.cache.persist_or_copy(&blocks)).await.ok();
        } else {
            self.cache.persist_or_copy(&blocks);
        }
    }

    /// Caches the blocks in memory, wakes their readers, and returns the blocks.
    fn finish(&self, fetch: &Fetch, outcome: Result<Bytes>) -> Vec<(BlockKey, Bytes)> {
        let keys = fetch.blocks.clone().map(|block| fetch.source.key(block));
        let received = outcome.as_ref().ok().cloned().unwrap_or_default();
        let blocks = received.chunks(usize::try_from(BLOCK_BYTES).unwrap_or(usize::MAX));
        let blocks: Vec<_> = keys.clone().zip(blocks.map(|block| received.slice_ref(block))).collect();
        self.misses.fetch_add(blocks.len() as u64, Ordering::Relaxed);
        let mut running = self.running.lock();
        for (key, block) in &blocks {
            self.cache.insert(*key, block.clone());
        }
        for key in keys {
            running.remove(&key);
        }
        drop(running);
        *fetch.outcome.lock() = Some(outcome);
        fetch.done.notify_all();
        blocks
    }

    /// A prefetch has no owner, so all fetches stop when the last waiting reader is cancelled. Another reader that needs one
    /// of their blocks later requests it again.
    fn wait(&self, fetch: &Fetch, abandoned: &AtomicBool) -> Result<Bytes> {
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let outcome = self.await_outcome(fetch, abandoned);
        let is_last = self.waiting.fetch_sub(1, Ordering::Relaxed) == 1;
        if is_last && outcome.is_err() && self.ensure_wanted(abandoned).is_err() {
            self.stop.send_replace(());
        }
        outcome
    }

    /// A fetch may wait long for its turn, and on a slow link for its bytes. The reader gives up only if other requests fail
    /// and the store has answered none for a whole timeout, or sooner if the store is known to fail and the read pool is
    /// nearly full of waiting threads.
    fn await_outcome(&self, fetch: &Fetch, abandoned: &AtomicBool) -> Result<Bytes> {
        let failed = self.client.counters.failed_requests.load(Ordering::Relaxed);
        let answers = || self.client.counters.answers.load(Ordering::Relaxed);
        let (mut seen, mut silence) = (answers(), Duration::ZERO);
        let long_wait = self.client.long_waits.try_acquire();
        let mut outcome = fetch.outcome.lock();
        loop {
            if let Some(outcome) = &*outcome {
                return outcome.clone();
            }
            self.ensure_wanted(abandoned)?;
            let is_short = long_wait.is_err() && self.client.fault.lock().is_failing;
            if is_short && silence > SHORT_WAIT {
                return Err(no_answer(SHORT_WAIT).about(format!("object={}", fetch.source.object.name)));
            }
            if let Some(error) = self.client.failure_since(failed).filter(|_| silence > self.client.timeout) {
                return Err(error);
            }
            if fetch.done.wait_for(&mut outcome, CANCEL_INTERVAL).timed_out() {
                let before = std::mem::replace(&mut seen, answers());
                silence = if before == seen { silence + CANCEL_INTERVAL } else { Duration::ZERO };
            }
        }
    }

    fn ensure_wanted(&self, abandoned: &AtomicBool) -> Result<()> {
        if abandoned.load(Ordering::Relaxed) {
            return Err(Error::of(Code::DatabaseDropping));
        }
        if is_cancelled() {
            return Err(Error::with(Code::ColdStoreUnavailable, "the read was cancelled"));
        }
        self.client.ensure_open()
    }

    /// Drops the cached blocks of `bytes`. Blocks.
    pub(super) fn forget(&self, source: Source, bytes: &Range<u64>) {
        for block in source.blocks_of(bytes) {
            self.cache.remove(source.key(block));
        }
    }
}

/// A scan reads cached blocks on a query thread, and one of them may have just gone. Another thread then takes over the
/// other queries.
fn without_stalling<T>(wait: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(wait),
        _ => wait(),
    }
}
