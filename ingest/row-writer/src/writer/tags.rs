//! Reads and sets the tags of a child table as JSON members.

use std::sync::Arc;

use futures::future::BoxFuture;
use ingest::messages::{Binder, BoundTag, ChildRows, Field, Rejections, Series};
use ingest::{RejectedValue, Role, written_name};
use model::limits::{check_table_name, check_tag_bytes, value_bytes};
use model::{Code, ColumnDef, Error, Precision, Result, StableInfo, TableKind, Value};
use serde_json::{Map, Value as Json};
use text::json::Encoder;
use vnode::{CreateTable, CreateTableKind, TableChange, TableDdl};

use super::RowWriter;
use super::bind::{Destination, as_bad_content};
use crate::bound::Bound;

/// The keys whose tags hold their values. Any other is rejected, or is a missing-value marker without a tag.
#[derive(Debug, Default)]
pub struct SavedTags<'a> {
    /// Those that were written.
    pub written: Vec<&'a str>,
    /// Those that had their value already.
    pub unchanged: Vec<&'a str>,
}

impl RowWriter {
    /// Sets the tags that `fields` name. The table of `series` and the tags are created if they are missing.
    ///
    /// # Errors
    /// [`Code::MqttPayload`] if that table cannot exist, or the reason why it cannot be changed now.
    #[inline(never)]
    pub fn set_tags<'a: 'call, 'call>(
        &'call self,
        to: &'call Destination<'_>,
        series: &'call Series<'_>,
        fields: &'a [Field<'_>],
        is_only_changes: bool,
        rejected: &'call mut Rejections,
    ) -> BoxFuture<'call, Result<SavedTags<'a>>> {
        Box::pin(async move {
            check_table_name(&series.table).map_err(as_bad_content)?;
            let (mut defined, mut given) = (Vec::new(), Vec::new());
            let mut pass = |binder: &mut Binder<'_>| {
                defined = binder.bind_series_tags(series);
                given = binder.bind_tags(&series.table, fields);
                !given.is_empty()
            };
            let Some(checked) = self.check(to, &mut pass, rejected).await? else {
                return Ok(SavedTags::default());
            };
            let mut bound =
                checked.bound(ChildRows { name: series.table.to_string(), tags: defined, rows: Vec::new() });
            self.choose_tables_of_message(to, std::slice::from_mut(&mut bound), rejected).await?;
            self.write_tags(&bound, given, is_only_changes, rejected).await
        })
    }

    async fn write_tags<'a>(
        &self,
        bound: &Bound,
        mut given: Vec<BoundTag<'a>>,
        is_only_changes: bool,
        rejected: &mut Rejections,
    ) -> Result<SavedTags<'a>> {
        let (session, name) = (self.engine.executor_session(), &bound.child.name);
        let (found, schema) = (self.look_up(bound).await?, bound.stable.schema.tags.as_slice());
        let known = match found.as_ref().map(|table| &table.kind) {
            Some(TableKind::Child { tags, .. }) if tags.len() >= schema.len() => Some(tags),
            _ => None,
        };
        let mut values = known.map_or_else(|| bound.tag_values(), |tags| tags.to_vec());
        keep_fitting(schema, &mut values, &mut given, &mut |value| rejected.push(name, value));
        if found.is_none() {
            self.create_child(bound, values).await?;
        }
        // Also for a new table, which a queued row may have created first.
        let (mut saved, mut changes) = (SavedTags::default(), Vec::new());
        for BoundTag { key, position, value } in given {
            if is_only_changes && known.and_then(|known| known.get(position)) == Some(&value) {
                saved.unchanged.push(key);
            } else if let Some(tag) = schema.get(position) {
                saved.written.push(key);
                changes.push((tag.name.clone(), value));
            }
        }
        if !changes.is_empty() {
            let ddl = TableDdl::Alter { name: name.clone(), change: TableChange::SetTags(changes) };
            self.engine.define_table(&session, Arc::clone(&bound.database), name, ddl).await?;
        }
        Ok(saved)
    }

    /// Creates the table of `bound` unless it exists.
    pub(super) async fn create_child(&self, bound: &Bound, tags: Vec<Value>) -> Result<()> {
        let (session, name) = (self.engine.executor_session(), &bound.child.name);
        let kind = CreateTableKind::Child { stable: bound.stable.uid, tags };
        let table = CreateTable { name: name.clone(), if_not_exists: true, kind, ttl_days: 0, comment: None };
        self.engine
            .define_table(&session, Arc::clone(&bound.database), name, TableDdl::Create(vec![table]))
            .await
    }
}

/// Applies `given` to the tag `values` of a table, except those that would take it past the limit on their bytes.
fn keep_fitting(
    schema: &[ColumnDef],
    values: &mut [Value],
    given: &mut Vec<BoundTag<'_>>,
    reject: &mut dyn FnMut(RejectedValue),
) {
    let mut bytes: usize =
        schema.iter().zip(&*values).map(|(tag, value)| value_bytes(tag.data_type, value)).sum();
    given.retain(|BoundTag { key, position, value }| {
        let (Some(tag), Some(old)) = (schema.get(*position), values.get_mut(*position)) else { return false };
        let after = bytes - value_bytes(tag.data_type, old) + value_bytes(tag.data_type, value);
        if let Err(reason) = check_tag_bytes(after) {
            reject(RejectedValue::new(key, value.to_string().as_bytes(), reason));
            return false;
        }
        old.clone_from(value);
        bytes = after;
        true
    });
}

/// The tags of a child table that are not NULL, by the names with which they are written.
pub fn named_tags(stable: &StableInfo, tags: &[Value], precision: Precision) -> Result<Map<String, Json>> {
    if tags.len() < stable.schema.tags.len() {
        // The vnode has applied a DROP TAG that the catalog does not show yet, so positions differ.
        return Err(Error::with(
            Code::Conflict,
            format_args!("a tag is being dropped: stable={}", stable.name),
        ));
    }
    let named = stable.schema.tags.iter().zip(tags);
    let member = |(tag, value): (&ColumnDef, &Value)| {
        Some((written_name(Role::Tag, &tag.name).to_owned(), Encoder::ATTRIBUTES.to_tree(value, precision)?))
    };
    Ok(named.filter_map(member).collect())
}
