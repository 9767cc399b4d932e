//! Decodes the JSON form of `set_tags` and `bind`.

use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray, Float64Array, Int64Array, UInt64Array};
use arrow::datatypes::DataType as Arrow;
use model::{Code, DataType, Error, Result};
use query::binding::ParameterInfo;
use serde::Deserialize;
use serde_json::Value;

use super::column::{ARRAY_BYTES, Budget, Column};
use super::cursor::malformed;

/// A parsed value takes up to this many times the memory of its text.
const TREE_FACTOR: usize = 32;

#[derive(Deserialize)]
struct Message {
    args: Args,
}

#[derive(Deserialize)]
struct Args {
    tags: Option<Vec<Value>>,
    columns: Option<Vec<Vec<Value>>>,
}

pub(in crate::ws::stmt) fn json_values(
    message: &[u8],
    parameters: &[ParameterInfo],
    budget: &mut Budget,
) -> Result<Vec<ArrayRef>> {
    let bytes_max = budget.bytes_max / TREE_FACTOR;
    if message.len() > bytes_max {
        return Err(Error::with(Code::RequestTooLarge, format!("a JSON bind may have {bytes_max} bytes")));
    }
    let Message { args } = serde_json::from_slice(message).map_err(malformed)?;
    let columns =
        args.columns.unwrap_or_else(|| args.tags.into_iter().flatten().map(|tag| vec![tag]).collect());
    let arrays = columns.iter().enumerate().map(|(index, values)| {
        let data_type = parameters.get(index).and_then(|parameter| parameter.data_type);
        if data_type.is_none()
            && let Some(array) = by_json_type(values)
        {
            return budget.spend(ARRAY_BYTES + array.get_buffer_memory_size()).map(|()| array);
        }
        as_text(values, data_type.is_some_and(DataType::is_binary), budget)
    });
    arrays.collect()
}

/// The constants of a query have no column that could give them a type.
fn by_json_type(values: &[Value]) -> Option<ArrayRef> {
    fn all<T, A: From<Vec<Option<T>>> + arrow::array::Array + 'static>(
        values: &[Value],
        read: fn(&Value) -> Option<T>,
    ) -> Option<ArrayRef> {
        let values =
            values.iter().map(|value| if value.is_null() { Some(None) } else { read(value).map(Some) });
        Some(Arc::new(A::from(values.collect::<Option<_>>()?)))
    }
    all::<_, BooleanArray>(values, Value::as_bool)
        .or_else(|| all::<_, Int64Array>(values, Value::as_i64))
        .or_else(|| all::<_, UInt64Array>(values, Value::as_u64))
        .or_else(|| all::<_, Float64Array>(values, Value::as_f64))
}

/// Numbers keep their digits until the engine converts them to the column's type.
fn as_text(values: &[Value], is_binary: bool, budget: &mut Budget) -> Result<ArrayRef> {
    let mut column = Column::new(if is_binary { Arrow::Binary } else { Arrow::Utf8 }, budget)?;
    for value in values {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let bytes = match value {
            Value::Null => None,
            _ if is_binary => {
                Some(binary(&text).ok_or_else(|| malformed("a binary value is not hexadecimal"))?)
            }
            _ => Some(text.into_bytes()),
        };
        column.push(bytes.as_deref(), budget)?;
    }
    column.finish()
}

fn binary(text: &str) -> Option<Vec<u8>> {
    // The Rust and Python connectors send a list of byte values in a string.
    if text.starts_with('[') {
        return serde_json::from_str(text).ok();
    }
    hex::decode(text).ok()
}
