//! Resolves the position at which a reader starts.

use model::{Code, Error, Result, Version};

use super::core::check_owner;
use super::read_tracker::{ReadTracker, span};
use super::{OffsetReset, SubscribeRequest};
use crate::propose::{self, Checked};
use crate::replica::Replica;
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

/// The position that the request or the group's state gives.
fn known_position(state: &VnodeState, request: &SubscribeRequest) -> Option<Version> {
    // A start there was inherited from the parent of a split, and holds for every policy.
    let inherited = || stored_position(state, request).filter(|start| Some(*start) == state.split.origin);
    let group_state = state.groups.get(request.topic, &request.group);
    let is_offset_unread = group_state.is_some_and(|held| held.has_unread_offset(state.sealed_at()));
    let committed_or_start = || match request.reset {
        OffsetReset::Latest => stored_position(state, request),
        OffsetReset::Earliest if is_offset_unread && !request.options.snapshot => None,
        OffsetReset::Earliest | OffsetReset::None => committed(state, request).or_else(inherited),
    };
    request.position.or_else(committed_or_start)
}

/// Resolves the start position.
pub(crate) fn resolve(
    replica: &Replica,
    tracker: &ReadTracker,
    request: &SubscribeRequest,
) -> Result<Resolved> {
    let retained = replica.group.positions().first;
    let (known, origin) = {
        let state = replica.state.read();
        check_owner(&state, request)?;
        // The origin is the first version that this vnode's own WAL ever had.
        (known_position(&state, request), state.split.origin.unwrap_or_default())
    };
    let skip_hidden = |position| replica.skip_hidden(request.topic, &request.group, position, retained);
    if let Some(position) = known {
        let unread = skip_hidden(position);
        check_retained(tracker, retained, request, unread)?;
        return Ok(Resolved::at(if unread >= retained { unread } else { position }));
    }
    match request.reset {
        OffsetReset::None => Err(Error::of(Code::NoCommittedOffset)),
        OffsetReset::Earliest if skip_hidden(origin) < retained => {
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
    if tracker.unread_from(&key, committed) >= retained {
        return Ok(());
    }
    let detail = format!("committed={committed} first_kept={retained}");
    let hint = "seek to a retained offset, or set auto.offset.reset to earliest or latest";
    Err(Error::with(Code::OffsetOutOfRange, detail).hint(hint))
}
