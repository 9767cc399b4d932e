//! Finds the rows inside a JSON document such as `{"unit": "Wh", "data": [{..}, {..}]}`.
//!
//! They are an array whose first element is an object with a time. The document is scanned, and never held in memory.

use std::ops::Range;

use encoding_rs::Encoding;
use model::{Code, Error, Result};

use super::names::TimeName;
use crate::message::{excerpt, list, shell_word};
use crate::options::Options;
use crate::parse::calendar::Calendar;
use crate::parse::epoch::EpochUnit;
use crate::read::decoder::Decoder;
use crate::read::record::LINE_BYTES_MAX;
use crate::read::source::Source;

const DEPTH_MAX: usize = 128;
const ARRAYS_MAX: usize = 64;
/// Keys and values are cut to this length.
const TOKEN_BYTES_MAX: usize = 256;

pub const RESHAPE_HINT: &str = r#"each reading needs its own time; rewrite the file as an array such as [{"time": "2026-01-25 08:00", "value": 1}], or download it as CSV"#;

/// The bytes of the array, in the text as UTF-8. `None` unless the file is a single object that has one.
pub fn rows(
    source: &Source,
    encoding: &'static Encoding,
    args: &Options,
    notes: &mut Vec<String>,
) -> Result<Option<Range<u64>>> {
    let (mut decoder, mut text) = (Decoder::open(source, encoding), String::new());
    let mut scanner = Scanner::default();
    while decoder.read(&mut text)? {
        source.limits().check_stop(source.name())?;
        if text.bytes().try_for_each(|byte| scanner.add(byte, args)).is_none() {
            return Ok(None);
        }
        text.clear();
        if scanner.position > LINE_BYTES_MAX as u64 && !scanner.has_rows() {
            return Ok(None);
        }
    }
    match scanner.found.as_slice() {
        _ if !scanner.is_closed => Ok(None),
        [] if !scanner.has_time && scanner.is_multiline => {
            let text =
                format!("file={} is one JSON object, and has no array of rows with a time", source.name());
            Err(Error::text(Code::CsvCell, text).hint(RESHAPE_HINT))
        }
        [] => Ok(None),
        [(path, bytes)] => {
            notes.push(format!("rows are read from {}; the rest of the document is ignored", excerpt(path)));
            Ok(Some(bytes.clone()))
        }
        [(first, _), ..] => {
            let paths = list(scanner.found.iter().map(|(path, _)| path), ", ");
            let text = format!("file={} has several arrays of rows: {paths}", source.name());
            let first = shell_word(&excerpt(first));
            let hint = if scanner.has_plain_time {
                format!(
                    "import each into its own table, as in `jq {first} FILE | tidemark import - --into DB.TABLE`"
                )
            } else {
                RESHAPE_HINT.to_owned()
            };
            Err(Error::text(Code::CsvCell, text).hint(hint))
        }
    }
}

enum Frame {
    /// With the key of the current member, once it is read.
    Object(Option<String>),
    Array {
        start: u64,
        index: u64,
        has_rows: bool,
    },
}

#[derive(Default)]
struct Scanner {
    open: Vec<Frame>,
    /// The path of each array in the syntax of jq, and its bytes.
    found: Vec<(String, Range<u64>)>,
    token: Vec<u8>,
    position: u64,
    is_in_string: bool,
    is_escaped: bool,
    is_closed: bool,
    is_multiline: bool,
    /// Whether the document itself could be a row.
    has_time: bool,
    /// Whether the time of some row is a string or a number, unlike `{"month": 5, "year": 2026}`.
    has_plain_time: bool,
}

impl Scanner {
    /// Returns `None` if the text is not a single object.
    fn add(&mut self, byte: u8, args: &Options) -> Option<()> {
        self.position += 1;
        if self.is_in_string {
            self.is_in_string = self.is_escaped || byte != b'"';
            self.is_escaped = !self.is_escaped && byte == b'\\';
            if self.is_in_string {
                self.push(byte);
            }
            return (byte != b'\n').then_some(());
        }
        match byte {
            b'\n' => self.is_multiline |= !self.open.is_empty(),
            b' ' | b'\t' | b'\r' => {}
            _ if self.is_closed || self.open.len() > DEPTH_MAX || (self.open.is_empty() && byte != b'{') => {
                return None;
            }
            b'"' => self.is_in_string = true,
            b'{' => self.open.push(Frame::Object(None)),
            b'[' => self.open.push(Frame::Array { start: self.position - 1, index: 0, has_rows: false }),
            b':' => {
                let Frame::Object(key) = self.open.last_mut()? else { return None };
                *key = Some(String::from_utf8_lossy(&self.token).into_owned());
                self.token.clear();
            }
            b',' => {
                self.end_value(args);
                if let Frame::Array { index, .. } = self.open.last_mut()? {
                    *index += 1;
                }
            }
            b'}' | b']' => {
                self.end_value(args);
                if let Frame::Array { start, has_rows: true, .. } = self.open.pop()? {
                    self.end_rows(start);
                }
                self.is_closed = self.open.is_empty();
            }
            _ => self.push(byte),
        }
        Some(())
    }

    fn has_rows(&self) -> bool {
        !self.found.is_empty()
            || self.open.iter().any(|frame| matches!(frame, Frame::Array { has_rows: true, .. }))
    }

    fn push(&mut self, byte: u8) {
        if self.token.len() < TOKEN_BYTES_MAX {
            self.token.push(byte);
        }
    }

    fn end_value(&mut self, args: &Options) {
        if let [.., Frame::Array { index: 0, has_rows, .. }, Frame::Object(Some(key))] =
            self.open.as_mut_slice()
        {
            let is_row = is_time(key, &String::from_utf8_lossy(&self.token), args);
            *has_rows |= is_row;
            self.has_plain_time |= is_row && !self.token.is_empty();
        }
        if let [Frame::Object(Some(key))] = self.open.as_slice() {
            self.has_time |= is_time(key, &String::from_utf8_lossy(&self.token), args);
        }
        self.token.clear();
    }

    /// Arrays inside rows are values.
    fn end_rows(&mut self, start: u64) {
        self.found.retain(|(_, bytes)| bytes.start < start);
        if self.found.len() < ARRAYS_MAX {
            self.found.push((self.open.iter().map(step).collect(), start..self.position));
        }
    }
}

fn step(frame: &Frame) -> String {
    let is_plain = |key: &str| {
        key.starts_with(|c: char| c.is_ascii_alphabetic())
            && key.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
    };
    match frame {
        Frame::Object(Some(key)) if is_plain(key) => format!(".{key}"),
        Frame::Object(key) => format!(".\"{}\"", key.as_deref().unwrap_or_default()),
        Frame::Array { index, .. } => format!("[{index}]"),
    }
}

fn is_time(key: &str, value: &str, args: &Options) -> bool {
    let is_named = TimeName::of(key) > TimeName::No || key == "dt";
    Calendar::parse(value).is_some()
        || (is_named && EpochUnit::of(value).is_some())
        || TimeName::of(key) == TimeName::Exact
        || args.ts.iter().any(|ts| ts == key)
}
