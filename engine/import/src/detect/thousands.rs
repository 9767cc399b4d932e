//! Tells thousands separators from decimal marks if each number with a mark has two readings, as `1,120` has.

use std::collections::BTreeSet;

use model::Result;

use super::detected::Detected;
use super::profile::ColumnProfile;
use crate::options::Options;
use crate::parse::number::DecimalMark;
use crate::read::block::Block;

/// Numbers that a column needs on each side of 1,000.
const NUMBERS_MIN: usize = 5;

/// If some column shows that the mark separates thousands, sets the decimal mark in `args` and returns a note.
pub fn settle(detected: &Detected, args: &mut Options) -> Result<Option<String>> {
    let input = &detected.input;
    let Some(layout) = input.csv().filter(|_| args.decimal.is_none() && input.sheet.is_none()) else {
        return Ok(None);
    };
    let columns = detected.values.iter().filter_map(|column| detected.profile.columns.get(*column));
    let numeric: Vec<&ColumnProfile> =
        columns.filter(|column| column.is_majority(column.numbers.count(None))).collect();
    let has = |mark: DecimalMark| numeric.iter().any(|column| column.numbers.has_ambiguous(mark));
    let (separator, mark) = match (has(DecimalMark::Comma), has(DecimalMark::Point)) {
        (true, false) => (',', DecimalMark::Point),
        (false, true) if layout.dialect.delimiter == b';' => ('.', DecimalMark::Comma),
        _ => return Ok(None),
    };
    if numeric.iter().any(|column| column.numbers.evident_mark().is_some()) {
        return Ok(None);
    }
    let mut shapes: Vec<_> = numeric.iter().map(|column| (column.index, Shapes::default())).collect();
    let (mut reader, mut block) = (input.reader()?, Block::default());
    while reader.next(&mut block)? {
        for row in 0..block.rows() {
            for (column, shape) in &mut shapes {
                shape.add(block.row(row).cell(*column).trimmed(), separator);
            }
        }
    }
    if !shapes.iter().any(|(_, shape)| shape.is_grouped()) {
        return Ok(None);
    }
    args.decimal = Some(mark);
    Ok(Some(format!(
        "1{separator}200 is read as 1200, because smaller numbers have no '{separator}'; --decimal selects the decimal mark"
    )))
}

#[derive(Default)]
struct Shapes {
    /// Like `862`. Each counts once, because `-999` may stand for many missing values.
    hundreds: BTreeSet<u16>,
    /// Like `1,123`.
    thousands: usize,
    /// Like `1,120`. A writer that keeps this zero of a fraction would have written `862,000`.
    has_trailing_zero: bool,
    /// Like `1123`.
    has_ungrouped: bool,
}

impl Shapes {
    fn add(&mut self, text: &str, separator: char) {
        let text = text.trim_start_matches('-');
        let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
        match text.split_once(separator) {
            Some((before, after)) if is_digits(before) && is_digits(after) => {
                self.thousands += usize::from(before.len() == 1);
                self.has_trailing_zero |= after.ends_with('0');
            }
            None if is_digits(text) => {
                self.hundreds.extend(text.parse::<u16>().ok().filter(|_| text.len() == 3));
                self.has_ungrouped |= text.len() > 3;
            }
            _ => {}
        }
    }

    fn is_grouped(&self) -> bool {
        self.hundreds.len().min(self.thousands) >= NUMBERS_MIN
            && self.has_trailing_zero
            && !self.has_ungrouped
    }
}
