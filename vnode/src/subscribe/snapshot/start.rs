//! Decides whether a reader begins a snapshot, resumes one, or reads only the WAL.

use model::{Code, Error, Result, Version};

use crate::record::SnapshotCursor;
use crate::state::{SnapshotState, VnodeState};
use crate::subscribe::core::check_owner;
use crate::subscribe::{OffsetReset, SubscribeRequest};

/// Where a reader starts. `lost_from` is the first version of a gap that it must report.
#[derive(Debug)]
pub(super) enum Start {
    Wal,
    /// Discard an unread snapshot, and then read the WAL as a new group.
    Forget,
    Begin {
        lost_from: Option<Version>,
    },
    Resume {
        version: Version,
        cursor: SnapshotCursor,
        lost_from: Option<Version>,
    },
}

/// `retained` is the first version of the WAL.
pub(super) fn decide(state: &VnodeState, retained: Version, request: &SubscribeRequest) -> Result<Start> {
    check_owner(state, request)?;
    let Some(group_state) = state.groups.get(request.topic, &request.group) else { return Ok(Start::Wal) };
    if request.position.is_some() && request.snapshot.is_none() {
        return Ok(Start::Wal);
    }
    if let Some(stored) = &group_state.snapshot {
        return resume(state, stored, retained, request);
    }
    if request.position.is_some() || !request.options.snapshot {
        return Ok(Start::Wal);
    }
    if request.reset == OffsetReset::Earliest && group_state.is_new(state.split.origin) {
        return Ok(Start::Begin { lost_from: None });
    }
    let lost_from = group_state
        .resume_point()
        .filter(|from| state.sealed_at().is_none() && *from < retained.min(state.shown_end()));
    // Its earlier snapshot was empty, so the group has read as little as a new one.
    let is_uncommitted = state.groups.is_uncommitted(request.topic, &request.group);
    if lost_from.is_some() && is_uncommitted && request.reset == OffsetReset::Earliest {
        return Ok(Start::Begin { lost_from: None });
    }
    // A group that never caught up after its snapshot has no complete copy yet.
    let lost_from = lost_from.filter(|_| group_state.hold_ns.is_some());
    Ok(if lost_from.is_some() { Start::Begin { lost_from } } else { Start::Wal })
}

fn resume(
    state: &VnodeState,
    stored: &SnapshotState,
    retained: Version,
    request: &SubscribeRequest,
) -> Result<Start> {
    let version = stored.version;
    if request.position.is_none() && !request.options.snapshot {
        return match (&stored.cursor, state.sealed_at()) {
            (SnapshotCursor::Start, None) => Ok(Start::Forget),
            // The children serve no snapshot to this group, so this one stays until a commit replaces it.
            (SnapshotCursor::Start, Some(_)) => Ok(Start::Wal),
            _ => Err(Error::of(Code::SnapshotUnfinished)),
        };
    }
    if state.split.seal.as_ref().is_some_and(|seal| seal.rows_released) {
        let what = "the rows of an unfinished snapshot were deleted after a split";
        return Err(Error::with(Code::SnapshotUnfinished, what).hint("use a new consumer group"));
    }
    let lost_from = Some(request.position.unwrap_or(version).min(version)).filter(|from| *from < retained);
    if version < retained {
        return Ok(Start::Begin { lost_from });
    }
    // A cursor of another version belongs to a snapshot that has been replaced.
    let given = request.snapshot.as_ref().filter(|_| request.position == Some(version));
    Ok(match given.unwrap_or(&stored.cursor) {
        SnapshotCursor::End => Start::Wal,
        cursor => Start::Resume { version, cursor: cursor.clone(), lost_from },
    })
}
