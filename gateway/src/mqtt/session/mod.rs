//! The protocol state of one connection: bytes and results in, bytes and effects out. It does no I/O.
//!
//! Every packet that needs an answer becomes a step in one queue, so answers leave in the order of their packets.

#[cfg(test)]
mod tests;
mod window;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use model::mqtt::{Message, check_topic};
use model::{Code, Error, Result};
use tokio::time::Instant;

pub(super) use self::window::Sent;
use self::window::Window;
use super::device_api;
use super::mailbox::Delivery;
use super::packet::{Ack, Frame, Options, Output, Packet, Reason, Refusal, Version};
use super::rate::Rate;
use super::settings::MqttSettings;

/// Deliveries wait while this much output is unwritten.
const DELIVERY_BYTES_MAX: usize = 64 << 10;
/// Input waits while this much output is unwritten. It is larger, so that deliveries alone rarely pause the input.
const OUTPUT_BYTES_MAX: usize = 256 << 10;
/// The capacity that an empty queue keeps.
const IDLE_CAPACITY: usize = 8;

#[derive(Clone, Copy, Debug)]
pub(super) struct Now {
    pub instant: Instant,
    /// Since the epoch.
    pub ns: i64,
}

/// What CONNECT and CONNACK agreed on.
#[derive(Debug)]
pub(super) struct Terms {
    /// The fields that all messages of this client share.
    pub blank: Message,
    /// 0 means none.
    pub keep_alive_sec: u16,
    /// The most unacknowledged deliveries.
    pub window: u16,
}

/// What the caller has to do.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// To be stored. [`Session::stored`] takes the results in the same order.
    pub to_store: Vec<Arc<Message>>,
    /// Stored, and to be passed to subscribers.
    pub to_forward: Vec<Arc<Message>>,
    /// Refused messages, by topic.
    pub refused: Vec<(String, Refusal)>,
    /// The packet ids of deliveries that the client has acknowledged.
    pub acknowledged: Vec<u16>,
}

impl Effects {
    /// Keeps only the start of the topic, because an alias lets a packet of a few bytes name a long one.
    fn refuse(&mut self, topic: &str, refusal: &Refusal) {
        const TOPIC_BYTES_LOGGED: usize = 200;
        let start = topic.get(..topic.floor_char_boundary(TOPIC_BYTES_LOGGED)).unwrap_or_default();
        self.refused.push((start.to_owned(), refusal.clone()));
    }
}

/// A packet that the caller has to answer before it calls [`Session::advance`] again.
#[derive(Debug)]
pub(super) enum Request {
    Subscribe { id: u16, filters: Vec<(String, Options)> },
    Unsubscribe { id: u16, filters: Vec<String> },
    Attributes { ack: Ack, message: Arc<Message> },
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
    /// Waits for the next result of the store.
    Store(Ack, Arc<Message>),
    Answer(Ack, Option<Refusal>),
    Pubcomp {
        id: u16,
        is_known: bool,
    },
    Pingresp,
    Request(Request),
}

#[derive(Debug)]
pub(super) struct Session {
    pub output: Output,
    settings: Arc<MqttSettings>,
    blank: Message,
    steps: VecDeque<Step>,
    results: VecDeque<Result<()>>,
    aliases: BTreeMap<u16, String>,
    /// The ids of QoS 2 messages whose PUBREL has not arrived.
    unreleased: BTreeSet<u16>,
    window: Window,
    rate: Rate,
    idle_max: Option<Duration>,
    active_at: Instant,
    end: Option<End>,
    /// Set once an answer was withheld. Later ones would be out of order.
    is_silent: bool,
}

impl Session {
    pub fn new(settings: Arc<MqttSettings>, terms: Terms, output: Output, now: Instant) -> Self {
        let idle_ms = u64::from(terms.keep_alive_sec) * 1_500;
        Self {
            output,
            rate: Rate::parse(&settings.client_rate).unwrap_or_default(),
            settings,
            blank: terms.blank,
            steps: VecDeque::new(),
            results: VecDeque::new(),
            aliases: BTreeMap::new(),
            unreleased: BTreeSet::new(),
            window: Window::new(terms.window),
            idle_max: (idle_ms > 0).then(|| Duration::from_millis(idle_ms)),
            active_at: now,
            end: None,
            is_silent: false,
        }
    }

    /// Whether there is room for another packet. If not, the caller stops reading the socket.
    pub fn wants_input(&self, now: Instant) -> bool {
        self.end.is_none()
            // One more than the client may have in flight, so that its other packets are still read.
            && self.steps.len() <= self.settings.receive_maximum.into()
            && self.output.bytes.len() < OUTPUT_BYTES_MAX
            && self.paused_until(now).is_none()
    }

    /// Takes complete packets from `input` while there is room, and returns how many bytes they had.
    pub fn receive(
        &mut self,
        input: &[u8],
        now: Now,
        may_publish: impl Fn(&str) -> Result<()>,
        effects: &mut Effects,
    ) -> usize {
        self.blank.received_ns = now.ns;
        let mut used = 0;
        while self.wants_input(now.instant) {
            let packet =
                match Frame::first(input.get(used..).unwrap_or_default(), self.settings.max_packet_bytes) {
                    Ok(None) => break,
                    Ok(Some(frame)) => {
                        used += frame.bytes;
                        frame.packet(self.output.version, &self.blank)
                    }
                    Err(refusal) => Err(refusal),
                };
            self.active_at = now.instant;
            if let Err(refusal) = packet.and_then(|packet| self.take(packet, now, &may_publish, effects)) {
                self.close(End::Closed(refusal));
            }
        }
        used
    }

    fn take(
        &mut self,
        packet: Packet,
        now: Now,
        may_publish: impl Fn(&str) -> Result<()>,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        let step = match packet {
            Packet::Publish { ack, alias, mut message } => {
                self.resolve_alias(alias, &mut message.topic)?;
                match self.publish(ack, message, now, may_publish, effects)? {
                    Step::Answer(Ack::None, _) => return Ok(()),
                    step => step,
                }
            }
            Packet::Puback(id) => {
                effects.acknowledged.extend(self.window.acknowledge(id).then_some(id));
                return Ok(());
            }
            Packet::Pubrel(id) => Step::Pubcomp { id, is_known: self.unreleased.remove(&id) },
            Packet::Subscribe { id, filters } => Step::Request(Request::Subscribe { id, filters }),
            Packet::Unsubscribe { id, filters } => Step::Request(Request::Unsubscribe { id, filters }),
            Packet::Pingreq => Step::Pingresp,
            Packet::Disconnect { keeps_will } => {
                self.close(if keeps_will { End::Lost } else { End::Disconnected });
                return Ok(());
            }
        };
        self.steps.push_back(step);
        Ok(())
    }

    fn resolve_alias(&mut self, alias: Option<u16>, topic: &mut String) -> Result<(), Refusal> {
        let (Some(alias), max) = (alias, self.settings.topic_alias_max) else { return Ok(()) };
        if !(1..=max).contains(&alias) {
            return Err(Reason::InvalidAlias.because(format!("topic alias {alias}: topic_alias_max={max}")));
        }
        if topic.is_empty() {
            let unknown = || Reason::ProtocolError.because(format!("topic alias {alias} is not set"));
            topic.clone_from(self.aliases.get(&alias).ok_or_else(unknown)?);
        } else {
            self.aliases.insert(alias, topic.clone());
        }
        Ok(())
    }

    fn publish(
        &mut self,
        ack: Ack,
        mut message: Message,
        now: Now,
        may_publish: impl Fn(&str) -> Result<()>,
        effects: &mut Effects,
    ) -> Result<Step, Refusal> {
        if matches!(ack, Ack::Pubrec(id) if self.unreleased.contains(&id)) {
            return Ok(Step::Answer(ack, None));
        }
        if let Err(refusal) = self.admit(&message.topic, now, may_publish) {
            effects.refuse(&message.topic, &refusal);
            return if self.closes(ack, &refusal) {
                Err(refusal)
            } else {
                Ok(Step::Answer(ack, Some(refusal)))
            };
        }
        if let Ack::Pubrec(id) = ack {
            let max = self.settings.receive_maximum;
            if self.output.version == Version::V5 && self.unreleased.len() >= max.into() {
                let text = format!("too many messages without PUBREL: receive_maximum={max}");
                return Err(Reason::ReceiveMaximumExceeded.because(text));
            }
            self.unreleased.insert(id);
        }
        device_api::keep_private(&mut message);
        let message = Arc::new(message);
        if device_api::attribute_request_id(&message.topic).is_some() {
            return Ok(Step::Request(Request::Attributes { ack, message }));
        }
        effects.to_store.push(Arc::clone(&message));
        Ok(Step::Store(ack, message))
    }

    fn admit(
        &mut self,
        topic: &str,
        now: Now,
        may_publish: impl Fn(&str) -> Result<()>,
    ) -> Result<(), Refusal> {
        if self.rate.blocked_until(now.instant).is_some() {
            let text = format!("publishing too fast: client_rate={}", self.settings.client_rate);
            return Err(Reason::QuotaExceeded.of(&Error::with(Code::MqttLimit, text)));
        }
        self.rate.take(now.instant);
        let valid = check_topic(topic).and_then(|()| self.settings.check_levels(topic));
        valid.map_err(|error| Reason::InvalidTopic.of(&error))?;
        may_publish(topic).map_err(|error| {
            if error.may_retry() { Reason::Failed } else { Reason::NotAuthorized }.of(&error)
        })
    }

    /// Whether a refused message closes the connection: no acknowledgement can report the refusal, or the client should
    /// send the message again. MQTT 5 clients discard a message after any acknowledgement, whatever its reason code.
    fn closes(&self, ack: Ack, refusal: &Refusal) -> bool {
        match refusal.reason {
            _ if self.output.version == Version::V5 && ack != Ack::None => refusal.is_transient,
            Reason::NotAuthorized => false,
            Reason::InvalidTopic => true,
            _ => ack != Ack::None,
        }
    }

    /// Takes the next results for [`Effects::to_store`].
    pub fn stored(&mut self, results: Vec<Result<()>>) {
        self.results.extend(results);
    }

    /// Answers all steps up to the first that waits for the store or needs the caller.
    pub fn advance(&mut self, now: Instant, effects: &mut Effects) -> Option<Request> {
        loop {
            if matches!(self.steps.front()?, Step::Store(..)) && self.results.is_empty() {
                return None;
            }
            // Time spent waiting for the server does not count against the keep alive.
            self.active_at = now;
            match self.steps.pop_front()? {
                Step::Store(ack, message) => {
                    let result = self.results.pop_front()?;
                    self.answer(ack, &message.topic, &result, effects);
                    effects.to_forward.extend(result.is_ok().then_some(message));
                }
                _ if self.is_silent => {}
                Step::Answer(ack, refusal) => self.output.acknowledge(ack, refusal.as_ref()),
                Step::Pubcomp { id, is_known } => self.output.pubcomp(id, is_known),
                Step::Pingresp => self.output.pingresp(),
                Step::Request(_) if self.end.is_some() => self.is_silent = true,
                Step::Request(request) => return Some(request),
            }
        }
    }

    /// Answers a PUBLISH with the result of storing or executing it.
    pub fn answer(&mut self, ack: Ack, topic: &str, result: &Result<()>, effects: &mut Effects) {
        let refusal = result.as_ref().err().map(refusal_of);
        if let Some(refusal) = &refusal {
            effects.refuse(topic, refusal);
            self.forget(ack, refusal);
            if self.closes(ack, refusal) {
                self.abort(refusal.clone());
            }
        }
        if !self.is_silent {
            self.output.acknowledge(ack, refusal.as_ref());
        }
    }

    /// A failed QoS 2 message may be sent again, and its queued duplicates must not be confirmed.
    fn forget(&mut self, ack: Ack, refusal: &Refusal) {
        let Ack::Pubrec(id) = ack else { return };
        self.unreleased.remove(&id);
        for step in &mut self.steps {
            if matches!(step, Step::Answer(other, None) if *other == ack) {
                *step = Step::Answer(ack, Some(refusal.clone()));
            }
        }
    }

    /// Whether a message with this QoS can be delivered now.
    pub fn has_room(&self, qos: u8) -> bool {
        self.end.is_none()
            && self.output.bytes.len() < DELIVERY_BYTES_MAX
            && (qos == 0 || self.window.has_room())
    }

    /// Sends a message for which there is room.
    pub fn deliver(&mut self, delivery: &Delivery, now_ns: i64) -> Sent {
        self.window.send(delivery, now_ns, &mut self.output)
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

    /// Restarts the keep alive after the caller was busy with a request.
    pub const fn resume(&mut self, now: Instant) {
        self.active_at = now;
    }

    /// MQTT 3.1.1 cannot refuse a message, so its input pauses at the rate limit.
    fn paused_until(&self, now: Instant) -> Option<Instant> {
        self.rate.blocked_until(now).filter(|_| self.output.version == Version::V311)
    }

    /// Frees what a burst has left behind.
    pub fn shrink(&mut self) {
        if self.steps.is_empty() {
            self.steps.shrink_to(IDLE_CAPACITY);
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
