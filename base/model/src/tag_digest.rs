//! A hash of a child's tags, by which writers ask a vgroup for the table of a series.
//!
//! Nodes send it to each other, so it must never change. Equal digests do not prove that the tags are equal.

use crate::rules::SERVER_PREFIX;
use crate::{ColumnDef, ColumnId, Value};

const FNV_OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x100_0000_01b3;

/// Whether a tag belongs to the server's scope, so that a writer need not give it.
#[must_use]
pub fn is_server_tag(name: &str) -> bool {
    name.starts_with(SERVER_PREFIX)
}

/// Whether a value counts as no tag. Points cannot tell empty text from NULL.
#[must_use]
pub fn is_absent(value: &Value) -> bool {
    value.is_null() || matches!(value, Value::Text(text) if text.is_empty())
}

/// A tag as it is spelled in a name.
#[must_use]
pub fn tag_text(tag: &Value) -> String {
    match tag {
        Value::Null => String::new(),
        // `Value` pads and rounds floats for display.
        Value::Float(float) => float.to_string(),
        Value::Double(float) => float.to_string(),
        _ => tag.to_string(),
    }
}

/// The digest of tags in any order. It ignores absent tags and those of the server.
pub fn digest<'a>(tags: impl Iterator<Item = (&'a ColumnDef, &'a Value)>) -> u64 {
    let counted = tags.filter(|(tag, value)| !is_absent(value) && !is_server_tag(&tag.name));
    counted.map(|(tag, value)| of_value(tag.id, value)).fold(0, u64::wrapping_add)
}

pub(crate) fn of_value(tag: ColumnId, value: &Value) -> u64 {
    let add = |hash: u64, part: u64| (hash ^ part).wrapping_mul(FNV_PRIME);
    let start = add(FNV_OFFSET, tag.0.into());
    let of_bytes = |bytes: &[u8]| bytes.iter().map(|byte| u64::from(*byte)).fold(start, add);
    let hash = match value {
        Value::Null => start,
        Value::Bool(value) => of_bytes(&[u8::from(*value)]),
        Value::Int(value) | Value::Timestamp(value) => of_bytes(&value.to_le_bytes()),
        Value::UInt(value) => of_bytes(&value.to_le_bytes()),
        Value::Float(value) => of_bytes(&value.to_le_bytes()),
        Value::Double(value) => of_bytes(&value.to_le_bytes()),
        Value::Text(text) => of_bytes(text.as_bytes()),
        Value::Bytes(bytes) => of_bytes(bytes),
    };
    // FNV-1a is almost linear in its last byte, so the sums of (1, 2) and (2, 1) would often be equal. This is SplitMix64's
    // finalizer.
    let mixed = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::{DataType, TableSchema};

    fn of(values: [&str; 3]) -> u64 {
        let tags = ["a", "b", "ss_c"].map(|name| (name.to_owned(), DataType::NChar(8)));
        let schema = TableSchema::new(vec![("ts".into(), DataType::Timestamp)], tags.into());
        digest(schema.tags.iter().zip(&values.map(|text| Value::Text(text.into()))))
    }

    #[test]
    fn the_digest_never_changes_and_ignores_absent_tags_and_those_of_the_server() {
        assert_eq!(of(["x", "y", "z"]), 0x7790_999e_5fdc_f90d);
        assert_eq!(of(["x", "y", ""]), of(["x", "y", "z"]));
        assert_eq!(of(["", "", "z"]), 0);
    }

    #[test]
    fn similar_tags_have_different_digests() {
        let all = (0..10_000).map(|n| of([&(n / 100).to_string(), &(n % 100).to_string(), ""]));
        assert_eq!(BTreeSet::from_iter(all).len(), 10_000);
    }
}
