//! The state of one connection of a subscriber: bytes in, messages and bytes out, and no I/O.

use std::collections::HashMap;
use std::fmt::Display;
use std::hash::BuildHasher as _;
use std::time::Duration;

use model::source_pack::{Message, Messages};
use model::{Code, Error};
use mqtt_protocol_core::mqtt::result_code::{DisconnectReasonCode, SubackReasonCode};
use tokio::time::Instant;

use super::packet::{self, Header, Invalid, Packet, Publish};
use super::subscription::Subscription;
use crate::sink::mqtt::{PINGREQ, Version};
use crate::source::writer::Batch;

/// What is read of a packet that is too large. It covers the longest topic.
pub(super) const CUT_BYTES: usize = 128 << 10;
/// How long a broker may be silent before SUBACK.
const SUBACK_TIMEOUT: Duration = Duration::from_secs(30);
/// The lowest code in SUBACK that is a refusal.
const REFUSAL: u8 = 0x80;
// The values of the option Retain Handling of version 5.
const RETAINED_IF_NEW: u8 = 1 << 4;
const RETAINED_NEVER: u8 = 2 << 4;

/// The encoded acknowledgements of a batch, in the order of its messages.
pub(super) type Acks = Vec<u8>;

/// Why a connection ends.
#[derive(Debug)]
pub(super) enum Fault {
    /// Another connection may work.
    Lost(String),
    /// The source fails.
    Fatal(Error),
}

pub(super) struct Session<'a> {
    /// To be written to the broker.
    pub(super) output: Vec<u8>,
    /// The filters for which the broker has granted QoS 0 instead of 1.
    pub(super) downgraded: Vec<&'a str>,
    version: Version,
    subscription: &'a Subscription,
    /// The packet ids of the unanswered SUBSCRIBEs, with their filters.
    unanswered: Vec<(u16, &'a str)>,
    input: Vec<u8>,
    /// The rest of a packet that is too large.
    bytes_to_skip: usize,
    /// A digest of the last message with each packet id. Empty in version 5, which forbids resends within a connection.
    digests: HashMap<u16, u64>,
    keep_alive: Option<Duration>,
    heard_at: Instant,
    pinged_at: Instant,
}

impl<'a> Session<'a> {
    /// Starts with the packets that bring the broker's session in line with `subscription`.
    pub(super) fn new(
        version: Version,
        subscription: &'a Subscription,
        keep_alive: Option<Duration>,
        now: Instant,
    ) -> Self {
        let (mut output, mut ids) = (Vec::new(), 1..=u16::MAX);
        let options = match (version, subscription.stores_retained) {
            (Version::V3_1_1, _) => subscription.qos,
            (Version::V5, true) => subscription.qos | RETAINED_IF_NEW,
            (Version::V5, false) => subscription.qos | RETAINED_NEVER,
        };
        // A packet for each filter, because some brokers limit their number in one. The new filters come first, so that
        // no message falls between an old filter and its replacement.
        let unanswered: Vec<_> = subscription
            .filters
            .iter()
            .zip(&mut ids)
            .map(|(filter, id)| (id, filter.text.as_str()))
            .collect();
        for (id, filter) in &unanswered {
            packet::subscribe(version, *id, filter, options, &mut output);
        }
        for (filter, id) in subscription.retired.iter().zip(ids) {
            packet::unsubscribe(version, id, &filter.text, &mut output);
        }
        Self {
            output,
            downgraded: Vec::new(),
            version,
            subscription,
            unanswered,
            input: Vec::new(),
            bytes_to_skip: 0,
            digests: HashMap::new(),
            keep_alive,
            heard_at: now,
            pinged_at: now,
        }
    }

    pub(super) const fn is_subscribed(&self) -> bool {
        self.unanswered.is_empty()
    }

    /// Takes the result of a read. No bytes are the end of the stream.
    pub(super) fn receive(&mut self, bytes: &[u8], now: Instant) -> Result<(), Fault> {
        if bytes.is_empty() {
            return Err(Fault::Lost("the broker closed the connection".to_owned()));
        }
        self.input.extend_from_slice(bytes);
        self.heard_at = now;
        Ok(())
    }

    /// Handles the packets that have been received, until `batch` is full. Messages may come before SUBACK.
    pub(super) fn decode(&mut self, batch: &mut Batch<Acks>) -> Result<(), Fault> {
        let mut input = std::mem::take(&mut self.input);
        let mut rest = input.as_slice();
        while !batch.is_full() {
            let skipped = self.bytes_to_skip.min(rest.len());
            self.bytes_to_skip -= skipped;
            rest = rest.get(skipped..).unwrap_or_default();
            let Some(header) = Header::parse(rest)? else { break };
            let is_cut = header.body_bytes > Messages::MESSAGE_BYTES_MAX;
            let end = header.bytes + if is_cut { CUT_BYTES } else { header.body_bytes };
            let Some(body) = rest.get(header.bytes..end) else { break };
            self.bytes_to_skip = header.body_bytes - body.len();
            match header.packet(self.version, body)? {
                Packet::Publish(publish) if self.is_resend(&publish) => {}
                Packet::Publish(publish) => self.add(&publish, is_cut.then_some(header.body_bytes), batch),
                Packet::Pubrel(id) => packet::acknowledge(packet::PUBCOMP, id, &mut self.output),
                Packet::Suback { id, code } => self.answered(id, code)?,
                Packet::Ignored => {}
                Packet::Disconnect(code) => {
                    let reason = reason(code, DisconnectReasonCode::try_from(code).ok());
                    return Err(Fault::Lost(format!("the broker sent DISCONNECT {reason}")));
                }
            }
            rest = rest.get(end..).unwrap_or_default();
        }
        let used = input.len() - rest.len();
        input.drain(..used);
        if used > 0 {
            input.shrink_to(4 * CUT_BYTES);
        }
        self.input = input;
        Ok(())
    }

    /// Some brokers send a message again if its acknowledgement is slow. The first copy's acknowledgement answers both: a
    /// second one could confirm a new message with the same id.
    fn is_resend(&mut self, publish: &Publish<'_>) -> bool {
        let (Version::V3_1_1, Some((_, id))) = (self.version, publish.ack) else { return false };
        let digest = self.digests.hasher().hash_one((publish.topic, publish.payload));
        self.digests.insert(id, digest) == Some(digest) && publish.is_dup
    }

    fn add(&self, publish: &Publish<'_>, cut_from: Option<usize>, batch: &mut Batch<Acks>) {
        // Refusing a topic that is not UTF-8 would only make the broker send it again.
        let topic = String::from_utf8_lossy(publish.topic);
        let message = Message { topic: &topic, payload: publish.payload, record: None };
        match cut_from {
            _ if !self.subscription.takes(&topic, publish.is_retained) => batch.skip(),
            Some(bytes) => batch.add_too_large(message, bytes),
            None => batch.add(message, &[]),
        }
        if let Some((first, id)) = publish.ack {
            packet::acknowledge(first, id, &mut batch.receipt);
        }
    }

    fn answered(&mut self, id: u16, code: u8) -> Result<(), Fault> {
        let position = self.unanswered.iter().position(|(sent, _)| *sent == id).ok_or(Invalid)?;
        let (_, filter) = self.unanswered.swap_remove(position);
        if code >= REFUSAL {
            let reason = reason(code, SubackReasonCode::try_from(code).ok());
            let error =
                Error::text(Code::MqttDenied, format!("the broker refused the filter {filter:?}: {reason}"));
            return Err(Fault::Fatal(error.hint("let the source's user subscribe to it, or change filters")));
        }
        if code < self.subscription.qos {
            self.downgraded.push(filter);
        }
        Ok(())
    }

    /// Runs the timers. While the socket is not read, the broker's silence proves nothing, but it still needs pings.
    pub(super) fn tick(&mut self, is_reading: bool, now: Instant) -> Result<(), Fault> {
        if !is_reading {
            self.heard_at = now;
        }
        let silence = now.duration_since(self.heard_at);
        if !self.is_subscribed() && silence >= SUBACK_TIMEOUT {
            return Err(Fault::Lost("the broker did not answer SUBSCRIBE".to_owned()));
        }
        let Some(keep_alive) = self.keep_alive else { return Ok(()) };
        if silence >= keep_alive * 3 / 2 {
            return Err(Fault::Lost(format!(
                "the broker did not answer PINGREQ within {} s",
                keep_alive.as_secs()
            )));
        }
        if now.duration_since(self.pinged_at) >= keep_alive / 2 && self.output.is_empty() {
            self.output.extend(PINGREQ);
            self.pinged_at = now;
        }
        Ok(())
    }
}

fn reason(code: u8, name: Option<impl Display>) -> String {
    name.map_or_else(|| format!("{code:#04x}"), |name| format!("{code:#04x} ({name})"))
}

impl From<Invalid> for Fault {
    fn from(_: Invalid) -> Self {
        Self::Lost("the broker sent an invalid packet".to_owned())
    }
}

impl From<std::io::Error> for Fault {
    fn from(error: std::io::Error) -> Self {
        Self::Lost(error.to_string())
    }
}
