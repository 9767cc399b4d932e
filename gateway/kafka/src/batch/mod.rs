//! Record batches in format 2, which carry the messages of Fetch and Produce.

pub(crate) mod read;
pub(crate) mod write;

/// The bytes of a batch before its first record.
pub(crate) const HEADER_BYTES: usize = 61;
/// The format's number.
pub(crate) const MAGIC: i8 = 2;
/// The checksum covers the batch from this byte on, and directly precedes it.
pub(crate) const CRC_START: usize = 21;

/// An attribute: all records have the batch's greatest timestamp, which the broker has set.
pub(crate) const LOG_APPEND_TIME: i16 = 0x08;
/// An attribute: the batch belongs to a transaction.
pub(crate) const TRANSACTIONAL: i16 = 0x10;
/// An attribute: the batch holds a marker, which clients do not pass to the application.
pub(crate) const CONTROL: i16 = 0x20;
