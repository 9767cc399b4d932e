//! How much rows hold. A batch that is bounded by rows alone is as large as its widest column allows: rows of 64 KB make
//! half a gigabyte of 8,192. Whoever makes batches or messages bounds both.

use std::ops::Range;

use arrow_array::cast::AsArray;
use arrow_array::types::Int32Type;
use arrow_array::{Array, ArrayRef, RecordBatch};
use arrow_schema::DataType;
use model::limits::{ROW_BYTES_MAX, check_row_bytes};
use model::{ColumnId, Result, TableSchema};

/// Bytes that `rows` of `array` hold: values and, of text, offsets. A dictionary's values count as often as they stand
/// there, since a frame spells them out. Bitmaps of NULLs do not count.
#[must_use]
pub fn rows_bytes(array: &dyn Array, rows: Range<usize>) -> usize {
    match array.data_type() {
        DataType::Boolean => rows.len().div_ceil(8),
        DataType::Utf8 => text_bytes(array.as_string::<i32>().value_offsets(), rows),
        DataType::Binary => text_bytes(array.as_binary::<i32>().value_offsets(), rows),
        DataType::Dictionary(..) => dictionary_bytes(array, rows),
        other => match other.primitive_width() {
            Some(width) => width.saturating_mul(rows.len()),
            None => {
                array.slice(rows.start, rows.len()).to_data().get_slice_memory_size().unwrap_or(usize::MAX)
            }
        },
    }
}

fn text_bytes(offsets: &[i32], rows: Range<usize>) -> usize {
    let at = |row: usize| offsets.get(row).copied().unwrap_or_default();
    let data = usize::try_from(at(rows.end) - at(rows.start)).unwrap_or_default();
    data + size_of::<i32>() * rows.len()
}

fn dictionary_bytes(array: &dyn Array, rows: Range<usize>) -> usize {
    let Some(dictionary) = array.as_dictionary_opt::<Int32Type>() else {
        return array.get_array_memory_size();
    };
    let values = dictionary.values();
    let keys = dictionary.keys().values().get(rows).unwrap_or_default();
    // Equal keys lie together: rows of one table.
    let runs = keys.chunk_by(|a, b| a == b).filter_map(|run| {
        let at = usize::try_from(*run.first()?).ok().filter(|at| *at < values.len())?;
        Some(rows_bytes(values, at..at + 1).saturating_mul(run.len()))
    });
    runs.fold(0, usize::saturating_add)
}

/// Bytes that a batch holds, a dictionary's values once.
#[must_use]
pub fn batch_bytes(batch: &RecordBatch) -> usize {
    let columns = batch.columns().iter().map(|column| match column.data_type() {
        DataType::Dictionary(..) => column.get_array_memory_size(),
        _ => rows_bytes(column, 0..column.len()),
    });
    columns.fold(0, usize::saturating_add)
}

/// The rows `0..rows` of `columns` in parts that follow each other, each of at most `rows_max` rows and `bytes_max`
/// bytes; a row that is larger is a part of its own.
#[must_use]
pub fn parts(columns: &[ArrayRef], rows: usize, rows_max: usize, bytes_max: usize) -> Vec<Range<usize>> {
    let bytes = |part: Range<usize>| -> usize {
        columns.iter().map(|column| rows_bytes(column, part.clone())).fold(0, usize::saturating_add)
    };
    let mut parts = Vec::new();
    let mut start = 0;
    while start < rows {
        let mut end = rows.min(start.saturating_add(rows_max.max(1)));
        // Halving finds a part that is at least half as large as could be, and looks at a row a few times at most.
        while end - start > 1 && bytes(start..end) > bytes_max {
            end = start + (end - start) / 2;
        }
        parts.push(start..end);
        start = end;
    }
    parts
}

/// Checks each row of a write to a table of `schema` against [`ROW_BYTES_MAX`].
///
/// # Errors
/// `RowTooLong`, with the bytes of the longest row.
pub fn check_rows(schema: &TableSchema, columns: &[(ColumnId, ArrayRef)]) -> Result<()> {
    // The widest type of fixed length.
    const FIXED_BYTES_MAX: usize = 16;
    let bytes_max = |(id, array): &(ColumnId, ArrayRef)| match offsets(array) {
        Some(_) => match schema.column_by_id(*id) {
            Some((_, column)) if !column.data_type.is_blob() => {
                rows_bytes(array, 0..array.len()).min(column.data_type.row_bytes() as usize)
            }
            _ => 0,
        },
        None => FIXED_BYTES_MAX,
    };
    if columns.iter().map(bytes_max).sum::<usize>() <= ROW_BYTES_MAX {
        return Ok(());
    }
    let mut sums = vec![0_usize; columns.first().map_or(0, |(_, array)| array.len())];
    for (id, array) in columns {
        let Some((_, column)) = schema.column_by_id(*id).filter(|(_, column)| !column.data_type.is_blob())
        else {
            continue;
        };
        let (offsets, width) = (offsets(array), usize::from(column.data_type.length()));
        for (row, sum) in
            sums.iter_mut().enumerate().take(array.len()).filter(|(row, _)| array.is_valid(*row))
        {
            *sum += offsets.map_or(width, |offsets| text_bytes(offsets, row..row + 1) - size_of::<i32>());
        }
    }
    check_row_bytes(sums.into_iter().max().unwrap_or(0))
}

/// The offsets of text or binary values.
fn offsets(array: &dyn Array) -> Option<&[i32]> {
    match array.data_type() {
        DataType::Utf8 => Some(array.as_string::<i32>().value_offsets()),
        DataType::Binary => Some(array.as_binary::<i32>().value_offsets()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow_array::{BinaryArray, BooleanArray, DictionaryArray, Int64Array, StringArray};

    use super::*;

    #[test]
    fn counts_what_rows_hold() {
        let text = StringArray::from(vec![Some("abcd"), None, Some("ef")]);
        assert_eq!(rows_bytes(&text, 0..3), 6 + 12);
        assert_eq!(rows_bytes(&text.slice(1, 2), 1..2), 2 + 4, "of the slice, not of what it is a slice of");
        assert_eq!(rows_bytes(&Int64Array::from(vec![1, 2, 3]), 1..3), 16);
        assert_eq!(rows_bytes(&BooleanArray::from(vec![true; 9]), 0..9), 2);
        let names = DictionaryArray::<Int32Type>::from_iter(["abc", "abc", "d"]);
        assert_eq!(rows_bytes(&names, 0..3), 2 * (3 + 4) + (1 + 4));
    }

    #[test]
    fn a_row_counts_its_values_but_no_null_or_blob() {
        use model::DataType::{BigInt, Blob, Timestamp, Varchar};
        let texts = (0..17).map(|n| (format!("t{n}"), Varchar(65_000)));
        let others = [("ts", Timestamp), ("n", BigInt), ("b", Blob)].map(|(name, of)| (name.to_owned(), of));
        let schema = TableSchema::new(others.into_iter().chain(texts).collect(), Vec::new());
        let check = |last: usize| {
            let mut arrays: Vec<ArrayRef> = vec![
                Arc::new(Int64Array::from(vec![1, 2])),
                Arc::new(Int64Array::from(vec![Some(1), None])),
                Arc::new(BinaryArray::from_iter_values([[0; 9], [0; 9]])),
            ];
            let text =
                |length| Arc::new(StringArray::from(vec!["x".to_owned(), "x".repeat(length)])) as ArrayRef;
            arrays.extend([65_000; 16].into_iter().chain([last]).map(text));
            check_rows(&schema, &Vec::from_iter(schema.columns.iter().map(|column| column.id).zip(arrays)))
        };
        let room = ROW_BYTES_MAX - 8 - 16 * 65_000;
        check(room).unwrap();
        assert!(check(room + 1).unwrap_err().message().ends_with("bytes=1048577 bytes_max=1048576"));
    }

    #[test]
    fn parts_are_bounded_by_rows_and_by_bytes() {
        let wide = "x".repeat(1_000);
        let texts: Vec<&str> = (0..100).map(|row| if row < 50 { wide.as_str() } else { "" }).collect();
        let columns: Vec<ArrayRef> = vec![Arc::new(StringArray::from(texts))];
        let parts = parts(&columns, 100, 40, 5_000);
        let covered: Vec<usize> = parts.iter().cloned().flatten().collect();
        assert_eq!(covered, (0..100).collect::<Vec<_>>(), "every row once, in order");
        assert!(parts.iter().all(|part| part.len() <= 40), "{parts:?}");
        assert!(parts.iter().all(|part| rows_bytes(&columns[0], part.clone()) <= 5_000), "{parts:?}");
        assert!(parts.len() < 30, "{parts:?}");
        assert_eq!(super::parts(&columns, 2, 40, 10), [0..1, 1..2], "a row is not cut");
        assert!(super::parts(&columns, 0, 40, 10).is_empty());
    }
}
