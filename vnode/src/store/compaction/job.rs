//! Merges files of one bucket into one: rows of one key become one, deleted rows go.
//!
//! Crash-safe by order alone: the new file is written under a name that never was, synced, renamed, its directory synced;
//! then a durable manifest names it in place of those it was made from; then these are removed. Whatever is left over
//! from an end in between is a file that no manifest names, and the next start removes it. Readers go on with the files
//! that their snapshot holds.

use std::fmt;
use std::sync::Arc;

use model::{Code, Result, TableUid, Version};

use super::picker::{BucketKey, Pick};
use super::progress::CompactionProgress;
use crate::store::deletions::Deletions;
use crate::store::file::{DataFile, FileSpec, io_error};
use crate::store::flush::{BATCH_BYTES, BATCH_ROWS, BucketWriter, SchemaSource, WriteOptions, Written};
use crate::store::manifest::FileMeta;
use crate::store::rows::Selection;
use crate::store::scan::{DecodeLimit, FileSource, Source, SourceRange};

/// Rows that all inputs together hold decoded at once.
const INPUT_ROWS: usize = 2 * BATCH_ROWS;
/// And their bytes.
const INPUT_BYTES: usize = 2 * BATCH_BYTES;
/// An input decodes at least this many rows at once.
const INPUT_ROWS_MIN: usize = 512;
/// And no more, so that rows of a batch can be numbered in 16 bits.
const INPUT_ROWS_MAX: usize = 8_192;

/// Files to be merged. Needs nothing from the store while it runs.
pub struct CompactionJob {
    pub(crate) options: WriteOptions,
    pub(crate) pick: Pick,
    /// Those up to the checkpoint.
    pub(crate) deletions: Deletions,
    /// Part of the new file's name: never given twice.
    pub(crate) number: u64,
    pub(crate) checkpoint: Version,
}

/// What a compaction made: durable, but in no manifest yet.
#[derive(Debug)]
pub struct CompactionOutcome {
    pub(crate) inputs: Vec<Arc<DataFile>>,
    /// `None` where no row is left.
    pub(crate) output: Option<FileMeta>,
}

impl fmt::Debug for CompactionJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.pick.files.iter().map(|file| file.meta.name.as_str()).collect();
        f.debug_struct("CompactionJob").field("files", &names).finish_non_exhaustive()
    }
}

impl CompactionJob {
    /// Number of files that become one.
    #[must_use]
    pub fn files(&self) -> usize {
        self.pick.files.len()
    }

    /// Rows that it reads.
    #[must_use]
    pub fn rows(&self) -> u64 {
        self.pick.files.iter().map(|file| file.meta.rows).sum()
    }

    /// Whose files, and of which bucket. Places of one scope ascend.
    #[must_use]
    pub fn bucket_key(&self) -> Option<BucketKey> {
        self.pick.files.first().map(|file| (file.meta.owner, file.meta.bucket))
    }

    /// Reads, merges and writes. Blocks for long: for a thread that may. `None` if it was stopped, or the table is gone
    /// meanwhile: nothing has changed then. `rest` is called after each piece, with the bytes that the work holds.
    ///
    /// # Errors
    /// The disk's, full or broken, or `Damaged`, which name the file. Nothing has changed then.
    pub fn run(
        &self,
        schemas: &dyn SchemaSource,
        progress: &CompactionProgress,
        mut pause: impl FnMut(usize),
    ) -> Result<Option<CompactionOutcome>> {
        let Some((owner, bucket)) = self.bucket_key() else { return Ok(None) };
        let Some(schema) = schemas.schema(owner) else { return Ok(None) };
        let files = &self.pick.files;
        // With nothing older beneath, what a row does not supply is NULL: `_set` has nothing left to say.
        let presence = !self.pick.includes_oldest && files.iter().any(|file| file.meta.partial);
        let rows = BucketWriter { options: &self.options, schemas, owner, schema, presence };
        let projection = rows.projection();
        let mut sources = Vec::with_capacity(files.len());
        for file in files {
            if self.deletions.cover(&file.meta) {
                continue;
            }
            let time = file.meta.time();
            let range = SourceRange {
                owner,
                time,
                selection: Selection::All(None),
                projection: Arc::clone(&projection),
                deletions: Arc::new(self.deletions.of(owner, time)),
            };
            let rows = (INPUT_ROWS / files.len().max(1)).clamp(INPUT_ROWS_MIN, INPUT_ROWS_MAX);
            let bytes = INPUT_BYTES / files.len().max(1);
            let source = FileSource::open(file, range, false, DecodeLimit { rows, bytes })?;
            sources.extend(source.map(|source| Source::File(Box::new(source))));
        }
        let mut reported = 0;
        let written = rows.write(sources, &projection, self.spec(owner, bucket), |piece| {
            reported += piece.rows as u64;
            progress.done(piece.rows as u64);
            pause(piece.held_bytes);
            !progress.is_stopped()
        });
        if written.as_ref().is_err_and(|error| error.code() == Code::Damaged) {
            // One that was whole when it was opened: known for damaged, it bars its own bucket only.
            files.iter().for_each(|file| file.reverify());
        }
        let written = written?;
        let output = match written {
            Written::Stopped => return Ok(None),
            Written::Nothing => None,
            Written::File(meta) => {
                let dir = &self.options.dir;
                self.options.disk.sync_dir(dir).map_err(|e| io_error("syncing the directory of", dir, e))?;
                Some(*meta)
            }
        };
        progress.done(self.rows().saturating_sub(reported));
        Ok(Some(CompactionOutcome { inputs: files.clone(), output }))
    }

    fn spec(&self, owner: TableUid, bucket: i64) -> FileSpec {
        let metas = || self.pick.files.iter().map(|file| &file.meta);
        let generation = metas().map(|meta| meta.generation).max().unwrap_or_default();
        FileSpec {
            name: format!("{owner}_{bucket}_{generation}_{}.parquet", self.number),
            owner,
            bucket,
            generation,
            first_version: metas().map(|meta| meta.first_version).min().unwrap_or_default(),
            last_version: self.checkpoint,
            level: self.options.compression_level,
        }
    }
}
