//! The memory that all shards of a server share: rows in memtables, last caches, and what merges of data files hold.
//!
//! Each shard has bounds of its own, BUFFER and CACHESIZE; a server may have hundreds of shards. So what they take together
//! is bounded too: where it is too much, shards that hold more than most write their rows to files, and writers wait for that.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use metrics::Gauge;
use query::memory::MEMORY_BYTES;
use tokio::sync::watch;

use crate::store::PageCache;
use crate::turns::Turns;

/// Last caches take this part of the whole at most, so that they leave room to rows that come.
const CACHES_PART: usize = 2;
/// Rows are written to files from this part of their share on: one half is filled while the other is written.
const FLUSHED_PART: usize = 2;
/// Pages of data files take this part of the whole at most.
const PAGES_PART: usize = 8;
/// And no more than this where there is no bound.
const PAGES_BYTES_MAX: usize = 1 << 30;

/// What the shards of a server hold together, and may hold.
#[derive(Debug)]
pub struct ShardMemory {
    bytes_max: usize,
    memtables: Held,
    last_caches: Held,
    merges: Held,
    pages: Arc<PageCache>,
    shards: AtomicUsize,
    /// Counts flushes of all shards.
    pub(crate) flushes: watch::Sender<u64>,
    /// Of merges, which hold memory while they go on: what bounds that is how many do at once.
    pub(crate) turns: Turns,
}

#[derive(Debug)]
struct Held {
    bytes: AtomicUsize,
    gauge: Gauge,
}

/// Whose bytes they are.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Holder {
    Memtables,
    LastCaches,
    Merges,
}

/// Bytes of one holder. Dropped, they are free.
#[derive(Debug)]
pub(crate) struct Charge {
    memory: Arc<ShardMemory>,
    holder: Holder,
    bytes: usize,
}

/// A shard that serves.
#[derive(Debug)]
pub(crate) struct Member(Arc<ShardMemory>);

impl Default for ShardMemory {
    /// Without a bound.
    fn default() -> Self {
        Self::new(usize::MAX)
    }
}

impl ShardMemory {
    /// Shards that may hold so many bytes together.
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        let held = |holder: &'static str| Held {
            bytes: AtomicUsize::new(0),
            gauge: metrics::gauge!(MEMORY_BYTES, "holder" => holder),
        };
        Self {
            bytes_max,
            memtables: held("memtables"),
            last_caches: held("last_caches"),
            merges: held("merges"),
            pages: Arc::new(PageCache::new(PAGES_BYTES_MAX.min(bytes_max / PAGES_PART))),
            shards: AtomicUsize::new(0),
            flushes: watch::Sender::new(0),
            turns: Turns::default(),
        }
    }

    /// Bytes of all rows in memory.
    #[must_use]
    pub fn memtable_bytes(&self) -> usize {
        self.memtables.bytes.load(Ordering::Relaxed)
    }

    /// Bytes of all last caches.
    #[must_use]
    pub fn last_cache_bytes(&self) -> usize {
        self.last_caches.bytes.load(Ordering::Relaxed)
    }

    /// Bytes of pages of data files that are kept decoded.
    #[must_use]
    pub fn page_cache_bytes(&self) -> usize {
        self.pages.bytes()
    }

    pub(crate) fn pages(&self) -> &Arc<PageCache> {
        &self.pages
    }

    /// By how much last caches may still grow.
    pub(crate) fn last_cache_room(&self) -> usize {
        (self.bytes_max / CACHES_PART).saturating_sub(self.last_cache_bytes())
    }

    fn rows_bytes_max(&self) -> usize {
        self.bytes_max.saturating_sub(self.last_cache_bytes() + self.page_cache_bytes())
    }

    /// Whether a shard whose memtable holds so many bytes is to write it to files: there are too many in all, and it has no
    /// fewer than the shards have on average. The largest has not.
    pub(crate) fn wants_flush(&self, own: usize) -> bool {
        let all = self.memtable_bytes();
        let shards = self.shards.load(Ordering::Relaxed).max(1);
        own > 0 && all > self.rows_bytes_max() / FLUSHED_PART && own >= all / shards
    }

    /// Whether no more rows should come before some are written to files.
    pub(crate) fn is_full(&self) -> bool {
        self.memtable_bytes() > self.rows_bytes_max()
    }

    pub(crate) fn charge(self: &Arc<Self>, holder: Holder) -> Charge {
        Charge { memory: Arc::clone(self), holder, bytes: 0 }
    }

    pub(crate) fn join(self: &Arc<Self>) -> Member {
        self.shards.fetch_add(1, Ordering::Relaxed);
        Member(Arc::clone(self))
    }
}

impl Charge {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn set(&mut self, bytes: usize) {
        let held = match self.holder {
            Holder::Memtables => &self.memory.memtables,
            Holder::LastCaches => &self.memory.last_caches,
            Holder::Merges => &self.memory.merges,
        };
        // Wrapping, as the sum of all changes is right whatever their order.
        held.bytes.fetch_add(bytes.wrapping_sub(self.bytes), Ordering::Relaxed);
        #[expect(clippy::cast_precision_loss, reason = "a gauge is a float")]
        held.gauge.increment(bytes as f64 - self.bytes as f64);
        self.bytes = bytes;
    }

    pub(crate) fn memory(&self) -> &Arc<ShardMemory> {
        &self.memory
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.0.shards.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_flushes_first() {
        let memory = Arc::new(ShardMemory::new(100));
        let _members = [memory.join(), memory.join(), memory.join()];
        let mut rows = [0; 3].map(|_| memory.charge(Holder::Memtables));
        for (charge, bytes) in rows.iter_mut().zip([10, 30, 5]) {
            charge.set(bytes);
        }
        assert!(!memory.wants_flush(30), "45 of 100");
        rows[0].set(20);
        assert_eq!([20, 30, 5].map(|own| memory.wants_flush(own)), [true, true, false]);
        assert!(!memory.is_full());
        rows[1].set(80);
        assert!(memory.is_full());
        drop(rows);
        assert_eq!(memory.memtable_bytes(), 0);
    }

    #[test]
    fn caches_leave_room_to_rows() {
        let memory = Arc::new(ShardMemory::new(100));
        let (mut cache, mut rows) = (memory.charge(Holder::LastCaches), memory.charge(Holder::Memtables));
        cache.set(40);
        assert_eq!(memory.last_cache_room(), 10);
        rows.set(61);
        assert!(memory.is_full(), "60 are left to them");
        cache.set(0);
        assert!(!memory.is_full());
    }
}
