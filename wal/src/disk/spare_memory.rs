//! The memory of freed read buffers, kept for the next reads.
//!
//! A backlog's records wait in queues while the next ones are read, so their reader needs another buffer for each read.
//! New memory must be zeroed, and the allocator has often returned its pages to the system.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// More than the queues of one consumer's stream free at once.
const BYTES_MAX: usize = 4 << 20;

/// Freed vectors with their old contents, the newest last.
#[derive(Default)]
pub(super) struct SpareMemory(Mutex<VecDeque<Vec<u8>>>);

impl SpareMemory {
    /// The one that all readers of the process share, so that their number does not raise the bound. It is freed with its
    /// last user.
    pub(super) fn shared() -> Arc<Self> {
        static CURRENT: Mutex<Weak<SpareMemory>> = Mutex::new(Weak::new());
        let mut current = CURRENT.lock();
        let spares = current.upgrade().unwrap_or_default();
        *current = Arc::downgrade(&spares);
        spares
    }

    /// The newest vector of at least `len` bytes, which is the likeliest to be in the CPU cache. It is at most a quarter
    /// longer, because memory budgets count only the bytes that were read.
    pub(super) fn take(&self, len: usize) -> Option<Vec<u8>> {
        let fitting = len..=len.saturating_add(len / 4);
        let mut free = self.0.lock();
        let at = free.iter().rposition(|memory| fitting.contains(&memory.len()))?;
        free.remove(at)
    }

    /// Keeps `memory`, and frees the oldest vectors beyond the bound.
    pub(super) fn put(&self, memory: Vec<u8>) {
        if memory.len() > BYTES_MAX {
            return;
        }
        let mut free = self.0.lock();
        free.push_back(memory);
        let mut bytes: usize = free.iter().map(Vec::len).sum();
        while bytes > BYTES_MAX
            && let Some(oldest) = free.pop_front()
        {
            bytes -= oldest.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_vector_that_fits_is_taken() {
        let spares = SpareMemory::default();
        for len in [100, 125, 99, 126] {
            spares.put(vec![0; len]);
        }
        let taken = [(); 3].map(|()| spares.take(100).map(|memory| memory.len()));
        assert_eq!(taken, [Some(125), Some(100), None]);
    }

    #[test]
    fn the_oldest_vectors_make_room() {
        let (spares, len) = (SpareMemory::default(), BYTES_MAX / 2);
        for byte in 1..=3 {
            spares.put(vec![byte; len]);
        }
        spares.put(vec![4; BYTES_MAX + 1]);
        let taken = [(); 3].map(|()| spares.take(len).map(|memory| memory[0]));
        assert_eq!(taken, [Some(3), Some(2), None]);
    }
}
