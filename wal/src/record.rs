use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use crate::segment::Segment;
use crate::{Kind, Result, SchemaKey, Version};

/// A schema as the log stores it: opaque bytes under a key. The bytes of one key never change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchemaBlock {
    /// The key.
    pub key: SchemaKey,
    /// The data that a reader needs to decode bodies with this key.
    pub bytes: Bytes,
}

/// A record to append. Its position in the batch determines its version.
#[derive(Debug, Clone)]
pub struct NewRecord {
    /// Raft term.
    pub term: u64,
    /// Receive time at the leader, nanoseconds since the epoch. Never below that of the record before it, unless
    /// it is [far](model::is_far_ahead) below and the record is the first of its batch.
    pub time_ns: i64,
    /// The type of the body.
    pub kind: Kind,
    /// Opaque to the log, which stores and returns them.
    pub flags: u8,
    /// The body.
    pub body: Bytes,
    /// The schema blocks that a reader needs for this body. Each is written once per segment, before the first record
    /// of that segment which names it.
    pub schemas: Vec<SchemaBlock>,
}

/// A record as read back, its header and body verified.
#[derive(Clone)]
pub struct Record {
    /// Position in the log.
    pub version: Version,
    /// Raft term.
    pub term: u64,
    /// Receive time at the leader, nanoseconds since the epoch.
    pub time_ns: i64,
    /// The type of the body.
    pub kind: Kind,
    /// As appended.
    pub flags: u8,
    /// The body, aligned to 64 bytes. It is a slice that keeps the reader's buffer (256 KiB or the record's size) or the
    /// segment's mapping alive. To keep bodies for long, copy them or use [`Reader::unmapped`](crate::Reader::unmapped).
    pub body: Bytes,
    pub(crate) segment: Arc<Segment>,
    /// Offset of the record in its segment.
    pub(crate) offset: u64,
}

impl Record {
    /// The schema stored under `key` in this record's segment, if any. Every call reads the block from disk, so cache
    /// the decoded schema.
    ///
    /// # Errors
    /// I/O errors and damage of that block.
    pub fn schema(&self, key: SchemaKey) -> Result<Option<Bytes>> {
        self.segment.schema(key)
    }

    /// First version of the segment that holds this record. Decoded schemas may be cached under (segment, key).
    #[must_use]
    pub fn segment_first(&self) -> Version {
        self.segment.first()
    }
}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Record")
            .field("version", &self.version)
            .field("term", &self.term)
            .field("time_ns", &self.time_ns)
            .field("kind", &self.kind)
            .field("flags", &self.flags)
            .field("body_bytes", &self.body.len())
            .finish_non_exhaustive()
    }
}
