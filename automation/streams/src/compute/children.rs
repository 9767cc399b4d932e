//! The target child of each source table, for streams whose partitions are tables.
//!
//! A query's result cannot tell the child of a table whose windows have all vanished.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use model::Result;
use proto::write::TableName;
use query::source::TimeRange;

use super::context::{Context, names_of};
use super::extent::{first_keys, target_children};
use super::ranges::range;
use super::write::delete;

/// The longest list of table names in a query.
pub(super) const NAMES_MAX: usize = 4_096;
/// A shorter list is always cheaper than reading the other tables.
const SHORT_LIST_NAMES: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Children {
    /// `None` for a child that cannot be stored.
    by_table: HashMap<Arc<str>, Option<Arc<TableName>>>,
    has_listed_all: bool,
}

impl Children {
    pub fn get(&self, table: &str) -> Option<&Arc<TableName>> {
        self.by_table.get(table)?.as_ref()
    }

    /// Whether `table` exists, but its child cannot be stored.
    pub fn is_unstorable(&self, table: &str) -> bool {
        self.by_table.get(table).is_some_and(Option::is_none)
    }

    pub fn tables(&self) -> impl Iterator<Item = &Arc<str>> {
        self.by_table.keys()
    }

    pub fn forget(&mut self, table: &str) {
        self.by_table.remove(table);
    }

    /// Whether `count` tables are so many that a query should read all tables instead of listing them.
    pub fn is_most(&self, count: usize) -> bool {
        count >= self.by_table.len() || (count > SHORT_LIST_NAMES && count * 4 >= self.by_table.len())
    }

    /// The names that restrict a query, or `None` if it should read all tables.
    pub fn restrict<'n>(&self, names: impl Iterator<Item = &'n str>) -> Option<Vec<String>> {
        let names = Vec::from_iter(names);
        let is_listed = !names.is_empty() && names.len() <= NAMES_MAX && !self.is_most(names.len());
        is_listed.then(|| names.into_iter().map(str::to_owned).collect())
    }

    /// Looks up the tables that are not known yet. Those that no longer exist stay unknown.
    pub async fn load(&mut self, cx: &mut Context<'_>, tables: &[(Arc<str>, TimeRange)]) -> Result<()> {
        let unknown = tables.iter().filter(|(table, _)| !self.by_table.contains_key(table));
        let unknown = Vec::from_iter(unknown.map(|(table, _)| table.to_string()));
        if !self.has_listed_all || unknown.len() > NAMES_MAX {
            return self.load_all(cx).await;
        }
        if !unknown.is_empty() {
            self.read(cx, Some(&unknown)).await?;
        }
        Ok(())
    }

    pub async fn load_all(&mut self, cx: &mut Context<'_>) -> Result<()> {
        *self = Self::default();
        self.read(cx, None).await?;
        self.has_listed_all = true;
        Ok(())
    }

    async fn read(&mut self, cx: &mut Context<'_>, tables: Option<&[String]>) -> Result<()> {
        let mut result = cx.query(cx.plan().children_query(tables)).await?;
        while let Some(batch) = result.query.next().await.transpose()? {
            for (row, table) in names_of(batch.columns().first())?.iter().enumerate() {
                self.by_table.insert(table.unwrap_or_default().into(), child_of(cx, &batch, row)?);
            }
        }
        Ok(())
    }

    /// Empties the target children whose source table was dropped or has other tags now.
    pub async fn empty_orphans(&mut self, cx: &mut Context<'_>) -> Result<()> {
        self.load_all(cx).await?;
        let mut orphans = target_children(cx).await?;
        let current: HashSet<&str> =
            self.by_table.values().flatten().map(|child| child.name.as_str()).collect();
        orphans.retain(|name| cx.plan().owns_child(name) && !current.contains(name.as_str()));
        let time = range(cx.source_kept_from, i64::MAX);
        for names in orphans.chunks(NAMES_MAX) {
            // Consumers of the target would see a DELETE that changes nothing.
            let with_rows = first_keys(cx, Some(names), time).await?;
            delete(cx, with_rows.keys().map(|name| (name.as_str(), time)).collect()).await?;
        }
        Ok(())
    }
}

/// The child that a result row belongs to, or `None` after reporting why it cannot be stored. The caller counts its results.
///
/// # Errors
/// If it can be stored once the target has [`Context::wider_tag`].
pub(super) fn child_of(
    cx: &mut Context<'_>,
    batch: &RecordBatch,
    row: usize,
) -> Result<Option<Arc<TableName>>> {
    let error = match cx.plan().child(batch, row) {
        Ok(child) => return Ok(Some(Arc::new(TableName::new(child.name, Some(child.tags))))),
        Err(error) => error,
    };
    cx.wider_tag = cx.plan().wider_key_tag(batch, row);
    if cx.wider_tag.is_some() {
        return Err(error);
    }
    cx.skip(error, 0);
    Ok(None)
}
