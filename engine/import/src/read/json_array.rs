//! Rewrites a JSON array as JSON Lines, with one line for each element.
//!
//! It only finds where the elements end. So one that is malformed is a bad line, and does not end the import.
//! An array of arrays, such as Home Assistant's history, is read as one.

use std::ops::Range;

use encoding_rs::Encoding;
use model::limits::NAME_BYTES_MAX;
use model::{Error, Result};
use serde_json::Value;

use super::decoder::Decoder;
use super::record::{LINE_BYTES_MAX, line_too_long};
use super::source::{Conversion, Source};
use crate::message::bad_line;

const ENTITY_KEY: &str = "entity_id";

/// `range` is where the array is in the text as UTF-8. If it `is_nested`, its elements are arrays of rows.
pub fn to_lines(
    source: &Source,
    encoding: &'static Encoding,
    range: Range<u64>,
    is_nested: bool,
) -> Result<Source> {
    let (mut decoder, mut text, mut start) = (Decoder::open(source, encoding), String::new(), 0_u64);
    let (out, row_depth) = (source.convert()?, 1 + usize::from(is_nested));
    let mut splitter = Splitter { file: source.name(), out, row_depth, state: State::default() };
    while decoder.read(&mut text)? {
        let [first, end] = [range.start, range.end]
            .map(|at| usize::try_from(at.saturating_sub(start)).unwrap_or(usize::MAX).min(text.len()));
        text.as_bytes()
            .get(first..end)
            .unwrap_or_default()
            .iter()
            .try_for_each(|byte| splitter.add(*byte))?;
        start += text.len() as u64;
        text.clear();
    }
    if splitter.state.depth > 0 {
        return Err(splitter.error("the JSON array is not closed"));
    }
    if splitter.state.elements == 0 {
        return Err(bad_line(source.name(), 1, "the JSON array is empty").hint("there is nothing to import"));
    }
    splitter.out.finish("JSON array".to_owned())
}

struct Splitter<'a> {
    file: &'a str,
    out: Conversion,
    /// How many arrays are open around a row.
    row_depth: usize,
    state: State,
}

#[derive(Default)]
struct State {
    /// Open brackets and braces, with that of the array.
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
    is_in_comment: bool,
    element: Vec<u8>,
    elements: u64,
    line_ends: u64,
    /// Whether the next element is the first of an inner array.
    is_first: bool,
    /// The start of an object with the entity that this element names.
    entity: Option<String>,
}

impl Splitter<'_> {
    fn add(&mut self, byte: u8) -> Result<()> {
        let state = &mut self.state;
        state.line_ends += u64::from(byte == b'\n');
        if state.is_in_string {
            if matches!(byte, b'\n' | b'\r') {
                state.line_ends -= u64::from(byte == b'\n');
                return Err(self.error("a string of the JSON array is not closed"));
            }
            state.is_in_string = state.is_escaped || byte != b'"';
            state.is_escaped = !state.is_escaped && byte == b'\\';
            return self.push(byte);
        }
        // As in JSON Lines, a comment or a Markdown fence may stand between rows.
        if state.is_in_comment || (state.element.is_empty() && matches!(byte, b'#' | b'/' | b'`')) {
            state.is_in_comment = !matches!(byte, b'\n' | b'\r');
            return Ok(());
        }
        match (byte, state.depth) {
            (b' ' | b'\t' | b'\n' | b'\r', _) => {
                let is_needed = state.element.last().is_some_and(|last| *last != b' ');
                return if is_needed { self.push(b' ') } else { Ok(()) };
            }
            // Pages of an API are often saved one after the other.
            (b'[', depth) if depth < self.row_depth => {
                state.depth += 1;
                state.is_first = state.depth > 1;
                return Ok(());
            }
            (_, 0) => return Err(self.error("text follows the JSON array")),
            (b',' | b']', depth) if depth <= self.row_depth => {
                state.depth -= usize::from(byte == b']');
                return self.end_element();
            }
            (_, depth) if depth < self.row_depth => {
                return Err(self.error("the JSON array mixes arrays with other elements"));
            }
            (b'"', _) => state.is_in_string = true,
            (b'[' | b'{', _) => state.depth += 1,
            (b']' | b'}', depth) if depth > self.row_depth => state.depth -= 1,
            _ => {}
        }
        self.push(byte)
    }

    fn push(&mut self, byte: u8) -> Result<()> {
        if self.state.element.len() == LINE_BYTES_MAX {
            return Err(line_too_long(self.file, self.state.elements + 1).hint(
                "an element of the array is one row, and has at most 4 MiB; check that its braces are closed",
            ));
        }
        self.state.element.push(byte);
        Ok(())
    }

    fn end_element(&mut self) -> Result<()> {
        if !self.state.element.is_empty() {
            self.carry_entity();
            self.state.element.push(b'\n');
            self.out.write(&self.state.element)?;
            self.state.element.clear();
            self.state.elements += 1;
        }
        Ok(())
    }

    /// With `minimal_response`, Home Assistant names the entity only in the first element of its array.
    fn carry_entity(&mut self) {
        let State { element, is_first, entity, .. } = &mut self.state;
        if std::mem::take(is_first) {
            let first = serde_json::from_slice::<Value>(element).unwrap_or_default();
            let id =
                first.get(ENTITY_KEY).filter(|id| id.as_str().is_some_and(|id| id.len() <= NAME_BYTES_MAX));
            *entity = id.map(|id| format!("{{\"{ENTITY_KEY}\":{id},"));
        } else if let Some(start) = entity
            && let Some(members) = element.strip_prefix(b"{")
            && memchr::memmem::find(members, ENTITY_KEY.as_bytes()).is_none()
        {
            *element = [start.as_bytes(), members].concat();
        }
    }

    fn error(&self, what: &str) -> Error {
        let State { line_ends, elements, .. } = self.state;
        bad_line(self.file, line_ends + 1, &format!("{what} (complete elements: {elements})"))
            .hint("correct the JSON, or copy the file again if it is cut off")
    }
}
