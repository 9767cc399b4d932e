//! Parquet rows as typed columns and cells of text. Values are formatted so that they parse back exactly.

use std::cell::Cell;
use std::fmt::Display;
use std::fs::File;
use std::panic::{self, AssertUnwindSafe};
use std::sync::{Arc, Once};

use arrow::array::{Array, ArrayRef, AsArray as _, RecordBatch, RecordBatchOptions, StringArray};
use arrow::datatypes::{DataType as Arrow, Int64Type, Schema, TimestampNanosecondType};
use arrow::error::ArrowError;
use arrow::util::display::{ArrayFormatter, FormatOptions};
use model::{BLOB_BYTES_MAX, Code, DataType, Error, Precision, Result, Zone, format_timestamp};
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder,
};
use parquet::basic::Type as Physical;
use parquet::schema::types::Type;

use super::block::Block;
use super::int96;
use super::record::{CELLS_MAX, Kind, LINE_BYTES_MAX, line_too_long, too_many_cells};
use super::source::Source;
use super::span::Span;
use super::text_views;
use super::typed::Typed;
use super::words::Words;
use crate::export_schema::{ExportSchema, PARQUET_KEY};
use crate::message::excerpt;

/// For columns whose values have no fixed size. Small, because a dictionary can expand a short file to rows of any size.
const BATCH_ROWS: usize = 128;
/// The limits for an exported table with a BLOB, which takes two characters for each byte.
const BLOB_BATCH_ROWS: usize = 8;
const BLOB_LINE_BYTES_MAX: usize = LINE_BYTES_MAX + 2 * BLOB_BYTES_MAX as usize;
/// The years 1000 to 9999.
const CALENDAR_SECONDS: std::ops::Range<i64> = -30_610_224_000..253_402_300_800;

/// A file whose footer has been read.
pub struct ParquetFile {
    /// The schema that `tidemark export` stored, if the file still has those columns.
    pub exported: Option<ExportSchema>,
    name: String,
    file: File,
    metadata: ArrowReaderMetadata,
}

/// One pass over a file. Columns of a fixed size, which include [views](text_views), are read a block
/// at a time, and the others in small batches.
pub struct ParquetReader {
    file: String,
    layout: Arc<Layout>,
    fixed: Batches,
    others: Batches,
    rows_read: u64,
}

/// What the chunks of a pass have in common.
struct Layout {
    /// For each column, whether it is one of those with a fixed size.
    is_fixed: Vec<bool>,
    line_bytes_max: usize,
    /// The precision of an exported file.
    exported: Option<Precision>,
}

/// The rows of some columns.
struct Batches {
    /// `None` if there are no such columns. The rows then never end, so the pages of the other columns decide their
    /// number. A reader would take it from the footer, which some writers get wrong.
    reader: Option<ParquetRecordBatchReader>,
    batch_rows: usize,
    /// Rows that were read and not used.
    rest: Option<RecordBatch>,
}

/// Consecutive rows that are not formatted yet.
pub struct ParquetChunk {
    first_row: u64,
    layout: Arc<Layout>,
    /// The columns of a fixed size, with all rows.
    fixed: Vec<ArrayRef>,
    /// The same rows of the other columns.
    others: Vec<RecordBatch>,
}

impl ParquetFile {
    pub fn open(source: &Source) -> Result<Self> {
        let (name, file) = (source.name(), source.to_file()?);
        // Without the embedded Arrow schema there are no dictionary or view types, and the only zone is UTC.
        let options = ArrowReaderOptions::new().with_skip_arrow_metadata(true);
        let metadata = decode(name, || ArrowReaderMetadata::load(&file, options))?;
        if metadata.parquet_schema().num_columns() > CELLS_MAX {
            return Err(too_many_cells(name, 1));
        }
        let metadata = decode(name, || int96::with_exact_times(&file, metadata))?;
        Ok(Self { exported: exported_schema(&metadata), name: name.to_owned(), file, metadata })
    }

    /// Each column's name, and its type if the database has the same one.
    pub fn columns(&self) -> Vec<(String, Option<DataType>)> {
        let schema = self.metadata.schema();
        // pandas gives this name to an index that has none.
        let name = |name: &str| if name == "__index_level_0__" { String::new() } else { name.to_owned() };
        schema.fields().iter().map(|field| (name(field.name()), data_type(field.data_type()))).collect()
    }

    /// Starts a pass. The spans and the typed values of a block take about `block_bytes`.
    pub fn reader(&self, block_bytes: usize) -> Result<ParquetReader> {
        let has_blob =
            self.exported.iter().flat_map(|schema| &schema.columns).any(|column| column.data_type.is_blob());
        let (batch_rows, line_bytes_max) =
            if has_blob { (BLOB_BATCH_ROWS, BLOB_LINE_BYTES_MAX) } else { (BATCH_ROWS, LINE_BYTES_MAX) };
        let schema = self.metadata.parquet_schema();
        // This panics if the root is not a group.
        let roots = decode(&self.name, || Ok::<_, ArrowError>(schema.root_schema().get_fields()))?;
        // A group without columns has no field, so the positions differ after it.
        let has_all_fields = roots.len() == self.metadata.schema().fields().len();
        let viewed =
            has_all_fields.then(|| catch_silently(|| text_views::with_views(&self.metadata)).ok()?);
        let viewed = viewed.flatten().unwrap_or_else(|| self.metadata.clone());
        let fields = viewed.schema().fields();
        let is_fixed = Vec::from_iter(fields.iter().enumerate().map(|(at, field)| {
            has_all_fields && roots.get(at).is_some_and(|root| has_fixed_size(field.data_type(), root))
        }));
        let batches = |of_fixed: bool, rows: usize| -> Result<Batches> {
            if !is_fixed.is_empty() && !is_fixed.contains(&of_fixed) {
                return Ok(Batches { reader: None, batch_rows: rows, rest: None });
            }
            let columns = (0..roots.len()).filter(|root| (is_fixed.get(*root) == Some(&true)) == of_fixed);
            let file = decode(&self.name, || self.file.try_clone())?;
            let metadata = if of_fixed { &viewed } else { &self.metadata };
            let builder = ParquetRecordBatchReaderBuilder::new_with_metadata(file, metadata.clone());
            let reader = decode(&self.name, || {
                builder.with_projection(ProjectionMask::roots(schema, columns)).with_batch_size(rows).build()
            })?;
            Ok(Batches { reader: Some(reader), batch_rows: rows, rest: None })
        };
        let row_bytes = (fields.len() + 1) * (size_of::<Span>() + size_of::<i64>());
        let block_rows = (block_bytes / row_bytes).max(1).next_multiple_of(batch_rows);
        let (fixed, others) = (batches(true, block_rows)?, batches(false, batch_rows)?);
        let exported = self.exported.as_ref().map(|schema| schema.precision);
        let layout = Arc::new(Layout { is_fixed, line_bytes_max, exported });
        Ok(ParquetReader { file: self.name.clone(), layout, fixed, others, rows_read: 0 })
    }
}

impl ParquetReader {
    /// An empty chunk for the next rows.
    pub fn chunk(&self) -> ParquetChunk {
        let (first_row, layout) = (self.rows_read + 1, Arc::clone(&self.layout));
        ParquetChunk { first_row, layout, fixed: Vec::new(), others: Vec::new() }
    }

    /// Adds the rows of a block, or fewer once their text has about `bytes_max`. Returns `false` at the end of the file.
    pub fn fill(&mut self, chunk: &mut ParquetChunk, bytes_max: usize) -> Result<bool> {
        let Self { file, fixed, others, rows_read, .. } = self;
        let file = file.as_str();
        let uneven = || unreadable(file, "the columns have different numbers of rows");
        let Some(block) = fixed.read(file)? else {
            let has_ended = others.reader.is_none() || others.read(file)?.is_none();
            return if has_ended { Ok(false) } else { Err(uneven()) };
        };
        let (mut batches, mut rows, mut bytes, mut has_more) = (Vec::new(), 0, 0, true);
        while rows < block.num_rows() && (rows == 0 || bytes < bytes_max) {
            let Some(batch) = others.read(file)? else {
                if fixed.reader.is_some() {
                    return Err(uneven());
                }
                has_more = false;
                break;
            };
            let batch = others.use_first(batch, block.num_rows() - rows);
            bytes += batch.get_array_memory_size();
            bytes += text_views::text_bytes(block.columns(), &(rows..rows + batch.num_rows()));
            rows += batch.num_rows();
            batches.push(batch);
        }
        (chunk.fixed, chunk.others) = (fixed.use_first(block, rows).columns().to_vec(), batches);
        *rows_read += rows as u64;
        Ok(has_more)
    }
}

impl Batches {
    fn read(&mut self, file: &str) -> Result<Option<RecordBatch>> {
        match (self.rest.take(), &mut self.reader) {
            (Some(rest), _) => Ok(Some(rest)),
            (None, Some(reader)) => decode(file, || reader.next().transpose()),
            (None, None) => {
                let options = RecordBatchOptions::new().with_row_count(Some(self.batch_rows));
                decode(file, || {
                    RecordBatch::try_new_with_options(Arc::new(Schema::empty()), Vec::new(), &options)
                })
                .map(Some)
            }
        }
    }

    /// Returns up to `rows` rows of `batch`, and keeps the others for the next read.
    fn use_first(&mut self, batch: RecordBatch, rows: usize) -> RecordBatch {
        if batch.num_rows() <= rows {
            return batch;
        }
        self.rest = Some(batch.slice(rows, batch.num_rows() - rows));
        batch.slice(0, rows)
    }
}

impl ParquetChunk {
    /// Fills an empty block. The columns for which `may_be_typed` holds stay typed if they can.
    pub fn decode(&self, file: &str, block: &mut Block, may_be_typed: &dyn Fn(usize) -> bool) -> Result<()> {
        let rows: usize = self.others.iter().map(RecordBatch::num_rows).sum();
        block.lines.extend((self.first_row..).take(rows));
        let mut fixed = self.fixed.iter();
        for (column, is_fixed) in self.layout.is_fixed.iter().enumerate().take(block.width) {
            let array = if *is_fixed { fixed.next().filter(|_| may_be_typed(column)) } else { None };
            let typed = array.and_then(|array| match array.as_string_view_opt() {
                Some(views) => Words::of(views, &mut block.text).map(Typed::Words),
                None => Typed::of(array.as_ref(), self.layout.exported.is_some()),
            });
            block.typed.push(typed);
        }
        let typed_bytes_max: usize = block.typed.iter().flatten().map(Typed::text_bytes_max).sum();
        let mut long_row =
            self.format(file, block, self.layout.line_bytes_max.saturating_sub(typed_bytes_max))?;
        // Only the text of all columns tells whether a row near the limit exceeds it.
        if long_row.is_some() && typed_bytes_max > 0 {
            block.typed.clear();
            block.text.clear();
            long_row = self.format(file, block, self.layout.line_bytes_max)?;
        }
        long_row.map_or(Ok(()), |row| Err(line_too_long(file, block.line(row))))
    }

    /// Formats the columns that are not typed. Stops at a row that gets longer than `bytes_max`, and returns it.
    fn format(&self, file: &str, block: &mut Block, bytes_max: usize) -> Result<Option<usize>> {
        if (0..block.width).any(|column| block.typed(column).is_none()) {
            block.allocate_spans();
        }
        let (mut first, mut row_bytes) = (0, Vec::new());
        for batch in &self.others {
            row_bytes.clear();
            row_bytes.resize(batch.num_rows(), 0_usize);
            let (mut fixed, mut others) = (self.fixed.iter(), batch.columns().iter());
            for (column, is_fixed) in self.layout.is_fixed.iter().enumerate().take(block.width) {
                let array = if *is_fixed { fixed.next() } else { others.next() };
                let array = array.ok_or_else(|| unreadable(file, "a column is missing"))?;
                if block.typed(column).is_some() {
                    continue;
                }
                let array = if *is_fixed { array.slice(first, batch.num_rows()) } else { Arc::clone(array) };
                let array = match self.layout.exported {
                    Some(precision) if matches!(array.data_type(), Arrow::Timestamp(..)) => {
                        decode(file, || exact_times(&array, precision))?
                    }
                    _ => array,
                };
                let spans = block.spans.iter_mut().skip(first * block.width + column).step_by(block.width);
                let cells = spans.zip(&mut row_bytes);
                if let Some(row) = decode(file, || format_column(&array, cells, &mut block.text, bytes_max))?
                {
                    return Ok(Some(first + row));
                }
            }
            first += batch.num_rows();
        }
        Ok(None)
    }
}

fn has_fixed_size(arrow: &Arrow, stored: &Type) -> bool {
    // A decimal may be stored as bytes of any length.
    *arrow == Arrow::Utf8View
        || (Typed::supports(arrow)
            && stored.is_primitive()
            && stored.get_physical_type() != Physical::BYTE_ARRAY)
}

fn exported_schema(metadata: &ArrowReaderMetadata) -> Option<ExportSchema> {
    let entries = metadata.metadata().file_metadata().key_value_metadata()?;
    let text = entries.iter().find(|entry| entry.key == PARQUET_KEY)?.value.as_deref()?;
    let schema: ExportSchema = serde_json::from_str(text).ok()?;
    // Other programs keep the metadata when they change a file.
    let described =
        schema.columns.iter().map(|column| (&column.name, column.data_type.arrow(schema.precision)));
    let actual = metadata.schema().fields().iter().map(|field| (field.name(), field.data_type().clone()));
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
    if let Some(strings) = array.as_string_opt::<i32>() {
        return copy_strings(strings, cells, text, bytes_max);
    }
    if let Some(views) = array.as_string_view_opt() {
        return text_views::copy(views, cells, text, bytes_max);
    }
    let formatter = ArrayFormatter::try_new(array, &FormatOptions::new())?;
    let nulls = array.logical_nulls();
    // The calendar has a date for every nanosecond, also for those that stand for infinity.
    let nanos = array.as_primitive_opt::<TimestampNanosecondType>();
    let is_infinite = |row: usize| nanos.is_some_and(|nanos| nanos.value(row).saturating_abs() == i64::MAX);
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
        match formatter.value(row).write(text) {
            written
                if is_infinite(row)
                    || (written.is_err()
                        && matches!(array.data_type(), Arrow::Timestamp(..) | Arrow::Date32)) =>
            {
                text.truncate(start);
                text.push_str(infinity(array, row)?);
            }
            written => written?,
        }
        *row_bytes += text.len() - start;
        if *row_bytes > bytes_max {
            return Ok(Some(row));
        }
        *span = Span::new(start, text.len(), kind);
    }
    Ok(None)
}

/// The text of a time beyond the calendar, which is how other programs store an infinite one.
fn infinity(times: &dyn Array, row: usize) -> Result<&'static str, ArrowError> {
    let ticks = arrow::compute::cast(&times.slice(row, 1), &Arrow::Int64)?;
    let is_negative = ticks.as_primitive::<Int64Type>().values().iter().any(|ticks| *ticks < 0);
    Ok(if is_negative { "-infinity" } else { "infinity" })
}

/// [`format_column`] with one copy for all cells.
fn copy_strings<'a>(
    array: &StringArray,
    cells: impl Iterator<Item = (&'a mut Span, &'a mut usize)>,
    text: &mut String,
    bytes_max: usize,
) -> Result<Option<usize>, ArrowError> {
    let (mut end, nulls) = (text.len(), array.nulls());
    for (row, ((span, row_bytes), len)) in cells.zip(array.offsets().lengths()).enumerate() {
        end += len;
        *row_bytes += len;
        if *row_bytes > bytes_max {
            return Ok(Some(row));
        }
        if nulls.is_none_or(|nulls| nulls.is_valid(row)) {
            *span = Span::new(end - len, end, Kind::String);
        }
    }
    let start = array.value_offsets().first().map_or(0, |start| start.cast_unsigned() as usize);
    let bytes = array.value_data().get(start..start + (end - text.len()));
    let all = bytes.and_then(|bytes| std::str::from_utf8(bytes).ok());
    text.push_str(all.ok_or_else(|| ArrowError::ParseError("invalid text".into()))?);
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
    Err(unreadable(file, &cause))
}

fn unreadable(file: &str, cause: &str) -> Error {
    Error::text(Code::Io, format!("cannot read the Parquet file: path={file} cause={cause}"))
        .hint("check that the file is complete, or export it again")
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
    fn a_time_beyond_the_calendar_is_infinite() {
        let times = arrow::array::TimestampMicrosecondArray::from(vec![i64::MAX, -i64::MAX]);
        let dates = arrow::array::Date32Array::from(vec![i32::MAX, -i32::MAX]);
        let nanos = arrow::array::TimestampNanosecondArray::from(vec![i64::MAX, -i64::MAX]);
        assert!(Typed::of(&nanos.slice(0, 1), false).is_none());
        let arrays: [&dyn Array; 3] = [&times, &dates, &nanos];
        for array in arrays {
            let mut spans = [Span::new(0, 0, Kind::String), Span::new(0, 0, Kind::String)];
            let (mut lengths, mut text) = ([0_usize; 2], String::new());
            format_column(array, spans.iter_mut().zip(&mut lengths), &mut text, 99).unwrap();
            assert_eq!(text, "infinity-infinity");
        }
    }

    #[test]
    fn damage_is_an_error_and_not_a_panic() {
        let values: ArrayRef = Arc::new(StringArray::from(vec![Some("a"), None, Some("b")]));
        let numbers: ArrayRef = Arc::new(arrow::array::Int32Array::from(vec![Some(1), None, Some(2)]));
        let batch = RecordBatch::try_from_iter([("v", values), ("n", numbers)]).unwrap();
        let mut writer = parquet::arrow::ArrowWriter::try_new(Vec::new(), batch.schema(), None).unwrap();
        writer.write(&batch).unwrap();
        let file = writer.into_inner().unwrap();
        let read_flipped = |at: usize| {
            let mut damaged = file.clone();
            damaged[at] ^= 1;
            let source = Source::from_pipe("f", std::io::Cursor::new(damaged))?;
            let mut reader = ParquetFile::open(&source)?.reader(1)?;
            let (mut chunk, mut block) = (reader.chunk(), Block::default());
            reader.fill(&mut chunk, 1)?;
            block.clear(2);
            chunk.decode("f", &mut block, &|_| true).and_then(|()| block.format(&[0, 1]))
        };
        let errors: Vec<_> = (0..file.len()).filter_map(|at| read_flipped(at).err()).collect();
        assert!(
            !errors.is_empty() && errors.iter().all(|error| error.message().contains("Parquet file: path=f"))
        );
    }
}
