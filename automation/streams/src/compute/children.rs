//! The target child of each source table, for streams whose partitions are tables.
//!
//! A query's result cannot tell the child of a table whose windows have all vanished.
//!
//! A changed tag can give a table a new child. The former one keeps the final results, and each job of the table moves the
//! others. So one decision covers both the write and the delete.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use model::Result;
use model::horizon::TableHorizon;
use proto::write::TableName;
use query::source::TimeRange;

use super::context::{Context, NAMES_MAX, names_of};
use super::extent::target_children;

/// A shorter list is always cheaper than reading the other tables.
const SHORT_LIST_NAMES: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Children {
    /// `None` for a child that cannot be stored.
    by_table: HashMap<Arc<str>, Option<Arc<TableName>>>,
    formers: HashMap<Arc<str>, Vec<Arc<TableName>>>,
    /// Whether the target does not tell the former children, so that only those seen here are known.
    remembers_formers: bool,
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

    /// The children that `table` had with other tags.
    pub fn formers(&self, table: &str) -> &[Arc<TableName>] {
        self.formers.get(table).map(Vec::as_slice).unwrap_or_default()
    }

    pub fn all_formers(&self) -> BTreeSet<String> {
        self.formers.values().flatten().map(|child| child.name.clone()).collect()
    }

    pub fn forget_formers(&mut self, dropped: &BTreeSet<&str>) {
        self.formers.retain(|_, formers| {
            formers.retain(|former| !dropped.contains(former.name.as_str()));
            !formers.is_empty()
        });
    }

    /// The names of its child and of the former ones.
    pub fn family(&self, table: &str) -> Vec<&str> {
        self.get(table).into_iter().chain(self.formers(table)).map(|child| child.name.as_str()).collect()
    }

    /// The children of `table` that only the stream knows of, which are stored with its horizon.
    pub fn untraced(&self, table: &str) -> Vec<String> {
        self.family(table).into_iter().filter(|_| self.remembers_formers).map(str::to_owned).collect()
    }

    /// Starts with the children that were stored with the horizons.
    pub fn remembering(tables: &[TableHorizon]) -> Self {
        let children = |of: &TableHorizon| {
            Vec::from_iter(of.children.iter().map(|child| Arc::new(TableName::new(child, None))))
        };
        let formers = tables
            .iter()
            .filter(|of| !of.children.is_empty())
            .map(|of| (of.name.as_str().into(), children(of)));
        Self { formers: formers.collect(), ..Self::default() }
    }

    /// [`Self::load_all`] must follow.
    pub fn forget(&mut self, table: &str) {
        if let Some((table, Some(child))) = self.by_table.remove_entry(table) {
            self.remember(table, child);
        }
    }

    pub fn forget_all(&mut self) {
        self.has_listed_all = false;
        for (table, child) in std::mem::take(&mut self.by_table) {
            if let Some(child) = child {
                self.remember(table, child);
            }
        }
    }

    fn remember(&mut self, table: Arc<str>, child: Arc<TableName>) {
        if self.remembers_formers && self.formers(&table).iter().all(|known| known.name != child.name) {
            self.formers.entry(table).or_default().push(child);
        }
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
        self.forget_all();
        self.read(cx, None).await?;
        let plan = cx.plan();
        self.remembers_formers = plan.has_tag_keys() && plan.table_tag().is_none();
        if plan.has_tag_keys() && !self.remembers_formers {
            self.formers.clear();
            for (name, table) in target_children(cx).await? {
                if let Some(table) =
                    table.filter(|table| self.get(table).is_some_and(|child| child.name != name))
                {
                    self.formers.entry(table.into()).or_default().push(Arc::new(TableName::new(name, None)));
                }
            }
        }
        let by_table = &self.by_table;
        self.formers.retain(|table, formers| {
            let current = by_table.get(table).and_then(Option::as_ref);
            formers.retain(|former| current.is_some_and(|child| child.name != former.name));
            !formers.is_empty()
        });
        self.has_listed_all = true;
        Ok(())
    }

    /// The target children that belong to no source table.
    pub async fn orphans(&self, cx: &Context<'_>) -> Result<Vec<String>> {
        let listed = target_children(cx).await?;
        let known = self.by_table.values().flatten().chain(self.formers.values().flatten());
        let known: HashSet<&str> = known.map(|child| child.name.as_str()).collect();
        Ok(listed.into_iter().map(|(name, _)| name).filter(|name| !known.contains(name.as_str())).collect())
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
