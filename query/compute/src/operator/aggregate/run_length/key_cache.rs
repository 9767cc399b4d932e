//! Remembers the group of each dictionary entry or small integer across batches.
//!
//! This serves keys of which one has too many values for local groups, while any others come in long runs. Each
//! combination of those others has a table that is indexed by the varying key.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray as _, Int32Array, UInt32Array};
use arrow::compute::{cast, take};
use arrow::datatypes::{Int32Type, Int64Type};
use arrow::row::{OwnedRow, Row, RowConverter, SortField};
use arrow_schema::DataType;
use datafusion::common::Result as DfResult;
use hashbrown::HashMap;

use super::dictionary_expr::decoded;
use super::local_groups::steady_runs;
use super::runs::{row_number, shares_keys};

/// The most entries in all tables. Beyond that they would miss the CPU's cache like a hash table.
const ENTRIES_MAX: usize = 1 << 19;
/// Marks an entry without a group.
const UNKNOWN: u32 = u32::MAX;
/// Marks an entry that has been seen, and whose group may not be known.
const SEEN: u32 = u32::MAX - 1;

#[derive(Default)]
pub(super) struct KeyCache {
    /// The index of the varying column, and its dictionary.
    varying: usize,
    dictionary: Option<ArrayRef>,
    /// The values that each table covers, after an entry for NULL.
    values: Range<i64>,
    tables: Vec<Vec<u32>>,
    /// The table for each combination of the other columns.
    table_of: HashMap<OwnedRow, usize>,
    key_bytes: usize,
    /// Set once the tables have proved too large.
    is_off: bool,
}

/// Where the rows of a batch are in the tables.
pub(super) struct Lookup {
    /// The rows and the table of each run.
    runs: Vec<(Range<usize>, usize)>,
    entries: Vec<u32>,
    /// The first row of each combination that the cache had not seen.
    pub(super) new_rows: Vec<u32>,
}

impl KeyCache {
    /// `None` if `columns` do not suit the cache.
    pub(super) fn look_up(&mut self, columns: &[&ArrayRef], rows: usize) -> DfResult<Option<Lookup>> {
        let Some((starts, varying)) = (!self.is_off).then(|| steady_runs(columns)) else { return Ok(None) };
        let &[varying] = varying.as_slice() else { return Ok(None) };
        if columns[varying + 1..].iter().any(|later| shares_keys(later, columns[varying])) {
            return Ok(None);
        }
        let Some(values) = self.cover(varying, columns[varying]) else { return Ok(None) };
        let tables = self.tables_of(columns, &starts)?;
        let length = usize::try_from(self.values.end - self.values.start + 1).unwrap_or(usize::MAX);
        let count = self.table_of.len().max(1);
        if length.saturating_mul(count) > ENTRIES_MAX {
            *self = Self { is_off: true, ..Self::default() };
            return Ok(None);
        }
        self.tables.resize(count, Vec::new());
        let ends = starts.iter().skip(1).map(|start| *start as usize).chain([rows]);
        let runs = starts.iter().zip(ends).map(|(start, end)| *start as usize..end).zip(tables).collect();
        let mut lookup = Lookup { runs, entries: self.entries(&values), new_rows: Vec::new() };
        for (rows, table) in &lookup.runs {
            let table = &mut self.tables[*table];
            table.resize(length, UNKNOWN);
            for (row, entry) in rows.clone().zip(&lookup.entries[rows.clone()]) {
                if table[*entry as usize] == UNKNOWN {
                    table[*entry as usize] = SEEN;
                    lookup.new_rows.push(row_number(row));
                }
            }
        }
        Ok(Some(lookup))
    }

    /// Takes the groups of the new rows from `groups`, and replaces them with the groups of all rows.
    pub(super) fn assign(&mut self, lookup: &Lookup, groups: &mut Vec<usize>) {
        for (row, group) in lookup.new_rows.iter().zip(groups.iter()) {
            let (_, table) = lookup.runs[lookup.runs.partition_point(|(rows, _)| rows.end <= *row as usize)];
            self.tables[table][lookup.entries[*row as usize] as usize] = row_number(*group);
        }
        groups.clear();
        for (rows, table) in &lookup.runs {
            let table = self.tables[*table].as_slice();
            groups.extend(lookup.entries[rows.clone()].iter().map(|entry| table[*entry as usize] as usize));
        }
    }

    pub(super) fn size(&self) -> usize {
        self.tables.iter().map(|table| table.capacity() * size_of::<u32>()).sum::<usize>() + self.key_bytes
    }

    /// Extends `self.values` to the integers or dictionary keys of `column`, and returns those.
    fn cover(&mut self, index: usize, column: &ArrayRef) -> Option<Int32Array> {
        let dictionary = column.as_dictionary_opt::<Int32Type>();
        let entries = dictionary.map(|dictionary| dictionary.values());
        let address = |values: &ArrayRef| Arc::as_ptr(values).addr();
        if index != self.varying || entries.map(address) != self.dictionary.as_ref().map(address) {
            *self = Self { varying: index, dictionary: entries.cloned(), ..Self::default() };
            // A dictionary that serves only one batch would not repay its tables.
            if entries.is_some() {
                return None;
            }
        }
        if let Some(dictionary) = dictionary {
            self.values = 0..i64::try_from(dictionary.values().len()).ok()?;
            return Some(dictionary.keys().clone());
        }
        let values = narrowed(column)?;
        self.is_off = values.null_count() != column.null_count();
        let (min, max) =
            arrow::compute::min(&values).zip(arrow::compute::max(&values)).filter(|_| !self.is_off)?;
        let (first, end) = (i64::from(min), i64::from(max) + 1);
        let known = if self.values.is_empty() { first..end } else { self.values.clone() };
        self.values = known.start.min(first)..known.end.max(end);
        let added = usize::try_from(known.start - self.values.start).ok()?;
        // With more, the caller gives up.
        if added > 0 && added.saturating_mul(self.tables.len()) <= ENTRIES_MAX {
            for table in self.tables.iter_mut().filter(|table| !table.is_empty()) {
                table.splice(1..1, std::iter::repeat_n(UNKNOWN, added));
            }
        }
        Some(values)
    }

    /// The table of each run.
    fn tables_of(&mut self, columns: &[&ArrayRef], starts: &[u32]) -> DfResult<Vec<usize>> {
        if columns.len() == 1 {
            return Ok(vec![0; starts.len()]);
        }
        let starts = UInt32Array::from(starts.to_vec());
        let steady = columns.iter().enumerate().filter(|(index, _)| *index != self.varying);
        let steady = steady.map(|(_, column)| decoded(&take(column, &starts, None)?));
        let steady = steady.collect::<DfResult<Vec<_>>>()?;
        let fields = steady.iter().map(|column| SortField::new(column.data_type().clone()));
        let keys = RowConverter::new(fields.collect())?.convert_columns(&steady)?;
        let table = |key: Row<'_>| {
            let next = self.table_of.len();
            *self.table_of.entry(key.owned()).or_insert_with(|| {
                self.key_bytes += key.data().len() + size_of::<(OwnedRow, usize, Vec<u32>)>();
                next
            })
        };
        Ok(keys.iter().map(table).collect())
    }

    #[expect(clippy::cast_possible_truncation, reason = "the values are 32-bit integers")]
    fn entries(&self, values: &Int32Array) -> Vec<u32> {
        let before_first = (self.values.start as i32).wrapping_sub(1);
        let mut entries: Vec<u32> =
            values.values().iter().map(|value| value.wrapping_sub(before_first).cast_unsigned()).collect();
        if let Some(nulls) = values.nulls() {
            (!nulls.inner()).set_indices().for_each(|row| entries[row] = 0);
        }
        entries
    }
}

/// The values of an integer column, with NULL for those that do not fit.
#[expect(clippy::cast_possible_truncation, reason = "all values fit")]
fn narrowed(column: &ArrayRef) -> Option<Int32Array> {
    // Unlike Arrow's cast, this vectorizes.
    if let Some(wide) = column.as_primitive_opt::<Int64Type>()
        && wide.values().iter().fold(0, |all, value| all | value.wrapping_add(1 << 31)) >> 32 == 0
    {
        return Some(wide.unary(|value| value as i32));
    }
    let values = column.data_type().is_integer().then(|| cast(column, &DataType::Int32))?.ok()?;
    values.as_primitive_opt().cloned()
}
