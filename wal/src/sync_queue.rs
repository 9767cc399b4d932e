//! Group commit: one thread syncs at a time. It then wakes the waiters that its fsync covered, and passes the permit to
//! one of the rest. The others keep sleeping, because a needless wake-up costs as much as an fsync on a fast disk. Like
//! [`watermark`](crate::watermark), this file is self-contained so that tests can compile it against loom.

use std::collections::VecDeque;
use std::sync::Arc;

use super::Version;
use super::sync::{AtomicUsize, Mutex, Ordering, Thread, current_thread, park};

pub(crate) struct SyncQueue(Mutex<Queue>);

struct Queue {
    is_taken: bool,
    waiting: VecDeque<Arc<Waiter>>,
}

struct Waiter {
    /// The waiter needs every version below this one to be durable.
    wanted: Version,
    thread: Thread,
    state: AtomicUsize,
}

const WAITING: usize = 0;
const SYNCED: usize = 1;
const LEADER: usize = 2;

impl Waiter {
    fn wake(&self, state: usize) {
        self.state.store(state, Ordering::Release);
        self.thread.unpark();
    }
}

/// The right to sync. Dropping it passes it to the next waiter.
pub(crate) struct SyncPermit<'a> {
    sync_queue: &'a SyncQueue,
    durable_next: Option<Version>,
}

impl SyncQueue {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(Queue { is_taken: false, waiting: VecDeque::new() }))
    }

    /// Waits for the permit. Returns `None` if another sync has [covered](SyncPermit::complete) `wanted` meanwhile, or
    /// if `is_done` returns true.
    pub(crate) fn acquire_unless(
        &self,
        wanted: Version,
        is_done: impl Fn() -> bool,
    ) -> Option<SyncPermit<'_>> {
        if is_done() {
            return None;
        }
        if let Some(waiter) = self.join(wanted) {
            loop {
                match waiter.state.load(Ordering::Acquire) {
                    SYNCED => return None,
                    LEADER => break,
                    _ => park(),
                }
            }
        }
        // Create the permit before the check, so that dropping it passes it on.
        let permit = SyncPermit { sync_queue: self, durable_next: None };
        (!is_done()).then_some(permit)
    }

    /// Takes the permit and returns `None` if it is free. Otherwise adds a waiter to the queue.
    fn join(&self, wanted: Version) -> Option<Arc<Waiter>> {
        let mut queue = self.0.lock();
        if !queue.is_taken {
            queue.is_taken = true;
            return None;
        }
        let waiter = Arc::new(Waiter { wanted, thread: current_thread(), state: AtomicUsize::new(WAITING) });
        queue.waiting.push_back(Arc::clone(&waiter));
        Some(waiter)
    }
}

impl SyncPermit<'_> {
    /// Releases the permit after a successful sync: every version below `next` is durable.
    pub(crate) fn complete(mut self, next: Version) {
        self.durable_next = Some(next);
    }
}

impl Drop for SyncPermit<'_> {
    fn drop(&mut self) {
        let (covered, leader) = {
            let mut queue = self.sync_queue.0.lock();
            let is_covered =
                |waiter: &Arc<Waiter>| self.durable_next.is_some_and(|next| waiter.wanted <= next);
            let (covered, rest): (VecDeque<_>, VecDeque<_>) = queue.waiting.drain(..).partition(is_covered);
            queue.waiting = rest;
            let leader = queue.waiting.pop_front();
            queue.is_taken = leader.is_some();
            (covered, leader)
        };
        // Wake the leader first, because the disk is idle until it runs.
        leader.iter().for_each(|waiter| waiter.wake(LEADER));
        covered.iter().for_each(|waiter| waiter.wake(SYNCED));
    }
}
