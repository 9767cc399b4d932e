//! The parts of CREATE, ALTER and DROP TABLE.

use model::{ColumnStorage, Compression, DataType, Encoding, Level, TableSchema};

use super::{Expr, ObjectName};

/// A column or tag in DDL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColumnSpec {
    /// Name.
    pub name: String,
    /// Type.
    pub data_type: DataType,
    /// ENCODE
    pub encoding: Option<Encoding>,
    /// COMPRESS
    pub compression: Option<Compression>,
    /// LEVEL
    pub level: Option<Level>,
    /// PRIMARY KEY or COMPOSITE KEY
    pub is_key: bool,
}

/// The first schema of a table that is defined so.
#[must_use]
pub fn first_schema(columns: Vec<ColumnSpec>, tags: Vec<ColumnSpec>) -> TableSchema {
    let named = |specs: &[ColumnSpec]| specs.iter().map(|s| (s.name.clone(), s.data_type)).collect();
    let mut schema = TableSchema::new(named(&columns), named(&tags));
    for (column, spec) in schema.columns.iter_mut().zip(columns) {
        column.encoding = spec.encoding.or(column.encoding);
        column.compression = spec.compression.or(column.compression);
        column.level = spec.level.or(column.level);
        column.is_key = spec.is_key;
    }
    schema
}

/// Options behind a table definition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableOptions {
    /// COMMENT
    pub comment: Option<String>,
    /// TTL in days
    pub ttl_days: Option<u32>,
    /// KEEP in minutes; 0 removes it
    pub keep_minutes: Option<u64>,
}

/// One child of CREATE TABLE .. USING.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateChild {
    /// IF NOT EXISTS
    pub if_not_exists: bool,
    /// Child.
    pub name: ObjectName,
    /// Super table.
    pub stable: ObjectName,
    /// Tags that the values are for; all in order where absent.
    pub tag_names: Option<Vec<String>>,
    /// Values.
    pub values: Vec<TagLiteral>,
    /// Options.
    pub options: TableOptions,
}

/// A tag value as written. What it means depends on the tag's type (see [`crate::literal`]).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TagLiteral {
    /// Source text: without quotes and escapes where `quoted`, else the bare tokens (`-5`, `now + 1d`, `true`, and
    /// with its quotes `'2024-01-01' + 1d`).
    pub text: String,
    /// Whether it stood in quotes.
    pub quoted: bool,
    /// Whether it began with `\x` there, of which `text` has the `x`.
    pub hex: bool,
}

/// One table of DROP TABLE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DropTable {
    /// IF EXISTS
    pub if_exists: bool,
    /// Name.
    pub name: ObjectName,
    /// CASCADE: the views that read it are dropped too.
    pub cascades: bool,
}

/// A change of ALTER TABLE.
#[derive(Clone, Debug, PartialEq)]
pub enum AlterTable {
    /// ADD COLUMN
    AddColumn(ColumnSpec),
    /// ADD COLUMN several times, or with IF NOT EXISTS. The columns are added one by one.
    AddColumns {
        /// Definitions.
        columns: Vec<ColumnSpec>,
        /// The names of those with IF NOT EXISTS.
        optional: Vec<String>,
    },
    /// DROP COLUMN
    DropColumn(String),
    /// MODIFY COLUMN: a longer VARCHAR or NCHAR
    ModifyColumn {
        /// Column.
        name: String,
        /// New type.
        data_type: DataType,
    },
    /// MODIFY COLUMN .. ENCODE, COMPRESS, LEVEL
    ModifyStorage {
        /// Column.
        name: String,
        /// What is named.
        storage: ColumnStorage,
    },
    /// RENAME COLUMN
    RenameColumn {
        /// From.
        name: String,
        /// To.
        new_name: String,
    },
    /// ADD TAG
    AddTag(ColumnSpec),
    /// DROP TAG
    DropTag(String),
    /// MODIFY TAG
    ModifyTag {
        /// Tag.
        name: String,
        /// New type.
        data_type: DataType,
    },
    /// RENAME TAG
    RenameTag {
        /// From.
        name: String,
        /// To.
        new_name: String,
    },
    /// SET TAG, one or several
    SetTags(Vec<(String, TagLiteral)>),
    /// COMMENT, TTL
    Options(TableOptions),
}

/// A change of the tags of several child tables.
#[derive(Clone, Debug, PartialEq)]
pub enum SetTags {
    /// `ALTER TABLE a SET TAG .. b SET TAG ..`
    Listed(Vec<(ObjectName, Vec<(String, TagLiteral)>)>),
    /// `ALTER TABLE USING stable SET TAG .. [WHERE ..]`
    Filtered {
        /// Super table.
        stable: ObjectName,
        /// The tags with their new values.
        tags: Vec<(String, NewTag)>,
        /// WHERE
        filter: Option<Expr>,
    },
}

/// The new value of a tag in `ALTER TABLE USING`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NewTag {
    /// A constant.
    Literal(TagLiteral),
    /// `REGEXP_REPLACE` on the tag's current value.
    Replace {
        /// The regular expression.
        pattern: String,
        /// What each match becomes.
        replacement: String,
    },
}
