//! Reads the encoded tags of children in place. Indexing a tag visits every child, so decoding them would be too slow.

use model::{SchemaVersion, TableUid, Value, Version};

use super::packed::{Packed, PackedReader};

/// The first fields of an encoded child: uid, name, kind, super table. Unlike the rest, they decode without allocating.
pub(super) type Head<'a> = (TableUid, &'a str, u32, TableUid);

/// Gives the position of one tag in a version of the super table's schema.
pub(crate) type TagPlace<'a> = &'a dyn Fn(SchemaVersion) -> Option<usize>;

/// What [`RawTags::read`] finds beside the tags.
pub(crate) struct RawChild<'a> {
    pub(crate) name: &'a [u8],
    pub(crate) created_at: Version,
    /// The schema version whose order the tags are in.
    pub(crate) schema: SchemaVersion,
}

/// Reads the current tags of children. It is fastest in uid order.
pub(crate) struct RawTags<'a> {
    children: PackedReader<'a>,
    /// The encoded tags of the child that was read last.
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
        let mut bytes = Cursor(self.children.get(uid)?);
        // The fields of `Head`.
        bytes.skip_number()?;
        let name = bytes.string()?;
        bytes.skip_number()?;
        bytes.skip_number()?;
        for _ in 0..bytes.number()? {
            self.values.push(bytes.value()?);
        }
        // The instant and the version of the creation, the TTL, and the optional comment.
        bytes.skip_number()?;
        let created_at = Version(bytes.number()?);
        bytes.skip_number()?;
        if bytes.number()? != 0 {
            bytes.string()?;
        }
        let schema = SchemaVersion(bytes.number()?.try_into().ok()?);
        Some(RawChild { name, created_at, schema })
    }

    /// The bytes of the tag at `place`.
    pub(crate) fn value(&self, place: usize) -> Option<&'a [u8]> {
        self.values.get(place).copied()
    }

    /// Reads a child, and returns the bytes of one tag.
    pub(super) fn tag(&mut self, uid: TableUid, place: TagPlace<'_>) -> Option<&'a [u8]> {
        let schema = self.read(uid)?.schema;
        Some(place(schema).and_then(|place| self.value(place)).unwrap_or(Self::NULL))
    }

    /// The retention policy that the bytes of `_rp` name. Anything but text stands for the untagged one.
    pub(super) fn policy(bytes: &[u8]) -> String {
        if let Ok(Value::Text(name)) = postcard::from_bytes(bytes) { name } else { String::new() }
    }
}

/// The unread rest of a postcard encoding. Deserializing it takes several times as long.
struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    #[inline]
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let taken;
        (taken, self.0) = self.0.split_at_checked(length)?;
        Some(taken)
    }

    /// Returns the bytes of a varint.
    #[inline]
    fn skip_number(&mut self) -> Option<&'a [u8]> {
        self.take(self.0.iter().position(|byte| *byte < 0x80)? + 1)
    }

    #[inline(always)]
    fn number(&mut self) -> Option<u64> {
        Some(self.skip_number()?.iter().rev().fold(0, |number, byte| (number << 7) | u64::from(byte & 0x7F)))
    }

    #[inline]
    fn string(&mut self) -> Option<&'a [u8]> {
        let length = self.number()?.try_into().ok()?;
        self.take(length)
    }

    /// The whole encoding of a [`model::Value`], which starts with the index of its variant.
    #[inline]
    fn value(&mut self) -> Option<&'a [u8]> {
        let all = self.0;
        match self.take(1)? {
            [0] => self.take(0),
            [1..=3 | 6] => self.skip_number(),
            [4] => self.take(size_of::<f32>()),
            [5] => self.take(size_of::<f64>()),
            [7 | 8] => self.string(),
            _ => None,
        }?;
        all.get(..all.len() - self.0.len())
    }
}

#[cfg(test)]
mod tests {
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
            Value::Bytes(vec![200; 300]),
        ];
        for value in values {
            let mut bytes = postcard::to_vec(&value).unwrap();
            assert_eq!(value == Value::Null, bytes == RawTags::NULL);
            bytes.extend([1, 2, 3]);
            let mut cursor = Cursor(&bytes);
            assert_eq!(cursor.value(), Some(&bytes[..bytes.len() - 3]), "{value:?}");
            assert_eq!(cursor.0, [1, 2, 3], "{value:?}");
        }
    }
}
