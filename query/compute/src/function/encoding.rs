//! Encodings and checksums: CHAR, base64 and CRC-32.

use std::sync::Arc;

use arrow::array::{Array, StringArray, UInt32Array};
use base64::Engine as _;
use base64::engine::general_purpose::{GeneralPurpose, PAD};
use datafusion::common::Result as DfResult;
use model::{DataType, Result, Zone};

use super::call::{Call, type_error};
use super::cast::cast;
use super::kernel::{Args, Kernel, Output};
use super::registry::Registry;
use super::string::{self, bind_text};
use super::text_rows::{Required, texts};
use crate::expr::{Ty, Typed};

/// RFC 4648 with mandatory padding. Unused bits in the last symbol are ignored.
pub(super) const BASE64: GeneralPurpose =
    GeneralPurpose::new(&base64::alphabet::STANDARD, PAD.with_decode_allow_trailing_bits(true));

pub(super) fn register(registry: &mut Registry) {
    registry.scalar("char", 1..=usize::MAX, bind_char, |(), args| characters(args));
    registry.scalar("to_base64", 1..=1, bind_to_base64, |(), args| {
        texts(args, Required::strings(1), |s, _| Some(BASE64.encode(s[0])))
    });
    registry.scalar("from_base64", 1..=1, bind_text::<1>, |(), args| {
        texts(args, Required::strings(1), |s, _| String::from_utf8(BASE64.decode(s[0]).ok()?).ok())
    });
    registry.scalar("crc32", 1..=1, bind_crc32, |(), args| {
        args.map_strings::<UInt32Array, _>(|text| Some(crc32fast::hash(text.as_bytes())))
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
    // Each of the eight bytes of a code can become a replacement character of three bytes.
    let bytes = u16::try_from(call.args.len().saturating_mul(24)).unwrap_or(u16::MAX);
    Ok(kernel.call((), Ty::plain(DataType::Varchar(bytes)), codes.collect::<Result<_>>()?))
}

/// Joins character codes into text. NULLs are skipped, and a large code gives several bytes.
fn characters(args: &Args<'_>) -> Output {
    let columns = (0..args.operands.len()).map(|index| args.integers(index)).collect::<DfResult<Vec<_>>>()?;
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
