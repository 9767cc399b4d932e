//! Small bodies: a format byte, then postcard. Enums may only grow at their end.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::RecordError;

const FORMAT: u8 = 1;

pub(super) fn encode<T: Serialize>(value: &T) -> Result<Bytes, RecordError> {
    Ok(Bytes::from(postcard::to_extend(value, vec![FORMAT])?))
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, RecordError> {
    match bytes.split_first() {
        Some((&FORMAT, body)) => Ok(postcard::from_bytes(body)?),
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
