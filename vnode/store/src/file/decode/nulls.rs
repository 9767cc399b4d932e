//! Pages store no values for NULLs, but Arrow arrays have a slot for each row.

use arrow_buffer::{BooleanBufferBuilder, NullBuffer};

use super::bit_pack::{mask, word_at};

/// With at least this many rows for each NULL, the values between two NULLs are moved at once.
const ROWS_PER_NULL_MIN: usize = 24;
/// With at least this many rows for each value, the values are moved one by one.
const ROWS_PER_VALUE_MIN: usize = 8;

/// For each byte of a validity bitmap and each of its bits, the number of set bits below that one. The last entry
/// counts all of them.
static RANKS: [[u8; 9]; 256] = {
    let mut ranks = [[0; 9]; 256];
    let mut at = 0;
    while at < 256 * 8 {
        let (byte, bit) = (at / 8, at % 8);
        ranks[byte][bit + 1] = ranks[byte][bit] + if (byte >> bit) & 1 == 1 { 1 } else { 0 };
        at += 1;
    }
    ranks
};

/// Collects the validity of consecutive pages. It allocates nothing until a page has a NULL.
#[derive(Debug)]
pub(crate) struct Validity {
    bits: Option<BooleanBufferBuilder>,
    len: usize,
    capacity: usize,
}

impl Validity {
    pub(crate) fn new(capacity: usize) -> Self {
        Self { bits: None, len: 0, capacity }
    }

    pub(crate) fn push(&mut self, rows: usize, nulls: Option<&NullBuffer>) {
        match (nulls, &mut self.bits) {
            (None, None) => {}
            (None, Some(bits)) => bits.append_n(rows, true),
            (Some(nulls), bits) => {
                let bits = bits.get_or_insert_with(|| BooleanBufferBuilder::new(self.capacity));
                bits.append_n(self.len - bits.len(), true);
                bits.append_buffer(nulls.inner());
            }
        }
        self.len += rows;
    }

    pub(crate) fn finish(self) -> Option<BooleanBufferBuilder> {
        self.bits
    }
}

/// Moves the values, one for each set bit of `validity`, to the positions of those bits. A NULL slot gets another
/// value or zero. `values` should have room for whole groups of eight rows. `None` if they do not match the bits.
pub(crate) fn spread<T: Copy + Default>(values: &mut Vec<T>, validity: &BooleanBufferBuilder) -> Option<()> {
    let (bytes, mut next) = (validity.as_slice(), values.len());
    if validity.len().checked_sub(next).is_some_and(|nulls| nulls <= validity.len() / ROWS_PER_NULL_MIN) {
        return spread_runs(values, bytes, validity.len());
    }
    if next <= validity.len() / ROWS_PER_VALUE_MIN {
        return scatter(values, bytes, validity.len());
    }
    values.resize(bytes.len() * 8, T::default());
    // Going backwards overwrites only values that have already moved. The loop has no branch that depends on the
    // data, because scattered NULLs would make it unpredictable.
    for (group, byte) in bytes.iter().enumerate().rev() {
        if next == 0 || next == (group + 1) * 8 {
            break;
        }
        let [ranks @ .., count] = &RANKS[usize::from(*byte)];
        next = next.checked_sub(usize::from(*count))?;
        let from = values.get(next..)?.first_chunk::<8>()?;
        let moved: [T; 8] = std::array::from_fn(|at| from[usize::from(ranks[at] % 8)]);
        *values.get_mut(group * 8..)?.first_chunk_mut::<8>()? = moved;
    }
    values.truncate(validity.len());
    Some(())
}

/// As [`spread`], for `rows` rows of which most are NULL.
fn scatter<T: Copy + Default>(values: &mut Vec<T>, validity: &[u8], rows: usize) -> Option<()> {
    let mut left = values.len();
    values.resize(rows, T::default());
    for start in (0..rows).step_by(64).rev() {
        let mut valid = word_at(validity, start) & mask((rows - start).min(64));
        while let Some(bit) = valid.checked_ilog2() {
            valid ^= 1 << bit;
            left = left.checked_sub(1)?;
            let value = *values.get(left)?;
            *values.get_mut(start + bit as usize)? = value;
        }
    }
    Some(())
}

/// As [`spread`], for `rows` rows of which few are NULL.
fn spread_runs<T: Copy + Default>(values: &mut Vec<T>, validity: &[u8], rows: usize) -> Option<()> {
    // The values before `left` have yet to move to the rows before `end`.
    let (mut left, mut end) = (values.len(), rows);
    values.resize(rows, T::default());
    for start in (0..rows).step_by(64).rev() {
        let mut nulls = !word_at(validity, start) & mask((rows - start).min(64));
        while let Some(bit) = nulls.checked_ilog2() {
            nulls ^= 1 << bit;
            let null = start + bit as usize;
            let first = left.checked_sub(end - null - 1)?;
            values.copy_within(first..left, null + 1);
            (left, end) = (first, null);
        }
    }
    Some(())
}
