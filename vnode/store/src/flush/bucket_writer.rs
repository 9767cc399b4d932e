//! Merges the rows of one owner and time bucket into one file. Used by both flush and compaction.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use arrow_array::types::Int32Type;
use arrow_array::{ArrayRef, BinaryArray, DictionaryArray, Int32Array, StringArray, new_null_array};
use arrow_buffer::ScalarBuffer;
use arrow_schema::{DataType, SchemaRef};
use model::invariant::Invariant as _;
use model::{ColumnId, Error, Precision, Result, TableSchema, TableUid};
use proto::size::rows_bytes;
use wal::disk::Disk;

use crate::file::{FileSpec, FileWriter};
use crate::format::scaling::{FILE_ROWS_MIN, Scalings};
use crate::format::schema::file_schema;
use crate::manifest::FileMeta;
use crate::rows::{BatchBuilder, BatchLimit, MergedBatch, Projection, Run, ticks_of};
use crate::scan::{Merge, Source};

/// Rows merged and encoded at a time.
pub(crate) const BATCH_ROWS: usize = 64 * 1024;
/// Bytes per batch: 1 KiB per row. Without this limit, a batch of the widest rows would take 4 GiB.
const BATCH_BYTES: usize = 64 << 20;
/// The same for a table with a BLOB, where a few rows fill a batch.
const BLOB_BATCH_BYTES: usize = 8 << 20;

/// Where and how a job writes its data files.
#[derive(Clone, Debug)]
pub(crate) struct WriteOptions {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: PathBuf,
    pub(crate) precision: Precision,
    pub(crate) compression_level: i32,
}

/// How writing ended.
#[derive(Debug)]
pub(crate) enum Written {
    /// The file is synced, but its directory is not.
    File(Box<FileMeta>),
    /// No row was left.
    Nothing,
    /// The write was cancelled.
    Stopped,
}

/// Statistics of one merged batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchStats {
    pub(crate) rows: usize,
    /// Approximate memory in use: decoded inputs, the merged batch and the open row group.
    pub(crate) held_bytes: usize,
}

/// Writes a data file for one owner.
pub(crate) struct BucketWriter<'a> {
    pub(crate) options: &'a WriteOptions,
    pub(crate) schemas: &'a dyn SchemaSource,
    pub(crate) owner: TableUid,
    pub(crate) schema: Arc<TableSchema>,
    /// Whether the file needs a `_set` column, because partial rows may have to be merged with older ones.
    pub(crate) presence: bool,
}

impl BucketWriter<'_> {
    /// The projection that the sources must use: all columns.
    pub(crate) fn projection(&self) -> Arc<Projection> {
        Arc::new(Projection::all(&self.schema, self.options.precision))
    }

    /// The bytes that are merged and encoded at a time.
    pub(crate) fn batch_bytes(&self) -> usize {
        let has_blob = self.schema.columns.iter().any(|column| column.data_type.is_blob());
        if has_blob { BLOB_BATCH_BYTES } else { BATCH_BYTES }
    }

    /// Merges the sources into a file. `should_continue` is called for each batch; returning false cancels the
    /// write and deletes the partial file.
    pub(crate) fn write(
        &self,
        sources: Vec<Source>,
        projection: &Arc<Projection>,
        spec: FileSpec,
        scalings: &Scalings,
        mut should_continue: impl FnMut(BatchStats) -> bool,
    ) -> Result<Written> {
        let mut merge = Merge::new(sources, projection);
        let schema = file_schema(&self.schema, self.options.precision, self.presence);
        let mut spec = Some(spec);
        let mut writer: Option<FileWriter> = None;
        let mut output = BatchBuilder::default();
        let mut more = true;
        while more {
            more = merge.fill(&mut output, BatchLimit { rows: BATCH_ROWS, bytes: self.batch_bytes() })?;
            let presence = if self.presence { output.presence()? } else { None };
            let merged = output.finish(projection)?;
            let merged_bytes =
                merged.columns.iter().map(|column| rows_bytes(column, 0..merged.rows)).sum::<usize>();
            let held_bytes =
                merge.held_bytes() + merged_bytes + writer.as_ref().map_or(0, FileWriter::held_bytes);
            if !should_continue(BatchStats { rows: merged.rows, held_bytes }) {
                return Ok(Written::Stopped);
            }
            let Some(batch) = self.batch(merged, presence, &schema)? else { continue };
            if let Some(spec) = spec.take() {
                let (disk, dir) = (Arc::clone(&self.options.disk), &self.options.dir);
                let is_small = !more && batch.ticks.len() < FILE_ROWS_MIN.get();
                let scalings = if is_small { &Scalings::new() } else { scalings };
                writer = Some(FileWriter::create(disk, dir, spec, &schema, scalings)?);
            }
            if let Some(file) = &mut writer {
                file.write(&batch.columns, &batch.ticks, &batch.runs, batch.partial)?;
            }
        }
        Ok(match writer {
            Some(file) => Written::File(Box::new(file.finish()?)),
            None => Written::Nothing,
        })
    }

    /// Prepends `tbname`, appends `_set`, and removes the rows of dropped tables.
    fn batch(
        &self,
        merged: MergedBatch,
        presence: Option<BinaryArray>,
        schema: &SchemaRef,
    ) -> Result<Option<FileBatch>> {
        let partial = presence.is_some();
        let mut columns = merged.columns;
        if self.presence {
            columns.push(match presence {
                Some(presence) => Arc::new(presence),
                None => new_null_array(&DataType::Binary, merged.rows),
            });
        }
        let names: BTreeMap<TableUid, Arc<str>> = merged
            .runs
            .iter()
            .filter_map(|run| Some((run.table, self.schemas.table_name(self.owner, run.table)?)))
            .collect();
        let merged = MergedBatch { columns, runs: merged.runs, rows: merged.rows }
            .retain(|table| names.contains_key(&table))?;
        if merged.rows == 0 {
            return Ok(None);
        }
        let at = self.schema.columns.iter().position(|c| c.id == ColumnId::TIMESTAMP);
        let ticks = at.and_then(|at| merged.columns.get(at)).and_then(|array| ticks_of(array));
        let ticks =
            ticks.ok_or_else(|| Error::internal(format!("table {} has no timestamp column", self.owner)))?;
        let mut columns = Vec::with_capacity(schema.fields().len());
        columns.push(tbname(&merged.runs, &names)?);
        columns.extend(merged.columns);
        Ok(Some(FileBatch { columns, ticks, runs: merged.runs, partial }))
    }
}

/// A batch in the file's schema.
struct FileBatch {
    columns: Vec<ArrayRef>,
    ticks: ScalarBuffer<i64>,
    runs: Vec<Run>,
    partial: bool,
}

fn tbname(runs: &[Run], names: &BTreeMap<TableUid, Arc<str>>) -> Result<ArrayRef> {
    let mut keys: Vec<i32> = Vec::with_capacity(runs.last().map_or(0, |run| run.end));
    for (number, run) in (0i32..).zip(runs) {
        keys.resize(run.end, number);
    }
    let values: Option<Vec<&str>> =
        runs.iter().map(|run| names.get(&run.table).map(|name| &**name)).collect();
    let values = StringArray::from_iter_values(values.invariant("each table of a batch has a name")?);
    let array = DictionaryArray::<Int32Type>::try_new(Int32Array::from(keys), Arc::new(values))
        .map_err(|e| Error::internal("cannot build the tbname column of a data file").caused_by(e))?;
    Ok(Arc::new(array))
}

/// Provides current schemas and table names to flush and compaction.
pub trait SchemaSource: Sync {
    /// The schema of a super table or normal table; `None` if it was dropped.
    fn schema(&self, owner: TableUid) -> Option<Arc<TableSchema>>;
    /// The name of a child of `owner`, or of the normal table `owner`; `None` if it was dropped.
    fn table_name(&self, owner: TableUid, table: TableUid) -> Option<Arc<str>>;
}
