//! Resolves the position at which a reader starts.

use model::{Code, Error, Result, Version};

use super::core::check_owner;
use super::read_tracker::{ReadTracker, span};
use super::{OffsetReset, SubscribeRequest};
use crate::propose::{self, Checked};
use crate::state::VnodeState;

/// A reader's start position, as far as the state determines it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resolved {
    /// A known position.
    At {
        /// Next version to read.
        position: Version,
        /// The half-open range of requested versions that retention has deleted.
        skipped: Option<(Version, Version)>,
    },
    /// The current end of the WAL. The caller must append it as a record; see [`start_record`].
    Latest,
}

impl Resolved {
    const fn at(position: Version) -> Self {
        Self::At { position, skipped: None }
    }
}

/// Resolves the start position. `retained` is the first version of the WAL.
pub(crate) fn resolve(
    state: &VnodeState,
    tracker: &ReadTracker,
    retained: Version,
    request: &SubscribeRequest,
) -> Result<Resolved> {
    check_owner(state, request)?;
    // The first version that this vnode's own WAL ever had.
    let origin = state.split.origin.unwrap_or_default();
    // A start there was inherited from the parent of a split, and holds for every policy.
    let inherited = || stored_position(state, request).filter(|start| Some(*start) == state.split.origin);
    let group_state = state.groups.get(request.topic, &request.group);
    let is_offset_unread = group_state.is_some_and(|held| held.has_unread_offset(state.sealed_at()));
    let committed_or_start = || match request.reset {
        OffsetReset::Latest => stored_position(state, request),
        OffsetReset::Earliest if is_offset_unread && !request.options.snapshot => None,
        OffsetReset::Earliest | OffsetReset::None => committed(state, request).or_else(inherited),
    };
    if let Some(position) = request.position.or_else(committed_or_start) {
        let unread = state.skip_hidden(request.topic, &request.group, position, retained);
        return check_retained(tracker, retained, request, unread).map(|()| Resolved::at(position));
    }
    match request.reset {
        OffsetReset::None => Err(Error::of(Code::NoCommittedOffset)),
        OffsetReset::Earliest
            if retained > origin && !state.has_group_passed(request.topic, &request.group, retained) =>
        {
            tracker.gap(&(request.topic, request.group.clone()), origin, retained, span);
            Ok(Resolved::At { position: retained, skipped: Some((origin, retained)) })
        }
        OffsetReset::Earliest => Ok(Resolved::at(retained)),
        OffsetReset::Latest => Ok(Resolved::Latest),
    }
}

fn committed(state: &VnodeState, request: &SubscribeRequest) -> Option<Version> {
    let group_state = state.groups.get(request.topic, &request.group)?;
    group_state.committed.as_ref().map(|committed| committed.offset)
}

/// The group's committed offset, or else its resolved `latest` position.
pub(crate) fn stored_position(state: &VnodeState, request: &SubscribeRequest) -> Option<Version> {
    let start = || state.groups.get(request.topic, &request.group).and_then(|group_state| group_state.start);
    committed(state, request).or_else(start)
}

/// The record that starts the group after the last applied version. `None` if the group already has a position.
pub(crate) fn start_record(state: &VnodeState, request: &SubscribeRequest) -> Result<Option<Checked>> {
    check_owner(state, request)?;
    propose::control::start(state, request.topic, &request.group, state.applied().next())
}

/// With the reset policy `none`, a deleted committed offset is an error before the first read, instead of a jump to the
/// oldest record. A running reader reports a gap with its next batch under every policy.
fn check_retained(
    tracker: &ReadTracker,
    retained: Version,
    request: &SubscribeRequest,
    committed: Version,
) -> Result<()> {
    if request.reset != OffsetReset::None || request.position.is_some() {
        return Ok(());
    }
    let key = (request.topic, request.group.clone());
    if tracker.gap_from(&key, committed, retained) >= retained {
        return Ok(());
    }
    let detail = format!("committed={committed} first_kept={retained}");
    let hint = "seek to a retained offset, or set auto.offset.reset to earliest or latest";
    Err(Error::with(Code::OffsetOutOfRange, detail).hint(hint))
}
