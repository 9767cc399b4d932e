//! The methods of a [`Store`] that choose the files to move between the tiers, and install the moved ones.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{DatabaseOptions, Version};
use query::source::TimeRange;

use super::Store;
use super::compaction::{BucketKey, local_runs, needs_compaction};
use super::file::{DataFile, Moved, owner_files};
use super::manifest::Tombstone;
use super::rows::bucket_range;

/// Whether the bucket ended more than SS_KEEPLOCAL ago.
pub fn is_old(options: &DatabaseOptions, (_, bucket): BucketKey, now_ns: i64) -> bool {
    let last = bucket_range(bucket, options.duration_ticks()).last_inclusive;
    options.first_local_tick(now_ns).is_some_and(|first| last < first)
}

impl Store {
    /// The buckets with local files that would make one of at least `bytes_min`, each with its newest generation.
    pub fn movable_buckets(&self, checkpoint: Version, bytes_min: u64) -> Vec<(BucketKey, u64)> {
        let is_large = |run: &[&Arc<DataFile>]| {
            let covered = run.iter().filter(|file| file.meta.last_version <= checkpoint);
            covered.map(|file| file.meta.bytes).sum::<u64>() >= bytes_min.max(1)
        };
        let movable =
            self.buckets().into_iter().filter(|(_, files)| local_runs(files).any(|(_, run)| is_large(run)));
        movable.filter_map(|(key, files)| Some((key, files.last()?.meta.generation))).collect()
    }

    /// The names of a bucket's local files that `checkpoint` covers, and that have at least `bytes_min`.
    pub fn movable_files(&self, key: BucketKey, checkpoint: Version, bytes_min: u64) -> Vec<String> {
        let local = self.files_of(key).filter(|file| !file.is_remote()).map(|file| &file.meta);
        let movable = local.filter(|meta| meta.last_version <= checkpoint && meta.bytes >= bytes_min);
        movable.map(|meta| meta.name.clone()).collect()
    }

    /// The names of the remote files of one bucket, or of all.
    pub fn remote_files(&self, key: Option<BucketKey>) -> Vec<String> {
        let remote = self.file_metas().filter(|meta| meta.remote.is_some());
        let wanted = remote.filter(|meta| key.is_none_or(|key| key == (meta.owner, meta.bucket)));
        wanted.map(|meta| meta.name.clone()).collect()
    }

    /// The buckets in which a COMPACT of `time` has to merge or rewrite a remote file.
    pub fn remote_compactions(&self, checkpoint: Version, time: TimeRange) -> Vec<BucketKey> {
        if !self.has_remote_files() {
            return Vec::new();
        }
        let deletions = self.deletions.until(checkpoint);
        let mut buckets = self.buckets();
        buckets.retain(|_, files| {
            files.retain(|file| file.meta.last_version <= checkpoint);
            files.iter().any(|file| file.is_remote())
                && files.iter().all(|file| file.damage().is_none())
                && needs_compaction(files, &deletions, time)
        });
        buckets.into_keys().collect()
    }

    /// Replaces `old` by the same file in the other tier. The caller must then save the manifest. Returns false and deletes
    /// the moved file if `old` was compacted, dropped or expired in the meantime.
    pub fn install_move(&mut self, old: &Arc<DataFile>, moved: Moved) -> bool {
        let Some(slot) = Arc::make_mut(&mut self.files).iter_mut().find(|file| Arc::ptr_eq(file, old)) else {
            return false;
        };
        self.obsolete.push(std::mem::replace(slot, moved.into_file()));
        true
    }

    /// Whether the durable manifest may still list a replaced file with this name.
    pub fn is_move_unsaved(&self, name: &str) -> bool {
        self.obsolete.iter().any(|file| file.meta.name == name)
    }

    /// Whether any installed file is remote.
    pub fn has_remote_files(&self) -> bool {
        self.files.iter().any(|file| file.is_remote())
    }

    /// Whether the store, its durable manifest or one of its readers may still read an object.
    pub fn needs_objects(&self) -> bool {
        self.files.iter().chain(&self.obsolete).any(|file| file.is_remote())
            || self.released_stubs.iter().any(|file| file.strong_count() > 0)
    }

    /// Joins the tombstones that the expiry of single tables leaves on remote files, which no compaction removes. No
    /// compaction may be running: one at an earlier checkpoint would miss the older tombstone.
    pub fn merge_expiries(&mut self, checkpoint: Version) {
        let (through, files) = (self.prunable_through(checkpoint), self.files.as_slice());
        // Such a file would be rewritten after each later expiry.
        let affects_local = |tombstone: &Tombstone| {
            let mut files = owner_files(files, tombstone.owner).iter();
            files.any(|file| !file.is_remote() && tombstone.affects(&file.meta))
        };
        Arc::make_mut(&mut self.deletions).merge_expiries(through, affects_local);
    }

    /// The files of each bucket, oldest generation first.
    fn buckets(&self) -> BTreeMap<BucketKey, Vec<&Arc<DataFile>>> {
        let mut buckets: BTreeMap<BucketKey, Vec<&Arc<DataFile>>> = BTreeMap::new();
        for file in self.files.iter() {
            buckets.entry((file.meta.owner, file.meta.bucket)).or_default().push(file);
        }
        buckets
    }
}
