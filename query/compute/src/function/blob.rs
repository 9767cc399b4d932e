//! Casts and SUBSTR of BLOB values. Positions and lengths count bytes.

use std::sync::Arc;

use arrow::array::{BinaryArray, StringArray};
use arrow_schema::DataType as Arrow;
use model::{Code, DataType, Error, NCHAR_CHARS_MAX, Result, VARCHAR_BYTES_MAX};

use super::call::Call;
use super::cast::{cut, to_binary};
use super::coerce::checked_bigint;
use super::kernel::{Args, Kernel, Output};
use super::registry::Registry;
use super::text_length::substr_span;
use crate::expr::{Ty, Typed};

const SUBSTR: Kernel = Kernel::new("blob_substr", substrings);

/// The parameter is the type to cut to. Invalid UTF-8 becomes U+FFFD.
const TO_TEXT: Kernel<DataType> = Kernel::new("blob_text", |&to, args| {
    // Decodes no more than the result can hold.
    let text = |bytes| cut(String::from_utf8_lossy(prefix(bytes, 4 * usize::from(to.length()))).into(), to);
    Ok(Arc::new(args.binaries(0)?.iter().map(|bytes| bytes.map(text)).collect::<StringArray>()))
});

pub(super) fn register(registry: &mut Registry) {
    registry.kernel(SUBSTR);
    registry.kernel(TO_TEXT);
}

/// `CAST(value AS to)`, where one of the two types is BLOB. A text constant is read as INSERT reads it.
pub(super) fn cast(value: Typed, to: Ty) -> Result<Typed> {
    let or_max = |length: u16, max: u16| if length == 0 { max } else { length };
    let text = |to: DataType| TO_TEXT.call(to, Ty::plain(to), vec![value.expr.clone()]).folded();
    match (value.ty.declared(), to.declared()) {
        (DataType::Blob | DataType::Varbinary(_), DataType::Blob) => to_binary(value, to),
        (DataType::Varchar(_) | DataType::NChar(_), _) if value.text().is_some() => to_binary(value, to),
        (DataType::Varchar(_) | DataType::NChar(_), _) => {
            Ok(Typed::new(datafusion::logical_expr::cast(value.expr, Arrow::Binary), to))
        }
        (_, DataType::Varchar(length)) => text(DataType::Varchar(or_max(length, VARCHAR_BYTES_MAX))),
        (_, DataType::NChar(length)) => text(DataType::NChar(or_max(length, NCHAR_CHARS_MAX))),
        (_, DataType::Varbinary(length)) => {
            let length = or_max(length, VARCHAR_BYTES_MAX);
            let [start, count] = [1, i64::from(length)].map(datafusion::logical_expr::lit);
            SUBSTR.call((), Ty::plain(DataType::Varbinary(length)), vec![value.expr, start, count]).folded()
        }
        _ => Err(Error::of(Code::ParameterType)
            .hint("a BLOB can be cast to and from VARCHAR, NCHAR and VARBINARY")),
    }
}

/// `SUBSTR(blob, position [, length])`
pub(super) fn bind_substr(call: &Call<'_>) -> Result<Typed> {
    let mut args = vec![call.arg(0)?.expr.clone()];
    for index in 1..call.args.len() {
        args.push(checked_bigint(call.integer(index)?.clone())?.expr);
    }
    Ok(SUBSTR.call((), Ty::plain(DataType::Blob), args))
}

fn substrings((): &(), args: &Args<'_>) -> Output {
    let mut lengths = args.operands.get(2).map(|_| args.integers(2)).transpose()?.map(|array| array.iter());
    let values = args.binaries(0)?.iter().zip(args.integers(1)?).map(|(bytes, start)| {
        let length = lengths.as_mut().map_or(Some(i64::MAX), |lengths| lengths.next().flatten());
        let bytes = bytes?;
        let (skip, take) = substr_span(bytes.len(), start?, length?);
        Some(prefix(bytes.get(skip..).unwrap_or_default(), take))
    });
    Ok(Arc::new(values.collect::<BinaryArray>()))
}

fn prefix(bytes: &[u8], length: usize) -> &[u8] {
    bytes.get(..length).unwrap_or(bytes)
}
