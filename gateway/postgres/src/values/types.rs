//! The PostgreSQL types of results and parameters.

use model::{DataType, VARCHAR_BYTES_MAX};
use query::binding::{ParameterType, SqlType};

/// A type that a result column or a parameter can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Type {
    Bool,
    Bytea,
    Char,
    Name,
    Int8,
    Int2,
    Int4,
    Text,
    Oid,
    Json,
    Float4,
    Float8,
    Bpchar,
    Varchar,
    Date,
    Time,
    Timestamp,
    Timestamptz,
    Interval,
    Numeric,
    Uuid,
    Jsonb,
}

/// A row of `pg_type`.
struct Entry {
    value_type: Type,
    name: &'static str,
    oid: u32,
    array_oid: u32,
    /// In bytes, or -1 if it varies.
    size: i16,
    sql_type: SqlType,
}

const fn entry(
    value_type: Type,
    name: &'static str,
    [oid, array_oid]: [u32; 2],
    size: i16,
    sql_type: SqlType,
) -> Entry {
    Entry { value_type, name, oid, array_oid, size, sql_type }
}

/// In the order of [`Type`].
static ENTRIES: [Entry; Type::Jsonb as usize + 1] = [
    entry(Type::Bool, "bool", [16, 1000], 1, SqlType::Bool),
    entry(Type::Bytea, "bytea", [17, 1001], -1, SqlType::Bytes),
    entry(Type::Char, "char", [18, 1002], 1, SqlType::Text),
    entry(Type::Name, "name", [19, 1003], 64, SqlType::Text),
    entry(Type::Int8, "int8", [20, 1016], 8, SqlType::Int8),
    entry(Type::Int2, "int2", [21, 1005], 2, SqlType::Int2),
    entry(Type::Int4, "int4", [23, 1007], 4, SqlType::Int4),
    entry(Type::Text, "text", [25, 1009], -1, SqlType::Text),
    entry(Type::Oid, "oid", [26, 1028], 4, SqlType::Int8),
    entry(Type::Json, "json", [114, 199], -1, SqlType::Json),
    entry(Type::Float4, "float4", [700, 1021], 4, SqlType::Float4),
    entry(Type::Float8, "float8", [701, 1022], 8, SqlType::Float8),
    entry(Type::Bpchar, "bpchar", [1042, 1014], -1, SqlType::Text),
    entry(Type::Varchar, "varchar", [1043, 1015], -1, SqlType::Text),
    entry(Type::Date, "date", [1082, 1182], 4, SqlType::Date),
    entry(Type::Time, "time", [1083, 1183], 8, SqlType::Time),
    entry(Type::Timestamp, "timestamp", [1114, 1115], 8, SqlType::Timestamp),
    entry(Type::Timestamptz, "timestamptz", [1184, 1185], 8, SqlType::TimestampTz),
    entry(Type::Interval, "interval", [1186, 1187], 16, SqlType::Interval),
    entry(Type::Numeric, "numeric", [1700, 1231], -1, SqlType::Numeric),
    entry(Type::Uuid, "uuid", [2950, 2951], 16, SqlType::Text),
    entry(Type::Jsonb, "jsonb", [3802, 3807], -1, SqlType::Json),
];

impl Type {
    /// The type of a stored column.
    pub fn of(data_type: DataType) -> Self {
        Self::of_column(SqlType::of(data_type))
    }

    /// The type of a result column. Text has a declared length, so it is `varchar`.
    pub(super) fn of_column(sql_type: SqlType) -> Self {
        match sql_type {
            SqlType::Bool => Self::Bool,
            SqlType::Int2 => Self::Int2,
            SqlType::Int4 => Self::Int4,
            SqlType::Int8 => Self::Int8,
            SqlType::Float4 => Self::Float4,
            SqlType::Float8 => Self::Float8,
            SqlType::Numeric => Self::Numeric,
            SqlType::Text => Self::Varchar,
            SqlType::Json => Self::Json,
            SqlType::Bytes => Self::Bytea,
            SqlType::Date => Self::Date,
            SqlType::Time => Self::Time,
            SqlType::Interval => Self::Interval,
            SqlType::Timestamp => Self::Timestamp,
            SqlType::TimestampTz => Self::Timestamptz,
        }
    }

    pub(super) fn from_oid(oid: u32) -> Option<Self> {
        ENTRIES.iter().find(|entry| entry.oid == oid).map(|entry| entry.value_type)
    }

    /// The type of the elements of the array type `oid`.
    pub(super) fn from_array_oid(oid: u32) -> Option<Self> {
        ENTRIES.iter().find(|entry| entry.array_oid == oid).map(|entry| entry.value_type)
    }

    pub fn oid(self) -> u32 {
        self.entry().oid
    }

    pub fn name(self) -> &'static str {
        self.entry().name
    }

    /// The bytes of a value, or -1 if they vary.
    pub fn size(self) -> i16 {
        self.entry().size
    }

    fn entry(self) -> &'static Entry {
        &ENTRIES[self as usize]
    }
}

/// The type modifier of a column: its length, or its precision and scale. -1 if it has none.
pub(crate) fn modifier(data_type: DataType) -> i32 {
    const HEADER_BYTES: i32 = 4;
    let numeric = |precision: u8, scale: u8| ((i32::from(precision) << 16) | i32::from(scale)) + HEADER_BYTES;
    match data_type {
        // Computed text has the greatest length.
        DataType::Varchar(VARCHAR_BYTES_MAX..) => -1,
        DataType::Varchar(length) | DataType::NChar(length) => i32::from(length) + HEADER_BYTES,
        DataType::Decimal { precision, scale } => numeric(precision, scale),
        DataType::UBigInt => numeric(20, 0),
        _ => -1,
    }
}

/// The type of a parameter that the client has declared as `oid`. `None` leaves it to inference.
pub(crate) fn parameter_type(oid: u32) -> Option<ParameterType> {
    let entry = ENTRIES.iter().find(|entry| [entry.oid, entry.array_oid].contains(&oid))?;
    Some(ParameterType { element: entry.sql_type, is_list: oid == entry.array_oid })
}

/// The OID by which an inferred parameter is described.
pub(crate) fn parameter_oid(parameter: ParameterType) -> u32 {
    let element = match parameter.element {
        SqlType::Text => Type::Text,
        other => Type::of_column(other),
    };
    if parameter.is_list { element.entry().array_oid } else { element.oid() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_type_finds_its_own_entry() {
        for entry in &ENTRIES {
            assert_eq!(entry.value_type.oid(), entry.oid);
            assert_eq!(Type::from_oid(entry.oid), Some(entry.value_type));
            assert_eq!(Type::from_array_oid(entry.array_oid), Some(entry.value_type));
            for oid in [entry.oid, entry.array_oid] {
                let declared = parameter_type(oid).unwrap();
                let described = parameter_type(parameter_oid(declared)).unwrap();
                assert_eq!((described.element, described.is_list), (entry.sql_type, oid == entry.array_oid));
            }
        }
        assert!(parameter_type(0).is_none() && parameter_type(705).is_none());
    }

    #[test]
    fn modifiers_are_those_of_postgresql() {
        assert_eq!(modifier(DataType::NChar(16)), 20);
        assert_eq!(modifier(DataType::Decimal { precision: 10, scale: 2 }), 655_366);
        assert_eq!(modifier(DataType::Varchar(VARCHAR_BYTES_MAX)), -1);
    }
}
