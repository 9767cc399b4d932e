//! Meta: a change of tables. Each carries all that the event shown to consumers needs (names, types, values), so that
//! a reader does not have to know what came before.

use std::sync::Arc;

use bytes::Bytes;
use model::{
    ColumnDef, ColumnId, Compression, DataType, Encoding, Level, SchemaVersion, StableInfo, TableSchema,
    TableUid, Value,
};
use serde::{Deserialize, Serialize};

use super::{ColumnChange, RecordError, TagsUsing, UpdatedChild, small};

/// A table that a record creates: by CREATE TABLE, or implicitly by a write.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NewTable {
    /// Fixed by the proposer, never reused.
    pub uid: TableUid,
    /// The name, which is case-sensitive.
    pub name: String,
    /// Child or normal.
    pub kind: NewTableKind,
    /// Days to live, 0 for ever.
    pub ttl_days: u32,
    /// COMMENT.
    pub comment: Option<String>,
}

/// What kind of table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum NewTableKind {
    /// A child table.
    Child {
        /// The super table.
        stable: TableUid,
        /// The schema that `tags` are in the order of.
        schema_version: SchemaVersion,
        /// All tags; those not given are NULL.
        tags: Arc<[Value]>,
    },
    /// A normal table.
    Normal {
        /// Its columns; no tags.
        schema: Arc<TableSchema>,
    },
    /// Of a super table with many more tags than this child has.
    SparseChild {
        /// The super table.
        stable: TableUid,
        /// The schema that the positions refer to.
        schema_version: SchemaVersion,
        /// The number of tags in that schema.
        tag_count: u16,
        /// The tags that are not NULL, by ascending position.
        tags: Vec<(u16, Value)>,
    },
}

/// The values of all tags, from those of a [`NewTableKind::SparseChild`].
pub(crate) fn all_tags(tag_count: u16, tags: Vec<(u16, Value)>) -> Arc<[Value]> {
    let mut tags = tags.into_iter().peekable();
    let value =
        |position: u16| tags.next_if(|(at, _)| *at == position).map_or(Value::Null, |(_, value)| value);
    (0..tag_count).map(value).collect()
}

/// What changed in a schema; its columns and tags have the names from before the change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SchemaChange {
    /// ADD COLUMN
    AddColumn {
        /// The new column.
        column: ColumnDef,
        /// Whether the statement named an encoding, compression or level: consumers see that as an event of its own kind.
        storage_given: bool,
    },
    /// DROP COLUMN
    DropColumn {
        /// Its name.
        name: String,
    },
    /// MODIFY COLUMN: a longer VARCHAR or NCHAR.
    ModifyColumn {
        /// Its name.
        name: String,
        /// Its new type.
        data_type: DataType,
    },
    /// RENAME COLUMN
    RenameColumn {
        /// The old name.
        name: String,
        /// The new name.
        new_name: String,
    },
    /// ADD TAG
    AddTag {
        /// The new tag.
        tag: ColumnDef,
    },
    /// DROP TAG
    DropTag {
        /// Its name.
        name: String,
    },
    /// MODIFY TAG
    ModifyTag {
        /// Its name.
        name: String,
        /// Its new type.
        data_type: DataType,
    },
    /// RENAME TAG
    RenameTag {
        /// The old name.
        name: String,
        /// The new name.
        new_name: String,
    },
    /// MODIFY COLUMN .. ENCODE, COMPRESS, LEVEL: those that the statement named.
    Storage {
        /// Which column.
        name: String,
        /// ENCODE
        encoding: Option<Encoding>,
        /// COMPRESS
        compression: Option<Compression>,
        /// LEVEL
        level: Option<Level>,
    },
    /// COMMENT or TTL
    Options,
}

/// One tag of SET TAG.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TagChange {
    /// The tag's id.
    pub id: ColumnId,
    /// Its name at that moment.
    pub name: String,
    /// Its type at that moment.
    pub data_type: DataType,
    /// New value.
    pub value: Value,
}

/// One table of DROP TABLE.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DroppedTable {
    /// The table's uid.
    pub uid: TableUid,
    /// Its name.
    pub name: String,
    /// Its super table, `None` for a normal table.
    pub stable: Option<TableUid>,
}

/// Body of a Meta record.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum MetaRecord {
    /// CREATE STABLE
    CreateStable(StableInfo),
    /// ALTER STABLE with the whole definition: COMMENT, or any change for a vnode that lacks the version before it.
    AlterStable {
        /// The super table after the change.
        stable: StableInfo,
        /// What changed.
        change: SchemaChange,
    },
    /// DROP STABLE with all its children.
    DropStable {
        /// The super table's uid.
        uid: TableUid,
        /// Its name.
        name: String,
    },
    /// CREATE TABLE: one normal table, or children.
    CreateTables(Vec<NewTable>),
    /// COMMENT and TTL of a table. Before format 10, also any other ALTER TABLE of a normal table.
    AlterTable {
        /// The table's uid.
        uid: TableUid,
        /// Its name.
        name: String,
        /// Schema after the change; `None` where it did not change.
        schema: Option<Arc<TableSchema>>,
        /// Options after the change.
        ttl_days: u32,
        /// Options after the change.
        comment: Option<String>,
        /// What changed.
        change: SchemaChange,
    },
    /// ALTER TABLE .. SET TAG of one child.
    SetTags {
        /// The table's uid.
        uid: TableUid,
        /// Its name.
        name: String,
        /// Its super table.
        stable: TableUid,
        /// The schema that `tags` are in the order of.
        schema_version: SchemaVersion,
        /// All its tags after the change.
        tags: Arc<[Value]>,
        /// What changed, in the order of the statement.
        changes: Vec<TagChange>,
    },
    /// DROP TABLE, one or many.
    DropTables(Vec<DroppedTable>),
    /// ALTER TABLE .. SET TAG of a statement that may change several children.
    SetTagsOfMany {
        /// Each child once.
        children: Vec<UpdatedChild>,
        /// Set if the statement named the super table, and not the children.
        using: Option<TagsUsing>,
    },
    /// A change of one column or tag of a super table or normal table.
    ChangeColumn(ColumnChange),
}

impl MetaRecord {
    /// The body.
    ///
    /// # Errors
    /// Never in practice: postcard writes all of these types.
    pub fn encode(&self) -> Result<Bytes, RecordError> {
        small::encode(self)
    }

    /// Reads a body.
    ///
    /// # Errors
    /// The bytes are not a valid body.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        small::decode(bytes)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn samples() -> Vec<MetaRecord> {
        let schema = TableSchema::new(
            vec![("ts".into(), DataType::Timestamp), ("v".into(), DataType::Float)],
            vec![("zone".into(), DataType::NChar(8))],
        );
        let stable = StableInfo {
            uid: TableUid(3),
            name: "meter".into(),
            schema: Arc::new(schema.clone()),
            create_time_ns: 5,
            comment: None,
        };
        let tag = schema.tags.first().cloned().unwrap();
        let child = NewTable {
            uid: TableUid::issued(2, 1).unwrap(),
            name: "d1".into(),
            kind: NewTableKind::Child {
                stable: TableUid(3),
                schema_version: SchemaVersion(1),
                tags: vec![Value::Text("nord".into())].into(),
            },
            ttl_days: 0,
            comment: None,
        };
        vec![
            MetaRecord::CreateStable(stable.clone()),
            MetaRecord::AlterStable { stable, change: SchemaChange::AddTag { tag } },
            MetaRecord::DropStable { uid: TableUid(3), name: "meter".into() },
            MetaRecord::CreateTables(vec![child]),
            MetaRecord::DropTables(vec![DroppedTable { uid: TableUid(9), name: "n".into(), stable: None }]),
        ]
    }

    #[test]
    fn comes_back_as_it_was() {
        for record in samples() {
            assert_eq!(MetaRecord::decode(&record.encode().unwrap()).unwrap(), record);
        }
    }

    #[test]
    fn bytes_on_disk_stay() {
        let record = MetaRecord::DropStable { uid: TableUid(3), name: "st".into() };
        assert_eq!(&record.encode().unwrap()[..], [1, 2, 3, 2, b's', b't']);
    }

    proptest! {
        #[test]
        fn never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = MetaRecord::decode(&bytes);
        }
    }
}
