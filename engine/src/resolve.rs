//! Resolves table names: super tables from the catalog cache, other tables from their vgroup.

pub(crate) mod matching_children;

use std::sync::Arc;

use futures::future::{BoxFuture, join_all};
use model::{Code, DatabaseId, DatabaseInfo, Error, Result, StableInfo, TableInfo, TableUid, VgroupId};
use query::ast::ObjectName;
use routing::VnodeClient;
use routing::layout::vgroup_for;

use crate::engine::Engine;
use crate::session::StatementContext;

/// See [`Engine::route_part`].
pub type Routed = Result<Arc<dyn VnodeClient>>;

/// A child or normal table.
pub struct FoundTable {
    /// Its database.
    pub database: Arc<DatabaseInfo>,
    /// The vgroup that holds it.
    pub vgroup: VgroupId,
    /// Its definition.
    pub table: Arc<TableInfo>,
}

/// What a name refers to.
pub enum Found {
    /// A super table.
    Stable {
        /// Its database.
        database: Arc<DatabaseInfo>,
        /// Its definition.
        stable: Arc<StableInfo>,
    },
    /// A child or normal table.
    Table(FoundTable),
}

/// The super table that `name` stands for if no table has that name: the only one that has dots where `name` has
/// underscores. Earlier releases stored the measurement `a.b` as `a_b`, and programs still read it by that name.
pub(crate) fn dotted_stable<'d>(database: &'d mnode::Database, name: &str) -> Option<&'d Arc<StableInfo>> {
    let mut stables = dotted_stables(database, name);
    stables.next().filter(|_| stables.next().is_none() && !database.views.contains_key(name))
}

fn dotted_stables<'d>(
    database: &'d mnode::Database,
    name: &str,
) -> impl Iterator<Item = &'d Arc<StableInfo>> {
    let folded = |byte| if byte == b'.' { b'_' } else { byte };
    let stables =
        name.split_once('_').into_iter().flat_map(|(start, _)| database.stables.starting_with(start));
    stables
        .filter(move |stable| stable.name.contains('.') && stable.name.bytes().map(folded).eq(name.bytes()))
}

/// A vgroup that the catalog listed a moment ago is missing because its database is being dropped, unless it was split.
fn explain_missing_vgroup(error: Error) -> Error {
    if error.code() == Code::InvalidVgroup { Error::of(Code::DatabaseDropping) } else { error }
}

impl Engine {
    /// The client for a vgroup taken from the catalog.
    pub fn vnode(&self, vgroup: VgroupId) -> Result<Arc<dyn VnodeClient>> {
        self.router.route(vgroup).map_err(explain_missing_vgroup)
    }

    /// Routes one part of a statement before any part is sent. The outer error refuses the whole statement. The inner
    /// one is for [`Self::await_new_layout`]: the vgroup has been split since `layout`.
    pub fn route_part(&self, layout: &DatabaseInfo, vgroup: VgroupId) -> Result<Routed> {
        match self.vnode(vgroup) {
            Err(_) if self.cache.layout(layout.id).is_ok_and(|now| !now.vgroups.contains(&vgroup)) => {
                Ok(Err(Error::of(Code::VgroupSplit)))
            }
            routed => routed.map(Ok),
        }
    }

    /// The clients for those of `vgroups` that are not known to be offline.
    pub(crate) fn online(&self, vgroups: &[VgroupId]) -> Vec<Arc<dyn VnodeClient>> {
        vgroups.iter().filter_map(|&vgroup| self.router.route(vgroup).ok()).collect()
    }

    /// The layout with which to retry a request that was routed by `used`, or `error` if no split explains it.
    #[inline(never)]
    pub fn await_new_layout<'a>(
        &'a self,
        used: &'a DatabaseInfo,
        error: Error,
    ) -> BoxFuture<'a, Result<Arc<DatabaseInfo>>> {
        Box::pin(
            async move { self.cache.await_new_layout(used, error).await.map_err(explain_missing_vgroup) },
        )
    }

    /// Looks up child and normal tables with one request for each vgroup.
    #[inline(never)]
    pub fn lookup_tables<'a>(
        &'a self,
        names: &'a [(DatabaseId, &str)],
    ) -> BoxFuture<'a, Result<Vec<Option<Arc<TableInfo>>>>> {
        Box::pin(async move {
            'routing: loop {
                let catalog = self.cache.catalog();
                let layout = |id| {
                    let database =
                        catalog.database_by_id(id).ok_or_else(|| Error::of(Code::DatabaseDropping));
                    database.map(|database| &*database.info)
                };
                let routed =
                    names.iter().map(|&(database, name)| Ok((vgroup_for(layout(database)?, name)?, name)));
                let routed = routed.collect::<Result<Vec<_>>>()?;
                let replies = self
                    .router
                    .scatter(routed, |vnode, names| async move { vnode.lookup_tables(&names).await });
                let mut tables = Vec::with_capacity(names.len());
                for (reply, &(database, _)) in replies.await.into_iter().zip(names) {
                    match reply {
                        Ok(table) => tables.push(table),
                        Err(error) => {
                            self.await_new_layout(layout(database)?, error).await?;
                            continue 'routing;
                        }
                    }
                }
                return Ok(tables);
            }
        })
    }

    /// Looks up a table or super table. The caller checks privileges first.
    #[inline(never)]
    pub fn find<'a>(&'a self, database: &'a str, name: &'a str) -> BoxFuture<'a, Result<Option<Found>>> {
        Box::pin(async move {
            let catalog = self.cache.catalog();
            let entry = catalog.database(database)?;
            let database = Arc::clone(&entry.info);
            if let Some(stable) = entry.stables.get(name) {
                return Ok(Some(Found::Stable { database, stable: Arc::clone(stable) }));
            }
            Ok(self.find_table(database, name).await?.map(Found::Table))
        })
    }

    /// Looks up a child or normal table. The caller checks privileges first.
    pub(crate) async fn find_table(
        &self,
        mut database: Arc<DatabaseInfo>,
        name: &str,
    ) -> Result<Option<FoundTable>> {
        loop {
            let vgroup = vgroup_for(&database, name)?;
            match async { self.vnode(vgroup)?.lookup_tables(&[name]).await }.await {
                Ok(mut tables) => {
                    return Ok(tables.pop().flatten().map(|table| FoundTable { database, vgroup, table }));
                }
                Err(error) => database = self.await_new_layout(&database, error).await?,
            }
        }
    }

    /// As [`Self::find`], for a statement that only reads. It also finds `a.b` as `a_b`.
    pub(crate) fn find_to_read<'a>(
        &'a self,
        database: &'a str,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Option<Found>>> {
        Box::pin(async move {
            if let Some(found) = self.find(database, name).await? {
                return Ok(Some(found));
            }
            let catalog = self.cache.catalog();
            let database = catalog.database(database)?;
            Ok(dotted_stable(database, name).map(|stable| Found::Stable {
                database: Arc::clone(&database.info),
                stable: Arc::clone(stable),
            }))
        })
    }

    /// As [`Self::find_to_read`], but a missing table is an error.
    pub(crate) fn require<'a>(
        &'a self,
        cx: &'a StatementContext,
        name: &'a ObjectName,
    ) -> BoxFuture<'a, Result<Found>> {
        Box::pin(async move {
            let database = cx.database_of(name)?;
            match self.find_to_read(database, &name.name).await? {
                Some(found) => Ok(found),
                None => Err(self.no_such_table(database, name).await),
            }
        })
    }

    /// The super table `uid` of the child `found`. It can have been dropped since the child was looked up.
    pub(crate) fn stable_of(&self, found: &FoundTable, uid: TableUid) -> Result<Arc<StableInfo>> {
        let stable = self.cache.catalog().database(&found.database.name)?.stable_by_uid(uid).cloned();
        stable.ok_or_else(|| Error::with(Code::TableNotExist, &found.table.name))
    }

    pub(crate) fn no_such_table<'a>(
        &'a self,
        database: &'a str,
        name: &'a ObjectName,
    ) -> BoxFuture<'a, Error> {
        Box::pin(async move {
            self.suggest_table(database, name, Error::with(Code::TableNotExist, &name.name)).await
        })
    }

    /// Whether the database has a view of this name. A table may hide it. The caller checks privileges first.
    pub(crate) fn is_view(&self, database: &str, name: &str) -> bool {
        self.cache.catalog().database(database).is_ok_and(|database| database.views.contains_key(name))
    }

    /// Adds the position of `name` to a "not found" error, and suggests a table or view whose name differs only in case
    /// or in dots. If `name` is a view, the error says that instead.
    pub(crate) fn suggest_table<'a>(
        &'a self,
        database: &'a str,
        name: &'a ObjectName,
        error: Error,
    ) -> BoxFuture<'a, Error> {
        Box::pin(async move {
            if self.is_view(database, &name.name) {
                return Error::with(Code::NotATable, &name.name).or_at(name.at.0);
            }
            if let Some(hint) = self.dotted_names_hint(database, &name.name) {
                return error.or_at(name.at.0).hint(hint);
            }
            let similar = self.similar_table_name(database, &name.name).await;
            error.or_at(name.at.0).hint_case(&name.name, similar.as_deref())
        })
    }

    fn dotted_names_hint(&self, database: &str, name: &str) -> Option<String> {
        const NAMES_MAX: usize = 2;
        let catalog = self.cache.catalog();
        let stables = dotted_stables(catalog.database(database).ok()?, name).take(NAMES_MAX);
        let names = Vec::from_iter(stables.map(|stable| model::quote_name(&stable.name)));
        (!names.is_empty()).then(|| format!("did you mean {}?", names.join(" or ")))
    }

    async fn similar_table_name(&self, database: &str, name: &str) -> Option<String> {
        let catalog = self.cache.catalog();
        let database = catalog.database(database).ok()?;
        let mut known = database.stables.keys().chain(database.views.keys());
        if let Some(similar) = known.find(|known| known.eq_ignore_ascii_case(name)) {
            return Some(similar.clone());
        }
        let vnodes = self.online(&database.info.vgroups);
        let answers = join_all(vnodes.iter().map(|vnode| vnode.similar_table_name(name))).await;
        answers.into_iter().find_map(|answer| answer.ok().flatten())
    }
}
