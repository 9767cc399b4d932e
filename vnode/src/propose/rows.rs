//! Validates the columns and runs of a write against a schema. Input from the network is not trusted.

use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::{Array, ArrayRef, StringArray};
use model::{Code, ColumnDef, ColumnId, DataType, Error, Precision, Result, TableSchema};
use proto::keys::RowKeys;
use proto::write::{TableName, TableRun, check_precision};
use store::conversion::{convert, fit, number_type};

use super::Context;
use crate::state::ticks_of;

/// Columns in the order of the schema.
pub(super) struct ValidatedColumns {
    pub(super) columns: Vec<(ColumnId, ArrayRef)>,
    /// Whether the write has every column of the schema.
    pub(super) complete: bool,
    /// The values of the composite key, if the table has one.
    pub(super) keys: RowKeys,
}

pub(super) fn bad_request(what: impl std::fmt::Display) -> Error {
    Error::with(Code::BadRequest, what)
}

/// Checks that the columns exist, match their declared types and lengths, and have equal row counts. Sorts them into
/// schema order, and converts those that have an older type.
pub(super) fn validate_columns(
    schema: &TableSchema,
    precision: Precision,
    blob_bytes_max: usize,
    columns: &[(ColumnId, ArrayRef)],
) -> Result<ValidatedColumns> {
    let Some((ColumnId::TIMESTAMP, first)) = columns.first() else {
        return Err(bad_request("the first column must be the primary timestamp"));
    };
    let rows = first.len();
    if first.null_count() > 0 {
        return Err(Error::text(Code::InsertSyntax, "Primary timestamp column should not be null"));
    }
    let mut placed: Vec<(usize, ColumnId, ArrayRef)> = Vec::with_capacity(columns.len());
    for (id, values) in columns {
        let found = schema.column_by_id(*id);
        let (at, column) = found
            .ok_or_else(|| Error::with(Code::InvalidColumn, super::request::column_name(schema, *id)))?;
        let values = &if *values.data_type() == column.data_type.arrow(precision) {
            Arc::clone(values)
        } else {
            from_older_type(column, values, precision)?
        };
        if values.len() != rows {
            return Err(bad_request(format!("columns differ in length: {}", column.name)));
        }
        check_lengths(column.data_type, blob_bytes_max, values, &column.name)?;
        check_precision(&column.name, column.data_type, values)?;
        placed.push((at, *id, values.clone()));
    }
    placed.sort_by_key(|(at, ..)| *at);
    if placed.windows(2).any(|pair| matches!(pair, [(a, ..), (b, ..)] if a == b)) {
        return Err(Error::of(Code::DuplicateColumn));
    }
    let keys = keys(schema, &placed)?;
    let complete = placed.len() == schema.columns.len();
    let columns: Vec<_> = placed.into_iter().map(|(_, id, values)| (id, values)).collect();
    proto::size::check_rows(schema, &columns)?;
    Ok(ValidatedColumns { columns, complete, keys })
}

/// Converts the values of a write that was built before MODIFY COLUMN. None is rounded.
fn from_older_type(column: &ColumnDef, values: &ArrayRef, precision: Precision) -> Result<ArrayRef> {
    let (to, given) = (column.data_type, values.data_type());
    let detail = || format!("{} type={to} given={given}", column.name);
    let is_text = values.as_string_opt::<i32>().is_some();
    let from = if is_text { Some(DataType::Varchar(1)) } else { number_type(given) };
    if column.is_key || !from.is_some_and(|from| from.can_become(to)) {
        return Err(Error::with(Code::WrongValueType, detail()));
    }
    // The caller checks the length of text.
    if !to.is_string() && !fit(values, to)? {
        let why = if is_text { "text does not convert" } else { "an integer beyond 2^53 would be rounded" };
        return Err(Error::with(Code::TypeChanged, format_args!("{why}: {}", detail())));
    }
    convert(values, &to.arrow(precision))
}

/// The values of a composite key. The column must be present and have no NULL.
fn keys(schema: &TableSchema, placed: &[(usize, ColumnId, ArrayRef)]) -> Result<RowKeys> {
    let Some(key) = schema.key() else { return Ok(RowKeys::None) };
    let found = placed.iter().find(|(_, id, _)| *id == key.id);
    let (.., values) = found.ok_or_else(|| {
        Error::text(Code::InvalidOperation, "Primary key column should not be none").hint(&key.name)
    })?;
    if values.null_count() > 0 {
        return Err(Error::of(Code::KeyNull));
    }
    RowKeys::of(values).ok_or_else(|| Error::of(Code::KeyType))
}

/// Checks text and binary values against their declared length.
fn check_lengths(data_type: DataType, blob_bytes_max: usize, values: &ArrayRef, name: &str) -> Result<()> {
    let fits_bytes = |bytes: &[u8]| {
        if data_type.is_blob() { bytes.len() <= blob_bytes_max } else { data_type.fits_bytes(bytes) }
    };
    let fits_texts = |texts: &StringArray| {
        // The offsets alone usually answer, in a loop that is vectorized.
        let lengths = texts.value_offsets().array_windows::<2>().map(|[start, end]| end - start);
        let longest = lengths.fold(0, i32::max);
        matches!(data_type, DataType::Varchar(n) | DataType::NChar(n) if longest <= i32::from(n))
            || texts.iter().flatten().all(|text| data_type.fits(text))
    };
    let fits = values.as_string_opt::<i32>().is_none_or(fits_texts)
        && values.as_binary_opt::<i32>().is_none_or(|blobs| blobs.iter().flatten().all(fits_bytes));
    if fits { Ok(()) } else { Err(Error::with(Code::ValueTooLong, name)) }
}

/// Checks that the runs are ascending, cover all rows, and are within the time range that is accepted at `as_of_ns`.
/// `check_keep` gets the first tick of each run that may be too old for its table.
pub(super) fn check_runs(
    context: &Context,
    as_of_ns: i64,
    check_keep: &dyn Fn(&TableName, i64) -> Result<()>,
    timestamps: &ArrayRef,
    keys: &RowKeys,
    runs: &[TableRun],
) -> Result<()> {
    let ticks =
        ticks(timestamps).ok_or_else(|| bad_request("the first column must be the primary timestamp"))?;
    let options = &context.database.options;
    let accepted = options.accepted_ticks(as_of_ns);
    let has_shorter_keeps = options.has_shorter_keeps();
    let mut start = 0;
    for run in runs {
        let end = usize::try_from(run.end).unwrap_or(usize::MAX);
        let rows = ticks.get(start..end).filter(|rows| !rows.is_empty());
        let rows = rows.ok_or_else(|| bad_request("run ends must be increasing and within the row count"))?;
        if !keys.ascend(rows, start) {
            let by = if matches!(keys, RowKeys::None) { "time" } else { "time and key" };
            return Err(bad_request(format!(
                "rows of a table must be strictly ascending by {by}: {}",
                run.table.name
            )));
        }
        // Rows in time order make a run each, so the name is read only for an error.
        if let (Some(first), Some(last)) = (rows.first(), rows.last())
            && !(accepted.contains(first) && accepted.contains(last))
        {
            options.check_tick(&accepted, *first, &run.table.name)?;
            options.check_tick(&accepted, *last, &run.table.name)?;
        }
        if has_shorter_keeps
            && let Some(&first) = rows.first()
            && options.may_be_past_table_keep(first, as_of_ns)
        {
            check_keep(&run.table, first)?;
        }
        start = end;
    }
    if start == ticks.len() && start > 0 {
        Ok(())
    } else {
        Err(bad_request("a block must have rows, and its table runs must cover all of them"))
    }
}

/// The ticks of a timestamp column.
pub(crate) fn ticks(values: &ArrayRef) -> Option<&[i64]> {
    ticks_of(values).map(|(_, ticks)| ticks)
}

#[cfg(test)]
mod tests {
    use arrow_array::{BinaryArray, Decimal128Array, TimestampMillisecondArray};

    use super::*;

    #[test]
    fn decimals_must_have_the_scale_and_fit_the_precision() {
        let columns =
            vec![("ts".into(), DataType::Timestamp), ("v".into(), DataType::decimal(4, 2).unwrap())];
        let schema = TableSchema::new(columns, vec![]);
        let refusal = |value, scale| {
            let times: ArrayRef = Arc::new(TimestampMillisecondArray::from(vec![1]));
            let values = Decimal128Array::from_value(value, 1).with_precision_and_scale(4, scale).unwrap();
            let columns = [(ColumnId::TIMESTAMP, times), (schema.columns[1].id, Arc::new(values))];
            validate_columns(&schema, Precision::Ms, 0, &columns).err().map(|error| error.code())
        };
        assert_eq!(refusal(-9_999, 2), None);
        assert_eq!(refusal(1, 3), Some(Code::WrongValueType));
        for value in [10_000, -10_000, i128::MIN] {
            assert_eq!(refusal(value, 2), Some(Code::DecimalOverflow));
        }
    }

    #[test]
    fn overlong_binary_values_are_refused() {
        let values: ArrayRef = Arc::new(BinaryArray::from_opt_vec(vec![None, Some(b"abc")]));
        for sized in [DataType::Varbinary, DataType::Geometry] {
            check_lengths(sized(3), 0, &values, "v").unwrap();
            assert_eq!(check_lengths(sized(2), 3, &values, "v").unwrap_err().code(), Code::ValueTooLong);
        }
        check_lengths(DataType::Blob, 3, &values, "v").unwrap();
        assert_eq!(check_lengths(DataType::Blob, 2, &values, "v").unwrap_err().code(), Code::ValueTooLong);
    }
}
