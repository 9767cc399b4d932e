//! Validates the mnode's orders, and keeps a late one from undoing a newer one.
//!
//! An order can arrive after its resend, after its sender was deposed, or after this replica has lost and regained the
//! leadership. By then it may drop a consumer group that was created again, or bring back a dropped topic. So each attempt
//! carries the version that the mnode's leader had applied. Its record raises a fence, below which orders are refused.

use model::{Epoch, Error, Origin, Result, TopicId, TypeCheck, Version};
use serde::{Deserialize, Serialize};
use stored_types::Protobuf;
use wal::Kind;

use super::{Checked, Context, OwnerChange, OwnerWithStart, StableDdl, TopicDdl, control, ddl, stables};
use crate::record::{Fence, FenceOwner, OffsetRecord, OrderHeader};
use crate::state::VnodeState;

/// A change that the mnode has decided. Each is idempotent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Order {
    /// Changes a super table.
    Stable(StableDdl, Origin),
    /// Changes a topic.
    Topic(TopicDdl),
    /// Sets the consumer that owns this vgroup for a topic and group.
    SetOwner(OwnerChange),
    /// Removes a group's offset, owner and start position for one topic.
    DropGroup(TopicId, String),
    /// Prepares changes of super tables: fails with [`Code::LossyTypeChange`](model::Code::LossyTypeChange) unless the
    /// stored values fit, and then refuses writes that do not. An empty list takes that back.
    GuardTypes(Vec<TypeCheck>),
    /// Like [`Self::SetOwner`], with the group's start.
    SetOwnerWithStart(Protobuf<OwnerWithStart>),
}

/// The records to propose for an order. `is_change` is set unless the order is already applied. `since` is the version
/// for [`OwnerWithStart::since_ns`].
pub(crate) fn check(
    state: &VnodeState,
    context: &Context,
    order: &Order,
    since: Option<Version>,
    issued_at: Option<Version>,
    is_change: &mut bool,
) -> Result<Vec<Checked>> {
    let checked = change(state, context, order.clone(), since);
    *is_change = checked.as_ref().is_ok_and(|records| !records.is_empty());
    match issued_at {
        Some(issued_at) => fence(state, context, issued_at, checked),
        None => checked,
    }
}

/// Whether no consumer has committed for the group, here or before a split, and it has no owner later than `epoch`.
pub(crate) fn is_empty_group(state: &VnodeState, topic: TopicId, group: &str, epoch: Epoch) -> bool {
    state.groups.get(topic, group).is_none_or(|held| {
        // A snapshot that begins after the seal stores only the end. `is_uncommitted` does not know that after a restart.
        held.epoch <= epoch
            && (held.is_new(state.split.origin)
                || state.groups.is_uncommitted(topic, group)
                || held.has_only_skipped(state.sealed_at()))
    })
}

/// The records that drop those of `groups` that are empty.
pub(crate) fn forget_groups(
    state: &VnodeState,
    context: &Context,
    groups: &[(TopicId, String, Epoch)],
    issued_at: Option<Version>,
) -> Result<Vec<Checked>> {
    let mut records = Vec::new();
    for (topic, group, epoch) in groups {
        if is_empty_group(state, *topic, group, *epoch) {
            records.extend(control::drop_group(state, *topic, group)?);
        }
    }
    match issued_at {
        Some(issued_at) => fence(state, context, issued_at, Ok(records)),
        None => Ok(records),
    }
}

fn change(
    state: &VnodeState,
    context: &Context,
    order: Order,
    since: Option<Version>,
) -> Result<Vec<Checked>> {
    let checked = match order {
        Order::Stable(stable, origin) => {
            let records = ddl::meta(&stables::records(state, stable))?;
            if !records.is_empty() {
                context.check_not_sealed(state)?;
            }
            return Ok(records.into_iter().map(|checked| checked.with_origin(origin)).collect());
        }
        Order::GuardTypes(checks) => control::guard_types(state, checks),
        Order::Topic(topic) => control::topic(state, topic),
        Order::SetOwner(owner) => control::owner(state, owner),
        Order::SetOwnerWithStart(Protobuf(order)) => return control::owner_with_start(state, order, since),
        Order::DropGroup(topic, group) => control::drop_group(state, topic, &group),
    };
    checked.map(Vec::from_iter)
}

/// Makes the result of [`change`] raise the fence, or refuses it. A sender that still wants the order tries again.
fn fence(
    state: &VnodeState,
    context: &Context,
    issued_at: Version,
    checked: Result<Vec<Checked>>,
) -> Result<Vec<Checked>> {
    let newest = state.fences.epoch(FenceOwner::Orders).map(Version);
    if newest > Some(issued_at) {
        return Err(Error::not_leader(context.vgroup.0, None));
    }
    let mut records = checked?;
    match records.first_mut() {
        Some(first) => first.body = OrderHeader { issued_at }.prepend_to(&first.body)?,
        None if newest == Some(issued_at) => {}
        // A drop with nothing to do must still refuse the late order that would create it.
        None => records
            .push(Checked::new(Kind::Offset, OffsetRecord::Fence(Fence::of_orders(issued_at)).encode())?),
    }
    Ok(records)
}
