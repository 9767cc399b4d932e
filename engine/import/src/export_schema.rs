//! The JSON that `tidemark export` stores with its files, so that `tidemark import` recreates the same table.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use model::{DataType, Precision};
use serde::{Deserialize, Serialize};

/// The key of an [`ExportSchema`] in a Parquet file's metadata.
pub const PARQUET_KEY: &str = "tidemark.schema";
/// The [`ExportIndex`] in the directory of a database.
pub const INDEX_FILE: &str = "tidemark-export.json";

/// The columns of one file, in order. Readers ignore fields that they do not know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportSchema {
    /// As the file has them.
    pub columns: Vec<ExportColumn>,
    /// Of all timestamps.
    #[serde(with = "precision_text")]
    pub precision: Precision,
    /// The source database's `KEEP`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_days: Option<u32>,
    /// Whether CSV text lacks the apostrophe that protects spreadsheets.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub raw_text: bool,
}

/// One column of a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportColumn {
    /// Its name in the file.
    pub name: String,
    /// Its type in the table.
    #[serde(rename = "type", with = "type_text")]
    pub data_type: DataType,
    /// What it is in the table.
    pub role: Role,
}

/// What a column of a file is in its table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// The primary timestamp.
    Time,
    /// The second column of a composite key.
    Key,
    /// Any other column.
    Value,
    /// The name of the row's child table.
    Table,
    /// A tag.
    Tag,
}

impl ExportSchema {
    /// The columns that have `role`.
    #[must_use]
    pub fn names(&self, role: Role) -> Vec<String> {
        self.columns.iter().filter(|column| column.role == role).map(|column| column.name.clone()).collect()
    }
}

/// The files of a database. It is written last, so a directory without it is incomplete.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ExportIndex {
    /// The super tables and normal tables.
    pub tables: Vec<IndexEntry>,
    /// The database's `DEFAULT_POLICY`, unless it is `autogen`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_policy: Option<String>,
}

/// The file of one table.
#[derive(Debug, Serialize, Deserialize)]
pub struct IndexEntry {
    /// The table's name.
    pub table: String,
    /// A name in the same directory.
    pub file: String,
}

/// Where the schema of a CSV file is stored.
pub fn sidecar_path(csv: &Path) -> PathBuf {
    let mut path = OsString::from(csv);
    path.push(".schema.json");
    path.into()
}

/// Reads a type as DDL writes it.
pub(crate) fn parse_type(text: &str) -> Option<DataType> {
    use DataType::*;
    let arguments = text.split_once('(').and_then(|(_, rest)| rest.strip_suffix(')')).unwrap_or_default();
    let (first, second) = arguments.split_once(',').unwrap_or((arguments, ""));
    let length: u16 = first.parse().unwrap_or(0);
    let decimal = second.parse::<u8>().ok().and_then(|scale| DataType::decimal(length, scale));
    let plain = [Bool, TinyInt, SmallInt, Int, BigInt, UTinyInt, USmallInt, UInt, UBigInt, Float, Double];
    let others = [Timestamp, Json, Blob, Varchar(length), NChar(length), Varbinary(length), Geometry(length)];
    plain.into_iter().chain(others).chain(decimal).find(|candidate| candidate.to_string() == text)
}

mod type_text {
    use model::DataType;
    use serde::{Deserialize as _, Deserializer, Serializer, de};

    pub fn serialize<S: Serializer>(data_type: &DataType, out: S) -> Result<S::Ok, S::Error> {
        out.collect_str(data_type)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<DataType, D::Error> {
        super::parse_type(&String::deserialize(input)?).ok_or_else(|| de::Error::custom("unknown type"))
    }
}

mod precision_text {
    use model::Precision;
    use serde::{Deserialize as _, Deserializer, Serializer, de};

    pub fn serialize<S: Serializer>(precision: &Precision, out: S) -> Result<S::Ok, S::Error> {
        out.serialize_str(precision.as_str())
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<Precision, D::Error> {
        Precision::parse(&String::deserialize(input)?).ok_or_else(|| de::Error::custom("unknown precision"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_stable() {
        let text = r#"{"columns":[{"name":"ts","type":"TIMESTAMP","role":"time"},{"name":"k","type":"INT UNSIGNED","role":"key"},{"name":"d","type":"DECIMAL(20,2)","role":"value"},{"name":"tbname","type":"VARCHAR(270)","role":"table"},{"name":"g","type":"NCHAR(8)","role":"tag"}],"precision":"us","keep_days":30}"#;
        let schema: ExportSchema = serde_json::from_str(text).unwrap();
        assert_eq!(schema.columns[2].data_type, DataType::Decimal { precision: 20, scale: 2 });
        assert_eq!(serde_json::to_string(&schema).unwrap(), text);
    }

    #[test]
    fn malformed_types_are_refused() {
        for text in
            ["", "INT(4)", "VARCHAR", "VARCHAR(70000)", "DECIMAL(39,1)", "DECIMAL(5)", "INT) TAGS (x INT"]
        {
            assert_eq!(parse_type(text), None, "{text}");
        }
    }
}
