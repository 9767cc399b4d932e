//! Makes the mnode's directory from the files of backups. Everything here blocks.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{DnodeId, Epoch, Result, Version, VgroupId};
use raft::{LogPosition, RestoreSource, RestoredLog};
use wal::{Disk, Kind};

use super::snapshot_file;
use crate::state::{Command, MnodeState, RestoreChanges, Snapshot};

/// The metadata of a restore. Read it, restore the vgroups that it names, then [`finish`](Self::finish) it.
#[derive(Debug)]
pub struct MnodeRestore {
    disk: Arc<dyn Disk>,
    source: RestoreSource,
    state: MnodeState,
    term: u64,
}

impl MnodeRestore {
    /// Reads the state at the restored time.
    ///
    /// # Errors
    /// I/O errors, damage, and formats of a later release.
    pub fn read(disk: &Arc<dyn Disk>, source: RestoreSource) -> Result<Self> {
        let snapshot = snapshot_file::read(disk, &source.dir)?;
        let (mut state, checkpoint) =
            snapshot.map_or_else(Default::default, |s| (s.state, Some(s.checkpoint)));
        let log = RestoredLog::open(disk, &source, checkpoint.as_ref())?;
        log.replay(checkpoint.as_ref(), |record| {
            if record.kind == Kind::Command {
                state.apply(record.version, &Command::decode(&record.body)?, record.time_ns);
            }
            Ok(())
        })?;
        Ok(Self { disk: Arc::clone(disk), source, state, term: log.term() })
    }

    /// The state of the original at the restored time.
    #[must_use]
    pub const fn state(&self) -> &MnodeState {
        &self.state
    }

    /// The state, to adapt it to the vgroups that are restored.
    pub const fn state_mut(&mut self) -> &mut MnodeState {
        &mut self.state
    }

    /// The epoch that every consumer group has after the restore. It is above all epochs of the original.
    #[must_use]
    pub const fn epoch(&self) -> Epoch {
        Epoch(self.state.restored_version().0)
    }

    /// Stores the state as that of a new single node. `ends` has the version after each vgroup's last restored record.
    ///
    /// # Errors
    /// I/O errors.
    pub fn finish(self, ends: &BTreeMap<VgroupId, Version>) -> Result<RestoreChanges> {
        let Self { disk, source, mut state, term } = self;
        let changes = state.restore(ends, source.now_ns);
        // The old log goes: a rebuild from it would bring back the cluster and the enabled integrations.
        let at = LogPosition { version: state.applied(), term };
        let checkpoint = raft::fork(&disk, &source.dir, at, &[DnodeId::FIRST], source.now_ns)?;
        snapshot_file::write(&*disk, &source.dir, &Snapshot { checkpoint, state }).map(|()| changes)
    }
}
