//! The methods of a [`Store`] that replace a damaged bucket by another replica's copy.
//!
//! A copy is the bucket as of one version, merged into one file. It replaces the local files up to that version. The
//! newer files and the memtables stay on top of it. They may repeat writes that the copy has, which changes nothing.
//! Deletions after that version must still apply to the copy, so none is pruned while it is on its way.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::cold::ColdCollect as _;
use model::{Code, Error, Result, Version};
use wal::Disk;

use super::Store;
use super::compaction::{BucketKey, CompactionJob, CompactionOutcome, Pick};
use super::file::{DataFile, io_error, verify_file};
use super::flush::WriteOptions;
use super::manifest::FileMeta;

/// Moves a copy into the data directory. It does not borrow the store.
pub struct RepairJob {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    replaced: Vec<Arc<DataFile>>,
    /// As it was received, and as the manifest will list it. `None` if the bucket has no rows.
    file: Option<(FileMeta, FileMeta)>,
}

impl RepairJob {
    /// Verifies the copy in the directory `from` and moves it durably. Install the outcome like a compaction's. Blocks.
    pub fn run(self, from: &Path) -> Result<CompactionOutcome> {
        if let Some((received, listed)) = &self.file {
            verify_file(&self.disk, from, received)?;
            let path = self.dir.join(&listed.name);
            let moved = self.disk.rename(&from.join(&received.name), &path);
            let synced = moved.and_then(|()| self.disk.sync_dir(&self.dir));
            synced.map_err(|e| io_error("install data file", &path, e))?;
        }
        Ok(CompactionOutcome { inputs: self.replaced, output: self.file.map(|(_, listed)| listed) })
    }
}

impl Store {
    /// The buckets that have a damaged or lost file.
    pub fn damaged_buckets(&self) -> BTreeSet<BucketKey> {
        let damaged = self.files.iter().filter(|file| file.fault().is_some());
        damaged.map(|file| (file.meta.owner, file.meta.bucket)).cold_collect()
    }

    /// What keeps a bucket from being read whole.
    pub fn bucket_fault(&self, key: BucketKey) -> Option<Error> {
        self.files_of(key).find_map(|file| file.fault())
    }

    /// The job that writes a bucket as of `checkpoint`, which must be the latest one, to a file in `into`. `None` if the
    /// bucket has no files.
    pub fn copy_job(&self, key: BucketKey, checkpoint: Version, into: &Path) -> Option<CompactionJob> {
        let covered = self.files_of(key).filter(|file| file.meta.last_version <= checkpoint);
        let files: Vec<_> = covered.map(DataFile::uncached).collect();
        let local = self.write_options(self.options.levels.compaction);
        (!files.is_empty()).then(|| CompactionJob {
            options: WriteOptions { dir: into.to_owned(), ..local },
            pick: Pick { files, includes_oldest: true },
            deletions: self.deletions.until(checkpoint),
            number: 0,
            checkpoint,
        })
    }

    /// Keeps every deletion after `applied` until [`end_repair`](Self::end_repair).
    pub fn begin_repair(&mut self, (owner, _): BucketKey, applied: Version) -> Result<()> {
        if self.repairing.is_some() {
            return Err(Error::text(Code::Conflict, "another time bucket is being repaired"));
        }
        self.repairing = Some((owner, applied));
        Ok(())
    }

    /// Lets deletions be pruned again, after [`begin_repair`](Self::begin_repair).
    pub const fn end_repair(&mut self) {
        self.repairing = None;
        // The damage may have suspended the loads of the last cache.
        self.last.resume_loads();
    }

    /// The job that replaces a bucket up to `version` by the copy `file`. `version` must be at or after the start of the
    /// repair, and a checkpoint must cover it. `None` if nothing is left to replace, as after expiry.
    pub fn repair_job(
        &mut self,
        key: BucketKey,
        version: Version,
        file: Option<FileMeta>,
    ) -> Result<Option<RepairJob>> {
        let is_covered = |file: &&Arc<DataFile>| file.meta.last_version <= version;
        let replaced: Vec<_> = self.files_of(key).take_while(is_covered).cloned().collect();
        let Some(generation) = replaced.last().map(|file| file.meta.generation) else { return Ok(None) };
        let (owner, bucket) = key;
        let is_requested = |file: &FileMeta| {
            (file.owner, file.bucket, file.last_version) == (owner, bucket, version)
                && Path::new(&file.name).file_name().is_some_and(|name| name == file.name.as_str())
        };
        if !file.as_ref().is_none_or(is_requested) {
            return Err(Error::text(Code::BadRequest, "the copy is not of the requested time bucket"));
        }
        // Not named like a compaction: after a crash, a file that is missing would seem to have been compacted into this one.
        let name = format!("{owner}_{bucket}_{generation}_{}_0.parquet", self.next_generation);
        self.next_generation += 1;
        let file = file.map(|received| (received.clone(), FileMeta { name, generation, ..received }));
        Ok(Some(RepairJob { disk: Arc::clone(&self.disk), dir: self.options.dir.clone(), replaced, file }))
    }

    /// Oldest generation first.
    pub(super) fn files_of(&self, key: BucketKey) -> impl Iterator<Item = &Arc<DataFile>> {
        self.files.iter().filter(move |file| (file.meta.owner, file.meta.bucket) == key)
    }
}
