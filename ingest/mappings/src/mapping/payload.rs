//! Splits a payload into records by its format.

use std::borrow::Cow;

use ingest::Datum;
use ingest::messages::{JsonTree, MESSAGE_ROWS_MAX, Rejections, bad_payload, check_size};
use model::path::{self, WHOLE};
use model::source::PayloadFormat;
use text::csv::{self, Dialect, Quoting, Splitter, Stop};

/// The part of a payload that becomes one row.
pub enum Record<'a> {
    /// A JSON value.
    Json(JsonTree<'a>),
    /// A whole payload.
    Text(&'a [u8]),
    /// A record of CSV.
    Csv {
        /// Without its line break.
        line: &'a [u8],
        /// Without their quotes.
        cells: csv::Record,
    },
}

impl Record<'_> {
    /// `None` if it is missing, null or an empty cell.
    pub(super) fn field(&self, path: &str) -> Option<Datum<'_>> {
        match self {
            Self::Json(document) => find(document, path)?.datum(),
            Self::Text(whole) | Self::Csv { line: whole, .. } if path == WHOLE => Some(untyped(whole)),
            Self::Text(_) => None,
            Self::Csv { cells, .. } => {
                cells.get(path.parse().ok()?).filter(|cell| !cell.is_empty()).map(untyped)
            }
        }
    }

    /// For the rejected log.
    pub(super) fn text(&self) -> Cow<'_, [u8]> {
        match self {
            Self::Json(document) => document.to_string().into_bytes().into(),
            Self::Text(whole) | Self::Csv { line: whole, .. } => Cow::Borrowed(whole),
        }
    }
}

pub(super) fn find<'a>(document: &'a JsonTree<'a>, path: &str) -> Option<&'a JsonTree<'a>> {
    if path == WHOLE { Some(document) } else { path::find(document, path) }
}

pub(super) fn untyped(bytes: &[u8]) -> Datum<'_> {
    str::from_utf8(bytes).map_or(Datum::Bytes(bytes), |text| Datum::Untyped(text.into()))
}

/// `reads_arrays` says that an array with other items than objects is one record.
pub(super) fn records<'a>(
    format: PayloadFormat,
    reads_arrays: bool,
    payload: &'a [u8],
    rejected: &mut Rejections,
) -> Vec<Record<'a>> {
    let mut records = match format {
        PayloadFormat::Text => return vec![Record::Text(payload)],
        // It clears a retained message.
        _ if payload.is_empty() => return Vec::new(),
        PayloadFormat::Json => json_records(payload, reads_arrays, rejected),
        PayloadFormat::Csv => csv_records(payload, rejected),
    };
    if let (Some(first), Err(error)) =
        (records.get(MESSAGE_ROWS_MAX), check_size("rows", records.len(), MESSAGE_ROWS_MAX))
    {
        rejected.payload(&first.text(), error.about("this row and all behind it"));
        records.truncate(MESSAGE_ROWS_MAX);
    }
    records
}

fn json_records<'a>(payload: &'a [u8], reads_arrays: bool, rejected: &mut Rejections) -> Vec<Record<'a>> {
    match JsonTree::parse(payload, rejected) {
        Ok(JsonTree::Array(items))
            if items.iter().all(JsonTree::is_object)
                || (!reads_arrays && items.iter().any(JsonTree::is_object)) =>
        {
            let objects = items.into_iter().filter(|item| item.require_object(rejected));
            objects.take(MESSAGE_ROWS_MAX + 1).map(Record::Json).collect()
        }
        Ok(document) => vec![Record::Json(document)],
        Err(error) => {
            rejected.payload(payload, error);
            Vec::new()
        }
    }
}

/// Splits by RFC 4180, and skips empty lines. It stops one record past the limit, because a record takes far more memory
/// than a short line.
fn csv_records<'a>(payload: &'a [u8], rejected: &mut Rejections) -> Vec<Record<'a>> {
    let mut rest = payload;
    while let Some(after) = rest.strip_prefix("\u{feff}".as_bytes()) {
        rest = after;
    }
    let dialect = Dialect { delimiter: b',', quote: b'"', is_padded: false };
    let mut splitter = Splitter::new(dialect, Quoting::Strict, usize::MAX);
    let (mut records, mut number) = (Vec::new(), 0);
    while records.len() <= MESSAGE_ROWS_MAX && !rest.is_empty() {
        let before = rest;
        let is_well_quoted = split_record(&mut splitter, &mut rest);
        let line = without_line_breaks(before.split_at(before.len() - rest.len()).0);
        if line.is_empty() {
            continue;
        }
        number += 1;
        if is_well_quoted {
            records.push(Record::Csv { line, cells: splitter.record().clone() });
        } else {
            rejected.payload(line, bad_payload(format_args!("misplaced quote in CSV: record={number}")));
        }
    }
    records
}

/// Consumes one record of `rest`. Returns `false` for an unclosed quote, or for text after a closing quote.
fn split_record(splitter: &mut Splitter, rest: &mut &[u8]) -> bool {
    splitter.clear();
    let mut is_well_quoted = true;
    loop {
        match splitter.split(rest) {
            Stop::TextAfterQuote => is_well_quoted = false,
            Stop::RecordEnd => return is_well_quoted,
            Stop::InputEnd => return is_well_quoted && splitter.finish(),
        }
    }
}

fn without_line_breaks(mut line: &[u8]) -> &[u8] {
    while let [b'\r' | b'\n', rest @ ..] | [rest @ .., b'\r' | b'\n'] = line {
        line = rest;
    }
    line
}

/// An estimate of the memory that a payload takes as a document, as series and as rows together.
#[must_use]
pub fn decoded_bytes(payload: &[u8]) -> usize {
    /// A node of a `BTreeMap`, which the tolerant parser uses.
    const OBJECT_BYTES: usize = 640;
    const ITEM_BYTES: usize = 128;
    let objects = payload.iter().filter(|byte| **byte == b'{').count();
    let items = payload
        .iter()
        .filter(|byte| matches!(**byte, b':' | b',' | b'=' | b';' | b'[' | b'\n' | b'\r'))
        .count();
    3 * payload.len() + objects * OBJECT_BYTES + items * ITEM_BYTES
}
