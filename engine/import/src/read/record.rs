//! One row of the input, and the limits on its size.

use std::ops::Range;

use model::limits::{COLUMNS_MAX, TAGS_MAX};
use model::{Code, Error};

/// Longest line, or record of several lines, as UTF-8. The widest table row fits even as hexadecimal or JSON.
pub const LINE_BYTES_MAX: usize = 4 << 20;
/// Most cells of a record: all columns and tags of the widest table, and `tbname`.
pub const CELLS_MAX: usize = COLUMNS_MAX + TAGS_MAX + 1;

pub fn line_too_long(file: &str, line: u64) -> Error {
    Error::text(
        Code::RowTooLong,
        format!("line is too long: file={file} line={line} bytes_max={LINE_BYTES_MAX}"),
    )
    .hint("check that the file is text with one row per line")
}

pub fn too_many_cells(file: &str, line: u64) -> Error {
    Error::with(Code::TooManyColumns, format!("file={file} line={line} columns_max={CELLS_MAX}"))
        .hint(format!("a table has at most {COLUMNS_MAX} columns and {TAGS_MAX} tags; split the file"))
}

/// What a reader found.
#[derive(Debug)]
pub enum Next {
    Row,
    /// A line that is not data, such as a comment.
    Ignored,
    /// A malformed line. Reading can continue after it.
    Bad(Error),
    End,
}

/// How a cell was written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Kind {
    /// CSV without quotes. An empty bare cell is NULL, in every format.
    #[default]
    Bare,
    /// CSV in quotes.
    Quoted,
    /// A JSON or Parquet string.
    String,
    /// A number of JSON, Parquet or a workbook, always with a decimal point.
    Number,
    /// A JSON or Parquet boolean.
    Bool,
}

impl Kind {
    pub const COUNT: usize = Self::Bool as usize + 1;
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Cell<'a> {
    pub text: &'a str,
    pub kind: Kind,
}

impl<'a> Cell<'a> {
    /// The text without surrounding white space.
    pub fn trimmed(self) -> &'a str {
        match self.text.as_bytes() {
            [b'!'..=b'~'] | [b'!'..=b'~', .., b'!'..=b'~'] => self.text,
            _ => self.text.trim(),
        }
    }

    pub fn is_blank(self) -> bool {
        self.trimmed().is_empty()
    }
}

/// The cells of one row. Its buffers are reused from row to row.
#[derive(Clone, Debug, Default)]
pub struct Record {
    /// The line on which it starts, from 1; for Parquet, the row number.
    pub line: u64,
    /// Whether a quoted cell contains a line break.
    pub is_multiline: bool,
    /// Whether blanks around a cell were removed.
    pub was_padded: bool,
    pub(super) text: String,
    pub(super) spans: Vec<(Range<usize>, Kind)>,
}

impl Record {
    pub(super) fn start(&mut self, line: u64) {
        (self.line, self.is_multiline, self.was_padded) = (line, false, false);
        self.text.clear();
        self.spans.clear();
    }

    pub fn len(&self) -> usize {
        self.spans.len()
    }

    pub fn memory_bytes(&self) -> usize {
        self.text.len() + size_of_val(self.spans.as_slice())
    }

    /// The cell of a column; NULL past the end.
    pub fn cell(&self, column: usize) -> Cell<'_> {
        let Some((span, kind)) = self.spans.get(column) else { return Cell::default() };
        Cell { text: self.text.get(span.start..span.end).unwrap_or_default(), kind: *kind }
    }

    pub fn cells(&self) -> impl Iterator<Item = Cell<'_>> {
        (0..self.len()).map(|column| self.cell(column))
    }

    /// The number of cells up to the last one that is not blank.
    pub fn used(&self) -> usize {
        (0..self.len()).rfind(|column| !self.cell(*column).is_blank()).map_or(0, |last| last + 1)
    }

    /// Sets a cell, filling any gap before it with NULL.
    pub fn set(&mut self, column: usize, text: &str, kind: Kind) {
        let span = (self.text.len()..self.text.len() + text.len(), kind);
        self.text.push_str(text);
        match self.spans.get_mut(column) {
            Some(slot) => *slot = span,
            None => {
                self.spans.resize(column, (0..0, Kind::Bare));
                self.spans.push(span);
            }
        }
    }

    /// Inserts an empty cell, quoted like the first.
    pub fn insert_blank(&mut self, column: usize) {
        let (column, kind) = (column.min(self.len()), self.cell(0).kind);
        self.spans.insert(column, (0..0, kind));
    }

    pub fn remove_first(&mut self) {
        if !self.spans.is_empty() {
            self.spans.remove(0);
        }
    }
}

/// Whether the writer quoted every cell, needed or not.
pub fn is_all_quoted(row: &Record) -> bool {
    row.len() > 0 && row.cells().all(|cell| cell.kind == Kind::Quoted)
}
