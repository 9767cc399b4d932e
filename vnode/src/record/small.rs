//! Small bodies: a format byte, then postcard. Enums may only grow at their end.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{ChangeHeader, OrderHeader, RecordError};

const FORMAT: u8 = 1;
/// A [`ChangeHeader`] comes first.
pub(super) const FORMAT_WITH_CHANGE: u8 = 2;
/// An [`OrderHeader`] comes first.
pub(super) const FORMAT_WITH_ORDER: u8 = 3;

pub(super) fn encode<T: Serialize>(value: &T) -> Result<Bytes, RecordError> {
    to_vec(FORMAT, value).map(Bytes::from)
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, RecordError> {
    Ok(postcard::from_bytes(value_of(bytes)?)?)
}

/// Encodes the value in `bytes` again, after the header of `format`.
pub(super) fn with_header<H: Serialize>(format: u8, header: &H, bytes: &[u8]) -> Result<Bytes, RecordError> {
    let mut out = to_vec(format, header)?;
    out.extend_from_slice(value_of(bytes)?);
    Ok(Bytes::from(out))
}

/// The header, if the body has this `format`.
pub(super) fn header<H: DeserializeOwned>(format: u8, bytes: &[u8]) -> Result<Option<H>, RecordError> {
    let Some(rest) = bytes.strip_prefix(&[format]) else { return Ok(None) };
    Ok(Some(postcard::take_from_bytes(rest)?.0))
}

fn to_vec<T: Serialize>(format: u8, value: &T) -> Result<Vec<u8>, RecordError> {
    postcard::to_vec(&(format, value)).map_err(|e| RecordError::internal(model::Error::internal(e)))
}

fn value_of(bytes: &[u8]) -> Result<&[u8], RecordError> {
    match bytes.split_first() {
        Some((&FORMAT, value)) => Ok(value),
        Some((&FORMAT_WITH_CHANGE, rest)) => Ok(postcard::take_from_bytes::<ChangeHeader>(rest)?.1),
        Some((&FORMAT_WITH_ORDER, rest)) => Ok(postcard::take_from_bytes::<OrderHeader>(rest)?.1),
        Some((&format, _)) => Err(RecordError::Format(format)),
        None => Err(RecordError::Truncated { at: 0, have: 0 }),
    }
}

#[cfg(test)]
mod tests {
    use format_testing::Golden;

    use super::*;
    use crate::record::schema::StoredSchema;
    use crate::record::{DeleteRecord, MetaRecord, OffsetRecord, OwnerRecord, TopicRecord};

    fn check<T: Serialize + DeserializeOwned + std::fmt::Debug>(golden: &Golden<'_>) {
        golden.check(|_, bytes| decode::<T>(bytes).unwrap(), |value| encode(value).unwrap().to_vec());
    }

    /// Fails if a field or variant of a record, or of a `model` type inside one, is inserted, removed or moved.
    #[test]
    fn golden_bytes_of_record_bodies() {
        for golden in Golden::parse(include_str!("golden.txt")) {
            match golden.kind {
                "MetaRecord" => check::<MetaRecord>(&golden),
                "DeleteRecord" => check::<DeleteRecord>(&golden),
                "OffsetRecord" => check::<OffsetRecord>(&golden),
                "OwnerRecord" => check::<OwnerRecord>(&golden),
                "TopicRecord" => check::<TopicRecord>(&golden),
                "StoredSchema" => check::<StoredSchema>(&golden),
                other => panic!("unknown type {other}"),
            }
        }
    }
}
