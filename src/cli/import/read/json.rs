//! JSON Lines: one object per line, one column per key.
//!
//! Numbers keep their digits as text, which Arrow's JSON schema inference would round to `f64`.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::marker::PhantomData;

use model::{Error, Result};
use serde::de::{DeserializeOwned, Deserializer as _, IgnoredAny, MapAccess, Visitor};
use serde_json::Value;

use super::lines::Lines;
use super::record::{CELLS_MAX, Kind, Next, Record, Records, too_many_cells};
use crate::cli::import::message::{bad_line, excerpt};

const KEY_BYTES_MAX: usize = 1_024;

/// The keys of all lines, in order of first appearance.
pub fn keys(mut lines: Lines) -> Result<Vec<String>> {
    let (mut keys, mut seen) = (Vec::new(), HashSet::new());
    while lines.advance()? {
        for (key, IgnoredAny) in members(&lines).unwrap_or_default() {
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

pub struct JsonReader {
    lines: Lines,
    /// For each key, its column and the last line that had it.
    columns: HashMap<String, (usize, u64)>,
}

impl JsonReader {
    pub fn new(lines: Lines, keys: &[String]) -> Self {
        Self {
            lines,
            columns: keys.iter().enumerate().map(|(column, key)| (key.clone(), (column, 0))).collect(),
        }
    }

    fn fill(&mut self, record: &mut Record) -> Result<()> {
        for (key, value) in members::<Value>(&self.lines)? {
            let Some((column, line)) = self.columns.get_mut(&key).filter(|(_, line)| *line != record.line)
            else {
                return Err(malformed(&self.lines, &format!("has the key {} twice", excerpt(&key))));
            };
            *line = record.line;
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
}

impl Records for JsonReader {
    fn next(&mut self, record: &mut Record) -> Result<Next> {
        while self.lines.advance()? {
            record.start(self.lines.number());
            match self.lines.bytes().trim_ascii() {
                [] => {}
                line if is_comment(line) => return Ok(Next::Ignored),
                _ => return Ok(self.fill(record).map_or_else(Next::Bad, |()| Next::Row)),
            }
        }
        Ok(Next::End)
    }
}

pub fn is_comment(line: &[u8]) -> bool {
    matches!(line, [b'#', ..] | [b'/', b'/', ..] | [b'`', b'`', b'`', ..])
}

fn malformed(lines: &Lines, what: &str) -> Error {
    bad_line(lines.file(), lines.number(), what)
        .hint("JSON Lines has one complete object per line, as `jq -c` writes it")
}

/// The members of the current line's object, in order.
fn members<V: DeserializeOwned>(lines: &Lines) -> Result<Vec<(String, V)>> {
    let text = lines.text().ok_or_else(|| lines.invalid_text())?;
    let parse = |text: &str| {
        let mut parser = serde_json::Deserializer::from_str(text);
        let members = parser.deserialize_map(Members(PhantomData))?;
        parser.end().map(|()| members)
    };
    let members = parse(text).or_else(|error| parse(&quote_non_finite(text)).map_err(|_| error));
    let members = members.map_err(|error| {
        let cause = error.to_string().replace(" at line 1 column ", " at byte ");
        malformed(lines, &format!("is not a JSON object: {}", excerpt(&cause)))
    })?;
    match members.iter().find(|(key, _)| key.len() > KEY_BYTES_MAX) {
        Some((key, _)) => {
            let what = format!("key={} is too long for a column name", excerpt(key));
            Err(bad_line(lines.file(), lines.number(), &what).hint("shorten the key"))
        }
        None => Ok(members),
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
