//! Values in a snapshot that are too long for its schema.
//!
//! They were written after the snapshot's version, into a column that has been widened since. The WAL repeats both the
//! change and the write, so the initial copy stores NULL for them.

use arrow::array::{ArrayRef, AsArray as _, BooleanArray};
use arrow::compute::nullif;
use model::{DataType, Error, Result};

/// Replaces the values that do not fit `data_type` with NULL.
pub(super) fn without_long_values(array: &ArrayRef, data_type: DataType) -> Result<ArrayRef> {
    let (width, in_chars) = match data_type {
        DataType::NChar(width) => (width, true),
        DataType::Varchar(width) | DataType::Varbinary(width) | DataType::Geometry(width) => (width, false),
        _ => return Ok(ArrayRef::clone(array)),
    };
    let width = usize::from(width);
    let is_long = if let Some(texts) = array.as_string_opt::<i32>() {
        BooleanArray::from_unary(texts, |text| {
            text.len() > width && (!in_chars || text.chars().count() > width)
        })
    } else if let Some(bytes) = array.as_binary_opt::<i32>() {
        BooleanArray::from_unary(bytes, |bytes| bytes.len() > width)
    } else {
        return Ok(ArrayRef::clone(array));
    };
    match is_long.true_count() {
        0 => Ok(ArrayRef::clone(array)),
        _ => nullif(array, &is_long).map_err(Error::internal),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::StringArray;

    use super::*;

    #[test]
    fn nchar_counts_characters_and_varchar_bytes() {
        let texts: ArrayRef = Arc::new(StringArray::from(vec![Some("ab"), Some("äö"), Some("abc"), None]));
        let kept = |data_type| {
            let array = without_long_values(&texts, data_type).unwrap();
            array.as_string::<i32>().iter().map(|text| text.is_some()).collect::<Vec<_>>()
        };
        assert_eq!(kept(DataType::NChar(2)), [true, true, false, false]);
        assert_eq!(kept(DataType::Varchar(2)), [true, false, false, false]);
    }
}
