//! The state of a publishing client: bytes in, bytes out, and no I/O.

use std::collections::VecDeque;
use std::time::Duration;

use mqtt_protocol_core::mqtt::packet::{MessageExpiryInterval, PacketType, Property, Qos};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::suspects::Suspects;
use crate::sink::mqtt_client::encode::{self, Publish};
use crate::sink::mqtt_client::{Decoder, KeepAlive, Limits, Reply, Version};

/// The most unacknowledged messages, if the broker's Receive Maximum is not lower.
const IN_FLIGHT_MAX: u16 = 2048;
/// No further message is added to an output of this size.
const OUTPUT_BYTES: usize = 256 << 10;
/// More than the answers to all packet ids of both sides.
const CONTROL_BYTES_MAX: usize = 1 << 20;
/// How long the broker has to answer PINGREQ, in keep-alive periods.
const SILENT_PERIODS_MAX: f64 = 1.0;

/// The index of a message in its attempt, and why it failed.
pub(super) type Report = (usize, Result<(), String>);

/// A message and the attempt that waits for it.
pub(super) struct Request {
    pub message: Publish,
    /// From then on it is not sent, and is reported as delivered.
    pub expires_at: Option<Instant>,
    /// The same in every attempt.
    pub key: u64,
    pub index: usize,
    /// It has room for all reports of the attempt, and is closed when the attempt has ended.
    pub reports: mpsc::Sender<Report>,
}

/// It outlives its connections, so that unacknowledged messages are sent again.
pub(super) struct Session {
    version: Version,
    /// How long the broker may leave all messages in flight unanswered.
    stall_timeout: Duration,
    queue: VecDeque<Queued>,
    /// In the order of sending.
    in_flight: VecDeque<InFlight>,
    suspects: Suspects,
    link: Link,
}

struct Queued {
    request: Request,
    has_seen_outage: bool,
}

struct InFlight {
    queued: Queued,
    /// The acknowledgement that comes next, and the packet id. `None` for QoS 0, which waits for the flush.
    awaited: Option<(PacketType, u16)>,
}

/// The state of one connection.
struct Link {
    limits: Limits,
    keep_alive: KeepAlive,
    decoder: Decoder,
    free_ids: VecDeque<u16>,
    qos_2_in_flight: u16,
    /// Acknowledgements and PINGREQ for the next output.
    control: Vec<u8>,
    unanswered_ping_at: Option<Instant>,
    /// The last acknowledgement, or when `in_flight` was last empty.
    progress_at: Instant,
}

impl Link {
    fn new(limits: Limits, keep_alive: Option<Duration>, now: Instant) -> Self {
        Self {
            limits,
            keep_alive: KeepAlive::new(keep_alive, now),
            decoder: Decoder::default(),
            free_ids: (1..=limits.receive_maximum.min(IN_FLIGHT_MAX)).collect(),
            qos_2_in_flight: 0,
            control: Vec::new(),
            unanswered_ping_at: None,
            progress_at: now,
        }
    }
}

impl Session {
    pub(super) fn new(version: Version, stall_timeout: Duration, now: Instant) -> Self {
        let link = Link::new(Limits::DEFAULT, None, now);
        Self {
            version,
            stall_timeout,
            queue: VecDeque::new(),
            in_flight: VecDeque::new(),
            suspects: Suspects::default(),
            link,
        }
    }

    pub(super) fn connected(&mut self, limits: Limits, keep_alive: Option<Duration>, now: Instant) {
        self.link = Link::new(limits, keep_alive, now);
        self.queue.iter_mut().for_each(|queued| queued.has_seen_outage = true);
    }

    /// Puts the messages in flight back at the front of the queue.
    pub(super) fn disconnected(&mut self) {
        self.suspects.disconnected(self.in_flight.iter().map(|sent| sent.queued.request.key));
        while let Some(InFlight { queued, .. }) = self.in_flight.pop_back() {
            self.queue.push_front(queued);
        }
    }

    /// The queue holds at most the running attempts, because this drops the messages of those that have ended.
    pub(super) fn enqueue(&mut self, requests: Vec<Request>) {
        self.queue.retain(|queued| !queued.request.reports.is_closed());
        for request in requests {
            self.suspects.enqueued(request.key);
            self.queue.push_back(Queued { request, has_seen_outage: false });
        }
    }

    /// Appends the next bytes to write. Call [`Self::flushed`] before calling it again.
    pub(super) fn fill(&mut self, output: &mut Vec<u8>, now: Instant) {
        output.append(&mut self.link.control);
        if self.in_flight.is_empty() {
            self.link.progress_at = now;
        }
        while output.len() < OUTPUT_BYTES
            && self.queue.front().is_some_and(|next| self.has_room_for(next))
            && let Some(mut queued) = self.queue.pop_front()
        {
            if queued.request.reports.is_closed() {
                continue;
            }
            if let Some(expires_at) = queued.request.expires_at {
                if expires_at <= now {
                    queued.report(Ok(()));
                    continue;
                }
                lower_expiry(&mut queued.request.message, expires_at - now);
            }
            let start = output.len();
            match self.encode(&queued, output) {
                Ok(awaited) => self.in_flight.push_back(InFlight { queued, awaited }),
                Err(cause) => {
                    output.truncate(start);
                    queued.report(Err(cause));
                }
            }
        }
    }

    /// The socket has taken the whole output, which delivers its QoS 0 messages. That is no progress, because the socket of
    /// a frozen broker takes them too.
    pub(super) fn flushed(&mut self) {
        self.in_flight.retain(|sent| {
            if sent.awaited.is_none() {
                sent.queued.report(Ok(()));
                self.suspects.delivered(sent.queued.request.key);
            }
            sent.awaited.is_some()
        });
    }

    /// An error ends the connection.
    pub(super) fn receive(&mut self, bytes: &[u8], now: Instant) -> Result<(), String> {
        let invalid = |error| format!("the broker sent an invalid packet: {error}");
        self.link.decoder.receive(bytes);
        while let Some(reply) = self.link.decoder.next_reply(self.version).map_err(invalid)? {
            match reply {
                Reply::Ack { kind, id, refusal } => {
                    self.acknowledge(kind, id, refusal)?;
                    self.link.progress_at = now;
                }
                Reply::Unsolicited(Some(_)) if self.link.control.len() > CONTROL_BYTES_MAX => {
                    return Err(
                        "the broker sends messages, and does not read their acknowledgements".to_owned()
                    );
                }
                Reply::Unsolicited(Some((kind, id))) => self.link.control.extend(encode::ack(kind, id)),
                Reply::Unsolicited(None) | Reply::Pingresp => {}
                Reply::Connack { .. } => return Err("the broker sent a second CONNACK".to_owned()),
                Reply::Disconnect(reason) => {
                    return Err(format!(
                        "the broker sent DISCONNECT {}",
                        reason.as_deref().unwrap_or("0x00")
                    ));
                }
            }
            // Any packet shows that the broker is alive, and a PINGRESP may be queued behind many.
            self.link.unanswered_ping_at = None;
        }
        Ok(())
    }

    /// Runs the timers. An error ends the connection.
    pub(super) fn tick(&mut self, now: Instant) -> Result<(), String> {
        let link = &mut self.link;
        if !self.in_flight.is_empty() && now.duration_since(link.progress_at) >= self.stall_timeout {
            return Err(format!("the broker acknowledged nothing for {} s", self.stall_timeout.as_secs()));
        }
        match link.unanswered_ping_at {
            Some(sent) => link.keep_alive.check(now.duration_since(sent), SILENT_PERIODS_MAX)?,
            None => link.unanswered_ping_at = link.keep_alive.ping(&mut link.control, now).then_some(now),
        }
        Ok(())
    }

    fn has_room_for(&self, next: &Queued) -> bool {
        let Some(first) = self.in_flight.front() else { return true };
        if [next, &first.queued].iter().any(|queued| self.suspects.must_go_alone(queued.request.key)) {
            return false;
        }
        let (link, message) = (&self.link, &next.request.message);
        if message.qos == Qos::ExactlyOnce {
            return !link.free_ids.is_empty() && link.qos_2_in_flight < link.limits.qos_2_maximum;
        }
        // A broker may pass on a QoS 2 message only at its PUBREL, so one with a lower QoS would overtake it.
        let would_overtake = link.qos_2_in_flight > 0
            && self.in_flight.iter().any(|sent| {
                matches!(sent.awaited, Some((PacketType::Pubrec, _)))
                    && sent.queued.request.message.topic == message.topic
            });
        !would_overtake && (message.qos == Qos::AtMostOnce || !link.free_ids.is_empty())
    }

    /// Appends the PUBLISH and takes its packet id. Returns what it awaits.
    fn encode(&mut self, queued: &Queued, output: &mut Vec<u8>) -> Result<Option<(PacketType, u16)>, String> {
        let (link, message) = (&mut self.link, &queued.request.message);
        let key = queued.request.key;
        if let Some(cause) = self.suspects.failure(key) {
            if !queued.has_seen_outage {
                self.suspects.counted(key);
            }
            return Err(cause);
        }
        if message.qos as u8 > link.limits.qos {
            return Err(format!(
                "the broker's Maximum QoS is {}; lower qos, with useMsgQoS false",
                link.limits.qos
            ));
        }
        if message.retain && !link.limits.can_retain {
            return Err(
                "the broker does not retain messages; set retained and useMsgRetain to false".to_owned()
            );
        }
        let id = link.free_ids.front().copied().filter(|_| message.qos != Qos::AtMostOnce);
        let start = output.len();
        let encoded = encode::publish(self.version, message, id, self.suspects.was_sent(key), output);
        encoded.map_err(|error| format!("the message cannot be encoded: {error}"))?;
        let (bytes, limit) = (output.len() - start, link.limits.packet_bytes);
        if bytes > limit {
            return Err(format!(
                "the packet has {bytes} bytes, and the broker's Maximum Packet Size is {limit}"
            ));
        }
        let Some(id) = id else { return Ok(None) };
        link.free_ids.pop_front();
        let is_qos_2 = message.qos == Qos::ExactlyOnce;
        link.qos_2_in_flight += u16::from(is_qos_2);
        Ok(Some((if is_qos_2 { PacketType::Pubrec } else { PacketType::Puback }, id)))
    }

    fn acknowledge(&mut self, kind: PacketType, id: u16, refusal: Option<String>) -> Result<(), String> {
        let name = || kind.as_str().to_uppercase();
        let awaiting =
            self.in_flight.iter_mut().enumerate().find(|(_, sent)| sent.awaited == Some((kind, id)));
        let Some((position, sent)) = awaiting else {
            return Err(format!("the broker sent an unexpected {} for packet {id}", name()));
        };
        if kind == PacketType::Pubrec && refusal.is_none() {
            sent.awaited = Some((PacketType::Pubcomp, id));
            self.link.control.extend(encode::ack(PacketType::Pubrel, id));
            return Ok(());
        }
        let (key, cause) = (sent.queued.request.key, refusal.map(|reason| format!("{} {reason}", name())));
        match &cause {
            None => self.suspects.delivered(key),
            Some(cause) => {
                self.suspects.refused(key, cause.clone());
                if !sent.queued.has_seen_outage {
                    self.suspects.counted(key);
                }
            }
        }
        sent.queued.report(cause.map_or(Ok(()), Err));
        self.suspects.answered();
        self.in_flight.remove(position);
        self.link.free_ids.push_back(id);
        self.link.qos_2_in_flight -= u16::from(kind != PacketType::Puback);
        Ok(())
    }
}

/// Takes the whole seconds that a message has waited off its Message Expiry Interval.
fn lower_expiry(message: &mut Publish, left: Duration) {
    let left_sec = u32::try_from(left.as_nanos().div_ceil(1_000_000_000)).unwrap_or(u32::MAX);
    for property in &mut message.properties {
        if let Property::MessageExpiryInterval(interval) = property
            && let Ok(lower) = MessageExpiryInterval::new(left_sec.min(interval.val()))
        {
            *interval = lower;
        }
    }
}

impl Queued {
    fn report(&self, result: Result<(), String>) {
        // This fails only if the attempt has ended.
        self.request.reports.try_send((self.request.index, result)).ok();
    }
}
