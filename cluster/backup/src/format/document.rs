//! A JSON object that begins with its checksum and format number.

use model::{Error, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The format of the repository. The server's files have a format number of their own.
pub(crate) const FORMAT: u32 = 1;
/// The format of a manifest that lacks vgroups. A release that would take it for complete, and prune by it, refuses it.
pub(crate) const PARTIAL_FORMAT: u32 = 2;
/// Enough for the manifest of about 100 TB.
pub(crate) const DOCUMENT_BYTES_MAX: u64 = 1 << 30;
const PREFIX_BYTES: usize = r#"{"crc32":"00000000","#.len();

/// Why a document cannot be used.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Damaged(String),
    NewerFormat(u32),
}

#[derive(Deserialize)]
struct Versioned {
    format: u32,
}

#[derive(Deserialize)]
struct Document<T> {
    content: T,
}

fn prefix(rest: &[u8]) -> String {
    format!(r#"{{"crc32":"{:08x}","#, crc32fast::hash(rest))
}

pub(crate) fn encode(format: u32, content: &impl Serialize) -> Result<Vec<u8>> {
    let content = serde_json::to_string(content).map_err(Error::internal)?;
    let rest = format!("\"format\":{format},\"content\":{content}}}\n");
    Ok((prefix(rest.as_bytes()) + &rest).into_bytes())
}

/// Checks the checksum first, so that a damaged format number is not taken for a newer one.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Fault> {
    if bytes.split_at_checked(PREFIX_BYTES).is_none_or(|(stored, rest)| stored != prefix(rest).as_bytes()) {
        return Err(Fault::Damaged("wrong checksum".to_owned()));
    }
    let malformed = |cause: serde_json::Error| Fault::Damaged(cause.to_string());
    match serde_json::from_slice::<Versioned>(bytes).map_err(malformed)?.format {
        ..=PARTIAL_FORMAT => Ok(serde_json::from_slice::<Document<T>>(bytes).map_err(malformed)?.content),
        newer => Err(Fault::NewerFormat(newer)),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn every_flipped_bit_and_every_truncation_is_damage() {
        let bytes = encode(FORMAT, &["a", "b"]).unwrap();
        assert_eq!(decode::<Vec<String>>(&bytes).unwrap(), ["a", "b"]);
        for position in 0..bytes.len() {
            assert_matches!(decode::<Vec<String>>(&bytes[..position]), Err(Fault::Damaged(_)));
            for bit in 0..8 {
                let mut flipped = bytes.clone();
                flipped[position] ^= 1 << bit;
                assert_matches!(decode::<Vec<String>>(&flipped), Err(Fault::Damaged(_)));
            }
        }
    }

    #[test]
    fn a_newer_format_is_recognized_whatever_it_holds() {
        let rest = r#""format":3,"other":[]}"#;
        let bytes = prefix(rest.as_bytes()) + rest;
        assert_eq!(decode::<Vec<String>>(bytes.as_bytes()), Err(Fault::NewerFormat(3)));
    }
}
