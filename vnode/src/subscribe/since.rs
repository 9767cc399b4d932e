//! Finds the version for a write time, using the time index of the WAL's segments.

use model::{Result, Version};
use serde::{Deserialize, Serialize};
use wal::WalError;

use super::core::of_wal;
use crate::replica::Replica;

/// Where the records that were received at or after some time begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Since {
    /// The first such version that is retained, or the end of the WAL if there is none.
    pub version: Version,
    /// Whether retention has deleted any of them.
    pub is_trimmed: bool,
    /// Whether the parent of a split may hold some of them.
    pub is_in_parent: bool,
}

/// Blocks on I/O.
pub(crate) fn find_since(replica: &Replica, time_ns: i64) -> Result<Since> {
    let wal = replica.group.log();
    let (end, origin) = {
        let state = replica.state.read();
        (state.applied().next(), state.split.origin)
    };
    let found = loop {
        let first = wal.first_version();
        match wal.version_at_time(time_ns) {
            // Retention deleted the segment during the search.
            Err(WalError::Purged { .. }) if wal.first_version() > first => {}
            found => break found.map_err(of_wal)?,
        }
    };
    // The parent of a split answers for the earlier records, as long as it exists.
    let follows_parent =
        origin == Some(wal.first_version()) && replica.database().parent_of(replica.vgroup).is_some();
    // A child does not know the time of the record before its origin, but writes its first record right after the split.
    let is_earlier = origin == Some(found) || wal.before_first().is_some_and(|last| last.time_ns >= time_ns);
    Ok(Since {
        version: found.min(end),
        is_trimmed: is_earlier && !follows_parent,
        is_in_parent: is_earlier && follows_parent,
    })
}
