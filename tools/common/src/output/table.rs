//! Aligned tables, as wide as their rows need. One that is too wide for its terminal is printed as records.

use std::fmt::Write as _;
use std::io::{self, Write};

use client::Column;
use model::DataType;

use super::width::{width, wrap};

/// Rows looked at before the first is printed.
const LOOK_AHEAD: usize = 1_000;
/// Beside long names, the values of a record still get this much room.
const VALUE_WIDTH_MIN: usize = 10;

#[derive(Debug, Default)]
pub(super) struct Table {
    names: Vec<String>,
    right: Vec<bool>,
    widths: Vec<usize>,
    waiting: Vec<Vec<String>>,
    look_ahead: usize,
    begun: bool,
    width_max: Option<usize>,
    /// The number of rows that were printed, if they are printed as records.
    records: Option<u64>,
}

impl Table {
    pub(super) fn new(columns: &[Column], live: bool, width_max: Option<usize>) -> Self {
        let right = |column: &Column| column.data_type.is_numeric();
        Self {
            names: columns.iter().map(|column| column.name.clone()).collect(),
            right: columns.iter().map(right).collect(),
            // What arrives later in a live table shall fit below what came first.
            widths: columns.iter().map(|c| width(&c.name).max(if live { usual(c) } else { 0 })).collect(),
            waiting: Vec::new(),
            look_ahead: LOOK_AHEAD,
            begun: false,
            width_max,
            records: None,
        }
    }

    pub(super) fn row(&mut self, out: &mut impl Write, cells: Vec<String>) -> io::Result<()> {
        self.waiting.push(cells);
        if self.waiting.len() >= self.look_ahead { self.flush(out) } else { Ok(()) }
    }

    /// Prints what waits, and the header if that has not been.
    pub(super) fn flush(&mut self, out: &mut impl Write) -> io::Result<()> {
        for cells in &self.waiting {
            for (known, cell) in self.widths.iter_mut().zip(cells) {
                *known = (*known).max(width(cell));
            }
        }
        let needed = self.widths.iter().map(|width| width + 3).sum::<usize>().saturating_sub(1);
        if !self.begun && self.names.len() > 1 && self.width_max.is_some_and(|max| needed > max) {
            (self.begun, self.records) = (true, Some(0));
        }
        if !self.begun && !self.names.is_empty() {
            self.begun = true;
            self.line(out, &self.names)?;
            let rule: Vec<_> = self.widths.iter().map(|width| "-".repeat(width + 2)).collect();
            writeln!(out, "{}", rule.join("+"))?;
        }
        for cells in std::mem::take(&mut self.waiting) {
            self.records = self.records.map(|count| count + 1);
            match self.records.zip(self.width_max) {
                Some((number, width_max)) => self.record(out, number, &cells, width_max)?,
                None => self.line(out, &cells)?,
            }
        }
        Ok(())
    }

    /// A line for each value, and more for a long one.
    fn record(
        &self,
        out: &mut impl Write,
        number: u64,
        cells: &[String],
        width_max: usize,
    ) -> io::Result<()> {
        let title = format!("-[ row {number} ]");
        writeln!(out, "{title}{}", "-".repeat(width_max.saturating_sub(title.len())))?;
        let widest = self.names.iter().map(|name| width(name)).max().unwrap_or(0).min(width_max / 2);
        let room = width_max.saturating_sub(widest + " | ".len()).max(VALUE_WIDTH_MIN);
        for (name, cell) in self.names.iter().zip(cells) {
            let (names, values) = (wrap(name, widest), wrap(cell, room));
            for index in 0..names.len().max(values.len()) {
                let [name, value] = [&names, &values].map(|lines| lines.get(index).copied().unwrap_or(""));
                let line = format!("{name}{} | {value}", spaces(widest.saturating_sub(width(name))));
                writeln!(out, "{}", line.trim_end_matches(' '))?;
            }
        }
        Ok(())
    }

    fn line(&self, out: &mut impl Write, cells: &[String]) -> io::Result<()> {
        let mut line = String::new();
        for (index, cell) in cells.iter().enumerate() {
            let wanted = self.widths.get(index).copied().unwrap_or(0);
            let pad = wanted.saturating_sub(width(cell));
            let (before, after) = if self.right.get(index) == Some(&true) { (pad, 0) } else { (0, pad) };
            let bar = if index > 0 { "|" } else { "" };
            // Writing to a string cannot fail.
            let _ = write!(line, "{bar} {}{cell}{} ", spaces(before), spaces(after));
        }
        // Lines are compared and pasted: none ends in blanks.
        writeln!(out, "{}", line.trim_end_matches(' '))
    }
}

/// Formats have widths of 16 bits at most; cells do not.
pub(super) fn spaces(count: usize) -> String {
    " ".repeat(count)
}

/// Columns that values of this type usually take.
fn usual(column: &Column) -> usize {
    match column.data_type {
        DataType::Timestamp => 20 + column.precision.digits(),
        DataType::Varchar(n) | DataType::NChar(n) => usize::from(n).min(16),
        DataType::Bool | DataType::TinyInt | DataType::SmallInt => 6,
        DataType::Decimal { precision, .. } => usize::from(precision) + "-0.".len(),
        _ => 12,
    }
}
