//! Which stream carries each vgroup's writes.

use std::collections::BTreeMap;

use proto::v1;

/// Where a stream leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Route {
    /// To the connection's current node, which forwards what it does not lead.
    Forwarded,
    /// To this dnode.
    Leader(u32),
}

/// Identifies one write stream. It is never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct StreamId(u64);

/// The known leaders and the open streams.
#[derive(Debug, Default)]
pub(super) struct Routes {
    /// By vgroup.
    leaders: BTreeMap<u32, v1::Leader>,
    open: BTreeMap<Route, StreamId>,
    opened: u64,
}

impl Routes {
    /// Records a vgroup's leader. Returns whether it has changed.
    pub(super) fn learn(&mut self, leader: v1::Leader) -> bool {
        let is_new = self.leaders.get(&leader.vgroup) != Some(&leader);
        self.leaders.insert(leader.vgroup, leader);
        is_new
    }

    /// Forgets what `dnode` leads. Forwarded writes report the leaders again.
    pub(super) fn forget(&mut self, dnode: u32) {
        self.leaders.retain(|_, leader| leader.dnode != dnode);
    }

    pub(super) fn leaders(&self) -> impl Iterator<Item = &v1::Leader> {
        self.leaders.values()
    }

    /// Registers a stream that the server has accepted.
    pub(super) fn open(&mut self, route: Route) -> StreamId {
        self.opened += 1;
        self.open.insert(route, StreamId(self.opened));
        StreamId(self.opened)
    }

    pub(super) fn close(&mut self, stream: StreamId) {
        self.open.retain(|_, open| *open != stream);
    }

    pub(super) fn is_open(&self, stream: StreamId) -> bool {
        self.open.values().any(|open| *open == stream)
    }

    /// To the leader, if a stream to it is open.
    pub(super) fn route(&self, vgroup: u32) -> Route {
        let direct = self.leaders.get(&vgroup).map(|leader| Route::Leader(leader.dnode));
        direct.filter(|route| self.open.contains_key(route)).unwrap_or(Route::Forwarded)
    }

    pub(super) fn stream(&self, vgroup: u32) -> Option<StreamId> {
        self.open.get(&self.route(vgroup)).copied()
    }
}
