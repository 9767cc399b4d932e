//! Tags of children where they lie, without making values of them: to learn a million takes a look at each.

use model::{SchemaVersion, TableUid, Version};

use super::packed::{Packed, PackedReader};
use crate::store::ValueRef;

/// How the bytes of a child begin: uid, name, kind, super table. Read without the rest, which takes memory.
pub(super) type Head<'a> = (TableUid, &'a str, u32, TableUid);

/// What lies between the tags and the schema version whose order they are in: instant and version of the creation, TTL,
/// comment.
type Between<'a> = (i64, Version, u32, Option<&'a str>);

/// What [`RawTags::read`] finds beside the tags.
pub(crate) struct RawChild<'a> {
    pub(crate) name: &'a str,
    pub(crate) created_at: Version,
    /// The schema version whose order the tags are in.
    pub(crate) schema: SchemaVersion,
}

/// Reads children's tags as they are now, each child near the one before.
pub(crate) struct RawTags<'a> {
    children: PackedReader<'a>,
    /// Of the child that was read last.
    values: Vec<&'a [u8]>,
}

impl<'a> RawTags<'a> {
    /// The bytes of NULL.
    pub(super) const NULL: &'static [u8] = &[0];

    pub(super) const fn new(packed: &'a Packed) -> Self {
        Self { children: PackedReader::new(packed), values: Vec::new() }
    }

    /// Reads the tags of a child.
    pub(crate) fn read(&mut self, uid: TableUid) -> Option<RawChild<'a>> {
        self.values.clear();
        let bytes = self.children.get(uid)?;
        let ((_, name, ..), bytes): (Head<'_>, _) = postcard::take_from_bytes(bytes).ok()?;
        let (count, mut bytes): (u64, _) = postcard::take_from_bytes(bytes).ok()?;
        for _ in 0..count {
            let (_, behind): (ValueRef<'_>, _) = postcard::take_from_bytes(bytes).ok()?;
            self.values.push(bytes.get(..bytes.len() - behind.len())?);
            bytes = behind;
        }
        let (((_, created_at, ..), schema), _): ((Between<'_>, SchemaVersion), _) =
            postcard::take_from_bytes(bytes).ok()?;
        Some(RawChild { name, created_at, schema })
    }

    /// The bytes of the tag at `place`.
    pub(crate) fn value(&self, place: usize) -> Option<&'a [u8]> {
        self.values.get(place).copied()
    }
}

#[cfg(test)]
mod tests {
    use model::Value;

    use super::*;

    #[test]
    fn values_are_passed_over_to_their_end() {
        let values = [
            Value::Null,
            Value::Bool(true),
            Value::Int(i64::MIN),
            Value::UInt(u64::MAX),
            Value::Float(0.5),
            Value::Double(-0.5),
            Value::Timestamp(1_700_000_000_000),
            Value::Text("née ☃".into()),
            Value::Bytes(vec![0, 255, 7]),
        ];
        for value in values {
            let mut bytes = postcard::to_stdvec(&value).unwrap();
            assert_eq!(value == Value::Null, bytes == RawTags::NULL);
            bytes.extend([1, 2, 3]);
            let (_, rest): (ValueRef<'_>, _) = postcard::take_from_bytes(&bytes).unwrap();
            assert_eq!(rest, [1, 2, 3], "{value:?}");
        }
    }
}
