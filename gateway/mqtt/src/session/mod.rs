//! The protocol state of one connection: bytes and results in, bytes and effects out. It does no I/O.
//!
//! Every packet that needs an answer becomes a step in one queue, so answers leave in the order of their packets. Only
//! PINGRESP overtakes, when the store is slow.
//! `input` splits the bytes into packets, `inbound` handles the client's messages, and `window` those for the client.

#[cfg(test)]
mod fuzz;
mod inbound;
mod input;
#[cfg(test)]
mod tests;
mod window;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use model::mqtt::{Message, Properties};
use model::{Code, Error, Result};
use tokio::time::Instant;

use self::input::Reader;
use self::window::{Awaited, Window};
pub(super) use self::window::{Sent, queued_id};
use super::mailbox::Delivery;
use super::packet::{Ack, Options, Output, Packet, Reason, Refusal, Version};
use super::rate::Rate;
use super::settings::MqttSettings;

/// Deliveries wait while this much output is unwritten.
const DELIVERY_BYTES_MAX: usize = 64 << 10;
/// Input waits while this much output is unwritten, besides the last delivery. Deliveries alone never pause the input.
const OUTPUT_BYTES_MAX: usize = 256 << 10;
/// Input waits while the unanswered packets have this many bytes.
const UNANSWERED_BYTES_MAX: usize = 16 << 20;
/// The capacity that an empty queue keeps.
const IDLE_CAPACITY: usize = 8;
/// PINGRESP waits behind other answers for a quarter of the keep alive, and at most this long.
const PING_WAIT_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug)]
pub(super) struct Now {
    pub instant: Instant,
    /// Since the epoch.
    pub ns: i64,
}

/// What CONNECT and CONNACK agreed on.
#[derive(Debug)]
pub(super) struct Terms {
    pub client_id: Arc<str>,
    /// The common name in the client's certificate.
    pub client_cert_cn: Option<String>,
    /// 0 means none.
    pub keep_alive_sec: u16,
    /// The most unacknowledged deliveries.
    pub window: u16,
    /// Whether the client is a bridge that cannot name subscription options.
    pub is_bridge: bool,
    /// Whether the client is a device that speaks for others.
    pub is_gateway: bool,
    /// The interval in CONNECT.
    pub session_expiry_sec: u32,
    /// Set if the session is persistent, also if it is new.
    pub resumed: Option<Resumed>,
}

/// The QoS 2 exchanges that an earlier connection has left open.
#[derive(Debug, Default)]
pub(super) struct Resumed {
    /// From [`Session::received_ids`].
    pub received: Vec<u16>,
    /// From [`Session::released_ids`]. PUBREL is sent again for each.
    pub released: Vec<u16>,
    /// Where the ids of deliveries from outside the queue start. It should be random: the client may still hold an id that
    /// an earlier connection has used for one, and would take a QoS 2 message with that id for a duplicate.
    pub first_id: u16,
}

/// What the caller has to do.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// To be stored. [`Session::written`] and then [`Session::stored`] take the results in the same order.
    pub to_store: Vec<Arc<Message>>,
    /// The index in `to_store` and the packet id of each message with DUP.
    pub resent: Vec<(usize, u16)>,
    /// Written, and to be passed to subscribers.
    pub to_forward: Vec<Arc<Message>>,
    /// Refused messages, by topic.
    pub refused: Vec<(String, Refusal)>,
    /// The refused messages that are over `max_packet_bytes`, each with the start of its payload. For the rejected log.
    pub oversized: Vec<(Message, Error)>,
    /// The refused messages of ThingsBoard's API that lack a grant. For the rejected log.
    pub denied: Vec<Message>,
    /// How many messages under `$SYS` were acknowledged and dropped.
    pub ignored: u64,
    /// The packet ids of deliveries that the client has answered with PUBACK or PUBREC.
    pub acknowledged: Vec<u16>,
    /// The QoS 2 ids of a persistent session have changed. They have to be durable before the new output is written.
    pub must_save: bool,
}

impl Effects {
    /// Keeps only the start of the topic, because an alias lets a packet of a few bytes name a long one.
    fn refuse(&mut self, topic: &str, refusal: &Refusal) {
        const TOPIC_BYTES_LOGGED: usize = 200;
        let start = topic.get(..topic.floor_char_boundary(TOPIC_BYTES_LOGGED)).unwrap_or_default();
        self.refused.push((start.to_owned(), refusal.clone()));
    }
}

/// A message with QoS 1 or 2 whose answer the client does not get.
#[derive(Debug)]
pub(super) struct Unacknowledged {
    pub id: u16,
    pub message: Arc<Message>,
    pub is_stored: bool,
}

/// A packet that the caller has to answer before it calls [`Session::advance`] again.
#[derive(Debug)]
pub(super) enum Request {
    Subscribe { id: u16, filters: Vec<(String, Options)> },
    Unsubscribe { id: u16, filters: Vec<String> },
    Device { ack: Ack, message: Arc<Message> },
}

/// Why the session takes no more input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// The client sent a normal DISCONNECT, which discards its will.
    Disconnected,
    /// The client left in any other way.
    Lost,
    /// The server closes the connection.
    Closed(Refusal),
}

#[derive(Debug)]
enum Step {
    /// Waits until the store has written the message.
    Store(Ack, Arc<Message>),
    /// Subscribers have the message, unless it has failed. Waits until it is durable.
    Sync(Ack, Arc<Message>),
    Answer(Ack, Option<Refusal>),
    Pubcomp {
        id: u16,
        is_known: bool,
    },
    Pingresp,
    Request(Request),
}

impl Step {
    const fn changes_subscriptions(&self) -> bool {
        matches!(self, Self::Request(Request::Subscribe { .. } | Request::Unsubscribe { .. }))
    }
}

#[derive(Debug)]
pub(super) struct Session {
    pub output: Output,
    /// Empty until the session is closed.
    pub unacknowledged: Vec<Unacknowledged>,
    settings: Arc<MqttSettings>,
    client_id: Arc<str>,
    client_cert_cn: Option<String>,
    reader: Reader,
    /// Each with the length of its packet.
    steps: VecDeque<(Step, usize)>,
    unanswered_bytes: usize,
    /// For the next [`Step::Store`]s, whether they have succeeded.
    written: VecDeque<bool>,
    results: VecDeque<Result<()>>,
    aliases: BTreeMap<u16, String>,
    /// The ids of QoS 2 messages whose PUBREL has not arrived.
    unreleased: BTreeSet<u16>,
    /// The same ids as the answers see them: from the result of the store until PUBCOMP. Empty unless `is_persistent`.
    received: BTreeSet<u16>,
    window: Window,
    last_delivery_bytes: usize,
    is_persistent: bool,
    /// The steps that change the subscriptions of a persistent session. A later PUBLISH is queued by their result.
    changes: usize,
    /// Whether the next packet is a PUBLISH that waits for `changes`.
    is_publish_paused: bool,
    is_bridge: bool,
    is_gateway: bool,
    /// Whether CONNECT had a session expiry interval above 0.
    has_expiry: bool,
    disconnect_expiry_sec: Option<u32>,
    rate: Rate,
    idle_max: Option<Duration>,
    active_at: Instant,
    /// When the PINGRESPs among the steps overtake the others.
    pings_due: Option<Instant>,
    end: Option<End>,
    /// Set once an answer was withheld. Later ones would be out of order.
    is_silent: bool,
}

impl Session {
    /// `output` already has the CONNACK.
    pub fn new(settings: Arc<MqttSettings>, terms: Terms, mut output: Output, now: Instant) -> Self {
        let idle_ms = u64::from(terms.keep_alive_sec) * 1_500;
        let (window, received) = match &terms.resumed {
            None => (Window::new(terms.window), BTreeSet::new()),
            Some(Resumed { received, released, first_id }) => {
                (Window::resume(terms.window, *first_id, released), received.iter().copied().collect())
            }
        };
        window.released().into_iter().for_each(|id| output.pubrel(id, true));
        Self {
            reader: Reader::new(output.version, settings.max_packet_bytes),
            output,
            unacknowledged: Vec::new(),
            rate: Rate::parse(&settings.client_rate).unwrap_or_default(),
            settings,
            client_id: terms.client_id,
            client_cert_cn: terms.client_cert_cn,
            steps: VecDeque::new(),
            unanswered_bytes: 0,
            written: VecDeque::new(),
            results: VecDeque::new(),
            aliases: BTreeMap::new(),
            unreleased: received.clone(),
            received,
            window,
            last_delivery_bytes: 0,
            is_persistent: terms.resumed.is_some(),
            changes: 0,
            is_publish_paused: false,
            is_bridge: terms.is_bridge,
            is_gateway: terms.is_gateway,
            has_expiry: terms.session_expiry_sec > 0,
            disconnect_expiry_sec: None,
            idle_max: (idle_ms > 0).then(|| Duration::from_millis(idle_ms)),
            active_at: now,
            pings_due: None,
            end: None,
            is_silent: false,
        }
    }

    /// Whether there is room for another packet. If not, the caller stops reading the socket.
    pub fn wants_input(&self, now: Instant) -> bool {
        self.end.is_none()
            // One more than the client may have in flight, so that its other packets are still read.
            && self.steps.len() <= self.settings.receive_maximum.into()
            && self.unanswered_bytes < UNANSWERED_BYTES_MAX
            && self.output.bytes.len() < OUTPUT_BYTES_MAX + self.last_delivery_bytes
            && self.paused_until(now).is_none()
            && !self.is_publish_paused
    }

    /// The length of the packets that wait for their answers.
    pub const fn unanswered_bytes(&self) -> usize {
        self.unanswered_bytes
    }

    /// Takes packets from `input` while there is room. Returns how many bytes the caller has to remove.
    pub fn receive(
        &mut self,
        input: &[u8],
        now: Now,
        may_publish: impl Fn(&str) -> Result<()>,
        effects: &mut Effects,
    ) -> usize {
        // Not kept, because it would be a fifth of an idle connection.
        let blank = Message {
            client_id: Arc::clone(&self.client_id),
            received_ns: now.ns,
            properties: Properties { client_cert_cn: self.client_cert_cn.clone(), ..Properties::default() },
            ..Message::default()
        };
        let mut rest = input;
        while self.wants_input(now.instant) {
            if self.changes > 0 && matches!(rest.first(), Some(0x30..=0x3F)) {
                self.is_publish_paused = true;
                break;
            }
            let bytes_before = rest.len();
            let Some(packet) = self.reader.next(&mut rest, &blank).transpose() else {
                // On a slow link, one packet can take longer than the keep alive.
                if self.reader.has_progressed(rest) {
                    self.active_at = now.instant;
                }
                break;
            };
            self.active_at = now.instant;
            match packet.and_then(|packet| self.take(packet, now, &may_publish, effects)) {
                Ok(None) => {}
                Ok(Some(step)) => {
                    let bytes = bytes_before - rest.len();
                    self.unanswered_bytes += bytes;
                    self.changes += usize::from(self.is_persistent && step.changes_subscriptions());
                    self.steps.push_back((step, bytes));
                }
                Err(refusal) => self.close(End::Closed(refusal)),
            }
        }
        input.len() - rest.len()
    }

    /// Returns the step that answers the packet, if it needs one.
    fn take(
        &mut self,
        packet: Packet,
        now: Now,
        may_publish: &dyn Fn(&str) -> Result<()>,
        effects: &mut Effects,
    ) -> Result<Option<Step>, Refusal> {
        match packet {
            Packet::Publish(publish) => {
                let step = self.publish(publish, now, may_publish, effects)?;
                return Ok(Some(step).filter(|step| !matches!(step, Step::Answer(Ack::None, _))));
            }
            Packet::Pubrel(id) => {
                return Ok(Some(Step::Pubcomp { id, is_known: self.unreleased.remove(&id) }));
            }
            Packet::Subscribe { id, mut filters } => {
                filters.iter_mut().for_each(|(filter, options)| self.adjust(filter, options));
                return Ok(Some(Step::Request(Request::Subscribe { id, filters })));
            }
            Packet::Unsubscribe { id, filters } => {
                return Ok(Some(Step::Request(Request::Unsubscribe { id, filters })));
            }
            Packet::Pingreq => {
                // `idle_max` is 1.5 times the keep alive.
                let due = self.idle_max.map(|idle| now.instant + PING_WAIT_MAX.min(idle / 6));
                self.pings_due = self.pings_due.or(due);
                return Ok(Some(Step::Pingresp));
            }
            Packet::Puback(id) => {
                effects.acknowledged.extend(self.window.take(id, Awaited::Puback)?.map(|_| id))
            }
            Packet::Pubrec { id, is_refused } => self.pubrec(id, is_refused, effects)?,
            Packet::Pubcomp(id) => _ = self.window.take(id, Awaited::Pubcomp)?,
            Packet::Disconnect { keeps_will, session_expiry_sec } => {
                if !self.has_expiry && session_expiry_sec.is_some_and(|seconds| seconds > 0) {
                    return Err(
                        Reason::ProtocolError.because("DISCONNECT cannot raise a session expiry of 0")
                    );
                }
                self.disconnect_expiry_sec = session_expiry_sec;
                self.close(if keeps_will { End::Lost } else { End::Disconnected });
            }
        }
        Ok(None)
    }

    /// A bridge gets what an MQTT 5 bridge asks for: none of its own messages, which would loop, and their retain flags.
    /// No Local has no meaning for a shared subscription.
    fn adjust(&self, filter: &str, options: &mut Options) {
        options.retain_as_published |= self.is_bridge;
        options.no_local = (options.no_local || self.is_bridge) && !filter.starts_with("$share/");
    }

    fn pubrec(&mut self, id: u16, is_refused: bool, effects: &mut Effects) -> Result<(), Refusal> {
        let awaited = self.window.take(id, Awaited::Pubrec)?;
        if awaited == Some(Awaited::Pubrec) {
            effects.acknowledged.push(id);
            effects.must_save |= self.is_persistent && !is_refused;
        }
        match awaited {
            _ if is_refused => {}
            Some(_) => {
                self.window.set(id, Awaited::Pubcomp);
                self.output.pubrel(id, true);
            }
            // A client that reconnects may repeat PUBREC before its message is sent again. After a PUBREL it would take
            // that for a new one.
            None if self.window.is_queued(id) => {}
            None => self.output.pubrel(id, false),
        }
        Ok(())
    }

    /// Takes which of the next messages of [`Effects::to_store`] can be delivered.
    pub fn written(&mut self, are_written: &[bool]) {
        self.written.extend(are_written);
    }

    /// Passes written messages on without waiting for earlier answers. None overtakes a request, which may subscribe to it.
    fn forward_written(&mut self, effects: &mut Effects) {
        for (step, _) in &mut self.steps {
            match step {
                _ if self.written.is_empty() => break,
                Step::Request(_) => break,
                Step::Store(ack, message) => {
                    if self.written.pop_front() == Some(true) {
                        effects.to_forward.push(Arc::clone(message));
                    }
                    *step = Step::Sync(*ack, Arc::clone(message));
                }
                _ => {}
            }
        }
    }

    /// Takes the final results of the next messages that were [written](Self::written).
    pub fn stored(&mut self, results: Vec<Result<()>>) {
        self.results.extend(results);
    }

    /// Answers all steps up to the first that waits for the store or needs the caller.
    pub fn advance(&mut self, now: Instant, effects: &mut Effects) -> Option<Request> {
        if self.pings_due.take_if(|due| now >= *due).is_some() {
            self.answer_pings();
        }
        self.forward_written(effects);
        loop {
            match self.steps.front()? {
                (Step::Store(..), _) if self.written.is_empty() => return None,
                (Step::Store(..), _) => {
                    self.forward_written(effects);
                    continue;
                }
                (Step::Sync(..), _) if self.results.is_empty() => return None,
                _ => {}
            }
            // Time spent waiting for the server does not count against the keep alive.
            self.active_at = now;
            let (step, bytes) = self.steps.pop_front()?;
            self.unanswered_bytes -= bytes;
            self.changes -= usize::from(self.is_persistent && step.changes_subscriptions());
            self.is_publish_paused &= self.changes > 0;
            self.pings_due = self.pings_due.filter(|_| !self.steps.is_empty());
            match step {
                Step::Store(ack, message) | Step::Sync(ack, message) => {
                    let result = self.results.pop_front()?;
                    self.answer(ack, &message.topic, &result, effects);
                    self.note_unacknowledged(ack, &message, result.is_ok());
                }
                Step::Pubcomp { id, is_known } => {
                    effects.must_save |= self.received.remove(&id);
                    if !self.is_silent {
                        self.output.pubcomp(id, is_known);
                    }
                }
                _ if self.is_silent => {}
                Step::Answer(ack, refusal) => self.output.acknowledge(ack, refusal.as_ref()),
                Step::Pingresp => self.output.pingresp(),
                Step::Request(request) if self.executes(&request) => return Some(request),
                Step::Request(_) => self.is_silent = true,
            }
        }
    }

    /// A client that gets no PINGRESP connects again, and resends the messages that are still being stored.
    fn answer_pings(&mut self) {
        let Self { steps, output, unanswered_bytes, is_silent, .. } = self;
        steps.retain(|(step, bytes)| {
            let Step::Pingresp = step else { return true };
            *unanswered_bytes -= bytes;
            if !*is_silent {
                output.pingresp();
            }
            false
        });
    }

    /// When [`Self::advance`] needs a call to answer a ping.
    pub const fn pings_due(&self) -> Option<Instant> {
        self.pings_due
    }

    /// A client may leave without waiting for the answer. Its request still counts if the effect outlasts the connection.
    const fn executes(&self, request: &Request) -> bool {
        match self.end {
            None => true,
            Some(End::Closed(_)) => false,
            Some(End::Disconnected | End::Lost) => {
                self.is_persistent || matches!(request, Request::Device { .. })
            }
        }
    }

    /// Whether a message with this QoS can be delivered now.
    pub fn has_room(&self, qos: u8) -> bool {
        self.end.is_none()
            && self.output.bytes.len() < DELIVERY_BYTES_MAX
            && !self.output.has_large_payload()
            && (qos == 0 || self.window.has_room())
    }

    /// Sends a message for which there is room.
    pub fn deliver(&mut self, delivery: &Delivery, now_ns: i64) -> Sent {
        let bytes_before = self.output.bytes.len();
        let sent = self.window.send(delivery, now_ns, &mut self.output);
        self.last_delivery_bytes = self.output.bytes.len() - bytes_before;
        sent
    }

    /// Like [`Self::deliver`], for a message from the queue of a persistent session. Its [`queued_id`] must not be in
    /// flight. A duplicate does not expire.
    pub fn deliver_queued(&mut self, delivery: &Delivery, id: u16, is_dup: bool, now_ns: i64) -> Sent {
        let bytes_before = self.output.bytes.len();
        let sent = self.window.send_as(delivery, Some(id), is_dup, now_ns, &mut self.output);
        self.last_delivery_bytes = self.output.bytes.len() - bytes_before;
        sent
    }

    /// Whether a delivery with this packet id awaits PUBACK, PUBREC or PUBCOMP.
    pub fn is_in_flight(&self, id: u16) -> bool {
        self.window.contains(id)
    }

    /// The ids of the client's QoS 2 messages that are stored and not released. Only a persistent session has any.
    pub fn received_ids(&self) -> Vec<u16> {
        self.received.iter().copied().collect()
    }

    /// The ids of the QoS 2 deliveries that await PUBCOMP.
    pub fn released_ids(&self) -> Vec<u16> {
        self.window.released()
    }

    /// The session expiry interval that DISCONNECT has set.
    pub const fn disconnect_expiry_sec(&self) -> Option<u32> {
        self.disconnect_expiry_sec
    }

    /// Takes no more input. Messages that were taken are still answered. The first cause stays.
    pub fn close(&mut self, end: End) {
        self.end.get_or_insert(end);
    }

    /// Like [`Self::close`], but nothing more is answered.
    pub fn abort(&mut self, refusal: Refusal) {
        self.close(End::Closed(refusal));
        self.is_silent = true;
    }

    pub const fn is_closed(&self) -> bool {
        self.end.is_some()
    }

    /// Set once the session was closed and the store has answered every message.
    pub fn finished(&self) -> Option<&End> {
        self.end.as_ref().filter(|_| self.steps.is_empty())
    }

    /// Applies the keep alive, and returns when the session next needs a call without any input.
    pub fn tick(&mut self, now: Instant) -> Option<Instant> {
        if let Some(until) = self.paused_until(now) {
            self.active_at = until;
            return Some(until);
        }
        let deadline =
            self.active_at + self.idle_max.filter(|_| self.steps.is_empty() && self.end.is_none())?;
        if now >= deadline {
            self.close(End::Closed(
                Reason::KeepAliveTimeout.because("no packet within 1.5 times the keep alive"),
            ));
        }
        Some(deadline)
    }

    /// Restarts the keep alive after the caller was busy with a request, or has waited for memory.
    pub const fn resume(&mut self, now: Instant) {
        self.active_at = now;
    }

    /// Only MQTT 5 can refuse a message, so the input of other versions pauses at the rate limit.
    fn paused_until(&self, now: Instant) -> Option<Instant> {
        self.rate.blocked_until(now).filter(|_| self.output.version != Version::V5)
    }

    /// Frees what a burst has left behind.
    pub fn shrink(&mut self) {
        self.window.shrink();
        if self.steps.is_empty() {
            self.steps.shrink_to(IDLE_CAPACITY);
            self.written.shrink_to(IDLE_CAPACITY);
            self.results.shrink_to(IDLE_CAPACITY);
        }
    }
}

/// How a client is told about an error of the store.
pub(super) fn refusal_of(error: &Error) -> Refusal {
    match error.code() {
        Code::MqttTopic => Reason::InvalidTopic.of(error),
        Code::MqttLimit => Reason::QuotaExceeded.of(error),
        _ => Reason::Failed.of(error),
    }
}
