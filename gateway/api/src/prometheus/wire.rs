//! The Protocol Buffers messages of Prometheus's remote storage API, without the fields that are ignored.

use model::{Code, Error, Result};
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, skip_field};

/// The label that holds the metric's name.
pub(super) const NAME_LABEL: &str = "__name__";
/// The NaN that marks the end of a series. It is stored as NULL, which SQL aggregates skip.
pub(super) const STALE_NAN: u64 = 0x7ff0_0000_0000_0002;
/// The response type with raw samples.
pub(super) const SAMPLES_RESPONSE: i32 = 0;
/// The field number of a series' samples.
pub(super) const SAMPLE: u32 = 2;

/// Field numbers in the request of remote write 1.0, and in its series.
pub(super) mod version_1 {
    pub const SERIES: u32 = 1;
    pub const LABEL: u32 = 1;
    pub const HISTOGRAM: u32 = 4;
}

/// Field numbers in the request of remote write 2.0, and in its series.
pub(super) mod version_2 {
    pub const SYMBOL: u32 = 4;
    pub const SERIES: u32 = 5;
    pub const LABEL_REFERENCES: u32 = 1;
    pub const HISTOGRAM: u32 = 3;
    pub const EXEMPLAR: u32 = 4;
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message)]
pub(super) struct Label {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub value: String,
}

#[derive(Clone, Copy, Message)]
pub(super) struct Sample {
    /// The bits of a `double`. As a number, -0 would be omitted like the default 0.
    #[prost(fixed64, tag = "1")]
    pub bits: u64,
    #[prost(int64, tag = "2")]
    pub timestamp_ms: i64,
}

#[derive(Message)]
pub(super) struct TimeSeries {
    #[prost(message, repeated, tag = "1")]
    pub labels: Vec<Label>,
    #[prost(message, repeated, tag = "2")]
    pub samples: Vec<Sample>,
}

#[derive(Message)]
pub(super) struct ReadRequest {
    #[prost(message, repeated, tag = "1")]
    pub queries: Vec<Query>,
    #[prost(int32, repeated, tag = "2")]
    pub accepted_response_types: Vec<i32>,
}

#[derive(Message)]
pub(super) struct Query {
    #[prost(int64, tag = "1")]
    pub start_ms: i64,
    #[prost(int64, tag = "2")]
    pub end_inclusive_ms: i64,
    #[prost(message, repeated, tag = "3")]
    pub matchers: Vec<LabelMatcher>,
}

#[derive(Message)]
pub(super) struct LabelMatcher {
    /// 0 to 3 for `=`, `!=`, `=~` and `!~`.
    #[prost(int32, tag = "1")]
    pub operator: i32,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(string, tag = "3")]
    pub value: String,
}

#[derive(Message)]
pub(super) struct ReadResponse {
    #[prost(message, repeated, tag = "1")]
    pub results: Vec<QueryResult>,
}

#[derive(Message)]
pub(super) struct QueryResult {
    #[prost(message, repeated, tag = "1")]
    pub series: Vec<TimeSeries>,
}

/// Takes the next embedded message from `rest`, undecoded and with its field number. Skips scalar fields.
pub(super) fn next_message<'a>(rest: &mut &'a [u8]) -> Result<Option<(u32, &'a [u8])>> {
    while !rest.is_empty() {
        let (number, wire_type) = decode_key(rest).map_err(invalid)?;
        if wire_type == WireType::LengthDelimited {
            return Ok(Some((number, take_message(rest)?)));
        }
        skip_field(wire_type, number, rest, DecodeContext::default()).map_err(invalid)?;
    }
    Ok(None)
}

/// Takes a length and that many bytes from `rest`.
pub(super) fn take_message<'a>(rest: &mut &'a [u8]) -> Result<&'a [u8]> {
    let length = prost::decode_length_delimiter(&mut *rest).map_err(invalid)?;
    rest.split_off(..length).ok_or_else(|| invalid("a field is truncated"))
}

pub(super) fn invalid(cause: impl std::fmt::Display) -> Error {
    Error::with(Code::BadRequest, cause)
        .hint("send a Protocol Buffers message of Prometheus's remote storage API")
}
