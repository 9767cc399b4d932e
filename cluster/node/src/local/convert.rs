//! Converts the mnode's definitions to the records that vnodes log.

use mnode::{StableChange, TopicInfo};
use model::{ColumnDef, ColumnId, TableSchema};

/// `after` is the super table's schema with the change applied.
pub(super) fn schema_change(change: &StableChange, after: &TableSchema) -> vnode::record::SchemaChange {
    use vnode::record::SchemaChange as To;
    let added = |columns: &[ColumnDef], spec: &mnode::ColumnSpec| {
        let found = columns.iter().rev().find(|column| column.name == spec.name).cloned();
        found.unwrap_or_else(|| ColumnDef::column(ColumnId(0), spec.name.clone(), spec.data_type))
    };
    match change {
        StableChange::AddColumn(spec) => To::AddColumn {
            column: added(&after.columns, spec),
            storage_given: spec.encoding.is_some() || spec.compression.is_some() || spec.level.is_some(),
        },
        StableChange::AddTag(spec) => To::AddTag { tag: added(&after.tags, spec) },
        StableChange::DropColumn(name) => To::DropColumn { name: name.clone() },
        StableChange::DropTag(name) => To::DropTag { name: name.clone() },
        StableChange::ModifyColumn { name, data_type } => {
            To::ModifyColumn { name: name.clone(), data_type: *data_type }
        }
        StableChange::ModifyStorage { name, storage } => To::Storage {
            name: name.clone(),
            encoding: storage.encoding,
            compression: storage.compression,
            level: storage.level,
        },
        StableChange::ModifyTag { name, data_type } => {
            To::ModifyTag { name: name.clone(), data_type: *data_type }
        }
        StableChange::RenameColumn { name, new_name } => {
            To::RenameColumn { name: name.clone(), new_name: new_name.clone() }
        }
        StableChange::RenameTag { name, new_name } => {
            To::RenameTag { name: name.clone(), new_name: new_name.clone() }
        }
        StableChange::Comment(_) => To::Options,
    }
}

pub(super) fn topic_definition(topic: &TopicInfo) -> vnode::record::TopicDefinition {
    let kind = match (&topic.kind, topic.stable) {
        (mnode::TopicKind::Query { .. }, _) => vnode::record::TopicKind::Query,
        (mnode::TopicKind::Stable(_), Some(stable)) => vnode::record::TopicKind::Stable { stable },
        (mnode::TopicKind::Stable(_), None) | (mnode::TopicKind::Database, _) => {
            vnode::record::TopicKind::Database
        }
    };
    vnode::record::TopicDefinition {
        id: topic.id,
        name: topic.name.clone(),
        kind,
        meta: match topic.meta {
            mnode::TopicMeta::Without => vnode::record::TopicMeta::Without,
            mnode::TopicMeta::With => vnode::record::TopicMeta::With,
            mnode::TopicMeta::Only => vnode::record::TopicMeta::Only,
        },
        definition: topic.definition.clone(),
        definition_version: topic.definition_version,
    }
}
