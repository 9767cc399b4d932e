//! Keeps fields that the previous release lacks out of the log and the snapshot, until the upgrade is finalized.

use model::{ClusterLevel, Feature, Result};
use stored_types::pb::mnode as pb;
use stored_types::schema::newer_field;
use stored_types::v2::encode;

use super::Snapshot;
use crate::state::Command;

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
    newer_field(message, &bytes())?.map_or(Ok(()), |field| Err(refusal.about(format_args!("({field})"))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::MnodeState;

    #[test]
    fn what_the_previous_release_has_passes() {
        Command::FinishIntent { id: 1 }.check_level(ClusterLevel::PREVIOUS).unwrap();
        Snapshot { checkpoint: raft::Checkpoint::default(), state: MnodeState::default() }
            .check_level()
            .unwrap();
    }
}
