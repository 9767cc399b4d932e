//! Copies the rows that a dense mask selects, without listing their indices first.

use arrow_array::{Array, ArrayRef};
use arrow_buffer::{ArrowNativeType, BooleanBufferBuilder, Buffer, NullBuffer};

use crate::file::{nulls, primitive};

/// The `count` rows of `column` whose bits are set in `words`, which cover the column. `None` unless its values have
/// four or eight bytes.
pub(super) fn compress(column: &dyn Array, words: &[u64], count: usize) -> Option<ArrayRef> {
    let data_type = column.data_type();
    let values = match data_type.primitive_width()? {
        4 => selected_values::<u32>(column.to_data().buffer(0), words, count)?,
        8 => selected_values::<u64>(column.to_data().buffer(0), words, count)?,
        _ => return None,
    };
    let validity = column.nulls().map(|valid| selected_validity(valid, words, count));
    primitive(data_type, count, values, nulls(validity))
}

fn selected_values<T: ArrowNativeType>(values: &[T], words: &[u64], count: usize) -> Option<Buffer> {
    let (chunks, rest) = values.as_chunks::<64>();
    let last: [T; 64] = std::array::from_fn(|at| rest.get(at).copied().unwrap_or_default());
    let (mut selected, mut end) = (vec![T::default(); count + 64], 0);
    for (from, word) in chunks.iter().chain([&last]).zip(words) {
        let to = selected.get_mut(end..)?.first_chunk_mut::<64>()?;
        match *word {
            0 => {}
            u64::MAX => (*to, end) = (*from, end + 64),
            word => {
                // The next value overwrites one that is rejected, so no branch depends on the mask.
                let mut kept = 0;
                for (at, value) in from.iter().enumerate() {
                    to[kept % 64] = *value;
                    kept += usize::from(word >> at & 1 == 1);
                }
                end += kept;
            }
        }
    }
    selected.truncate(count);
    (end == count).then(|| Buffer::from_vec(selected))
}

fn selected_validity(valid: &NullBuffer, words: &[u64], count: usize) -> BooleanBufferBuilder {
    let (mut selected, mut start) = (BooleanBufferBuilder::new(count), 0);
    selected.append_n(count, true);
    for (word, valid) in words.iter().zip(valid.inner().bit_chunks().iter_padded()) {
        let mut nulls = word & !valid;
        while nulls != 0 {
            let below = (nulls - 1) & !nulls;
            selected.set_bit(start + (word & below).count_ones() as usize, false);
            nulls &= nulls - 1;
        }
        start += word.count_ones() as usize;
    }
    selected
}
