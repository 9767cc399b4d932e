//! Collects the outcomes of messages that are submitted together.

use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::FutureExt as _;
use model::{Code, Error, Result};
use parking_lot::Mutex;
use routing::PendingSync;
use tokio::sync::oneshot;

/// One result for each submitted message, once all are durable or have failed. Dropping it cancels nothing.
///
/// After an error that is not [bad content](is_bad_content), the client may send the message again.
#[derive(Debug)]
pub struct Stored {
    receiver: oneshot::Receiver<Written>,
    count: usize,
    written: Option<Written>,
}

impl Stored {
    /// Waits for all messages.
    ///
    /// # Errors
    /// That of the first message that has failed.
    pub async fn all(self) -> Result<()> {
        self.await.into_iter().collect()
    }

    /// Waits until the messages can be read, but not for the disk.
    pub async fn written(self) -> Written {
        match self.written {
            Some(written) => written,
            None => self.receiver.await.unwrap_or_else(|_| Written::abandoned(self.count)),
        }
    }
}

impl Future for Stored {
    type Output = Vec<Result<()>>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { receiver, count, written } = self.get_mut();
        if let Some(written) = written {
            return written.poll_unpin(cx);
        }
        let received = ready!(receiver.poll_unpin(cx));
        written.insert(received.unwrap_or_else(|_| Written::abandoned(*count))).poll_unpin(cx)
    }
}

/// Messages that may be delivered, but not yet acknowledged. It resolves to their results once they are durable.
#[derive(Debug, Default)]
pub struct Written {
    /// One for each message. A success can still become a failure.
    pub results: Vec<Result<()>>,
    syncs: Vec<(Range<usize>, PendingSync)>,
}

impl Written {
    /// Results that wait for nothing.
    #[must_use]
    pub const fn new(results: Vec<Result<()>>) -> Self {
        Self { results, syncs: Vec::new() }
    }

    /// For `count` messages whose task has ended with the server.
    #[must_use]
    pub fn abandoned(count: usize) -> Self {
        Self::new(vec![Err(Error::of(Code::ShuttingDown)); count])
    }

    /// Makes the messages at `indexes` wait for `sync`.
    pub fn add_sync(&mut self, indexes: Range<usize>, sync: &PendingSync) {
        match self.syncs.last_mut() {
            Some((last, known)) if last.end == indexes.start && known.ptr_eq(sync) => last.end = indexes.end,
            _ => self.syncs.push((indexes, sync.clone())),
        }
    }

    /// Takes the outcomes of `part`, whose messages are at `indexes` here.
    pub fn merge(&mut self, indexes: &[usize], part: Self) {
        for (index, result) in indexes.iter().zip(part.results) {
            if let Some(slot) = self.results.get_mut(*index) {
                *slot = result;
            }
        }
        for (range, sync) in part.syncs {
            indexes.get(range).into_iter().flatten().for_each(|at| self.add_sync(*at..at + 1, &sync));
        }
    }
}

impl Future for Written {
    type Output = Vec<Result<()>>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { results, syncs } = self.get_mut();
        while let Some((indexes, sync)) = syncs.last_mut() {
            if let Err(error) = ready!(sync.poll_unpin(cx)) {
                results.get_mut(indexes.clone()).unwrap_or_default().fill(Err(error));
            }
            syncs.pop();
        }
        Poll::Ready(std::mem::take(results))
    }
}

/// Whether the message itself is the cause, so that it would fail again.
pub fn is_bad_content(error: &Error) -> bool {
    matches!(error.code(), Code::MqttPayload | Code::MqttTooLarge)
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Severity {
    Acknowledged,
    Retried,
    Refused,
}

fn severity(error: &Error) -> Severity {
    match error.code() {
        _ if is_bad_content(error) => Severity::Acknowledged,
        Code::TypeChanged => Severity::Retried,
        _ => Severity::Refused,
    }
}

/// Completes its [`Stored`] when the last reference is dropped.
pub struct Receipt {
    written: Mutex<Written>,
    sender: Option<oneshot::Sender<Written>>,
    needs_sync: bool,
}

impl Receipt {
    /// A receipt for `count` messages, and the future of their results.
    pub fn new(count: usize) -> (Arc<Self>, Stored) {
        Self::with_sync(count, true)
    }

    /// Like [`Self::new`]. Messages that get no acknowledgement need no fsync of their own.
    pub fn with_sync(count: usize, needs_sync: bool) -> (Arc<Self>, Stored) {
        let (sender, receiver) = oneshot::channel();
        let written = Mutex::new(Written::new(vec![Ok(()); count]));
        (
            Arc::new(Self { written, sender: Some(sender), needs_sync }),
            Stored { receiver, count, written: None },
        )
    }

    /// Keeps the first of the most serious errors of a message, so that one that is acknowledged hides no other.
    pub fn fail(&self, index: usize, error: Error) {
        if let Some(result) = self.written.lock().results.get_mut(index)
            && result.as_ref().err().map(severity) < Some(severity(&error))
        {
            *result = Err(error);
        }
    }

    /// Whether the message at `index` has failed so far in a way that its client will be told of.
    pub fn is_refused(&self, index: usize) -> bool {
        matches!(self.written.lock().results.get(index), Some(Err(error)) if severity(error) == Severity::Refused)
    }

    /// For a write that holds rows of the message at `index`.
    pub fn ticket(self: &Arc<Self>, index: usize) -> Ticket {
        self.shared_ticket(index..index + 1)
    }

    /// For a write that holds the rows of several messages.
    pub fn shared_ticket(self: &Arc<Self>, indexes: Range<usize>) -> Ticket {
        Ticket { receipt: Arc::clone(self), indexes, is_finished: false }
    }
}

impl Drop for Receipt {
    fn drop(&mut self) {
        if let Some(sender) = self.sender.take() {
            // The connection may have closed.
            let _ = sender.send(std::mem::take(self.written.get_mut()));
        }
    }
}

/// One write that messages wait for. They fail if this is dropped without an outcome.
pub struct Ticket {
    receipt: Arc<Receipt>,
    indexes: Range<usize>,
    is_finished: bool,
}

impl Ticket {
    /// Identifies the caller, if that waits for the fsync.
    pub(crate) fn waiter(&self) -> Option<usize> {
        self.receipt.needs_sync.then(|| Arc::as_ptr(&self.receipt).addr())
    }

    /// Takes the outcome of the write, which has the fsync that it still needs.
    pub(crate) fn finish(&mut self, outcome: Result<Option<&PendingSync>>) {
        self.is_finished = true;
        match outcome {
            Ok(Some(sync)) if self.receipt.needs_sync => {
                self.receipt.written.lock().add_sync(self.indexes.clone(), sync);
            }
            Ok(_) => {}
            Err(error) => self.fail(&error),
        }
    }

    fn fail(&self, error: &Error) {
        self.indexes.clone().for_each(|index| self.receipt.fail(index, error.clone()));
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        if !self.is_finished {
            self.fail(&Error::of(Code::ShuttingDown));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn written_messages_wait_for_their_own_syncs() {
        let (receipt, stored) = Receipt::new(3);
        let (finish, finished) = oneshot::channel();
        let sync: PendingSync = finished.map(Result::unwrap).boxed().shared();
        receipt.shared_ticket(1..3).finish(Ok(Some(&sync)));
        drop(receipt);
        let mut written = Written::new(vec![Ok(()); 5]);
        written.merge(&[0, 2, 4], stored.written().now_or_never().unwrap());
        assert!(written.results.iter().all(Result::is_ok) && (&mut written).now_or_never().is_none());

        finish.send(Err(Error::of(Code::Io))).unwrap();
        let results = written.now_or_never().unwrap();
        assert_eq!(Vec::from_iter(results.iter().map(Result::is_ok)), [true, true, false, true, false]);
    }

    #[test]
    fn a_failure_to_store_outranks_bad_content() {
        let (receipt, stored) = Receipt::new(3);
        for code in [Code::MqttPayload, Code::NoDiskSpace, Code::TypeChanged, Code::NotLeader] {
            receipt.fail(0, Error::of(code));
        }
        receipt.ticket(1).finish(Err(Error::of(Code::MqttPayload)));
        drop(receipt);
        let codes = stored.now_or_never().unwrap().into_iter().map(|result| result.err().map(|e| e.code()));
        assert_eq!(Vec::from_iter(codes), [Some(Code::NoDiskSpace), Some(Code::MqttPayload), None]);
    }
}
