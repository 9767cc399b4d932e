//! Builds the columns that are constant per table: tags and `tbname`.

use std::sync::Arc;

use arrow_array::cast::AsArray as _;
use arrow_array::{Array as _, ArrayRef, Int32Array, StringArray};
use arrow_buffer::{NullBufferBuilder, OffsetBuffer};
use arrow_schema::{ArrowError, DataType};
use arrow_select::take::take;
use model::{Error, Result, invariant};

use super::dictionary::{conform, dictionary, value_type};
use crate::file::repeat_keys;
use crate::rows::{FoundTables, FoundTag, NULL_KEY, key_array};

/// Keys that are written at once.
const FILL_ROWS: usize = 16;

/// The name or one tag of some tables, which are identified by their position.
#[derive(Debug)]
pub(super) enum TableValues {
    Names(ArrayRef),
    /// Distinct values, and the index into them for each table.
    Tags {
        values: ArrayRef,
        keys: Vec<i32>,
    },
}

/// The table of each row of a batch.
#[derive(Clone, Copy, Debug)]
pub(super) enum RowTables<'a> {
    /// The table and the exclusive end row of each run.
    Runs(&'a [(usize, usize)]),
    Rows(&'a Int32Array),
}

impl RowTables<'_> {
    /// Whether the position of each table is less than `count`.
    fn are_below(self, count: usize) -> bool {
        match self {
            Self::Runs(runs) => runs.iter().all(|(table, _)| *table < count),
            Self::Rows(tables) => {
                // Without an early exit, the loop is vectorized.
                let count = u32::try_from(count).unwrap_or(u32::MAX);
                tables.values().iter().fold(true, |all, table| all & (table.cast_unsigned() < count))
            }
        }
    }
}

impl TableValues {
    pub(super) fn names(tables: &FoundTables) -> Result<Self> {
        // A cast converts every entry of a dictionary, and would fail on the empty name of a hidden table.
        let names = tables.names()?;
        let visible = names.iter().copied().find(|name| !name.is_empty()).unwrap_or_default();
        let names = names.iter().map(|name| if name.is_empty() { visible } else { *name });
        Ok(Self::Names(Arc::new(StringArray::from_iter_values(names))))
    }

    pub(super) fn tags(tag: &FoundTag, data_type: &DataType) -> Result<Self> {
        // A NULL row has the key 0, so there must be an entry.
        let values = tag.dictionary(value_type(data_type))?;
        let keys = tag.keys(&values);
        Ok(Self::Tags { values, keys })
    }

    /// One value for each row, as `data_type`.
    pub(super) fn expand(&self, rows: RowTables<'_>, data_type: &DataType) -> Result<ArrayRef> {
        let count = match self {
            Self::Names(names) => names.len(),
            Self::Tags { keys, .. } => keys.len(),
        };
        invariant::ensure(rows.are_below(count), "the table of each row is loaded")?;
        let column = match (self, rows) {
            (Self::Names(names), RowTables::Rows(tables)) => dictionary(tables.clone(), names),
            (Self::Names(names), RowTables::Runs(runs)) => names_of_runs(names, runs),
            (Self::Tags { values, keys }, rows) => {
                let key = |table: usize| keys[table];
                if let (RowTables::Runs(runs), DataType::Utf8) = (rows, data_type)
                    && let Some(text) =
                        text_of_runs(values, runs.iter().map(|(table, end)| (key(*table), *end)))
                {
                    return Ok(Arc::new(text));
                }
                if let (RowTables::Runs(runs), DataType::Dictionary(..)) = (rows, data_type)
                    && let Some(column) = dictionary_of_long_runs(values, runs, key)
                {
                    return Ok(column);
                }
                let keys = match rows {
                    RowTables::Runs(runs) => keys_of_runs(runs, runs.iter().map(|(table, _)| key(*table))),
                    RowTables::Rows(tables) => keys_of_rows(tables, key),
                };
                match data_type {
                    DataType::Dictionary(..) | DataType::Utf8 | DataType::Binary => dictionary(keys, values),
                    _ => take(values, &keys, None),
                }
            }
        };
        let column =
            column.map_err(|e| Error::internal("cannot build the tag columns of a scan").caused_by(e))?;
        conform(&column, data_type)
    }
}

/// A dictionary with one entry for each run. Many operators do work for every entry, so it has no others.
fn names_of_runs(names: &ArrayRef, runs: &[(usize, usize)]) -> Result<ArrayRef, ArrowError> {
    let tables =
        Int32Array::from_iter_values(runs.iter().map(|(table, _)| i32::try_from(*table).unwrap_or(i32::MAX)));
    dictionary(keys_of_runs(runs, 0..), &take(names, &tables, None)?)
}

/// `None` if the runs are too short for a builder.
fn dictionary_of_long_runs(
    values: &ArrayRef,
    runs: &[(usize, usize)],
    key: impl Fn(usize) -> i32,
) -> Option<ArrayRef> {
    let keys = runs.iter().map(|(table, end)| (Some(key(*table)).filter(|key| *key != NULL_KEY), *end));
    repeat_keys(values, runs.last()?.1, keys)
}

/// Repeats the key of each run up to its end row.
fn keys_of_runs(runs: &[(usize, usize)], keys: impl Iterator<Item = i32> + Clone) -> Int32Array {
    let rows = runs.last().map_or(0, |(_, end)| *end);
    let (mut repeated, mut start, mut has_nulls) = (vec![0_i32; rows + FILL_ROWS], 0_usize, false);
    for ((_, end), key) in runs.iter().zip(keys.clone()) {
        has_nulls |= key == NULL_KEY;
        // A fixed length needs no loop for a remainder. The next run overwrites the excess.
        while start < *end
            && let Some(chunk) = repeated.get_mut(start..start + FILL_ROWS)
        {
            chunk.fill(key.max(0));
            start += FILL_ROWS;
        }
        start = *end;
    }
    repeated.truncate(rows);
    let mut nulls = NullBufferBuilder::new(rows);
    if has_nulls {
        for ((_, end), key) in runs.iter().zip(keys) {
            let count = end - nulls.len();
            if key == NULL_KEY { nulls.append_n_nulls(count) } else { nulls.append_n_non_nulls(count) }
        }
    }
    Int32Array::new(repeated.into(), nulls.finish())
}

/// Repeats the text of each run's key up to its end row. `None` if one is NULL.
fn text_of_runs(values: &ArrayRef, runs: impl Iterator<Item = (i32, usize)>) -> Option<StringArray> {
    let values = values.as_string_opt::<i32>()?;
    let (mut bytes, mut offsets) = (Vec::new(), vec![0]);
    for (key, end) in runs {
        let text = values.value(usize::try_from(key).ok()?).as_bytes();
        let (start, rows) = (bytes.len(), end + 1 - offsets.len());
        let length = rows * text.len();
        let (step, mut offset) = (i32::try_from(text.len()).ok()?, *offsets.last()?);
        i32::try_from(start + length).ok()?;
        offsets.extend((0..rows).map(|_| {
            offset += step;
            offset
        }));
        bytes.reserve(length);
        bytes.extend_from_slice(if rows > 0 { text } else { &[] });
        while bytes.len() < start + length {
            let written = bytes.len() - start;
            bytes.extend_from_within(start..start + written.min(length - written));
        }
    }
    // Operators account for the capacity.
    bytes.shrink_to_fit();
    offsets.shrink_to_fit();
    StringArray::try_new(OffsetBuffer::new(offsets.into()), bytes.into(), None).ok()
}

fn keys_of_rows(tables: &Int32Array, key: impl Fn(usize) -> i32) -> Int32Array {
    key_array(tables.values().iter().map(|table| key(table.cast_unsigned() as usize)).collect())
}

#[cfg(test)]
mod tests {
    use arrow::compute::cast;
    use arrow_array::types::Int32Type;
    use model::Value;

    use super::*;
    use crate::scan::dictionary::values_of;
    use crate::value_array::value_array;

    #[test]
    fn tags_expand_to_plain_columns_and_dictionaries() {
        let text = |text: &str| Value::Text(text.to_owned());
        for (plain, tags) in [
            (DataType::Utf8, [text("a"), Value::Null, text(""), text("a")]),
            (DataType::Utf8, [text("aé"), text(""), text("aé"), text("")]),
            (DataType::Float64, [Value::Double(0.0), Value::Double(-0.0), Value::Null, Value::Double(0.0)]),
            (DataType::Int8, [Value::Int(1), Value::Int(1_000), Value::Null, Value::Int(1)]),
        ] {
            let mut tables = FoundTables::new(&[0]);
            for tag in &tags {
                tables.push("d", std::slice::from_ref(tag)).unwrap();
            }
            let of_rows = [3_u8, 3, 1, 2, 2, 0];
            let expected = value_array(&plain, of_rows.iter().map(|at| tags.get(usize::from(*at))));
            let numbers = Int32Array::from_iter_values(of_rows.map(i32::from));
            for data_type in
                [plain.clone(), DataType::Dictionary(DataType::Int32.into(), plain.clone().into())]
            {
                let values = TableValues::tags(tables.tag(0).unwrap(), &data_type).unwrap();
                for rows in [RowTables::Runs(&[(3, 2), (1, 3), (2, 5), (0, 6)]), RowTables::Rows(&numbers)] {
                    let column = values.expand(rows, &data_type).unwrap();
                    assert_eq!(
                        (column.data_type(), column.null_count()),
                        (&data_type, expected.null_count())
                    );
                    assert_eq!(&cast(&column, &plain).unwrap(), &expected);
                    assert!(values_of(&column).is_none_or(|values| values.len() == 2));
                }
            }
        }
    }

    #[test]
    fn long_runs_share_the_dictionary_of_their_tag() {
        let values: ArrayRef = Arc::new(StringArray::from(vec!["a", "b", "c", "d"]));
        let (keys, runs) = ([2, NULL_KEY, 0, 2], [(0, 700), (1, 701), (2, 1_500), (3, 2_000)]);
        let column = dictionary_of_long_runs(&values, &runs, |table| keys[table]).unwrap();
        let expected = keys_of_runs(&runs, keys.into_iter());
        assert_eq!(column.as_dictionary::<Int32Type>().keys(), &expected);
        assert!(Arc::ptr_eq(values_of(&column).unwrap(), &values));
        assert!(dictionary_of_long_runs(&values, &runs, |_| 4).is_none());
    }

    #[test]
    fn runs_of_any_length_repeat_their_keys() {
        for least in [NULL_KEY, 0] {
            let (mut runs, mut expected) = (Vec::new(), Vec::new());
            let keys = (least..3).cycle();
            for (rows, key) in [25_usize, 0, 1, 15, 16, 17, 1, 1, 32, 100, 2].into_iter().zip(keys.clone()) {
                expected.resize(expected.len() + rows, (key != NULL_KEY).then_some(key));
                runs.push((0, expected.len()));
                assert_eq!(keys_of_runs(&runs, keys.clone()), Int32Array::from(expected.clone()));
            }
        }
    }
}
