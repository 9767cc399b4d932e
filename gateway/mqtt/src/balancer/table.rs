//! The shares of the cluster and the members on this node.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::Waker;

use model::mqtt::Message;
use model::{Code, DnodeId, Error, Result};
use routing::relay::{Claim, Parcel, RelayPeer, ShareMembers};
use services::FilterTrie;

use super::member::{Assigned, Load, Member, SeatId};
use super::share::{Place, Share};
use crate::mailbox::{Mailbox, message_bytes};
use crate::packet::{Options, Reason};
use crate::settings::MqttSettings;

/// The most shares with members on one node. The node sends their names to the others after each change.
pub(super) const SHARES_MAX: usize = 16_384;
const NAME_BYTES_MAX: usize = 4 << 20;
/// All backlogs together may be as large as this many full ones.
const FULL_BACKLOGS_MAX: usize = 4;
/// A backlog of this fraction of a subscriber's queue makes the other nodes preferable.
const CONGESTION_DIVISOR: usize = 4;
/// Nodes with outdated lists could otherwise pass a message around until they agree.
const HOPS_MAX: u8 = 16;

pub(super) struct Table {
    shares: BTreeMap<Arc<str>, Share>,
    /// The names of `shares`, by their filters.
    trie: FilterTrie<Arc<str>>,
    members: BTreeMap<SeatId, Member>,
    last_seat: u64,
    /// The shares that have a backlog, and its size.
    backlogs: BTreeMap<Arc<str>, usize>,
    backlogs_bytes: usize,
    /// How many shares have members on this node, and the size of their names.
    local_count: usize,
    local_name_bytes: usize,
    queue_messages_max: usize,
    queue_bytes_max: usize,
}

/// What the caller has to do after a change.
#[derive(Default)]
pub(super) struct Effects {
    peers: Vec<RelayPeer>,
    pub wakers: Vec<Waker>,
    pub handed_on: Vec<(DnodeId, Parcel)>,
    /// Whether [`Table::members`] has changed.
    pub has_changed_members: bool,
    /// How many messages were dropped, by share and cause.
    pub dropped: BTreeMap<(Arc<str>, Loss), u64>,
}

/// Why no member gets a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Loss {
    NoMember,
    QueueFull,
    /// The node that was chosen has not confirmed it.
    Unreachable,
}

impl Effects {
    /// For a change that may choose among `peers`.
    pub fn new(peers: Vec<RelayPeer>) -> Self {
        Self { peers, ..Self::default() }
    }

    fn hand_on(&mut self, to: Option<Place>, parcel: Parcel) {
        match to {
            Some(Place::Node(node)) if parcel.hops < HOPS_MAX => {
                self.handed_on.push((node, Parcel { hops: parcel.hops + 1, ..parcel }));
            }
            _ => self.lose(parcel, Loss::NoMember),
        }
    }

    fn lose(&mut self, parcel: Parcel, loss: Loss) {
        *self.dropped.entry((parcel.share, loss)).or_default() += 1;
    }
}

impl Table {
    pub fn new(settings: &MqttSettings) -> Self {
        Self {
            shares: BTreeMap::new(),
            trie: FilterTrie::default(),
            members: BTreeMap::new(),
            last_seat: 0,
            backlogs: BTreeMap::new(),
            backlogs_bytes: 0,
            local_count: 0,
            local_name_bytes: 0,
            queue_messages_max: settings.outbound_queue,
            queue_bytes_max: settings.outbound_bytes(),
        }
    }

    /// Whether no node has a share.
    pub fn is_empty(&self) -> bool {
        self.shares.is_empty()
    }

    pub fn add_seat(&mut self, mailbox: Arc<Mailbox>, window: u16) -> SeatId {
        self.last_seat += 1;
        self.members.insert(SeatId(self.last_seat), Member::new(mailbox, window));
        SeatId(self.last_seat)
    }

    /// Leaves all shares. Other members get what is unsent, and what is in flight at QoS 1.
    pub fn remove_seat(&mut self, seat: SeatId, mut in_flight: Vec<Assigned>, effects: &mut Effects) {
        let Some(member) = self.members.remove(&seat) else { return };
        member.shares.keys().for_each(|name| self.unlist(seat, name, effects));
        // A QoS 2 message may have arrived, and must not reach a second client.
        in_flight.retain(|assigned| assigned.qos() == 1);
        in_flight.sort_unstable_by_key(|assigned| assigned.number);
        let parcels = in_flight.into_iter().chain(member.unsent).map(|assigned| assigned.parcel).collect();
        self.requeue(parcels, member.shares.into_keys().collect(), effects);
    }

    pub fn join(&mut self, seat: SeatId, name: &str, options: Options, effects: &mut Effects) -> Result<()> {
        let is_first = self.shares.get(name).is_none_or(|share| share.members.is_empty());
        if is_first && (self.local_count >= SHARES_MAX || self.local_name_bytes + name.len() > NAME_BYTES_MAX)
        {
            let detail =
                format!("a node has at most {SHARES_MAX} shared filters, of {NAME_BYTES_MAX} bytes in all");
            return Err(Error::with(Code::MqttLimit, detail).hint("use fewer groups, or wildcards"));
        }
        let name: Arc<str> = name.into();
        let member =
            self.members.get_mut(&seat).ok_or_else(|| Error::internal("a connection has no seat"))?;
        let share = find_or_add(&mut self.shares, &mut self.trie, &name)
            .ok_or_else(|| Error::internal("a shared subscription has no filter"))?;
        if member.shares.insert(Arc::clone(&name), options).is_none() {
            share.members.push_back(seat);
            effects.has_changed_members = true;
            if is_first {
                self.local_count += 1;
                self.local_name_bytes += name.len();
            }
            self.settle(&name, effects);
        }
        Ok(())
    }

    pub fn leave(&mut self, seat: SeatId, name: &str, effects: &mut Effects) {
        let Some(member) = self.members.get_mut(&seat) else { return };
        let Some((name, _)) = member.shares.remove_entry(name) else { return };
        let unsent = member.take_unsent(&name);
        self.unlist(seat, &name, effects);
        self.requeue(unsent, BTreeSet::from([name]), effects);
        self.refill(seat, effects);
    }

    /// Makes room for what is `finished`, and returns the member's next message if `has_room` accepts its QoS.
    pub fn next(
        &mut self,
        seat: SeatId,
        finished: Load,
        has_room: impl FnOnce(u8) -> bool,
        effects: &mut Effects,
    ) -> Option<Assigned> {
        self.members.get_mut(&seat)?.release(finished);
        self.refill(seat, effects);
        let unsent = &mut self.members.get_mut(&seat)?.unsent;
        if unsent.is_empty() {
            unsent.shrink_to(8);
        }
        unsent.pop_front_if(|assigned| has_room(assigned.qos()))
    }

    /// Chooses a node for each message and matching share. Returns the choices of other nodes.
    pub fn route(
        &mut self,
        messages: &mut dyn Iterator<Item = &Arc<Message>>,
        effects: &mut Effects,
    ) -> Vec<Claim> {
        let (mut claims, mut names) = (Vec::new(), Vec::new());
        for (index, message) in messages.enumerate() {
            self.trie.for_each_match(&message.topic, |name| names.push(Arc::clone(name)));
            for share in names.drain(..) {
                match self.shares.get_mut(&share).and_then(|share| share.choose(&effects.peers, None)) {
                    Some(Place::Here) => {
                        self.enqueue(Parcel { share, message: Arc::clone(message), hops: 0 }, effects)
                    }
                    Some(Place::Node(node)) => claims.push(Claim { index, node, share }),
                    None => {}
                }
            }
        }
        claims
    }

    /// Takes the messages for which `from` has chosen this node.
    pub fn receive(&mut self, from: DnodeId, parcels: Vec<Parcel>, effects: &mut Effects) {
        for parcel in parcels {
            match self.shares.get_mut(&parcel.share) {
                Some(share) if !share.members.is_empty() => self.enqueue(parcel, effects),
                share => {
                    // The publisher's node may know members that this one, having just started, does not.
                    let origin = (parcel.hops == 0).then_some(Place::Node(from));
                    let to = share.and_then(|share| share.choose(&effects.peers, None)).or(origin);
                    effects.hand_on(to, parcel);
                }
            }
        }
    }

    /// Chooses again for the messages that `node` has not confirmed. It may have got them, so QoS 0 is not repeated.
    pub fn take_back(&mut self, node: DnodeId, parcels: Vec<Parcel>, effects: &mut Effects) {
        for parcel in parcels {
            let share = self.shares.get_mut(&parcel.share).filter(|_| parcel.message.qos > 0);
            match share.and_then(|share| share.choose(&effects.peers, Some(node))) {
                Some(Place::Here) => self.enqueue(parcel, effects),
                None => effects.lose(parcel, Loss::Unreachable),
                to => effects.hand_on(to, parcel),
            }
        }
    }

    /// The shares that have members on this node.
    pub fn members(&self) -> Vec<ShareMembers> {
        let local = self.shares.iter().filter(|(_, share)| !share.members.is_empty());
        let members = local.map(|(name, share)| ShareMembers {
            share: Arc::clone(name),
            count: share.members.len(),
            is_congested: share.is_congested,
        });
        members.collect()
    }

    /// Replaces the members on `node`.
    pub fn set_members(&mut self, node: DnodeId, list: Vec<ShareMembers>) {
        let before =
            self.shares.iter_mut().filter_map(|(name, share)| share.remote.remove(&node).map(|_| name));
        let before = Vec::from_iter(before.cloned());
        for members in list {
            if let Some(share) = find_or_add(&mut self.shares, &mut self.trie, &members.share) {
                share.remote.insert(node, members);
            }
        }
        before.iter().for_each(|name| self.remove_if_unused(name));
    }

    /// The shares of `node` that also have a member on another available node.
    pub fn served_without(&self, node: DnodeId, peers: &[RelayPeer]) -> BTreeSet<Arc<str>> {
        let is_served =
            |share: &Share| share.remote.contains_key(&node) && share.is_served_without(node, peers);
        self.shares.iter().filter(|(_, share)| is_served(share)).map(|(name, _)| Arc::clone(name)).collect()
    }

    /// The memory of a member's messages, and of the backlogs of its shares.
    pub fn held_bytes(&self, seat: SeatId) -> usize {
        let Some(member) = self.members.get(&seat) else { return 0 };
        member.held_bytes() + member.shares.keys().filter_map(|name| self.backlogs.get(name)).sum::<usize>()
    }

    /// The connections that are members above QoS 0.
    pub fn reliable(&self) -> impl Iterator<Item = &Arc<Mailbox>> {
        let members =
            self.members.values().filter(|member| member.shares.values().any(|options| options.qos > 0));
        members.map(|member| &member.mailbox)
    }

    /// Takes a new message for a share with members on this node.
    fn enqueue(&mut self, parcel: Parcel, effects: &mut Effects) {
        let name = Arc::clone(&parcel.share);
        let Some(share) = self.shares.get_mut(&name) else { return };
        let is_full = share.backlog_bytes >= self.queue_bytes_max;
        let are_all_full = self.backlogs_bytes >= self.queue_bytes_max.saturating_mul(FULL_BACKLOGS_MAX);
        let largest =
            || self.backlogs.iter().max_by_key(|(_, bytes)| **bytes).map(|(name, _)| Arc::clone(name));
        let too_slow = if is_full { Some(Arc::clone(&name)) } else { are_all_full.then(largest).flatten() };
        let qos_of = |seat: &SeatId| Some(self.members.get(seat)?.shares.get(&name)?.qos);
        if too_slow.as_ref() == Some(&name)
            && (parcel.message.qos == 0 || share.members.iter().all(|seat| qos_of(seat) == Some(0)))
        {
            effects.lose(parcel, Loss::QueueFull);
            return;
        }
        let was_waiting = !share.backlog.is_empty();
        share.backlog_bytes += message_bytes(&parcel.message);
        if let Some(member) = share.members.front().and_then(|seat| self.members.get(seat)) {
            member.mailbox.charge(&parcel.message, share.backlog_bytes);
        }
        share.backlog.push_back(parcel);
        if was_waiting {
            self.account(&name, effects);
        } else {
            self.settle(&name, effects);
        }
        if let Some(name) = too_slow {
            self.evict(&name, effects);
        }
    }

    /// Disconnects the members of a share on this node, so that other nodes get its backlog.
    fn evict(&mut self, name: &Arc<str>, effects: &mut Effects) {
        let text =
            format!("the members of a shared subscription are too slow: bytes_max={}", self.queue_bytes_max);
        for seat in self.shares.get(name).map(|share| share.members.clone()).unwrap_or_default() {
            if let Some(member) = self.members.get_mut(&seat) {
                member.mailbox.close(Reason::QuotaExceeded.because(text.as_str()));
                member.shares.remove(name);
            }
            self.unlist(seat, name, effects);
        }
        self.settle(name, effects);
    }

    /// Removes a member from the turns of a share. The caller settles the share.
    fn unlist(&mut self, seat: SeatId, name: &str, effects: &mut Effects) {
        let Some(share) = self.shares.get_mut(name) else { return };
        share.members.retain(|member| *member != seat);
        effects.has_changed_members = true;
        if share.members.is_empty() {
            self.local_count -= 1;
            self.local_name_bytes -= name.len();
        }
    }

    /// Puts messages that a member gives up before the newer ones, and settles their shares and those in `names`.
    fn requeue(&mut self, parcels: Vec<Parcel>, mut names: BTreeSet<Arc<str>>, effects: &mut Effects) {
        for parcel in parcels.into_iter().rev() {
            let Some(share) = self.shares.get_mut(&parcel.share) else {
                effects.lose(parcel, Loss::NoMember);
                continue;
            };
            names.insert(Arc::clone(&parcel.share));
            share.backlog_bytes += message_bytes(&parcel.message);
            share.backlog.push_front(parcel);
        }
        names.iter().for_each(|name| self.settle(name, effects));
    }

    /// Gives the backlog of a share to its members that have room, or to other nodes if it has none here.
    fn settle(&mut self, name: &Arc<str>, effects: &mut Effects) {
        let Some(share) = self.shares.get_mut(name) else { return };
        let mut without_room = 0;
        while without_room < share.members.len() && !share.backlog.is_empty() {
            let member = share.members.front().and_then(|seat| self.members.get_mut(seat));
            share.members.rotate_left(1);
            let Some(member) = member.filter(|member| member.has_room()) else {
                without_room += 1;
                continue;
            };
            without_room = 0;
            if member.unsent.is_empty() {
                effects.wakers.extend(member.mailbox.take_waker());
            }
            share.pop().into_iter().for_each(|parcel| member.assign(parcel));
        }
        let is_abandoned = share.members.is_empty();
        while is_abandoned && let Some(parcel) = share.pop() {
            let to = share.choose(&effects.peers, None);
            effects.hand_on(to, parcel);
        }
        self.account(name, effects);
        if is_abandoned {
            self.remove_if_unused(name);
        }
    }

    /// Fills the room of a member from the backlogs of its shares, oldest message first.
    fn refill(&mut self, seat: SeatId, effects: &mut Effects) {
        while let Some(member) = self.members.get_mut(&seat).filter(|member| member.has_room()) {
            let own = self.backlogs.keys().filter(|name| member.shares.contains_key(*name));
            let first_ns =
                |name: &&Arc<str>| Some(self.shares.get(*name)?.backlog.front()?.message.received_ns);
            let Some(name) = own.min_by_key(first_ns).cloned() else { return };
            let Some(parcel) = self.shares.get_mut(&name).and_then(Share::pop) else { return };
            member.assign(parcel);
            self.account(&name, effects);
        }
    }

    /// Records the size of a share's backlog after a change.
    fn account(&mut self, name: &Arc<str>, effects: &mut Effects) {
        let Some(share) = self.shares.get_mut(name) else { return };
        let before = if share.backlog.is_empty() {
            share.backlog.shrink_to(8);
            self.backlogs.remove(name)
        } else {
            self.backlogs.insert(Arc::clone(name), share.backlog_bytes)
        };
        self.backlogs_bytes = self.backlogs_bytes + share.backlog_bytes - before.unwrap_or(0);
        let is_long = share.backlog.len() > self.queue_messages_max / CONGESTION_DIVISOR
            || share.backlog_bytes > self.queue_bytes_max / CONGESTION_DIVISOR;
        let is_congested = is_long || (share.is_congested && !share.backlog.is_empty());
        effects.has_changed_members |=
            std::mem::replace(&mut share.is_congested, is_congested) != is_congested;
    }

    fn remove_if_unused(&mut self, name: &Arc<str>) {
        if let Entry::Occupied(entry) = self.shares.entry(Arc::clone(name))
            && entry.get().members.is_empty()
            && entry.get().remote.is_empty()
        {
            self.trie.remove(&entry.remove().filter, |other| other == name);
        }
    }
}

/// `None` if the name is malformed.
fn find_or_add<'a>(
    shares: &'a mut BTreeMap<Arc<str>, Share>,
    trie: &mut FilterTrie<Arc<str>>,
    name: &Arc<str>,
) -> Option<&'a mut Share> {
    match shares.entry(Arc::clone(name)) {
        Entry::Occupied(entry) => Some(entry.into_mut()),
        Entry::Vacant(entry) => {
            let share = Share::new(name)?;
            trie.insert(&share.filter, Arc::clone(name));
            Some(entry.insert(share))
        }
    }
}
