//! Merges files of one bucket into one file, deduplicating keys and dropping deleted rows.
//!
//! Crash safety comes from ordering. The output is written under a new name, synced and renamed, and its directory
//! is synced. Then a manifest that lists it instead of the inputs becomes durable. Only then are the inputs
//! deleted. A crash in between leaves orphans, which the next startup removes. Readers keep the files of their
//! snapshot.

use std::fmt;
use std::sync::Arc;

use arrow_schema::DataType;
use model::{ColumnId, Result, TableUid, Version};

use super::picker::{BucketKey, Pick};
use super::progress::CompactionProgress;
use crate::conversion::convert;
use crate::deletions::Deletions;
use crate::file::{Caching, ColumnReader, DataFile, FileSpec, io_error};
use crate::flush::{BATCH_ROWS, BucketWriter, SchemaSource, WriteOptions, Written};
use crate::format::scaling::{SAMPLE_VALUES, Sample, choose_all};
use crate::manifest::FileMeta;
use crate::rows::Selection;
use crate::scan::{DecodeLimit, FileSource, Source, SourceRange};

/// Decoded rows that all inputs may buffer in total.
const INPUT_ROWS: usize = 2 * BATCH_ROWS;
/// Decoded bytes that all inputs may buffer in total, in batches of the output.
const INPUT_BATCHES: usize = 2;
/// An input decodes at least this many rows at once.
const INPUT_ROWS_MIN: usize = 512;
/// An input decodes at most this many rows at once, so that row indexes fit in 16 bits.
const INPUT_ROWS_MAX: usize = 8_192;
/// Places in the inputs from which a float column is sampled.
const SAMPLE_PLACES: usize = 32;
/// A job whose inputs have at most these rows and bytes has no large buffers.
const SMALL_ROWS_MAX: u64 = 16 << 10;
const SMALL_BYTES_MAX: u64 = 256 << 10;

/// Merges a set of files. It does not borrow the store while it runs.
pub struct CompactionJob {
    pub(crate) options: WriteOptions,
    pub(crate) pick: Pick,
    /// Deletions up to the checkpoint.
    pub(crate) deletions: Deletions,
    /// Makes the output's file name unique.
    pub(crate) number: u64,
    pub(crate) checkpoint: Version,
}

/// The result of a job: durable, but not in the manifest yet.
#[derive(Debug)]
pub struct CompactionOutcome {
    pub(crate) inputs: Vec<Arc<DataFile>>,
    /// `None` where no row is left.
    pub output: Option<FileMeta>,
}

impl fmt::Debug for CompactionJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.pick.files.iter().map(|file| file.meta.name.as_str()).collect();
        f.debug_struct("CompactionJob").field("files", &names).finish_non_exhaustive()
    }
}

impl CompactionJob {
    /// Number of input files.
    #[must_use]
    pub fn files(&self) -> usize {
        self.pick.files.len()
    }

    /// Number of input rows.
    #[must_use]
    pub fn rows(&self) -> u64 {
        self.pick.files.iter().map(|file| file.meta.rows).sum()
    }

    /// Whether it waits for the cold store, as only the copy for a repair does.
    pub fn reads_objects(&self) -> bool {
        self.pick.files.iter().any(|file| file.is_remote() && !self.deletions.cover(&file.meta))
    }

    /// Whether it needs little memory.
    pub fn is_small(&self) -> bool {
        let bytes: u64 = self.pick.files.iter().map(|file| file.meta.bytes).sum();
        self.rows() <= SMALL_ROWS_MAX && bytes <= SMALL_BYTES_MAX
    }

    /// The bucket being compacted. The jobs of one compaction run in ascending key order.
    #[must_use]
    pub fn bucket_key(&self) -> Option<BucketKey> {
        self.pick.files.first().map(|file| (file.meta.owner, file.meta.bucket))
    }

    /// Merges the inputs into a new file. Blocks. Returns `None` if it was cancelled or the table was dropped.
    /// `pause` is called after each batch with the bytes in use.
    ///
    /// # Errors
    /// I/O errors or `Damaged`, which name the file. The store is unchanged.
    pub fn run(
        &self,
        schemas: &dyn SchemaSource,
        progress: &CompactionProgress,
        mut pause: impl FnMut(usize),
    ) -> Result<Option<CompactionOutcome>> {
        let Some((owner, bucket)) = self.bucket_key() else { return Ok(None) };
        let Some(schema) = schemas.schema(owner) else { return Ok(None) };
        let files = &self.pick.files;
        // Without older files, missing columns are simply NULL and `_set` is not needed.
        let presence = !self.pick.includes_oldest && files.iter().any(|file| file.meta.partial);
        let rows = BucketWriter { options: &self.options, schemas, owner, schema, presence };
        let (projection, input_bytes) = (rows.projection(), INPUT_BATCHES * rows.batch_bytes());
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
            let bytes = input_bytes / files.len().max(1);
            let source = FileSource::open(file, range, DecodeLimit { rows, bytes })?;
            sources.extend(source.map(|source| Source::File(Box::new(source))));
        }
        let mut reported = 0;
        let written = choose_all(&rows.schema, |column, data_type| self.sample(column, data_type)).and_then(
            |scalings| {
                rows.write(sources, &projection, self.spec(owner, bucket), &scalings, |piece| {
                    reported += piece.rows as u64;
                    progress.done(piece.rows as u64);
                    pause(piece.held_bytes);
                    !progress.is_stopped()
                })
            },
        )?;
        let output = match written {
            Written::Stopped => return Ok(None),
            Written::Nothing => None,
            Written::File(meta) => {
                let dir = &self.options.dir;
                self.options.disk.sync_dir(dir).map_err(|e| io_error("sync data directory", dir, e))?;
                Some(*meta)
            }
        };
        progress.done(self.rows().saturating_sub(reported));
        Ok(Some(CompactionOutcome { inputs: files.clone(), output }))
    }

    /// Values of a column from evenly spaced places in the inputs.
    fn sample(&self, column: ColumnId, data_type: &DataType) -> Result<Sample> {
        let step = (self.rows() / SAMPLE_PLACES as u64).max((SAMPLE_VALUES / SAMPLE_PLACES) as u64);
        let (mut sample, mut row) = (Sample::default(), 0);
        for input in self.pick.files.iter().filter(|input| !self.deletions.cover(&input.meta)) {
            let file = input.open()?;
            if let Some(leaf) = file.leaf(column) {
                let mut reader = ColumnReader::new(&file, leaf, Caching::Bypass)?;
                while row < input.meta.rows {
                    let values = reader.read(row..reader.block_end(row).min(row + step))?;
                    sample.add(&convert(&values, data_type)?, SAMPLE_VALUES / SAMPLE_PLACES);
                    row += step;
                }
            }
            row = row.saturating_sub(input.meta.rows);
        }
        Ok(sample)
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
