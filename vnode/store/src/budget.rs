//! Accounts for the memory that the memtables, last caches, compactions and open files of all vnodes use.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use metrics::Gauge;
use query::memory::MEMORY_BYTES;

/// Last caches may use 1/n of the limit, which leaves room for memtables.
const LAST_CACHE_DIVISOR: usize = 2;
/// Open files may take 1/n of the limit in addition to it.
const OPEN_FILES_DIVISOR: usize = 4;

/// The server-wide memory limit of vnodes and the current usage.
#[derive(Debug)]
pub(crate) struct MemoryBudget {
    pub(super) bytes_max: usize,
    memtables: Usage,
    last_caches: Usage,
    compactions: Usage,
    open_files: Usage,
}

impl MemoryBudget {
    pub(super) fn new(bytes_max: usize) -> Self {
        let usage = |holder: &'static str| Usage {
            bytes: AtomicUsize::new(0),
            gauge: metrics::gauge!(MEMORY_BYTES, "holder" => holder),
        };
        Self {
            bytes_max,
            memtables: usage("memtables"),
            last_caches: usage("last_caches"),
            compactions: usage("merges"),
            open_files: usage("open_files"),
        }
    }

    pub(super) fn memtable_bytes(&self) -> usize {
        self.memtables.bytes.load(Ordering::Relaxed)
    }

    pub(super) fn last_cache_bytes(&self) -> usize {
        self.last_caches.bytes.load(Ordering::Relaxed)
    }

    /// By how much last caches may still grow.
    pub(crate) fn last_cache_available(&self) -> usize {
        (self.bytes_max / LAST_CACHE_DIVISOR).saturating_sub(self.last_cache_bytes())
    }

    /// How much a store may keep of the `own_bytes` that its open files are charged with.
    pub(crate) fn open_files_share(&self, own_bytes: usize) -> usize {
        let (all, allowed) =
            (self.open_files.bytes.load(Ordering::Relaxed), self.bytes_max / OPEN_FILES_DIVISOR);
        if all <= allowed {
            return own_bytes;
        }
        usize::try_from(own_bytes as u128 * allowed as u128 / all as u128).unwrap_or(own_bytes)
    }

    pub(crate) fn charge(self: &Arc<Self>, holder: Holder) -> Charge {
        Charge { budget: Arc::clone(self), holder, bytes: 0 }
    }
}

#[derive(Debug)]
struct Usage {
    bytes: AtomicUsize,
    gauge: Gauge,
}

/// The category that memory is charged to.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Holder {
    Memtables,
    LastCaches,
    Compactions,
    OpenFiles,
}

/// Bytes charged to the budget, released on drop.
#[derive(Debug)]
pub struct Charge {
    budget: Arc<MemoryBudget>,
    holder: Holder,
    bytes: usize,
}

impl Charge {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Replaces the charged amount.
    pub fn set(&mut self, bytes: usize) {
        let usage = match self.holder {
            Holder::Memtables => &self.budget.memtables,
            Holder::LastCaches => &self.budget.last_caches,
            Holder::Compactions => &self.budget.compactions,
            Holder::OpenFiles => &self.budget.open_files,
        };
        // A negative change wraps around, which gives the right total in any order.
        usage.bytes.fetch_add(bytes.wrapping_sub(self.bytes), Ordering::Relaxed);
        #[expect(clippy::cast_precision_loss, reason = "a gauge is a float")]
        usage.gauge.increment(bytes as f64 - self.bytes as f64);
        self.bytes = bytes;
    }

    pub(crate) fn budget(&self) -> &Arc<MemoryBudget> {
        &self.budget
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}
