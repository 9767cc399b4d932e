//! Loads a vnode's state from its checkpoint. If that is lost, the state starts empty and the whole WAL is replayed.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use model::{Code, DatabaseInfo, Error, Result, Version, VgroupId};
use store::cold::{ColdTier, RemoteFile};
use store::{CompressionLevels, Manifest, Store, StoreOptions, VnodeMemory};
use wal::{Disk, StdDisk};

use super::format::FORMAT;
use super::inspect::inspect_contents;
use super::tables::Contents;
use super::{CheckpointFile, Checkpoints, DATA_DIR, Header, Recovery, Snapshot, Writers};
use crate::options::VnodeOptions;
use crate::state::{RowNumbers, VnodeState};

/// The inputs for loading a vnode.
#[derive(Debug)]
pub(crate) struct Loading {
    vgroup: VgroupId,
    database: Arc<DatabaseInfo>,
    dir: PathBuf,
    disk: Arc<dyn Disk>,
    memory: Arc<VnodeMemory>,
    cold: Option<Arc<ColdTier>>,
    pub(super) file: CheckpointFile,
}

/// The result of loading a vnode.
#[derive(Debug)]
pub(crate) struct Loaded {
    pub(crate) state: VnodeState,
    pub(crate) checkpoint: Option<raft::Checkpoint>,
    pub(crate) checkpoints: Checkpoints,
}

impl Loading {
    pub(crate) fn new(options: &VnodeOptions, disk: &Arc<dyn Disk>) -> Self {
        Self {
            vgroup: options.vgroup,
            database: Arc::clone(&options.database),
            dir: options.dir.clone(),
            disk: Arc::clone(disk),
            memory: Arc::clone(&options.memory),
            cold: options.cold.clone(),
            // redb updates the file on the real file system, even if `disk` is simulated.
            file: CheckpointFile::new(Arc::new(StdDisk), &options.dir),
        }
    }

    /// Blocks.
    pub(crate) fn load(self) -> Result<Loaded> {
        self.load_with_stubs(&BTreeMap::new())
    }

    /// Like [`load`](Self::load), if stubs have replaced the files with these names since the checkpoint was written. The
    /// caller must then replace the checkpoint.
    pub(super) fn load_with_stubs(self, stubs: &BTreeMap<String, RemoteFile>) -> Result<Loaded> {
        let made = self.disk.create_dir_all(&self.dir);
        made.map_err(|e| {
            Error::with(Code::Io, format!("cannot create directory {}: {e}", self.dir.display())).caused_by(e)
        })?;
        let mut read = self.file.read(Writers::Excluded);
        if let Ok(Some(contents)) = &mut read {
            for file in &mut contents.header.manifest.files {
                file.remote = stubs.get(&file.name).copied().or(file.remote);
            }
        }
        match inspect_contents(read, &self.file, &self.disk, &self.dir, Some(self.vgroup))? {
            Recovery::FromCheckpoint(contents) => self.restore(*contents),
            Recovery::FromLog => self.empty(),
            Recovery::Rebuild(cause) => {
                let aside = self.file.set_aside()?;
                let cause = cause.hint("check the disk if this happens again");
                tracing::warn!(vgroup = %self.vgroup, %cause, kept_as = %aside.display(), "rebuilding the checkpoint from the WAL");
                self.empty()
            }
        }
    }

    fn restore(&self, contents: Contents) -> Result<Loaded> {
        self.file.sync()?;
        let Contents {
            header,
            format,
            shown_end,
            keep,
            rows,
            split,
            producers,
            change_ids,
            generated,
            fences,
            type_guards,
            passed,
            tails,
            expired,
            stables,
            tables,
            topics,
            groups,
        } = contents;
        let store = self.store(header.manifest.clone())?;
        let (applied, checkpoint) = (header.applied(), Some(header.raft.clone()));
        let mut state =
            VnodeState::new(store, applied.unwrap_or_default(), header.received_ns, header.next_table);
        (state.stables, state.tables, state.topics, state.groups) = (stables, tables, topics, groups);
        (state.split, state.producers, state.fences) = (split, producers, fences);
        (state.change_ids, state.generated, state.type_guards) = (change_ids, generated, type_guards);
        state.passed = passed;
        state.restore_tails(tails);
        match expired {
            Some(expired) => (state.expired, state.stores_expired) = (expired, true),
            None => state.assume_unrecorded_expiry(&self.database.options, header.received_ns),
        }
        if let Some(shown_end) = shown_end {
            state.restore_shown_end(shown_end);
        }
        state.rows = rows.unwrap_or_else(|| RowNumbers::starting_at(state.shown_end()));
        if let Some(keep) = keep {
            state.restore_keep_version(keep);
        }
        let base = if format == FORMAT { Some(header) } else { self.migrate(header, &state) };
        Ok(Loaded { state, checkpoint, checkpoints: Checkpoints::new(self.file.clone(), base, applied) })
    }

    /// Rewrites the checkpoint in the current format and returns its header. After a failure the old file is still valid,
    /// so the vnode opens on a full disk too.
    fn migrate(&self, header: Header, state: &VnodeState) -> Option<Header> {
        if let Err(error) = self.file.replace(&header, &Snapshot::complete(state)) {
            tracing::warn!(vgroup = %self.vgroup, %error, "cannot migrate the checkpoint, will retry");
            return None;
        }
        tracing::info!(vgroup = %self.vgroup, format = FORMAT, "checkpoint migrated");
        Some(header)
    }

    fn empty(&self) -> Result<Loaded> {
        let store = self.store(Manifest::default())?;
        let state = VnodeState::new(store, Version(0), i64::MIN, 1);
        Ok(Loaded { state, checkpoint: None, checkpoints: Checkpoints::new(self.file.clone(), None, None) })
    }

    fn store(&self, manifest: Manifest) -> Result<Store> {
        #[cfg(test)]
        store::lower_thresholds();
        let options = StoreOptions {
            dir: self.dir.join(DATA_DIR),
            precision: self.database.options.precision,
            duration_ticks: self.database.options.duration_ticks(),
            levels: CompressionLevels::default(),
            memory: Arc::clone(&self.memory),
            cold: self.cold.clone(),
        };
        let mut store = Store::new(options, Arc::clone(&self.disk), manifest)?;
        store.set_options(&self.database.options);
        Ok(store)
    }
}
