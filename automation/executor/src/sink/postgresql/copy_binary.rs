//! Values in the binary format of COPY, which costs PostgreSQL about half as much as text.
//!
//! Only a value that has exactly its column's type is encoded here. Any other is left to the text format, so that
//! PostgreSQL converts or refuses it.

use model::{Precision, Value};
use tokio_postgres::types::Type;

/// The signature, no flags and no header extension.
pub(super) const HEADER: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";
pub(super) const TRAILER: &[u8] = b"\xff\xff";
/// 2000-01-01, from which PostgreSQL counts.
const EPOCH_US: i64 = 946_684_800_000_000;

/// The column types that have a binary form here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BinaryType {
    Bool,
    Int2,
    Int4,
    Int8,
    Float4,
    Float8,
    Timestamptz,
    Text,
    Bytea,
}

impl BinaryType {
    pub(super) fn of(column: &Type) -> Option<Self> {
        Some(match *column {
            Type::BOOL => Self::Bool,
            Type::INT2 => Self::Int2,
            Type::INT4 => Self::Int4,
            Type::INT8 => Self::Int8,
            Type::FLOAT4 => Self::Float4,
            Type::FLOAT8 => Self::Float8,
            Type::TIMESTAMPTZ => Self::Timestamptz,
            Type::TEXT | Type::VARCHAR => Self::Text,
            Type::BYTEA => Self::Bytea,
            _ => return None,
        })
    }
}

/// Appends one field. Returns `None`, and appends nothing, if the value needs the text format.
pub(super) fn push_value(
    out: &mut Vec<u8>,
    value: &Value,
    precision: Precision,
    column: Option<BinaryType>,
) -> Option<()> {
    if matches!(value, Value::Null) {
        out.extend((-1_i32).to_be_bytes());
        return Some(());
    }
    match (value, column?) {
        (Value::Bool(value), BinaryType::Bool) => push(out, &[u8::from(*value)]),
        (Value::Int(value), column) | (Value::Timestamp(value), column @ BinaryType::Int8) => {
            push_integer(out, *value, column)
        }
        (Value::UInt(value), column) => push_integer(out, i64::try_from(*value).ok()?, column),
        (Value::Float(value), BinaryType::Float4) => push(out, &value.to_be_bytes()),
        (Value::Double(value), BinaryType::Float8) => push(out, &value.to_be_bytes()),
        (Value::Timestamp(ticks), BinaryType::Timestamptz) => {
            push(out, &microseconds(*ticks, precision)?.to_be_bytes())
        }
        (Value::Text(text), BinaryType::Text) if !text.contains('\0') => push(out, text.as_bytes()),
        (Value::Text(text), BinaryType::Bytea) => push(out, text.as_bytes()),
        (Value::Bytes(bytes), BinaryType::Bytea) => push(out, bytes),
        _ => None,
    }
}

fn push_integer(out: &mut Vec<u8>, value: i64, column: BinaryType) -> Option<()> {
    match column {
        BinaryType::Int2 => push(out, &i16::try_from(value).ok()?.to_be_bytes()),
        BinaryType::Int4 => push(out, &i32::try_from(value).ok()?.to_be_bytes()),
        BinaryType::Int8 => push(out, &value.to_be_bytes()),
        _ => None,
    }
}

#[inline]
fn push(out: &mut Vec<u8>, field: &[u8]) -> Option<()> {
    out.extend(i32::try_from(field.len()).ok()?.to_be_bytes());
    out.extend_from_slice(field);
    Some(())
}

fn microseconds(ticks: i64, precision: Precision) -> Option<i64> {
    let since_1970 = match precision {
        Precision::Ms => ticks.checked_mul(1_000)?,
        Precision::Us => ticks,
        Precision::Ns => ticks.div_euclid(1_000),
    };
    // The lowest value would mean `-infinity`.
    since_1970.checked_sub(EPOCH_US).filter(|us| *us != i64::MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(value: &Value, precision: Precision, column: BinaryType) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        push_value(&mut out, value, precision, Some(column)).map(|()| out)
    }

    #[test]
    fn timestamps_count_whole_microseconds_from_2000() {
        let before = field(&Value::Timestamp(EPOCH_US * 1_000 - 1), Precision::Ns, BinaryType::Timestamptz);
        assert_eq!(before.unwrap(), [[0, 0, 0, 8].as_slice(), &[0xff; 8]].concat());
    }

    #[test]
    fn values_that_need_a_conversion_are_left_to_the_text_format() {
        for (value, column) in [
            (Value::Int(40_000), BinaryType::Int2),
            (Value::UInt(u64::MAX), BinaryType::Int8),
            (Value::Int(1), BinaryType::Float4),
            (Value::Float(0.1), BinaryType::Float8),
            (Value::Text("1".into()), BinaryType::Int4),
            (Value::Text("a\0".into()), BinaryType::Text),
            (Value::Timestamp(i64::MAX), BinaryType::Timestamptz),
        ] {
            assert_eq!(field(&value, Precision::Ms, column), None, "{value:?}");
        }
    }
}
