//! A connection's hold on its session.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use metrics::counter;
use mnode::MqttSessionId;
use model::mqtt::Message;
use model::{Error, Result};

use super::format::{CopyOptions, decode_copy, decode_reference, is_marked_retained};
use super::lane::{Holder, Lane, answer_of};
use super::node::Node;
use super::protocol::{Action, Answer, Attached, Blob, Call, Closed, Page, Progress, Read, malformed};
use super::sequences::Sequences;
use crate::session_catalog::SessionCatalog;

/// The pauses during which an earlier connection can store its progress and leave.
const TAKEOVER_PAUSES_MS: [u64; 7] = [2, 8, 20, 40, 60, 80, 90];

/// How far a connection has got with its session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionProgress {
    /// The messages below this sequence need no further delivery.
    pub acknowledged: u64,
    /// Later ones that need none either.
    pub done: Vec<u64>,
    /// The messages below this sequence may have been sent.
    pub sent: u64,
    /// The packet ids of outbound QoS 2 messages that await PUBCOMP.
    pub released: Vec<u16>,
    /// The packet ids of inbound QoS 2 messages that await PUBREL.
    pub received: Vec<u16>,
}

/// A message from a session's queue.
#[derive(Clone, Debug)]
pub struct QueuedMessage {
    /// Rises within the session, with gaps.
    pub sequence: u64,
    /// As it was published, except that a [retained copy](Self::is_retained_copy) has no retain flag here.
    pub message: Arc<Message>,
    /// The QoS of its delivery: 1 or 2.
    pub qos: u8,
    /// The retain flag of its delivery.
    pub retain: bool,
    /// The identifiers of the subscriptions that matched it.
    pub subscription_ids: Vec<u32>,
}

impl QueuedMessage {
    /// Whether a SUBSCRIBE has queued it as a retained message.
    #[must_use]
    pub fn is_retained_copy(&self) -> bool {
        is_marked_retained(self.retain, &self.message)
    }
}

/// Lets one connection read and acknowledge the messages of its session. Dropping it starts the session's expiry.
///
/// Its calls fail with [`model::Code::MqttTakenOver`] once a newer connection has the session, and with
/// [`model::Code::MqttNotExist`] once the session has ended.
pub struct SessionLink {
    node: Arc<Node>,
    catalog: Arc<SessionCatalog>,
    lane: Arc<Lane>,
    holder: Arc<Holder>,
    expiry: Expiry,
    backlog_end: u64,
    is_closed: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Expiry {
    pub sec: u32,
    pub max_sec: u32,
}

impl SessionLink {
    pub(super) const fn new(
        node: Arc<Node>,
        catalog: Arc<SessionCatalog>,
        lane: Arc<Lane>,
        holder: Arc<Holder>,
        expiry: Expiry,
    ) -> Self {
        Self { node, catalog, lane, holder, expiry, backlog_end: 0, is_closed: false }
    }

    /// Takes the session from any other connection.
    pub(super) async fn attach(&mut self, window: u16, needs_state: bool) -> Result<Attached> {
        let mut pauses_ms = TAKEOVER_PAUSES_MS.into_iter();
        loop {
            let pause_ms = pauses_ms.next();
            let action = Action::Attach {
                window,
                expiry_sec: self.expiry.sec,
                is_forced: pause_ms.is_none(),
                needs_state,
            };
            match (answer_of(self.lane.request(&self.holder, Some(action))).await?, pause_ms) {
                (Answer::Attached(attached), _) => {
                    self.backlog_end = attached.end;
                    self.holder.registration.attached(attached.end);
                    return Ok(attached);
                }
                (Answer::Busy, Some(pause_ms)) => tokio::time::sleep(Duration::from_millis(pause_ms)).await,
                _ => return Err(malformed("the connection was not attached")),
            }
        }
    }

    /// Asks where the retained copies in the queue end. For later reads, the backlog includes them.
    pub(super) async fn retained_end(&mut self) -> Result<u64> {
        let answered = self.lane.request(&self.holder, Some(Action::RetainedEnd));
        let Answer::RetainedEnd(end) = answer_of(answered).await? else {
            return Err(malformed("the end of the retained messages is missing"));
        };
        self.backlog_end = self.backlog_end.max(end);
        Ok(end)
    }

    /// The session.
    #[must_use]
    pub fn id(&self) -> MqttSessionId {
        self.holder.registration.session
    }

    /// The next messages that are not acknowledged, from the sequence `from` on. The last one may exceed `bytes_max`.
    ///
    /// It waits for a message. The exception is a read that finds the rest of the backlog gone, which returns an empty
    /// list. Calls must not overlap.
    #[inline(never)]
    pub fn read(
        &self,
        from: u64,
        messages_max: usize,
        bytes_max: usize,
    ) -> BoxFuture<'static, Result<Vec<QueuedMessage>>> {
        let (node, registration) = (Arc::clone(&self.node), &self.holder.registration);
        let (session, connection, mut signal) =
            (registration.session, registration.connection, registration.signal.clone());
        let mut read = Read {
            session,
            connection,
            from,
            messages_max: messages_max as u64,
            bytes_max: bytes_max.max(1),
        };
        let backlog_end = Some(self.backlog_end).filter(|end| from < *end);
        Box::pin(async move {
            loop {
                let from = read.from;
                let news = signal.wait_for(|signal| signal.closed.is_some() || signal.end > from);
                let closed = news.await.map_or(Some(Closed::Lost), |signal| signal.closed);
                if let Some(closed) = closed {
                    return Err(closed.into());
                }
                let page: Result<Page, Closed> =
                    Box::pin(node.call_owner(session, &Call::Read(read))).await?;
                let Page { messages: rows, end } = page?;
                let mut messages = Vec::with_capacity(rows.len());
                for row in rows {
                    messages.extend(queued_message(&node, session, row).await?);
                }
                if !messages.is_empty() || backlog_end.is_some_and(|backlog_end| end >= backlog_end) {
                    return Ok(messages);
                }
                read.from = end;
            }
        })
    }

    /// Resolves with the reason once the connection has lost the session. After a takeover, [`Self::close`] is still
    /// accepted for a moment.
    #[inline(never)]
    pub fn closed(&self) -> BoxFuture<'static, Error> {
        let mut signal = self.holder.registration.signal.clone();
        Box::pin(async move {
            let closed =
                signal.wait_for(|signal| signal.closed.is_some()).await.ok().and_then(|signal| signal.closed);
            Error::from(closed.unwrap_or(Closed::Lost))
        })
    }

    /// Stores the progress in the background, within a second.
    pub fn note(&self, progress: &SessionProgress) {
        if !self.holder.set_progress(progress.into()) {
            self.lane.note(&self.holder);
        }
    }

    /// Stores the progress, or a later one, as durably as the database's `WAL_LEVEL` makes it.
    #[inline(never)]
    pub fn save(&self, progress: &SessionProgress) -> BoxFuture<'static, Result<()>> {
        self.holder.set_progress(progress.into());
        let answered = self.lane.request(&self.holder, None);
        Box::pin(async move { answer_of(answered).await.map(drop) })
    }

    /// Stores the final progress and starts the session's expiry. `expiry_sec` replaces the interval, and one of 0 ends the
    /// session.
    #[inline(never)]
    pub fn close(
        mut self,
        progress: &SessionProgress,
        expiry_sec: Option<u32>,
    ) -> BoxFuture<'static, Result<()>> {
        self.is_closed = true;
        let expiry_sec = expiry_sec.map_or(self.expiry.sec, |sec| sec.min(self.expiry.max_sec));
        let action = Action::Detach { progress: Some(progress.into()), expiry_sec: Some(expiry_sec) };
        let answered = self.lane.request(&self.holder, Some(action));
        let (catalog, id) = (Arc::clone(&self.catalog), self.id());
        Box::pin(async move {
            answer_of(answered).await?;
            if expiry_sec == 0 { catalog.end(vec![id]).await } else { Ok(()) }
        })
    }
}

impl Drop for SessionLink {
    fn drop(&mut self) {
        if !self.is_closed {
            let detach = Action::Detach { progress: None, expiry_sec: None };
            for action in [None, Some(detach)] {
                drop(self.lane.request(&self.holder, action));
            }
        }
    }
}

impl fmt::Debug for SessionLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SessionLink").field("session", &self.id()).finish_non_exhaustive()
    }
}

impl From<&SessionProgress> for Progress {
    fn from(progress: &SessionProgress) -> Self {
        let SessionProgress { acknowledged, done, sent, released, received } = progress.clone();
        Self { acknowledged, done: Sequences::of(done), sent, released, received }
    }
}

/// Skips a row that somebody else has written, and one whose payload KEEP or a user has removed.
async fn queued_message(
    node: &Arc<Node>,
    session: MqttSessionId,
    (sequence, Blob(body)): (u64, Blob),
) -> Result<Option<QueuedMessage>> {
    let (options, message) = if let Some((options, message)) = decode_copy(&body) {
        (options, Arc::new(message))
    } else if let Some((options, reference)) = decode_reference(&body) {
        let Some(message) = node.payload(reference).await? else {
            counter!("tidemark_mqtt_dropped_total", "reason" => "expired").increment(1);
            return Ok(None);
        };
        (options, message)
    } else {
        tracing::warn!(%session, sequence, "skipping an invalid row of an MQTT session");
        return Ok(None);
    };
    let CopyOptions { qos, retain, subscription_ids } = options;
    Ok(Some(QueuedMessage { sequence, message, qos, retain, subscription_ids }))
}
