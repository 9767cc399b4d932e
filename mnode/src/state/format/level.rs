//! Keeps fields that the previous release lacks out of the log and the snapshot, until the upgrade is finalized.

use model::{ClusterLevel, Feature, Result};
use stored_types::pb::mnode as pb;
use stored_types::schema::newer_field;
use stored_types::v2::encode;

use super::Snapshot;
use crate::state::Command;

/// It is logged once every dnode has the newest release.
const RAISE_LEVEL: &str = "mnode.ClusterCommand.raise_level";

impl Command {
    /// Refuses a command that cannot be logged at `level`.
    pub(crate) fn check_level(&self, level: ClusterLevel) -> Result<()> {
        check(level, "mnode.Command", &|| encode::<pb::Command, _>(self))
    }
}

impl Snapshot {
    /// Fails if applying the records of the state's level has set a newer field.
    pub(crate) fn check_level(&self) -> Result<()> {
        check(self.state.level(), "mnode.Snapshot", &|| encode::<pb::Snapshot, _>(self))
    }
}

fn check(level: ClusterLevel, message: &str, bytes: &dyn Fn() -> Vec<u8>) -> Result<()> {
    let Err(refusal) = level.require(Feature::NewerFields) else { return Ok(()) };
    match newer_field(message, &bytes())? {
        Some(field) if field != RAISE_LEVEL => Err(refusal.about(format_args!("({field})"))),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use model::Code;

    use super::*;
    use crate::state::MnodeState;

    #[test]
    fn a_newer_field_is_refused_by_name_until_its_level() {
        // Field 8 of a cluster is its level.
        let bytes = || vec![8_u8 << 3, 11];
        let error = check(ClusterLevel::PREVIOUS, "mnode.Cluster", &bytes).unwrap_err();
        assert_eq!(error.code(), Code::UpgradeNotFinalized);
        assert!(error.message().contains("(mnode.Cluster.level)"), "{error}");
        check(ClusterLevel::NEWEST, "mnode.Cluster", &bytes).unwrap();
    }

    #[test]
    fn what_the_previous_release_has_passes() {
        Command::FinishIntent { id: 1 }.check_level(ClusterLevel::PREVIOUS).unwrap();
        Snapshot { checkpoint: raft::Checkpoint::default(), state: MnodeState::default() }
            .check_level()
            .unwrap();
    }
}
