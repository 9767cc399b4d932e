//! Decodes the values of a Bind message.

use bytes::Bytes;
use query::binding::Argument;

use super::format::Format;
use super::types::Type;
use super::{numeric, time};
use crate::errors::{PgError, PgResult};

const UNKNOWN_OID: u32 = 705;
const JSONB_VERSION: u8 = 1;
/// An element takes far more memory than its bytes in the message.
const ARRAY_ELEMENTS_MAX: usize = 1 << 20;

/// The values of one execution, as the client has sent them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Parameters {
    /// `None` is NULL.
    pub values: Vec<Option<Bytes>>,
    /// One for each value.
    pub formats: Vec<Format>,
}

impl Parameters {
    /// Decodes the values, which have the types `oids`. Text stays text, and is parsed where it is used.
    pub fn decode(&self, oids: &[u32]) -> PgResult<Vec<Argument>> {
        let values = self.values.iter().zip(&self.formats).enumerate();
        let arguments = values.map(|(index, (value, format))| {
            let argument = match (value, format) {
                (None, _) => Ok(Argument::Null),
                (Some(bytes), Format::Text) => text(bytes),
                (Some(bytes), Format::Binary) => binary(bytes, oids.get(index).copied().unwrap_or(0)),
            };
            argument.map_err(|error| error.about(format_args!("in parameter ${}", index + 1)))
        });
        arguments.collect()
    }
}

fn text(bytes: &[u8]) -> PgResult<Argument> {
    let invalid =
        |_| PgError::new("22021", "invalid UTF-8").hint("send text as UTF-8, and other bytes as bytea");
    str::from_utf8(bytes).map(|text| Argument::Text(text.to_owned())).map_err(invalid)
}

fn binary(bytes: &[u8], oid: u32) -> PgResult<Argument> {
    match (Type::from_oid(oid), Type::from_array_oid(oid)) {
        (Some(value_type), _) => scalar(bytes, value_type),
        (_, Some(element)) => array(bytes, element),
        _ if matches!(oid, 0 | UNKNOWN_OID) => text(bytes),
        _ => Err(PgError::new(
            "0A000",
            format!("the binary format of the type with OID {oid} is not supported"),
        )
        .hint("send the value as text")),
    }
}

fn scalar(bytes: &[u8], value_type: Type) -> PgResult<Argument> {
    let argument = match value_type {
        Type::Text | Type::Varchar | Type::Bpchar | Type::Name | Type::Char | Type::Json => {
            return text(bytes);
        }
        Type::Jsonb => bytes.strip_prefix(&[JSONB_VERSION]).map(text).transpose()?,
        Type::Bytea => Some(Argument::Bytes(bytes.to_vec())),
        Type::Bool => sized(bytes).map(|[byte]| Argument::Bool(byte != 0)),
        Type::Int2 => sized(bytes).map(|bytes| Argument::Int(i16::from_be_bytes(bytes).into())),
        Type::Int4 => sized(bytes).map(|bytes| Argument::Int(i32::from_be_bytes(bytes).into())),
        Type::Int8 => sized(bytes).map(|bytes| Argument::Int(i64::from_be_bytes(bytes))),
        Type::Oid => sized(bytes).map(|bytes| Argument::Int(u32::from_be_bytes(bytes).into())),
        Type::Float4 => sized(bytes).map(|bytes| Argument::Float(f32::from_be_bytes(bytes))),
        Type::Float8 => sized(bytes).map(|bytes| Argument::Double(f64::from_be_bytes(bytes))),
        Type::Numeric => numeric::read_binary(bytes).map(Argument::Decimal),
        Type::Uuid => sized(bytes).map(uuid),
        Type::Timestamptz => time::read_binary(bytes).map(Argument::Instant),
        Type::Timestamp | Type::Date | Type::Time | Type::Interval => {
            time::binary_to_text(bytes, value_type).map(Argument::Text)
        }
    };
    argument.ok_or_else(|| match value_type {
        Type::Timestamptz | Type::Timestamp | Type::Date
            if usize::try_from(value_type.size()) == Ok(bytes.len()) =>
        {
            PgError::new("22008", format!("{} out of range", value_type.name()))
                .hint("infinity is not supported: send a time before or after all data")
        }
        _ => malformed(value_type.name()),
    })
}

fn sized<const N: usize>(bytes: &[u8]) -> Option<[u8; N]> {
    bytes.try_into().ok()
}

fn uuid(bytes: [u8; 16]) -> Argument {
    Argument::Text(uuid::Uuid::from_bytes(bytes).to_string())
}

/// Reads the number of dimensions, flags, the elements' type, each dimension's length and first index, and the elements.
fn array(mut bytes: &[u8], element: Type) -> PgResult<Argument> {
    let invalid = || malformed(&format!("{}[]", element.name()));
    let word = |bytes: &mut &[u8]| -> PgResult<i32> {
        let (word, rest) = bytes.split_first_chunk().ok_or_else(invalid)?;
        *bytes = rest;
        Ok(i32::from_be_bytes(*word))
    };
    let [dimensions, _flags, oid] = [word(&mut bytes)?, word(&mut bytes)?, word(&mut bytes)?];
    // Drivers label an array of strings as either.
    let is_text = |value_type| matches!(value_type, Type::Text | Type::Varchar);
    Type::from_oid(oid.cast_unsigned())
        .filter(|given| *given == element || (is_text(*given) && is_text(element)))
        .ok_or_else(invalid)?;
    let count = match dimensions {
        0 => 0,
        1 => {
            let [count, _first_index] = [word(&mut bytes)?, word(&mut bytes)?];
            usize::try_from(count).map_err(|_| invalid())?
        }
        _ => return Err(PgError::new("0A000", "an array must have one dimension").hint("send a flat list")),
    };
    if count > ARRAY_ELEMENTS_MAX {
        return Err(PgError::new("54000", format!("an array has more than {ARRAY_ELEMENTS_MAX} elements"))
            .hint("send shorter lists"));
    }
    let mut elements = Vec::new();
    for _ in 0..count {
        elements.push(match word(&mut bytes)? {
            -1 => Argument::Null,
            length => {
                let value = usize::try_from(length).ok().and_then(|length| bytes.split_off(..length));
                scalar(value.ok_or_else(invalid)?, element)?
            }
        });
    }
    if bytes.is_empty() { Ok(Argument::List(elements)) } else { Err(invalid()) }
}

fn malformed(type_name: &str) -> PgError {
    PgError::new("22P03", format!("incorrect binary data format for {type_name}"))
        .hint("send the type that the statement was described with, or send text")
}
