//! Picks the files to compact, using only the manifest.
//!
//! Files overlap only within an owner's time bucket, so a job takes files of one bucket. They must be consecutive
//! by generation, because the output gets the newest input's generation. The output reflects the WAL only up to the
//! checkpoint: recovery replays from there, and replayed DELETEs would not apply to a file that claimed a later
//! version.
//!
//! No job reads a remote file, so a hanging cold store cannot hold up compaction, and a split downloads nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{TableUid, Version};
use query::source::TimeRange;

use super::progress::CompactionSize;
use crate::deletions::Deletions;
use crate::file::{DataFile, owner_files, owner_range};
use crate::threshold::Threshold;

/// Maximum input files per job, since each input buffers a few batches.
const FILES_MAX: usize = 32;
/// Files that an owner's newest bucket must have before it is compacted.
const FILES_MIN: usize = 4;
/// Maximum input bytes of an automatic compaction. Larger files are left to COMPACT.
const BYTES_MAX: u64 = 4 << 30;
/// A file up to this size joins the newer ones however few rows they have. It is quickly rewritten, and its footer and its
/// last block on the disk are a large part of it. Lower in tests, so that small data sets have large files too.
const SMALL_BYTES_MAX: Threshold<u64> = Threshold { normal: 64 << 10, in_tests: 100 };
/// A file is rewritten once 1/n of its rows are deleted.
const DELETED_RATIO: u64 = 4;

/// Which files to compact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompactionScope {
    /// Runs of small files, and files with many deleted rows.
    Automatic,
    /// Only files with many deleted rows, one at a time. That frees space and needs the least of it.
    Deleted,
    /// Every bucket in this time range that has several files or any deleted rows.
    All(TimeRange),
    /// Like `All`, before a bucket moves to the cold tier.
    Bucket {
        /// The only bucket to compact.
        key: BucketKey,
        /// Files that together have fewer bytes stay local, and are left alone.
        bytes_min: u64,
    },
}

/// Files of one bucket that are consecutive by generation.
#[derive(Clone, Debug)]
pub(crate) struct Pick {
    pub(crate) files: Vec<Arc<DataFile>>,
    /// Whether the bucket's oldest file is included.
    pub(crate) includes_oldest: bool,
}

/// An owner and one of its time buckets.
pub type BucketKey = (TableUid, i64);

/// Picks from a store's files. It looks at one owner at a time, and stops at the first job.
pub(crate) struct Picker<'a> {
    files: &'a [Arc<DataFile>],
    deletions: &'a Deletions,
    checkpoint: Version,
}

impl<'a> Picker<'a> {
    /// `files` must be sorted by owner and generation, and `deletions` limited to the checkpoint.
    pub(crate) fn new(files: &'a [Arc<DataFile>], deletions: &'a Deletions, checkpoint: Version) -> Self {
        Self { files, deletions, checkpoint }
    }

    /// The next job at or after bucket `from`.
    pub(crate) fn pick(&self, scope: CompactionScope, from: Option<BucketKey>) -> Option<Pick> {
        self.picks(scope, from).next()
    }

    /// The first job of each bucket at or after `from`.
    fn picks(&self, scope: CompactionScope, from: Option<BucketKey>) -> impl Iterator<Item = Pick> {
        let first = from.unwrap_or((TableUid(0), i64::MIN));
        let files = match scope {
            CompactionScope::Bucket { key, .. } => owner_files(self.files, key.0),
            _ => self.files.split_at(owner_range(self.files, first.0).start).1,
        };
        files.chunk_by(|one, next| one.meta.owner == next.meta.owner).flat_map(move |files| {
            let mut buckets: BTreeMap<BucketKey, Vec<&Arc<DataFile>>> = BTreeMap::new();
            for file in files {
                buckets.entry((file.meta.owner, file.meta.bucket)).or_default().push(file);
            }
            let newest = buckets.keys().next_back().copied();
            let later = buckets.split_off(&first).into_iter();
            later.filter_map(move |(key, files)| self.pick_at(scope, Some(key) == newest, &files))
        })
    }

    /// `is_newest` says whether `files` are of their owner's newest bucket.
    fn pick_at(&self, scope: CompactionScope, is_newest: bool, files: &[&Arc<DataFile>]) -> Option<Pick> {
        // Files that the checkpoint does not cover yet are always the newest.
        let usable = files.iter().take_while(|file| file.meta.last_version <= self.checkpoint).count();
        let (files, _) = files.split_at(usable);
        // Files around a corrupt one are not consecutive, and the bucket must stay unchanged so that the file can
        // be restored.
        if files.iter().any(|file| file.damage().is_some()) {
            return None;
        }
        if let CompactionScope::Bucket { key, .. } = scope
            && files.first().is_none_or(|file| (file.meta.owner, file.meta.bucket) != key)
        {
            return None;
        }
        // A job does not open a file of which one tombstone deletes every row.
        let is_void = |file: &&Arc<DataFile>| file.is_remote() && self.deletions.cover(&file.meta);
        let void = files.iter().position(is_void).map(|at| (at, at + 1));
        let (start, end) = void.or_else(|| {
            local_runs(files).find_map(|(offset, run)| {
                let (start, end) = self.pick_local(scope, is_newest, run)?;
                Some((offset + start, offset + end))
            })
        })?;
        let files: Vec<_> = files.get(start..end)?.iter().map(|file| Arc::clone(file)).collect();
        (!files.is_empty()).then_some(Pick { files, includes_oldest: start == 0 })
    }

    /// Picks from consecutive local files.
    fn pick_local(
        &self,
        scope: CompactionScope,
        is_newest: bool,
        files: &[&Arc<DataFile>],
    ) -> Option<(usize, usize)> {
        match scope {
            CompactionScope::Automatic => pick_automatic(files, self.deletions, is_newest),
            CompactionScope::Deleted => pick_deleted(files, self.deletions),
            CompactionScope::All(time) => pick_all(files, self.deletions, time),
            CompactionScope::Bucket { bytes_min, .. } => {
                let bytes: u64 = files.iter().map(|file| file.meta.bytes).sum();
                pick_all(files, self.deletions, TimeRange::ALL).filter(|_| bytes >= bytes_min)
            }
        }
    }

    /// The total size of the first job in each bucket.
    pub(crate) fn size(&self, scope: CompactionScope) -> CompactionSize {
        self.picks(scope, None).fold(CompactionSize::default(), |size, pick| CompactionSize {
            buckets: size.buckets + 1,
            rows: size.rows + pick.files.iter().map(|file| file.meta.rows).sum::<u64>(),
        })
    }
}

/// The runs of consecutive local files among those of a bucket, each with the position of its first file.
pub(crate) fn local_runs<'a, 'b>(
    files: &'a [&'b Arc<DataFile>],
) -> impl Iterator<Item = (usize, &'a [&'b Arc<DataFile>])> {
    let mut next = 0;
    files.split(|file| file.is_remote()).filter_map(move |run| {
        let offset = next;
        next += run.len() + 1;
        (!run.is_empty()).then_some((offset, run))
    })
}

/// Whether a COMPACT of `time` would change the files of a bucket if all were local.
pub(crate) fn needs_compaction(files: &[&Arc<DataFile>], deletions: &Deletions, time: TimeRange) -> bool {
    pick_all(files, deletions, time).is_some()
}

/// Picks the newest files that are small or of similar size, or else one file with many deleted rows.
fn pick_automatic(
    files: &[&Arc<DataFile>],
    deletions: &Deletions,
    is_newest: bool,
) -> Option<(usize, usize)> {
    // Older buckets rarely get more files, so two are enough there.
    let files_min = if is_newest { FILES_MIN } else { 2 };
    let (mut start, mut bytes, mut rows) = (files.len(), 0u64, 0u64);
    for (at, file) in files.iter().enumerate().rev() {
        bytes = bytes.saturating_add(file.meta.bytes);
        // Add a large file only if it has no more rows than those already picked. A row is then rewritten once per
        // doubling of its bucket. Byte sizes would mislead, because small files have more overhead per row.
        let is_similar = rows == 0 || file.meta.rows <= rows || file.meta.bytes <= SMALL_BYTES_MAX.get();
        if !is_similar || bytes > BYTES_MAX || files.len() - at > FILES_MAX {
            break;
        }
        (start, rows) = (at, rows + file.meta.rows);
    }
    if files.len() - start >= files_min {
        return Some((start, files.len()));
    }
    pick_deleted(files, deletions)
}

/// Picks one file with many deleted rows, or with expired ones.
fn pick_deleted(files: &[&Arc<DataFile>], deletions: &Deletions) -> Option<(usize, usize)> {
    let has_many_deleted =
        |file: &DataFile| deleted_rows(file, deletions).saturating_mul(DELETED_RATIO) >= file.meta.rows;
    let small = |file: &DataFile| file.meta.bytes <= BYTES_MAX;
    let at = files
        .iter()
        .position(|file| deletions.force_compaction(&file.meta) || (small(file) && has_many_deleted(file)))?;
    Some((at, at + 1))
}

/// Picks the oldest files of the bucket, or its only file if that has deleted rows.
fn pick_all(files: &[&Arc<DataFile>], deletions: &Deletions, time: TimeRange) -> Option<(usize, usize)> {
    if !files.iter().any(|file| !file.meta.time().intersect(time).is_empty()) {
        return None;
    }
    if files.len() > 1 {
        return Some((0, files.len().min(FILES_MAX)));
    }
    files.first().filter(|file| deletions.affect(&file.meta)).map(|_| (0, 1))
}

/// Estimates a file's deleted rows, assuming a uniform distribution over tables and time.
fn deleted_rows(file: &DataFile, deletions: &Deletions) -> u64 {
    let meta = &file.meta;
    let share = |rows: u64, part: u128, whole: u128| {
        u64::try_from(u128::from(rows) * part / whole.max(1)).unwrap_or(u64::MAX)
    };
    let width = |time: TimeRange| {
        u128::try_from(i128::from(time.last_inclusive) - i128::from(time.first) + 1).unwrap_or(0)
    };
    let mut rows = 0u64;
    for tombstone in deletions.tombstones.iter().filter(|t| t.affects(meta)) {
        let tables = tombstone.tables_within(meta).min(meta.tables);
        let of_tables = share(meta.rows, u128::from(tables), u128::from(meta.tables));
        let time = tombstone.time().intersect(meta.time());
        rows = rows.saturating_add(share(of_tables, width(time), width(meta.time())));
    }
    let dropped = deletions.dropped_within(meta).min(meta.tables);
    rows.saturating_add(share(meta.rows, u128::from(dropped), u128::from(meta.tables)))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use wal::disk::StdDisk;

    use super::*;
    use crate::cache::PageCache;
    use crate::manifest::FileMeta;

    fn file(rows: u64, bytes: u64) -> Arc<DataFile> {
        let meta = FileMeta {
            name: String::new(),
            owner: TableUid(1),
            bucket: 0,
            generation: 0,
            rows,
            tables: 1,
            first_table: TableUid(1),
            last_table: TableUid(1),
            first_version: Version(1),
            last_version: Version(1),
            first_tick: 0,
            last_tick_inclusive: 0,
            partial: false,
            bytes,
            checksum: 0,
            footer_bytes: 0,
            footer_checksum: 0,
            remote: None,
        };
        Arc::new(DataFile::new(
            Arc::new(StdDisk),
            Path::new("data"),
            meta,
            &Arc::new(PageCache::new(0)),
            None,
        ))
    }

    #[test]
    fn a_small_file_joins_newer_ones_with_fewer_rows() {
        let small = SMALL_BYTES_MAX.get();
        let files = [file(9_000, small + 1), file(900, small), file(90, small), file(9, small)];
        let (files, deletions) = (Vec::from_iter(&files), Deletions::default());
        assert_eq!(pick_automatic(&files, &deletions, false), Some((1, 4)));
        assert_eq!(pick_automatic(&files, &deletions, true), None, "the newest bucket waits for a fourth");
    }
}
