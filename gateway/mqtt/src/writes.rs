//! The batches of one connection that the store has not answered yet, oldest first.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::FutureExt as _;
use futures::future::BoxFuture;
use model::Result;
use model::mqtt::Message;
use services::{MqttStore, Outcomes, Publisher};
use tokio::time::Instant;

use super::state::State;

#[derive(Default)]
pub(super) struct Writes {
    queued: VecDeque<(Outcomes, Batch)>,
    /// The newest batch, while it waits for room in the store's queue.
    waiting: Option<(BoxFuture<'static, Outcomes>, Batch)>,
}

#[derive(Clone, Copy)]
struct Batch {
    messages: usize,
    deadline: Instant,
}

impl Writes {
    /// Whether the store is full. The connection reads nothing meanwhile.
    pub const fn is_waiting(&self) -> bool {
        self.waiting.is_some()
    }

    /// Call it only while no batch is waiting. `has_reason_codes` says whether the client can be told of a refusal.
    pub fn submit(
        &mut self,
        state: &State,
        publisher: &Arc<Publisher>,
        messages: Vec<Arc<Message>>,
        has_reason_codes: bool,
        now: Instant,
    ) {
        let batch = Batch { messages: messages.len(), deadline: now + state.settings.timeout() };
        let submit = if has_reason_codes { MqttStore::submit_refusable } else { MqttStore::submit };
        self.waiting = Some((submit(&state.store, publisher, messages), batch));
    }

    /// Passes the results of finished batches to `stored`, in order. Returns whether anything has changed.
    pub fn poll(
        &mut self,
        cx: &mut Context<'_>,
        state: &State,
        publisher: &Publisher,
        now: Instant,
        mut stored: impl FnMut(Vec<Result<()>>),
    ) -> bool {
        let timed_out = |batch: &Batch| vec![Err(state.timed_out()); batch.messages];
        let mut has_changed = self.poll_waiting(cx);
        // The timeout is for one step of the store, however many steps the newest batch needs.
        let waiting = self.waiting.as_mut().map(|(_, batch)| batch);
        if let Some(newest) = waiting.or_else(|| self.queued.back_mut().map(|(_, batch)| batch))
            && publisher.take_progress()
        {
            newest.deadline = now + state.settings.timeout();
        }
        while let Some((queued, batch)) = self.queued.front_mut() {
            match queued.poll_unpin(cx) {
                Poll::Ready(results) => stored(results),
                Poll::Pending if now >= batch.deadline => stored(timed_out(batch)),
                Poll::Pending => return has_changed,
            }
            self.queued.pop_front();
            has_changed = true;
        }
        self.queued.shrink_to(4);
        if let Some((_, batch)) = self.waiting.take_if(|(_, batch)| now >= batch.deadline) {
            stored(timed_out(&batch));
            has_changed = true;
        }
        has_changed
    }

    /// Runs `work`, and keeps the waiting batch moving meanwhile. It may hold locks that other connections need.
    pub async fn during(&mut self, work: impl Future<Output = ()>) {
        let mut work = pin!(work);
        poll_fn(|cx| {
            self.poll_waiting(cx);
            work.as_mut().poll(cx)
        })
        .await;
    }

    /// Returns whether the waiting batch has joined the store's queue.
    fn poll_waiting(&mut self, cx: &mut Context<'_>) -> bool {
        let Some((submit, batch)) = &mut self.waiting else { return false };
        let Poll::Ready(queued) = submit.poll_unpin(cx) else { return false };
        self.queued.push_back((queued, *batch));
        self.waiting = None;
        true
    }

    /// When the oldest batch times out.
    pub fn deadline(&self) -> Option<Instant> {
        let waiting = self.waiting.as_ref().map(|(_, batch)| batch);
        self.queued.front().map(|(_, batch)| batch).or(waiting).map(|batch| batch.deadline)
    }
}
