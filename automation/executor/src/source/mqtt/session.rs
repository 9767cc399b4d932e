//! The state of one connection of a subscriber: bytes in, messages and bytes out, and no I/O.

use std::collections::HashMap;
use std::hash::BuildHasher as _;
use std::time::Duration;

use model::source_pack::{Message, Messages};
use model::{Code, Error};
use mqtt_protocol_core::mqtt::packet::PacketType;
use tokio::time::Instant;

use super::subscription::Subscription;
use crate::sink::mqtt_client::{Decoder, Delivery, Incoming, KeepAlive, Version, encode};
use crate::source::writer::Batch;

/// How long a broker may be silent before SUBACK.
const SUBACK_TIMEOUT: Duration = Duration::from_secs(30);
/// How long it may be silent at any time, in keep-alive periods.
const SILENT_PERIODS_MAX: f64 = 1.5;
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
    decoder: Decoder,
    /// A digest of the last message with each packet id. Empty in version 5, which forbids resends within a connection.
    digests: HashMap<u16, u64>,
    keep_alive: KeepAlive,
    heard_at: Instant,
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
            encode::subscribe(version, *id, filter, options, &mut output);
        }
        for (filter, id) in subscription.retired.iter().zip(ids) {
            encode::unsubscribe(version, id, &filter.text, &mut output);
        }
        Self {
            output,
            downgraded: Vec::new(),
            version,
            subscription,
            unanswered,
            decoder: Decoder::default(),
            digests: HashMap::new(),
            keep_alive: KeepAlive::new(keep_alive, now),
            heard_at: now,
        }
    }

    pub(super) const fn is_subscribed(&self) -> bool {
        self.unanswered.is_empty()
    }

    pub(super) fn receive(&mut self, bytes: &[u8], now: Instant) {
        self.decoder.receive(bytes);
        self.heard_at = now;
    }

    /// Handles the packets that have been received, until `batch` is full. Messages may come before SUBACK.
    pub(super) fn decode(&mut self, batch: &mut Batch<Acks>) -> Result<(), Fault> {
        let mut decoder = std::mem::take(&mut self.decoder);
        while !batch.is_full() {
            let next = decoder.next_delivery(self.version, Messages::MESSAGE_BYTES_MAX);
            match next.map_err(|_| invalid_packet())? {
                None => break,
                Some(Delivery::Publish(publish)) if self.is_resend(&publish) => {}
                Some(Delivery::Publish(publish)) => self.add(&publish, batch),
                Some(Delivery::Pubrel(id)) => self.output.extend(encode::ack(PacketType::Pubcomp, id)),
                Some(Delivery::Suback { id, granted }) => self.answered(id, granted)?,
                Some(Delivery::Ignored) => {}
                Some(Delivery::Disconnect(reason)) => {
                    return Err(Fault::Lost(format!("the broker sent DISCONNECT {reason}")));
                }
            }
        }
        decoder.discard_decoded();
        self.decoder = decoder;
        Ok(())
    }

    /// Some brokers send a message again if its acknowledgement is slow. The first copy's acknowledgement answers both: a
    /// second one could confirm a new message with the same id.
    fn is_resend(&mut self, publish: &Incoming<'_>) -> bool {
        let (Version::V3_1_1, Some((_, id))) = (self.version, publish.ack) else { return false };
        let digest = self.digests.hasher().hash_one((publish.topic, publish.payload));
        self.digests.insert(id, digest) == Some(digest) && publish.is_dup
    }

    fn add(&self, publish: &Incoming<'_>, batch: &mut Batch<Acks>) {
        // Refusing a topic that is not UTF-8 would only make the broker send it again.
        let topic = String::from_utf8_lossy(publish.topic);
        let message = Message { topic: &topic, payload: publish.payload, record: None };
        match publish.cut_from {
            _ if !self.subscription.takes(&topic, publish.is_retained) => batch.skip(),
            Some(bytes) => batch.add_too_large(message, bytes),
            None => batch.add(message, &[]),
        }
        if let Some((kind, id)) = publish.ack {
            batch.receipt.extend(encode::ack(kind, id));
        }
    }

    fn answered(&mut self, id: u16, granted: Result<u8, String>) -> Result<(), Fault> {
        let position = self.unanswered.iter().position(|(sent, _)| *sent == id).ok_or_else(invalid_packet)?;
        let (_, filter) = self.unanswered.swap_remove(position);
        let qos = granted.map_err(|reason| {
            let error =
                Error::text(Code::MqttDenied, format!("the broker refused the filter {filter:?}: {reason}"));
            Fault::Fatal(error.hint("let the source's user subscribe to it, or change filters"))
        })?;
        if qos < self.subscription.qos {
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
        self.keep_alive.check(silence, SILENT_PERIODS_MAX)?;
        self.keep_alive.ping(&mut self.output, now);
        Ok(())
    }
}

fn invalid_packet() -> Fault {
    Fault::Lost("the broker sent an invalid packet".to_owned())
}

impl From<String> for Fault {
    fn from(cause: String) -> Self {
        Self::Lost(cause)
    }
}
