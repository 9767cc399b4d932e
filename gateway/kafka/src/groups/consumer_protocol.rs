//! The start of the subscriptions and assignments that consumers exchange. It is the same in all their versions.
//!
//! The coordinator passes these bytes on unchanged. It reads them only to check privileges and to show the members, so bytes
//! in another format name no topics.

use crate::codec::Reader;

/// The protocol type of consumers.
pub(super) const CONSUMER: &str = "consumer";

pub(super) fn subscribed_topics(subscription: &[u8]) -> Vec<&str> {
    let mut reader = Reader::new(subscription);
    reader.i16().and_then(|_| reader.array(Reader::string)).unwrap_or_default()
}

pub(super) fn assigned_partitions(assignment: &[u8], topic: &str) -> Vec<i32> {
    let mut reader = Reader::new(assignment);
    let topics = reader.i16().and_then(|_| reader.array(|r| Ok((r.string()?, r.array(Reader::i32)?))));
    let topics = topics.unwrap_or_default().into_iter();
    topics.filter(|(name, _)| *name == topic).flat_map(|(_, partitions)| partitions).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_fields_are_ignored_and_other_formats_name_nothing() {
        assert_eq!(subscribed_topics(b"\0\x03\0\0\0\x02\0\x01a\0\x01b later fields"), ["a", "b"]);
        let assignment = b"\0\0\0\0\0\x02\0\x01a\0\0\0\x01\0\0\0\x07\0\x01b\0\0\0\x01\0\0\0\x09 user data";
        assert_eq!(assigned_partitions(assignment, "b"), [9]);
        assert!(subscribed_topics(b"opaque").is_empty() && assigned_partitions(b"", "a").is_empty());
    }
}
