//! Collects the outcomes of messages that are submitted together.

use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use model::{Code, Error, Result};
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// One result for each submitted message, once all are durable or have failed. Dropping it cancels nothing.
///
/// After an error that is not [bad content](is_bad_content), the client may send the message again.
#[derive(Debug)]
pub struct Stored {
    results: oneshot::Receiver<Vec<Result<()>>>,
    count: usize,
}

impl Stored {
    /// Waits for all messages.
    ///
    /// # Errors
    /// That of the first message that has failed.
    pub async fn all(self) -> Result<()> {
        self.await.into_iter().collect()
    }
}

impl Future for Stored {
    type Output = Vec<Result<()>>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let count = self.count;
        let abandoned = |_| vec![Err(Error::of(Code::ShuttingDown)); count];
        Pin::new(&mut self.results).poll(cx).map(|results| results.unwrap_or_else(abandoned))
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
    results: Mutex<Vec<Result<()>>>,
    sender: Option<oneshot::Sender<Vec<Result<()>>>>,
}

impl Receipt {
    /// A receipt for `count` messages, and the future of their results.
    pub fn new(count: usize) -> (Arc<Self>, Stored) {
        let (sender, results) = oneshot::channel();
        let receipt = Self { results: Mutex::new(vec![Ok(()); count]), sender: Some(sender) };
        (Arc::new(receipt), Stored { results, count })
    }

    /// Keeps the first of the most serious errors of a message, so that one that is acknowledged hides no other.
    pub fn fail(&self, index: usize, error: Error) {
        if let Some(result) = self.results.lock().get_mut(index)
            && result.as_ref().err().map(severity) < Some(severity(&error))
        {
            *result = Err(error);
        }
    }

    /// Whether the message at `index` has failed so far in a way that its client will be told of.
    pub fn is_refused(&self, index: usize) -> bool {
        matches!(self.results.lock().get(index), Some(Err(error)) if severity(error) == Severity::Refused)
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
            let _ = sender.send(std::mem::take(self.results.get_mut()));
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
    pub(crate) fn finish(&mut self, outcome: Result<()>) {
        self.is_finished = true;
        if let Err(error) = outcome {
            self.fail(&error);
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
    use futures::FutureExt as _;

    use super::*;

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
