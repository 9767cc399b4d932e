//! Remembers the group of each combination of dictionary keys and numbers across batches.
//!
//! A combination is packed into one integer. Finding that takes a fraction of the time that copying, hashing and
//! comparing the keys takes. Unlike the key cache, this serves local groups, and any number of varying columns that fit.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray as _};
use arrow::datatypes::{ArrowNativeType, Int32Type};
use datafusion::common::Result as DfResult;
use hashbrown::HashMap;

use super::runs::{bit_width, natives, row_number};
use crate::error::Invariant as _;

/// With more combinations, the table would miss the CPU's cache like that of the keys.
const ENTRIES_MAX: usize = 1 << 14;
/// Combinations of at most this many bits, such as those of one or two tags, index a table instead of being hashed.
const INDEXED_BITS_MAX: usize = 14;
const UNSEEN: u16 = u16::MAX;
/// The most batches that are left out after the memo has not paid.
const PAUSE_BATCHES_MAX: usize = 63;

/// Replaces a list with the groups of some rows of a batch, and adds those that are new to the table.
pub(super) type Intern<'a> = dyn FnMut(&[u32], &mut Vec<usize>) -> DfResult<()> + 'a;

#[derive(Default)]
pub(super) struct KeyMemo {
    /// The dictionaries that the combinations refer to.
    dictionaries: Vec<ArrayRef>,
    /// The index of each combination in `combinations` and `groups`.
    entries: HashMap<u128, u32>,
    /// Takes the place of `entries` for short combinations.
    indexed: Vec<u16>,
    combinations: Vec<u128>,
    groups: Vec<usize>,
    lookups: usize,
    /// The length of the latest pause, and the batches that remain of it.
    pause: usize,
    paused: usize,
}

impl KeyMemo {
    /// Sets `groups` to those of the rows of `sample`, or of all rows. `columns` determine the keys. Returns false,
    /// without calling `intern`, if they do not suit the memo.
    pub(super) fn assign(
        &mut self,
        columns: &[&ArrayRef],
        sample: Option<&[u32]>,
        groups: &mut Vec<usize>,
        intern: &mut Intern<'_>,
    ) -> DfResult<bool> {
        let dictionaries =
            || columns.iter().filter_map(|column| Some(column.as_dictionary_opt::<Int32Type>()?.values()));
        // One number is looked up as fast in the table of the keys.
        if columns.len() < 2 && dictionaries().next().is_none() {
            return Ok(false);
        }
        let address = |values: &ArrayRef| Arc::as_ptr(values).addr();
        if self.groups.len() > ENTRIES_MAX
            || !dictionaries().map(address).eq(self.dictionaries.iter().map(address))
        {
            self.clear();
        }
        if self.paused > 0 {
            self.paused -= 1;
            return Ok(false);
        }
        let Some(widths) = widths(columns) else { return Ok(false) };
        let all = || (0..row_number(columns[0].len())).collect::<Vec<_>>();
        let rows = match sample {
            Some(sample) => sample,
            None => &all(),
        };
        self.dictionaries = dictionaries().cloned().collect();
        self.lookups += rows.len();
        let (mut new_rows, mut entries) = (Vec::new(), Vec::<usize>::with_capacity(rows.len()));
        let (bits, of_rows) = (widths.iter().sum::<usize>(), combinations(columns, &widths, rows));
        if bits <= INDEXED_BITS_MAX {
            self.indexed.resize(1 << bits, UNSEEN);
            for (combination, row) in of_rows.into_iter().zip(rows) {
                let at = usize::try_from(combination).unwrap_or(usize::MAX);
                let entry = self.indexed.get_mut(at).invariant("a combination fits its width")?;
                if *entry == UNSEEN {
                    *entry = u16::try_from(self.combinations.len())
                        .ok()
                        .invariant("short combinations are few")?;
                    new_rows.push(*row);
                    self.combinations.push(combination);
                }
                entries.push(usize::from(*entry));
            }
        } else {
            let mut next = 0;
            for (combination, row) in of_rows.into_iter().zip(rows) {
                // The windows of one table follow each other as those of an earlier table did.
                if self.combinations.get(next) != Some(&combination) {
                    next = *self.entries.entry(combination).or_insert_with(|| {
                        new_rows.push(*row);
                        self.combinations.push(combination);
                        row_number(self.combinations.len() - 1)
                    }) as usize;
                }
                entries.push(next);
                next += 1;
            }
        }
        if !new_rows.is_empty() {
            intern(&new_rows, groups)?;
            self.groups.append(groups);
        }
        groups.clear();
        groups.extend(entries.iter().map(|entry| self.groups[*entry]));
        Ok(true)
    }

    /// Forgets all groups, which is needed when they are numbered anew. Pauses if most lookups have found nothing.
    pub(super) fn clear(&mut self) {
        if self.lookups > 0 {
            let has_paid = self.lookups >= 2 * self.groups.len();
            let pause = if has_paid { 0 } else { (2 * self.pause + 1).min(PAUSE_BATCHES_MAX) };
            *self = Self { pause, paused: pause, ..Self::default() };
        }
    }

    pub(super) fn size(&self) -> usize {
        self.entries.allocation_size()
            + size_of_val(self.indexed.as_slice())
            + self.combinations.capacity() * size_of::<u128>()
            + self.groups.capacity() * size_of::<usize>()
    }
}

/// The bits that each column takes in a combination. `None` if a type has no fixed width, or they are too many.
fn widths(columns: &[&ArrayRef]) -> Option<Vec<usize>> {
    let width = |column: &&ArrayRef| match column.as_dictionary_opt::<Int32Type>() {
        Some(dictionary) => Some((usize::BITS - dictionary.values().len().leading_zeros()) as usize),
        None => Some(bit_width(column.data_type())? + 1),
    };
    let widths: Vec<usize> = columns.iter().map(width).collect::<Option<_>>()?;
    (widths.iter().sum::<usize>() <= u128::BITS as usize).then_some(widths)
}

/// The combination in each of `rows`. It has 0 for NULL, and otherwise the bits of a key or a number plus one.
fn combinations(columns: &[&ArrayRef], widths: &[usize], rows: &[u32]) -> Vec<u128> {
    fn append<N: ArrowNativeType + Into<u128>>(all: &mut [u128], of: &dyn Array, width: usize, rows: &[u32]) {
        let (values, nulls) = (natives::<N>(of), of.nulls());
        for (combination, row) in all.iter_mut().zip(rows) {
            let is_null = nulls.is_some_and(|nulls| nulls.is_null(*row as usize));
            let value: u128 = values[*row as usize].into();
            *combination = *combination << width | if is_null { 0 } else { value + 1 };
        }
    }
    let mut all = vec![0; rows.len()];
    for (column, width) in columns.iter().zip(widths) {
        let plain: &dyn Array = column.as_any_dictionary_opt().map_or(column.as_ref(), |all| all.keys());
        match bit_width(plain.data_type()) {
            Some(8) => append::<u8>(&mut all, plain, *width, rows),
            Some(16) => append::<u16>(&mut all, plain, *width, rows),
            Some(32) => append::<u32>(&mut all, plain, *width, rows),
            _ => append::<u64>(&mut all, plain, *width, rows),
        }
    }
    all
}
