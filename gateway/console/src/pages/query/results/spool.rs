//! The rows of one result, as chunks of Arrow IPC. Reading and writing block.
//!
//! The first chunk stays in memory, so short results need no disk. The others go to an unnamed temporary file.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use arrow::compute::concat_batches;
use arrow::datatypes::{Field, Schema, SchemaRef};
use arrow::error::ArrowError;
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::StreamWriter;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use client::Column;
use gateway_http::plain_arrays;
use model::{Code, Error, Result};
use query::plan::OutputColumn;

/// A chunk ends once it has this many bytes or rows.
pub(super) const CHUNK_BYTES: usize = 256 << 10;
const CHUNK_ROWS: usize = 8_192;
/// Bounds the time of a chart.
const ROWS_MAX: usize = 10_000_000;

/// Why a spool lacks the last rows of its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::pages::query) enum Cut {
    /// The limit for one result.
    Bytes(u64),
    Rows(usize),
    /// Results that are in use fill the limit of the session or the node.
    NoRoom,
    /// The temporary file could not be written.
    Disk(String),
}

#[derive(Default)]
pub(in crate::pages::query) struct Spool {
    columns: Vec<Column>,
    chunks: Vec<Chunk>,
    first_chunk: Vec<u8>,
    file: Option<File>,
    file_bytes: u64,
    cut: Option<Cut>,
}

struct Chunk {
    rows: Range<usize>,
    /// Where it starts in the file. `None` for the first chunk.
    offset: Option<u64>,
    bytes: usize,
}

impl Spool {
    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    pub fn rows(&self) -> usize {
        self.chunks.last().map_or(0, |chunk| chunk.rows.end)
    }

    pub const fn cut(&self) -> Option<&Cut> {
        self.cut.as_ref()
    }

    /// The rows in `range`, a chunk at a time. The arrays have the plain types of the columns.
    pub fn read(&self, range: Range<usize>) -> impl Iterator<Item = Result<RecordBatch>> {
        let Range { start, end } = range;
        let chunks = self.chunks.iter().skip(self.chunks.partition_point(|chunk| chunk.rows.end <= start));
        chunks.take_while(move |chunk| chunk.rows.start < end).map(move |chunk| {
            let first = start.max(chunk.rows.start);
            let count = end.min(chunk.rows.end).saturating_sub(first);
            Ok(self.load(chunk)?.slice(first - chunk.rows.start, count))
        })
    }

    fn load(&self, chunk: &Chunk) -> Result<RecordBatch> {
        let Some((file, offset)) = self.file.as_ref().zip(chunk.offset) else {
            return decode(&self.first_chunk);
        };
        let mut bytes = vec![0; chunk.bytes];
        file.read_exact_at(&mut bytes, offset).map_err(|cause| {
            Error::with(Code::Io, format!("cannot read the result's temporary file: {cause}"))
                .hint("run the query again")
        })?;
        decode(&bytes)
    }

    fn store(&mut self, rows: usize, encoded: Vec<u8>) -> io::Result<()> {
        let mut chunk = Chunk { rows: self.rows()..self.rows() + rows, offset: None, bytes: encoded.len() };
        if self.chunks.is_empty() {
            self.first_chunk = encoded;
        } else {
            let file = match &self.file {
                Some(file) => file,
                None => self.file.insert(tempfile::tempfile()?),
            };
            file.write_all_at(&encoded, self.file_bytes)?;
            chunk.offset = Some(self.file_bytes);
            self.file_bytes += encoded.len() as u64;
        }
        self.chunks.push(chunk);
        Ok(())
    }
}

/// Asked before a chunk of so many bytes is stored.
type Admit<'a> = &'a mut dyn FnMut(u64) -> Result<(), Cut>;

pub(super) struct SpoolWriter {
    spool: Spool,
    columns: Vec<OutputColumn>,
    schema: SchemaRef,
    pending: Vec<RecordBatch>,
    pending_rows: usize,
    pending_bytes: usize,
}

impl SpoolWriter {
    pub fn new(columns: &[OutputColumn]) -> Self {
        let field = |column: &OutputColumn| Field::new("", column.data_type.arrow(column.precision), true);
        Self {
            spool: Spool { columns: columns.iter().map(column).collect(), ..Spool::default() },
            columns: columns.to_vec(),
            schema: Arc::new(Schema::new(Vec::from_iter(columns.iter().map(field)))),
            pending: Vec::new(),
            pending_rows: 0,
            pending_bytes: 0,
        }
    }

    pub const fn is_cut(&self) -> bool {
        self.spool.cut.is_some()
    }

    /// Ignores rows once the spool is cut.
    pub fn append(&mut self, batch: &RecordBatch, admit: Admit<'_>) -> Result<()> {
        for part in proto::size::parts(batch.columns(), batch.num_rows(), CHUNK_ROWS, CHUNK_BYTES) {
            if self.is_cut() {
                break;
            }
            let arrays = plain_arrays(&self.columns, &batch.slice(part.start, part.len()))?;
            let options = RecordBatchOptions::new().with_row_count(Some(part.len()));
            let plain = RecordBatch::try_new_with_options(Arc::clone(&self.schema), arrays, &options)
                .map_err(Error::internal)?;
            self.pending_rows += part.len();
            self.pending_bytes += proto::size::batch_bytes(&plain);
            self.pending.push(plain);
            if self.pending_rows >= CHUNK_ROWS || self.pending_bytes >= CHUNK_BYTES {
                self.flush(admit)?;
            }
        }
        Ok(())
    }

    /// Stores the pending rows as a chunk, or cuts the spool before them.
    pub fn flush(&mut self, admit: Admit<'_>) -> Result<()> {
        let (batches, rows) = (std::mem::take(&mut self.pending), std::mem::take(&mut self.pending_rows));
        self.pending_bytes = 0;
        if rows == 0 {
            return Ok(());
        }
        let encoded = encode(&self.schema, &batches).map_err(Error::internal)?;
        let admitted = if self.spool.rows() + rows > ROWS_MAX {
            Err(Cut::Rows(ROWS_MAX))
        } else {
            admit(encoded.len() as u64)
        };
        let stored = admitted
            .and_then(|()| self.spool.store(rows, encoded).map_err(|cause| Cut::Disk(cause.to_string())));
        self.spool.cut = stored.err();
        Ok(())
    }

    pub fn finish(self) -> Spool {
        self.spool
    }
}

/// A column of a result, as the functions that format values take it.
pub(in crate::pages::query) fn column(output: &OutputColumn) -> Column {
    Column { name: output.name.clone(), data_type: output.data_type, precision: output.precision }
}

fn encode(schema: &SchemaRef, batches: &[RecordBatch]) -> Result<Vec<u8>, ArrowError> {
    let mut writer = StreamWriter::try_new(Vec::new(), schema)?;
    writer.write(&concat_batches(schema, batches)?)?;
    writer.into_inner()
}

fn decode(bytes: &[u8]) -> Result<RecordBatch> {
    let batch = StreamReader::try_new(bytes, None).map_err(Error::internal)?.next();
    batch.ok_or_else(|| Error::internal("a chunk of a result has no batch"))?.map_err(Error::internal)
}

#[cfg(test)]
mod tests {
    use arrow::array::{ArrayRef, AsArray as _, Int64Array};
    use arrow::datatypes::Int64Type;
    use model::{DataType, Precision};

    use super::*;

    /// Numbers from 0 in batches of 3,000, of which three make a chunk.
    fn numbers(batches: i64, admit: Admit<'_>) -> Spool {
        let column = OutputColumn {
            name: "n".to_owned(),
            data_type: DataType::BigInt,
            precision: Precision::Ms,
            logical_type: None,
        };
        let mut writer = SpoolWriter::new(&[column]);
        for first in (0..batches).map(|batch| batch * 3_000) {
            let array: ArrayRef = Arc::new(Int64Array::from_iter_values(first..first + 3_000));
            writer.append(&RecordBatch::try_from_iter([("n", array)]).unwrap(), admit).unwrap();
        }
        writer.flush(admit).unwrap();
        writer.finish()
    }

    fn values(spool: &Spool, range: Range<usize>) -> Vec<i64> {
        let batches = spool.read(range).map(Result::unwrap);
        batches.flat_map(|batch| batch.column(0).as_primitive::<Int64Type>().values().to_vec()).collect()
    }

    #[test]
    fn a_range_reads_across_memory_and_file() {
        let spool = numbers(7, &mut |_| Ok(()));
        assert_eq!((spool.rows(), spool.cut(), spool.chunks.len()), (21_000, None, 3));
        assert_eq!(values(&spool, 8_999..18_001), Vec::from_iter(8_999..18_001));
        assert_eq!(values(&spool, 20_999..usize::MAX), [20_999]);
        assert_eq!(values(&spool, 21_000..21_100), [0; 0]);
    }

    #[test]
    fn nothing_is_stored_after_a_refused_chunk() {
        let mut answers = [Ok(()), Err(Cut::NoRoom)].into_iter();
        let spool = numbers(10, &mut |_| answers.next().unwrap_or(Ok(())));
        assert_eq!((spool.rows(), spool.cut()), (9_000, Some(&Cut::NoRoom)));
        assert!(spool.file.is_none());
    }
}
