//! The ids of DELETE and table DDL, and the versions of the mnode's orders, by which a vnode recognizes a resend.

use bytes::Bytes;
use model::Version;
use serde::{Deserialize, Serialize};

use super::{RecordError, WriteId, small};

/// One attempt to send a DELETE or table DDL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeAttempt {
    /// The same in all attempts. Unlike writes, a producer's changes may arrive in any order.
    pub id: WriteId,
    /// How many earlier attempts have ended with an unknown outcome.
    pub number: u32,
}

/// Precedes the body of a Meta or Delete record whose request had an id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChangeHeader {
    pub(crate) id: WriteId,
    /// The count in the answer. 0 for DDL.
    pub(crate) affected_rows: u64,
}

impl ChangeHeader {
    /// Adds this header to a body that has none.
    pub(crate) fn prepend_to(&self, body: &[u8]) -> Result<Bytes, RecordError> {
        small::with_header(small::FORMAT_WITH_CHANGE, self, body)
    }

    /// The header of a body, if it has one.
    pub(crate) fn of(body: &[u8]) -> Result<Option<Self>, RecordError> {
        small::header(small::FORMAT_WITH_CHANGE, body)
    }
}

/// Precedes the body of a record that the mnode of a cluster has ordered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OrderHeader {
    /// The version that the mnode had applied. Orders of earlier versions are refused from this record on.
    pub(crate) issued_at: Version,
}

impl OrderHeader {
    /// Adds this header to a body that has none.
    pub(crate) fn prepend_to(self, body: &[u8]) -> Result<Bytes, RecordError> {
        small::with_header(small::FORMAT_WITH_ORDER, &self, body)
    }

    /// The header of a body, if it has one.
    pub(crate) fn of(body: &[u8]) -> Result<Option<Self>, RecordError> {
        small::header(small::FORMAT_WITH_ORDER, body)
    }
}

#[cfg(test)]
mod tests {
    use model::TableUid;

    use super::*;
    use crate::record::MetaRecord;

    #[test]
    fn the_header_has_fixed_bytes_and_leaves_the_body_readable() {
        let record = MetaRecord::DropStable { uid: TableUid(3), name: "st".into() };
        let header = ChangeHeader { id: WriteId { producer: 7, sequence: 300 }, affected_rows: 5 };
        let plain = record.encode().unwrap();
        let body = header.prepend_to(&plain).unwrap();
        assert_eq!(&body[..], [2, 7, 0xac, 2, 5, 2, 3, 2, b's', b't']);
        assert_eq!(MetaRecord::decode(&body).unwrap(), record);
        assert_eq!([&plain, &body].map(|body| ChangeHeader::of(body).unwrap()), [None, Some(header)]);
        assert!((0..body.len()).all(|len| MetaRecord::decode(&body[..len]).is_err()));

        let order = OrderHeader { issued_at: Version(9) };
        let ordered = order.prepend_to(&plain).unwrap();
        assert_eq!(&ordered[..], [3, 9, 2, 3, 2, b's', b't']);
        assert_eq!(MetaRecord::decode(&ordered).unwrap(), record);
        assert_eq!([&body, &ordered].map(|body| OrderHeader::of(body).unwrap()), [None, Some(order)]);
    }
}
