//! The compact form of a block in which nearly every row is NULL or has one common value.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::ArrayData;
use arrow_array::cast::AsArray as _;
use arrow_array::types::Int32Type;
use arrow_array::{Array as _, ArrayRef, UInt32Array};
use arrow_buffer::{ArrowNativeType, BooleanBuffer, BooleanBufferBuilder, Buffer, NullBuffer};
use arrow_select::take::take;
use model::Result;
use model::invariant::Invariant as _;

use super::array_builder::{nulls, primitive};
use super::dictionary::repeat_keys;

/// Decoded rows of one leaf.
#[derive(Debug)]
pub(super) enum Block {
    Dense(ArrayRef),
    Sparse(SparseBlock),
}

impl Block {
    /// All rows as an array.
    pub(super) fn into_array(self) -> Result<ArrayRef> {
        match self {
            Self::Dense(array) => Ok(array),
            Self::Sparse(block) => block.expand(std::slice::from_ref(&(0..block.len))),
        }
    }
}

/// Stores a value only for the *outliers*: the rows that are neither NULL nor common. Rows count from the block's start.
#[derive(Clone, Debug)]
pub(crate) struct SparseBlock {
    /// The common value, followed by the outliers. None of them is NULL. Empty if all rows are NULL.
    values: ArrayRef,
    /// The row of each outlier, ascending.
    rows: Arc<[u16]>,
    nulls: Option<NullBuffer>,
    len: usize,
}

impl SparseBlock {
    pub(super) fn new(values: ArrayRef, rows: Vec<u16>, nulls: Option<NullBuffer>, len: usize) -> Self {
        Self { values, rows: rows.into(), nulls, len }
    }

    /// The common value, followed by the outliers. Empty if all rows are NULL.
    pub(crate) fn values(&self) -> &ArrayRef {
        &self.values
    }

    /// The same rows with another form of the same values.
    pub(super) fn with_values(self, values: ArrayRef) -> Self {
        Self { values, ..self }
    }

    pub(crate) fn has_nulls(&self) -> bool {
        self.nulls.is_some()
    }

    pub(super) fn held_bytes(&self) -> usize {
        let nulls = self.nulls.as_ref().map_or(0, |nulls| nulls.buffer().capacity());
        size_of::<Self>() + self.values.get_array_memory_size() + size_of::<u16>() * self.rows.len() + nulls
    }

    /// A bit for each row of the block, given one for each of its [values](Self::values) and one for NULL.
    pub(crate) fn mask(&self, passing: &BooleanBuffer, null_passes: bool) -> BooleanBuffer {
        let mut results = passing.iter();
        let common_passes = results.next().unwrap_or(false);
        let mut mask = BooleanBufferBuilder::new(self.len);
        mask.append_n(self.len, common_passes);
        for (row, passes) in self.rows.iter().zip(results).filter(|(_, passes)| *passes != common_passes) {
            mask.set_bit(usize::from(*row), passes);
        }
        let mask = mask.finish();
        match &self.nulls {
            None => mask,
            Some(nulls) if null_passes => &mask | &!nulls.inner(),
            Some(nulls) => &mask & nulls.inner(),
        }
    }

    /// The rows of `ranges` as one array. They must lie within the block, and must not all be empty.
    pub(super) fn expand(&self, ranges: &[Range<usize>]) -> Result<ArrayRef> {
        if let [rows] = ranges
            && let Some(array) = self.repeated_keys(rows)
        {
            return Ok(array);
        }
        let len = ranges.iter().map(Range::len).sum::<usize>();
        let validity = nulls(self.nulls.as_ref().map(|all| {
            let (mut validity, offset) = (BooleanBufferBuilder::new(len), all.offset());
            for rows in ranges {
                validity.append_packed_range(offset + rows.start..offset + rows.end, all.validity());
            }
            validity
        }));
        let data_type = self.values.data_type();
        let values = match data_type.primitive_width() {
            Some(1) => self.fixed::<i8>(ranges),
            Some(2) => self.fixed::<i16>(ranges),
            Some(4) => self.fixed::<i32>(ranges),
            Some(8) => self.fixed::<i64>(ranges),
            Some(16) => self.fixed::<i128>(ranges),
            // Unlike a new dictionary array, `take` does not check each key again.
            _ => {
                let indices: Vec<u32> = self.spread(ranges, |at| u32::try_from(at).unwrap_or_default());
                let array = take(&self.values, &UInt32Array::new(indices.into(), validity), None);
                return array.ok().invariant("the values of a sparse block can be copied");
            }
        };
        primitive(data_type, len, values, validity).invariant("a sparse block has a value for each row")
    }

    /// Writes the keys of a dictionary run by run. `None` for other types, with NULLs, or if the runs are short.
    fn repeated_keys(&self, rows: &Range<usize>) -> Option<ArrayRef> {
        let dictionary = self.values.as_dictionary_opt::<Int32Type>().filter(|_| self.nulls.is_none())?;
        let keys: &[i32] = dictionary.keys().values();
        let first = self.rows.partition_point(|row| usize::from(*row) < rows.start);
        let end = self.rows.partition_point(|row| usize::from(*row) < rows.end);
        let (common, outliers) = (*keys.first()?, self.rows.get(first..end)?);
        let keys = keys.get(first + 1..end + 1)?;
        // Runs of the common key, which may be empty, alternate with the outliers.
        let runs = (0..2 * outliers.len() + 1).map(|run: usize| {
            let row = outliers.get(run / 2).map_or(rows.len(), |row| usize::from(*row) - rows.start);
            if run.is_multiple_of(2) { (Some(common), row) } else { (keys.get(run / 2).copied(), row + 1) }
        });
        repeat_keys(dictionary.values(), rows.len(), runs)
    }

    fn fixed<T: ArrowNativeType>(&self, ranges: &[Range<usize>]) -> Buffer {
        let data: ArrayData = self.values.to_data();
        let values = data.buffer::<T>(0);
        // Only a block of NULLs has no common value.
        Buffer::from_vec(self.spread(ranges, |at| values.get(at).copied().unwrap_or_default()))
    }

    /// For each row of `ranges`, `value` of its index into the values. A NULL counts as common.
    fn spread<T: Copy>(&self, ranges: &[Range<usize>], value: impl Fn(usize) -> T) -> Vec<T> {
        let (mut all, mut done) = (vec![value(0); ranges.iter().map(Range::len).sum::<usize>()], 0);
        for rows in ranges {
            let first = self.rows.partition_point(|row| usize::from(*row) < rows.start);
            let outliers = self.rows.iter().map(|row| usize::from(*row)).enumerate().skip(first);
            for (at, row) in outliers.take_while(|(_, row)| *row < rows.end) {
                if let Some(slot) = all.get_mut(done + row - rows.start) {
                    *slot = value(at + 1);
                }
            }
            done += rows.len();
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use arrow_array::{DictionaryArray, Int32Array, StringArray};

    use super::*;

    #[test]
    fn keys_that_are_written_in_runs_equal_those_that_are_copied() {
        let texts: ArrayRef = Arc::new(StringArray::from(vec!["a", "b", "c", "d"]));
        let values = DictionaryArray::new(Int32Array::from(vec![2, 0, 3, 1, 3, 0]), texts);
        let block = SparseBlock::new(Arc::new(values), vec![0, 1_500, 1_501, 2_700, 3_999], None, 4_000);
        for rows in [0_usize..4_000, 1..1_500, 1..1_501, 1_500..3_999, 1_501..4_000, 1_502..2_700] {
            let repeated = block.repeated_keys(&rows).unwrap();
            let copied = block.expand(&[rows.start..rows.start + 1, rows.start + 1..rows.end]).unwrap();
            assert_eq!(repeated.to_data(), copied.to_data(), "{rows:?}");
        }
        assert!(block.repeated_keys(&(1_490..1_510)).is_none());
    }
}
