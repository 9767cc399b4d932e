//! One `$share/GROUP/FILTER`: where its members are, and the messages that wait for one on this node.

use std::collections::{BTreeMap, VecDeque};

use model::DnodeId;
use model::mqtt::Filter;
use routing::relay::{Parcel, RelayPeer, ShareMembers};

use super::member::SeatId;
use crate::mailbox::message_bytes;

pub(super) struct Share {
    pub filter: Filter,
    /// The first one is next in turn.
    pub members: VecDeque<SeatId>,
    pub remote: BTreeMap<DnodeId, ShareMembers>,
    /// It is empty unless no member on this node has room.
    pub backlog: VecDeque<Parcel>,
    pub backlog_bytes: usize,
    /// Set from a long backlog until an empty one.
    pub is_congested: bool,
    /// Counts the choices of a node.
    turn: usize,
}

/// The node that delivers a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Here,
    Node(DnodeId),
}

/// A node gets messages only if none is in a better condition.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Condition {
    Ready,
    Congested,
    /// It may be back before the relay gives up.
    Unavailable,
}

impl Share {
    /// `None` unless `name` is `$share/GROUP/FILTER`.
    pub fn new(name: &str) -> Option<Self> {
        let filter = name.splitn(3, '/').nth(2)?.parse().ok()?;
        let (members, remote, backlog) = (VecDeque::new(), BTreeMap::new(), VecDeque::new());
        Some(Self { filter, members, remote, backlog, backlog_bytes: 0, is_congested: false, turn: 0 })
    }

    /// Removes the oldest message of the backlog.
    pub fn pop(&mut self) -> Option<Parcel> {
        let parcel = self.backlog.pop_front()?;
        self.backlog_bytes -= message_bytes(&parcel.message);
        Some(parcel)
    }

    /// The next node in turn. Each has as many turns as members.
    pub fn choose(&mut self, peers: &[RelayPeer], except: Option<DnodeId>) -> Option<Place> {
        let turn = self.turn;
        self.turn = turn.wrapping_add(1);
        let best = self.candidates(peers, except).map(|(_, condition, _)| condition).min()?;
        let candidates = || self.candidates(peers, except).filter(|(_, condition, _)| *condition == best);
        let mut rest = turn.checked_rem(candidates().map(|(_, _, count)| count).sum())?;
        candidates().find_map(|(place, _, count)| {
            let is_chosen = rest < count;
            rest = rest.saturating_sub(count);
            is_chosen.then_some(place)
        })
    }

    /// Whether an available node other than `node` has a member.
    pub fn is_served_without(&self, node: DnodeId, peers: &[RelayPeer]) -> bool {
        self.candidates(peers, Some(node)).any(|(_, condition, _)| condition != Condition::Unavailable)
    }

    /// The nodes with members, and how many each has. A node that has left the cluster is not among `peers`.
    fn candidates(
        &self,
        peers: &[RelayPeer],
        except: Option<DnodeId>,
    ) -> impl Iterator<Item = (Place, Condition, usize)> {
        let condition = |is_congested| if is_congested { Condition::Congested } else { Condition::Ready };
        let here = (!self.members.is_empty())
            .then(|| (Place::Here, condition(self.is_congested), self.members.len()));
        let others = peers.iter().filter(move |peer| Some(peer.node) != except).filter_map(move |peer| {
            let members = self.remote.get(&peer.node)?;
            let condition =
                if peer.is_available { condition(members.is_congested) } else { Condition::Unavailable };
            Some((Place::Node(peer.node), condition, members.count))
        });
        here.into_iter().chain(others)
    }
}
