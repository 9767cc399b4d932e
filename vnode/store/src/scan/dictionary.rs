//! Converts and concatenates columns that may be dictionary-encoded.

use std::sync::Arc;

use arrow_array::cast::AsArray as _;
use arrow_array::types::Int32Type;
use arrow_array::{Array, ArrayRef, DictionaryArray, Int32Array};
use arrow_schema::{ArrowError, DataType};
use arrow_select::concat::concat;
use model::{Error, Result};

use crate::file::materialize;

/// The type of a column's values, whether or not it is a dictionary.
pub(super) fn value_type(data_type: &DataType) -> &DataType {
    match data_type {
        DataType::Dictionary(_, values) => values,
        plain => plain,
    }
}

/// The values of a dictionary; `None` for a plain column.
pub(super) fn values_of(column: &dyn Array) -> Option<&ArrayRef> {
    column.as_dictionary_opt::<Int32Type>().map(DictionaryArray::values)
}

/// `column` as a dictionary if `data_type` is one, and plain otherwise.
pub(super) fn conform(column: &ArrayRef, data_type: &DataType) -> Result<ArrayRef> {
    if !matches!(data_type, DataType::Dictionary(..)) {
        return materialize(column);
    }
    if values_of(column).is_some() {
        return Ok(Arc::clone(column));
    }
    // Each row is its own entry. The consumer has to hash the values anyway.
    let keys = Int32Array::new((0..i32::MAX).take(column.len()).collect(), column.nulls().cloned());
    dictionary(keys, column)
        .map_err(|e| Error::internal("cannot encode a column as a dictionary").caused_by(e))
}

pub(super) fn dictionary(keys: Int32Array, values: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    Ok(Arc::new(DictionaryArray::try_new(keys, Arc::clone(values))?))
}

/// Whether both columns are plain or share one dictionary.
pub(super) fn have_same_encoding(one: &dyn Array, other: &dyn Array) -> bool {
    match (values_of(one), values_of(other)) {
        (Some(one), Some(other)) => Arc::ptr_eq(one, other),
        (one, other) => one.is_none() && other.is_none(),
    }
}

/// Concatenates parts that [have the same encoding](have_same_encoding). The result shares their dictionary.
pub(super) fn concatenate(parts: &[ArrayRef]) -> Result<ArrayRef, ArrowError> {
    if let [part] = parts {
        return Ok(Arc::clone(part));
    }
    let joined = concat(&parts.iter().map(|part| keys_or_values(part)).collect::<Vec<_>>())?;
    match parts.first().and_then(|part| values_of(part)).zip(joined.as_primitive_opt::<Int32Type>()) {
        Some((values, keys)) => dictionary(keys.clone(), values),
        None => Ok(joined),
    }
}

/// The part of a column that grows with its rows.
pub(super) fn keys_or_values(column: &dyn Array) -> &dyn Array {
    match column.as_dictionary_opt::<Int32Type>() {
        Some(dictionary) => dictionary.keys(),
        None => column,
    }
}
