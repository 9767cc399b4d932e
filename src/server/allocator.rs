//! The allocator, and how it returns freed memory to the system.

#![expect(unsafe_code, reason = "the mimalloc crate does not wrap these calls")]

use std::ffi::c_long;
use std::time::Duration;

use libmimalloc_sys::{mi_option_arena_purge_mult, mi_option_purge_delay, mi_option_set_default};

/// The C library's allocator keeps what a burst of large buffers took, and takes more as threads take turns with them:
/// a server's memory would tell nothing about what it holds.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// mimalloc keeps freed pages for a while in each thread, about 50 MiB during a large sort. With a query budget up to
/// this, the process would grow by more than twice the budget.
const SMALL_BUDGET_BYTES: usize = 128 << 20;
/// By default mimalloc keeps freed memory for seconds, in which a burst of queries can free several times their budget.
const PURGE_DELAY_MS: c_long = 10;
/// Multiplies that delay for the arenas that threads share.
const ARENA_DELAY_FACTOR: c_long = 10;
const RELEASE_INTERVAL: Duration = Duration::from_secs(10);

/// With a small budget, returns freed memory to the system at once, which costs page faults. It must be called before
/// the process starts a second thread.
pub(super) fn configure(query_memory_bytes: usize) {
    node::set_memory_release(release_freed);
    let delay_ms = if query_memory_bytes <= SMALL_BUDGET_BYTES { 0 } else { PURGE_DELAY_MS };
    for (option, value) in
        [(mi_option_purge_delay, delay_ms), (mi_option_arena_purge_mult, ARENA_DELAY_FACTOR)]
    {
        // SAFETY: the call only stores a number, and there is no other thread that could read it.
        // As a default, it leaves `MIMALLOC_PURGE_DELAY` in force.
        unsafe { mi_option_set_default(option, value) };
    }
}

/// Returns large freed buffers now, and all that this thread has freed. mimalloc does that only during later allocations,
/// so an idle server would keep them.
pub(super) fn release_freed() {
    // SAFETY: it is thread-safe and has no preconditions.
    unsafe { libmimalloc_sys::mi_collect(true) };
}

/// Never returns. A blocking thread ends when it is idle. mimalloc keeps what that thread has freed until another one
/// needs as much, so each such thread would add to the process.
pub(super) async fn keep_releasing() {
    loop {
        tokio::time::sleep(RELEASE_INTERVAL).await;
        release_freed();
    }
}
