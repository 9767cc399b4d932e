//! Consecutive rows of the input, stored so that they can be read column by column.

use std::ops::Range;

use model::{Error, Result};

use super::record::{Cell, Kind, Record};
use super::span::Span;
use super::typed::{TEXT_BYTES_MAX, Typed};
use super::words::Words;
use crate::parse::digits::{Digits, WINDOW_BYTES};

/// Rows whose cells and text stay in the CPU's cache while their columns are read one after the other.
const TILE_ROWS: usize = 128;
/// What a bad line counts towards the size of a block.
const FAULT_BYTES: usize = 256;
const PADDING: &str = match std::str::from_utf8(&[b' '; WINDOW_BYTES]) {
    Ok(spaces) => spaces,
    Err(_) => "",
};

/// Rows with a cell for each column, and the other lines between them. Its buffers are reused.
#[derive(Default)]
pub struct Block {
    pub(super) width: usize,
    /// Ends with [`WINDOW_BYTES`] of padding once the block is complete.
    pub(super) text: String,
    /// Row by row. Empty while all columns are typed and no cell is formatted.
    pub(super) spans: Vec<Span>,
    /// By column. The cells of such a column read as NULL until they are [formatted](Self::format). Only a [`Row`]
    /// has the text of [`Words`] before that.
    pub(super) typed: Vec<Option<Typed>>,
    /// The line on which each row starts, from 1; for Parquet, the row number.
    pub(super) lines: Vec<u64>,
    /// Malformed lines, each with the number of rows before it. Reading can continue after them.
    pub faults: Vec<(usize, Error)>,
    /// Lines that are not data, such as comments.
    pub ignored: LineCount,
    /// Rows in which a quoted cell contains a line break.
    pub multiline: LineCount,
}

impl Block {
    pub fn rows(&self) -> usize {
        self.lines.len()
    }

    pub fn row(&self, index: usize) -> Row<'_> {
        let spans = self.spans.get(index * self.width..(index + 1) * self.width).unwrap_or_default();
        Row { text: &self.text, spans, typed: &self.typed, index, line: self.line(index) }
    }

    #[inline]
    pub fn line(&self, row: usize) -> u64 {
        self.lines.get(row).copied().unwrap_or_default()
    }

    /// All rows, in ranges that are best read one at a time.
    pub fn tiles(&self) -> impl Iterator<Item = Range<usize>> {
        (0..self.rows()).step_by(TILE_ROWS).map(|start| start..self.rows().min(start + TILE_ROWS))
    }

    /// The cells of one column, each with its row.
    #[inline(always)]
    pub fn column(&self, column: usize, rows: Range<usize>) -> impl Iterator<Item = (usize, RawCell<'_>)> {
        let (text, spans, width) = (self.text.as_str(), self.spans.as_slice(), self.width);
        rows.map(move |row| {
            (row, RawCell { text, span: spans.get(row * width + column).copied().unwrap_or_default() })
        })
    }

    /// Visits the cells of one column with their text, even if it is typed. The block does not keep that text.
    #[inline]
    pub fn for_each_cell(
        &self,
        column: usize,
        rows: Range<usize>,
        mut visit: impl FnMut(usize, RawCell<'_>),
    ) -> Result<()> {
        match self.typed(column) {
            None => self.column(column, rows).for_each(|(row, cell)| visit(row, cell)),
            Some(Typed::Words(_)) => rows.for_each(|row| visit(row, self.row(row).raw(column))),
            Some(typed) => {
                let mut text = String::with_capacity(rows.len() * TEXT_BYTES_MAX + WINDOW_BYTES);
                let (first, mut spans) = (rows.start, vec![Span::default(); rows.len()]);
                typed.format(rows.clone(), &mut text, |row, span| {
                    if let Some(own) = spans.get_mut(row - first) {
                        *own = span;
                    }
                })?;
                text.push_str(PADDING);
                rows.zip(spans).for_each(|(row, span)| visit(row, RawCell { text: &text, span }));
            }
        }
        Ok(())
    }

    /// The values of a column that is not text yet.
    #[inline]
    pub fn typed(&self, column: usize) -> Option<&Typed> {
        self.typed.get(column)?.as_ref()
    }

    /// The same for a column of numbered text.
    #[inline]
    pub fn words(&self, column: usize) -> Option<&Words> {
        if let Typed::Words(words) = self.typed(column)? { Some(words) } else { None }
    }

    /// The cell for each code of `words`, which is a column of this block.
    pub fn cells_of(&self, words: &Words) -> Vec<RawCell<'_>> {
        words.spans.iter().map(|span| RawCell { text: &self.text, span: *span }).collect()
    }

    /// Turns those of `columns` that are typed into text.
    pub fn format(&mut self, columns: &[usize]) -> Result<()> {
        for &column in columns {
            self.format_cells(column, 0..self.rows())?;
            if let Some(typed) = self.typed.get_mut(column) {
                *typed = None;
            }
        }
        Ok(())
    }

    /// Gives some cells their text. The column stays typed.
    pub fn format_cells(&mut self, column: usize, rows: impl Iterator<Item = usize>) -> Result<()> {
        let mut rows = rows.peekable();
        if self.typed(column).is_none() || rows.peek().is_none() {
            return Ok(());
        }
        self.allocate_spans();
        let Self { width, text, spans, typed, .. } = self;
        let Some(Some(typed)) = typed.get(column) else { return Ok(()) };
        typed.format(rows, text, |row, span| {
            if let Some(own) = spans.get_mut(row * *width + column) {
                *own = span;
            }
        })?;
        self.pad();
        Ok(())
    }

    /// Gives each cell a span, unless it has one.
    pub(super) fn allocate_spans(&mut self) {
        self.spans.resize(self.rows() * self.width, Span::default());
    }

    pub(super) fn clear(&mut self, width: usize) {
        (self.width, self.ignored, self.multiline) = (width, LineCount::default(), LineCount::default());
        self.text.clear();
        self.spans.clear();
        self.typed.clear();
        self.lines.clear();
        self.faults.clear();
    }

    pub(super) fn bytes(&self) -> usize {
        self.text.len() + size_of_val(self.spans.as_slice()) + self.faults.len() * FAULT_BYTES
    }

    /// Adds a row. Missing cells are NULL, and cells past the last column are dropped.
    pub(super) fn push(&mut self, record: &Record) {
        let base = self.text.len();
        self.text.push_str(&record.text);
        let spans =
            record.spans.iter().map(|(span, kind)| Span::new(base + span.start, base + span.end, *kind));
        self.spans.extend(spans.chain(std::iter::repeat(Span::default())).take(self.width));
        self.lines.push(record.line);
        if record.is_multiline {
            self.multiline.add(record.line);
        }
    }

    pub(super) fn push_fault(&mut self, error: Error) {
        self.faults.push((self.rows(), error));
    }

    /// Removes the rows that start on `lines`, which are in ascending order.
    pub(super) fn leave_out(&mut self, lines: &[u64]) {
        if lines.is_empty() {
            return;
        }
        let is_kept = |line: &u64| lines.binary_search(line).is_err();
        let removed: Vec<_> = (0..self.rows()).filter(|row| !is_kept(&self.line(*row))).collect();
        for (before, _) in &mut self.faults {
            let rows = *before;
            *before -= removed.partition_point(|row| *row < rows);
        }
        let rows = self.spans.chunks(self.width.max(1)).zip(&self.lines);
        self.spans = rows.filter(|(_, line)| is_kept(line)).flat_map(|(spans, _)| spans).copied().collect();
        self.lines.retain(is_kept);
    }

    /// Replaces the cells of the first of `columns` by the cells of all of them, joined by spaces, and `suffix`.
    pub(super) fn join(&mut self, columns: &[usize], suffix: &str) {
        let [first, _, ..] = *columns else { return };
        let mut joined = String::new();
        for index in 0..self.rows() {
            let row = self.row(index);
            joined.clear();
            joined.extend(columns.iter().flat_map(|column| [row.cell(*column).trimmed(), " "]));
            let start = self.text.len();
            self.text.push_str(joined.trim());
            if !suffix.is_empty() && self.text.len() > start {
                self.text.push_str(suffix);
            }
            if let Some(span) = self.spans.get_mut(index * self.width + first) {
                *span = Span::new(start, self.text.len(), span.kind);
            }
        }
    }

    /// Replaces each cell of `column` by the two parts that `edit` makes of its trimmed text, if it makes any.
    pub(super) fn edit(&mut self, column: usize, edit: impl Fn(&str) -> Option<[&str; 2]>) {
        let mut edited = String::new();
        for index in 0..self.rows() {
            let Some(parts) = edit(self.row(index).cell(column).trimmed()) else { continue };
            edited.clear();
            edited.extend(parts);
            let start = self.text.len();
            self.text.push_str(&edited);
            if let Some(span) = self.spans.get_mut(index * self.width + column) {
                *span = Span::new(start, self.text.len(), span.kind);
            }
        }
    }

    /// Keeps the decimal point of such cells from being taken for a thousands separator.
    pub(super) fn mark_bare_cells_as_numbers(&mut self) {
        let bare = self.spans.iter_mut().filter(|span| span.kind == Kind::Bare && span.end > span.start);
        bare.for_each(|span| span.kind = Kind::Number);
    }

    pub(super) fn pad(&mut self) {
        self.text.push_str(PADDING);
    }
}

/// One row of a [`Block`].
#[derive(Clone, Copy)]
pub struct Row<'a> {
    text: &'a str,
    spans: &'a [Span],
    typed: &'a [Option<Typed>],
    index: usize,
    pub line: u64,
}

impl<'a> Row<'a> {
    #[inline(always)]
    pub fn raw(self, column: usize) -> RawCell<'a> {
        let span = match self.typed.get(column) {
            Some(Some(Typed::Words(words))) => words.span(self.index),
            _ => self.spans.get(column).copied(),
        };
        RawCell { text: self.text, span: span.unwrap_or_default() }
    }

    pub fn cell(self, column: usize) -> Cell<'a> {
        self.raw(column).cell()
    }
}

/// A cell in its block. The bytes after it can be loaded too, which saves loops over single bytes.
#[derive(Clone, Copy)]
pub struct RawCell<'a> {
    text: &'a str,
    span: Span,
}

impl<'a> RawCell<'a> {
    #[inline(always)]
    pub fn cell(self) -> Cell<'a> {
        Cell { text: self.text.get(self.span.range()).unwrap_or_default(), kind: self.span.kind }
    }

    #[inline(always)]
    pub fn kind(self) -> Kind {
        self.span.kind
    }

    #[inline(always)]
    pub fn len(self) -> usize {
        (self.span.end - self.span.start) as usize
    }

    #[inline(always)]
    pub fn bytes(self) -> &'a [u8] {
        self.text.as_bytes().get(self.span.range()).unwrap_or_default()
    }

    /// The bytes from the start of the cell, whatever its length.
    #[inline(always)]
    pub fn window(self) -> Option<&'a [u8; WINDOW_BYTES]> {
        let start = self.span.start as usize;
        self.text.as_bytes().get(start..start + WINDOW_BYTES)?.try_into().ok()
    }

    #[inline(always)]
    pub fn digits(self) -> Option<Digits> {
        Digits::read(self.window()?, self.len())
    }

    /// Whether the cell is exactly one of `texts`.
    #[inline(always)]
    pub fn is_in(self, texts: &[String]) -> bool {
        texts.iter().any(|text| text.as_bytes() == self.bytes())
    }

    /// Appends the cell to `out`. Copying a fixed number of bytes is faster than a call of `memcpy`.
    #[inline(always)]
    pub fn append_to(self, out: &mut Vec<u8>) {
        match self.window().and_then(|window| window.first_chunk::<32>()) {
            Some(start) if self.len() <= start.len() => {
                let end = out.len() + self.len();
                out.extend_from_slice(start);
                out.truncate(end);
            }
            _ => out.extend_from_slice(self.bytes()),
        }
    }
}

/// A number of lines, and the first of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LineCount {
    pub count: u64,
    pub first: u64,
}

impl LineCount {
    pub fn add(&mut self, line: u64) {
        self.append(Self { count: 1, first: line });
    }

    /// Adds later lines.
    pub fn append(&mut self, later: Self) {
        if self.count == 0 {
            self.first = later.first;
        }
        self.count += later.count;
    }
}
