//! Message digests, returned as lowercase hexadecimal text.

use std::sync::Arc;

use arrow::array::StringArray;
use md5::Md5;
use model::{DataType, Result};
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};

use super::call::{Call, type_error, value_error};
use super::kernel::{Args, Kernel, Output};
use super::registry::Registry;
use super::string;
use crate::error::to_datafusion;
use crate::expr::Typed;

pub(super) fn register(registry: &mut Registry) {
    registry.scalar("md5", 1..=1, bind::<32>, |(), args| digests(args, digest::<Md5>));
    registry.scalar("sha", 1..=1, bind::<40>, |(), args| digests(args, sha1));
    registry.scalar("sha1", 1..=1, bind::<40>, |(), args| digests(args, sha1));
    registry.scalar("sha2", 2..=2, bind_sha2, |(), args| sha2_rows(args));
}

type Algorithm = fn(&str) -> String;

/// NCHAR is refused, because TDengine would hash its four-byte encoding.
fn bind<const DIGITS: u16>(call: &Call<'_>, kernel: &Kernel) -> Result<Typed> {
    if matches!(call.arg(0)?.ty.data, Some(DataType::NChar(_))) {
        return Err(type_error(call.name).hint("CAST the NCHAR value to VARCHAR"));
    }
    string::bind(call, kernel, 1, DataType::Varchar(DIGITS))
}

fn bind_sha2(call: &Call<'_>, kernel: &Kernel) -> Result<Typed> {
    call.integer(1)?.integer().map(sha2_of).transpose()?;
    bind::<128>(call, kernel)
}

fn sha2_of(bits: i64) -> Result<Algorithm> {
    match bits {
        224 => Ok(digest::<Sha224>),
        256 => Ok(digest::<Sha256>),
        384 => Ok(digest::<Sha384>),
        512 => Ok(digest::<Sha512>),
        _ => Err(value_error("sha2").hint("use a length of 224, 256, 384 or 512 bits")),
    }
}

fn digests(args: &Args<'_>, algorithm: Algorithm) -> Output {
    args.map_strings::<StringArray, _>(|text| Some(algorithm(text)))
}

fn sha2_rows(args: &Args<'_>) -> Output {
    let rows = args.strings(0)?.iter().zip(args.integers(1)?);
    let digests = rows.map(|(text, bits)| {
        text.zip(bits).map(|(text, bits)| sha2_of(bits).map(|algorithm| algorithm(text))).transpose()
    });
    Ok(Arc::new(digests.collect::<Result<StringArray>>().map_err(to_datafusion)?))
}

fn digest<D: Digest>(text: &str) -> String {
    hex::encode(D::digest(text))
}

fn sha1(text: &str) -> String {
    hex::encode(ring::digest::digest(&ring::digest::SHA1_FOR_LEGACY_USE_ONLY, text.as_bytes()))
}
