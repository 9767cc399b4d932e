//! Writes batches as messages, one for each row.

use arrow::array::RecordBatch;
use bytes::BytesMut;

use super::cells::Cells;
use super::columns::Column;
use super::format::{Format, Style};
use crate::errors::{PgError, PgResult};

/// Columns are prepared for this many rows at a time, so that little is prepared in vain when the buffer fills.
const SLICE_ROWS: usize = 1_024;
const NULL_LENGTH: [u8; 4] = (-1_i32).to_be_bytes();

/// Writes the rows of a result.
pub(crate) trait Encoder: Send {
    /// Appends whole messages for the first rows of `batch` until `out` has `bytes_max`, and returns the number of
    /// rows. That is at least one, unless the batch is empty.
    fn write(&mut self, batch: &RecordBatch, out: &mut BytesMut, bytes_max: usize) -> PgResult<usize>;

    /// Appends the messages that follow the last row.
    fn finish(&mut self, _out: &mut BytesMut) {}
}

/// An encoder of DataRow messages. `formats` has an entry for each column.
pub(crate) fn row_encoder(
    columns: &[Column],
    formats: &[Format],
    style: &Style,
) -> PgResult<Box<dyn Encoder>> {
    if formats.len() != columns.len() {
        let message = format!("{} result formats are given for {} columns", formats.len(), columns.len());
        return Err(PgError::new("08P01", message).hint("give no format, one, or one for each column"));
    }
    let columns = columns.iter().cloned().zip(formats.iter().copied()).collect();
    Ok(Box::new(DataRows { columns, style: style.clone() }))
}

struct DataRows {
    columns: Vec<(Column, Format)>,
    style: Style,
}

impl Encoder for DataRows {
    fn write(&mut self, batch: &RecordBatch, out: &mut BytesMut, bytes_max: usize) -> PgResult<usize> {
        write_rows(b'D', &self.columns, &self.style, batch, out, bytes_max, &mut write_fields)
    }
}

/// Appends the body of the message for one row.
type WriteBody<'a> = dyn FnMut(&mut [Cells], usize, &mut BytesMut) + 'a;

/// Implements [`Encoder::write`] for messages of the type `tag`.
pub(crate) fn write_rows(
    tag: u8,
    columns: &[(Column, Format)],
    style: &Style,
    batch: &RecordBatch,
    out: &mut BytesMut,
    bytes_max: usize,
    write_body: &mut WriteBody<'_>,
) -> PgResult<usize> {
    if columns.len() != batch.num_columns() || i16::try_from(columns.len()).is_err() {
        let message = format!("cannot send {} columns as {}", batch.num_columns(), columns.len());
        return Err(PgError::new("54011", message).hint("select fewer columns"));
    }
    for first in (0..batch.num_rows()).step_by(SLICE_ROWS) {
        let rows = SLICE_ROWS.min(batch.num_rows() - first);
        let cells = columns
            .iter()
            .zip(batch.columns())
            .map(|((column, format), array)| Cells::new(&array.slice(first, rows), column, *format, style));
        let mut cells = cells.collect::<PgResult<Vec<_>>>()?;
        for row in 0..rows {
            let start = out.len();
            out.extend_from_slice(&[tag, 0, 0, 0, 0]);
            write_body(&mut cells, row, out);
            let Ok(length) = i32::try_from(out.len() - start - 1) else {
                out.truncate(start);
                return Err(PgError::new("54000", "a row is longer than 2 GiB").hint("select fewer columns"));
            };
            set_length(out, start + 1, length);
            if out.len() >= bytes_max {
                return Ok(first + row + 1);
            }
        }
    }
    Ok(batch.num_rows())
}

/// Appends the number of values, and each value after its length. [`write_rows`] checks that these numbers fit.
pub(crate) fn write_fields(cells: &mut [Cells], row: usize, out: &mut BytesMut) {
    out.extend_from_slice(&i16::try_from(cells.len()).unwrap_or(i16::MAX).to_be_bytes());
    for column in cells {
        let start = out.len();
        out.extend_from_slice(&NULL_LENGTH);
        if !column.is_null(row) {
            column.write(row, out);
            let length = i32::try_from(out.len() - start - NULL_LENGTH.len()).unwrap_or(i32::MAX);
            set_length(out, start, length);
        }
    }
}

#[inline]
fn set_length(out: &mut [u8], at: usize, length: i32) {
    if let Some(place) = out.get_mut(at..).and_then(<[u8]>::first_chunk_mut) {
        *place = length.to_be_bytes();
    }
}
