//! Hashes that are equal on every machine, and for every way to store the same values.

use arrow_array::cast::AsArray as _;
use arrow_array::types::{Float32Type, Float64Type};
use arrow_array::{Array as _, ArrayRef};
use arrow_schema::DataType;
use model::{Error, Precision, Result, TableSchema, invariant};
use serde::Serialize;
use store::RowBlock;

/// The hash of a value's postcard encoding.
pub(super) fn of_value(value: &impl Serialize) -> Result<u64> {
    postcard::to_vec(value).map(|bytes| mix_bytes(0, &bytes)).map_err(Error::internal)
}

/// The sum of the hashes of a block's rows. The block has all columns of `schema`, in its order.
pub(super) fn of_rows(block: &RowBlock, schema: &TableSchema, precision: Precision) -> Result<u64> {
    invariant::ensure(block.columns.len() == schema.columns.len(), "a digest reads all columns")?;
    let mut hashes = Vec::with_capacity(block.rows());
    for run in &block.runs {
        hashes.resize(run.end as usize, mix(0, run.table.0));
    }
    for ((_, values), column) in block.columns.iter().zip(&schema.columns) {
        // Text may arrive as a dictionary.
        let values =
            arrow::compute::cast(values, &column.data_type.arrow(precision)).map_err(Error::internal)?;
        mix_column(&mut hashes, &values)?;
    }
    Ok(hashes.into_iter().fold(0, u64::wrapping_add))
}

/// Mixes each value into the hash of its row.
fn mix_column(hashes: &mut [u64], values: &ArrayRef) -> Result<()> {
    invariant::ensure(hashes.len() == values.len(), "the runs of a block cover its rows")?;
    // All NaNs are one value.
    let float = |value: f64| if value.is_nan() { f64::NAN } else { value }.to_le_bytes();
    match values.data_type() {
        DataType::Boolean => mix_values(hashes, values.as_boolean().iter().map(|v| v.map(|v| [u8::from(v)]))),
        DataType::Utf8 => mix_values(hashes, values.as_string::<i32>().iter()),
        DataType::Binary => mix_values(hashes, values.as_binary::<i32>().iter()),
        DataType::Float32 => {
            mix_values(
                hashes,
                values.as_primitive::<Float32Type>().iter().map(|v| v.map(f64::from).map(float)),
            );
        }
        DataType::Float64 => {
            mix_values(hashes, values.as_primitive::<Float64Type>().iter().map(|v| v.map(float)))
        }
        other => {
            let data = values.to_data();
            let unknown = || Error::internal(format!("cannot hash values of type {other}"));
            let width = other.primitive_width().ok_or_else(unknown)?;
            let bytes =
                data.buffers().first().and_then(|buffer| buffer.as_slice().get(data.offset() * width..));
            let rows = bytes.ok_or_else(unknown)?.chunks_exact(width).take(data.len()).enumerate();
            mix_values(hashes, rows.map(|(row, bytes)| data.is_valid(row).then_some(bytes)));
        }
    }
    Ok(())
}

fn mix_values<T: AsRef<[u8]>>(hashes: &mut [u64], values: impl Iterator<Item = Option<T>>) {
    for (hash, value) in hashes.iter_mut().zip(values) {
        // No value has the length that stands for NULL.
        *hash = value.map_or_else(|| mix(*hash, u64::MAX), |value| mix_bytes(*hash, value.as_ref()));
    }
}

fn mix_bytes(hash: u64, bytes: &[u8]) -> u64 {
    let word = |chunk: &[u8]| chunk.iter().fold(0, |word: u64, byte| (word << 8) | u64::from(*byte));
    bytes.chunks(8).map(word).fold(mix(hash, bytes.len() as u64), mix)
}

/// One step of SplitMix64 (Steele, Lea and Flood, 2014). It is a bijection of either argument.
const fn mix(hash: u64, word: u64) -> u64 {
    let x = (hash ^ word).wrapping_add(0x9e37_79b9_7f4a_7c15);
    let x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use arrow_array::{
        BinaryArray, BooleanArray, Decimal128Array, Float32Array, Float64Array, Int16Array, StringArray,
    };

    use super::*;

    fn hashes(values: &ArrayRef) -> Vec<u64> {
        let mut hashes = vec![1; values.len()];
        mix_column(&mut hashes, values).unwrap();
        hashes
    }

    #[test]
    fn different_values_differ_and_slices_do_not() {
        let columns: [ArrayRef; 7] = [
            Arc::new(BooleanArray::from(vec![Some(true), None, Some(false)])),
            Arc::new(Int16Array::from(vec![Some(1), None, Some(0), Some(256)])),
            Arc::new(Decimal128Array::from(vec![Some(1), None, Some(0), Some(1 << 64)])),
            Arc::new(Float32Array::from(vec![Some(1.0), None, Some(0.0), Some(f32::NAN)])),
            Arc::new(Float64Array::from(vec![Some(1.0), None, Some(0.0), Some(f64::NAN)])),
            Arc::new(StringArray::from(vec![Some("a"), None, Some(""), Some("\0"), Some("\0a")])),
            Arc::new(BinaryArray::from(vec![Some(&b"a"[..]), None, Some(&b""[..])])),
        ];
        for column in columns {
            let all = hashes(&column);
            assert_eq!(BTreeSet::from_iter(&all).len(), all.len(), "{column:?}");
            assert_eq!(hashes(&column.slice(1, 2)), all[1..3], "{column:?}");
        }
    }

    #[test]
    fn the_sign_of_a_nan_does_not_count() {
        let found = hashes(&(Arc::new(Float64Array::from(vec![f64::NAN, -f64::NAN])) as ArrayRef));
        assert_eq!(found[0], found[1]);
    }
}
