//! Parquet rows as cells of text. Values are formatted so that they parse back exactly.

use std::cell::Cell;
use std::fmt::Display;
use std::panic::{self, AssertUnwindSafe};
use std::sync::{Arc, Once};

use arrow::array::{Array, ArrayRef, AsArray as _, RecordBatch, RecordBatchReader as _, StringArray};
use arrow::datatypes::{DataType as Arrow, Int64Type};
use arrow::error::ArrowError;
use arrow::util::display::{ArrayFormatter, FormatOptions};
use model::{BLOB_BYTES_MAX, Code, DataType, Error, Precision, Result, Zone, format_timestamp};
use parquet::arrow::arrow_reader::{
    ArrowReaderOptions, ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder,
};

use super::block::{Block, Span};
use super::record::{CELLS_MAX, Kind, LINE_BYTES_MAX, line_too_long, too_many_cells};
use super::source::Source;
use crate::export_schema::{ExportSchema, PARQUET_KEY};
use crate::message::excerpt;

/// Small, because a dictionary can expand a short file to rows of any size.
const BATCH_ROWS: usize = 128;
/// The limits for an exported table with a BLOB, which takes two characters for each byte.
const BLOB_BATCH_ROWS: usize = 8;
const BLOB_LINE_BYTES_MAX: usize = LINE_BYTES_MAX + 2 * BLOB_BYTES_MAX as usize;
/// The years 1000 to 9999.
const CALENDAR_SECONDS: std::ops::Range<i64> = -30_610_224_000..253_402_300_800;

pub struct ParquetReader {
    /// The schema that `tidemark export` stored, if the file still has those columns.
    pub exported: Option<ExportSchema>,
    file: String,
    line_bytes_max: usize,
    batches: ParquetRecordBatchReader,
    rows_read: u64,
}

/// Consecutive rows that are not formatted yet.
pub struct ParquetChunk {
    first_row: u64,
    line_bytes_max: usize,
    /// The precision of an exported file.
    exported: Option<Precision>,
    batches: Vec<RecordBatch>,
}

impl ParquetReader {
    pub fn open(source: &Source) -> Result<Self> {
        let (name, file) = (source.name(), source.to_file()?);
        // Without the embedded Arrow schema there are no dictionary or view types, and the only zone is UTC.
        let options = ArrowReaderOptions::new().with_skip_arrow_metadata(true);
        let builder = decode(name, || ParquetRecordBatchReaderBuilder::try_new_with_options(file, options))?;
        if builder.parquet_schema().num_columns() > CELLS_MAX {
            return Err(too_many_cells(name, 1));
        }
        let exported = exported_schema(&builder);
        let has_blob =
            exported.iter().flat_map(|schema| &schema.columns).any(|column| column.data_type.is_blob());
        let (batch_rows, line_bytes_max) =
            if has_blob { (BLOB_BATCH_ROWS, BLOB_LINE_BYTES_MAX) } else { (BATCH_ROWS, LINE_BYTES_MAX) };
        let batches = decode(name, || builder.with_batch_size(batch_rows).build())?;
        let file = name.to_owned();
        Ok(Self { exported, file, line_bytes_max, batches, rows_read: 0 })
    }

    /// Each column's name, and its type if the database has the same one.
    pub fn columns(&self) -> Vec<(String, Option<DataType>)> {
        let schema = self.batches.schema();
        // pandas gives this name to an index that has none.
        let name = |name: &str| if name == "__index_level_0__" { String::new() } else { name.to_owned() };
        schema.fields().iter().map(|field| (name(field.name()), data_type(field.data_type()))).collect()
    }

    /// An empty chunk for the next rows.
    pub fn chunk(&self) -> ParquetChunk {
        let exported = self.exported.as_ref().map(|schema| schema.precision);
        let (first_row, line_bytes_max) = (self.rows_read + 1, self.line_bytes_max);
        ParquetChunk { first_row, line_bytes_max, exported, batches: Vec::new() }
    }

    /// Adds rows until their block would have about `bytes_max`. Returns `false` at the end of the file.
    pub fn fill(&mut self, chunk: &mut ParquetChunk, bytes_max: usize) -> Result<bool> {
        let mut bytes = 0;
        while bytes < bytes_max {
            let Some(batch) = decode(&self.file, || self.batches.next().transpose())? else {
                return Ok(false);
            };
            bytes += batch.get_array_memory_size()
                + batch.num_rows() * (batch.num_columns() + 1) * size_of::<Span>();
            self.rows_read += batch.num_rows() as u64;
            chunk.batches.push(batch);
        }
        Ok(true)
    }
}

impl ParquetChunk {
    pub fn decode(&self, file: &str, block: &mut Block) -> Result<()> {
        for batch in &self.batches {
            let (first, mut row_bytes) = (block.rows(), vec![0; batch.num_rows()]);
            block.lines.extend((self.first_row + first as u64..).take(batch.num_rows()));
            block.spans.resize(block.rows() * block.width, Span::default());
            for (column, array) in batch.columns().iter().enumerate().take(block.width) {
                let array = match self.exported {
                    Some(precision) if matches!(array.data_type(), Arrow::Timestamp(..)) => {
                        decode(file, || exact_times(array, precision))?
                    }
                    _ => Arc::clone(array),
                };
                let spans = block.spans.iter_mut().skip(first * block.width + column).step_by(block.width);
                let cells = spans.zip(&mut row_bytes);
                if let Some(row) =
                    decode(file, || format_column(&array, cells, &mut block.text, self.line_bytes_max))?
                {
                    return Err(line_too_long(file, block.line(first + row)));
                }
            }
        }
        Ok(())
    }
}

fn exported_schema(builder: &ParquetRecordBatchReaderBuilder<std::fs::File>) -> Option<ExportSchema> {
    let entries = builder.metadata().file_metadata().key_value_metadata()?;
    let text = entries.iter().find(|entry| entry.key == PARQUET_KEY)?.value.as_deref()?;
    let schema: ExportSchema = serde_json::from_str(text).ok()?;
    // Other programs keep the metadata when they change a file.
    let described =
        schema.columns.iter().map(|column| (&column.name, column.data_type.arrow(schema.precision)));
    let actual = builder.schema().fields().iter().map(|field| (field.name(), field.data_type().clone()));
    described.eq(actual).then_some(schema)
}

/// Timestamps as text. Those that no calendar notation covers stay ticks.
fn exact_times(array: &dyn Array, precision: Precision) -> Result<ArrayRef, ArrowError> {
    let text = |ticks: i64| match CALENDAR_SECONDS.contains(&(ticks / precision.ticks_per_second())) {
        true => format_timestamp(ticks, precision, Zone::UTC),
        false => ticks.to_string(),
    };
    let ticks = arrow::compute::cast(array, &Arrow::Int64)?;
    Ok(Arc::new(
        ticks.as_primitive::<Int64Type>().iter().map(|ticks| ticks.map(text)).collect::<StringArray>(),
    ))
}

/// Sets each span of `cells` and adds to the length of its row. Stops at a row that gets too long and returns it.
fn format_column<'a>(
    array: &dyn Array,
    cells: impl Iterator<Item = (&'a mut Span, &'a mut usize)>,
    text: &mut String,
    bytes_max: usize,
) -> Result<Option<usize>, ArrowError> {
    let formatter = ArrayFormatter::try_new(array, &FormatOptions::new())?;
    let nulls = array.logical_nulls();
    let (kind, prefix) = match array.data_type() {
        Arrow::Boolean => (Kind::Bool, ""),
        Arrow::Binary | Arrow::FixedSizeBinary(_) => (Kind::String, "\\x"),
        numeric if numeric.is_numeric() => (Kind::Number, ""),
        _ => (Kind::String, ""),
    };
    for (row, (span, row_bytes)) in cells.enumerate() {
        if nulls.as_ref().is_some_and(|nulls| nulls.is_null(row)) {
            continue;
        }
        let start = text.len();
        text.push_str(prefix);
        formatter.value(row).write(text)?;
        *row_bytes += text.len() - start;
        if *row_bytes > bytes_max {
            return Ok(Some(row));
        }
        *span = Span::new(start, text.len(), kind);
    }
    Ok(None)
}

/// `None` for a column whose type is detected from its text. Lengths are filled in from the data later.
fn data_type(arrow: &Arrow) -> Option<DataType> {
    let is_typed = arrow.is_primitive()
        || matches!(arrow, Arrow::Boolean | Arrow::Utf8 | Arrow::Binary | Arrow::FixedSizeBinary(_));
    DataType::from_arrow(arrow, 0).filter(|data_type| is_typed && !data_type.is_decimal())
}

/// Runs a step of the decoder, which panics on some damaged files.
fn decode<T, E: Display>(file: &str, step: impl FnOnce() -> Result<T, E>) -> Result<T> {
    let cause = match catch_silently(step) {
        Ok(Ok(value)) => return Ok(value),
        Ok(Err(error)) => excerpt(&error.to_string()),
        Err(_) => "invalid data".to_owned(),
    };
    Err(Error::text(Code::Io, format!("cannot read the Parquet file: path={file} cause={cause}"))
        .hint("check that the file is complete, or export it again"))
}

/// Catches a panic of `step` without printing it. Panics elsewhere are printed as usual.
pub(super) fn catch_silently<T>(step: impl FnOnce() -> T) -> std::thread::Result<T> {
    thread_local!(static IS_CATCHING: Cell<bool> = const { Cell::new(false) });
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !IS_CATCHING.get() {
                print(info);
            }
        }));
    });
    IS_CATCHING.set(true);
    let result = panic::catch_unwind(AssertUnwindSafe(step));
    IS_CATCHING.set(false);
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_is_an_error_and_not_a_panic() {
        let values: ArrayRef = Arc::new(StringArray::from(vec![Some("a"), None, Some("b")]));
        let batch = RecordBatch::try_from_iter([("v", values)]).unwrap();
        let mut writer = parquet::arrow::ArrowWriter::try_new(Vec::new(), batch.schema(), None).unwrap();
        writer.write(&batch).unwrap();
        let file = writer.into_inner().unwrap();
        let read_flipped = |at: usize| {
            let mut damaged = file.clone();
            damaged[at] ^= 1;
            let mut reader = ParquetReader::open(&Source::from_pipe("f", std::io::Cursor::new(damaged))?)?;
            let (mut chunk, mut block) = (reader.chunk(), Block::default());
            reader.fill(&mut chunk, 1)?;
            block.clear(1);
            chunk.decode("f", &mut block)
        };
        let errors: Vec<_> = (0..file.len()).filter_map(|at| read_flipped(at).err()).collect();
        assert!(
            !errors.is_empty() && errors.iter().all(|error| error.message().contains("Parquet file: path=f"))
        );
    }
}
