//! Gives up damaged data files, and says what they held.

use std::sync::Arc;

use model::{Code, Result, TableUid, Version};
use query::source::TimeRange;

use super::Store;
use super::compaction::BucketKey;
use super::file::DataFile;
use super::manifest::{DeleteScope, FileMeta};
use crate::discarded::{Discard, DiscardedFile};

/// The rows of one table in a file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IndexedRows {
    pub(crate) table: TableUid,
    pub(crate) count: u64,
    pub(crate) time: TimeRange,
}

/// A file that was read whole.
#[derive(Debug)]
pub(crate) struct VerifiedFile {
    pub(crate) meta: FileMeta,
    pub(crate) is_damaged: bool,
    /// Only of a damaged file whose table index is intact.
    pub(crate) index: Option<Vec<IndexedRows>>,
}

/// The files of one bucket. They are not deleted while this exists.
pub(crate) struct PinnedBucket(Vec<Arc<DataFile>>);

impl PinnedBucket {
    /// Reads every file, whatever is known of it: the operator may have put it back. Blocks.
    pub(crate) fn verify(self) -> Result<Vec<VerifiedFile>> {
        self.0.iter().map(|file| verify(file)).collect()
    }
}

fn verify(file: &DataFile) -> Result<VerifiedFile> {
    let meta = file.meta.clone();
    match file.verify() {
        Ok(()) => return Ok(VerifiedFile { meta, is_damaged: false, index: None }),
        Err(error) if error.code() == Code::Damaged => {}
        Err(error) => {
            return Err(error.hint(
                "if the disk can never read this file, move it out of the data directory and try again",
            ));
        }
    }
    let index = file.salvage_table_index().ok().map(|index| {
        Vec::from_iter(index.iter().map(|entry| IndexedRows {
            table: entry.table,
            count: entry.rows.end.saturating_sub(entry.rows.start),
            time: entry.time,
        }))
    });
    Ok(VerifiedFile { meta, is_damaged: true, index })
}

fn is_named(discard: &Discard, meta: &FileMeta) -> bool {
    discard.files.iter().any(|file| file.name == meta.name && file.checksum == meta.checksum)
}

/// The owner and bucket in the name of a data file.
#[must_use]
pub fn bucket_in_name(name: &str) -> Option<BucketKey> {
    let mut parts = name.strip_suffix(".parquet")?.split('_');
    Some((TableUid(parts.next()?.parse().ok()?), parts.next()?.parse().ok()?))
}

impl Store {
    pub(crate) fn pin_bucket(&self, key: BucketKey) -> PinnedBucket {
        PinnedBucket(
            self.files.iter().filter(|file| (file.meta.owner, file.meta.bucket) == key).cloned().collect(),
        )
    }

    /// Whether this replica has one of the files.
    pub(crate) fn has_any_of(&self, discard: &Discard) -> bool {
        self.files.iter().any(|file| is_named(discard, &file.meta))
    }

    /// Applies the record at `version`. The files get a suffix instead of being deleted, once the manifest is saved.
    pub(crate) fn discard_files(&mut self, version: Version, discard: &Discard) {
        self.advance_version(version);
        for DiscardedFile { time, .. } in &discard.files {
            if discard.deletes_ranges {
                self.delete(version, discard.owner, DeleteScope::All, *time);
            } else {
                // The first resumes loads that the damage has stopped. The second is needed because a value that the
                // file had overwritten with NULL can be the last one again.
                self.last.delete(discard.owner, &DeleteScope::All, *time);
                self.last.drop_owner(discard.owner);
            }
        }
        let is_covered = |meta: &FileMeta| {
            meta.owner == discard.owner
                && meta.last_version < version
                && discard.files.iter().any(|file| file.time.intersect(meta.time()) == meta.time())
        };
        let is_gone =
            |meta: &FileMeta| if discard.deletes_ranges { is_covered(meta) } else { is_named(discard, meta) };
        self.files.iter().filter(|file| is_gone(&file.meta)).for_each(|file| file.keep_aside());
        self.retire(is_gone);
    }
}
