//! Shared subscriptions to ordinary filters: each message goes to one member in the cluster.
//!
//! The publisher's node chooses a node for each `share`, and that node chooses a `member` with room. The `table` holds
//! both, and does no I/O. This module carries out its effects.

mod member;
mod share;
mod table;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::task::Waker;

use engine::{Holder, HolderWatch, Holding};
use model::mqtt::{Filter, Message};
use model::{DnodeId, Error, Result};
use parking_lot::Mutex;
use routing::relay::{Claim, MqttRelay, Parcel, RelayPeer, ShareHost, ShareMembers};
use tokio::time::Instant;

use self::member::{Assigned, Load, SeatId};
use self::table::{Effects, Loss, Table};
use super::mailbox::{Delivery, Mailbox};
use super::packet::{Options, Refusal};
use super::session::Sent;
use super::settings::{LISTENER, MqttSettings};
use super::throttle::client_log_limit;

const NAME_BYTES_LOGGED: usize = 200;

pub(super) struct Balancer {
    table: Mutex<Table>,
    /// The relay holds the balancer.
    relay: Weak<MqttRelay>,
    log_limit: model::LogLimit,
}

/// One connection's memberships. Dropping it hands what the client has not acknowledged to the other members.
pub(super) struct Seat {
    balancer: Arc<Balancer>,
    id: SeatId,
    /// By packet id.
    in_flight: BTreeMap<u16, Assigned>,
    /// What is done, and still counts against the connection in the table.
    finished: Load,
    _watched: (Arc<SeatHolder>, Option<HolderWatch>),
}

/// A seat, as the node's memory for clients sees it.
struct SeatHolder {
    balancer: Arc<Balancer>,
    id: SeatId,
    mailbox: Arc<Mailbox>,
}

impl Balancer {
    pub fn new(relay: &Arc<MqttRelay>, settings: &MqttSettings) -> Self {
        Self {
            table: Mutex::new(Table::new(settings)),
            relay: Arc::downgrade(relay),
            log_limit: client_log_limit(),
        }
    }

    /// A seat for a connection that takes `window` unacknowledged messages.
    pub fn seat(self: &Arc<Self>, mailbox: Arc<Mailbox>, window: u16) -> Seat {
        let id = self.table.lock().add_seat(Arc::clone(&mailbox), window);
        let holder = Arc::new(SeatHolder { balancer: Arc::clone(self), id, mailbox });
        let watch =
            holder.mailbox.memory().map(|it| it.watch(LISTENER, Arc::<SeatHolder>::downgrade(&holder)));
        Seat {
            balancer: Arc::clone(self),
            id,
            in_flight: BTreeMap::new(),
            finished: Load::default(),
            _watched: (holder, watch),
        }
    }

    /// Gives each message to one member of each matching share, or returns the node that has to.
    pub fn route(&self, messages: &mut dyn Iterator<Item = &Arc<Message>>) -> Vec<Claim> {
        if self.table.lock().is_empty() {
            return Vec::new();
        }
        self.change(|table, effects| table.route(messages, effects))
    }

    /// Closes the connections that are members above QoS 0.
    pub fn close_reliable(&self, refusal: &Refusal) {
        self.table.lock().reliable().for_each(|mailbox| mailbox.close(refusal.clone()));
    }

    /// Runs a change that may have to choose a node.
    fn change<T>(&self, change: impl FnOnce(&mut Table, &mut Effects) -> T) -> T {
        let mut effects = Effects::new(self.peers());
        let result = change(&mut self.table.lock(), &mut effects);
        self.apply(effects);
        result
    }

    fn peers(&self) -> Vec<RelayPeer> {
        self.relay.upgrade().map(|relay| relay.peers()).unwrap_or_default()
    }

    /// The relay calls the balancer while it holds locks, so the table must not be locked here.
    fn apply(&self, effects: Effects) {
        effects.wakers.into_iter().for_each(Waker::wake);
        for ((share, loss), count) in effects.dropped {
            self.report(&share, loss, count);
        }
        let is_due = effects.has_changed_members || !effects.handed_on.is_empty();
        let Some(relay) = is_due.then(|| self.relay.upgrade()).flatten() else { return };
        // First, so that a node that gets a parcel knows not to send it back.
        if effects.has_changed_members {
            relay.announce_shares();
        }
        effects.handed_on.into_iter().for_each(|(node, parcel)| relay.hand_on(node, parcel));
    }

    fn report(&self, share: &str, loss: Loss, count: u64) {
        let reason = match loss {
            Loss::NoMember => "no_member",
            Loss::QueueFull => "queue_full",
            Loss::Unreachable => "unreachable",
        };
        metrics::counter!("tidemark_mqtt_dropped_total", "reason" => reason).increment(count);
        let share = share.get(..share.floor_char_boundary(NAME_BYTES_LOGGED)).unwrap_or_default();
        if self.log_limit.allows_once(share, Instant::now().into_std()) {
            tracing::warn!(share, reason, count, "messages of an MQTT shared subscription were dropped");
        }
    }
}

impl ShareHost for Balancer {
    fn members(&self) -> Vec<ShareMembers> {
        self.table.lock().members()
    }

    fn set_members(&self, node: DnodeId, members: Vec<ShareMembers>) {
        self.table.lock().set_members(node, members);
    }

    fn served_without(&self, node: DnodeId) -> BTreeSet<Arc<str>> {
        let peers = self.peers();
        self.table.lock().served_without(node, &peers)
    }

    fn take(&self, from: DnodeId, parcels: Vec<Parcel>) {
        self.change(|table, effects| table.receive(from, parcels, effects));
    }

    fn take_back(&self, node: DnodeId, parcels: Vec<Parcel>) {
        self.change(|table, effects| table.take_back(node, parcels, effects));
    }
}

impl Seat {
    /// Joins `share`, which is a valid `$share/GROUP/FILTER`, or changes the options.
    pub fn join(&self, share: &Filter, options: Options) -> Result<()> {
        self.balancer.change(|table, effects| table.join(self.id, share.as_str(), options, effects))
    }

    /// The unsent messages go to other members. The client can still acknowledge the others.
    pub fn leave(&self, share: &Filter) {
        self.balancer.change(|table, effects| table.leave(self.id, share.as_str(), effects));
    }

    /// The next message, if `has_room` accepts its QoS. The caller passes it to [`Self::sent`].
    pub fn next(&mut self, has_room: impl FnOnce(u8) -> bool) -> Option<(Delivery, Assigned)> {
        let (finished, mut effects) = (std::mem::take(&mut self.finished), Effects::new(Vec::new()));
        let assigned = self.balancer.table.lock().next(self.id, finished, has_room, &mut effects);
        self.balancer.apply(effects);
        assigned.map(|assigned| (assigned.delivery(), assigned))
    }

    /// Records what became of a message from [`Self::next`].
    pub fn sent(&mut self, assigned: Assigned, sent: Sent) {
        match sent {
            Sent::Yes(Some(id)) => _ = self.in_flight.insert(id, assigned),
            _ => self.finished.add(&assigned),
        }
    }

    /// The client has taken the message with this packet id, which may belong to another subscription.
    pub fn acknowledge(&mut self, id: u16) {
        if let Some(assigned) = self.in_flight.remove(&id) {
            self.finished.add(&assigned);
        }
    }
}

impl Holder for SeatHolder {
    fn holding(&self) -> Holding {
        let bytes = self.balancer.table.lock().held_bytes(self.id);
        self.mailbox.holding_of(bytes, bytes)
    }

    fn evict(&self, reason: &Error) {
        self.mailbox.evict(reason);
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let in_flight = std::mem::take(&mut self.in_flight).into_values().collect();
        self.balancer.change(|table, effects| table.remove_seat(self.id, in_flight, effects));
    }
}
