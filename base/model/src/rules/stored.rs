//! The stored form of a queued message: a format byte, then postcard. docs/internals/data-record.md has the layout.

use super::Queued;
use crate::error::{Code, Error, Result};

/// A change to [`Queued`] or to a type in it needs a new one.
const FORMAT: u8 = 1;

impl Queued {
    /// The column of a queue's log that holds the encoded message.
    pub const COLUMN: &str = "message";
    /// The largest encoded message. It nearly fills a row.
    pub const BYTES_MAX: u16 = 65_500;

    /// The bytes to store.
    ///
    /// # Errors
    /// [`Code::RuleLimit`] if they exceed [`Self::BYTES_MAX`].
    pub fn encode(&self) -> Result<Vec<u8>> {
        self.encode_up_to(Self::BYTES_MAX.into())
    }

    /// The same bytes, for a place that has room for `limit` of them.
    ///
    /// # Errors
    /// [`Code::RuleLimit`] if they exceed it.
    pub fn encode_up_to(&self, limit: usize) -> Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(self.message.data.len() + 192);
        bytes.push(FORMAT);
        postcard::to_extend(self, &mut bytes).map_err(Error::internal)?;
        if bytes.len() > limit {
            let size = bytes.len();
            let detail = format!("the message is too large to store: bytes={size} limit={limit}");
            return Err(Error::with(Code::RuleLimit, detail).hint("make its data or its metadata smaller"));
        }
        Ok(bytes)
    }

    /// Reads the result of [`Self::encode`].
    ///
    /// # Errors
    /// [`Code::BadRequest`] for any other bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        if let Some((&FORMAT, body)) = bytes.split_first()
            && let Ok((queued, [])) = postcard::take_from_bytes(body)
        {
            return Ok(queued);
        }
        Err(Error::with(Code::BadRequest, "the row is not a queued message")
            .hint("only the server may write to the log of a queue"))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::{EntityType, Message, NodeId, Originator, Route, Uuid};
    use super::*;

    fn queued() -> Queued {
        let (database, name, stable) = ("d".into(), "t".into(), "s".into());
        let message = Message {
            id: Uuid([7; 16]),
            ts_ns: 300,
            kind: "K".into(),
            originator: Arc::new(Originator { entity: EntityType::EntityView, database, name, stable }),
            data: "{}".into(),
            metadata: [("a", "b")].into_iter().collect(),
            is_stored: true,
        };
        let node = |node| NodeId { chain: Uuid([8; 16]), node };
        let route =
            Route { after: Some((node(2), "R".into())), before: None, callers: vec![node(3)], executions: 4 };
        Queued { message, route }
    }

    #[test]
    fn golden_bytes() {
        let golden: [&[u8]; 8] = [
            &[1],
            &[7; 16],
            b"\xd8\x04\x01K\x01\x01d\x01t\x01s\x02{}\x01\x01a\x01b\x01",
            &[1],
            &[8; 16],
            b"\x02\x01R\x00\x01",
            &[8; 16],
            &[3, 4],
        ];
        assert_eq!(queued().encode().unwrap(), golden.concat());
        assert_eq!(Queued::decode(&golden.concat()).unwrap(), queued());
    }

    #[test]
    fn other_bytes_and_large_messages_are_refused() {
        let bytes = queued().encode().unwrap();
        assert!((0..bytes.len()).all(|length| Queued::decode(&bytes[..length]).is_err()));
        assert!(Queued::decode(&[&bytes[..], &[0]].concat()).is_err());
        assert!(Queued::decode(&[&[2], &bytes[1..]].concat()).is_err());
        let large = Queued { message: queued().message.with_data("x".repeat(65_500)), ..queued() };
        assert_eq!(large.encode().unwrap_err().code(), Code::RuleLimit);
    }
}
