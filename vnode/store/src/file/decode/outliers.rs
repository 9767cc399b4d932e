//! Finds the few rows of a block that are neither NULL nor its most common value.

use arrow_buffer::BooleanBufferBuilder;

use super::bit_pack::word_at;

/// At most 1/n of the rows of a sparse block are outliers.
const ROWS_PER_OUTLIER_MIN: usize = 16;
/// A shorter block is not worth the search.
const ROWS_MIN: usize = 64;
/// The common value must be that of three quarters of this many samples.
const SAMPLES: usize = 16;
/// Values are compared in groups of this size, without a branch within a group.
const GROUP_VALUES: usize = 16;

/// The most outliers of a sparse block of `rows` rows; `None` if such a block cannot be sparse.
pub(crate) fn outliers_max(rows: usize) -> Option<usize> {
    (ROWS_MIN..=usize::from(u16::MAX)).contains(&rows).then_some(rows / ROWS_PER_OUTLIER_MIN)
}

/// The values of a sparse block.
#[derive(Debug)]
pub(crate) struct Outliers<T> {
    /// The common value, followed by the outliers. Empty if all rows are NULL.
    pub(crate) values: Vec<T>,
    /// The row of each outlier, ascending.
    pub(crate) rows: Vec<u16>,
}

impl<T: Copy + PartialEq> Outliers<T> {
    /// `stored` has a value for each of `rows` rows that is not NULL. Values that compare equal must have the same bits.
    /// `None` if the block is not sparse.
    pub(crate) fn find(stored: &[T], rows: usize, validity: Option<&BooleanBufferBuilder>) -> Option<Self> {
        let count_max = outliers_max(rows)?;
        let Some(first) = stored.first() else { return Some(Self { values: Vec::new(), rows: Vec::new() }) };
        let common = if stored.len() <= count_max { *first } else { most_common(stored)? };
        let positions = positions_of_others(stored, common, count_max)?;
        let mut values = Vec::with_capacity(positions.len() + 1);
        values.push(common);
        for position in &positions {
            values.push(*stored.get(*position)?);
        }
        let rows = match validity {
            Some(validity) => rows_of(&positions, validity.as_slice())?,
            None => positions.iter().map(|row| u16::try_from(*row).ok()).collect::<Option<Vec<u16>>>()?,
        };
        Some(Self { values, rows })
    }
}

/// The value that most samples have, if there is one.
fn most_common<T: Copy + PartialEq>(stored: &[T]) -> Option<T> {
    let first = *stored.first()?;
    let samples: [T; SAMPLES] =
        std::array::from_fn(|at| stored.get(at * stored.len() / SAMPLES).copied().unwrap_or(first));
    let is_common = |value: &T| samples.iter().filter(|other| **other == *value).count() >= SAMPLES * 3 / 4;
    samples.iter().copied().take(SAMPLES / 4 + 1).find(is_common)
}

/// Where `stored` differs from `common`; `None` if that is more than `count_max` times.
fn positions_of_others<T: Copy + PartialEq>(stored: &[T], common: T, count_max: usize) -> Option<Vec<usize>> {
    let mut positions = Vec::new();
    let mut add = |start: usize, values: &[T]| {
        positions.extend((start..).zip(values).filter(|(_, value)| **value != common).map(|(at, _)| at));
        (positions.len() <= count_max).then_some(())
    };
    let (groups, rest) = stored.as_chunks::<GROUP_VALUES>();
    for (number, group) in groups.iter().enumerate() {
        if group.iter().fold(false, |differs, value| differs | (*value != common)) {
            add(number * GROUP_VALUES, group.as_slice())?;
        }
    }
    add(groups.len() * GROUP_VALUES, rest)?;
    Some(positions)
}

/// The rows of the stored values at the ascending `positions`. `None` if `validity` has too few set bits.
fn rows_of(positions: &[usize], validity: &[u8]) -> Option<Vec<u16>> {
    let mut rows = Vec::with_capacity(positions.len());
    // The lowest set bit of `word`, which begins at row `start`, belongs to the value at `next`.
    let (mut start, mut word, mut next) = (0_usize, word_at(validity, 0), 0_usize);
    for position in positions.iter().copied() {
        while next + word.count_ones() as usize <= position {
            next += word.count_ones() as usize;
            start += 64;
            if start >= 8 * validity.len() {
                return None;
            }
            word = word_at(validity, start);
        }
        while next < position {
            word &= word - 1;
            next += 1;
        }
        rows.push(u16::try_from(start + word.trailing_zeros() as usize).ok()?);
    }
    Some(rows)
}
