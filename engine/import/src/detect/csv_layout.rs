//! Detects delimiter, quote and padding by splitting the start of the file in each dialect and comparing the results.

use encoding_rs::Encoding;
use model::{Code, Error, Result};
use text::csv::Dialect;

use super::header::Sample;
use super::{header_shape, stacked_header};
use crate::options::{Delimiter, Options};
use crate::read::csv::CsvReader;
use crate::read::csv_table::{CsvLayout, has_values, is_border};
use crate::read::lines::Lines;
use crate::read::record::{Kind, LINE_BYTES_MAX, Next, Record, is_all_quoted};
use crate::read::source::Source;

/// In order of preference.
const DELIMITERS: &[u8] = b",;\t| ";
const SAMPLE_ROWS: usize = 500;
/// A sample ends after this much of the file, even if its lines were blank.
const SAMPLE_LINES_MAX: usize = 50_000;
const SAMPLE_BYTES_MAX: usize = 4 * LINE_BYTES_MAX;

/// Compared field by field; greater is better.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Score {
    has_columns: bool,
    has_times: bool,
    is_usual_delimiter: bool,
    header_fits: bool,
    rows_that_fit: usize,
    is_single_quoted: bool,
}

pub fn detect(source: &Source, encoding: &'static Encoding, args: &Options) -> Result<CsvLayout> {
    let announced = announced_delimiter(Lines::open(source, encoding))?;
    let given =
        args.delimiter.map(|given| if let Delimiter::Byte(byte) = given { byte } else { b' ' }).or(announced);
    let is_padded = given != Some(b' ') || args.delimiter == Some(Delimiter::Spaces);
    let first_line = args.header_line.unwrap_or(0).max(1 + u64::from(announced.is_some()));
    let (mut best, mut fault): (Option<(Score, CsvLayout)>, _) = (None, None);
    for &delimiter in if given.is_some() { given.as_slice() } else { DELIMITERS } {
        for quote in *b"\"'" {
            let dialect = Dialect { delimiter, quote, is_padded };
            let mut rows = Vec::new();
            if let Err(error) = read_sample(Lines::open(source, encoding), dialect, first_line, &mut rows) {
                // A wrong delimiter can exceed the column limit in a good file.
                if error.code() != Code::TooManyColumns {
                    return Err(error);
                }
                fault.get_or_insert(error);
            }
            if let Some((score, layout)) = evaluate(rows, dialect, args)
                && best.as_ref().is_none_or(|(best, _)| score > *best)
            {
                best = Some((score, layout));
            }
        }
    }
    match (best, fault) {
        (Some((score, layout)), fault) if fault.is_none() || (score.has_columns && score.has_times) => {
            let upper_words = stacked_header::upper_words(Lines::open(source, encoding), &layout)?;
            Ok(CsvLayout { upper_words, ..layout })
        }
        (_, Some(fault)) => Err(fault),
        _ => Err(Error::text(
            Code::CsvCell,
            format!("file={} line={first_line}: there is no header", source.name()),
        )
        .hint("the file is empty from this line on")),
    }
}

/// The delimiter of Excel's first line `sep=;`.
fn announced_delimiter(mut lines: Lines) -> Result<Option<u8>> {
    lines.advance()?;
    Ok(match lines.text().trim_matches('"').as_bytes() {
        [b's' | b'S', b'e' | b'E', b'p' | b'P', b'=', delimiter] => Some(*delimiter),
        _ => None,
    })
}

/// Malformed records are kept as far as they were read: one of them may be the header or the first row.
fn read_sample(mut lines: Lines, dialect: Dialect, first_line: u64, rows: &mut Vec<Record>) -> Result<()> {
    while lines.number() + 1 < first_line && lines.advance()? {}
    let file = lines.file().to_owned();
    let (mut reader, mut record, mut bytes) = (CsvReader::new(lines, dialect), Record::default(), 0);
    let mut read_bytes = 0;
    for _ in 0..SAMPLE_LINES_MAX {
        if rows.len() >= SAMPLE_ROWS || bytes >= 2 * LINE_BYTES_MAX || read_bytes >= SAMPLE_BYTES_MAX {
            break;
        }
        match reader.next(&mut record)? {
            Next::End => return Ok(()),
            Next::Row if record.used() == 0 || is_border(&record) => {}
            _ => {
                bytes += record.memory_bytes();
                rows.push(record.clone());
            }
        }
        read_bytes += reader.record_bytes();
    }
    if rows.is_empty() {
        let text = format!("file={file} line={first_line}: there is no header up to line {}", record.line);
        return Err(Error::text(Code::CsvCell, text).hint("remove the blank lines, or give --header-line"));
    }
    Ok(())
}

fn evaluate(mut rows: Vec<Record>, dialect: Dialect, args: &Options) -> Option<(Score, CsvLayout)> {
    let level_lines = header_shape::merge_levels(&mut rows);
    header_shape::align(&mut rows, dialect.delimiter, args);
    let sample = Sample::new(&rows, args);
    let header = sample.header();
    let first = header.or_else(|| sample.first_data_row())?;
    let score = Score {
        has_columns: sample.width > 1,
        has_times: sample.time_column.is_some(),
        is_usual_delimiter: dialect.delimiter != b' ' || !dialect.is_padded,
        header_fits: header.is_some_and(|header| sample.fits(header)),
        rows_that_fit: rows.iter().filter(|row| sample.fits(row)).count(),
        is_single_quoted: dialect.quote == b'\'',
    };
    // Apostrophes and spaces are common in text, so they need positive evidence.
    let is_quoted = |column| rows.iter().any(|row| row.cell(column).kind == Kind::Quoted);
    let uses_quotes = sample.time_column.is_some_and(is_quoted)
        || header.map_or_else(|| (0..sample.width).any(is_quoted), is_all_quoted);
    let is_convincing = args.delimiter.is_some() || (score.header_fits && score.has_times);
    if (score.is_single_quoted && !uses_quotes) || (!score.is_usual_delimiter && !is_convincing) {
        return None;
    }
    let unit_lines = header.map(|header| sample.unit_lines(header)).unwrap_or_default();
    let above = rows.iter().find(|row| row.line + 1 == first.line && !has_values(row));
    let below = rows.iter().find(|row| unit_lines.first() == Some(&row.line));
    let labeled = below.map_or(0, Record::used).min(sample.width);
    let layout = CsvLayout {
        dialect: Dialect { is_padded: first.was_padded || !score.is_usual_delimiter, ..dialect },
        first: first.clone(),
        has_header: header.is_some(),
        above: Box::new(above.cloned().unwrap_or_default()),
        below: Box::new(below.cloned().unwrap_or_default()),
        upper_words: Vec::new(),
        unit_lines: [unit_lines, level_lines].concat(),
        width: header.map_or(sample.width, |header| header.used().max(labeled)),
        row_width: sample.width,
        omits_last: false,
        selected: None,
        time_column: sample.time_column,
    };
    Some((score, layout))
}
