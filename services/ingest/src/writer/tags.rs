//! Reads and sets the tags of a child table as JSON members.

use std::sync::Arc;

use model::{Code, Error, Precision, Result, StableInfo, TableKind, Value};
use serde_json::{Map, Value as Json};
use text::json::Encoder;
use vnode::{CreateTable, CreateTableKind, TableChange, TableDdl};

use super::RowWriter;
use super::evolve::Destination;
use crate::datum::Series;
use crate::json;

impl RowWriter {
    /// Sets the tags that have a value in `members`, and returns the names of those that were written. The table and
    /// the tags are created if they are missing.
    pub async fn set_tags<'a>(
        &self,
        to: &Destination<'_>,
        mut series: Series<'a>,
        members: &'a Map<String, Json>,
        is_only_changes: bool,
    ) -> Result<Vec<String>> {
        if members.values().all(Json::is_null) {
            return Ok(Vec::new());
        }
        series.tags.extend(json::fields(members));
        let bound = self.bind_all(to, &[series]).await?.pop();
        let bound = bound.ok_or_else(|| Error::internal("a series was not bound"))?;
        let (session, name) = (self.engine.executor_session(), &bound.child.name);
        let define = |ddl| self.engine.define_table(&session, Arc::clone(&bound.database), name, ddl);
        let found = self.look_up(&bound).await?;
        if found.is_none() {
            let kind = CreateTableKind::Child { stable: bound.stable.uid, tags: bound.child.tags.clone() };
            let table =
                CreateTable { name: name.clone(), if_not_exists: true, kind, ttl_days: 0, comment: None };
            define(TableDdl::Create(vec![table])).await?;
        }
        let known: &[Value] = match found.as_ref().map(|table| &table.kind) {
            Some(TableKind::Child { tags, .. })
                if is_only_changes && tags.len() >= bound.child.tags.len() =>
            {
                tags
            }
            _ => &[],
        };
        // Also for a new table, which a queued row may have created first.
        let mut changes = Vec::new();
        for (position, (tag, value)) in bound.stable.schema.tags.iter().zip(&bound.child.tags).enumerate() {
            if members.get(&tag.name).is_some_and(|value| !value.is_null())
                && known.get(position) != Some(value)
            {
                changes.push((tag.name.clone(), value.clone()));
            }
        }
        let names = Vec::from_iter(changes.iter().map(|(name, _)| name.clone()));
        if !names.is_empty() {
            define(TableDdl::Alter { name: name.clone(), change: TableChange::SetTags(changes) }).await?;
        }
        Ok(names)
    }
}

/// The tags of a child table that are not NULL.
pub fn named_tags(stable: &StableInfo, tags: &[Value], precision: Precision) -> Result<Map<String, Json>> {
    if tags.len() < stable.schema.tags.len() {
        // The vnode has applied a DROP TAG that the catalog does not show yet, so positions differ.
        return Err(Error::with(
            Code::Conflict,
            format_args!("a tag is being dropped: stable={}", stable.name),
        ));
    }
    let named = stable.schema.tags.iter().zip(tags);
    Ok(named
        .filter_map(|(tag, value)| Some((tag.name.clone(), Encoder::ATTRIBUTES.to_tree(value, precision)?)))
        .collect())
}
