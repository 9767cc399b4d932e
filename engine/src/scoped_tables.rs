//! Finds and lists the tables of a [`ReadScope`]. A table outside the scope is treated exactly like a missing one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::{BoxFuture, try_join_all};
use model::grant::{Constant, Operand, TagCondition};
use model::{Code, Error, Result, StableInfo, TableInfo, TableKind, TableUid, VgroupId};
use query::ast::ObjectName;
use routing::layout::vgroup_for;
use vnode::MatchRequest;

use crate::engine::Engine;
use crate::read_scope::{Children, ReadScope};
use crate::resolve::{Found, dotted_stable};

/// Tables fetched from a vgroup in one request.
pub(crate) const PAGE_TABLES: usize = 4_096;

/// The condition that admits the child `table`, if the tags of this copy match it. They may have changed since the vgroup
/// evaluated the condition, and the copy would then show another user's.
fn matched_condition(scope: &ReadScope, table: &TableInfo) -> Option<(TableUid, TagCondition)> {
    let TableKind::Child { stable, tags } = &table.kind else { return None };
    let stable = scope.stable_by_uid(*stable)?;
    let Children::Matching(condition) = scope.children(stable) else { return None };
    condition.matches(&stable.schema, &table.name, tags).then_some((stable.uid, condition))
}

impl Engine {
    /// Looks up child and normal tables by name. A table outside the scope is `None`, like a missing one.
    ///
    /// # Errors
    /// If a vgroup fails.
    #[inline(never)]
    pub fn tables_in_scope<'a>(
        &'a self,
        scope: &'a ReadScope,
        names: &'a [&'a str],
    ) -> BoxFuture<'a, Result<Vec<Option<Arc<TableInfo>>>>> {
        Box::pin(async move {
            let names = Vec::from_iter(names.iter().map(|&name| (scope.info().id, name)));
            let tables = self.lookup_tables(&names).await?;
            let found = Vec::from_iter(tables.iter().flatten().map(|table| &**table));
            let admitted = self.admitted(scope, &found).await?;
            Ok(tables.into_iter().map(|table| table.filter(|table| admitted.contains(&table.uid))).collect())
        })
    }

    /// The children of `stable` that are in the scope, with their tags and creation times. `None` if all of them are.
    ///
    /// # Errors
    /// If a vgroup fails, or the grants match more than 100,000 tables.
    #[inline(never)]
    pub fn children_in_scope<'a>(
        &'a self,
        scope: &'a ReadScope,
        stable: &'a Arc<StableInfo>,
    ) -> BoxFuture<'a, Result<Option<Vec<Arc<TableInfo>>>>> {
        Box::pin(async move {
            let condition = match scope.children(stable) {
                Children::None => return Ok(Some(Vec::new())),
                Children::Matching(condition) => condition,
                Children::All => return Ok(None),
            };
            let mut tables = self.matching_tables(scope.info(), stable.uid, &condition).await?;
            tables.retain(|table| matched_condition(scope, table).is_some());
            Ok(Some(tables))
        })
    }

    /// Whether a table that was just looked up is in the scope.
    pub(crate) async fn is_in_scope(&self, scope: &ReadScope, table: &TableInfo) -> Result<bool> {
        Ok(!scope.is_restricted() || self.admitted(scope, &[table]).await?.contains(&table.uid))
    }

    /// Those of `tables` that are in the scope. Their vgroups confirm each match, because the positions of the tags differ
    /// from those in the catalog while a tag is being dropped.
    fn admitted<'a>(
        &'a self,
        scope: &'a ReadScope,
        tables: &'a [&'a TableInfo],
    ) -> BoxFuture<'a, Result<BTreeSet<TableUid>>> {
        Box::pin(async move {
            let mut layout = Arc::clone(scope.info());
            loop {
                let (mut admitted, mut candidates) = (BTreeSet::new(), BTreeMap::new());
                for table in tables {
                    if scope.has_without_condition(table) {
                        admitted.insert(table.uid);
                    } else if let Some((stable, condition)) = matched_condition(scope, table) {
                        let key = (vgroup_for(&layout, &table.name)?, stable);
                        let (_, names) = candidates.entry(key).or_insert((condition, Vec::new()));
                        names.push(Constant::Text(table.name.clone()));
                    }
                }
                let mut answers = Vec::new();
                for ((vgroup, stable), (condition, values)) in candidates {
                    let terms = vec![TagCondition::In { operand: Operand::TableName, values }, condition];
                    let request =
                        MatchRequest { stable, condition: TagCondition::And { terms }, with_names: false };
                    answers.push(async move { self.vnode(vgroup)?.matching_children(&request).await });
                }
                match try_join_all(answers).await {
                    Ok(answers) => {
                        admitted.extend(answers.into_iter().flat_map(|matches| matches.uids));
                        return Ok(admitted);
                    }
                    Err(error) => layout = self.await_new_layout(&layout, error).await?,
                }
            }
        })
    }

    /// As [`Self::find`], within the scope.
    pub(crate) fn find_in<'a>(
        &'a self,
        scope: &'a ReadScope,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Option<Found>>> {
        Box::pin(async move {
            let database = Arc::clone(scope.info());
            if let Some(stable) = scope.stable(name) {
                return Ok(Some(Found::Stable { database, stable: Arc::clone(stable) }));
            }
            let Some(found) = self.find_table(database, name).await? else { return Ok(None) };
            Ok(self.is_in_scope(scope, &found.table).await?.then_some(Found::Table(found)))
        })
    }

    /// As [`Self::find_to_read`], within the scope.
    pub(crate) fn find_to_read_in<'a>(
        &'a self,
        scope: &'a ReadScope,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Option<Found>>> {
        Box::pin(async move {
            Ok(self.find_in(scope, name).await?.or_else(|| {
                let stable = Arc::clone(dotted_stable(scope.database(), name)?);
                Some(Found::Stable { database: Arc::clone(scope.info()), stable })
            }))
        })
    }

    /// As [`Self::find_to_read_in`], but a missing table is an error.
    pub(crate) async fn require_in(&self, scope: &ReadScope, name: &ObjectName) -> Result<Found> {
        match self.find_to_read_in(scope, &name.name).await? {
            Some(found) => Ok(found),
            None => {
                Err(self.explain_missing(scope, name, Error::with(Code::TableNotExist, &name.name)).await)
            }
        }
    }

    /// As [`Self::suggest_table`]. A restricted user gets no suggestion, since it could name a hidden table.
    pub(crate) async fn explain_missing(&self, scope: &ReadScope, name: &ObjectName, error: Error) -> Error {
        if !scope.is_restricted() {
            return self.suggest_table(&scope.info().name, name, error).await;
        }
        let is_view = scope.view(&name.name).is_some();
        if is_view { Error::with(Code::NotATable, &name.name) } else { error }.or_at(name.at.0)
    }

    /// The child and normal tables that `vgroup` has in the scope.
    pub(crate) fn table_pages<'a>(&'a self, scope: &'a ReadScope, vgroup: VgroupId) -> TablePages<'a> {
        let mut pages = TablePages {
            engine: self,
            scope,
            vgroup,
            requests: Vec::new(),
            first: Some(TableUid::default()),
            lists_children: !scope.is_restricted(),
        };
        if scope.is_restricted() {
            for stable in scope.database().stables.values() {
                match scope.children(stable) {
                    Children::None => {}
                    Children::Matching(condition) => {
                        pages.requests.push(MatchRequest { stable: stable.uid, condition, with_names: true });
                    }
                    Children::All => pages.lists_children = true,
                }
            }
        }
        pages
    }
}

/// See [`Engine::table_pages`].
pub(crate) struct TablePages<'a> {
    engine: &'a Engine,
    scope: &'a ReadScope,
    vgroup: VgroupId,
    /// One for each super table with a condition whose children are still to come.
    requests: Vec<MatchRequest>,
    /// Where the list of the tables that need no condition goes on. `None` after its end.
    first: Option<TableUid>,
    /// Whether that list can have child tables. If not, the vgroup need not send them.
    lists_children: bool,
}

impl TablePages<'_> {
    /// Some more tables, or perhaps none. `None` after the last.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<Arc<TableInfo>>>> {
        let (scope, vnode) = (self.scope, self.engine.vnode(self.vgroup)?);
        if let Some(request) = self.requests.pop() {
            let matches = vnode.matching_children(&request).await?;
            let names = Vec::from_iter(matches.names.iter().map(String::as_str));
            let tables = vnode.lookup_tables(&names).await?.into_iter().flatten();
            let is_match = |table: &Arc<TableInfo>| {
                matches.uids.binary_search(&table.uid).is_ok() && matched_condition(scope, table).is_some()
            };
            return Ok(Some(tables.filter(is_match).collect()));
        }
        let Some(first) = self.first else { return Ok(None) };
        let mut tables = match self.lists_children {
            true => vnode.list_tables(first, PAGE_TABLES).await?,
            false => vnode.list_normal_tables(first, PAGE_TABLES).await?,
        };
        self.first = tables.last().map(|last| TableUid(last.uid.0.saturating_add(1)));
        tables.retain(|table| scope.has_without_condition(table));
        Ok(Some(tables))
    }
}
