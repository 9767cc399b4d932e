//! The types by which PostgreSQL's clients know parameters and result columns.

use model::DataType;

/// A type of standard SQL, without its length or digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SqlType {
    /// `boolean`
    Bool,
    /// `smallint`
    Int2,
    /// `integer`
    Int4,
    /// `bigint`
    Int8,
    /// `real`
    Float4,
    /// `double precision`
    Float8,
    /// `numeric`
    Numeric,
    /// `text` or `varchar`
    Text,
    /// `json`
    Json,
    /// `bytea`
    Bytes,
    /// `date`
    Date,
    /// `time`
    Time,
    /// `interval`
    Interval,
    /// `timestamp`, a wall-clock time
    Timestamp,
    /// `timestamptz`, an instant
    TimestampTz,
}

impl SqlType {
    /// The narrowest type that holds every value of a column.
    #[must_use]
    pub fn of(data_type: DataType) -> Self {
        match data_type {
            DataType::Bool => Self::Bool,
            DataType::TinyInt | DataType::UTinyInt | DataType::SmallInt => Self::Int2,
            DataType::USmallInt | DataType::Int => Self::Int4,
            DataType::UInt | DataType::BigInt => Self::Int8,
            DataType::UBigInt | DataType::Decimal { .. } => Self::Numeric,
            DataType::Float => Self::Float4,
            DataType::Double => Self::Float8,
            DataType::Timestamp => Self::TimestampTz,
            DataType::Json => Self::Json,
            _ if data_type.is_binary() => Self::Bytes,
            _ => Self::Text,
        }
    }

    /// Its name in a cast.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Bool => "boolean",
            Self::Int2 => "smallint",
            Self::Int4 => "integer",
            Self::Int8 => "bigint",
            Self::Float4 => "real",
            Self::Float8 => "double precision",
            Self::Numeric => "numeric",
            Self::Text => "text",
            Self::Json => "json",
            Self::Bytes => "bytea",
            Self::Date => "date",
            Self::Time => "time",
            Self::Interval => "interval",
            Self::Timestamp => "timestamp",
            Self::TimestampTz => "timestamptz",
        }
    }

    /// Whether it is a date or a timestamp.
    #[must_use]
    pub const fn is_point_in_time(self) -> bool {
        matches!(self, Self::Date | Self::Timestamp | Self::TimestampTz)
    }

    fn named(name: &str) -> Option<Self> {
        Some(match name {
            "bool" | "boolean" => Self::Bool,
            "int2" | "smallint" => Self::Int2,
            "int4" | "int" | "integer" => Self::Int4,
            "int8" | "bigint" | "oid" => Self::Int8,
            "float4" | "real" => Self::Float4,
            "float8" | "float" | "double" | "double precision" => Self::Float8,
            "numeric" | "decimal" | "dec" => Self::Numeric,
            "text" | "varchar" | "character varying" | "char varying" | "char" | "character" | "bpchar"
            | "name" => Self::Text,
            "json" | "jsonb" => Self::Json,
            "bytea" => Self::Bytes,
            "date" => Self::Date,
            "time" | "time without time zone" => Self::Time,
            "interval" => Self::Interval,
            "timestamp" | "timestamp without time zone" => Self::Timestamp,
            "timestamptz" | "timestamp with time zone" => Self::TimestampTz,
            _ => return None,
        })
    }
}

/// The type of a parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ParameterType {
    /// The type of the value, or of each value of a list.
    pub element: SqlType,
    /// Whether it is an array, which only `= ANY` and `<> ALL` accept.
    pub is_list: bool,
}

impl ParameterType {
    /// The type that a cast names, if a client can bind it.
    #[must_use]
    pub fn of_cast(data_type: &sqlparser::ast::DataType) -> Option<Self> {
        TypeName::parse(&data_type.to_string()).map(|name| name.base)
    }
}

impl From<SqlType> for ParameterType {
    fn from(element: SqlType) -> Self {
        Self { element, is_list: false }
    }
}

/// A type as a cast spells it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TypeName {
    pub(crate) base: ParameterType,
    /// Its length, or its digits.
    pub(crate) modifiers: Vec<u32>,
}

impl TypeName {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let text = text.trim().to_ascii_lowercase().replace('"', "");
        let (text, is_list) = text.strip_suffix("[]").map_or((text.as_str(), false), |rest| (rest, true));
        let (before, mut modifiers, after) = match text.split_once('(') {
            Some((before, rest)) => {
                let (inside, after) = rest.split_once(')')?;
                let numbers = inside.split(',').map(|number| number.trim().parse().ok());
                (before, numbers.collect::<Option<Vec<u32>>>()?, after)
            }
            None => (text, Vec::new(), ""),
        };
        let words = Vec::from_iter(before.split_whitespace().chain(after.split_whitespace())).join(" ");
        let name = words.strip_prefix("pg_catalog.").unwrap_or(&words);
        let mut element = SqlType::named(name)?;
        match (name, modifiers.first().copied()) {
            ("char" | "character", None) => modifiers.push(1),
            ("float", Some(bits)) => {
                element = if bits <= 24 { SqlType::Float4 } else { SqlType::Float8 };
                modifiers.clear();
            }
            _ => {}
        }
        Some(Self { base: ParameterType { element, is_list }, modifiers })
    }
}

impl From<SqlType> for TypeName {
    fn from(element: SqlType) -> Self {
        Self { base: element.into(), modifiers: Vec::new() }
    }
}
