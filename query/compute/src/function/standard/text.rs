//! Text functions that can lengthen a value, or that DataFusion lacks or answers differently.

use std::sync::Arc;

use arrow::array::ArrayRef;
use base64::Engine as _;
use md5::{Digest as _, Md5};
use model::{Error, Result};

use super::arguments::Arguments;
use super::definition::Param::{Bytes, Integer, Printed, Text};
use super::definition::{Definition, Returns};
use crate::function::json::member_of;
use crate::function::vector::text::{character_counts, find, map_parts, split};

/// The `||` operator.
pub(super) const CONCATENATE: &str = "textcat";
/// The `->` operator.
pub(super) const JSON_MEMBER: &str = "json_extract_path";
/// The `->>` operator.
pub(super) const JSON_TEXT: &str = "json_extract_path_text";

pub(super) const FUNCTIONS: &[Definition] = &[
    Definition::new(CONCATENATE, &[Printed, Printed], Returns::Text, concatenate),
    Definition::new(CONCATENATE, &[Bytes, Bytes], Returns::Bytes, concatenate),
    Definition::new("concat", &[Printed], Returns::Text, |args| join(args, false)).variadic(),
    Definition::new("concat_ws", &[Text, Printed], Returns::Text, |args| join(args, true)).variadic(),
    Definition::new("repeat", &[Text, Integer], Returns::Text, repeat),
    Definition::new("lpad", &[Text, Integer, Text], Returns::Text, |args| pad(args, true)).optional(1),
    Definition::new("rpad", &[Text, Integer, Text], Returns::Text, |args| pad(args, false)).optional(1),
    Definition::new("replace", &[Text, Text, Text], Returns::Text, replace),
    Definition::new("overlay", &[Text, Text, Integer, Integer], Returns::Text, overlay).optional(1),
    Definition::new("substr", &[Text, Integer, Integer], Returns::Text, substr).optional(1),
    Definition::new("substr", &[Bytes, Integer, Integer], Returns::Bytes, substr).optional(1),
    Definition::new("length", &[Text], Returns::Integer, characters),
    Definition::new("length", &[Bytes], Returns::Integer, octets),
    Definition::new("char_length", &[Text], Returns::Integer, characters),
    Definition::new("octet_length", &[Bytes], Returns::Integer, octets),
    Definition::new("encode", &[Bytes, Text], Returns::Text, encode),
    Definition::new("md5", &[Bytes], Returns::Text, |args| {
        let values = args.bytes(0)?;
        args.map_bytes(|row| Some(Ok(hex::encode(Md5::digest(values.get(row)?)))))
    }),
    Definition::new(JSON_MEMBER, &[Text, Text], Returns::Text, |args| member(args, |json| json)),
    Definition::new(JSON_TEXT, &[Text, Text], Returns::Text, |args| {
        member(args, |json| serde_json::from_str(&json).unwrap_or(json))
    }),
    Definition::new("version", &[], Returns::Text, |args| {
        args.map_bytes(|_| Some(Ok(concat!("Tidemark ", env!("CARGO_PKG_VERSION")))))
    }),
];

/// A count of characters or repetitions, where a negative one means none.
fn count(value: i64) -> usize {
    usize::try_from(value.max(0)).unwrap_or(usize::MAX)
}

fn concatenate(args: &Arguments<'_>) -> Result<ArrayRef> {
    let (left, right) = (args.bytes(0)?, args.bytes(1)?);
    args.write_bytes(|row, out| {
        let (left, right) = (left.get(row)?, right.get(row)?);
        out.extend_from_slice(left);
        out.extend_from_slice(right);
        Some(Ok(()))
    })
}

/// Skips NULL values.
fn join(args: &Arguments<'_>, has_separator: bool) -> Result<ArrayRef> {
    let columns = (0..args.values.len()).map(|index| args.texts(index)).collect::<Result<Vec<_>>>()?;
    args.write_bytes(|row, out| {
        let mut values = columns.iter().map(|column| column.get(row));
        let separator = if has_separator { values.next()?? } else { "" };
        Some(values.flatten().enumerate().try_for_each(|(index, part)| {
            if index > 0 && has_separator {
                out.extend_from_slice(separator.as_bytes());
            }
            out.extend_from_slice(part.as_bytes());
            args.check_length(out.len())
        }))
    })
}

fn repeat(args: &Arguments<'_>) -> Result<ArrayRef> {
    let (texts, counts) = (args.texts(0)?, args.integers(1)?);
    args.map_bytes(|row| {
        let (text, times) = (texts.get(row)?, count(counts.get(row)?));
        Some(args.check_length(text.len().saturating_mul(times)).map(|()| text.repeat(times)))
    })
}

fn pad(args: &Arguments<'_>, is_left: bool) -> Result<ArrayRef> {
    let (texts, lengths, fills) = (args.texts(0)?, args.integers(1)?, args.texts_or(2, " ")?);
    args.map_bytes(|row| {
        let (length, fill) = (count(lengths.get(row)?), fills.get(row)?);
        let (text, _) = split(texts.get(row)?, length);
        let missing = if fill.is_empty() { 0 } else { length - text.chars().count() };
        Some(args.check_length(missing).map(|()| {
            let padding: String = fill.chars().cycle().take(missing).collect();
            if is_left { padding + text } else { text.to_owned() + &padding }
        }))
    })
}

fn replace(args: &Arguments<'_>) -> Result<ArrayRef> {
    let (texts, patterns, replacements) = (args.texts(0)?, args.texts(1)?, args.texts(2)?);
    args.write_bytes(|row, out| {
        let (mut rest, from, to) = (texts.get(row)?, patterns.get(row)?, replacements.get(row)?);
        while let Some(at) =
            find(rest, from).filter(|_| !from.is_empty() && args.check_length(out.len()).is_ok())
        {
            out.extend_from_slice(&rest.as_bytes()[..at]);
            out.extend_from_slice(to.as_bytes());
            rest = &rest[at + from.len()..];
        }
        out.extend_from_slice(rest.as_bytes());
        Some(Ok(()))
    })
}

fn overlay(args: &Arguments<'_>) -> Result<ArrayRef> {
    let (texts, inserts, starts) = (args.texts(0)?, args.texts(1)?, args.integers(2)?);
    let lengths = args.has(3).then(|| args.integers(3)).transpose()?;
    args.map_bytes(|row| {
        let (text, insert, start) = (texts.get(row)?, inserts.get(row)?, starts.get(row)?);
        let length = match &lengths {
            Some(lengths) => lengths.get(row)?,
            None => i64::try_from(insert.chars().count()).ok()?,
        };
        if start < 1 {
            return Some(Err(args.invalid("the start must be at least 1")));
        }
        let (before, after) = (count(start - 1), count((start - 1).saturating_add(length)));
        Some(Ok([split(text, before).0, insert, split(text, after).1].concat()))
    })
}

/// Positions before the first count towards the length.
fn substr(args: &Arguments<'_>) -> Result<ArrayRef> {
    let (values, starts) = (args.bytes(0)?, args.integers(1)?);
    let texts = args.texts(0).ok();
    let lengths = args.has(2).then(|| args.integers(2)).transpose()?;
    let length = lengths.as_ref().map_or(Some(i64::MAX), |lengths| lengths.constant());
    if let (Some(texts), Some(start @ 1..), Some(length @ 0..)) = (&texts, starts.constant(), length)
        && let Some(texts) = texts.rows().filter(|texts| Arguments::is_within_limits(texts))
    {
        let parts = map_parts(texts, |text| split(split(text, count(start - 1)).1, count(length)).0);
        return Ok(Arc::new(parts.map_err(Error::internal)?));
    }
    args.map_bytes(|row| {
        let (value, start) = (values.get(row)?, starts.get(row)?.saturating_sub(1));
        let end = match lengths.as_ref().map_or(Some(None), |lengths| lengths.get(row).map(Some))? {
            Some(length) if length < 0 => return Some(Err(args.invalid("the length must not be negative"))),
            Some(length) => count(start.saturating_add(length)),
            None => usize::MAX,
        };
        Some(Ok(match &texts {
            Some(texts) => split(split(texts.get(row)?, end).0, count(start)).1.as_bytes(),
            None => value.get(count(start)..end.min(value.len())).unwrap_or_default(),
        }))
    })
}

fn characters(args: &Arguments<'_>) -> Result<ArrayRef> {
    Ok(Arc::new(character_counts(&args.texts(0)?.array)))
}

fn octets(args: &Arguments<'_>) -> Result<ArrayRef> {
    let values = args.bytes(0)?.array;
    let offsets = values.value_offsets();
    args.finish(offsets.iter().zip(&offsets[1..]).map(|(start, end)| i64::from(end - start)).collect())
}

fn encode(args: &Arguments<'_>) -> Result<ArrayRef> {
    let (values, formats) = (args.bytes(0)?, args.texts(1)?);
    args.map_bytes(|row| {
        let value = values.get(row)?;
        Some(match formats.get(row)?.to_ascii_lowercase().as_str() {
            "hex" => Ok(hex::encode(value)),
            "base64" => Ok(base64::engine::general_purpose::STANDARD.encode(value)),
            _ => Err(args.invalid("unknown format").hint("use 'hex' or 'base64'")),
        })
    })
}

/// Reuses the previous result, because adjacent rows usually have the same tag.
fn member(args: &Arguments<'_>, present: fn(String) -> String) -> Result<ArrayRef> {
    let (documents, keys) = (args.texts(0)?, args.texts(1)?);
    let mut last = (("", ""), None);
    args.map_bytes(|row| {
        let input = (documents.get(row)?, keys.get(row)?);
        if last.0 != input {
            last = (input, member_of(input.0, input.1).map(present));
        }
        last.1.clone().map(Ok)
    })
}
