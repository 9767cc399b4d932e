//! Wake-ups of waiting readers and syncs. Loom checks the interleavings of the log's own source files, and further
//! tests use a real log.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};

use wal::{Options, Version};
use wal_sim::SimDisk;

use crate::common::*;

/// Loom's types in place of `wal/src/sync.rs`.
mod sync {
    pub(crate) use loom::sync::atomic::{AtomicU64, AtomicUsize, Ordering, fence};
    pub(crate) use loom::thread::{Thread, current as current_thread, park};

    pub(crate) struct Mutex<T>(loom::sync::Mutex<T>);

    impl<T> Mutex<T> {
        pub(crate) fn new(value: T) -> Self {
            Self(loom::sync::Mutex::new(value))
        }

        pub(crate) fn lock(&self) -> loom::sync::MutexGuard<'_, T> {
            self.0.lock().unwrap()
        }
    }
}

#[path = "../../src/sync_queue.rs"]
mod sync_queue;
#[path = "../../src/watermark.rs"]
mod watermark;

use sync_queue::SyncQueue;
use watermark::Watermark;

/// Checks every interleaving of a model. With more than two threads it allows only two preemptions, because the full
/// search would take hours.
fn check(threads: usize, model: impl Fn() + Sync + Send + 'static) {
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = (threads > 2).then_some(2);
    builder.check(model);
}

/// Sets the watermark to each of `to`, while other threads wait for each of `above`. A lost wake-up is a deadlock,
/// which loom reports.
fn explore(to: &'static [u64], above: &'static [u64]) {
    check(1 + above.len(), move || {
        let mark = loom::sync::Arc::new(Watermark::new(Version(0)));
        let waiters: Vec<_> = above
            .iter()
            .map(|above| {
                let mark = loom::sync::Arc::clone(&mark);
                loom::thread::spawn(move || {
                    loom::future::block_on(mark.passed(Version(*above)));
                    assert!(mark.get() > Version(*above));
                })
            })
            .collect();
        to.iter().for_each(|to| mark.set(Version(*to)));
        waiters.into_iter().for_each(|waiter| waiter.join().unwrap());
    });
}

#[test]
fn no_order_of_parking_and_publishing_loses_a_wake_up() {
    explore(&[1], &[0]);
    explore(&[1, 2], &[1]);
    explore(&[1], &[0, 0]);
    explore(&[1, 2], &[0, 1]);
}

#[test]
fn woken_waiter_sees_earlier_writes() {
    check(2, || {
        let shared = loom::sync::Arc::new((Watermark::new(Version(0)), loom::cell::UnsafeCell::new(0)));
        let writer = loom::sync::Arc::clone(&shared);
        #[allow(unsafe_code)]
        let writer = loom::thread::spawn(move || {
            // SAFETY: loom checks that no read is concurrent, which is the point of the test.
            writer.1.with_mut(|body| unsafe { *body = 7 });
            writer.0.set(Version(1));
        });
        loom::future::block_on(shared.0.passed(Version(0)));
        #[allow(unsafe_code)]
        // SAFETY: as above.
        let seen = shared.1.with(|body| unsafe { *body });
        assert_eq!(seen, 7);
        writer.join().unwrap();
    });
}

#[test]
fn cancelled_waiter_does_not_consume_a_wake_up() {
    check(3, || {
        let mark = loom::sync::Arc::new(Watermark::new(Version(0)));
        let given_up = {
            let mark = loom::sync::Arc::clone(&mark);
            loom::thread::spawn(move || {
                let mut waits = pin!(mark.passed(Version(0)));
                let _ = waits.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            })
        };
        let waiter = {
            let mark = loom::sync::Arc::clone(&mark);
            loom::thread::spawn(move || loom::future::block_on(mark.passed(Version(0))))
        };
        mark.set(Version(1));
        given_up.join().unwrap();
        waiter.join().unwrap();
    });
}

/// Each thread appends one record and syncs, as `Wal::sync` does. A sync covers the records appended before it began.
fn explore_sync_queue(threads: usize) {
    check(threads, move || {
        let log = loom::sync::Arc::new((SyncQueue::new(), sync::AtomicU64::new(0), sync::AtomicU64::new(0)));
        let append_and_sync = |log: &(SyncQueue, sync::AtomicU64, sync::AtomicU64)| {
            let (sync_queue, next, durable) = log;
            let load = |mark: &sync::AtomicU64| mark.load(sync::Ordering::Acquire);
            let wanted = next.fetch_add(1, sync::Ordering::AcqRel) + 1;
            if let Some(permit) = sync_queue.acquire_unless(Version(wanted), || load(durable) >= wanted) {
                let until = load(next);
                durable.store(until, sync::Ordering::Release);
                permit.complete(Version(until));
            }
            assert!(load(durable) >= wanted);
        };
        let others: Vec<_> = (1..threads)
            .map(|_| {
                let log = loom::sync::Arc::clone(&log);
                loom::thread::spawn(move || append_and_sync(&log))
            })
            .collect();
        append_and_sync(&log);
        others.into_iter().for_each(|other| other.join().unwrap());
    });
}

#[test]
fn sync_queue_wakes_every_waiter_and_none_too_early() {
    explore_sync_queue(2);
    explore_sync_queue(3);
}

/// After a failed sync the permit is dropped without covering any waiter, so each gets the permit in turn.
#[test]
fn permit_passes_to_each_waiter_after_failed_syncs() {
    check(3, || {
        let sync_queue = loom::sync::Arc::new(SyncQueue::new());
        let others: Vec<_> = (0..2)
            .map(|_| {
                let sync_queue = loom::sync::Arc::clone(&sync_queue);
                loom::thread::spawn(move || {
                    assert!(sync_queue.acquire_unless(Version(1), || false).is_some())
                })
            })
            .collect();
        assert!(sync_queue.acquire_unless(Version(1), || false).is_some());
        others.into_iter().for_each(|other| other.join().unwrap());
    });
}

/// Wakes a thread and counts the wake-ups.
struct Unpark(Thread, AtomicUsize);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.unpark();
    }
}

/// Runs a future to completion and returns how often it was woken.
fn block_on(future: impl Future<Output = ()>) -> usize {
    let unpark = Arc::new(Unpark(thread::current(), AtomicUsize::new(0)));
    let waker = Waker::from(Arc::clone(&unpark));
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(()) => return unpark.1.load(Ordering::Relaxed),
            Poll::Pending => thread::park(),
        }
    }
}

#[test]
fn readers_wait_at_the_end_and_resume_after_each_append() {
    const RECORDS: u64 = 5_000;
    let disk = SimDisk::new();
    let (wal, _) = open_with(&disk, Options::default()).unwrap();
    let wal = &wal;
    thread::scope(|threads| {
        for _ in 0..4 {
            threads.spawn(|| {
                let mut reader = wal.reader(Version(0));
                for version in 0..RECORDS {
                    let woken = block_on(reader.ready());
                    assert!(woken <= 1, "woken once, for what it waits for");
                    assert_eq!(reader.next().unwrap().unwrap().body, body(version));
                }
            });
        }
        append(wal, 0, RECORDS);
    });
}

#[test]
fn reader_waits_for_new_records_after_a_truncation() {
    let disk = SimDisk::new();
    let (wal, _) = open_with(&disk, Options::default()).unwrap();
    append(&wal, 0, 10);
    let reader = wal.reader(Version(8));
    wal.cut_from(Version(5), 0).unwrap();
    let mut waits = pin!(reader.ready());
    let mut poll = || waits.as_mut().poll(&mut Context::from_waker(Waker::noop()));
    assert_eq!(poll(), Poll::Pending);
    append(&wal, 5, 8);
    assert_eq!(poll(), Poll::Pending);
    append(&wal, 8, 9);
    assert_eq!(poll(), Poll::Ready(()));
}
