//! The methods of a [`Vnode`] for the mnode's orders. Each is durable when it returns, and gives `None` if it has changed
//! nothing.

use std::sync::Arc;

use futures::future::BoxFuture;
use model::{Epoch, Origin, Result, StableInfo, TopicId, Version};
use stored_types::Protobuf;

use super::Vnode;
use super::type_checks::CheckedTypes;
use crate::propose::{
    Context, Order, Overlay, OwnerChange, OwnerWithStart, StableDdl, TopicDdl, order, stables,
};
use crate::state::VnodeState;
use crate::subscribe::ReadTracker;

impl Vnode {
    /// Carries out an order. In a cluster, `issued_at` is the version that the mnode had applied when it sent this attempt.
    ///
    /// # Errors
    /// WAL errors; [`Code::NotLeader`](model::Code::NotLeader), also if the vgroup has taken an order of a later version.
    #[inline(never)]
    pub fn carry_out(
        &self,
        order: Order,
        issued_at: Option<Version>,
    ) -> BoxFuture<'_, Result<Option<Version>>> {
        Box::pin(async move {
            let types = match &order {
                Order::GuardTypes(checks) if !checks.is_empty() => self.check_guards(checks).await?,
                _ => CheckedTypes::default(),
            };
            let since = match &order {
                // While write times are uncertain, the group starts at the end.
                Order::SetOwnerWithStart(Protobuf(OwnerWithStart { since_ns: Some(since_ns), .. })) => {
                    self.since(*since_ns).await.ok().map(|since| since.version)
                }
                _ => None,
            };
            let mut is_change = false;
            let check = |state: &VnodeState, context: &Context, _: &mut Overlay| {
                types.confirm(state)?;
                order::check(state, context, &order, since, issued_at, &mut is_change)
            };
            let version = self.replica.proposer.exclusive_all(check).await?;
            note_order(&self.tracker, &order, is_change);
            // Also with nothing to do, because an earlier attempt may be unsynced.
            self.replica.proposer.sync().await?;
            Ok(version.filter(|_| is_change))
        })
    }

    /// Applies a super table change.
    ///
    /// # Errors
    /// WAL errors.
    pub fn apply_stable(&self, ddl: StableDdl, origin: Origin) -> BoxFuture<'_, Result<Option<Version>>> {
        self.carry_out(Order::Stable(ddl, origin), None)
    }

    /// Updates super tables to their catalog definitions if the WAL has lost records of them. Does nothing to a sealed
    /// vnode.
    ///
    /// # Errors
    /// WAL errors.
    #[inline(never)]
    pub fn restore_stables(&self, catalog: Vec<Arc<StableInfo>>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            // With nothing to do, it must not need a writable WAL.
            if self.sealed_at().is_some()
                || stables::restored(&self.replica.state.read(), &catalog)?.is_empty()
            {
                return Ok(());
            }
            let check = |state: &VnodeState, context: &Context, _: &mut Overlay| {
                context.check_not_sealed(state).and_then(|()| stables::restored(state, &catalog))
            };
            self.replica.proposer.exclusive_all(check).await?;
            self.replica.proposer.sync().await
        })
    }

    /// Applies a topic change.
    ///
    /// # Errors
    /// WAL errors.
    pub fn apply_topic(&self, ddl: TopicDdl) -> BoxFuture<'_, Result<Option<Version>>> {
        self.carry_out(Order::Topic(ddl), None)
    }

    /// Sets the consumer that owns this vgroup for a topic and group, if the epoch is newer. Once this returns, the
    /// previous owner's reads and commits are rejected, including running reads.
    ///
    /// # Errors
    /// WAL errors.
    pub fn set_owner(&self, change: OwnerChange) -> BoxFuture<'_, Result<Option<Version>>> {
        self.carry_out(Order::SetOwner(change), None)
    }

    /// Removes a group's offset, owner and start position for one topic.
    ///
    /// # Errors
    /// WAL errors.
    pub fn drop_group(&self, topic: TopicId, group: &str) -> BoxFuture<'_, Result<Option<Version>>> {
        self.carry_out(Order::DropGroup(topic, group.to_owned()), None)
    }

    /// Those of `groups` for which no consumer has committed, here or before a split, and that have no owner of a later
    /// epoch than the given one.
    ///
    /// # Errors
    /// As [`Self::read_barrier`].
    #[inline(never)]
    pub fn empty_groups<'a>(
        &'a self,
        groups: &'a [(TopicId, String, Epoch)],
    ) -> BoxFuture<'a, Result<Vec<(TopicId, String)>>> {
        Box::pin(async move {
            self.read_barrier().await?;
            let mut empty = Vec::new();
            for (topic, group, epoch) in groups {
                if order::is_empty_group(&self.replica.state.read(), *topic, group, *epoch) {
                    empty.push((*topic, group.clone()));
                }
            }
            Ok(empty)
        })
    }

    /// Drops the [empty](Self::empty_groups) ones of `groups`. A commit in flight either keeps its group or is refused.
    /// Returns the groups of which the vnode holds nothing now.
    ///
    /// # Errors
    /// As [`Self::carry_out`].
    #[inline(never)]
    pub fn forget_groups<'a>(
        &'a self,
        groups: &'a [(TopicId, String, Epoch)],
        issued_at: Option<Version>,
    ) -> BoxFuture<'a, Result<Vec<(TopicId, String)>>> {
        Box::pin(async move {
            let check = |state: &VnodeState, context: &Context, _: &mut Overlay| {
                order::forget_groups(state, context, groups, issued_at)
            };
            self.replica.proposer.exclusive_all(check).await?;
            let mut forgotten = Vec::new();
            for (topic, group, _) in groups {
                let is_held = self.replica.state.read().groups.get(*topic, group).is_some();
                if !is_held {
                    self.tracker.forget_group(*topic, group);
                    forgotten.push((*topic, group.clone()));
                }
            }
            self.replica.proposer.sync().await?;
            Ok(forgotten)
        })
    }
}

/// Tells the readers' bookkeeping of an applied order.
fn note_order(tracker: &ReadTracker, order: &Order, is_change: bool) {
    match order {
        Order::Topic(ddl) => {
            let (topic, is_drop) = ddl.topic();
            tracker.topic_changed(topic, is_drop, is_change);
        }
        Order::DropGroup(topic, group) => tracker.forget_group(*topic, group),
        Order::Stable(..) | Order::SetOwner(_) | Order::SetOwnerWithStart(_) | Order::GuardTypes(_) => {}
    }
}
