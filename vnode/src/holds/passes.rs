//! Logs how far groups have nothing to read, where the tails of a replica cannot tell.
//!
//! That is so for a group whose reader excludes messages, such as replicated writes.

use model::{Result, Version};
use wal::Kind;

use super::Holds;
use crate::propose::Checked;
use crate::record::{OffsetRecord, PassedGroup};

const GROUPS_PER_RECORD_MAX: usize = 1_000;

impl Holds {
    /// Call after the tails of the segments before `due` are searched, and before those are deleted. Only the leader logs.
    pub(crate) async fn log_passes(&self, due: Version) -> Result<()> {
        let replica = &*self.replica;
        let Ok(term) = replica.group.serving_term() else { return Ok(()) };
        if due <= replica.group.log().first_version() {
            return Ok(());
        }
        self.search.tracker.enter_term(term);
        let passes = self.group_passes(due);
        for passes in passes.chunks(GROUPS_PER_RECORD_MAX) {
            let record = OffsetRecord::PassGroups(passes.to_vec());
            let checked = Checked::new(Kind::Offset, record.encode())?;
            replica.proposer.pipelined(|_, _, _| Ok(Some(checked))).await?;
        }
        Ok(())
    }

    fn group_passes(&self, due: Version) -> Vec<PassedGroup> {
        let first = self.replica.group.log().first_version();
        let (state, mut passes) = (self.replica.state.read(), Vec::new());
        for (topic, group, hold) in state.group_holds().filter(|(_, _, hold)| !hold.is_in_snapshot) {
            let key = (topic, group.to_owned());
            let by_tails = state.group_unread_from(topic, &hold, first);
            let by_reader =
                if hold.row.is_none() { self.search.tracker.unread_from(&key, by_tails) } else { by_tails };
            // After a loss, a pass would hide the gap.
            let skipped_to = state.skip_hidden(topic, group, hold.resume, first);
            let is_intact = skipped_to >= first;
            let to = if is_intact { state.past_internal(by_reader) } else { skipped_to };
            // The new definition of a reloaded topic may show the records of an outdated pass.
            if (by_tails < due && is_intact && by_reader > by_tails) || hold.has_outdated_pass() {
                // An extended pass keeps its beginning, because a client may commit an earlier position in it again.
                let extended = hold.current_pass().filter(|pass| pass.covers(hold.resume, hold.row));
                let (from, row) = extended.map_or((hold.resume, hold.row), |pass| (pass.from, pass.row));
                let definition_version = hold.definition_version;
                passes.push(PassedGroup { topic, group: key.1, definition_version, from, row, to });
            }
        }
        passes
    }
}
