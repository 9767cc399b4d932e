//! Finds the version for a write time, using the time index of the WAL's segments.

use model::{
    CLOCK_TOLERANCE_NS, Clock, Code, Error, Precision, Result, Version, Zone, format_timestamp, is_far_ahead,
};
use serde::{Deserialize, Serialize};
use wal::{TimeCut, WalError, WalReader};

use super::wal_error::of_wal;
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
    let (uncertain_until_ns, cut) = loop {
        let first = wal.first_version();
        match wal
            .cut_at_time(time_ns)
            .and_then(|cut| Ok((uncertain_until(&*replica.clock, &wal, &cut, time_ns)?, cut)))
        {
            // Retention deleted the segment during the search.
            Err(WalError::Purged { .. }) if wal.first_version() > first => {}
            found => break found.map_err(of_wal)?,
        }
    };
    if let Some(end_ns) = uncertain_until_ns {
        let end = format_timestamp(end_ns, Precision::Ns, Zone::Fixed(0));
        let detail = format_args!("write times up to {end} are uncertain: vgroup={}", replica.vgroup);
        return Err(
            Error::with(Code::ClockUncertain, detail).hint("choose a later time, or start at an offset")
        );
    }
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

/// If a wrong clock may have put records on the wrong side of `cut`, the time until which that is so.
fn uncertain_until(
    clock: &dyn Clock,
    wal: &WalReader,
    cut: &TimeCut,
    time_ns: i64,
) -> Result<Option<i64>, WalError> {
    let (steps, now_ns, history) = (wal.clock_steps(), clock.now_ns(), clock.history());
    let uncertain = cut.uncertain_times(&steps, now_ns).map(|times| *times.end());
    // Nothing tells for how long the clock had been wrong before it was corrected. A seek to the start skips nothing.
    let set_back =
        steps.last().filter(|step| step.version > cut.version && cut.version > wal.first_version());
    let set_back =
        set_back.map(|step| if is_far_ahead(step.from_ns, now_ns) { step.to_ns } else { step.from_ns });
    // The size of a jump is only measured roughly, so the clock may have been further off.
    let shown_ns = |ahead_ns: i64| {
        time_ns.saturating_add(ahead_ns).saturating_add(ahead_ns.signum() * CLOCK_TOLERANCE_NS)
    };
    let jumped = match history.error_at(time_ns) {
        Some(error) if wal.version_at_time(shown_ns(error.ahead_ns))? != cut.version => Some(error.until_ns),
        _ => None,
    };
    let repeated = if time_ns < history.began_ns { wal.uncertain_repeated_times(cut)? } else { None };
    Ok(uncertain.max(set_back).max(jumped).max(repeated.map(|times| history.began_ns.min(*times.end()))))
}
