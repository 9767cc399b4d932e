//! Finds the fields of a stored message that the previous release lacks. It would drop them silently.
//!
//! A schema has one line for each field and each enum value:
//!
//! ```text
//! mnode.Cluster 2 dnodes message mnode.Cluster.DnodesEntry repeated
//! common.Precision 1 PRECISION_MS
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use model::Result;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

use crate::invalid;

const CURRENT: &str = include_str!(concat!(env!("OUT_DIR"), "/schema.txt"));
/// The schema of release 0.5.0. It never changes.
const PREVIOUS: &str = include_str!("../proto/format-12.txt");

static SCHEMA: LazyLock<Schema<'static>> = LazyLock::new(|| Schema::new(CURRENT, PREVIOUS));

/// The name of the first field or enum value in `bytes` that the previous release lacks, as `package.Message.field`.
/// `message` is the full name of their type.
///
/// # Errors
/// [`model::Code::Damaged`] if the bytes are no such message.
pub fn newer_field(message: &str, bytes: &[u8]) -> Result<Option<String>> {
    SCHEMA.newer_field(message, bytes)
}

/// The members of each message and enum, by their numbers.
struct Schema<'a>(BTreeMap<&'a str, BTreeMap<u64, Member<'a>>>);

/// A field or an enum value.
struct Member<'a> {
    name: &'a str,
    content: Content<'a>,
    is_newer: bool,
}

#[derive(Clone, Copy)]
enum Content<'a> {
    Message(&'a str),
    Enum(&'a str),
    Other,
}

impl<'a> Schema<'a> {
    fn new(current: &'a str, previous: &str) -> Self {
        let previous = BTreeSet::from_iter(previous.lines());
        let mut types: BTreeMap<&str, BTreeMap<u64, Member<'a>>> = BTreeMap::new();
        for line in current.lines() {
            let words = Vec::from_iter(line.split(' '));
            let &[owner, number, name, ref kind @ ..] = words.as_slice() else { continue };
            let Ok(number) = number.parse::<u64>() else { continue };
            let content = match *kind {
                ["message", message, ..] => Content::Message(message),
                ["enum", enumeration, ..] => Content::Enum(enumeration),
                _ => Content::Other,
            };
            let member = Member { name, content, is_newer: !previous.contains(line) };
            types.entry(owner).or_default().insert(number, member);
        }
        Self(types)
    }

    fn member(&self, owner: &str, number: u64) -> Result<&Member<'a>> {
        let member = self.0.get(owner).and_then(|members| members.get(&number));
        member.ok_or_else(|| invalid(format_args!("{owner} has no number {number}")))
    }

    fn newer_field(&self, message: &str, mut bytes: &[u8]) -> Result<Option<String>> {
        while !bytes.is_empty() {
            let (number, wire_type) = decode_key(&mut bytes).map_err(invalid)?;
            let field = self.member(message, number.into())?;
            if field.is_newer {
                return Ok(Some(format!("{message}.{}", field.name)));
            }
            let value = take_value(&mut bytes, number, wire_type)?;
            let newer = match field.content {
                Content::Message(nested) => self.newer_field(nested, value)?,
                Content::Enum(enumeration) => self.newer_value(enumeration, value)?,
                Content::Other => None,
            };
            if newer.is_some() {
                return Ok(newer);
            }
        }
        Ok(None)
    }

    /// `bytes` hold one value, or the packed values of a repeated field.
    fn newer_value(&self, enumeration: &str, mut bytes: &[u8]) -> Result<Option<String>> {
        while !bytes.is_empty() {
            let value = self.member(enumeration, decode_varint(&mut bytes).map_err(invalid)?)?;
            if value.is_newer {
                return Ok(Some(format!("{enumeration}.{}", value.name)));
            }
        }
        Ok(None)
    }
}

/// Removes the value of a field from the start of `bytes`, and returns it without its length.
fn take_value<'b>(bytes: &mut &'b [u8], number: u32, wire_type: WireType) -> Result<&'b [u8]> {
    let all: &'b [u8] = bytes;
    skip_field(wire_type, number, &mut *bytes, DecodeContext::default()).map_err(invalid)?;
    let (mut value, _) = all.split_at(all.len() - bytes.len());
    if wire_type == WireType::LengthDelimited {
        decode_varint(&mut value).map_err(invalid)?;
    }
    Ok(value)
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::pb::mnode as pb;

    #[test]
    fn no_field_of_the_previous_format_changes_or_vanishes() {
        let current = BTreeSet::from_iter(CURRENT.lines());
        assert_eq!(Vec::from_iter(PREVIOUS.lines().filter(|line| !current.contains(line))), [""; 0]);
    }

    #[test]
    fn a_field_that_the_previous_schema_lacks_is_found_in_a_real_message() {
        let previous = CURRENT.replace("mnode.Cluster 8 level uint32\n", "");
        let schema = Schema::new(CURRENT, &previous);
        let mut cluster = pb::Cluster { dnodes: [(1, pb::Dnode::default())].into(), ..Default::default() };
        assert_eq!(schema.newer_field("mnode.Cluster", &cluster.encode_to_vec()).unwrap(), None);
        cluster.level = 11;
        let found = schema.newer_field("mnode.Cluster", &cluster.encode_to_vec()).unwrap();
        assert_eq!(found.as_deref(), Some("mnode.Cluster.level"));
    }

    #[test]
    fn newer_fields_and_values_are_found_at_any_depth() {
        let previous = "M 1 text string\nM 2 inner message M\nM 3 kinds enum E repeated\nE 1 OLD\n";
        let current = format!("{previous}M 4 added uint32\nE 2 NEW\n");
        let schema = Schema::new(&current, previous);
        let cases: [(&[u8], Option<&str>); 5] = [
            // The text looks like field 4.
            (&[0x0a, 2, 0x20, 1, 0x12, 2, 0x18, 1], None),
            (&[0x20, 1], Some("M.added")),
            (&[0x0a, 0, 0x12, 4, 0x12, 2, 0x20, 1], Some("M.added")),
            (&[0x18, 2], Some("E.NEW")),
            (&[0x12, 4, 0x1a, 2, 1, 2], Some("E.NEW")),
        ];
        for (bytes, expected) in cases {
            assert_eq!(schema.newer_field("M", bytes).unwrap().as_deref(), expected, "{bytes:?}");
        }
        assert!(schema.newer_field("M", &[0x12, 9]).is_err());
    }
}
