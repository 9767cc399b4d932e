//! Starts background jobs on a [`Store`] and installs their results: compaction, last cache loads, orphan removal,
//! exports and splits.

use std::sync::Arc;

use model::{Error, Result, TableSchema, TableUid, Version};

use super::Store;
use super::cache::{LastCache, LoadedRows};
use super::compaction::{
    BucketKey, CompactionJob, CompactionOutcome, CompactionScope, CompactionSize, Picker,
};
use super::deletions::Deletions;
use super::file::{
    DataFile, Links, data_files, io_error, manifest_entries, owner_files, owner_range, sort_files,
};
use super::manifest::{FileMeta, Manifest};
use super::scan::LastCacheLoad;

impl Store {
    /// The next compaction job at or after bucket `from`, over files that `checkpoint` covers.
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

    /// Number of input files of the job that [`compaction`](Self::compaction) would return.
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

    /// Whether rows were deleted after `checkpoint`. Compaction removes them only after the next one.
    pub fn has_deletions_after(&self, checkpoint: Version) -> bool {
        self.deletions.has_any_after(checkpoint)
    }

    /// The amount of work needed to compact `scope`.
    #[must_use]
    pub fn compaction_size(&self, checkpoint: Version, scope: CompactionScope) -> CompactionSize {
        let deletions = self.deletions.until(checkpoint);
        Picker::new(&self.files, &deletions, checkpoint).size(scope)
    }

    /// Atomically replaces a job's inputs by its output. The caller must then save the manifest. Returns false and
    /// discards the output if an input was dropped or expired in the meantime.
    pub fn install_compaction(&mut self, outcome: CompactionOutcome) -> bool {
        let CompactionOutcome { inputs, output } = outcome;
        let made = output.map(|meta| {
            DataFile::new(
                Arc::clone(&self.disk),
                &self.options.dir,
                meta,
                self.options.memory.pages(),
                self.options.cold.clone(),
            )
        });
        let Some(owner) = inputs.first().map(|input| input.meta.owner) else { return false };
        let (replaced, mut kept): (Vec<Arc<DataFile>>, Vec<Arc<DataFile>>) = owner_files(&self.files, owner)
            .iter()
            .cloned()
            .partition(|file| inputs.iter().any(|input| Arc::ptr_eq(input, file)));
        if replaced.len() != inputs.len() {
            if let Some(file) = made {
                file.mark_obsolete();
            }
            return false;
        }
        kept.extend(made.map(Arc::new));
        sort_files(&mut kept);
        let range = owner_range(&self.files, owner);
        drop(Arc::make_mut(&mut self.files).splice(range, kept));
        self.obsolete.extend(replaced);
        self.prune_deletions();
        true
    }

    /// Updates `durable`, the checkpoint's manifest, for compaction and expiry. Files flushed after the checkpoint
    /// are excluded.
    #[must_use]
    pub fn manifest_at(&self, checkpoint: Version, durable: Manifest) -> Manifest {
        let held: Vec<_> =
            self.files.iter().filter(|file| file.meta.last_version <= checkpoint).cloned().collect();
        let mut deletions =
            Deletions { tombstones: durable.tombstones, dropped: durable.dropped, ..Deletions::default() };
        let files = held.as_slice();
        deletions.prune(self.prunable_through(checkpoint), |owner| {
            owner_files(files, owner).iter().map(|file| &file.meta)
        });
        Manifest {
            files: manifest_entries(files),
            tombstones: deletions.tombstones,
            dropped: deletions.dropped,
            next_generation: self.next_generation,
        }
    }

    /// Whether obsolete files are waiting for the manifest to be saved.
    #[must_use]
    pub fn has_obsolete(&self) -> bool {
        !self.obsolete.is_empty()
    }

    /// The disk space that saving the manifest would free.
    pub fn obsolete_bytes(&self) -> u64 {
        self.obsolete.iter().map(|file| file.meta.local_bytes()).sum()
    }

    /// The first corruption that was detected in a data file.
    pub fn damage(&self) -> Option<Error> {
        self.files.iter().find_map(|file| file.damage().cloned())
    }

    /// Prepares hard links to the files of `manifest`.
    pub fn links(&self, manifest: &Manifest) -> Links {
        let damaged = self.files.iter().filter(|file| file.damage().is_some());
        Links {
            disk: Arc::clone(&self.disk),
            from: self.options.dir.clone(),
            names: manifest.files.iter().map(FileMeta::local_name).collect(),
            damaged: damaged.map(|file| file.meta.local_name()).collect(),
        }
    }

    /// Makes all files obsolete and empties the last cache. The caller must then save the manifest.
    pub fn release_files(&mut self) {
        self.retire(|_| true);
        self.prune_deletions();
        self.last = LastCache::new(self.options.precision, &self.options.memory.budget);
    }

    /// Starts loading uncached last rows. `tables` must list all tables of `owner`. Returns `None` if nothing is
    /// missing or the cache is full.
    pub fn begin_cache_load(
        &mut self,
        owner: TableUid,
        schema: &Arc<TableSchema>,
        tables: Vec<TableUid>,
    ) -> Option<LastCacheLoad> {
        let request = self.last.begin_load(owner, schema, tables)?;
        Some(LastCacheLoad { owner, schema: Arc::clone(schema), snapshot: self.snapshot(), request })
    }

    /// Caches the loaded rows, updated with concurrent writes. Pass `None` after a failed load, which suspends
    /// retries until something changes.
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
            orphans.remove(&file.meta.local_name());
        }
        for path in orphans.iter().map(|name| dir.join(name)) {
            tracing::info!(path = %path.display(), "removing an orphaned data file");
            self.disk.remove(&path).map_err(|e| io_error("remove data file", &path, e))?;
        }
        Ok(())
    }
}
