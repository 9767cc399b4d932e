//! The deliveries that a client has not completed yet, and their packet ids.
//!
//! A persistent session splits the ids. The upper half follows the sequences of its queue, so that a message has the same id
//! on every connection. The lower half is for deliveries that are never sent again.

use std::collections::VecDeque;

use super::IDLE_CAPACITY;
use crate::mailbox::Delivery;
use crate::packet::{Ack, Envelope, Output, Reason, Refusal};

const QUEUED_ID_MIN: u16 = 0x8000;

/// The packet id of the message with this sequence in the queue of a persistent session.
pub(crate) const fn queued_id(sequence: u64) -> u16 {
    let [low, high, ..] = sequence.to_le_bytes();
    u16::from_le_bytes([low, high]) | QUEUED_ID_MIN
}

/// The outcome of a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sent {
    /// With its packet id if it has QoS 1 or 2.
    Yes(Option<u16>),
    Expired,
    /// Larger than the client's Maximum Packet Size.
    TooLarge,
}

/// The packet that a delivery waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Awaited {
    Puback,
    Pubrec,
    Pubcomp,
}

#[derive(Debug)]
pub(super) struct Window {
    /// Sorted by id. Ids mostly join at the back and leave at the front.
    in_flight: VecDeque<(u16, Awaited)>,
    size: u16,
    last_id: u16,
    /// The highest id that the window assigns itself.
    id_max: u16,
}

impl Window {
    pub const fn new(size: u16) -> Self {
        Self { in_flight: VecDeque::new(), size, last_id: 0, id_max: u16::MAX }
    }

    /// The window of a persistent session, in which `released` await PUBCOMP.
    pub fn resume(size: u16, first_id: u16, released: &[u16]) -> Self {
        let id_max = QUEUED_ID_MIN - 1;
        let last_id = first_id.wrapping_sub(1) % id_max;
        let mut window = Self { in_flight: VecDeque::new(), size: size.min(id_max), last_id, id_max };
        released.iter().for_each(|&id| window.set(id, Awaited::Pubcomp));
        window
    }

    pub fn has_room(&self) -> bool {
        self.in_flight.len() < self.size.into()
    }

    pub fn contains(&self, id: u16) -> bool {
        self.position(id).is_ok()
    }

    /// Whether `id` belongs to the queue of a persistent session.
    pub const fn is_queued(&self, id: u16) -> bool {
        id > self.id_max
    }

    /// The ids that await PUBCOMP, the oldest message first.
    pub fn released(&self) -> Vec<u16> {
        let released = self.in_flight.iter().filter(|(_, awaited)| *awaited == Awaited::Pubcomp);
        let mut ids: Vec<u16> = released.map(|(id, _)| *id).collect();
        // Clients pass a message on at its PUBREL, so those before a wrap-around of the queue's ids have to come first.
        let live = ids.partition_point(|&id| !self.is_queued(id));
        if let Some(queued) = ids.get_mut(live..) {
            let is_gap = |pair: &[u16]| matches!(pair, [low, high] if high - low > QUEUED_ID_MIN / 2);
            let wrapped = queued.windows(2).position(is_gap).map_or(0, |index| index + 1);
            queued.rotate_left(wrapped);
        }
        ids
    }

    /// Sends a message with an id of the window's choice.
    pub fn send(&mut self, delivery: &Delivery, now_ns: i64, output: &mut Output) -> Sent {
        let id = if delivery.qos == 0 { None } else { self.free_id() };
        self.last_id = id.unwrap_or(self.last_id);
        self.send_as(delivery, id, false, now_ns, output)
    }

    /// Sends a message with this id, or with QoS 0 if there is none.
    pub fn send_as(
        &mut self,
        delivery: &Delivery,
        id: Option<u16>,
        is_dup: bool,
        now_ns: i64,
        output: &mut Output,
    ) -> Sent {
        let message = &delivery.message;
        let age_sec = now_ns.saturating_sub(message.received_ns).max(0) / 1_000_000_000;
        let age_sec = u32::try_from(age_sec).unwrap_or(u32::MAX);
        // With an interval of 0, a message still reaches the subscribers that are ready for it. A delivery that has begun
        // is completed, because the client may hold its id.
        if !is_dup && message.properties.expiry_sec.is_some_and(|expiry_sec| age_sec >= expiry_sec.max(1)) {
            return Sent::Expired;
        }
        let (ack, awaited) = match id {
            None => (Ack::None, Awaited::Puback),
            Some(id) if delivery.qos == 2 => (Ack::Pubrec(id), Awaited::Pubrec),
            Some(id) => (Ack::Puback(id), Awaited::Puback),
        };
        let (retain, subscription_ids) = (delivery.retain, delivery.ids.as_slice());
        if !output.deliver(message, &Envelope { ack, retain, is_dup, age_sec, subscription_ids }) {
            return Sent::TooLarge;
        }
        if let Some(id) = id {
            self.set(id, awaited);
        }
        Sent::Yes(id)
    }

    /// Takes the client's answer, and returns what the delivery was waiting for, or `None` if `id` is not in flight. PUBREC
    /// may repeat.
    pub fn take(&mut self, id: u16, answer: Awaited) -> Result<Option<Awaited>, Refusal> {
        let Ok(position) = self.position(id) else { return Ok(None) };
        match (self.in_flight.remove(position).map(|(_, awaited)| awaited), answer) {
            (Some(Awaited::Pubcomp), Awaited::Pubrec) => Ok(Some(Awaited::Pubcomp)),
            (Some(awaited), _) if awaited != answer => {
                self.set(id, awaited);
                let text = format!("the acknowledgement does not fit the QoS of its message: packet_id={id}");
                Err(Reason::ProtocolError.because(text))
            }
            (awaited, _) => Ok(awaited),
        }
    }

    /// Makes `id` wait for a packet.
    pub fn set(&mut self, id: u16, awaited: Awaited) {
        match self.position(id) {
            Ok(position) => self.in_flight.get_mut(position).into_iter().for_each(|entry| entry.1 = awaited),
            Err(position) => self.in_flight.insert(position, (id, awaited)),
        }
    }

    /// Frees what a burst has left behind.
    pub fn shrink(&mut self) {
        if self.in_flight.is_empty() {
            self.in_flight.shrink_to(IDLE_CAPACITY);
        }
    }

    /// Like a binary search, which is needed only if `id` is at neither end.
    fn position(&self, id: u16) -> Result<usize, usize> {
        match (self.in_flight.front(), self.in_flight.back()) {
            (Some((first, _)), _) if id == *first => Ok(0),
            (_, Some((last, _))) if id > *last => Err(self.in_flight.len()),
            _ => self.in_flight.binary_search_by_key(&id, |(id, _)| *id),
        }
    }

    /// There is one while the window has room.
    fn free_id(&self) -> Option<u16> {
        let ids = (self.last_id..self.id_max).chain(0..self.last_id);
        ids.map(|id| id + 1).find(|&id| !self.contains(id))
    }
}
