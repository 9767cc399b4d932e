//! The keys of measurements.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ingest::{Role, stored_column};
use model::{DatabaseInfo, StableInfo, quote_name};

use crate::scalar::Type;

/// The tags and fields of one or more measurements, by the names that they were written with. A name may be both.
#[derive(Clone, Debug, Default)]
pub(crate) struct Schema {
    pub tags: BTreeSet<String>,
    pub fields: BTreeMap<String, Type>,
    /// The super tables, for remedies in SQL.
    pub stables: Vec<(Arc<DatabaseInfo>, Arc<StableInfo>)>,
}

impl Schema {
    /// Adds the keys of another measurement.
    pub fn merge(&mut self, other: &Self) {
        self.tags.extend(other.tags.iter().cloned());
        for (name, &data_type) in &other.fields {
            let merged = self.fields.entry(name.clone()).or_insert(data_type);
            *merged = data_type.max(*merged);
        }
        self.stables.extend_from_slice(&other.stables);
    }

    /// The names that are both a tag and a field.
    pub fn shared_names(&self) -> BTreeSet<String> {
        self.tags.iter().filter(|tag| self.fields.contains_key(*tag)).cloned().collect()
    }
}

/// Tells how to turn a string field into a float field. `None` unless the super table has such a text column.
///
/// `MODIFY COLUMN` refuses `true` and `false`, so they are replaced first.
pub(crate) fn conversion(database: &DatabaseInfo, stable: &StableInfo, field: &str) -> Option<String> {
    let column = stored_column(&stable.schema, Role::Field, field)?;
    if !column.data_type.is_string() || column.is_key {
        return None;
    }
    let keys = stable.schema.columns.iter().enumerate().filter(|(at, column)| *at == 0 || column.is_key);
    let keys = Vec::from_iter(keys.map(|(_, key)| quote_name(&key.name))).join(", ");
    let table = format!("{}.{}", quote_name(&database.name), quote_name(&stable.name));
    let column = quote_name(&column.name);
    Some(format!(
        "If all its values are numbers or booleans, this SQL makes it a float field, with 1 for true and 0 for false: \
         INSERT INTO {table} (tbname, {keys}, {column}) SELECT tbname, {keys}, CASE LOWER({column}) WHEN 'true' THEN '1' \
         ELSE '0' END FROM {table} WHERE LOWER({column}) IN ('true', 'false'); \
         ALTER STABLE {table} MODIFY COLUMN {column} DOUBLE"
    ))
}
