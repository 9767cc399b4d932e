//! The batches of one connection that the store has not answered yet, oldest first.
//!
//! At its deadline, a batch queues no further message. Those that are queued are still stored. If the node could not recognize
//! their resends, it keeps the client waiting for their real outcomes.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use model::mqtt::Message;
use model::{Code, Result};
use services::{Outcomes, Publisher, Written};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::packet::{Connect, Version};
use super::peer::Peer;
use super::resends::{FirstCopy, store_missing};
use super::session::{Effects, Session, Unacknowledged};
use super::state::State;

/// How long after its deadline a client waits for queued messages. The limit lets it leave a node whose disk hangs.
pub(super) const GRACE: Duration = Duration::from_mins(1);

#[derive(Default)]
pub(super) struct Writes {
    /// Subscribers have these, and the client's answers wait for the disk.
    syncing: VecDeque<(Written, Batch)>,
    queued: VecDeque<(Outcomes, Batch)>,
    /// The newest batch, while it waits for room in the store's queue, or for the first copies of its resends.
    waiting: Option<(BoxFuture<'static, Outcomes>, Batch)>,
    /// For the messages that are resends, until they are forwarded.
    copies: Copies,
    /// For the messages that have timed out, or whose sync has failed.
    late: Copies,
    /// Whether the client continues its session, so that a message with DUP may be a resend.
    is_continued: bool,
    /// Whether a later connection can continue the session.
    is_continuable: bool,
    /// Whether the client has published a new message with QoS 1 or 2. Its resends come before that.
    has_moved_on: bool,
    /// [`GRACE`], or zero if waiting would prevent no duplicate.
    grace: Duration,
}

type Copies = Vec<(Arc<Message>, FirstCopy)>;

struct Batch {
    messages: Vec<Arc<Message>>,
    /// Which of them are written. Empty until the store has said so.
    written: Vec<bool>,
    /// Ends its waiting.
    stop: Arc<Notify>,
    is_stopped: bool,
    deadline: Instant,
}

impl Batch {
    /// Names the timeout as the cause for the messages that it has stopped.
    fn explain(&self, state: &State, mut results: Vec<Result<()>>) -> Vec<Result<()>> {
        for result in &mut results {
            if self.is_stopped && result.as_ref().is_err_and(|error| error.code() == Code::Overloaded) {
                *result = Err(state.timed_out());
            }
        }
        results
    }
}

impl Writes {
    pub fn new(state: &State, peer: &Peer, connect: &Connect, version: Version) -> Self {
        let has_id = !connect.client_id.is_empty();
        if has_id && connect.is_clean {
            state.resends.forget(&peer.name);
        }
        let is_continued = has_id && !connect.is_clean;
        Self {
            is_continued,
            grace: if is_continued { Duration::ZERO } else { GRACE },
            is_continuable: has_id && (!connect.is_clean || version == Version::V5),
            ..Self::default()
        }
    }

    /// Whether the store is full, or has stopped messages that later ones must not overtake. The connection reads nothing
    /// meanwhile.
    pub fn is_waiting(&self) -> bool {
        let queued = self.queued.back().map(|(_, batch)| batch);
        let newest = queued.or_else(|| self.syncing.back().map(|(_, batch)| batch));
        self.waiting.is_some() || newest.is_some_and(|batch| batch.is_stopped)
    }

    /// For a connection that ends. Its will and its successor must not wait beyond the timeout.
    pub const fn end_grace(&mut self) {
        self.grace = Duration::ZERO;
    }

    /// Takes the messages to store from `effects`. Call it only while no batch is waiting. `has_reason_codes` says whether
    /// the client can be told of a refusal.
    pub fn submit(
        &mut self,
        state: &State,
        peer: &Peer,
        effects: &mut Effects,
        has_reason_codes: bool,
        now: Instant,
    ) {
        let (messages, stop) = (std::mem::take(&mut effects.to_store), Arc::new(Notify::new()));
        if self.is_continued && !self.has_moved_on {
            self.has_moved_on = messages.iter().filter(|it| it.qos > 0).count() > effects.resent.len();
        }
        let mut copies = BTreeMap::new();
        for (index, id) in effects.resent.drain(..) {
            if self.is_continued
                && let Some(message) = messages.get(index)
                && let Some(copy) = state.resends.take(&peer.name, id, message, now)
            {
                self.copies.push((Arc::clone(message), copy.clone()));
                copies.insert(index, copy);
            }
        }
        let deadline = now + state.settings.timeout();
        let batch = Batch {
            messages: messages.clone(),
            written: Vec::new(),
            stop: Arc::clone(&stop),
            is_stopped: false,
            deadline,
        };
        let queueing = if copies.is_empty() {
            state.store.submit_until(&peer.publisher, messages, has_reason_codes, stop)
        } else {
            let (store, publisher) = (state.store.clone(), Arc::clone(&peer.publisher));
            store_missing(messages, copies, stop, move |missing, stop| {
                store.submit_until(&publisher, missing, has_reason_codes, stop)
            })
        };
        self.waiting = Some((queueing, batch));
    }

    /// Passes the results of written and finished batches to `session`, in order. Returns whether anything has changed.
    pub fn poll(
        &mut self,
        cx: &mut Context<'_>,
        state: &State,
        publisher: &Publisher,
        now: Instant,
        session: &mut Session,
    ) -> bool {
        let mut has_changed = self.poll_waiting(cx);
        // The timeout is for one step of the store, however many steps the newest batch needs.
        let waiting = self.waiting.as_mut().map(|(_, batch)| batch);
        if let Some(newest) = waiting.or_else(|| self.queued.back_mut().map(|(_, batch)| batch))
            && publisher.take_progress()
        {
            newest.deadline = now + state.settings.timeout();
        }
        while let Some((outcomes, _)) = self.queued.front_mut()
            && let Poll::Ready(written) = outcomes.poll_unpin(cx)
            && let Some((_, mut batch)) = self.queued.pop_front()
        {
            batch.written.extend(written.results.iter().map(Result::is_ok));
            session.written(&batch.written);
            self.syncing.push_back((written, batch));
            has_changed = true;
        }
        while let Some((written, batch)) = self.syncing.front_mut() {
            let polled = written.poll_unpin(cx);
            if polled.is_pending() && now < batch.deadline + self.grace {
                return has_changed;
            }
            let Some((written, batch)) = self.syncing.pop_front() else { break };
            match polled {
                Poll::Ready(results) => {
                    self.note_failed_syncs(&batch, &results);
                    session.stored(batch.explain(state, results));
                }
                Poll::Pending => self.time_out(state, session, &batch, written.boxed()),
            }
            has_changed = true;
        }
        self.syncing.shrink_to(4);
        let grace = self.grace;
        if let Some((outcomes, batch)) = self.queued.pop_front_if(|(_, batch)| now >= batch.deadline + grace)
        {
            self.time_out(state, session, &batch, outcomes.flatten().boxed());
            return true;
        }
        if !self.queued.is_empty() {
            return has_changed;
        }
        self.queued.shrink_to(4);
        if let Some((_, batch)) = &mut self.waiting
            && !batch.is_stopped
            && now >= batch.deadline
        {
            batch.stop.notify_one();
            batch.is_stopped = true;
            has_changed = true;
        }
        if let Some((queueing, batch)) = self.waiting.take_if(|(_, batch)| now >= batch.deadline + grace) {
            self.time_out(state, session, &batch, queueing.flatten().flatten().boxed());
            has_changed = true;
        }
        has_changed
    }

    /// Subscribers have these messages, so their resends are only stored.
    fn note_failed_syncs(&mut self, batch: &Batch, results: &[Result<()>]) {
        for ((message, is_written), result) in batch.messages.iter().zip(&batch.written).zip(results) {
            if *is_written && result.is_err() && message.qos > 0 {
                self.late.push((Arc::clone(message), FirstCopy::Unsynced));
            }
        }
    }

    /// Fails a batch, and keeps track of it. Its queued rows are still stored.
    fn time_out(
        &mut self,
        state: &State,
        session: &mut Session,
        batch: &Batch,
        outcomes: BoxFuture<'static, Vec<Result<()>>>,
    ) {
        session.written(&vec![false; batch.messages.len() - batch.written.len()]);
        session.stored(vec![Err(state.timed_out()); batch.messages.len()]);
        for (message, late) in FirstCopy::of_batch(&batch.messages, &batch.written, outcomes) {
            let earlier = if late.is_forwarded() { None } else { take_copy(&mut self.copies, &message) };
            self.late.push((message, earlier.filter(|copy| !copy.has_failed()).unwrap_or(late)));
        }
    }

    /// Removes the written `messages` whose first copies have already reached the subscribers.
    pub fn skip_forwarded(&mut self, messages: &mut Vec<Arc<Message>>) {
        if !self.copies.is_empty() {
            messages
                .retain(|message| !take_copy(&mut self.copies, message).is_some_and(|it| it.is_forwarded()));
            self.copies.shrink_to(self.copies.len() * 2);
        }
    }

    /// Lets the client's next connection recognize the resends of these messages.
    pub fn remember(mut self, state: &State, peer: &Peer, messages: Vec<Unacknowledged>, now: Instant) {
        if !self.is_continuable {
            return;
        }
        if self.has_moved_on {
            state.resends.forget(&peer.name);
        }
        self.late.append(&mut self.copies);
        for Unacknowledged { id, message, is_stored } in messages {
            let copy =
                if is_stored { Some(FirstCopy::Forwarded) } else { take_copy(&mut self.late, &message) };
            if let Some(copy) = copy {
                state.resends.remember(&peer.name, id, message, copy, now);
            }
        }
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
        let Some((submit, _)) = &mut self.waiting else { return false };
        let Poll::Ready(queued) = submit.poll_unpin(cx) else { return false };
        self.queued.extend(self.waiting.take().map(|(_, batch)| (queued, batch)));
        true
    }

    /// When the oldest batch is stopped or times out.
    pub fn deadline(&self) -> Option<Instant> {
        let syncing = self.syncing.front().map(|(_, batch)| batch);
        if let Some(batch) = syncing.or_else(|| self.queued.front().map(|(_, batch)| batch)) {
            return Some(batch.deadline + self.grace);
        }
        let (_, batch) = self.waiting.as_ref()?;
        Some(if batch.is_stopped { batch.deadline + self.grace } else { batch.deadline })
    }
}

fn take_copy(copies: &mut Copies, message: &Arc<Message>) -> Option<FirstCopy> {
    let position = copies.iter().position(|(known, _)| Arc::ptr_eq(known, message))?;
    Some(copies.swap_remove(position).1)
}
