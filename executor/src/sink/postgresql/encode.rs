//! Turns items into the data of COPY statements.

use std::ops::Range;

use model::{Error, Result};

use super::connection::failure;
use super::copy::Run;
use super::copy_text::{Target, push_value};
use super::identifier::quote;
use super::mapping::{Cell, Mapping};
use super::table::{Columns, MissingColumns};
use crate::item::Item;

const MISSING_COLUMN_HINT: &str = "add the column, or choose the columns with columns.NAME; createTable adds it unless its \
                                   name is longer than 63 bytes or that of a system column";

/// The rows of one transaction.
#[derive(Default)]
pub(super) struct Encoded {
    pub(super) runs: Vec<Run>,
    /// The index and error of each item that cannot be encoded.
    pub(super) failed: Vec<(usize, Error)>,
    pub(super) missing: MissingColumns,
}

/// A run in the making.
struct OpenRun<'a> {
    /// The column of each cell, and its type if the table has it.
    shape: Vec<(&'a str, Option<Target>)>,
    data: String,
    rows: Vec<(usize, Range<usize>)>,
}

/// Encodes items, each given with its index, for `table`, which is quoted and has `columns`.
pub(super) fn encode<'a>(
    items: impl Iterator<Item = (usize, &'a Item)>,
    mapping: &'a Mapping,
    table: &str,
    columns: &Columns,
) -> Encoded {
    let (mut encoded, mut cells) = (Encoded::default(), Vec::new());
    let mut run = OpenRun::new(&[], columns);
    for (index, item) in items {
        let pushed = mapping.cells(item, &mut cells).and_then(|()| {
            if !run.shape.iter().map(|(column, _)| *column).eq(cells.iter().map(|cell| cell.column)) {
                encoded.runs.extend(std::mem::replace(&mut run, OpenRun::new(&cells, columns)).close(table));
                encoded.note_missing(&cells, columns);
            }
            run.push(index, &cells, table)
        });
        encoded.failed.extend(pushed.err().map(|error| (index, error)));
    }
    encoded.runs.extend(run.close(table));
    encoded
}

impl Encoded {
    fn note_missing(&mut self, cells: &[Cell<'_>], columns: &Columns) {
        for cell in cells.iter().filter(|cell| !columns.contains_key(cell.column)) {
            if self.missing.iter().all(|(name, _)| name != cell.column) {
                self.missing.push((cell.column.to_owned(), cell.column_type));
            }
        }
    }
}

impl<'a> OpenRun<'a> {
    fn new(cells: &[Cell<'a>], columns: &Columns) -> Self {
        let shape = cells.iter().map(|cell| (cell.column, columns.get(cell.column).copied())).collect();
        Self { shape, data: String::new(), rows: Vec::new() }
    }

    fn push(&mut self, index: usize, cells: &[Cell<'_>], table: &str) -> Result<()> {
        let start = self.data.len();
        self.push_line(cells, table).inspect_err(|_| self.data.truncate(start))?;
        self.rows.push((index, start..self.data.len()));
        Ok(())
    }

    fn push_line(&mut self, cells: &[Cell<'_>], table: &str) -> Result<()> {
        let start = self.data.len();
        for (cell, &(column, target)) in cells.iter().zip(&self.shape) {
            match target {
                Some(target) => {
                    push_value(&mut self.data, &cell.value, cell.precision, target).map_err(|problem| {
                        failure(format_args!("the value for column {column} {problem}"))
                            .hint("use a column of type bytea")
                    })?
                }
                None if cell.is_optional => continue,
                None => {
                    return Err(failure(format_args!("table {table} has no column {column}"))
                        .hint(MISSING_COLUMN_HINT));
                }
            }
            self.data.push('\t');
        }
        if self.data.len() == start {
            return Err(failure("the message has no value for any column").hint("correct the templates"));
        }
        self.data.pop();
        self.data.push('\n');
        Ok(())
    }

    fn close(self, table: &str) -> Option<Run> {
        // The table has these columns, so their names are valid.
        let names = self.shape.iter().filter_map(|(column, target)| target.and_then(|_| quote(column).ok()));
        let sql = format!("COPY {table} ({}) FROM STDIN", names.collect::<Vec<_>>().join(", "));
        (!self.rows.is_empty()).then(|| Run { sql, data: self.data.into(), rows: self.rows })
    }
}
