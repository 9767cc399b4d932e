//! The queue between a result's encoder and its transport. It cancels results that the client does not read.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::Stream;
use model::{Clock as _, Code, Error, Result};
use parking_lot::Mutex;
use routing::SystemClock;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::mpsc::{self, Permit};

use crate::execution::result_memory::{MESSAGES_AHEAD, ResultMemory};

#[derive(Debug)]
struct Message<T> {
    item: Result<T>,
    is_last: bool,
}

/// The encoder's end of a result queue.
#[derive(Debug)]
pub struct ResultSender<T> {
    messages: mpsc::Sender<Message<T>>,
    queue: Arc<Shared<T>>,
    clock: Arc<SystemClock>,
    idle_timeout: Duration,
}

/// The transport's end of a result queue. Poll it only when the client can receive, and drop it when the client
/// leaves.
#[derive(Debug)]
pub struct ResultReceiver<T> {
    queue: Arc<Shared<T>>,
}

#[derive(Debug)]
struct Shared<T> {
    messages: Mutex<mpsc::Receiver<Message<T>>>,
    memory: Mutex<Option<Arc<ResultMemory>>>,
    /// Set when the last message is taken, so that the end of the stream goes out in the same packet.
    is_over: AtomicBool,
}

/// Creates the queue for one result.
pub(crate) fn result_queue<T>(
    clock: Arc<SystemClock>,
    idle_timeout: Duration,
) -> (ResultSender<T>, ResultReceiver<T>) {
    let (sender, receiver) = mpsc::channel(MESSAGES_AHEAD);
    let queue =
        Arc::new(Shared { messages: Mutex::new(receiver), memory: Mutex::default(), is_over: false.into() });
    let sender = ResultSender { messages: sender, queue: Arc::clone(&queue), clock, idle_timeout };
    (sender, ResultReceiver { queue })
}

impl<T> ResultSender<T> {
    /// Keeps the result's memory reserved for as long as messages are queued.
    pub fn hold(&self, memory: &Arc<ResultMemory>) {
        *self.queue.memory.lock() = Some(Arc::clone(memory));
    }

    /// Queues a message, waiting while the queue is full.
    ///
    /// # Errors
    /// [`Code::Terminated`] if the client has left, the idle timeout has passed or the query is killed, and
    /// [`Code::OutOfMemory`] if the result is evicted.
    pub async fn send(&self, item: T) -> Result<()> {
        self.put(item, false).await
    }

    /// Queues the last message and waits until the transport has taken all of them.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub async fn finish(&self, item: T) -> Result<()> {
        self.put(item, true).await?;
        // The transport may close the queue as soon as it has the last message.
        self.drained()
            .await
            .or_else(|error| if self.queue.is_over.load(Ordering::Acquire) { Ok(()) } else { Err(error) })
    }

    async fn put(&self, item: T, is_last: bool) -> Result<()> {
        let permit = match self.messages.try_reserve() {
            Ok(permit) => permit,
            Err(TrySendError::Closed(())) => return Err(gone()),
            Err(TrySendError::Full(())) => self.room().await?,
        };
        permit.send(Message { item: Ok(item), is_last });
        Ok(())
    }

    async fn room(&self) -> Result<Permit<'_, Message<T>>> {
        self.while_waiting(self.messages.reserve()).await?.map_err(|_| gone())
    }

    async fn drained(&self) -> Result<()> {
        // Each message that is taken restarts the idle timeout.
        for free in 1..=self.messages.max_capacity() {
            if self.messages.capacity() < free {
                self.while_waiting(self.messages.reserve_many(free)).await?.map(drop).map_err(|_| gone())?;
            }
        }
        Ok(())
    }

    async fn while_waiting<R>(&self, done: impl Future<Output = R>) -> Result<R> {
        let memory = self.queue.memory.lock().clone();
        tokio::select! {
            // The timeout wins a tie.
            biased;
            error = abandoned(memory.as_deref(), &self.clock, self.idle_timeout) => Err(error),
            done = done => Ok(done),
        }
    }

    /// Ends the result with an error. If the queue is full or the query was terminated, the error replaces the queued
    /// messages, and their memory is released.
    pub fn fail(&self, error: &Error) {
        if self.messages.capacity() == 0 || error.code() == Code::Terminated {
            let mut waiting = self.queue.messages.lock();
            while waiting.try_recv().is_ok() {}
            drop(waiting);
            self.queue.memory.lock().take();
        }
        // Fails only if the client has left.
        let _ = self.messages.try_send(Message { item: Err(error.clone()), is_last: true });
    }

    /// Returns when the client has left.
    pub async fn closed(&self) {
        self.messages.closed().await;
    }
}

/// Marks a result as waiting for its client. Returns when the idle timeout has passed, or the result is evicted or killed.
pub(crate) async fn abandoned(
    memory: Option<&ResultMemory>,
    clock: &SystemClock,
    idle_timeout: Duration,
) -> Error {
    let waiting = memory.map(ResultMemory::wait).unwrap_or_default();
    let killed = async {
        match memory {
            Some(memory) => memory.killed().await,
            None => std::future::pending().await,
        }
    };
    let idle_ns = i64::try_from(idle_timeout.as_nanos()).unwrap_or(i64::MAX);
    let until_ns = clock.now_ns().saturating_add(idle_ns);
    tokio::select! {
        biased;
        () = clock.sleep_until(until_ns) => {
            let text = format!("the result stayed unread for {} ms", idle_timeout.as_millis());
            Error::with(Code::Terminated, text)
                .hint("keep reading the result, drop it when done, or raise result_idle_timeout_ms")
        }
        error = waiting.evicted() => error,
        error = killed => error,
    }
}

fn gone() -> Error {
    Error::of(Code::Terminated)
}

impl<T> Stream for ResultReceiver<T> {
    type Item = Result<T>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<T>>> {
        if self.queue.is_over.load(Ordering::Acquire) {
            return Poll::Ready(None);
        }
        let message = ready!(self.queue.messages.lock().poll_recv(cx));
        self.queue.is_over.store(message.as_ref().is_none_or(|message| message.is_last), Ordering::Release);
        Poll::Ready(message.map(|message| message.item))
    }
}

impl<T> Drop for ResultReceiver<T> {
    fn drop(&mut self) {
        let mut messages = self.queue.messages.lock();
        messages.close();
        while messages.try_recv().is_ok() {}
        drop(messages);
        self.queue.memory.lock().take();
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use futures::{FutureExt as _, StreamExt as _};

    use super::*;

    const IDLE: Duration = Duration::from_mins(10);

    fn queue() -> (ResultSender<&'static str>, ResultReceiver<&'static str>, Arc<SystemClock>) {
        let clock = Arc::new(SystemClock::held());
        let (sender, stream) = result_queue(Arc::clone(&clock), IDLE);
        (sender, stream, clock)
    }

    async fn fill(sender: &ResultSender<&'static str>) {
        for _ in 0..MESSAGES_AHEAD {
            sender.send("rows").await.unwrap();
        }
    }

    fn pass(clock: &SystemClock, time: Duration) {
        clock.advance_ns(i64::try_from(time.as_nanos()).unwrap());
    }

    #[tokio::test]
    async fn the_idle_timeout_replaces_queued_messages_with_an_error() {
        let (sender, mut stream, clock) = queue();
        fill(&sender).await;
        let error = {
            let mut send = std::pin::pin!(sender.send("rows"));
            assert!(send.as_mut().now_or_never().is_none());
            pass(&clock, IDLE - Duration::from_mins(1));
            assert!(send.as_mut().now_or_never().is_none(), "not yet");
            pass(&clock, Duration::from_mins(1));
            send.await.unwrap_err()
        };
        assert_eq!(error.code(), Code::Terminated);
        sender.fail(&error);
        let error = stream.next().await.unwrap().unwrap_err();
        assert!(error.help().contains("result_idle_timeout_ms"), "{error}");
        drop(sender);
        assert!(stream.next().await.is_none());
    }

    #[tokio::test]
    async fn only_termination_replaces_the_messages_of_a_queue_with_room() {
        for (code, first) in [(Code::Terminated, Err(Code::Terminated)), (Code::Internal, Ok("rows"))] {
            let (sender, mut stream, _clock) = queue();
            sender.send("rows").await.unwrap();
            sender.fail(&Error::of(code));
            assert_eq!(stream.next().await.unwrap().map_err(|error| error.code()), first);
        }
    }

    #[tokio::test]
    async fn each_read_restarts_the_idle_timeout() {
        let (sender, mut stream, clock) = queue();
        fill(&sender).await;
        let mut taken = std::pin::pin!(sender.drained());
        for _ in 0..MESSAGES_AHEAD {
            assert!(taken.as_mut().now_or_never().is_none());
            pass(&clock, IDLE - Duration::from_mins(1));
            assert!(taken.as_mut().now_or_never().is_none());
            stream.next().await.unwrap().unwrap();
        }
        taken.await.unwrap();
    }

    #[tokio::test]
    async fn a_complete_but_unread_result_times_out() {
        let (sender, _stream, clock) = queue();
        let mut taken = std::pin::pin!(sender.finish("end"));
        assert!(taken.as_mut().now_or_never().is_none());
        pass(&clock, IDLE);
        assert_eq!(taken.await.unwrap_err().code(), Code::Terminated);
    }

    /// Otherwise clients reset the stream instead of waiting, and too many resets close an HTTP/2 connection.
    #[tokio::test]
    async fn the_stream_ends_with_its_last_message() {
        let (sender, mut stream, _clock) = queue();
        sender.send("rows").await.unwrap();
        assert!(sender.finish("end").now_or_never().is_none());
        assert!(stream.next().await.is_some_and(|message| message.is_ok()));
        assert!(stream.next().await.is_some_and(|message| message.is_ok()));
        assert_matches!(stream.next().now_or_never(), Some(None), "it waits for whoever puts messages in");
        drop(sender);
    }

    #[tokio::test]
    async fn a_result_is_complete_only_if_its_last_message_was_taken() {
        for (taken, expected) in [(1, Err(Code::Terminated)), (2, Ok(()))] {
            let (sender, stream, _clock) = queue();
            sender.send("rows").await.unwrap();
            let mut finish = std::pin::pin!(sender.finish("end"));
            assert!(finish.as_mut().now_or_never().is_none());
            assert_eq!(stream.take(taken).count().await, taken);
            assert_eq!(finish.await.map_err(|error| error.code()), expected);
        }
    }

    #[tokio::test]
    async fn a_client_that_goes_is_noticed() {
        let (sender, stream, _clock) = queue();
        fill(&sender).await;
        drop(stream);
        sender.closed().await;
        assert_eq!(sender.send("rows").await.unwrap_err().code(), Code::Terminated);
    }
}
