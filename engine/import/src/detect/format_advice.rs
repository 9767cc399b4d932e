//! Finds a `--time-format` for a notation that is not detected, such as `25.01.2026 kl. 08:00`.

use super::profile::ColumnProfile;
use crate::message::shell_word;
use crate::parse::calendar::{DateOrder, pattern};
use crate::parse::time_format::TimeFormat;
use crate::read::Input;
use crate::read::block::Block;

/// A hint with the patterns that are made from the first value of `column`, and read nearly all of its first cells.
pub fn of(input: &Input, column: &ColumnProfile) -> Option<String> {
    // In a file of one column, the value is a whole line.
    let value = &column.first.as_ref().filter(|_| input.names.len() > 1)?.text;
    let fields: Vec<_> =
        value.split(|c: char| !c.is_ascii_digit()).filter(|field| !field.is_empty()).collect();
    let orders: &[_] = match fields[..] {
        [year, _, _, ..] if year.len() == 4 => &[DateOrder::Ymd],
        // Without its century or a time of day, it may be a version or an address.
        [_, _, year, ..] if year.len() == 4 || fields.len() > 4 => &[DateOrder::Dmy, DateOrder::Mdy],
        _ => return None,
    };
    let formats = orders.iter().filter_map(|order| pattern(value, *order).parse::<TimeFormat>().ok());
    let mut formats: Vec<_> = formats.filter(|format| format.parse(value).is_some()).collect();
    if formats.is_empty() {
        return None;
    }
    let mut block = Block::default();
    input.reader().ok()?.next(&mut block).ok()?;
    formats.retain(|format| {
        let cells = (0..block.rows()).map(|row| block.row(row).cell(column.index).trimmed());
        cells.filter(|cell| format.parse(cell).is_some()).count() * 10 > block.rows() * 9
    });
    let patterns: Vec<_> = formats.iter().map(|format| shell_word(format.as_str())).collect();
    // The pattern takes the name of a zone for mere text.
    let zone =
        if value.ends_with(char::is_alphabetic) { ", with --tz if the value names a zone" } else { "" };
    (!patterns.is_empty()).then(|| format!("give --time-format {}{zone}", patterns.join(" or ")))
}
