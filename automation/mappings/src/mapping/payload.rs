//! Splits a payload into records by its format.

use std::borrow::Cow;

use csv::{ByteRecord, ReaderBuilder};
use ingest::Datum;
use ingest::messages::{JsonTree, MESSAGE_ROWS_MAX, Rejections, bad_payload, check_size};
use model::source::PayloadFormat;

use super::path::Path;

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
        cells: ByteRecord,
    },
}

impl Record<'_> {
    /// `None` if it is missing, null or an empty cell.
    pub(super) fn field(&self, path: &Path) -> Option<Datum<'_>> {
        match self {
            Self::Json(document) => path.find(document)?.datum(),
            Self::Text(whole) | Self::Csv { line: whole, .. } if path.is_whole() => Some(untyped(whole)),
            Self::Text(_) => None,
            Self::Csv { cells, .. } => {
                cells.get(path.text.parse().ok()?).filter(|cell| !cell.is_empty()).map(untyped)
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
    let mut text = payload;
    while let Some(rest) = text.strip_prefix("\u{feff}".as_bytes()) {
        text = rest;
    }
    let mut reader = ReaderBuilder::new().has_headers(false).flexible(true).from_reader(text);
    let (mut records, mut cells, mut start, mut number) = (Vec::new(), ByteRecord::new(), 0, 0);
    // A flexible reader of bytes in memory has no errors.
    while records.len() <= MESSAGE_ROWS_MAX && reader.read_byte_record(&mut cells).unwrap_or(false) {
        let end = usize::try_from(reader.position().byte()).unwrap_or(text.len());
        let line = without_line_breaks(text.get(start..end).unwrap_or_default());
        (start, number) = (end, number + 1);
        if is_well_quoted(line, &cells) {
            records.push(Record::Csv { line, cells: cells.iter().collect() });
        } else {
            rejected.payload(line, bad_payload(format_args!("misplaced quote in CSV: record={number}")));
        }
    }
    records
}

fn without_line_breaks(mut line: &[u8]) -> &[u8] {
    while let [b'\r' | b'\n', rest @ ..] | [rest @ .., b'\r' | b'\n'] = line {
        line = rest;
    }
    line
}

/// Whether `line` spells `cells`. The reader also accepts an unclosed quote, and text after a closing quote.
fn is_well_quoted(line: &[u8], cells: &ByteRecord) -> bool {
    let rest = cells.iter().try_fold(line, |rest, cell| {
        let after = match rest.strip_prefix(b"\"") {
            Some(quoted) => {
                let spelled = cell.iter().try_fold(quoted, |rest, byte| match byte {
                    b'"' => rest.strip_prefix(b"\"\""),
                    _ => rest.strip_prefix(&[*byte]),
                });
                spelled?.strip_prefix(b"\"")?
            }
            None => rest.strip_prefix(cell)?,
        };
        Some(after.strip_prefix(b",").unwrap_or(after))
    });
    rest.is_some_and(<[u8]>::is_empty)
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
