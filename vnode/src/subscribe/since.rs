//! Finds the version for a write time, using the time index of the WAL's segments.

use model::{Code, Error, Precision, Result, Version, Zone, format_timestamp, is_far_ahead};
use serde::{Deserialize, Serialize};
use wal::{TimeCut, WalError, WalReader};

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
    let cut = loop {
        let first = wal.first_version();
        match wal.cut_at_time(time_ns) {
            // Retention deleted the segment during the search.
            Err(WalError::Purged { .. }) if wal.first_version() > first => {}
            found => break found.map_err(of_wal)?,
        }
    };
    check_certain(replica, &wal, &cut, time_ns)?;
    let found = cut.version;
    // The parent of a split answers for the earlier records, as long as it exists.
    let follows_parent =
        origin == Some(wal.first_version()) && replica.database().parent_of(replica.vgroup).is_some();
    // A child does not know the time of the record before its origin, but writes its first record right after the split.
    let is_earlier = origin == Some(found)
        || wal.before_first().is_some_and(|last| last.time_ns >= time_ns && found <= last.version.next());
    Ok(Since {
        version: found.min(end),
        is_trimmed: is_earlier && !follows_parent,
        is_in_parent: is_earlier && follows_parent,
    })
}

/// Fails if a wrong clock may have put records on the wrong side of `cut`.
fn check_certain(replica: &Replica, wal: &WalReader, cut: &TimeCut, time_ns: i64) -> Result<()> {
    let (steps, now_ns) = (wal.clock_steps(), replica.clock.now_ns());
    let doubt = cut.doubt(&steps, now_ns).map(|times| *times.end());
    // Nothing tells for how long the clock had been wrong before it was corrected.
    let set_back = steps.last().filter(|step| step.version > cut.version);
    let set_back =
        set_back.map(|step| if is_far_ahead(step.from_ns, now_ns) { step.to_ns } else { step.from_ns });
    let set_forward = replica.clock.skipped_ns().filter(|skipped| skipped.contains(&time_ns));
    let corrected_ns = set_back.max(set_forward.map(|skipped| skipped.end));
    // A seek to the start of the WAL skips nothing.
    let Some(end_ns) = doubt.max(corrected_ns.filter(|_| cut.version > wal.first_version())) else {
        return Ok(());
    };
    let end = format_timestamp(end_ns, Precision::Ns, Zone::Fixed(0));
    let detail = format_args!("write times up to {end} are uncertain: vgroup={}", replica.vgroup);
    Err(Error::with(Code::ClockUncertain, detail).hint("choose a later time, or start at an offset"))
}
