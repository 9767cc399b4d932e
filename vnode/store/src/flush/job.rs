//! Turns a frozen memtable into files.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{fmt, panic, thread};

use arrow_schema::DataType;
use model::invariant::Invariant as _;
use model::{ColumnId, Result, TableSchema, TableUid, Version};
use query::source::TimeRange;

use super::bucket_writer::{BucketWriter, SchemaSource, WriteOptions, Written};
use crate::conversion::convert;
use crate::deletions::Deletions;
use crate::file::{FileSpec, io_error};
use crate::format::scaling::{FILE_ROWS_MIN, SAMPLE_VALUES, Sample, Scalings, choose_all};
use crate::manifest::FileMeta;
use crate::memtable::{Memtable, OwnerSummary};
use crate::rows::{Projection, Selection, bucket_range};
use crate::scan::{MemtableSource, Source, SourceRange};

/// Blocks of a memtable from which a float column is sampled.
const SAMPLE_BLOCKS: usize = 512;
/// The file of an owner with up to this many rows takes longer to sync than to encode.
const SMALL_ROWS_MAX: usize = 4_096;
/// From this many small owners on, several threads write their files, so that the syncs overlap.
const SMALL_OWNERS_MIN: usize = 64;
/// Those threads, with the job's own. They mostly wait for the disk.
const WRITERS: usize = 4;

/// Writes a frozen memtable. It does not borrow the store, so reads and writes continue meanwhile. It can be
/// retried after an error, because it uses the same file names.
#[derive(Clone)]
pub struct FlushJob {
    pub(crate) options: WriteOptions,
    pub(crate) duration_ticks: i64,
    pub(crate) memtable: Arc<Memtable>,
    pub(crate) deletions: Arc<Deletions>,
    pub(crate) last_version: Version,
}

/// The files of a flush: durable, but invisible until `Store::install`. If they are never installed, the next
/// startup removes them.
#[derive(Clone, Debug)]
pub struct FlushOutcome {
    pub(crate) generation: u64,
    /// The new files.
    pub files: Vec<FileMeta>,
    /// Everything in the log up to this version is in files once this and all earlier flushes are installed.
    pub last_version: Version,
}

impl fmt::Debug for FlushJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (generation, last_version) = (self.memtable.generation, self.last_version);
        f.debug_struct("FlushJob")
            .field("generation", &generation)
            .field("last_version", &last_version)
            .finish_non_exhaustive()
    }
}

impl FlushJob {
    /// Everything in the log up to this version is in files once this and all earlier flushes are installed.
    #[must_use]
    pub fn last_version(&self) -> Version {
        self.last_version
    }

    /// Writes and syncs the files. Blocks.
    ///
    /// # Errors
    /// I/O errors, which name the file. The store is unchanged.
    pub fn run(&self, schemas: &dyn SchemaSource) -> Result<FlushOutcome> {
        let owners = self.memtable.owners();
        let is_small = |owner: &TableUid| {
            self.memtable.summary(*owner).is_some_and(|summary| summary.rows <= SMALL_ROWS_MAX)
        };
        let (small, large): (Vec<TableUid>, Vec<TableUid>) = owners.iter().copied().partition(is_small);
        let (mut files, rest) = if small.len() >= SMALL_OWNERS_MIN {
            (self.write_concurrently(&small, schemas)?, large)
        } else {
            (Vec::new(), owners)
        };
        for owner in rest {
            files.extend(self.write_owner(owner, schemas)?);
        }
        if !files.is_empty() {
            let dir = &self.options.dir;
            self.options.disk.sync_dir(dir).map_err(|e| io_error("sync data directory", dir, e))?;
        }
        Ok(FlushOutcome { generation: self.memtable.generation, files, last_version: self.last_version })
    }

    /// Returns once every thread has ended, also after an error.
    fn write_concurrently(&self, owners: &[TableUid], schemas: &dyn SchemaSource) -> Result<Vec<FileMeta>> {
        let next = AtomicUsize::new(0);
        let write = || -> Result<Vec<FileMeta>> {
            let mut files = Vec::new();
            while let Some(owner) = owners.get(next.fetch_add(1, Ordering::Relaxed)) {
                let written = self.write_owner(*owner, schemas);
                files.extend(written.inspect_err(|_| next.store(owners.len(), Ordering::Relaxed))?);
            }
            Ok(files)
        };
        thread::scope(|scope| -> Result<Vec<FileMeta>> {
            let mut helpers = Vec::new();
            for _ in 1..WRITERS {
                // If a thread cannot be started, the others do its work.
                helpers
                    .extend(thread::Builder::new().name("flush".to_owned()).spawn_scoped(scope, write).ok());
            }
            let mut files = write()?;
            for helper in helpers {
                files.extend(helper.join().unwrap_or_else(|payload| panic::resume_unwind(payload))?);
            }
            Ok(files)
        })
    }

    /// Writes and syncs the files of one owner, unless it was dropped.
    fn write_owner(&self, owner: TableUid, schemas: &dyn SchemaSource) -> Result<Vec<FileMeta>> {
        let gone = self.deletions.dropped_owners.contains_key(&owner);
        let Some(schema) = schemas.schema(owner).filter(|_| !gone) else { return Ok(Vec::new()) };
        let summary = self.memtable.summary(owner).invariant("a listed owner has rows")?;
        let scalings = match summary.rows {
            rows if rows < FILE_ROWS_MIN.get() => Scalings::new(),
            _ => choose_all(&schema, |column, data_type| self.sample(owner, column, data_type))?,
        };
        let owner = OwnerFlush { job: self, schemas, owner, schema, summary, scalings };
        let mut files = Vec::new();
        for bucket in &owner.summary.buckets {
            files.extend(owner.write_bucket(*bucket)?);
        }
        Ok(files)
    }

    /// Values of a column from all over an owner's rows.
    fn sample(&self, owner: TableUid, column: ColumnId, data_type: &DataType) -> Result<Sample> {
        let blocks = self.memtable.spaced_blocks(owner, SAMPLE_BLOCKS);
        let arrays: Vec<_> = blocks.iter().filter_map(|block| block.column(column)).collect();
        let rows: usize = arrays.iter().map(|array| array.len()).sum();
        let mut sample = Sample::default();
        for array in arrays {
            sample.add(&convert(array, data_type)?, SAMPLE_VALUES * array.len() / rows.max(1));
        }
        Ok(sample)
    }
}

/// Flushes the rows of one owner.
struct OwnerFlush<'a> {
    job: &'a FlushJob,
    schemas: &'a dyn SchemaSource,
    owner: TableUid,
    schema: Arc<TableSchema>,
    summary: OwnerSummary,
    scalings: Scalings,
}

impl OwnerFlush<'_> {
    /// The file of one bucket; `None` if no row is left for it.
    fn write_bucket(&self, bucket: i64) -> Result<Option<FileMeta>> {
        let job = self.job;
        let time = bucket_range(bucket, job.duration_ticks);
        let generation = job.memtable.generation;
        let rows = BucketWriter {
            options: &job.options,
            schemas: self.schemas,
            owner: self.owner,
            schema: Arc::clone(&self.schema),
            presence: self.summary.partial,
        };
        let projection = rows.projection();
        let source = self.source(time, Arc::clone(&projection));
        let spec = FileSpec {
            name: file_name(self.owner, bucket, generation),
            owner: self.owner,
            bucket,
            generation,
            first_version: self.summary.first_version,
            last_version: job.last_version,
            level: job.options.compression_level,
        };
        match rows.write(vec![source], &projection, spec, &self.scalings, |_| true)? {
            Written::File(meta) => Ok(Some(*meta)),
            Written::Nothing | Written::Stopped => Ok(None),
        }
    }

    fn source(&self, time: TimeRange, projection: Arc<Projection>) -> Source {
        let deletions = Arc::new(self.job.deletions.of(self.owner, time));
        let range =
            SourceRange { owner: self.owner, time, selection: Selection::All(None), projection, deletions };
        Source::Mem(Box::new(MemtableSource::new(Arc::clone(&self.job.memtable), u64::MAX, range)))
    }
}

/// All files of an owner match `<owner>_*.parquet`, which lets external tools read a super table.
fn file_name(owner: TableUid, bucket: i64, generation: u64) -> String {
    format!("{owner}_{bucket}_{generation}.parquet")
}
