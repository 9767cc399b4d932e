//! Checksums of rows and of column definitions. They depend on the order of neither rows nor columns.
//!
//! SQL's hash functions take text, which does not tell all values apart. These checksums are never stored or sent, so
//! the hash function may change between builds.

use std::hash::{DefaultHasher, Hash, Hasher as _};

use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::FieldRef;
use client::value_at;
use model::Value;

pub(super) fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// The checksum of the columns' names and Arrow types, which have no maximum length.
pub(super) fn of_columns(fields: &[FieldRef]) -> u64 {
    fields.iter().map(|field| hash((field.name(), field.data_type()))).fold(0, u64::wrapping_add)
}

/// The checksum of each row, without the first `skipped` columns. A table's checksum is the wrapping sum of these.
pub(super) fn of_rows(batch: &RecordBatch, skipped: usize) -> Vec<u64> {
    let mut sums = vec![0; batch.num_rows()];
    for (field, array) in batch.schema_ref().fields().iter().zip(batch.columns()).skip(skipped) {
        add_column(&mut sums, hash(field.name()), array);
    }
    // Without this second hash, two rows could swap a column's values unnoticed.
    sums.into_iter().map(hash).collect()
}

fn add_column(sums: &mut [u64], column: u64, array: &ArrayRef) {
    for (row, sum) in sums.iter_mut().enumerate() {
        let cell = match value_at(array.as_ref(), row) {
            // A column that only one side has then marks only the tables that have values in it.
            Value::Null => 0,
            Value::Bool(value) => hash((column, value)),
            Value::Int(value) | Value::Timestamp(value) => hash((column, value)),
            Value::UInt(value) => hash((column, value)),
            Value::Float(value) => hash((column, value.to_bits())),
            Value::Double(value) => hash((column, value.to_bits())),
            Value::Text(value) => hash((column, value)),
            Value::Bytes(value) => hash((column, value)),
        };
        *sum = sum.wrapping_add(cell);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use arrow::array::{
        BinaryArray, BooleanArray, Decimal128Array, Float32Array, Float64Array, Int64Array, StringArray,
        UInt64Array,
    };

    use super::*;

    fn of_table(columns: &[(&str, [Option<i64>; 2])]) -> u64 {
        let array = |values: &[Option<i64>; 2]| -> ArrayRef { Arc::new(Int64Array::from(values.to_vec())) };
        let batch = RecordBatch::try_from_iter(columns.iter().map(|(name, values)| (*name, array(values))));
        of_rows(&batch.unwrap(), 0).into_iter().fold(0, u64::wrapping_add)
    }

    #[test]
    fn values_belong_to_their_row_and_column_name_in_any_order() {
        let [one, two, three] = [Some(1), Some(2), Some(3)];
        let table = of_table(&[("a", [one, two]), ("b", [three, None])]);
        assert_eq!(table, of_table(&[("b", [None, three]), ("a", [two, one]), ("empty", [None, None])]));
        assert_ne!(table, of_table(&[("a", [one, two]), ("b", [None, three])]));
        assert_ne!(table, of_table(&[("b", [one, two]), ("a", [three, None])]));
    }

    #[test]
    fn the_closest_values_of_each_type_differ() {
        let big = 10_i128.pow(37);
        let arrays: [ArrayRef; 8] = [
            Arc::new(BooleanArray::from(vec![None, Some(false), Some(true)])),
            Arc::new(Int64Array::from(vec![None, Some(0), Some(i64::MAX), Some(i64::MAX - 1)])),
            Arc::new(UInt64Array::from(vec![None, Some(0), Some(u64::MAX), Some(u64::MAX - 1)])),
            Arc::new(Float32Array::from(vec![None, Some(0.0), Some(-0.0), Some(f32::from_bits(1))])),
            Arc::new(Float64Array::from(vec![None, Some(0.0), Some(-0.0), Some(f64::from_bits(1))])),
            Arc::new(Decimal128Array::from(vec![None, Some(0), Some(big), Some(big + 1)])),
            Arc::new(StringArray::from(vec![None, Some(""), Some(" "), Some("NULL")])),
            Arc::new(BinaryArray::from_opt_vec(vec![None, Some(b"".as_slice()), Some(b"\0".as_slice())])),
        ];
        for array in arrays {
            let batch = RecordBatch::try_from_iter([("v", array)]).unwrap();
            assert_eq!(BTreeSet::from_iter(of_rows(&batch, 0)).len(), batch.num_rows(), "{batch:?}");
        }
    }
}
