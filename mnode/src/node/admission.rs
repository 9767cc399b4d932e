//! Rules that are checked only when a command is proposed.
//!
//! The state's own checks run again on replay. A rule that an earlier release did not enforce cannot go there, because it
//! would reject commands that are already in the log.

use model::{Code, DataType, Error, Result};

use crate::spec::StableChange;
use crate::state::{Command, MnodeState};

/// Refuses a tag beside a JSON tag. Replicated commands pass, since their source has already applied them.
pub(super) fn check(state: &MnodeState, command: &Command) -> Result<()> {
    if let Command::Identified(identified) = command {
        return identified.command.as_ref().map_or(Ok(()), |command| check(state, command));
    }
    let Command::AlterStable { database, name, change: StableChange::AddTag(added), .. } = command else {
        return Ok(());
    };
    let tags = &state.catalog().database(database)?.stable(name)?.schema.tags;
    if added.data_type == DataType::Json || tags.iter().any(|tag| tag.data_type == DataType::Json) {
        return Err(
            Error::of(Code::JsonTagOnly).hint("add a key to the JSON tag with ALTER TABLE .. SET TAG")
        );
    }
    Ok(())
}
