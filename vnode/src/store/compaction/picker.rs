//! Which files are merged next. Decides from what the manifest knows of files, without reading one.
//!
//! Files of one owner and bucket overlap, files of two buckets never do: so a merge takes files of one bucket, and of
//! these such as follow each other in age, as its result has the age of the youngest. The result reflects the log up to
//! the checkpoint and no further, whatever is known by now: after a restart the replay begins there, and a file that
//! claimed more would hide from DELETEs that have not come again yet.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{TableUid, Version};
use query::source::TimeRange;

use super::progress::CompactionSize;
use crate::store::deletions::Deletions;
use crate::store::file::DataFile;

/// Files of one merge at most: a merge holds some batches of each.
const FILES_MAX: usize = 32;
/// Files of a bucket that is still being written to before they are merged.
const FILES_MIN: usize = 4;
/// Bytes of one merge that nobody asked for. Larger files stay as they are until COMPACT.
const BYTES_MAX: u64 = 4 << 30;
/// One in this many of a file's rows may be hidden by DELETEs before it is written again.
const DELETED_RATIO: u64 = 4;

/// What may be merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompactionScope {
    /// What pays: many small files, and files of which much is deleted.
    Automatic,
    /// Whatever is not one file a bucket, and every file with deleted rows, within this range of time (in ticks).
    All(TimeRange),
}

/// Files of one bucket that follow each other in age.
#[derive(Clone, Debug)]
pub(crate) struct Pick {
    pub(crate) files: Vec<Arc<DataFile>>,
    /// Whether no older file of the bucket is left out.
    pub(crate) includes_oldest: bool,
}

/// An owner's bucket.
pub type BucketKey = (TableUid, i64);

/// Files by place, those of a place by age.
pub(crate) struct Picker<'a> {
    buckets: BTreeMap<BucketKey, Vec<&'a Arc<DataFile>>>,
    /// Of each owner.
    newest: BTreeMap<TableUid, i64>,
    deletions: &'a Deletions,
    checkpoint: Version,
}

impl<'a> Picker<'a> {
    /// `files` are ordered by age, `deletions` are those up to the checkpoint.
    pub(crate) fn new(files: &'a [Arc<DataFile>], deletions: &'a Deletions, checkpoint: Version) -> Self {
        let mut buckets: BTreeMap<BucketKey, Vec<&Arc<DataFile>>> = BTreeMap::new();
        for file in files {
            buckets.entry((file.meta.owner, file.meta.bucket)).or_default().push(file);
        }
        // Places ascend: the last one of an owner stays.
        let newest = buckets.keys().copied().collect();
        Self { buckets, newest, deletions, checkpoint }
    }

    /// The next merge at `from` or a later place.
    pub(crate) fn pick(&self, scope: CompactionScope, from: Option<BucketKey>) -> Option<Pick> {
        let first = from.unwrap_or((TableUid(0), i64::MIN));
        self.buckets.range(first..).find_map(|(bucket_key, files)| self.pick_at(scope, *bucket_key, files))
    }

    fn pick_at(
        &self,
        scope: CompactionScope,
        bucket_key: BucketKey,
        files: &[&'a Arc<DataFile>],
    ) -> Option<Pick> {
        // A file that the checkpoint does not hold yet is younger than all that it holds.
        let usable = files.iter().take_while(|file| file.meta.last_version <= self.checkpoint).count();
        let files = files.get(..usable).unwrap_or_default();
        // Files on both sides of a damaged one do not follow each other, and what is mended should be as it was.
        if files.iter().any(|file| file.damage().is_some()) {
            return None;
        }
        let is_newest = self.newest.get(&bucket_key.0) == Some(&bucket_key.1);
        let (start, end) = match scope {
            CompactionScope::Automatic => pick_automatic(files, self.deletions, is_newest),
            CompactionScope::All(time) => pick_all(files, self.deletions, time),
        }?;
        let files: Vec<_> = files.get(start..end)?.iter().map(|file| Arc::clone(file)).collect();
        (!files.is_empty()).then_some(Pick { files, includes_oldest: start == 0 })
    }

    /// The first merge at each place, taken together.
    pub(crate) fn size(&self, scope: CompactionScope) -> CompactionSize {
        let picks =
            self.buckets.iter().filter_map(|(bucket_key, files)| self.pick_at(scope, *bucket_key, files));
        picks.fold(CompactionSize::default(), |size, pick| CompactionSize {
            buckets: size.buckets + 1,
            rows: size.rows + pick.files.iter().map(|file| file.meta.rows).sum::<u64>(),
        })
    }
}

/// The youngest files as far as they are of like size; else a file with much deleted.
fn pick_automatic(
    files: &[&Arc<DataFile>],
    deletions: &Deletions,
    is_newest: bool,
) -> Option<(usize, usize)> {
    // A bucket that time has passed gets no more files as a rule: two are merged, where the newest waits for more.
    let files_min = if is_newest { FILES_MIN } else { 2 };
    let (mut start, mut bytes, mut rows) = (files.len(), 0u64, 0u64);
    for (at, file) in files.iter().enumerate().rev() {
        bytes = bytes.saturating_add(file.meta.bytes);
        // No more rows than are merged already: then rows are written again once for each time that their bucket doubles.
        // Bytes would not tell, as small files have more of them than their rows need.
        let is_similar = rows == 0 || file.meta.rows <= rows;
        if !is_similar || bytes > BYTES_MAX || files.len() - at > FILES_MAX {
            break;
        }
        (start, rows) = (at, rows + file.meta.rows);
    }
    if files.len() - start >= files_min {
        return Some((start, files.len()));
    }
    let has_many_deleted =
        |file: &DataFile| deleted_rows(file, deletions).saturating_mul(DELETED_RATIO) >= file.meta.rows;
    let small = |file: &DataFile| file.meta.bytes <= BYTES_MAX;
    let at = files.iter().position(|file| small(file) && has_many_deleted(file))?;
    Some((at, at + 1))
}

/// The oldest files of the bucket, or one with something deleted.
fn pick_all(files: &[&Arc<DataFile>], deletions: &Deletions, time: TimeRange) -> Option<(usize, usize)> {
    if !files.iter().any(|file| !file.meta.time().intersect(time).is_empty()) {
        return None;
    }
    if files.len() > 1 {
        return Some((0, files.len().min(FILES_MAX)));
    }
    files.first().filter(|file| deletions.affect(&file.meta)).map(|_| (0, 1))
}

/// About how many of a file's rows are hidden, supposing that tables and times hold alike many.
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
