//! Group commit: one thread syncs at a time. It then wakes the waiters that its fsync covered, and passes the permit to
//! one of the rest. The others keep sleeping, because a needless wake-up costs as much as an fsync on a fast disk. Like
//! [`watermark`](crate::watermark), this file is self-contained so that tests can compile it against loom.

use std::collections::VecDeque;
use std::sync::Arc;

use super::Version;
use super::sync::{AtomicUsize, Mutex, Ordering, Thread, current_thread, park};

pub(crate) struct Turns(Mutex<Queue>);

struct Queue {
    is_taken: bool,
    waiting: VecDeque<Arc<Waiter>>,
}

struct Waiter {
    /// The waiter needs every version below this one to be durable.
    wanted: Version,
    thread: Thread,
    told: AtomicUsize,
}

const WAIT: usize = 0;
const SERVED: usize = 1;
const LEAD: usize = 2;

impl Waiter {
    fn tell(&self, what: usize) {
        self.told.store(what, Ordering::Release);
        self.thread.unpark();
    }
}

/// The right to sync. Dropping it passes it to the next waiter.
pub(crate) struct Turn<'a> {
    turns: &'a Turns,
    served: Option<Version>,
}

impl Turns {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(Queue { is_taken: false, waiting: VecDeque::new() }))
    }

    /// Waits for the permit. Returns `None` if another sync has [covered](SyncPermit::complete) `wanted` meanwhile, or
    /// if `is_done` returns true.
    pub(crate) fn take_unless(&self, wanted: Version, is_done: impl Fn() -> bool) -> Option<Turn<'_>> {
        if is_done() {
            return None;
        }
        if let Some(waiter) = self.join(wanted) {
            loop {
                match waiter.told.load(Ordering::Acquire) {
                    SERVED => return None,
                    LEAD => break,
                    _ => park(),
                }
            }
        }
        // Create the permit before the check, so that dropping it passes it on.
        let turn = Turn { turns: self, served: None };
        (!is_done()).then_some(turn)
    }

    /// Takes the permit and returns `None` if it is free. Otherwise adds a waiter to the queue.
    fn join(&self, wanted: Version) -> Option<Arc<Waiter>> {
        let mut queue = self.0.lock();
        if !queue.is_taken {
            queue.is_taken = true;
            return None;
        }
        let waiter = Arc::new(Waiter { wanted, thread: current_thread(), told: AtomicUsize::new(WAIT) });
        queue.waiting.push_back(Arc::clone(&waiter));
        Some(waiter)
    }
}

impl Turn<'_> {
    /// Releases the permit after a successful sync: every version below `next` is durable.
    pub(crate) fn serve(mut self, next: Version) {
        self.served = Some(next);
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let (served, leader) = {
            let mut queue = self.turns.0.lock();
            let is_served = |waiter: &Arc<Waiter>| self.served.is_some_and(|next| waiter.wanted <= next);
            let (served, rest): (VecDeque<_>, VecDeque<_>) = queue.waiting.drain(..).partition(is_served);
            queue.waiting = rest;
            let leader = queue.waiting.pop_front();
            queue.is_taken = leader.is_some();
            (served, leader)
        };
        // Wake the leader first, because the disk is idle until it runs.
        leader.iter().for_each(|waiter| waiter.tell(LEAD));
        served.iter().for_each(|waiter| waiter.tell(SERVED));
    }
}
