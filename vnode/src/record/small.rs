//! Small bodies: a format byte, then postcard. Enums may only grow at their end.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{ChangeHeader, RecordError};

const FORMAT: u8 = 1;
/// A [`ChangeHeader`] comes first.
const FORMAT_WITH_HEADER: u8 = 2;

pub(super) fn encode<T: Serialize>(value: &T) -> Result<Bytes, RecordError> {
    Ok(Bytes::from(postcard::to_extend(value, vec![FORMAT])?))
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, RecordError> {
    Ok(postcard::from_bytes(split(bytes)?.1)?)
}

/// Encodes the value in `bytes` again, after `header`.
pub(super) fn with_header(header: &ChangeHeader, bytes: &[u8]) -> Result<Bytes, RecordError> {
    let mut out = postcard::to_extend(header, vec![FORMAT_WITH_HEADER])?;
    out.extend_from_slice(split(bytes)?.1);
    Ok(Bytes::from(out))
}

/// The header, if there is one, and the encoded value.
pub(super) fn split(bytes: &[u8]) -> Result<(Option<ChangeHeader>, &[u8]), RecordError> {
    match bytes.split_first() {
        Some((&FORMAT, value)) => Ok((None, value)),
        Some((&FORMAT_WITH_HEADER, rest)) => {
            let (header, value) = postcard::take_from_bytes(rest)?;
            Ok((Some(header), value))
        }
        Some((&format, _)) => Err(RecordError::Format(format)),
        None => Err(RecordError::Truncated { at: 0, have: 0 }),
    }
}

#[cfg(test)]
mod tests {
    use formats_testing::Golden;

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
