//! Resolves the position at which a reader starts.

use model::{Code, Error, Result, Version};

use super::core::check_owner;
use super::read_tracker::{ReadTracker, span};
use super::{OffsetReset, SubscribeRequest};
use crate::propose::{self, Checked};
use crate::state::VnodeState;

/// What the state says of a reader's start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resolved {
    /// It is known.
    At {
        /// Next version to read.
        position: Version,
        /// What retention took before it, the second not included, of all that the reader asked for.
        skipped: Option<(Version, Version)>,
    },
    /// Behind what the log holds now. That is to be put into the log, see [`start_record`].
    Latest,
}

impl Resolved {
    const fn at(position: Version) -> Self {
        Self::At { position, skipped: None }
    }
}

/// Finds it in a log that begins at `retained`.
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
    let committed_or_start = || match request.reset {
        OffsetReset::Latest => stored_position(state, request),
        OffsetReset::Earliest | OffsetReset::None => committed(state, request).or_else(inherited),
    };
    if let Some(position) = request.position.or_else(committed_or_start) {
        return check_retained(tracker, retained, request, position).map(|()| Resolved::at(position));
    }
    match request.reset {
        OffsetReset::None => Err(Error::of(Code::NoCommittedOffset)),
        OffsetReset::Earliest if retained > origin => {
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

/// The group's committed offset, else where `latest` was resolved for it.
pub(crate) fn stored_position(state: &VnodeState, request: &SubscribeRequest) -> Option<Version> {
    let start = || state.groups.get(request.topic, &request.group).and_then(|group_state| group_state.start);
    committed(state, request).or_else(start)
}

/// The record that says that the group starts behind what is applied; none where it has a start already.
pub(crate) fn start_record(state: &VnodeState, request: &SubscribeRequest) -> Result<Option<Checked>> {
    check_owner(state, request)?;
    propose::control::start(state, request.topic, &request.group, state.applied().next())
}

/// Whoever wants no policy does not want the oldest record in place of a committed offset either: a gap is an error then,
/// told before anything is read. A reader at work learns of a gap with its next batch, as all do.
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
