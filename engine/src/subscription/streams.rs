//! Which consume stream is a consumer's, and how one ends whose client does not read.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures::Stream;
use model::{Code, ConsumerId, Error};
use parking_lot::Mutex;
use prost::Message;
use proto::v1;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

/// What goes down a stream.
pub type Answer = Result<v1::ConsumeResponse, Error>;

/// The consume streams of all consumers: one each, the one that began last.
#[derive(Debug, Default)]
pub struct Streams(Mutex<Table>);

#[derive(Debug, Default)]
struct Table {
    begun: u64,
    /// Its number, and what tells it that another has begun.
    of: BTreeMap<ConsumerId, (u64, oneshot::Sender<()>)>,
}

impl Streams {
    /// A stream begins; one that the consumer has ends.
    pub fn begin(self: &Arc<Self>, consumer: ConsumerId) -> Place {
        let (sender, replaced) = oneshot::channel();
        let mut table = self.0.lock();
        table.begun += 1;
        let number = table.begun;
        // Dropping the earlier sender is what tells its stream.
        table.of.insert(consumer, (number, sender));
        Place { streams: Arc::clone(self), consumer, number, replaced }
    }
}

/// A stream's place; free again when this is dropped.
#[derive(Debug)]
pub struct Place {
    streams: Arc<Streams>,
    consumer: ConsumerId,
    number: u64,
    replaced: oneshot::Receiver<()>,
}

impl Place {
    /// Returns, once, when another stream of the consumer has begun.
    pub async fn replaced(&mut self) {
        let _ = (&mut self.replaced).await;
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut table = self.streams.0.lock();
        if table.of.get(&self.consumer).is_some_and(|(number, _)| *number == self.number) {
            table.of.remove(&self.consumer);
        }
    }
}

/// Bytes that answers may take while they wait for the transport: a client that does not read costs no more, but for one
/// answer that is larger.
const WAITING_BYTES: u32 = 2 << 20;

#[derive(Debug)]
struct Queued {
    answer: Answer,
    _room: OwnedSemaphorePermit,
}

/// Where answers are put in.
#[derive(Debug)]
pub struct Sender {
    queue: mpsc::Sender<Queued>,
    room: Arc<Semaphore>,
}

impl Sender {
    /// Returns when the client is gone.
    pub async fn closed(&self) {
        self.queue.closed().await;
    }

    /// Puts an answer in; waits where the client is behind.
    ///
    /// # Errors
    /// [`Code::Terminated`]: the client is gone.
    pub async fn send(&self, answer: Answer) -> Result<(), Error> {
        let gone = || Error::of(Code::Terminated);
        let bytes = answer.as_ref().map_or(0, Message::encoded_len);
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).min(WAITING_BYTES);
        let room = Arc::clone(&self.room).acquire_many_owned(bytes).await.map_err(|_| gone())?;
        self.queue.send(Queued { answer, _room: room }).await.map_err(|_| gone())
    }
}

#[derive(Debug)]
struct Outlet {
    /// `None` once closed.
    queue: Option<mpsc::Receiver<Queued>>,
    /// Why it was closed, until the transport has taken it.
    error: Option<Error>,
    transport: Option<Waker>,
}

/// A queue of `capacity` answers. The transport takes nothing of it while its client does not read: whoever closes it drops
/// what is queued without waiting for that.
pub fn answers(capacity: usize) -> (Sender, Answers, Closer) {
    let (sender, queue) = mpsc::channel(capacity);
    let sender = Sender { queue: sender, room: Arc::new(Semaphore::new(WAITING_BYTES as usize)) };
    let outlet = Arc::new(Mutex::new(Outlet { queue: Some(queue), error: None, transport: None }));
    (sender, Answers(Arc::clone(&outlet)), Closer(outlet))
}

/// The transport's end.
#[derive(Debug)]
pub struct Answers(Arc<Mutex<Outlet>>);

impl Stream for Answers {
    type Item = Answer;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Answer>> {
        let mut outlet = self.0.lock();
        let Outlet { queue, error, transport } = &mut *outlet;
        let Some(queue) = queue else { return Poll::Ready(error.take().map(Err)) };
        let next = queue.poll_recv(cx);
        if next.is_pending() {
            *transport = Some(cx.waker().clone());
        }
        next.map(|queued| queued.map(|queued| queued.answer))
    }
}

impl Drop for Answers {
    fn drop(&mut self) {
        // Senders learn by it that the client is gone.
        self.0.lock().queue = None;
    }
}

/// Ends the answers early.
#[derive(Debug)]
pub struct Closer(Arc<Mutex<Outlet>>);

impl Closer {
    /// Drops what is queued; the client is told `error` next.
    pub fn close(self, error: &Error) {
        let (queue, transport) = {
            let mut outlet = self.0.lock();
            outlet.error = Some(error.clone());
            (outlet.queue.take(), outlet.transport.take())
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

    const NOTHING: v1::ConsumeResponse = v1::ConsumeResponse { event: None };

    #[test]
    fn the_last_stream_of_a_consumer_is_the_one() {
        let streams = Arc::<Streams>::default();
        let (mut first, mut other) = (streams.begin(ConsumerId(1)), streams.begin(ConsumerId(2)));
        assert!(first.replaced().now_or_never().is_none());
        let mut second = streams.begin(ConsumerId(1));
        assert!(first.replaced().now_or_never().is_some());
        drop(first);
        assert!(second.replaced().now_or_never().is_none());
        assert!(other.replaced().now_or_never().is_none());
        drop((second, other));
        assert!(streams.0.lock().of.is_empty());
    }

    #[test]
    fn closing_drops_what_nobody_reads() {
        let (sender, mut answers, closer) = answers(1);
        assert!(answers.next().now_or_never().is_none());
        sender.send(Ok(NOTHING)).now_or_never().unwrap().unwrap();
        assert!(sender.send(Ok(NOTHING)).now_or_never().is_none(), "full");
        closer.close(&Error::of(Code::Terminated));
        assert!(sender.send(Ok(NOTHING)).now_or_never().unwrap().is_err());
        assert!(answers.next().now_or_never().unwrap().unwrap().is_err());
        assert!(answers.next().now_or_never().unwrap().is_none());
    }

    #[test]
    fn senders_learn_that_the_client_is_gone() {
        let (sender, answers, _closer) = answers(1);
        drop(answers);
        assert!(sender.send(Ok(NOTHING)).now_or_never().unwrap().is_err());
    }

    #[test]
    fn answers_that_wait_are_bounded_by_their_bytes() {
        let message = |bytes| {
            let block = v1::RowBlock { frame: vec![7; bytes].into(), ..v1::RowBlock::default() };
            let message = v1::Message { blocks: vec![block], ..v1::Message::default() };
            Ok(v1::ConsumeResponse { event: Some(v1::consume_response::Event::Message(message)) })
        };
        let (sender, mut answers, _closer) = answers(16);
        sender.send(message(1 << 20)).now_or_never().unwrap().unwrap();
        assert!(
            sender.send(message(1 << 20)).now_or_never().is_none(),
            "with what is around the rows it is too much"
        );
        assert!(answers.next().now_or_never().unwrap().unwrap().is_ok());
        sender.send(message(64 << 20)).now_or_never().unwrap().expect("one at a time, however large");
        assert!(sender.send(message(1)).now_or_never().is_none());
    }
}
