//! Makes requests to the store: counts them, and classifies their errors.

use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use model::{Code, Error, Result, invariant};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use super::name::{ObjectName, PART_BYTES};
use super::store::ColdStore;

const LENGTHS_AT_ONCE: usize = 16;
/// How many threads wait a whole timeout for a failing store. The rest of the read pool stays free for cached reads.
pub(super) const LONG_WAITS_MAX: usize = 24;

/// An object, with the length of its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Object {
    pub(crate) name: ObjectName,
    pub(crate) bytes: u64,
}

#[derive(Clone, Copy, Debug)]
enum Wait {
    ForAnswer,
    /// The request must be ready at once, and needs no runtime.
    Never,
}

#[derive(Debug, Default)]
pub(super) struct Counters {
    pub(super) requests: AtomicU64,
    pub(super) failed_requests: AtomicU64,
    pub(super) downloaded_bytes: AtomicU64,
    pub(super) uploaded_bytes: AtomicU64,
    /// Requests that have succeeded. It tells a busy store from one that hangs.
    pub(super) answers: AtomicU64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Fault {
    pub(super) last_error: Option<String>,
    pub(super) is_failing: bool,
}

#[derive(Debug)]
pub(super) struct Client {
    pub(super) store: Arc<dyn ColdStore>,
    pub(super) timeout: Duration,
    pub(super) counters: Counters,
    pub(super) fault: Mutex<Fault>,
    pub(super) long_waits: Semaphore,
    closed: watch::Sender<bool>,
}

impl Client {
    pub(super) fn new(store: Arc<dyn ColdStore>, timeout: Duration) -> Self {
        let (long_waits, closed) = (Semaphore::new(LONG_WAITS_MAX), watch::Sender::new(false));
        Self { store, timeout, counters: Counters::default(), fault: Mutex::default(), long_waits, closed }
    }

    pub(super) fn close(&self) {
        self.closed.send_replace(true);
    }

    pub(super) fn ensure_open(&self) -> Result<()> {
        if *self.closed.borrow() { Err(stopping()) } else { Ok(()) }
    }

    /// Awaits `future`, unless the tier is closed first. A simulated store has no timer, so it gets its timeout here.
    pub(super) async fn until_closed<T>(&self, future: BoxFuture<'static, T>) -> Result<T> {
        let mut closed = self.closed.subscribe();
        let closed = async move { closed.wait_for(|is_closed| *is_closed).await.is_ok() };
        let is_simulated = self.store.simulated_wait().is_some();
        tokio::select! {
            biased;
            _ = closed => Err(stopping()),
            outcome = future => Ok(outcome),
            () = tokio::time::sleep(self.timeout), if is_simulated => Err(no_answer(self.timeout)),
        }
    }

    /// The store's error, if it is failing and [`Counters::failed_requests`] has grown beyond `failed_before`.
    pub(super) fn failure_since(&self, failed_before: u64) -> Option<Error> {
        let has_failed = self.counters.failed_requests.load(Ordering::Relaxed) > failed_before;
        let fault = self.fault.lock();
        let message = fault.last_error.as_ref().filter(|_| has_failed && fault.is_failing)?;
        Some(Error::text(Code::ColdStoreUnavailable, message.clone()))
    }

    async fn request<T>(&self, wait: Wait, request: BoxFuture<'static, Result<T>>) -> Result<T> {
        self.counters.requests.fetch_add(1, Ordering::Relaxed);
        let outcome = match wait {
            Wait::ForAnswer => self.until_closed(request).await,
            Wait::Never => request.now_or_never().ok_or_else(|| no_answer(self.timeout)),
        };
        let answer = outcome??;
        self.counters.answers.fetch_add(1, Ordering::Relaxed);
        self.fault.lock().is_failing = false;
        Ok(answer)
    }

    /// Counts a failed request. Whatever the store has reported becomes one of the two codes of the cold tier.
    fn failed(&self, object: ObjectName, error: Error) -> Error {
        self.counters.failed_requests.fetch_add(1, Ordering::Relaxed);
        let error = match error.code() {
            Code::ColdObjectLost | Code::ColdStoreUnavailable => error,
            _ => Error::with(Code::ColdStoreUnavailable, error.message()),
        };
        self.record_fault(error.about(format_args!("object={object}")))
    }

    /// Records `error` as the last fault, and returns it.
    pub(super) fn record_fault(&self, error: Error) -> Error {
        let is_failing = error.code() == Code::ColdStoreUnavailable;
        let fault = Fault { last_error: Some(error.message().to_owned()), is_failing };
        let before = std::mem::replace(&mut *self.fault.lock(), fault);
        if is_failing && !before.is_failing {
            tracing::warn!(%error, "the cold store is unavailable");
        }
        error
    }

    fn lost(&self, object: ObjectName, what: impl Display) -> Error {
        self.record_fault(Error::with(Code::ColdObjectLost, format_args!("{what}: object={object}")))
    }

    /// The error for bytes that have failed their checksum twice.
    pub(super) fn mismatch(&self, object: Object, offset: u64) -> Error {
        self.lost(object.name, format_args!("checksum mismatch at byte {offset}"))
    }

    pub(super) async fn put(&self, object: ObjectName, part: u64, bytes: Bytes) -> Result<()> {
        let length = bytes.len() as u64;
        let request = self.store.put(&object.key(part), bytes);
        self.request(Wait::ForAnswer, request).await.map_err(|e| self.failed(object, e))?;
        self.counters.uploaded_bytes.fetch_add(length, Ordering::Relaxed);
        Ok(())
    }

    /// Reads a range of the file that lies within one part. The result has its length.
    pub(super) async fn get(&self, object: Object, range: Range<u64>) -> Result<Bytes> {
        self.get_with(Wait::ForAnswer, object, range).await
    }

    /// Like [`get`](Self::get), from a simulated store.
    pub(super) fn get_at_once(&self, object: Object, range: Range<u64>) -> Result<Bytes> {
        self.ensure_open()?;
        self.get_with(Wait::Never, object, range)
            .now_or_never()
            .unwrap_or_else(|| Err(no_answer(self.timeout)))
    }

    async fn get_with(&self, wait: Wait, object: Object, range: Range<u64>) -> Result<Bytes> {
        let part = range.start / PART_BYTES;
        let base = part * PART_BYTES;
        let is_within = range.start < range.end && range.end <= object.bytes.min(base + PART_BYTES);
        invariant::ensure(is_within, "a request lies within one part of an object")?;
        let request = self.store.get(&object.name.key(part), range.start - base..range.end - base);
        let bytes = self.request(wait, request).await.map_err(|e| self.failed(object.name, e))?;
        let (received, expected) = (bytes.len() as u64, range.end - range.start);
        self.counters.downloaded_bytes.fetch_add(received, Ordering::Relaxed);
        if received == expected {
            return Ok(bytes);
        }
        // Only the stored length tells a short object from a response that was cut.
        self.check_part(wait, object, part).await?;
        let cut = format!("incomplete response: received={received} expected={expected}");
        Err(self.failed(object.name, Error::with(Code::ColdStoreUnavailable, cut)))
    }

    pub(super) async fn check_length(self: Arc<Self>, object: Object) -> Result<()> {
        let checks = stream::iter(0..object.bytes.div_ceil(PART_BYTES)).map(move |part| {
            let client = Arc::clone(&self);
            async move { client.check_part(Wait::ForAnswer, object, part).await }.boxed()
        });
        checks.buffered(LENGTHS_AT_ONCE).boxed().try_collect::<()>().await
    }

    async fn check_part(&self, wait: Wait, object: Object, part: u64) -> Result<()> {
        let expected = object.bytes.saturating_sub(part * PART_BYTES).min(PART_BYTES);
        let request = self.store.length(&object.name.key(part));
        match self.request(wait, request).await.map_err(|e| self.failed(object.name, e))? {
            Some(bytes) if bytes == expected => Ok(()),
            Some(bytes) => {
                Err(self
                    .lost(object.name, format_args!("part {part} has {bytes} bytes instead of {expected}")))
            }
            None => Err(self.lost(object.name, format_args!("part {part} is missing"))),
        }
    }
}

pub(super) fn no_answer(limit: Duration) -> Error {
    Error::with(Code::ColdStoreUnavailable, format_args!("no answer within {limit:?}"))
}

fn stopping() -> Error {
    Error::with(Code::ColdStoreUnavailable, "the server is stopping")
}
