//! A connection's hold on its persistent session: delivers the queue, and stores the client's progress.

mod cursor;
mod gate;
mod page;
mod retained;

use std::ops::Range;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::FutureExt as _;
use futures::future::{BoxFuture, Fuse};
use model::{Code, Error, Result};
use services::{MqttSessionId, OpenSession, RetainedCopy, SessionLink, SessionProgress};
use tokio::time::timeout;

use self::cursor::Cursor;
use self::gate::Gate;
use self::page::{PageMemory, Reading};
pub(super) use self::retained::Fingerprint;
use self::retained::{RetainedFilter, Verdict};
use super::mailbox::{Delivery, message_bytes};
use super::packet::{Reason, Refusal};
use super::session::{Effects, End, Sent, Session, queued_id};
use super::state::State;

/// A read takes a window of messages, and at least this many. What was read is no longer subject to the queue's limit.
const READ_MESSAGES_MIN: usize = 32;

pub(super) struct Persistent {
    state: Arc<State>,
    link: SessionLink,
    expiry_sec: u32,
    read_messages_max: usize,
    cursor: Cursor,
    gate: Gate,
    retained: RetainedFilter,
    /// The replacement of the retained copy that was just resent. It is sent before any other message.
    correction: Option<Delivery>,
    reading: Option<Reading>,
    page: PageMemory,
    saving: Option<BoxFuture<'static, Result<()>>>,
    closed: Fuse<BoxFuture<'static, Error>>,
    /// Whether messages were finished since the session's owner was last told.
    has_news: bool,
    has_ended: bool,
}

/// What became of the next message of the queue.
pub(super) enum Dequeued {
    Delivered(Sent),
    /// No grant covers it any more.
    Denied,
    /// A retained copy that is out of date, or whose subscription was refused.
    Withdrawn,
}

/// A session that outlives its connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Kept {
    pub id: MqttSessionId,
    pub expiry_sec: u32,
}

impl Persistent {
    /// `window` is the most messages that the client takes without acknowledging.
    pub fn new(state: Arc<State>, open: OpenSession, window: u16) -> Self {
        let mut cursor = Cursor::new(&open.progress, open.backlog_end);
        cursor.await_retained(open.retained_end);
        Self {
            state,
            expiry_sec: open.expiry_sec,
            read_messages_max: usize::from(window).max(READ_MESSAGES_MIN),
            cursor,
            gate: Gate::default(),
            retained: RetainedFilter::default(),
            correction: None,
            reading: None,
            page: PageMemory::default(),
            saving: None,
            closed: open.link.closed().fuse(),
            link: open.link,
            has_news: false,
            has_ended: false,
        }
    }

    pub fn id(&self) -> MqttSessionId {
        self.link.id()
    }

    /// Whether messages from before this connection are still to be sent.
    pub fn has_backlog(&self) -> bool {
        self.cursor.has_backlog() || self.correction.is_some()
    }

    /// Whether retained messages in the queue are still to be sent.
    pub fn has_retained(&self) -> bool {
        self.cursor.has_retained() || self.correction.is_some()
    }

    /// The size of those that this connection has queued.
    pub fn retained_bytes(&self) -> usize {
        if self.has_retained() { self.retained.waiting_bytes } else { 0 }
    }

    /// Queues the retained messages of a SUBSCRIBE. Returns the sequences that they are among.
    pub async fn queue_retained(&mut self, deliveries: Vec<Delivery>) -> Result<Range<u64>, Refusal> {
        let bytes: usize = deliveries.iter().map(|delivery| message_bytes(&delivery.message)).sum();
        self.retained.waiting_bytes = self.retained_bytes() + bytes;
        let copies = Vec::from_iter(deliveries.into_iter().map(|Delivery { message, qos, ids, .. }| {
            RetainedCopy { message, qos, subscription_ids: ids.as_slice().to_vec() }
        }));
        let state = Arc::clone(&self.state);
        let queued = state.mqtt.sessions().queue_retained(&mut self.link, copies);
        let end = timeout(state.settings.timeout(), queued).await.unwrap_or_else(|_| Err(state.timed_out()));
        let end = end.map_err(|error| self.failed(&error))?;
        // A read that has begun could end empty, and the cursor would then skip the copies.
        self.reading = None;
        Ok(self.cursor.await_retained(end))
    }

    /// Skips what [`Self::queue_retained`] has queued.
    pub fn withdraw_retained(&mut self, sequences: Range<u64>) {
        self.retained.refused.push(sequences);
    }

    /// Notes that the store still had these messages after the copies below `end` were queued.
    pub fn confirm_retained(&mut self, messages: Vec<Fingerprint>, end: u64) {
        self.retained.confirmed.extend(messages.into_iter().map(|message| (message, end)));
    }

    /// The memory of the messages that it has read from the queue.
    pub const fn loaded_bytes(&self) -> usize {
        self.page.bytes
    }

    /// Takes the effects of the packets whose answers start at `output_position`.
    pub fn apply(&mut self, effects: &Effects, output_position: usize) {
        for &id in &effects.acknowledged {
            self.has_news |= self.cursor.acknowledge(id);
        }
        if effects.must_save {
            self.gate.hold(output_position);
        }
    }

    /// Sends the next message if there is one, and room for it. `may_receive` checks its topic against the grants.
    pub fn deliver(
        &mut self,
        cx: &mut Context<'_>,
        session: &mut Session,
        now_ns: i64,
        may_receive: &mut dyn FnMut(&str) -> Result<bool, Refusal>,
    ) -> Result<Option<Dequeued>, Refusal> {
        if let Some(correction) = self.correction.take_if(|_| session.has_room(0)) {
            if !may_receive(&correction.message.topic)? {
                return Ok(Some(Dequeued::Denied));
            }
            return Ok(Some(Dequeued::Delivered(session.deliver(&correction, now_ns))));
        }
        if !session.has_room(1) {
            return Ok(None);
        }
        self.read(cx)?;
        let Some((next, is_dup)) = self.cursor.next() else { return Ok(None) };
        let id = queued_id(next.sequence);
        if session.is_in_flight(id) {
            return Ok(None);
        }
        let Poll::Ready(verdict) = self.retained.poll_verdict(cx, &self.state.store, next, is_dup) else {
            return Ok(None);
        };
        let (message, qos) = match verdict.map_err(|error| Reason::Failed.of(&error))? {
            Verdict::Send => (Some(Arc::clone(&next.message)), next.qos),
            Verdict::Substitute(newer) => (Some(newer), 0),
            Verdict::Correct(message) => {
                let ids = next.subscription_ids.iter().copied().collect();
                self.correction = Some(Delivery { message, qos: 0, retain: next.retain, ids });
                (Some(Arc::clone(&next.message)), next.qos)
            }
            Verdict::Skip => (None, 0),
        };
        let dequeued = match message {
            None => Dequeued::Withdrawn,
            Some(message) if may_receive(&message.topic)? => {
                // A message that is skipped as expired is gone, so a wrong clock must not age it.
                let (received_ns, expiry_sec) = (message.received_ns, message.properties.expiry_sec);
                let age_sec = now_ns.saturating_sub(received_ns) / 1_000_000_000;
                let seems_expired = expiry_sec.is_some_and(|expiry_sec| age_sec >= i64::from(expiry_sec));
                let now_ns =
                    if seems_expired { self.state.engine.clock().aging_now_ns(received_ns) } else { now_ns };
                let ids = next.subscription_ids.iter().copied().collect();
                let delivery = Delivery { message, qos, retain: next.retain, ids };
                Dequeued::Delivered(if qos == 0 {
                    session.deliver(&delivery, now_ns)
                } else {
                    session.deliver_queued(&delivery, id, is_dup, now_ns)
                })
            }
            Some(_) => Dequeued::Denied,
        };
        if qos > 0 && matches!(dequeued, Dequeued::Delivered(Sent::Yes(_))) {
            self.cursor.send();
        } else {
            self.cursor.skip();
            self.has_news = true;
        }
        if self.cursor.read_from().is_some() {
            self.page = PageMemory::default();
        }
        Ok(Some(dequeued))
    }

    /// Reads until a message is waiting or the read has to wait.
    fn read(&mut self, cx: &mut Context<'_>) -> Result<(), Refusal> {
        while let Some(from) = self.cursor.read_from() {
            let start = || {
                page::read(&self.state, &self.link, from, self.read_messages_max, self.cursor.has_backlog())
            };
            let Poll::Ready(read) = self.reading.get_or_insert_with(start).poll_unpin(cx) else { break };
            self.reading = None;
            let (messages, page) = read.map_err(|error| self.failed(&error))?;
            self.page = page;
            self.retained.note_read(&messages);
            self.cursor.extend(messages);
        }
        Ok(())
    }

    /// Reports the progress, drives the saves that output waits for, and closes `session` if it is taken over or has ended.
    /// Returns whether anything has changed.
    pub fn poll(&mut self, cx: &mut Context<'_>, session: &mut Session) -> bool {
        if let Poll::Ready(error) = self.closed.poll_unpin(cx) {
            session.close(End::Closed(self.failed(&error)));
            return true;
        }
        // A read of the backlog holds a reservation, so it goes on even if the client takes nothing.
        if self.reading.is_some() && self.cursor.has_backlog() {
            if let Err(refusal) = self.read(cx) {
                session.close(End::Closed(refusal));
            }
            if self.reading.is_none() || !self.cursor.has_backlog() {
                return true;
            }
        }
        if self.gate.start_save(session.output.bytes.len()) {
            self.has_news = false;
            self.saving = Some(self.limited(self.link.save(&self.progress(session))));
        } else if std::mem::take(&mut self.has_news) {
            self.link.note(&self.progress(session));
        }
        let Some(Poll::Ready(saved)) = self.saving.as_mut().map(|saving| saving.poll_unpin(cx)) else {
            return false;
        };
        self.saving = None;
        match saved {
            Ok(()) => self.gate.saved(),
            Err(error) => session.close(End::Closed(self.failed(&error))),
        }
        true
    }

    /// How many bytes of the output may be written.
    pub fn writable(&self) -> usize {
        self.gate.writable()
    }

    /// This many bytes have left the output.
    pub fn written(&mut self, bytes: usize) {
        self.gate.written(bytes);
    }

    /// What is left of the session once `session` has finished.
    pub fn kept(&self, session: &Session) -> Option<Kept> {
        let max = self.state.settings.session_expiry_max_sec;
        let expiry_sec = session.disconnect_expiry_sec().map_or(self.expiry_sec, |asked| asked.min(max));
        (expiry_sec > 0 && !self.has_ended).then(|| Kept { id: self.id(), expiry_sec })
    }

    /// Stores the last progress and starts the expiry. If that fails, the output that waited for it is removed.
    pub async fn close(self, session: &mut Session) -> Result<()> {
        let (progress, writable) = (self.progress(session), self.gate.writable());
        let Self { state, link, .. } = self;
        let closed =
            timeout(state.settings.timeout(), link.close(&progress, session.disconnect_expiry_sec()));
        let Err(error) = closed.await.unwrap_or_else(|_| Err(state.timed_out())) else { return Ok(()) };
        session.output.truncate(writable);
        if matches!(error.code(), Code::MqttTakenOver | Code::MqttNotExist) { Ok(()) } else { Err(error) }
    }

    fn progress(&self, session: &Session) -> SessionProgress {
        SessionProgress {
            released: session.released_ids(),
            received: session.received_ids(),
            ..self.cursor.progress()
        }
    }

    fn limited(&self, save: BoxFuture<'static, Result<()>>) -> BoxFuture<'static, Result<()>> {
        let state = Arc::clone(&self.state);
        Box::pin(
            timeout(state.settings.timeout(), save).map(move |saved| saved.map_err(|_| state.timed_out())?),
        )
    }

    fn failed(&mut self, error: &Error) -> Refusal {
        self.has_ended |= error.code() == Code::MqttNotExist;
        session_refusal(error)
    }
}

/// How a connected client is told about an error of its session.
pub(super) fn session_refusal(error: &Error) -> Refusal {
    match error.code() {
        Code::MqttTakenOver => Reason::TakenOver.because("another connection uses this client id"),
        Code::MqttNotExist => Reason::SessionEnded.of(error),
        _ => Reason::Failed.of(error),
    }
}
