//! Counts the memory of a message once, for as long as anybody holds the message.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

/// Bytes that are part of a total until it is dropped. A clone is not counted, and all charges are equal.
#[derive(Debug, Default)]
pub struct MemoryCharge(OnceLock<(Arc<AtomicUsize>, usize)>);

impl MemoryCharge {
    /// Whether it is counted.
    #[inline]
    #[must_use]
    pub fn is_set(&self) -> bool {
        self.0.get().is_some()
    }

    /// Adds `bytes` to `total`, unless it is counted already.
    pub fn set(&self, total: &Arc<AtomicUsize>, bytes: usize) {
        self.0.get_or_init(|| {
            total.fetch_add(bytes, Ordering::Relaxed);
            (Arc::clone(total), bytes)
        });
    }
}

impl Drop for MemoryCharge {
    #[inline]
    fn drop(&mut self) {
        if let Some((total, bytes)) = self.0.get() {
            total.fetch_sub(*bytes, Ordering::Relaxed);
        }
    }
}

impl Clone for MemoryCharge {
    #[inline]
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl PartialEq for MemoryCharge {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for MemoryCharge {}
