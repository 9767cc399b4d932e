//! Finds the rows that need no merge although their files overlap in time.
//!
//! Under live writes, consecutive files and memtables overlap at their edges, but each table's rows follow each other. Late
//! rows lie between earlier ones, but seldom replace them.

use std::sync::Arc;

use model::{Result, TableUid};
use query::source::TimeRange;

use super::distinct_times::distinct_tables;
use super::plan::ScanPlan;
use super::row_ranges::{FileRows, table_time};
use crate::file::RowRange;
use crate::memtable::Memtable;

/// Each file is compared with each other, so more files than this are merged without looking.
const FILES_MAX: usize = 64;
/// Tables looked up per acquisition of a memtable's lock.
const TABLES_PER_LOCK: usize = 4_096;

/// Which other input may have rows of a table in the time range that it has in a file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Overlap {
    None,
    File,
    /// Also if a file does too.
    Memtable,
}

/// Takes those tables out of each file whose rows there share no timestamp with another input, as far as that is cheap to tell.
pub(super) fn take_isolated(
    files: &mut Vec<FileRows>,
    memtables: &[(Arc<Memtable>, u64)],
    plan: &ScanPlan,
) -> Result<Vec<FileRows>> {
    if files.len() > FILES_MAX {
        return Ok(Vec::new());
    }
    let overlaps: Vec<Vec<Overlap>> =
        files.iter().map(|file| overlapping(file, files, memtables, plan.owner)).collect::<Result<_>>()?;
    let ranges = files.iter().flat_map(|file| &file.ranges).zip(overlaps.iter().flatten());
    let mut interleaved = Vec::from_iter(
        ranges.filter(|(_, overlap)| **overlap == Overlap::File).map(|(range, _)| range.table),
    );
    interleaved.sort();
    interleaved.dedup();
    let distinct = distinct_tables(files, &interleaved, plan.limit.is_none() && plan.top.is_none())?;
    let mut isolated = Vec::new();
    for (file, overlaps) in files.iter_mut().zip(overlaps) {
        let mut overlaps = overlaps.into_iter();
        let is_isolated = |range: &mut RowRange| match overlaps.next() {
            Some(Overlap::None) => true,
            Some(Overlap::File) => distinct.binary_search(&range.table).is_ok(),
            Some(Overlap::Memtable) | None => false,
        };
        let ranges: Vec<RowRange> = file.ranges.extract_if(.., is_isolated).collect();
        if !ranges.is_empty() {
            isolated.push(file.with_ranges(ranges));
        }
    }
    files.retain(|file| !file.ranges.is_empty());
    Ok(isolated)
}

/// The tables whose rows in `memtables` need a merge, ascending. `files` are those that [`take_isolated`] has left.
pub(super) fn merged_tables(
    files: &[FileRows],
    memtables: &[(Arc<Memtable>, u64)],
    owner: TableUid,
) -> Result<Vec<TableUid>> {
    let meet = |one: Option<TimeRange>, other: Option<TimeRange>| {
        one.zip(other).is_some_and(|(one, other)| !one.intersect(other).is_empty())
    };
    let time_of = |memtable: &Memtable| memtable.summary(owner).map(|summary| summary.time);
    let mut merged: Vec<TableUid> =
        files.iter().flat_map(|file| &file.ranges).map(|range| range.table).collect();
    for (at, (memtable, _)) in memtables.iter().enumerate() {
        merged.extend(memtable.unsorted_tables(owner));
        for (other, _) in
            memtables.iter().take(at).filter(|(other, _)| meet(time_of(other), time_of(memtable)))
        {
            let tables: Vec<TableUid> =
                memtable.table_numbers(owner).ascending().map(|(table, _)| table).collect();
            for tables in tables.chunks(TABLES_PER_LOCK) {
                let [own, others] = [memtable, other].map(|of| of.table_times(owner, tables.iter().copied()));
                let times = tables.iter().zip(own?.into_iter().zip(others?));
                merged.extend(times.filter(|(_, (own, other))| meet(*own, *other)).map(|(table, _)| *table));
            }
        }
    }
    merged.sort();
    merged.dedup();
    Ok(merged)
}

/// The overlap of each range of `file`.
fn overlapping(
    file: &FileRows,
    files: &[FileRows],
    memtables: &[(Arc<Memtable>, u64)],
    owner: TableUid,
) -> Result<Vec<Overlap>> {
    let meet = |one: TimeRange, other: TimeRange| !one.intersect(other).is_empty();
    let time_of = |range: &RowRange| table_time(&file.file, range.table).unwrap_or(TimeRange::ALL);
    let times: Vec<TimeRange> = file.ranges.iter().map(time_of).collect();
    let mut overlaps = vec![Overlap::None; times.len()];
    for other in files.iter().filter(|other| !Arc::ptr_eq(&other.data, &file.data)) {
        let all = other.data.meta.time();
        if !meet(all, file.data.meta.time()) {
            continue;
        }
        for ((range, time), overlaps) in file.ranges.iter().zip(&times).zip(&mut overlaps) {
            if *overlaps == Overlap::None
                && meet(all, *time)
                && table_time(&other.file, range.table).is_some_and(|t| meet(t, *time))
            {
                *overlaps = Overlap::File;
            }
        }
    }
    for (memtable, _) in memtables {
        let mut found = Vec::with_capacity(times.len());
        for ranges in file.ranges.chunks(TABLES_PER_LOCK) {
            found.extend(memtable.table_times(owner, ranges.iter().map(|range| range.table))?);
        }
        for ((other, time), overlaps) in found.into_iter().zip(&times).zip(&mut overlaps) {
            if other.is_some_and(|other| meet(other, *time)) {
                *overlaps = Overlap::Memtable;
            }
        }
    }
    Ok(overlaps)
}
