//! The bounded queue between the readers of a consume stream and its transport.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures::Stream;
use model::{Code, Error, Result};
use parking_lot::Mutex;
use prost::Message as _;
use proto::v1;
use proto::v1::consume_response::Event;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// Bounds the memory that a client which does not read can hold. A larger message is queued alone.
const QUEUED_BYTES_MAX: u32 = 2 << 20;

#[derive(Debug)]
struct Queued {
    response: v1::ConsumeResponse,
    _room: OwnedSemaphorePermit,
}

/// The readers' end.
#[derive(Debug)]
pub(super) struct Sender {
    queue: mpsc::Sender<Queued>,
    room: Arc<Semaphore>,
}

impl Sender {
    /// Returns when the client is gone.
    pub(super) async fn closed(&self) {
        self.queue.closed().await;
    }

    /// Queues an event, waiting while the queue is full. Fails if the client has left.
    pub(super) async fn send(&self, event: Event) -> Result<()> {
        let gone = || Error::of(Code::Terminated);
        let response = v1::ConsumeResponse { event: Some(event) };
        let bytes = u32::try_from(response.encoded_len()).unwrap_or(u32::MAX).min(QUEUED_BYTES_MAX);
        let room = Arc::clone(&self.room).acquire_many_owned(bytes).await.map_err(|_| gone())?;
        self.queue.send(Queued { response, _room: room }).await.map_err(|_| gone())
    }
}

#[derive(Debug)]
struct ReceiverState {
    /// `None` once closed.
    queue: Option<mpsc::Receiver<Queued>>,
    /// The reason for closing, until the transport has taken it.
    error: Option<Error>,
    transport: Option<Waker>,
}

/// Creates a queue of up to `capacity` messages.
pub(super) fn channel(capacity: usize) -> (Sender, Receiver, Closer) {
    let (sender, queue) = mpsc::channel(capacity);
    let sender = Sender { queue: sender, room: Arc::new(Semaphore::new(QUEUED_BYTES_MAX as usize)) };
    let state = Arc::new(Mutex::new(ReceiverState { queue: Some(queue), error: None, transport: None }));
    (sender, Receiver(Arc::clone(&state)), Closer(state))
}

/// The transport's end.
#[derive(Debug)]
pub(super) struct Receiver(Arc<Mutex<ReceiverState>>);

impl Stream for Receiver {
    type Item = Result<v1::ConsumeResponse>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let mut state = self.0.lock();
        let ReceiverState { queue, error, transport } = &mut *state;
        let Some(queue) = queue else { return Poll::Ready(error.take().map(Err)) };
        let next = queue.poll_recv(cx);
        if next.is_pending() {
            *transport = Some(cx.waker().clone());
        }
        next.map(|queued| queued.map(|queued| Ok(queued.response)))
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        // Wakes the senders.
        self.0.lock().queue = None;
    }
}

/// Ends the stream and frees the queue, even while the transport is not polling it.
#[derive(Debug)]
pub(super) struct Closer(Arc<Mutex<ReceiverState>>);

impl Closer {
    /// Discards the queued messages. The client receives `error` next.
    pub(super) fn close(self, error: Error) {
        let (queue, transport) = {
            let mut state = self.0.lock();
            state.error = Some(error);
            (state.queue.take(), state.transport.take())
        };
        drop(queue);
        if let Some(transport) = transport {
            transport.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, StreamExt as _};

    use super::*;

    const EVENT: Event = Event::Heartbeat(v1::HeartbeatResponse { denied_topics: Vec::new() });

    #[test]
    fn closing_drops_what_nobody_reads() {
        let (sender, mut receiver, closer) = channel(1);
        assert!(receiver.next().now_or_never().is_none());
        sender.send(EVENT).now_or_never().unwrap().unwrap();
        assert!(sender.send(EVENT).now_or_never().is_none(), "full");
        closer.close(Error::of(Code::Terminated));
        assert!(sender.send(EVENT).now_or_never().unwrap().is_err());
        assert!(receiver.next().now_or_never().unwrap().unwrap().is_err());
        assert!(receiver.next().now_or_never().unwrap().is_none());
    }

    #[test]
    fn senders_learn_that_the_client_is_gone() {
        let (sender, receiver, _closer) = channel(1);
        drop(receiver);
        assert!(sender.send(EVENT).now_or_never().unwrap().is_err());
    }

    #[test]
    fn the_queue_is_bounded_by_bytes() {
        let message = |bytes| {
            let block = v1::RowBlock { frame: vec![7; bytes].into(), ..v1::RowBlock::default() };
            let message = v1::Message { blocks: vec![block], ..v1::Message::default() };
            Event::Message(message)
        };
        let (sender, mut receiver, _closer) = channel(16);
        sender.send(message(1 << 20)).now_or_never().unwrap().unwrap();
        assert!(
            sender.send(message(1 << 20)).now_or_never().is_none(),
            "with what is around the rows it is too much"
        );
        assert!(receiver.next().now_or_never().unwrap().unwrap().is_ok());
        sender.send(message(64 << 20)).now_or_never().unwrap().expect("one at a time, however large");
        assert!(sender.send(message(1)).now_or_never().is_none());
    }
}
