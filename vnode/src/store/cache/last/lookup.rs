//! Last cache lookups. They return a few rows over which LAST and LAST_ROW give the same result as over all rows.

use std::ops::Range;
use std::sync::Arc;

use arrow_array::{ArrayRef, Int64Array, new_null_array};
use arrow_schema::ArrowError;
use model::{ColumnId, Error, Result, TableUid};
use query::source::{LatestRow, TimeRange};

use super::layout::{Layout, array};
use super::page::{NEVER, PAGE_BITS, Page};
use super::rows::{LastRows, locate};
use crate::store::rows::{MergedBatch, Projection, ReadColumn, Run, Selection};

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
        tables: &mut Selection,
    ) -> Option<CacheHits> {
        let choices: Option<Vec<Choice>> = requested.iter().map(|row| self.choice(row)).collect();
        let choices = choices?;
        let pages: Vec<(u64, Arc<Page>)> = self.pages.into_iter().collect();
        let (mut rows, mut answered, mut rest) = (Vec::new(), 0, Vec::new());
        let mut answers = |number: usize, at: usize| {
            let page = pages.get(number).map(|(_, page)| page);
            let found = page.is_some_and(|page| {
                let rows_before = rows.len();
                let answers = find(&self.layout, page, (number, at), &choices, time, &mut rows);
                if !answers {
                    rows.truncate(rows_before);
                }
                answers
            });
            answered += usize::from(found);
            found
        };
        match &*tables {
            Selection::All(_) => {
                for (number, (page, held)) in pages.iter().enumerate() {
                    for (at, low) in held.tables().iter().enumerate() {
                        if !answers(number, at) {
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
                    if !at.is_some_and(|at| answers(number, at)) {
                        rest.push(*table);
                    }
                }
            }
        }
        if answered == 0 {
            return None;
        }
        let (Selection::All(directory) | Selection::Listed(_, directory)) = &*tables;
        let rest = Selection::listed(rest, directory.clone());
        let tables = std::mem::replace(tables, rest);
        Some(CacheHits { layout: self.layout, pages, rows, tables })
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

/// Appends the rows of one table within `time` that `choices` need. Returns false if the table must be scanned.
fn find(
    layout: &Layout,
    page: &Page,
    (number, at): (usize, usize),
    choices: &[Choice],
    time: TimeRange,
    rows: &mut Vec<Row>,
) -> bool {
    let last = page.last_tick(at);
    if last == NEVER || last < time.first {
        return true;
    }
    let (Ok(number), Ok(low)) = (u32::try_from(number), u8::try_from(at)) else { return false };
    if last > time.last_inclusive {
        return false;
    }
    let row = |column| Row { page: number, at: low, column };
    rows.push(row(None));
    let first = rows.len();
    for Choice { column, alone } in choices {
        let Some((column, narrow)) = column.and_then(|column| Some((column, u16::try_from(column).ok()?)))
        else {
            continue;
        };
        let value = page.last_value(layout, at, column);
        match value.exists {
            true if value.time == last || value.time < time.first => {}
            true if *alone => {
                let others = rows.get(first..).unwrap_or_default();
                if !others.iter().any(|other| other.column == Some(narrow)) {
                    rows.push(row(Some(narrow)));
                }
            }
            false if value.time <= time.first => {}
            _ => return false,
        }
    }
    true
}

impl CacheHits {
    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Builds a batch from a range of the hits.
    pub(crate) fn rows(&self, range: Range<usize>, projection: &Projection) -> Result<MergedBatch> {
        let rows = self.rows.get(range).unwrap_or_default();
        let mut runs: Vec<Run> = Vec::new();
        for (end, row) in (1..).zip(rows) {
            let Some((number, page)) = self.pages.get(row.page as usize) else { continue };
            let low = page.tables().get(usize::from(row.at)).copied().unwrap_or_default();
            let table = TableUid(number << PAGE_BITS | u64::from(low));
            match runs.last_mut() {
                Some(run) if run.table == table => run.end = end,
                _ => runs.push(Run { table, end }),
            }
        }
        let columns = projection.columns.iter().map(|column| self.column(rows, column));
        let columns = columns.collect::<Result<_, ArrowError>>();
        let columns =
            columns.map_err(|e| Error::internal("cannot build a batch from the last cache").caused_by(e))?;
        Ok(MergedBatch { columns, runs, rows: rows.len() })
    }

    fn column(&self, rows: &[Row], requested: &ReadColumn) -> Result<ArrayRef, ArrowError> {
        let page = |row: &Row| self.pages.get(row.page as usize).map(|(_, page)| page);
        if requested.id == ColumnId::TIMESTAMP {
            let ticks = rows.iter().map(|row| {
                let (page, at) = (page(row)?, usize::from(row.at));
                Some(match row.column {
                    None => page.last_tick(at),
                    Some(column) => page.last_value(&self.layout, at, usize::from(column)).time,
                })
            });
            return arrow::compute::cast(&ticks.collect::<Int64Array>(), &requested.data_type);
        }
        let Some(column) = self.layout.column(requested.id) else {
            return Ok(new_null_array(&requested.data_type, rows.len()));
        };
        let values = rows.iter().map(|row| {
            let (page, at) = (page(row)?, usize::from(row.at));
            let is_of_row = match row.column {
                None => page.last_value(&self.layout, at, column).time == page.last_tick(at),
                Some(only) => usize::from(only) == column,
            };
            page.value(&self.layout, at, column).filter(|_| is_of_row)
        });
        array(&requested.data_type, rows.len(), values)
    }
}
