//! The name of an object, which is one piece of a server's file, stored unchanged.

use std::fmt;
use std::ops::RangeInclusive;

use bytes::Bytes;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use super::Content;

/// The directory of the objects.
pub(crate) const OBJECTS: &str = "objects";
/// Files are cut at multiples of this. One request stores an object, so S3 needs no multipart upload.
pub(crate) const OBJECT_BYTES_MAX: usize = 8 << 20;

/// `PLACE-LEN-CRC32-NUMBER-RUN`. Objects that may have equal bytes sort together, the newest last.
///
/// The first three fields do not identify the bytes: all files that end with their own CRC-32 have the same CRC-32. The
/// last two make the name unique, so an object is never overwritten.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(crate) struct Object {
    place: Place,
    pub len: u64,
    crc32: u32,
    /// The number of the backup that wrote it.
    pub number: u64,
    /// Random for each run.
    run: u64,
}

/// Says which piece of which file an object is, as a hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place(u64);

impl Place {
    /// The place of the piece after `before`. With a known content it depends on the earlier pieces, so the pieces that follow
    /// damaged bytes never continue intact ones.
    pub(crate) fn after(before: &[Object], path: &str, content: Option<&Content>) -> Self {
        let text = match (content, before.last()) {
            (Some(content), None) => content.key.clone(),
            (Some(_), Some(last)) => format!("{:016x}:{:08x}", last.place.0, last.crc32),
            (None, _) => format!("{path}:{}", before.len()),
        };
        let hash = digest(&SHA256, text.as_bytes());
        Self(hash.as_ref().first_chunk().map_or(0, |first| u64::from_be_bytes(*first)))
    }

    /// The range of all objects at this place.
    pub(crate) const fn objects(self) -> RangeInclusive<Object> {
        let last = Object { place: self, len: u64::MAX, crc32: u32::MAX, number: u64::MAX, run: u64::MAX };
        Object { place: self, len: 0, crc32: 0, number: 0, run: 0 }..=last
    }
}

impl Object {
    pub(crate) fn new(place: Place, parts: &[Bytes], number: u64, run: u64) -> Self {
        let mut crc32 = crc32fast::Hasher::new();
        parts.iter().for_each(|part| crc32.update(part));
        let len = parts.iter().map(|part| part.len() as u64).sum();
        Self { place, len, crc32: crc32.finalize(), number, run }
    }

    /// `None` for a file that Tidemark did not write.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let mut fields = name.split('-');
        let mut next = |radix| u64::from_str_radix(fields.next()?, radix).ok();
        let (place, len, crc32) = (Place(next(16)?), next(10)?, u32::try_from(next(16)?).ok()?);
        let object = Self { place, len, crc32, number: next(10)?, run: next(16)? };
        (len <= OBJECT_BYTES_MAX as u64 && object.to_string() == name).then_some(object)
    }

    /// The name in the store.
    pub(crate) fn path(&self) -> String {
        format!("{OBJECTS}/{self}")
    }

    /// The range of all objects that may have the same bytes.
    pub(crate) fn candidates(&self) -> RangeInclusive<Self> {
        Self { number: 0, run: 0, ..*self }..=Self { number: u64::MAX, run: u64::MAX, ..*self }
    }

    /// Whether the bytes may be equal, whatever the places.
    pub(crate) fn resembles(&self, other: &Self) -> bool {
        (self.len, self.crc32) == (other.len, other.crc32)
    }

    /// The CRC-32 of the concatenation of `objects`.
    pub(crate) fn crc32_of(objects: &[Self]) -> u32 {
        let mut whole = crc32fast::Hasher::new();
        for object in objects {
            whole.combine(&crc32fast::Hasher::new_with_initial_len(object.crc32, object.len));
        }
        whole.finalize()
    }

    /// What is wrong with `content`, if anything.
    pub(crate) fn problem(&self, content: &[u8]) -> Option<String> {
        if content.len() as u64 != self.len {
            return Some(format!("{} bytes instead of {}", content.len(), self.len));
        }
        (crc32fast::hash(content) != self.crc32).then(|| "wrong checksum".to_owned())
    }
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { place: Place(place), len, crc32, number, run } = self;
        write!(f, "{place:016x}-{len}-{crc32:08x}-{number}-{run:016x}")
    }
}

impl From<Object> for String {
    fn from(object: Object) -> Self {
        object.to_string()
    }
}

impl TryFrom<String> for Object {
    type Error = &'static str;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        Self::parse(&name).ok_or("malformed object name")
    }
}
