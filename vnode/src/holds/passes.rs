//! Logs how far readers have nothing to read, where the tails of a replica cannot tell.
//!
//! That is so for a group whose reader excludes messages, such as replicated writes. Before level 12 it is so for every
//! reader, because release 0.4.0 uses tails only for Kafka clients.

use model::{Result, Version};
use wal::Kind;

use super::{Holds, Service, services};
use crate::propose::Checked;
use crate::record::{OffsetRecord, PassedGroup, PassedRange};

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
        let groups =
            passes.chunks(GROUPS_PER_RECORD_MAX).map(|passes| OffsetRecord::PassGroups(passes.to_vec()));
        for record in Vec::from_iter(groups.chain(self.service_passes(due))) {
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
            let known = if state.tails.is_complete { by_tails } else { hold.passed_to() };
            // After a loss, a pass would hide the gap.
            let skipped_to = state.skip_hidden(topic, group, hold.resume, first);
            let is_intact = skipped_to >= first;
            let to = if is_intact { state.past_internal(by_reader) } else { skipped_to };
            // The new definition of a reloaded topic may show the records of an outdated pass.
            if (known < due && is_intact && by_reader > known) || hold.has_outdated_pass() {
                // An extended pass keeps its beginning, because a client may commit an earlier position in it again.
                let extended = hold.current_pass().filter(|pass| pass.covers(hold.resume, hold.row));
                let (from, row) = extended.map_or((hold.resume, hold.row), |pass| (pass.from, pass.row));
                let definition_version = hold.definition_version;
                passes.push(PassedGroup { topic, group: key.1, definition_version, from, row, to });
            }
        }
        passes
    }

    /// `None` if the checkpoint has the feeds' tails, or if the last such record says the same.
    fn service_passes(&self, due: Version) -> Option<OffsetRecord> {
        let services = services(&self.replica);
        let state = self.replica.state.read();
        let (mut ranges, mut is_new) = (Vec::new(), false);
        for service in services.into_iter().filter(|service| service.is_intact && !state.tails.is_complete) {
            let Service { interest, from, unread_from, .. } = service;
            is_new |= state.skip_passed(&interest, from) < unread_from.min(due);
            ranges.push(PassedRange { interest, first: from, next: unread_from });
        }
        is_new.then_some(OffsetRecord::Passed(ranges))
    }
}
