//! Last cache lookups. They return a few rows over which LAST and LAST_ROW give the same result as over all rows.

use std::ops::Range;
use std::sync::Arc;

use arrow_array::{ArrayRef, Int64Array, new_null_array};
use arrow_schema::ArrowError;
use model::invariant::{self, Invariant as _};
use model::{ColumnId, Error, Result, TableUid};
use query::source::{LatestRow, TimeRange};

use super::layout::{Layout, array};
use super::page::{NEVER, PAGE_BITS, Page};
use super::rows::{LastRows, locate};
use crate::cut_offs::CutOffs;
use crate::rows::{MergedBatch, Projection, ReadColumn, Run, Selection};

const IN_PAGE: &str = "a cached row lies within its page";

/// Rows of the tables that need no scan.
#[derive(Debug)]
pub(crate) struct CacheHits {
    layout: Arc<Layout>,
    pages: Vec<(u64, Arc<Page>)>,
    /// Grouped by table.
    rows: Vec<Row>,
    /// Resolves the names and tags of the tables.
    pub(crate) tables: Selection,
}

/// A table's last row or, if `column` is set, an older row of which only that column is cached.
#[derive(Clone, Copy, Debug)]
struct Row {
    page: u32,
    at: u8,
    column: Option<u16>,
}

/// A row that the query needs.
struct Choice {
    /// The row with this column's last non-NULL value; `None` for the last row.
    column: Option<usize>,
    /// The query reads only this column and the timestamp.
    alone: bool,
}

impl LastRows {
    /// Returns the cache hits and leaves only the misses in `tables`; `None` if there are no hits.
    /// [`Selection::All`] requires that every table is cached.
    pub(crate) fn lookup(
        self,
        requested: &[LatestRow],
        time: TimeRange,
        cut_offs: Option<&CutOffs>,
        tables: &mut Selection,
    ) -> Result<Option<CacheHits>> {
        let choices: Option<Vec<Choice>> = requested.iter().map(|row| self.choice(row)).collect();
        let Some(choices) = choices else { return Ok(None) };
        let pages: Vec<(u64, Arc<Page>)> = self.pages.into_iter().collect();
        let (mut rows, mut answered, mut rest) = (Vec::new(), 0, Vec::new());
        let mut answers = |number: usize, at: usize| -> Option<bool> {
            let ((high, page), rows_before) = (pages.get(number)?, rows.len());
            let mut time = time;
            if let Some(cut_offs) = cut_offs {
                let table = TableUid(high << PAGE_BITS | u64::from(*page.tables().get(at)?));
                time.first = time.first.max(cut_offs.of(table));
            }
            let found = find(&self.layout, page, (number, at), &choices, time, &mut rows)?;
            if !found {
                rows.truncate(rows_before);
            }
            answered += usize::from(found);
            Some(found)
        };
        match &*tables {
            Selection::All(_) => {
                for (number, (page, held)) in pages.iter().enumerate() {
                    for (at, low) in held.tables().iter().enumerate() {
                        if !answers(number, at).invariant(IN_PAGE)? {
                            rest.push(TableUid(page << PAGE_BITS | u64::from(*low)));
                        }
                    }
                }
            }
            Selection::Listed(listed, _) => {
                let mut number = 0;
                for table in listed.iter() {
                    let (page, low) = locate(*table);
                    if pages.get(number).is_none_or(|(held, _)| *held != page) {
                        number = pages.partition_point(|(held, _)| *held < page);
                    }
                    let held = pages.get(number).filter(|(held, _)| *held == page);
                    let at = held.and_then(|(_, page)| page.find(low));
                    if !at.map_or(Some(false), |at| answers(number, at)).invariant(IN_PAGE)? {
                        rest.push(*table);
                    }
                }
            }
        }
        if answered == 0 {
            return Ok(None);
        }
        let (Selection::All(directory) | Selection::Listed(_, directory)) = &*tables;
        let rest = Selection::listed(rest, directory.clone());
        let tables = std::mem::replace(tables, rest);
        Ok(Some(CacheHits { layout: self.layout, pages, rows, tables }))
    }

    fn choice(&self, requested: &LatestRow) -> Option<Choice> {
        let column = match requested.with_value_of {
            None | Some(ColumnId::TIMESTAMP) => None,
            Some(id) => Some(self.layout.column(id)?),
        };
        let known = |id: &ColumnId| *id == ColumnId::TIMESTAMP || Some(*id) == requested.with_value_of;
        Some(Choice { column, alone: requested.columns.iter().all(known) })
    }
}

/// Appends the rows of one table within `time` that `choices` need. Returns false if the table must be scanned,
/// and `None` if it lies outside the page.
fn find(
    layout: &Layout,
    page: &Page,
    (number, at): (usize, usize),
    choices: &[Choice],
    time: TimeRange,
    rows: &mut Vec<Row>,
) -> Option<bool> {
    let last = page.last_tick(at)?;
    if last == NEVER || last < time.first {
        return Some(true);
    }
    let (number, low) = (u32::try_from(number).ok()?, u8::try_from(at).ok()?);
    if last > time.last_inclusive {
        return Some(false);
    }
    let row = |column| Row { page: number, at: low, column };
    rows.push(row(None));
    let first = rows.len();
    for Choice { column, alone } in choices {
        let Some(column) = *column else { continue };
        let (narrow, value) = (u16::try_from(column).ok()?, page.last_value(layout, at, column)?);
        match value.exists {
            true if value.time == last || value.time < time.first => {}
            true if *alone => {
                if !rows.iter().skip(first).any(|other| other.column == Some(narrow)) {
                    rows.push(row(Some(narrow)));
                }
            }
            false if value.time <= time.first => {}
            _ => return Some(false),
        }
    }
    Some(true)
}

impl CacheHits {
    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Builds a batch from a range of the hits.
    pub(crate) fn rows(&self, range: Range<usize>, projection: &Projection) -> Result<MergedBatch> {
        let rows = self.rows.get(range).invariant("a batch lies within the hits")?;
        let mut runs: Vec<Run> = Vec::new();
        for (end, row) in (1..).zip(rows) {
            let (number, page) = self.pages.get(row.page as usize).invariant(IN_PAGE)?;
            let low = *page.tables().get(usize::from(row.at)).invariant(IN_PAGE)?;
            let table = TableUid(number << PAGE_BITS | u64::from(low));
            match runs.last_mut() {
                Some(run) if run.table == table => run.end = end,
                _ => runs.push(Run { table, end }),
            }
        }
        let columns = projection.columns.iter().map(|column| self.column(rows, column));
        Ok(MergedBatch { columns: columns.collect::<Result<_>>()?, runs, rows: rows.len() })
    }

    fn column(&self, rows: &[Row], requested: &ReadColumn) -> Result<ArrayRef> {
        let failed = |e: ArrowError| Error::internal("cannot build a batch from the last cache").caused_by(e);
        if requested.id == ColumnId::TIMESTAMP {
            let mut ticks = Vec::with_capacity(rows.len());
            for row in rows {
                ticks.push(self.tick(*row).invariant(IN_PAGE)?);
            }
            return arrow::compute::cast(&Int64Array::from(ticks), &requested.data_type).map_err(failed);
        }
        let Some(column) = self.layout.column(requested.id) else {
            return Ok(new_null_array(&requested.data_type, rows.len()));
        };
        let mut is_valid = true;
        let values = rows.iter().map(|row| {
            let value = self.value(*row, column);
            is_valid &= value.is_some();
            value.flatten()
        });
        let values = array(&requested.data_type, rows.len(), values);
        invariant::ensure(is_valid, IN_PAGE)?;
        values.map_err(failed)
    }

    /// `None` if the row lies outside its page.
    fn tick(&self, row: Row) -> Option<i64> {
        let ((_, page), at) = (self.pages.get(row.page as usize)?, usize::from(row.at));
        match row.column {
            None => page.last_tick(at),
            Some(column) => Some(page.last_value(&self.layout, at, usize::from(column))?.time),
        }
    }

    /// `Some(None)` for NULL, and `None` if the row lies outside its page.
    fn value(&self, row: Row, column: usize) -> Option<Option<&[u8]>> {
        let ((_, page), at) = (self.pages.get(row.page as usize)?, usize::from(row.at));
        let is_of_row = match row.column {
            None => page.last_value(&self.layout, at, column)?.time == page.last_tick(at)?,
            Some(only) => usize::from(only) == column,
        };
        Some(page.value(&self.layout, at, column)?.filter(|_| is_of_row))
    }
}
