//! A set of running futures that is cheap while it holds one.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt as _};

/// Yields the outputs of its futures as they complete.
///
/// [`FuturesUnordered`] wakes its task again whenever it has polled all of its futures, and tokio then wakes another
/// thread. A client with one write at a time would pay for that on every write, so a future that is alone is polled
/// directly.
pub(super) struct InFlight<F> {
    /// Older than all `others`.
    oldest: Option<Pin<Box<F>>>,
    others: FuturesUnordered<F>,
}

impl<F> InFlight<F> {
    pub(super) fn new() -> Self {
        Self { oldest: None, others: FuturesUnordered::new() }
    }

    pub(super) fn len(&self) -> usize {
        usize::from(self.oldest.is_some()) + self.others.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn push(&mut self, future: F) {
        if self.is_empty() {
            self.oldest = Some(Box::pin(future));
        } else {
            self.others.push(future);
        }
    }
}

impl<F: Future> Stream for InFlight<F> {
    type Item = F::Output;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<F::Output>> {
        if let Some(Poll::Ready(output)) = self.oldest.as_mut().map(|oldest| oldest.as_mut().poll(cx)) {
            self.oldest = None;
            return Poll::Ready(Some(output));
        }
        match self.others.poll_next_unpin(cx) {
            Poll::Ready(None) if self.oldest.is_some() => Poll::Pending,
            next => next,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Wake, Waker};

    use tokio::sync::oneshot;

    use super::*;

    #[derive(Default)]
    struct Wakes(AtomicUsize);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn one_future_causes_no_extra_wake_and_does_not_hold_up_later_ones() {
        let wakes = Arc::new(Wakes::default());
        let waker = Waker::from(Arc::clone(&wakes));
        let cx = &mut Context::from_waker(&waker);
        let ((first, oldest), (second, later)) = (oneshot::channel(), oneshot::channel());
        let mut in_flight = InFlight::new();
        in_flight.push(oldest);
        assert_eq!(in_flight.poll_next_unpin(cx), Poll::Pending);
        assert_eq!(wakes.0.load(Ordering::Relaxed), 0);

        in_flight.push(later);
        assert_eq!(in_flight.len(), 2);
        second.send(2).unwrap();
        assert_eq!(in_flight.poll_next_unpin(cx), Poll::Ready(Some(Ok(2))));
        assert_eq!(in_flight.poll_next_unpin(cx), Poll::Pending);
        let before = wakes.0.load(Ordering::Relaxed);
        first.send(1).unwrap();
        assert_eq!(wakes.0.load(Ordering::Relaxed), before + 1);
        assert_eq!(in_flight.poll_next_unpin(cx), Poll::Ready(Some(Ok(1))));
        assert_eq!(in_flight.poll_next_unpin(cx), Poll::Ready(None));
    }
}
