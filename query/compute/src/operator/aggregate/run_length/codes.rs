//! Numbers the distinct combinations of columns that have few values, with lookup tables that fit the CPU's cache.

use arrow::array::{Array, ArrayRef, AsArray as _};

use super::runs::{bit_width, natives, row_number};

/// The most rows in a batch, so that group numbers fit 16 bits.
pub(super) const ROWS_MAX: usize = 1 << 14;
/// The most entries of a table that is indexed by code.
const CODES_MAX: usize = 1 << 14;
/// The hash table is at most half full, because there are at most a quarter as many groups as rows.
const HASH_BITS: u32 = 13;
const UNUSED: u16 = u16::MAX;
/// Rows from which the step between the values of a column is guessed.
const STEP_PROBE_ROWS: usize = 32;

/// The groups of a batch, numbered in the order of their first rows.
pub(super) struct Numbered {
    pub(super) groups: Vec<u16>,
    pub(super) firsts: Vec<u32>,
}

/// A number below `bound` for each row. Rows with the same code have the same values.
struct Codes {
    codes: Vec<u16>,
    bound: usize,
    /// The first row of each code, if all codes are used and they are numbered in that order.
    firsts: Option<Vec<u32>>,
}

/// Groups rows by `columns` within the runs that begin at `starts`. `None` for more than `groups_max` groups, or a
/// column of an unsuitable type.
pub(super) fn number(
    starts: &[u32],
    columns: &[&ArrayRef],
    rows: usize,
    groups_max: usize,
) -> Option<Numbered> {
    let groups_max = groups_max.min(1 << (HASH_BITS - 1));
    if starts.len() > groups_max {
        return None;
    }
    let mut all = (starts.len() > 1).then(|| Codes::of_runs(starts, rows));
    for column in columns {
        let codes = Codes::of_column(column, groups_max)?;
        all = Some(match all {
            Some(all) => all.combined(&codes, groups_max)?,
            None => codes,
        });
    }
    all?.numbered(groups_max)
}

impl Codes {
    fn new(codes: Vec<u16>, bound: usize) -> Self {
        Self { codes, bound, firsts: None }
    }

    fn of_runs(starts: &[u32], rows: usize) -> Self {
        let mut codes = Vec::with_capacity(rows);
        let ends = starts.iter().skip(1).map(|start| *start as usize).chain([rows]);
        ends.zip(0..UNUSED).for_each(|(end, code)| codes.resize(end, code));
        Self::new(codes, starts.len())
    }

    fn of_column(column: &ArrayRef, groups_max: usize) -> Option<Self> {
        let dictionary = column.as_any_dictionary_opt();
        let plain: &dyn Array = dictionary.map_or(column.as_ref(), |dictionary| dictionary.keys());
        let mut all = match (bit_width(plain.data_type()), dictionary.map(|all| all.values().len())) {
            (Some(32), Some(bound)) if bound < CODES_MAX => Self::offsets(&natives(plain), 0, bound),
            (Some(8), _) => Self::new(natives::<u8>(plain).iter().map(|v| u16::from(*v)).collect(), 256),
            (Some(16), _) => Self::hashed(natives::<u16>(plain).iter().map(|v| u64::from(*v)), groups_max)?,
            (Some(32), _) => Self::of_integers(&natives(plain), groups_max)?,
            (Some(64), _) => Self::of_words(&natives(plain), groups_max)?,
            _ => Self::new(plain.as_boolean_opt()?.values().iter().map(u16::from).collect(), 2),
        };
        if let Some(nulls) = plain.nulls().filter(|nulls| nulls.null_count() > 0) {
            let code = u16::try_from(all.bound).ok()?;
            (!nulls.inner()).set_indices().for_each(|row| all.codes[row] = code);
            all.bound += 1;
            all.firsts = None;
        }
        Some(all)
    }

    /// Values are narrowed if their range may be small enough for offsets, because only 32-bit comparisons vectorize
    /// on every CPU.
    #[expect(clippy::cast_possible_truncation, reason = "all distances are below 2^HASH_BITS")]
    fn of_words(values: &[u64], groups_max: usize) -> Option<Self> {
        let base = values.first().map_or(0, |first| first.wrapping_sub(1 << (HASH_BITS - 1)));
        let are_near =
            |values: &[u64]| values.iter().fold(0, |all, v| all | v.wrapping_sub(base)) < 1 << HASH_BITS;
        if !values.chunks(256).all(are_near) {
            return match steps(values) {
                Some(steps) => Self::of_integers(&steps, groups_max),
                None => Self::hashed(values.iter().copied(), groups_max),
            };
        }
        Self::of_integers(&Vec::from_iter(values.iter().map(|v| v.wrapping_sub(base) as i32)), groups_max)
    }

    fn of_integers(values: &[i32], groups_max: usize) -> Option<Self> {
        let (min, max) = values.iter().fold((i32::MAX, i32::MIN), |(min, max), v| (min.min(*v), max.max(*v)));
        match max.abs_diff(min) as usize {
            range if range < groups_max => Some(Self::offsets(values, min, range + 1)),
            _ => Self::hashed(values.iter().map(|v| u64::from(v.cast_unsigned())), groups_max),
        }
    }

    #[expect(clippy::cast_possible_truncation, reason = "offsets are below the bound, except under NULLs")]
    fn offsets(values: &[i32], min: i32, bound: usize) -> Self {
        Self::new(values.iter().map(|v| v.wrapping_sub(min) as u16).collect(), bound)
    }

    /// Not inlined: the loop would otherwise keep its pointers on the stack.
    #[inline(never)]
    fn hashed(values: impl ExactSizeIterator<Item = u64>, groups_max: usize) -> Option<Self> {
        let mut table = [UNUSED; 1 << HASH_BITS];
        let (mut distinct, mut codes) = (Vec::<u64>::new(), vec![0; values.len()]);
        let mut firsts = Vec::<u32>::new();
        for (row, (value, code)) in values.zip(&mut codes).enumerate() {
            let hash = (value ^ (value >> 32)).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> (64 - HASH_BITS);
            let mut slot = usize::try_from(hash).ok()?;
            *code = loop {
                let entry = &mut table[slot % (1 << HASH_BITS)];
                match distinct.get(usize::from(*entry)) {
                    Some(known) if *known == value => break *entry,
                    Some(_) => slot += 1,
                    None if distinct.len() >= groups_max => return None,
                    None => {
                        *entry = u16::try_from(distinct.len()).ok()?;
                        distinct.push(value);
                        firsts.push(row_number(row));
                        break *entry;
                    }
                }
            };
        }
        Some(Self { codes, bound: distinct.len(), firsts: Some(firsts) })
    }

    fn combined(mut self, other: &Self, groups_max: usize) -> Option<Self> {
        let bound = self.bound * other.bound;
        if bound > CODES_MAX {
            let pairs = self.codes.iter().zip(&other.codes);
            return Self::hashed(pairs.map(|(a, b)| u64::from(*a) << 16 | u64::from(*b)), groups_max);
        }
        let radix = u16::try_from(other.bound).ok()?;
        for (code, other) in self.codes.iter_mut().zip(&other.codes) {
            *code = code.wrapping_mul(radix).wrapping_add(*other);
        }
        Some(Self::new(self.codes, bound))
    }

    fn numbered(mut self, groups_max: usize) -> Option<Numbered> {
        if let Some(firsts) = self.firsts.take() {
            return Some(Numbered { groups: self.codes, firsts });
        }
        let (mut table, mut firsts) = (vec![UNUSED; self.bound], Vec::new());
        for (code, row) in self.codes.iter_mut().zip(0..u32::MAX) {
            let group = table.get_mut(usize::from(*code))?;
            if *group == UNUSED {
                *group = u16::try_from(firsts.len()).ok().filter(|_| firsts.len() < groups_max)?;
                firsts.push(row);
            }
            *code = *group;
        }
        Some(Numbered { groups: self.codes, firsts })
    }
}

/// Maps different values to different integers, which are small if the values are a few equal steps apart, as the starts
/// of windows are. `None` if there seems to be no such step.
///
/// A distance is multiplied by the inverse of the step modulo 2^32. That divides a multiple of the step exactly, and is
/// one-to-one for all distances, so a wrong guess costs only time.
#[expect(clippy::cast_possible_truncation, reason = "the distances differ only in the 32 bits that are kept")]
fn steps(values: &[u64]) -> Option<Vec<i32>> {
    let first = *values.first()?;
    let distances =
        values.iter().take(STEP_PROBE_ROWS).map(|v| v.wrapping_sub(first).cast_signed().unsigned_abs());
    let step = distances.fold(0, common_divisor);
    let shift = step.trailing_zeros();
    if step < 2 || shift >= u32::BITS {
        return None;
    }
    let odd = i32::try_from(step >> shift).ok()?;
    let (base, kept) = (first.wrapping_sub(1_u64 << (31 + shift)), u64::from(u32::MAX) << shift);
    let fit = |values: &[u64]| values.iter().fold(0_u64, |all, v| all | v.wrapping_sub(base)) & !kept == 0;
    // Newton's method doubles the number of correct bits, of which there are three at first.
    let inverse = (0..4).fold(odd, |x: i32, _| x.wrapping_mul(2_i32.wrapping_sub(odd.wrapping_mul(x))));
    let count = move |v: &u64| ((v.wrapping_sub(first) >> shift) as i32).wrapping_mul(inverse);
    values.chunks(256).all(fit).then(|| values.iter().map(count).collect())
}

/// The greatest one, by Euclid's algorithm.
fn common_divisor(one: u64, other: u64) -> u64 {
    if one == 0 { other } else { common_divisor(other % one, one) }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::Int64Array;

    use super::*;

    #[test]
    fn wide_integers_share_a_group_only_if_they_are_equal() {
        for [a, b, c] in [
            [-1, 0, 900],
            [i64::MAX, i64::MIN, i64::MAX - 1],
            [5, 5 + (1 << 32), 6],
            [0, -(1 << 12), (1 << 12) - 1],
            [0, 1 << 12, -(1 << 12)],
            [60_000, -180_000, 120_000],
            [60_000, 60_001, 120_000],
            [60_000, 60_032, 120_000],
            [60_000, 60_000 + (1 << 37), 120_000],
            [0, 1 << 36, -60_000],
            [0, -(1 << 36), 60_000],
            [i64::MAX, i64::MIN + 59_999, i64::MAX - 60_000],
        ] {
            // The second value comes late, after a whole chunk of near ones.
            let values = [a, c].repeat(200).into_iter().chain([b, a, b]);
            let column: ArrayRef = Arc::new(Int64Array::from_iter_values(values));
            let numbered = number(&[0], &[&column], 403, 1_000).unwrap();
            assert_eq!(numbered.firsts, [0, 1, 400]);
            assert_eq!(numbered.groups[398..], [0, 1, 2, 0, 2]);
        }
    }

    #[test]
    fn the_starts_of_windows_are_counted_in_steps() {
        for step in [7_i64, 1_024, 60_000, 86_400_000, 60_000_000_000] {
            let counts = [0, 2, 5, -1, 0, -9, 24];
            let starts =
                counts.map(|count: i32| (1_767_225_600_123 + i64::from(count) * step).cast_unsigned());
            assert_eq!(steps(&starts).unwrap(), counts, "{step}");
        }
        assert!(steps(&[5, 5]).is_none() && steps(&[0, 9_000, 9_001]).is_none());
    }
}
