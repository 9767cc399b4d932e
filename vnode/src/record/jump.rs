//! The body of the first record of padding: row numbers skip those that lost records may have used.

use bytes::Bytes;
use model::varint;

use super::RecordError;
use super::bytes::Cursor;

const FORMAT: u8 = 1;

/// `u8 format | varint next row`
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct JumpRecord {
    /// The number of the next row that is written.
    pub(crate) next_row: u64,
}

impl JumpRecord {
    pub(crate) fn encode(self) -> Bytes {
        let mut out = vec![FORMAT];
        varint::put(self.next_row, &mut out);
        out.into()
    }

    pub(crate) fn decode(body: &[u8]) -> Result<Self, RecordError> {
        let mut cursor = Cursor::new(body);
        match cursor.u8()? {
            FORMAT => Ok(Self { next_row: cursor.varint()? }),
            format => Err(RecordError::Format(format)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_on_disk_stay() {
        let (record, bytes) = (JumpRecord { next_row: (1 << 32) + 5 }, [1, 0x85, 0x80, 0x80, 0x80, 0x10]);
        assert_eq!(record.encode()[..], bytes);
        assert_eq!(JumpRecord::decode(&bytes).unwrap(), record);
        assert!(JumpRecord::decode(&bytes[..5]).is_err() && JumpRecord::decode(&[2, 0]).is_err());
    }
}
