//! A super table as a measurement: its name, tags and fields as they were written.

use std::sync::Arc;

use ingest::{NO_COLUMN, NO_TAG, RETENTION_POLICY, Role, stored_column, written_name};
use model::tag_index::SERIES_TAG;
use model::{ColumnDef, DataType, DatabaseInfo, StableInfo};

use crate::plan::Schema;
use crate::scalar::{Key, Kind, Type};

/// Why measurements are looked up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Needs READ, and finds at most 1,000. A source without a policy has that of the request, or the default one.
    Select,
    /// Needs READ. A source without a policy has all of them.
    Show,
    /// Needs WRITE. A source without a policy has all of them.
    Delete,
}

/// The series of one super table in one retention policy, or in all.
#[derive(Clone, Debug)]
pub(crate) struct Measurement {
    /// A table of an earlier release has `_` for each dot of this name.
    pub name: String,
    pub database: Arc<DatabaseInfo>,
    pub stable: Arc<StableInfo>,
    /// `None` for all policies, and `''` for the untagged one.
    pub(super) policy: Option<String>,
}

impl Measurement {
    pub fn schema(&self) -> Schema {
        let schema = &self.stable.schema;
        let tags = schema.tags.iter().filter_map(|tag| shown_name(Role::Tag, tag));
        let mut shown = Schema {
            tags: tags.map(str::to_owned).collect(),
            stables: vec![(Arc::clone(&self.database), Arc::clone(&self.stable))],
            ..Schema::default()
        };
        for column in schema.columns.iter().skip(1) {
            // If two columns have the same written name, the one without a suffix is read.
            if let Some(name) = shown_name(Role::Field, column)
                && (name == column.name || !shown.fields.contains_key(name))
            {
                shown.fields.insert(name.to_owned(), field_type(column.data_type));
            }
        }
        shown
    }

    pub(super) fn tag(&self, name: &str) -> Option<&ColumnDef> {
        self.column(Role::Tag, name)
    }

    /// The column of `key`, if that is a field, and the column's values convert to its type.
    pub(super) fn field(&self, key: &Key) -> Option<&ColumnDef> {
        let Kind::Field(wanted) = key.kind else { return None };
        self.column(Role::Field, &key.name).filter(|column| {
            let stored = field_type(column.data_type);
            stored == wanted || (stored.is_numeric() && wanted.is_numeric())
        })
    }

    /// Whether the super table can have series in several retention policies.
    pub fn has_policies(&self) -> bool {
        self.policy_tag().is_some()
    }

    /// The tag that holds the retention policy, once a point has named one.
    pub(super) fn policy_tag(&self) -> Option<&ColumnDef> {
        self.stable.schema.policy_tag()
    }

    pub(super) fn ns_per_tick(&self) -> i64 {
        self.database.options.precision.ns_per_tick()
    }

    fn column(&self, role: Role, name: &str) -> Option<&ColumnDef> {
        stored_column(&self.stable.schema, role, name).filter(|column| shown_name(role, column).is_some())
    }
}

/// Timestamps are integers of nanoseconds, and bytes are strings in hexadecimal.
pub(super) fn field_type(data_type: DataType) -> Type {
    match data_type {
        DataType::Bool => Type::Boolean,
        DataType::UBigInt => Type::Unsigned,
        DataType::Timestamp => Type::Integer,
        _ if data_type.is_integer() => Type::Integer,
        _ if data_type.is_numeric() => Type::Float,
        _ => Type::String,
    }
}

/// `None` for the tags and the column that the server adds, and for `time`, which InfluxDB does not store as a key.
fn shown_name(role: Role, column: &ColumnDef) -> Option<&str> {
    let is_hidden = match role {
        Role::Tag => [NO_TAG, RETENTION_POLICY, SERIES_TAG].contains(&column.name.as_str()),
        Role::Field => column.name == NO_COLUMN,
    };
    Some(written_name(role, &column.name)).filter(|name| !is_hidden && *name != "time")
}
