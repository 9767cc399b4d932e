//! Gives up damaged data files, and says what they held.

use std::sync::Arc;

use futures::future::BoxFuture;
use model::{Code, Result, TableUid, Version};
use query::source::TimeRange;
use serde::{Deserialize, Serialize};
use wal::Disk;

use super::Store;
use super::compaction::BucketKey;
use super::file::DataFile;
use super::manifest::{DeleteScope, FileMeta};
use crate::cold::ObjectName;

/// A damaged file to give up. The WAL stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Discard {
    /// The super table or normal table.
    pub owner: TableUid,
    /// Every replica that has this file removes it.
    pub file: DiscardedFile,
    /// With several replicas, the file's tables. They lose all rows in its time range: replicas divide their rows into
    /// different files, so only that leaves them equal.
    pub deleted_tables: Option<Vec<TableUid>>,
}

/// Identifies a file. Replicas, and a replay of the WAL, can give one name to different files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiscardedFile {
    /// Name within the data directory.
    pub name: String,
    /// CRC-32 of the intact file.
    pub checksum: u32,
    /// The time range of its rows.
    pub time: TimeRange,
}

/// The rows of one table in a file.
#[derive(Clone, Copy, Debug)]
pub struct IndexedRows {
    /// The table.
    pub table: TableUid,
    /// The number of its rows.
    pub count: u64,
    /// Their time range.
    pub time: TimeRange,
}

/// A file that was read whole.
#[derive(Debug)]
pub struct VerifiedFile {
    /// Its entry in the manifest.
    pub meta: FileMeta,
    /// Also if its object is lost.
    pub is_damaged: bool,
    /// Only of a damaged file whose table index is intact.
    pub index: Option<Vec<IndexedRows>>,
}

/// The files of one bucket. They are not deleted while this exists.
pub struct PinnedBucket(Vec<Arc<DataFile>>);

impl PinnedBucket {
    /// Reads the objects of its remote files, so that [`verify`](Self::verify) knows which are lost.
    #[inline(never)]
    pub fn check_objects(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            for file in &self.0 {
                file.scrub_object(true).await?;
            }
            Ok(())
        })
    }

    /// Reads every file through `disk`, whatever is known of it: the operator may have put it back. Blocks.
    pub fn verify(self, disk: &Arc<dyn Disk>) -> Result<Vec<VerifiedFile>> {
        self.0.iter().map(|file| verify(file, disk)).collect()
    }
}

/// The files that were given up, and that the durable manifest may still list.
pub struct DiscardedFiles(Vec<Arc<DataFile>>);

impl DiscardedFiles {
    /// Gives each a second name, which outlives the file's removal and the removal of orphans. Blocks.
    pub fn keep(self) -> Result<()> {
        self.0.iter().try_for_each(|file| file.link_aside())
    }
}

fn verify(file: &DataFile, disk: &Arc<dyn Disk>) -> Result<VerifiedFile> {
    let meta = file.meta.clone();
    match file.verify_through(disk) {
        Ok(()) if file.lost().is_some() => {}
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
    discard.file.name == meta.name && discard.file.checksum == meta.checksum
}

/// The name of the data file that `name` is the stub of, or else `name` itself. An error about a stub names the stub.
#[must_use]
pub fn data_file_name(name: &str) -> String {
    let stem = name.split_once('.').filter(|_| ObjectName::from_stub_name(name).is_some());
    stem.map_or_else(|| name.to_owned(), |(stem, _)| format!("{stem}.parquet"))
}

/// The owner and bucket in the name of a data file.
#[must_use]
pub fn bucket_in_name(name: &str) -> Option<BucketKey> {
    let mut parts = name.strip_suffix(".parquet")?.split('_');
    Some((TableUid(parts.next()?.parse().ok()?), parts.next()?.parse().ok()?))
}

impl Store {
    /// Keeps the files of a bucket from being deleted.
    pub fn pin_bucket(&self, key: BucketKey) -> PinnedBucket {
        PinnedBucket(
            self.files.iter().filter(|file| (file.meta.owner, file.meta.bucket) == key).cloned().collect(),
        )
    }

    /// Whether this replica has the file, or damage in the bucket of another replica's file.
    pub fn awaits_discard(&self, discard: &Discard) -> bool {
        let is_damaged = |key: BucketKey| self.damaged_buckets().contains(&key);
        self.files.iter().any(|file| is_named(discard, &file.meta))
            || (discard.deleted_tables.is_some()
                && bucket_in_name(&discard.file.name).is_some_and(is_damaged))
    }

    /// Applies the record at `version`. The replica that had the file can then repair the bucket of the others.
    pub fn discard_files(&mut self, version: Version, discard: &Discard) {
        self.advance_version(version);
        let (owner, time) = (discard.owner, discard.file.time);
        if let Some(tables) = &discard.deleted_tables {
            self.delete(version, owner, DeleteScope::Tables(tables.as_slice().into()), time);
        } else {
            // `delete` resumes the cache loads that the damage has stopped. `drop_owner` is needed because an older value
            // that the file had overwritten with NULL can become the last value again.
            self.last.delete(owner, &DeleteScope::All, time);
            self.last.drop_owner(owner);
        }
        let is_gone = |meta: &FileMeta| is_named(discard, meta) && meta.last_version < version;
        self.files.iter().filter(|file| is_gone(&file.meta)).for_each(|file| file.keep_aside());
        self.retire(is_gone);
    }

    /// `None` if there are none.
    pub fn discarded_files(&self) -> Option<DiscardedFiles> {
        let files = Vec::from_iter(self.obsolete.iter().filter(|file| file.is_kept_aside()).cloned());
        (!files.is_empty()).then_some(DiscardedFiles(files))
    }
}
