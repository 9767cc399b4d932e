//! Vnodes that took no owner, watched until they take a record: the sign that they can be told one again.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use model::{Version, VgroupId};
use wal::Watermark;

use crate::vnode_control::VnodeControl;

/// Where a vnode's log stood before it was asked for something.
#[derive(Clone, Debug)]
pub(super) struct Mark {
    applied: Arc<Watermark>,
    seen: Version,
}

impl Mark {
    /// `None` for a vnode that does not serve.
    pub(super) fn of(vnodes: &dyn VnodeControl, vgroup: VgroupId) -> Option<Self> {
        let applied = vnodes.applied(vgroup)?;
        let seen = applied.get();
        Some(Self { applied, seen })
    }
}

/// By vgroup, from its last refusal on.
#[derive(Debug, Default)]
pub(super) struct Refusals(BTreeMap<VgroupId, Mark>);

impl Refusals {
    pub(super) fn add(&mut self, refusals: Vec<(VgroupId, Mark)>) {
        self.0.extend(refusals);
    }

    /// Waits for the next vnode that has taken a record since it refused, and forgets it. Safe to drop.
    pub(super) async fn over(&mut self) -> VgroupId {
        let marks = self.0.iter();
        let mut waiting: Vec<_> =
            marks.map(|(vgroup, mark)| (*vgroup, mark.applied.passed(mark.seen))).collect();
        let over = poll_fn(|context| {
            let mut over = waiting
                .iter_mut()
                .filter_map(|(vgroup, passed)| Pin::new(passed).poll(context).is_ready().then_some(*vgroup));
            over.next().map_or(Poll::Pending, Poll::Ready)
        });
        let vgroup = over.await;
        drop(waiting);
        self.0.remove(&vgroup);
        vgroup
    }
}
