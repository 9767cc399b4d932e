//! Starts background jobs on a [`Store`] and installs their results: compaction, last cache loads and orphan removal.

use std::sync::Arc;

use model::{Result, TableSchema, TableUid, Version};

use super::Store;
use super::cache::LoadedRows;
use super::compaction::{
    BucketKey, CompactionJob, CompactionOutcome, CompactionScope, CompactionSize, Picker,
};
use super::deletions::Deletions;
use super::file::{DataFile, data_files, io_error};
use super::manifest::Manifest;
use super::scan::LastCacheLoad;

impl Store {
    /// The next files to be merged, at place `from` or behind it, and as far as `checkpoint` holds them.
    pub fn compaction(
        &mut self,
        checkpoint: Version,
        scope: CompactionScope,
        from: Option<BucketKey>,
    ) -> Option<CompactionJob> {
        let deletions = self.deletions.until(checkpoint);
        let pick = Picker::new(&self.files, &deletions, checkpoint).pick(scope, from)?;
        let number = self.next_generation;
        self.next_generation += 1;
        let options = self.write_options(self.options.levels.compaction);
        Some(CompactionJob { options, pick, deletions, number, checkpoint })
    }

    /// How many files the next merge takes that [`compaction`](Self::compaction) would give.
    #[must_use]
    pub fn compaction_files(
        &self,
        checkpoint: Version,
        scope: CompactionScope,
        from: Option<BucketKey>,
    ) -> Option<usize> {
        let deletions = self.deletions.until(checkpoint);
        Some(Picker::new(&self.files, &deletions, checkpoint).pick(scope, from)?.files.len())
    }

    /// How much a compaction of everything in `scope` has to do.
    #[must_use]
    pub fn compaction_size(&self, checkpoint: Version, scope: CompactionScope) -> CompactionSize {
        let deletions = self.deletions.until(checkpoint);
        Picker::new(&self.files, &deletions, checkpoint).size(scope)
    }

    /// Shows the result of a compaction in place of its inputs, in one step. To be followed by a durable manifest. False
    /// if an input has gone meanwhile, with its table or past KEEP: then the result goes too.
    pub fn install_compaction(&mut self, outcome: CompactionOutcome) -> bool {
        let CompactionOutcome { inputs, output } = outcome;
        let made = output.map(|meta| {
            DataFile::new(Arc::clone(&self.disk), &self.options.dir, meta, self.options.memory.pages())
        });
        let held = |file: &Arc<DataFile>| inputs.iter().any(|input| Arc::ptr_eq(input, file));
        if self.files.iter().filter(|file| held(file)).count() != inputs.len() {
            if let Some(file) = made {
                file.mark_obsolete();
            }
            return false;
        }
        let files = Arc::make_mut(&mut self.files);
        self.obsolete.extend(files.extract_if(.., |file| held(file)));
        files.extend(made.map(Arc::new));
        files.sort_by_key(|file| file.meta.generation);
        self.prune_deletions();
        true
    }

    /// `durable`, the manifest of the checkpoint, with the files of now: those that compaction and KEEP left of what the
    /// checkpoint holds, and none that a flush has made since.
    #[must_use]
    pub fn manifest_at(&self, checkpoint: Version, durable: Manifest) -> Manifest {
        let held: Vec<_> =
            self.files.iter().filter(|file| file.meta.last_version <= checkpoint).cloned().collect();
        let mut deletions =
            Deletions { tombstones: durable.tombstones, dropped: durable.dropped, ..Deletions::default() };
        deletions.prune(checkpoint, held.iter().map(|file| &file.meta));
        Manifest {
            files: held.iter().map(|file| file.meta.clone()).collect(),
            tombstones: deletions.tombstones,
            dropped: deletions.dropped,
            next_generation: self.next_generation,
        }
    }

    /// Whether files wait for a manifest that does not name them.
    #[must_use]
    pub fn has_obsolete(&self) -> bool {
        !self.obsolete.is_empty()
    }

    /// Begins to load the last rows of those of `tables` that the cache does not hold: all that `owner` has. `None` where
    /// there is nothing to do, or no room.
    pub fn begin_cache_load(
        &mut self,
        owner: TableUid,
        schema: &Arc<TableSchema>,
        tables: Vec<TableUid>,
    ) -> Option<LastCacheLoad> {
        let request = self.last.begin_load(owner, schema, tables)?;
        Some(LastCacheLoad { owner, schema: Arc::clone(schema), snapshot: self.snapshot(), request })
    }

    /// From now on the cache holds what was loaded, with all that was written meanwhile. `None` for a load that failed: it
    /// is not tried again before something has changed.
    pub fn finish_cache_load(&mut self, loaded: Option<LoadedRows>) {
        match loaded {
            Some(loaded) => self.last.finish_load(loaded),
            None => self.last.fail_load(),
        }
    }

    /// Removes orphans, unless a file of the manifest is missing or damaged. Call it after the manifest is verified and
    /// the log is replayed, and before the first flush or compaction. Blocks.
    ///
    /// # Errors
    /// I/O errors.
    pub fn remove_orphans(&self) -> Result<()> {
        let dir = &self.options.dir;
        let mut orphans = data_files(&*self.disk, dir)?;
        for file in self.files.iter().chain(&self.obsolete) {
            if file.damage().is_some() {
                return Ok(());
            }
            orphans.remove(&file.meta.name);
        }
        for path in orphans.iter().map(|name| dir.join(name)) {
            tracing::info!(path = %path.display(), "removing a data file that no checkpoint names");
            self.disk.remove(&path).map_err(|e| io_error("removing", &path, e))?;
        }
        Ok(())
    }
}
