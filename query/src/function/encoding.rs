//! Encodings and checksums: CHAR, base64 and CRC-32.

use std::sync::Arc;

use arrow::array::{Array, StringArray, UInt32Array};
use datafusion::common::Result as DfResult;
use model::{DataType, Result, Zone};

use super::call::{Call, type_error};
use super::cast::cast;
use super::kernel::{Args, Kernel, Output};
use super::registry::Registry;
use super::string::{self, bind_text, texts};
use crate::expr::{Ty, Typed};

pub(super) fn register(registry: &mut Registry) {
    registry.scalar("char", 1..=usize::MAX, bind_char, |(), args| characters(args));
    registry.scalar("to_base64", 1..=1, bind_to_base64, |(), args| {
        texts(args, |s, _| Some(encode(s.first()?.as_bytes())))
    });
    registry.scalar("from_base64", 1..=1, bind_text::<1>, |(), args| {
        texts(args, |s, _| String::from_utf8(decode(s.first()?)?).ok())
    });
    registry.scalar("crc32", 1..=1, bind_crc32, |(), args| {
        args.map_strings::<UInt32Array, _>(|text| Some(crc32(text.as_bytes())))
    });
}

fn bind_to_base64(call: &Call<'_>, kernel: &Kernel) -> Result<Typed> {
    string::bind(call, kernel, 1, DataType::Varchar(u16::MAX))
}

/// The checksum is taken over the text form of the value.
fn bind_crc32(call: &Call<'_>, kernel: &Kernel) -> Result<Typed> {
    let text = cast(call.arg(0)?.clone(), Ty::plain(DataType::Varchar(0)), Zone::UTC)?;
    Ok(kernel.call((), Ty::plain(DataType::UInt), vec![text.expr]))
}

fn bind_char(call: &Call<'_>, kernel: &Kernel) -> Result<Typed> {
    let codes = call.args.iter().map(|arg| {
        if arg.ty.is_timestamp() {
            return Err(type_error(call.name));
        }
        Ok(cast(arg.clone(), Ty::plain(DataType::BigInt), Zone::UTC)?.expr)
    });
    Ok(kernel.call((), Ty::plain(DataType::Varchar(64)), codes.collect::<Result<_>>()?))
}

/// Joins character codes into text. NULLs are skipped, and a large code gives several bytes.
fn characters(args: &Args<'_>) -> Output {
    let columns = (0..args.arrays.len()).map(|index| args.integers(index)).collect::<DfResult<Vec<_>>>()?;
    let texts = (0..args.rows).map(|row| {
        let mut bytes = Vec::new();
        for codes in columns.iter().filter(|codes| codes.is_valid(row)) {
            let code = codes.value(row).to_be_bytes();
            let zeros = code.iter().take(7).take_while(|byte| **byte == 0).count();
            bytes.extend(code.iter().skip(zeros));
        }
        String::from_utf8_lossy(&bytes).into_owned()
    });
    Ok(Arc::new(StringArray::from_iter_values(texts)))
}

/// CRC-32 as in zlib (reflected polynomial 0xEDB88320).
fn crc32(bytes: &[u8]) -> u32 {
    let mut crc = u32::MAX;
    for &byte in bytes {
        crc ^= u32::from(byte);
        for _ in 0..8 {
            crc = if crc & 1 == 1 { (crc >> 1) ^ 0xEDB8_8320 } else { crc >> 1 };
        }
    }
    !crc
}

const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/// Base64 with padding (RFC 4648).
fn encode(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len().div_ceil(3) * 4);
    for chunk in bytes.chunks(3) {
        let group = chunk.iter().fold(0_u32, |g, b| (g << 8) | u32::from(*b)) << (8 * (3 - chunk.len()));
        for i in 0..4 {
            let index = usize::try_from((group >> (18 - 6 * i)) & 63).unwrap_or(0);
            let symbol = ALPHABET.get(index).copied().unwrap_or(b'=');
            text.push(if i <= chunk.len() { char::from(symbol) } else { '=' });
        }
    }
    text
}

fn decode(text: &str) -> Option<Vec<u8>> {
    let trimmed = text.trim_end_matches('=');
    if !text.len().is_multiple_of(4) || text.len() - trimmed.len() > 2 {
        return None;
    }
    let mut bytes = Vec::with_capacity(trimmed.len() * 3 / 4);
    let (mut group, mut bits) = (0_u32, 0);
    for byte in trimmed.bytes() {
        let value = ALPHABET.iter().position(|a| *a == byte)?;
        group = (group << 6) | u32::try_from(value).ok()?;
        bits += 6;
        if bits >= 8 {
            bits -= 8;
            bytes.push(u8::try_from((group >> bits) & 0xFF).ok()?);
        }
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base64_there_and_back() {
        for text in ["", "a", "ab", "abc", "日本"] {
            assert_eq!(decode(&encode(text.as_bytes())).unwrap(), text.as_bytes());
        }
        assert_eq!(encode(b"light"), "bGlnaHQ=");
        assert_eq!(decode("a"), None);
    }

    #[test]
    fn known_checksums() {
        assert_eq!(crc32(b"123456789"), 0xCBF4_3926);
    }
}
