//! A connection that is a member of shares, and the messages that were assigned to it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use routing::relay::Parcel;

use crate::mailbox::{Delivery, Mailbox, message_bytes};
use crate::packet::Options;

/// A member gets no further message while those that it has not acknowledged have this size.
pub(super) const HELD_BYTES_MAX: usize = 8 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SeatId(pub u64);

/// A message that one member has to deliver.
pub(crate) struct Assigned {
    pub(super) parcel: Parcel,
    /// Its place among the member's messages.
    pub(super) number: u64,
    options: Options,
}

/// An amount of messages.
#[derive(Clone, Copy, Default)]
pub(super) struct Load {
    messages: usize,
    bytes: usize,
}

pub(super) struct Member {
    pub mailbox: Arc<Mailbox>,
    pub shares: BTreeMap<Arc<str>, Options>,
    pub unsent: VecDeque<Assigned>,
    /// What is unsent or unacknowledged.
    held: Load,
    window: usize,
    next_number: u64,
}

impl Assigned {
    pub(super) fn qos(&self) -> u8 {
        self.options.qos.min(self.parcel.message.qos)
    }

    pub(super) fn delivery(&self) -> Delivery {
        let message = Arc::clone(&self.parcel.message);
        let retain = self.options.retain_as_published && message.retain;
        Delivery { message, qos: self.qos(), retain, ids: self.options.id.into() }
    }
}

impl Load {
    pub fn add(&mut self, assigned: &Assigned) {
        self.messages += 1;
        self.bytes += message_bytes(&assigned.parcel.message);
    }
}

impl Member {
    pub fn new(mailbox: Arc<Mailbox>, window: u16) -> Self {
        let (shares, unsent) = (BTreeMap::new(), VecDeque::new());
        Self { mailbox, shares, unsent, held: Load::default(), window: window.into(), next_number: 0 }
    }

    pub const fn has_room(&self) -> bool {
        self.held.messages < self.window && self.held.bytes < HELD_BYTES_MAX
    }

    pub const fn held_bytes(&self) -> usize {
        self.held.bytes
    }

    /// `parcel` is for one of its shares.
    pub fn assign(&mut self, parcel: Parcel) {
        let options = self.shares.get(&parcel.share).copied().unwrap_or_default();
        let assigned = Assigned { parcel: Parcel { hops: 0, ..parcel }, number: self.next_number, options };
        self.next_number += 1;
        self.held.add(&assigned);
        self.mailbox.charge(&assigned.parcel.message, self.held.bytes);
        self.unsent.push_back(assigned);
    }

    pub const fn release(&mut self, load: Load) {
        self.held.messages = self.held.messages.saturating_sub(load.messages);
        self.held.bytes = self.held.bytes.saturating_sub(load.bytes);
    }

    /// Removes the unsent messages of one share.
    pub fn take_unsent(&mut self, share: &str) -> Vec<Parcel> {
        let (taken, kept): (VecDeque<_>, VecDeque<_>) =
            self.unsent.drain(..).partition(|assigned| *assigned.parcel.share == *share);
        let mut load = Load::default();
        taken.iter().for_each(|assigned| load.add(assigned));
        self.unsent = kept;
        self.release(load);
        taken.into_iter().map(|assigned| assigned.parcel).collect()
    }
}
