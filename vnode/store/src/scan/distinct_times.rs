//! Finds the tables whose rows in several files interleave, but never have the same timestamp.
//!
//! That is how late rows arrive. No row replaces another, so a scan without an order needs no merge.

use std::ops::Range;
use std::sync::Arc;

use model::{ColumnId, Result, TableUid};

use super::row_ranges::{FileRows, table_rows};
use crate::file::{Caching, ColumnReader, OpenFile, damaged};

/// One step of a scan compares about this many rows. Later scans go on with the other tables.
const STEP_ROWS_MAX: u64 = 1 << 24;
/// A table's timestamps are held in memory, except for those in the file that has most.
const HELD_ROWS_MAX: u64 = 1 << 18;

/// Those of the ascending `tables` that are known to have no timestamp in two of `files`. With `may_read`, it compares the
/// timestamps of tables that no earlier scan has compared, and blocks.
pub(super) fn distinct_tables(
    files: &[FileRows],
    tables: &[TableUid],
    may_read: bool,
) -> Result<Vec<TableUid>> {
    let Some(largest) = files.iter().max_by_key(|rows| rows.data.meta.rows) else { return Ok(Vec::new()) };
    let (numbers, mut results, mut unknown) =
        (Vec::from_iter(files.iter().map(|rows| rows.file.number)), Vec::new(), Vec::new());
    let known = largest.file.comparisons.lock();
    for &table in tables {
        match known.get(&numbers, table) {
            Some(are_distinct) => results.push((table, are_distinct)),
            None => unknown.push(table),
        }
    }
    drop(known);
    // A merge of whole files reads the same timestamps.
    if may_read
        && !unknown.is_empty()
        && files.iter().all(|rows| rows.is_within_time && !rows.data.is_remote())
    {
        let compared = compare(files, &unknown)?;
        largest.file.comparisons.lock().extend(&numbers, &compared);
        results.extend(compared);
        results.sort();
    }
    Ok(results.into_iter().filter_map(|(table, are_distinct)| are_distinct.then_some(table)).collect())
}

/// Compares all rows of each table, whichever of them the scan needs, so that the results hold for every scan.
fn compare(files: &[FileRows], tables: &[TableUid]) -> Result<Vec<(TableUid, bool)>> {
    let mut readers = files.iter().map(|rows| Timestamps::new(&rows.file)).collect::<Result<Vec<_>>>()?;
    let (mut results, mut held, mut rows_left) = (Vec::new(), Vec::new(), STEP_ROWS_MAX);
    for &table in tables {
        let rows_of = |reader: &Timestamps| table_rows(&reader.file, table).map_or(0..0, |entry| entry.rows);
        let mut parts = Vec::from_iter(readers.iter_mut().map(|reader| (rows_of(reader), reader)));
        parts.sort_by_key(|(rows, _)| count(rows));
        let Some((most, reader)) = parts.pop() else { break };
        let held_rows: u64 = parts.iter().map(|(rows, _)| count(rows)).sum();
        if held_rows > HELD_ROWS_MAX || held_rows + count(&most) > rows_left {
            continue;
        }
        rows_left -= held_rows + count(&most);
        held.clear();
        for (rows, reader) in parts {
            reader.visit(rows, |ticks| held.extend_from_slice(ticks))?;
        }
        held.sort();
        let mut are_distinct = held.is_sorted_by(|one, next| one < next);
        reader.visit(most, |ticks| are_distinct &= are_disjoint(&held, ticks))?;
        results.push((table, are_distinct));
    }
    Ok(results)
}

const fn count(rows: &Range<u64>) -> u64 {
    rows.end - rows.start
}

/// Both are ascending.
fn are_disjoint(few: &[i64], many: &[i64]) -> bool {
    let Some((first, last)) = many.first().zip(many.last()) else { return true };
    let later = few.get(few.partition_point(|tick| tick < first)..).unwrap_or_default();
    later.iter().take_while(|tick| *tick <= last).all(|tick| many.binary_search(tick).is_err())
}

/// The timestamps of one file, which are read in ascending rows.
struct Timestamps {
    file: Arc<OpenFile>,
    reader: ColumnReader,
}

impl Timestamps {
    const INVALID: &str = "timestamp column is missing or invalid";

    fn new(file: &Arc<OpenFile>) -> Result<Self> {
        let leaf = file.leaf(ColumnId::TIMESTAMP).ok_or_else(|| damaged(&file.path, Self::INVALID))?;
        Ok(Self { file: Arc::clone(file), reader: ColumnReader::new(file, leaf, Caching::Read)? })
    }

    fn visit(&mut self, mut rows: Range<u64>, mut visit: impl FnMut(&[i64])) -> Result<()> {
        while !rows.is_empty() {
            // The rest of the block serves the next tables.
            let block = self.reader.read_block(rows.start, &(rows.start..u64::MAX))?;
            let part = rows.start..rows.end.min(block.range.end);
            let ticks = block.ticks(&part).filter(|ticks| !ticks.is_empty());
            visit(ticks.ok_or_else(|| damaged(&self.file.path, Self::INVALID))?);
            rows.start = part.end;
        }
        Ok(())
    }
}
