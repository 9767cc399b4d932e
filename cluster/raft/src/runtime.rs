//! tokio as openraft's runtime, with boxed messages in its channels and without very short sleeps.
//!
//! A tokio channel keeps blocks of 32 slots, also while it is empty. openraft has six channels for each group, and its
//! messages take hundreds of bytes.

use std::time::Duration;

use futures::future::{Either, Ready, ready};
use futures::{FutureExt as _, TryFutureExt as _};
use openraft::async_runtime::{Mpsc, MpscReceiver, MpscSender, MpscWeakSender, SendError, TryRecvError};
use openraft::impls::TokioRuntime;
use openraft::{AsyncRuntime, Instant as _};
use tokio::sync::mpsc::{self, Receiver, Sender, WeakSender};

/// openraft sleeps for up to this long between two reports of a flush. tokio would round that up to a millisecond or
/// two, during which nothing is committed.
const SKIPPED_SLEEP_MAX: Duration = Duration::from_micros(1);

/// Differs from [`TokioRuntime`] only in `Mpsc` and `sleep_until`.
#[derive(Debug)]
pub(crate) struct Runtime(TokioRuntime);

pub(crate) struct BoxedMpsc;

/// One end of a channel.
#[derive(Clone)]
pub(crate) struct End<E>(E);

impl Mpsc for BoxedMpsc {
    type Sender<T: Send> = End<Sender<Box<T>>>;
    type Receiver<T: Send> = End<Receiver<Box<T>>>;
    type WeakSender<T: Send> = End<WeakSender<Box<T>>>;

    fn channel<T: Send>(buffer: usize) -> (Self::Sender<T>, Self::Receiver<T>) {
        let (sender, receiver) = mpsc::channel(buffer);
        (End(sender), End(receiver))
    }
}

impl<T: Send> MpscSender<BoxedMpsc, T> for End<Sender<Box<T>>> {
    fn send(&self, message: T) -> impl Future<Output = Result<(), SendError<T>>> + Send {
        self.0.send(Box::new(message)).map_err(|error| SendError(*error.0))
    }

    fn downgrade(&self) -> End<WeakSender<Box<T>>> {
        End(self.0.downgrade())
    }
}

impl<T: Send> MpscWeakSender<BoxedMpsc, T> for End<WeakSender<Box<T>>> {
    fn upgrade(&self) -> Option<End<Sender<Box<T>>>> {
        self.0.upgrade().map(End)
    }
}

impl<T: Send> MpscReceiver<T> for End<Receiver<Box<T>>> {
    fn recv(&mut self) -> impl Future<Output = Option<T>> + Send {
        self.0.recv().map(|message| message.map(|boxed| *boxed))
    }

    fn try_recv(&mut self) -> Result<T, TryRecvError> {
        match self.0.try_recv() {
            Ok(boxed) => Ok(*boxed),
            Err(mpsc::error::TryRecvError::Empty) => Err(TryRecvError::Empty),
            Err(mpsc::error::TryRecvError::Disconnected) => Err(TryRecvError::Disconnected),
        }
    }
}

impl AsyncRuntime for Runtime {
    type Mpsc = BoxedMpsc;

    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: Send + 'static> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = Either<Ready<()>, <TokioRuntime as AsyncRuntime>::Sleep>;
    type Instant = <TokioRuntime as AsyncRuntime>::Instant;
    type TimeoutError = <TokioRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + Send> = <TokioRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: Send + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + Send + 'static,
        T::Output: Send + 'static,
    {
        TokioRuntime::spawn(future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(error)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Either::Right(TokioRuntime::sleep(duration))
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        if deadline <= Self::Instant::now() + SKIPPED_SLEEP_MAX {
            return Either::Left(ready(()));
        }
        Either::Right(TokioRuntime::sleep_until(deadline))
    }

    fn timeout<R, F: Future<Output = R> + Send>(duration: Duration, future: F) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        TokioRuntime::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}

#[cfg(test)]
mod tests {
    use super::Runtime;

    #[tokio::test]
    async fn channels_pass_the_suite_of_openraft() {
        type Suite = openraft::rt::testing::Suite<Runtime>;
        Suite::test_mpsc_recv_empty().await;
        Suite::test_mpsc_recv_channel_closed().await;
        Suite::test_mpsc_weak_sender_wont_prevent_channel_close().await;
        Suite::test_mpsc_weak_sender_upgrade().await;
        Suite::test_mpsc_send().await;
        Suite::test_mpsc_send_to_closed_channel().await;
        Suite::test_mpsc_backpressure().await;
    }
}
