//! The type names of PostgreSQL that sqlparser or DataFusion do not know.

use sqlparser::ast::{CharacterLength, DataType, ExactNumberInfo, TimezoneInfo};

use crate::binding::{SqlType, TypeName};

/// Replaces a name such as `pg_catalog.int4`, `bpchar` or `jsonb` with that of the type that holds its values.
pub(super) fn normalize(written: &mut DataType) {
    if matches!(written, DataType::Custom(..) | DataType::JSON | DataType::JSONB | DataType::Dec(_))
        && let Some(name) = TypeName::parse(&written.to_string())
    {
        *written = data_type(&name);
    }
}

/// The syntax of a type, or of the elements of an array.
pub(super) fn data_type(name: &TypeName) -> DataType {
    let first = name.modifiers.first().copied().map(u64::from);
    match name.base.element {
        SqlType::Bool => DataType::Boolean,
        SqlType::Int2 => DataType::SmallInt(None),
        SqlType::Int4 => DataType::Integer(None),
        SqlType::Int8 => DataType::BigInt(None),
        SqlType::Float4 => DataType::Real,
        SqlType::Float8 => DataType::DoublePrecision,
        SqlType::Numeric => DataType::Decimal(match *name.modifiers.as_slice() {
            [] => ExactNumberInfo::None,
            [digits] => ExactNumberInfo::Precision(digits.into()),
            [digits, scale, ..] => ExactNumberInfo::PrecisionAndScale(digits.into(), scale.into()),
        }),
        SqlType::Text | SqlType::Json => first.map_or(DataType::Text, |length| {
            DataType::Varchar(Some(CharacterLength::IntegerLength { length, unit: None }))
        }),
        SqlType::Bytes => DataType::Bytea,
        SqlType::Date => DataType::Date,
        SqlType::Time => DataType::Time(first, TimezoneInfo::None),
        SqlType::Interval => DataType::Interval { fields: None, precision: first },
        SqlType::Timestamp => DataType::Timestamp(first, TimezoneInfo::None),
        SqlType::TimestampTz => DataType::Timestamp(first, TimezoneInfo::WithTimeZone),
    }
}
