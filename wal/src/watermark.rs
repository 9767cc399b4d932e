//! Wakes tasks that wait for a published position, without losing a wake-up when publishing races with parking. This
//! file is self-contained, so that `wal/tests/it/handover.rs` can compile it against loom and check every interleaving.

use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use super::Version;
use super::sync::{AtomicU64, AtomicUsize, Mutex, Ordering, fence};

/// A position that one side sets and any number of tasks wait for, without polling. Setting it takes no lock while no
/// task waits.
pub struct Watermark {
    at: AtomicU64,
    /// Number of waiters. Read without the lock.
    parked: AtomicUsize,
    waiting: Mutex<Waiting>,
}

#[derive(Default)]
struct Waiting {
    tickets: u64,
    /// For each ticket, a waker and the position that the watermark must exceed.
    wakers: BTreeMap<u64, (u64, Waker)>,
}

impl Watermark {
    /// A watermark at `at`.
    #[must_use]
    pub fn new(at: Version) -> Self {
        Self {
            at: AtomicU64::new(at.0),
            parked: AtomicUsize::new(0),
            waiting: Mutex::new(Waiting::default()),
        }
    }

    /// The current position. All writes that preceded setting it are visible to the caller.
    #[must_use]
    #[inline]
    pub fn get(&self) -> Version {
        Version(self.at.load(Ordering::Acquire))
    }

    /// Moves the position forwards, or backwards after a truncation, and wakes the waiters that it has passed.
    pub fn set(&self, to: Version) {
        self.set_with(to, || ());
    }

    /// Like [`set`](Self::set), and calls `before_waking` once the new position is visible.
    pub fn set_with(&self, to: Version, before_waking: impl FnOnce()) {
        self.at.store(to.0, Ordering::Release);
        before_waking();
        // Pairs with the fence in `poll`: either this thread sees the waiter, or the waiter sees the new position.
        fence(Ordering::SeqCst);
        if self.parked.load(Ordering::Relaxed) > 0 {
            self.wake();
        }
    }

    #[cold]
    fn wake(&self) {
        let woken: Vec<_> = {
            let mut waiting = self.waiting.lock();
            let at = self.get().0;
            let passed = waiting.wakers.extract_if(.., |_, (above, _)| *above < at);
            let woken = passed.map(|(_, (_, waker))| waker).collect();
            self.parked.store(waiting.wakers.len(), Ordering::Relaxed);
            woken
        };
        woken.into_iter().for_each(Waker::wake);
    }

    /// Waits until the position is above `version`. Cancel safe.
    pub fn passed(&self, version: Version) -> Passed<'_> {
        Passed { watermark: self, above: version.0, ticket: None }
    }
}

impl fmt::Debug for Watermark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watermark").field("at", &self.get()).finish_non_exhaustive()
    }
}

/// See [`Watermark::passed`].
#[must_use = "futures do nothing unless polled"]
pub struct Passed<'a> {
    watermark: &'a Watermark,
    above: u64,
    ticket: Option<u64>,
}

impl Passed<'_> {
    fn is_passed(&self) -> bool {
        self.watermark.get().0 > self.above
    }
}

impl Future for Passed<'_> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.is_passed() {
            return Poll::Ready(());
        }
        let mut waiting = self.watermark.waiting.lock();
        let ticket = *self.ticket.get_or_insert_with(|| {
            waiting.tickets += 1;
            waiting.tickets
        });
        waiting.wakers.insert(ticket, (self.above, context.waker().clone()));
        self.watermark.parked.store(waiting.wakers.len(), Ordering::Relaxed);
        drop(waiting);
        fence(Ordering::SeqCst); // see `set`
        if self.is_passed() { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl Drop for Passed<'_> {
    fn drop(&mut self) {
        let Some(ticket) = self.ticket else { return };
        let mut waiting = self.watermark.waiting.lock();
        waiting.wakers.remove(&ticket);
        self.watermark.parked.store(waiting.wakers.len(), Ordering::Relaxed);
    }
}

impl fmt::Debug for Passed<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Passed").field("above", &self.above).finish_non_exhaustive()
    }
}
