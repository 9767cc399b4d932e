//! JSON Lines: one object per line, one column per key.
//!
//! Numbers keep their digits as text, which Arrow's JSON schema inference would round to `f64`.

use std::fmt;
use std::marker::PhantomData;

use hashbrown::{HashMap, HashSet};
use model::{Error, Result};
use serde::de::{DeserializeOwned, Deserializer as _, IgnoredAny, MapAccess, Visitor};
use serde_json::Value;

use super::block::Block;
use super::input::Input;
use super::json_flat::for_each_member;
use super::lines::Lines;
use super::record::{CELLS_MAX, Kind, Record, too_many_cells};
use super::span::Span;
use crate::message::{bad_line, excerpt};

const KEY_BYTES_MAX: usize = 1_024;

/// The keys of all lines, in order of first appearance.
pub fn keys(mut lines: Lines) -> Result<Vec<String>> {
    let (mut keys, mut seen) = (Vec::new(), HashSet::<String>::new());
    while lines.advance()? {
        let is_known = |key: &str, _: &str, _| seen.contains(key).then_some(());
        if for_each_member(lines.text(), is_known).is_some() {
            continue;
        }
        let line = Line { file: lines.file(), number: lines.number(), text: lines.text() };
        for (key, IgnoredAny) in line.members().unwrap_or_default() {
            if !seen.contains(&key) {
                seen.insert(key.clone());
                keys.push(key);
            }
        }
        if keys.len() > CELLS_MAX {
            return Err(too_many_cells(lines.file(), lines.number()));
        }
    }
    Ok(keys)
}

/// Consecutive lines that are not parsed yet.
#[derive(Default)]
pub struct JsonChunk {
    first_line: u64,
    text: String,
    /// Where each line ends in `text`.
    ends: Vec<usize>,
}

impl JsonChunk {
    /// Adds lines until their block would have about `bytes_max`. Returns `false` at the end of the file.
    pub fn fill(&mut self, lines: &mut Lines, width: usize, bytes_max: usize) -> Result<bool> {
        self.first_line = lines.number() + 1;
        while self.text.len() + self.ends.len() * (width + 1) * size_of::<Span>() < bytes_max {
            if !lines.advance()? {
                return Ok(false);
            }
            self.text.push_str(lines.text());
            self.ends.push(self.text.len());
        }
        Ok(true)
    }

    pub fn decode(&self, input: &Input, block: &mut Block) {
        let mut columns: Columns<'_> =
            input.names.iter().enumerate().map(|(column, key)| (key.as_str(), (column, 0))).collect();
        let (mut record, mut start) = (Record::default(), 0);
        for (number, &end) in (self.first_line..).zip(&self.ends) {
            let text = self.text.get(std::mem::replace(&mut start, end)..end).unwrap_or_default();
            let line = Line { file: input.file(), number, text };
            match text.as_bytes().trim_ascii() {
                [] => {}
                bytes if is_comment(bytes) => block.ignored.add(number),
                _ if line.add_flat(&input.names, &columns, block) => {}
                _ => match line.read(&mut columns, &mut record) {
                    Ok(()) => block.push(&record),
                    Err(error) => block.push_fault(error),
                },
            }
        }
    }
}

/// For each key, its column and the last line that had it.
type Columns<'a> = HashMap<&'a str, (usize, u64)>;

pub fn is_comment(line: &[u8]) -> bool {
    matches!(line, [b'#', ..] | [b'/', b'/', ..] | [b'`', b'`', b'`', ..])
}

struct Line<'a> {
    file: &'a str,
    number: u64,
    text: &'a str,
}

impl Line<'_> {
    /// Adds the line to `block` if it needs no full parser.
    fn add_flat(&self, names: &[String], columns: &Columns<'_>, block: &mut Block) -> bool {
        let text = self.text;
        let (first, base, mut next) = (block.spans.len(), block.text.len(), 0);
        block.spans.resize(first + block.width, Span::default());
        let add = |key: &str, value: &str, kind| {
            // Most lines have their keys in the same order.
            let is_next = names.get(next).is_some_and(|name| name == key);
            let column = if is_next { next } else { columns.get(key)?.0 };
            // Every value follows its key, so only a cell that was not set ends at 0.
            let span = block.spans.get_mut(first + column).filter(|span| span.end == 0)?;
            let start = base + value.as_ptr().addr().checked_sub(text.as_ptr().addr())?;
            (*span, next) = (Span::new(start, start + value.len(), kind), column + 1);
            Some(())
        };
        if for_each_member(text, add).is_none() {
            block.spans.truncate(first);
            return false;
        }
        block.text.push_str(text);
        block.lines.push(self.number);
        true
    }

    fn read(&self, columns: &mut Columns<'_>, record: &mut Record) -> Result<()> {
        record.start(self.number);
        for (key, value) in self.members::<Value>()? {
            let Some((column, line)) = columns.get_mut(key.as_str()).filter(|(_, line)| *line != self.number)
            else {
                return Err(self.malformed(&format!("has the key {} twice", excerpt(&key))));
            };
            *line = self.number;
            match value {
                Value::Null => {}
                Value::Bool(value) => record.set(*column, if value { "true" } else { "false" }, Kind::Bool),
                Value::Number(number) => record.set(*column, number.as_str(), Kind::Number),
                Value::String(text) => record.set(*column, &text, Kind::String),
                nested => record.set(*column, &nested.to_string(), Kind::String),
            }
        }
        Ok(())
    }

    /// The members of the line's object, in order.
    fn members<V: DeserializeOwned>(&self) -> Result<Vec<(String, V)>> {
        let parse = |text: &str| {
            let mut parser = serde_json::Deserializer::from_str(text);
            let members = parser.deserialize_map(Members(PhantomData))?;
            parser.end().map(|()| members)
        };
        let members =
            parse(self.text).or_else(|error| parse(&quote_non_finite(self.text)).map_err(|_| error));
        let members = members.map_err(|error| {
            let cause = error.to_string().replace(" at line 1 column ", " at byte ");
            self.malformed(&format!("is not a JSON object: {}", excerpt(&cause)))
        })?;
        match members.iter().find(|(key, _)| key.len() > KEY_BYTES_MAX) {
            Some((key, _)) => {
                let what = format!("key={} is too long for a column name", excerpt(key));
                Err(bad_line(self.file, self.number, &what).hint("shorten the key"))
            }
            None => Ok(members),
        }
    }

    fn malformed(&self, what: &str) -> Error {
        bad_line(self.file, self.number, what)
            .hint("give one complete object per line, as `jq -c` writes it, or an array of objects")
    }
}

/// Quotes the bare `NaN` and `Infinity` that Python writes.
fn quote_non_finite(text: &str) -> String {
    let (mut out, mut in_string, mut chars) = (String::new(), false, text.chars());
    loop {
        let bare = |word| Some((word, chars.as_str().strip_prefix(word).filter(|_| !in_string)?));
        if let Some((word, rest)) = ["NaN", "Infinity", "-Infinity"].into_iter().find_map(bare) {
            out.extend(["\"", word, "\""]);
            chars = rest.chars();
        }
        let Some(c) = chars.next() else { return out };
        out.push(c);
        match c {
            '"' => in_string = !in_string,
            '\\' => out.extend(chars.next()),
            _ => {}
        }
    }
}

/// Unlike `serde_json::Map`, keeps the order of keys and their duplicates.
struct Members<V>(PhantomData<V>);

impl<'de, V: DeserializeOwned> Visitor<'de> for Members<V> {
    type Value = Vec<(String, V)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}
