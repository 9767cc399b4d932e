//! Column types of the dialect and how Arrow carries them.

use std::fmt;

use arrow_schema::{DataType as Arrow, TimeUnit as ArrowUnit};
use serde::{Deserialize, Serialize};

use crate::Precision;

/// Type of a column or tag. Lengths are declared lengths: bytes for VARCHAR, characters for NCHAR.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum DataType {
    /// BOOL
    Bool,
    /// TINYINT, 8 bits
    TinyInt,
    /// SMALLINT, 16 bits
    SmallInt,
    /// INT, 32 bits
    Int,
    /// BIGINT, 64 bits
    BigInt,
    /// FLOAT, 32 bits
    Float,
    /// DOUBLE, 64 bits
    Double,
    /// VARCHAR(bytes), also written BINARY
    Varchar(u16),
    /// TIMESTAMP in the database's precision
    Timestamp,
    /// NCHAR(characters)
    NChar(u16),
    /// TINYINT UNSIGNED
    UTinyInt,
    /// SMALLINT UNSIGNED
    USmallInt,
    /// INT UNSIGNED
    UInt,
    /// BIGINT UNSIGNED
    UBigInt,
    /// VARBINARY(bytes)
    Varbinary(u16),
    /// GEOMETRY(bytes): well-known binary
    Geometry(u16),
    /// JSON, the only tag of its super table: the document as compact text
    Json,
    /// DECIMAL(precision, scale)
    Decimal {
        /// Digits in all, 1 to 38.
        precision: u8,
        /// Digits after the point, at most `precision`.
        scale: u8,
    },
    /// BLOB, also written MEDIUMBLOB: at most [`BLOB_BYTES_MAX`] bytes. A table has at most one, and it is not a tag.
    Blob,
}

/// The greatest precision of a DECIMAL.
pub const DECIMAL_DIGITS_MAX: u8 = 38;
/// The greatest precision of a DECIMAL that counts as eight bytes.
const DECIMAL64_DIGITS_MAX: u8 = 18;

/// Longest JSON tag in bytes.
pub const JSON_BYTES_MAX: u16 = 4_095;

/// Longest BLOB value in bytes.
pub const BLOB_BYTES_MAX: u32 = 4 << 20;

/// Longest VARCHAR column in bytes.
pub const VARCHAR_BYTES_MAX: u16 = 65_517;
/// Longest NCHAR column in characters.
pub const NCHAR_CHARS_MAX: u16 = 16_379;
/// Longest VARCHAR tag in bytes.
pub const VARCHAR_TAG_BYTES_MAX: u16 = 16_382;
/// Longest NCHAR tag in characters.
pub const NCHAR_TAG_CHARS_MAX: u16 = NCHAR_CHARS_MAX;

impl DataType {
    /// DECIMAL(precision, scale), or `None` if either is out of range.
    #[must_use]
    pub fn decimal(precision: impl TryInto<u8>, scale: impl TryInto<u8>) -> Option<Self> {
        let (precision, scale) = (precision.try_into().ok()?, scale.try_into().ok()?);
        ((1..=DECIMAL_DIGITS_MAX).contains(&precision) && scale <= precision)
            .then_some(Self::Decimal { precision, scale })
    }

    /// Type number in TDengine's protocols and metadata JSON.
    #[must_use]
    pub const fn wire_id(self) -> u8 {
        match self {
            Self::Bool => 1,
            Self::TinyInt => 2,
            Self::SmallInt => 3,
            Self::Int => 4,
            Self::BigInt => 5,
            Self::Float => 6,
            Self::Double => 7,
            Self::Varchar(_) => 8,
            Self::Timestamp => 9,
            Self::NChar(_) => 10,
            Self::UTinyInt => 11,
            Self::USmallInt => 12,
            Self::UInt => 13,
            Self::UBigInt => 14,
            Self::Json => 15,
            Self::Varbinary(_) => 16,
            Self::Blob => 18,
            Self::Geometry(_) => 20,
            Self::Decimal { precision: ..=DECIMAL64_DIGITS_MAX, .. } => 21,
            Self::Decimal { .. } => 17,
        }
    }

    /// The length that accompanies [`Self::wire_id`]: [`Self::described_length`], or for DECIMAL
    /// `length << 24 | precision << 8 | scale`.
    #[must_use]
    pub const fn wire_length(self) -> u32 {
        let length = self.described_length();
        match self {
            Self::Decimal { precision, scale } => length << 24 | (precision as u32) << 8 | scale as u32,
            _ => length,
        }
    }

    /// [`Self::wire_length`], for the types that [`Self::wire_id`] alone does not identify.
    #[must_use]
    pub const fn wire_parameter(self) -> Option<u32> {
        if self.has_length() || self.is_decimal() { Some(self.wire_length()) } else { None }
    }

    /// Name as DESCRIBE prints it: without a length, but with the precision and scale of a DECIMAL.
    #[must_use]
    pub fn described_name(self) -> String {
        if self.is_decimal() { self.to_string() } else { self.name().to_owned() }
    }

    /// Name without length, precision or scale.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Bool => "BOOL",
            Self::TinyInt => "TINYINT",
            Self::SmallInt => "SMALLINT",
            Self::Int => "INT",
            Self::BigInt => "BIGINT",
            Self::Float => "FLOAT",
            Self::Double => "DOUBLE",
            Self::Varchar(_) => "VARCHAR",
            Self::Timestamp => "TIMESTAMP",
            Self::NChar(_) => "NCHAR",
            Self::UTinyInt => "TINYINT UNSIGNED",
            Self::USmallInt => "SMALLINT UNSIGNED",
            Self::UInt => "INT UNSIGNED",
            Self::UBigInt => "BIGINT UNSIGNED",
            Self::Varbinary(_) => "VARBINARY",
            Self::Geometry(_) => "GEOMETRY",
            Self::Blob => "BLOB",
            Self::Json => "JSON",
            Self::Decimal { .. } => "DECIMAL",
        }
    }

    /// Length as DESCRIBE prints it: [`Self::length`], or [`BLOB_BYTES_MAX`] for BLOB.
    #[must_use]
    pub const fn described_length(self) -> u32 {
        if self.is_blob() { BLOB_BYTES_MAX } else { self.length() as u32 }
    }

    /// Bytes of fixed types, declared length of variable ones. BLOB exceeds 16 bits and gives `u16::MAX`: see
    /// [`Self::described_length`].
    #[must_use]
    pub const fn length(self) -> u16 {
        match self {
            Self::Bool | Self::TinyInt | Self::UTinyInt => 1,
            Self::SmallInt | Self::USmallInt => 2,
            Self::Int | Self::UInt | Self::Float => 4,
            Self::BigInt | Self::UBigInt | Self::Double | Self::Timestamp => 8,
            Self::Varchar(n) | Self::NChar(n) | Self::Varbinary(n) | Self::Geometry(n) => n,
            Self::Blob => u16::MAX,
            Self::Json => JSON_BYTES_MAX,
            Self::Decimal { precision: ..=DECIMAL64_DIGITS_MAX, .. } => 8,
            Self::Decimal { .. } => 16,
        }
    }

    /// Bytes of the largest value in a row. Variable-length types add two bytes, and BLOB four; NCHAR takes four per
    /// character.
    #[must_use]
    pub const fn row_bytes(self) -> u32 {
        match self {
            Self::Varchar(n) | Self::Varbinary(n) | Self::Geometry(n) => n as u32 + 2,
            Self::Blob => BLOB_BYTES_MAX + 4,
            Self::Json => JSON_BYTES_MAX as u32 + 2,
            Self::NChar(n) => n as u32 * 4 + 2,
            fixed => fixed.length() as u32,
        }
    }

    /// VARCHAR or NCHAR.
    #[must_use]
    pub const fn is_string(self) -> bool {
        matches!(self, Self::Varchar(_) | Self::NChar(_))
    }

    /// VARBINARY, GEOMETRY or BLOB.
    #[must_use]
    pub const fn is_binary(self) -> bool {
        matches!(self, Self::Varbinary(_) | Self::Geometry(_) | Self::Blob)
    }

    /// BLOB.
    #[must_use]
    pub const fn is_blob(self) -> bool {
        matches!(self, Self::Blob)
    }

    /// Whether it is declared with a length.
    #[must_use]
    pub const fn has_length(self) -> bool {
        self.is_string() || matches!(self, Self::Varbinary(_) | Self::Geometry(_))
    }

    /// Whether MODIFY can change this type to `to`, which must be the same type with a greater length.
    #[must_use]
    pub const fn widens_to(self, to: Self) -> bool {
        match (self, to) {
            (Self::Varchar(from), Self::Varchar(to))
            | (Self::NChar(from), Self::NChar(to))
            | (Self::Varbinary(from), Self::Varbinary(to)) => to > from,
            _ => false,
        }
    }

    /// A signed or unsigned integer.
    #[must_use]
    pub const fn is_integer(self) -> bool {
        matches!(
            self,
            Self::TinyInt
                | Self::SmallInt
                | Self::Int
                | Self::BigInt
                | Self::UTinyInt
                | Self::USmallInt
                | Self::UInt
                | Self::UBigInt
        )
    }

    /// DECIMAL of any precision and scale.
    #[must_use]
    pub const fn is_decimal(self) -> bool {
        matches!(self, Self::Decimal { .. })
    }

    /// An integer, FLOAT, DOUBLE or DECIMAL.
    #[must_use]
    pub const fn is_numeric(self) -> bool {
        self.is_integer() || matches!(self, Self::Float | Self::Double | Self::Decimal { .. })
    }

    /// Whether `text` fits the declared length; always true for types without one.
    #[must_use]
    pub fn fits(self, text: &str) -> bool {
        match self {
            Self::Varchar(n) => text.len() <= usize::from(n),
            // Counting characters is needed only where bytes alone do not already answer.
            Self::NChar(n) => text.len() <= usize::from(n) || text.chars().count() <= usize::from(n),
            Self::Json => text.len() <= usize::from(JSON_BYTES_MAX),
            _ => true,
        }
    }

    /// Whether `bytes` fit the declared length; always true for types that hold no bytes.
    #[must_use]
    pub const fn fits_bytes(self, bytes: &[u8]) -> bool {
        match self {
            Self::Varbinary(n) | Self::Geometry(n) => bytes.len() <= n as usize,
            Self::Blob => bytes.len() <= BLOB_BYTES_MAX as usize,
            _ => true,
        }
    }

    /// The Arrow type whose buffers hold this type's values.
    #[must_use]
    pub const fn arrow(self, precision: Precision) -> Arrow {
        match self {
            Self::Bool => Arrow::Boolean,
            Self::TinyInt => Arrow::Int8,
            Self::SmallInt => Arrow::Int16,
            Self::Int => Arrow::Int32,
            Self::BigInt => Arrow::Int64,
            Self::Float => Arrow::Float32,
            Self::Double => Arrow::Float64,
            Self::Varchar(_) | Self::NChar(_) | Self::Json => Arrow::Utf8,
            Self::Varbinary(_) | Self::Geometry(_) | Self::Blob => Arrow::Binary,
            Self::Timestamp => Arrow::Timestamp(arrow_unit(precision), None),
            Self::UTinyInt => Arrow::UInt8,
            Self::USmallInt => Arrow::UInt16,
            Self::UInt => Arrow::UInt32,
            Self::UBigInt => Arrow::UInt64,
            Self::Decimal { precision, scale } => Arrow::Decimal128(precision, scale.cast_signed()),
        }
    }

    /// The type that can store the values of `arrow`, or `None` if there is none. Text becomes `VARCHAR(length)` and
    /// bytes become `VARBINARY(length)`. A dictionary has the type of its values.
    #[must_use]
    pub fn from_arrow(arrow: &Arrow, length: u16) -> Option<Self> {
        Some(match *arrow {
            Arrow::Boolean => Self::Bool,
            Arrow::Int8 => Self::TinyInt,
            Arrow::Int16 => Self::SmallInt,
            Arrow::Int32 => Self::Int,
            Arrow::Int64 => Self::BigInt,
            Arrow::UInt8 => Self::UTinyInt,
            Arrow::UInt16 => Self::USmallInt,
            Arrow::UInt32 => Self::UInt,
            Arrow::UInt64 => Self::UBigInt,
            Arrow::Float16 | Arrow::Float32 => Self::Float,
            Arrow::Float64 => Self::Double,
            Arrow::Timestamp(..) | Arrow::Date32 | Arrow::Date64 => Self::Timestamp,
            Arrow::Null | Arrow::Utf8 | Arrow::LargeUtf8 | Arrow::Utf8View => Self::Varchar(length),
            Arrow::Binary | Arrow::LargeBinary | Arrow::BinaryView | Arrow::FixedSizeBinary(_) => {
                Self::Varbinary(length)
            }
            Arrow::Decimal32(precision, scale)
            | Arrow::Decimal64(precision, scale)
            | Arrow::Decimal128(precision, scale) => {
                let scale = u8::try_from(scale).ok()?;
                Self::decimal(precision.max(scale), scale)?
            }
            Arrow::Dictionary(_, ref values) => Self::from_arrow(values, length)?,
            _ => return None,
        })
    }
}

/// Arrow's unit for ticks of `precision`.
#[must_use]
pub const fn arrow_unit(precision: Precision) -> ArrowUnit {
    match precision {
        Precision::Ms => ArrowUnit::Millisecond,
        Precision::Us => ArrowUnit::Microsecond,
        Precision::Ns => ArrowUnit::Nanosecond,
    }
}

impl fmt::Display for DataType {
    /// As DDL writes it: `VARCHAR(16)`, `INT UNSIGNED`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Varchar(n) | Self::NChar(n) | Self::Varbinary(n) | Self::Geometry(n) => {
                write!(f, "{}({n})", self.name())
            }
            Self::Decimal { precision, scale } => write!(f, "DECIMAL({precision},{scale})"),
            _ => f.write_str(self.name()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::DataType::*;
    use super::*;

    #[test]
    fn types_round_trip_through_arrow() {
        let integers = [TinyInt, SmallInt, Int, BigInt, UTinyInt, USmallInt, UInt, UBigInt];
        let decimal = Decimal { precision: 38, scale: 2 };
        let others = [Bool, Float, Double, Timestamp, Varchar(7), Varbinary(7), decimal];
        for data_type in integers.into_iter().chain(others) {
            assert_eq!(DataType::from_arrow(&data_type.arrow(Precision::Us), 7), Some(data_type));
        }
    }

    #[test]
    fn other_arrow_types_map_to_the_nearest_type_or_to_none() {
        for (arrow, expected) in [
            (Arrow::Float16, Some(Float)),
            (Arrow::Date32, Some(Timestamp)),
            (Arrow::Timestamp(ArrowUnit::Second, Some("UTC".into())), Some(Timestamp)),
            (Arrow::Null, Some(Varchar(7))),
            (Arrow::Dictionary(Box::new(Arrow::Int8), Box::new(Arrow::Utf8View)), Some(Varchar(7))),
            (Arrow::LargeBinary, Some(Varbinary(7))),
            (Arrow::FixedSizeBinary(16), Some(Varbinary(7))),
            (Arrow::Decimal32(2, 5), Some(Decimal { precision: 5, scale: 5 })),
            (Arrow::Decimal128(5, -1), None),
            (Arrow::Decimal128(39, 0), None),
            (Arrow::Decimal256(10, 0), None),
            (Arrow::Duration(ArrowUnit::Second), None),
        ] {
            assert_eq!(DataType::from_arrow(&arrow, 7), expected, "{arrow}");
        }
    }
}
