//! The requests that the listener answers, and ApiVersions, which lists them.

use std::ops::RangeInclusive;

use crate::codec::{Reader, Writer};
use crate::errors::ErrorCode;

macro_rules! apis {
    ($($name:ident = $key:literal, $versions:expr;)+) => {
        /// A kind of request. Its number is its key in the protocol.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[repr(i16)]
        pub(crate) enum Api { $($name = $key),+ }

        impl Api {
            pub const ALL: &'static [Self] = &[$(Self::$name),+];

            pub const fn versions(self) -> RangeInclusive<i16> {
                match self { $(Self::$name => $versions),+ }
            }
        }
    };
}

// Before 2.11.1, librdkafka turns features off unless the oldest versions are listed. So Produce starts at 0, although
// its versions before 3 are refused. A client that takes ListOffsets 7 for Kafka 3.0 needs InitProducerId 3.
apis! {
    Produce = 0, 0..=8;
    Fetch = 1, 4..=11;
    ListOffsets = 2, 0..=7;
    Metadata = 3, 0..=8;
    OffsetCommit = 8, 1..=7;
    OffsetFetch = 9, 1..=5;
    FindCoordinator = 10, 0..=2;
    JoinGroup = 11, 0..=5;
    Heartbeat = 12, 0..=3;
    LeaveGroup = 13, 0..=3;
    SyncGroup = 14, 0..=3;
    DescribeGroups = 15, 0..=4;
    ListGroups = 16, 0..=4;
    SaslHandshake = 17, 0..=1;
    Versions = 18, 0..=2;
    CreateTopics = 19, 0..=4;
    DeleteTopics = 20, 0..=3;
    InitProducerId = 22, 0..=3;
    DescribeConfigs = 32, 0..=2;
    SaslAuthenticate = 36, 0..=1;
    DeleteGroups = 42, 0..=1;
    OffsetDelete = 47, 0..=0;
    ConsumerGroupHeartbeat = 68, 0..=1;
}

impl Api {
    pub fn of_key(key: i16) -> Option<Self> {
        Self::ALL.iter().copied().find(|api| *api as i16 == key)
    }

    /// Whether `version` is one of [`Self::versions`] that has varint lengths and tagged fields.
    pub fn is_flexible(self, version: i16) -> bool {
        let first = match self {
            Self::ListOffsets => 6,
            Self::ListGroups => 3,
            Self::InitProducerId => 2,
            Self::ConsumerGroupHeartbeat => 0,
            _ => return false,
        };
        (first..=*self.versions().end()).contains(&version)
    }
}

/// Whether the `body` of an ApiVersions request names kafka-python. Only versions that are refused have a name.
pub(crate) fn names_kafka_python(body: &[u8]) -> bool {
    let mut input = Reader::with_layout(body, true);
    input.tags().is_ok() && input.string() == Ok("kafka-python")
}

/// Answers ApiVersions. A newer version is refused in the layout of version 0, from which its client learns what to send.
///
/// kafka-python would take ListOffsets 7 for Kafka 3.0. It would then trust an `api_version` up to that, and send requests
/// that are not served.
pub(crate) fn list_versions(version: i16, is_kafka_python: bool, out: &mut Writer) {
    let is_supported = Api::Versions.versions().contains(&version);
    out.error(if is_supported { ErrorCode::None } else { ErrorCode::UnsupportedVersion });
    out.array(Api::ALL, |out, api| {
        let last = if is_kafka_python && *api == Api::ListOffsets { 5 } else { *api.versions().end() };
        out.i16(*api as i16).i16(*api.versions().start()).i16(last);
    });
    if is_supported && version >= 1 {
        out.i32(0); // throttle_time_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafka_python_is_not_offered_the_version_that_it_takes_for_kafka_3() {
        let last_of_list_offsets = |body: &[u8]| {
            let mut out = Writer::default();
            list_versions(2, names_kafka_python(body), &mut out);
            let listed = Reader::new(&out.buffer[2..]).array(|api| Ok((api.i16()?, api.i16()?, api.i16()?)));
            listed.unwrap().into_iter().find(|api| api.0 == Api::ListOffsets as i16).unwrap().2
        };
        assert_eq!(last_of_list_offsets(b"\0\x0dkafka-python\x023\0"), 5);
        assert_eq!(last_of_list_offsets(b"\0\x0blibrdkafka\x022\0"), 7);
        assert_eq!(last_of_list_offsets(b""), 7);
    }
}
