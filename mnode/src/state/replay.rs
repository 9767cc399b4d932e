//! Tells which release's rules apply to a record.
//!
//! A log outlives its release, and a replay must give the state that the release had. A leader logs its own level before
//! any other record, so these are false only while older records are replayed. The numbers here never change.

use super::MnodeState;

impl MnodeState {
    /// False for records from before format 11. The rules were stricter then. A record that lost a race was refused when
    /// it was applied, and must be refused again.
    pub(crate) const fn has_stored_level(&self) -> bool {
        self.cluster.level.is_some()
    }

    /// False for records from before level 12, which do not set a stream's `keep_changed_ns`.
    pub(super) fn has_stream_horizons(&self) -> bool {
        self.cluster.level.is_some_and(|level| level.number() >= 12)
    }

    /// False for records from before level 13, whose views and streams read all retention policies.
    pub(super) fn has_default_policy_readers(&self) -> bool {
        self.cluster.level.is_some_and(|level| level.number() >= 13)
    }
}
