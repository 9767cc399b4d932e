//! The number of threads and the block size of a pass over the input.

use std::num::NonZeroUsize;

/// More threads would wait for the reader or the server.
const THREADS_MAX: usize = 8;
const BLOCK_BYTES: usize = 1 << 20;

/// How a pass divides its work. No result depends on it.
#[derive(Clone, Copy, Debug)]
pub struct Parallelism {
    pub threads: usize,
    /// The memory at which a block is full.
    pub block_bytes: usize,
}

impl Default for Parallelism {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        Self { threads: cores.min(THREADS_MAX), block_bytes: BLOCK_BYTES }
    }
}
