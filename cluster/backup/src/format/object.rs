//! The name of an object, which is one piece of a server's file, stored unchanged.

use std::fmt;

use bytes::Bytes;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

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
    /// A hash of the file's path and the piece's index.
    place: u64,
    pub len: u64,
    crc32: u32,
    /// The number of the backup that wrote it.
    number: u64,
    /// Random for each run.
    run: u64,
}

impl Object {
    pub(crate) fn new(path: &str, index: usize, parts: &[Bytes], number: u64, run: u64) -> Self {
        let hash = digest(&SHA256, format!("{path}:{index}").as_bytes());
        let place = hash.as_ref().first_chunk().map_or(0, |first| u64::from_be_bytes(*first));
        let mut crc32 = crc32fast::Hasher::new();
        parts.iter().for_each(|part| crc32.update(part));
        let len = parts.iter().map(|part| part.len() as u64).sum();
        Self { place, len, crc32: crc32.finalize(), number, run }
    }

    /// `None` for a file that Tidemark did not write.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let mut fields = name.split('-');
        let mut next = |radix| u64::from_str_radix(fields.next()?, radix).ok();
        let (place, len, crc32) = (next(16)?, next(10)?, u32::try_from(next(16)?).ok()?);
        let object = Self { place, len, crc32, number: next(10)?, run: next(16)? };
        (len <= OBJECT_BYTES_MAX as u64 && object.to_string() == name).then_some(object)
    }

    /// The name in the store.
    pub(crate) fn path(&self) -> String {
        format!("{OBJECTS}/{self}")
    }

    /// The range of all objects that may have the same bytes.
    pub(crate) fn candidates(&self) -> std::ops::RangeInclusive<Self> {
        Self { number: 0, run: 0, ..*self }..=Self { number: u64::MAX, run: u64::MAX, ..*self }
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
        let Self { place, len, crc32, number, run } = self;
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
