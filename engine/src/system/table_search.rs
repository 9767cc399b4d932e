//! Pages of table names, for browsing a database of any size.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{StreamExt as _, stream};
use mnode::Database;
use model::{Code, Error, Result, TableKind, TableUid, VgroupId};

use super::descriptions::TableType;
use super::names::{is_system, table_names};
use crate::engine::Engine;
use crate::read_scope::ReadScope;
use crate::session::Session;

const VGROUPS_AT_ONCE: usize = 8;
/// A vgroup that does not answer one request in this time is reported as missing.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The tables that a search covers.
#[derive(Clone, Copy, Debug)]
pub enum TableSet<'a> {
    /// Super tables and views. No vgroup is asked.
    Catalog,
    /// Tables without tags.
    Normal,
    /// The children of this super table.
    ChildrenOf(&'a str),
    /// All tables and views.
    All,
}

/// Selects a page of names.
#[derive(Clone, Copy, Debug)]
pub struct TableSearch<'a> {
    /// The database.
    pub database: &'a str,
    /// The kinds of tables.
    pub set: TableSet<'a>,
    /// Text that a name must contain, ignoring ASCII case.
    pub contains: &'a str,
    /// The page starts after this name.
    pub after: &'a str,
    /// The most names in the page.
    pub limit: usize,
}

/// The first names that a [`TableSearch`] matches.
#[derive(Debug, Default)]
pub struct TablePage {
    /// The names and their kinds.
    pub tables: BTreeMap<String, TableType>,
    /// The number of matches after this page.
    pub remaining: u64,
    /// The vgroups that did not answer. Their tables may be left out.
    pub missing_vgroups: Vec<VgroupId>,
}

impl TablePage {
    fn offer(&mut self, search: &TableSearch<'_>, name: &str, table_type: TableType) {
        let part = search.contains.as_bytes();
        let matches =
            part.is_empty() || name.as_bytes().windows(part.len()).any(|at| at.eq_ignore_ascii_case(part));
        if !matches || name <= search.after {
            return;
        }
        if self.tables.len() >= search.limit {
            self.remaining += 1;
            if self.tables.last_key_value().is_none_or(|(last, _)| last.as_str() < name) {
                return;
            }
            self.tables.pop_last();
        }
        self.tables.insert(name.to_owned(), table_type);
    }
}

impl Engine {
    /// Finds tables by name. It reads every table's name, but holds only a page for each vgroup that it is reading.
    ///
    /// # Errors
    /// If the user may neither read nor write anything in the database, or the super table does not exist.
    #[inline(never)]
    pub fn search_tables<'a>(
        &'a self,
        session: &'a Session,
        search: TableSearch<'a>,
    ) -> BoxFuture<'a, Result<TablePage>> {
        Box::pin(async move {
            let mut page = TablePage::default();
            if is_system(search.database) {
                if matches!(search.set, TableSet::Normal | TableSet::All) {
                    for name in table_names(search.database) {
                        page.offer(&search, name, TableType::Normal);
                    }
                }
                return Ok(page);
            }
            let scope = self.schema_scope(session, search.database)?;
            let database = scope.database();
            if matches!(search.set, TableSet::Catalog | TableSet::All) {
                database.views.keys().for_each(|name| page.offer(&search, name, TableType::View));
                database
                    .stables
                    .values()
                    .for_each(|stable| page.offer(&search, &stable.name, TableType::Stable));
            }
            let parent = match search.set {
                TableSet::Catalog => return Ok(page),
                TableSet::ChildrenOf(name) => Some(stable_uid(database, name)?),
                TableSet::Normal | TableSet::All => None,
            };
            let searches =
                database.info.vgroups.iter().map(|&id| self.search_vgroup(&scope, id, &search, parent));
            let mut parts = stream::iter(Vec::from_iter(searches)).buffered(VGROUPS_AT_ONCE);
            while let Some(part) = parts.next().await {
                part.tables.iter().for_each(|(name, table_type)| page.offer(&search, name, *table_type));
                page.remaining += part.remaining;
                page.missing_vgroups.extend(part.missing_vgroups);
            }
            Ok(page)
        })
    }

    async fn search_vgroup(
        &self,
        scope: &ReadScope,
        vgroup: VgroupId,
        search: &TableSearch<'_>,
        parent: Option<TableUid>,
    ) -> TablePage {
        let (mut page, mut pages) = (TablePage::default(), self.table_pages(scope, vgroup));
        loop {
            let Ok(Ok(tables)) = tokio::time::timeout(REQUEST_TIMEOUT, pages.next()).await else {
                page.missing_vgroups.push(vgroup);
                return page;
            };
            let Some(tables) = tables else { return page };
            for table in &tables {
                let table_type = match (&table.kind, search.set) {
                    (TableKind::Normal { .. }, TableSet::Normal | TableSet::All) => TableType::Normal,
                    (TableKind::Child { .. }, TableSet::All) => TableType::Child,
                    (TableKind::Child { stable, .. }, _) if Some(*stable) == parent => TableType::Child,
                    _ => continue,
                };
                page.offer(search, &table.name, table_type);
            }
            tokio::task::yield_now().await;
        }
    }
}

fn stable_uid(database: &Database, name: &str) -> Result<TableUid> {
    database.stables.get(name).map(|stable| stable.uid).ok_or_else(|| Error::with(Code::StableNotExist, name))
}
