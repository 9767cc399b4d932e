//! Finds the rows and fields of the binary format.

use super::split::{Field, Piece, Split};
use crate::errors::{PgError, PgResult};

/// The signature, no flags, and an empty extension.
pub(super) const HEADER: &[u8; 19] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";
const SIGNATURE_BYTES: usize = 11;
/// Stands in place of a row's number of fields.
pub(super) const TRAILER: [u8; 2] = (-1_i16).to_be_bytes();

/// Reads a header, and then rows that have the number of their fields and each field after its length.
pub(super) struct Tuples {
    columns: usize,
    has_header: bool,
    line: u64,
}

impl Tuples {
    pub fn new(columns: usize) -> Self {
        Self { columns, has_header: false, line: 1 }
    }

    fn header(&mut self, input: &[u8]) -> PgResult<Piece> {
        // The upper half of the flags changes the format, and the lower half may be ignored.
        if input.iter().zip(HEADER).take(SIGNATURE_BYTES + 2).any(|(given, expected)| given != expected) {
            return Err(malformed("COPY file signature not recognized"));
        }
        let Some(extension) = word(input, HEADER.len() - 4) else { return Ok(Piece::Incomplete) };
        let length =
            HEADER.len() + usize::try_from(extension).map_err(|_| malformed("invalid COPY file header"))?;
        self.has_header = length <= input.len();
        Ok(if self.has_header { Piece::Filler(length) } else { Piece::Incomplete })
    }

    fn row(&mut self, input: &[u8], fields: &mut Vec<Field>) -> PgResult<Piece> {
        let count = match input.first_chunk::<2>() {
            None => return Ok(Piece::Incomplete),
            Some(&TRAILER) => return Ok(Piece::End(TRAILER.len())),
            Some(count) => usize::from(u16::from_be_bytes(*count)),
        };
        if count != self.columns {
            return Err(PgError::new("22P04", format!("row field count is {count}, expected {}", self.columns))
                .hint("list the columns in COPY; without a list, a super table takes its columns, its tags and tbname"));
        }
        let mut at = TRAILER.len();
        for _ in 0..count {
            let Some(length) = word(input, at) else { return Ok(Piece::Incomplete) };
            at += 4;
            if length == -1 {
                fields.push(None);
            } else {
                let length = usize::try_from(length).map_err(|_| malformed("invalid field size"))?;
                fields.push(Some(at..at + length));
                at += length;
            }
        }
        if at > input.len() {
            return Ok(Piece::Incomplete);
        }
        self.line += 1;
        Ok(Piece::Row(at))
    }
}

impl Split for Tuples {
    fn next(&mut self, input: &mut [u8], is_last: bool, fields: &mut Vec<Field>) -> PgResult<Piece> {
        match if self.has_header { self.row(input, fields)? } else { self.header(input)? } {
            Piece::Incomplete if is_last => Err(malformed("unexpected EOF in COPY data")),
            piece => Ok(piece),
        }
    }

    fn line(&self) -> u64 {
        self.line
    }
}

fn word(input: &[u8], at: usize) -> Option<i32> {
    input.get(at..)?.first_chunk().copied().map(i32::from_be_bytes)
}

fn malformed(message: &str) -> PgError {
    PgError::new("22P04", message).hint("send PostgreSQL's binary COPY format, or choose FORMAT text or csv")
}
