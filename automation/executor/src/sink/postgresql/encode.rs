//! Turns items into the data of COPY statements.

use std::borrow::Cow;
use std::ops::Range;

use model::{Error, Result};

use super::connection::failure;
use super::copy::Run;
use super::identifier::{BYTES_MAX, quote, shortened, truncated};
use super::mapping::{Cell, Mapping};
use super::table::{ColumnType, Columns, MissingColumns, NarrowColumns};
use super::{copy_binary, copy_text};
use crate::item::Item;

const MISSING_COLUMN_HINT: &str = "add the column, or choose the columns with columns.NAME; createTable adds it unless it \
                                   has the name of a system column, or the table has 1600 columns";

/// The rows of one transaction.
#[derive(Default)]
pub(super) struct Encoded {
    pub(super) runs: Vec<Run>,
    /// The index and error of each item that cannot be encoded.
    pub(super) failed: Vec<(usize, Error)>,
    pub(super) missing: MissingColumns,
    pub(super) narrow: NarrowColumns,
}

/// A run in the making.
struct OpenRun<'a> {
    /// One for each cell.
    shape: Vec<Place<'a>>,
    /// A run starts in the binary format. A row that needs text starts a text run, which lasts until the shape changes.
    is_binary: bool,
    data: Vec<u8>,
    rows: Vec<(usize, Range<usize>)>,
}

/// Where a cell goes.
#[derive(Clone)]
struct Place<'a> {
    /// The cell's own name.
    source: &'a str,
    column: Cow<'a, str>,
    /// `None` if the table lacks the column.
    column_type: Option<ColumnType>,
}

/// Encodes items, each given with its index, for `table`, which is quoted and has `columns`.
pub(super) fn encode<'a>(
    items: impl Iterator<Item = (usize, &'a Item)>,
    mapping: &'a Mapping,
    table: &str,
    columns: &Columns,
) -> Encoded {
    let (mut encoded, mut cells, mut line) = (Encoded::default(), Vec::new(), String::new());
    let mut run = OpenRun::new(Vec::new());
    for (index, item) in items {
        let pushed = mapping.cells(item, &mut cells).and_then(|()| {
            if !run.shape.iter().map(|place| place.source).eq(cells.iter().map(|cell| cell.column)) {
                let shape =
                    cells.iter().map(|cell| Place::of(cell.column, &cells, mapping, columns)).collect();
                encoded.runs.extend(std::mem::replace(&mut run, OpenRun::new(shape)).close(table));
                encoded.note_missing(&cells, &run.shape);
            }
            if run.is_binary {
                if run.push_binary(index, &cells).is_some() {
                    return Ok(());
                }
                let text = OpenRun { is_binary: false, ..OpenRun::new(run.shape.clone()) };
                encoded.runs.extend(std::mem::replace(&mut run, text).close(table));
            }
            encoded.note_narrow(&cells, &run.shape);
            run.push_text(index, &cells, table, &mut line)
        });
        encoded.failed.extend(pushed.err().map(|error| (index, error)));
    }
    encoded.runs.extend(run.close(table));
    encoded
}

impl Encoded {
    /// The run, if one holds all of the items.
    pub(super) fn into_only_run(mut self) -> Option<Run> {
        self.runs.pop().filter(|_| self.runs.is_empty() && self.failed.is_empty())
    }

    /// Whether the table has every column that the rows may need, and those hold their numbers.
    pub(super) fn is_complete(&self) -> bool {
        self.missing.is_empty() && self.narrow.is_empty()
    }

    fn note_narrow(&mut self, cells: &[Cell<'_>], shape: &[Place<'_>]) {
        for (cell, place) in cells.iter().zip(shape) {
            if let Some(wider) = place.column_type.and_then(|it| it.wider_for(&cell.value, cell.column_type))
            {
                self.narrow.insert(place.column.to_string(), wider);
            }
        }
    }

    fn note_missing(&mut self, cells: &[Cell<'_>], shape: &[Place<'_>]) {
        for (cell, place) in cells.iter().zip(shape).filter(|(_, place)| place.column_type.is_none()) {
            if self.missing.iter().all(|(name, _)| *name != place.column) {
                self.missing.push((place.column.to_string(), cell.column_type));
            }
        }
    }
}

impl<'a> Place<'a> {
    /// A user who wrote a long name in CREATE TABLE has the truncated column. It serves if no other cell can mean it.
    fn of(source: &'a str, cells: &[Cell<'_>], mapping: &Mapping, columns: &Columns) -> Self {
        let (short, cut) = (shortened(source), truncated(source));
        let takes_cut = !mapping.adds_columns
            && !columns.contains_key(&*short)
            && columns.contains_key(cut)
            && cells.iter().all(|cell| cell.column == source || truncated(cell.column) != cut);
        let column = if takes_cut { cut.into() } else { short };
        Self { source, column_type: columns.get(&*column).copied(), column }
    }

    fn missing(&self, table: &str) -> Error {
        let Self { source, column, .. } = self;
        let why = if source.len() > BYTES_MAX {
            format!(", which stands for {source} because PostgreSQL's names have at most {BYTES_MAX} bytes")
        } else {
            String::new()
        };
        failure(format_args!("table {table} has no column {column}{why}")).hint(MISSING_COLUMN_HINT)
    }
}

impl<'a> OpenRun<'a> {
    const fn new(shape: Vec<Place<'a>>) -> Self {
        Self { shape, is_binary: true, data: Vec::new(), rows: Vec::new() }
    }

    /// Returns `None` if the row needs the text format, which also reports what is wrong with a row.
    fn push_binary(&mut self, index: usize, cells: &[Cell<'_>]) -> Option<()> {
        let start = self.data.len();
        let fields = self.shape.iter().filter(|place| place.column_type.is_some()).count();
        self.data.extend(i16::try_from(fields).ok().filter(|fields| *fields > 0)?.to_be_bytes());
        let pushed = cells.iter().zip(&self.shape).try_for_each(|(cell, place)| match place.column_type {
            Some(column) => {
                copy_binary::push_value(&mut self.data, &cell.value, cell.precision, column.binary)
            }
            None => cell.is_optional.then_some(()),
        });
        match pushed {
            Some(()) => self.rows.push((index, start..self.data.len())),
            None => self.data.truncate(start),
        }
        pushed
    }

    /// `line` is scratch space.
    fn push_text(&mut self, index: usize, cells: &[Cell<'_>], table: &str, line: &mut String) -> Result<()> {
        line.clear();
        for (cell, place) in cells.iter().zip(&self.shape) {
            match place.column_type {
                Some(ColumnType { text, .. }) => {
                    copy_text::push_value(line, &cell.value, cell.precision, text).map_err(|problem| {
                        failure(format_args!("the value for column {} {problem}", place.column))
                            .hint("use a column of type bytea")
                    })?
                }
                None if cell.is_optional => continue,
                None => return Err(place.missing(table)),
            }
            line.push('\t');
        }
        if line.pop().is_none() {
            return Err(failure("the message has no value for any column").hint("correct the templates"));
        }
        line.push('\n');
        let start = self.data.len();
        self.data.extend_from_slice(line.as_bytes());
        self.rows.push((index, start..self.data.len()));
        Ok(())
    }

    fn close(self, table: &str) -> Option<Run> {
        let Self { shape, is_binary, data, rows } = self;
        // The table has these columns, so their names are valid.
        let names =
            shape.iter().filter_map(|place| place.column_type.and_then(|_| quote(&place.column).ok()));
        let format = if is_binary { " BINARY" } else { "" };
        let sql = format!("COPY {table} ({}) FROM STDIN{format}", names.collect::<Vec<_>>().join(", "));
        (!rows.is_empty()).then(|| Run { sql, is_binary, data: data.into(), rows })
    }
}
