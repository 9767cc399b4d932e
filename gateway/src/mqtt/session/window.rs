//! The deliveries that a client has not acknowledged yet.

use std::collections::BTreeSet;

use crate::mqtt::mailbox::Delivery;
use crate::mqtt::packet::Output;

/// The outcome of a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::mqtt) enum Sent {
    /// With its packet id if it has QoS 1.
    Yes(Option<u16>),
    Expired,
    /// Larger than the client's Maximum Packet Size.
    TooLarge,
}

#[derive(Debug)]
pub(super) struct Window {
    in_flight: BTreeSet<u16>,
    size: u16,
    last_id: u16,
}

impl Window {
    pub const fn new(size: u16) -> Self {
        Self { in_flight: BTreeSet::new(), size, last_id: 0 }
    }

    pub fn has_room(&self) -> bool {
        self.in_flight.len() < self.size.into()
    }

    pub fn send(&mut self, delivery: &Delivery, now_ns: i64, output: &mut Output) -> Sent {
        let message = &delivery.message;
        let age_sec = now_ns.saturating_sub(message.received_ns).max(0) / 1_000_000_000;
        let age_sec = u32::try_from(age_sec).unwrap_or(u32::MAX);
        // With an interval of 0, a message still reaches the subscribers that are ready for it.
        if message.properties.expiry_sec.is_some_and(|expiry_sec| age_sec >= expiry_sec.max(1)) {
            return Sent::Expired;
        }
        let id = if delivery.qos == 0 { None } else { self.free_id() };
        if !output.publish(message, id, delivery.retain, age_sec) {
            return Sent::TooLarge;
        }
        if let Some(id) = id {
            self.in_flight.insert(id);
            self.last_id = id;
        }
        Sent::Yes(id)
    }

    /// Returns whether `id` was in flight.
    pub fn acknowledge(&mut self, id: u16) -> bool {
        self.in_flight.remove(&id)
    }

    /// There is one while the window has room.
    fn free_id(&self) -> Option<u16> {
        let ids = (self.last_id..u16::MAX).chain(0..self.last_id);
        ids.map(|id| id + 1).find(|id| !self.in_flight.contains(id))
    }
}
