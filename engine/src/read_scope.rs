//! What a user may read of a database. This is the only module that admits a restricted user, whose only access is by
//! grants on tables and tags. Every check in `privileges` refuses her.

use std::sync::{Arc, OnceLock};

use mnode::{Access, Database, Privileges, View};
use model::grant::{TableGrant, TagCondition};
use model::{DatabaseInfo, Result, StableInfo, TableInfo, TableKind, TableUid};

use crate::engine::Engine;
use crate::session::Session;

/// The part of a database that a user may read. Use it for one statement or request only, so that the next one obeys a
/// changed grant.
#[derive(Clone, Debug)]
pub struct ReadScope {
    whole: Arc<Database>,
    /// `None` unless the user is restricted.
    grants: Option<Vec<TableGrant>>,
    /// Built at its first use, so that a query costs no pass over all super tables.
    pruned: OnceLock<Arc<Database>>,
}

/// The children of a super table that are in a scope.
pub(crate) enum Children {
    /// The super table itself is hidden.
    None,
    Matching(TagCondition),
    All,
}

impl ReadScope {
    /// All of `database`. The caller has checked the user's privilege on it.
    pub(crate) const fn whole(database: Arc<Database>) -> Self {
        Self { whole: database, grants: None, pruned: OnceLock::new() }
    }

    /// `None` unless the user is restricted in `database`.
    fn restricted(privileges: Privileges<'_>, database: &Arc<Database>) -> Option<Self> {
        privileges.is_restricted(database).then(|| Self {
            grants: Some(privileges.table_grants(database)),
            ..Self::whole(Arc::clone(database))
        })
    }

    /// Whether the user reads only the tables that were granted. She must then get no counts or sizes of the database.
    #[must_use]
    pub const fn is_restricted(&self) -> bool {
        self.grants.is_some()
    }

    /// The name, id, options and vgroups of the database.
    #[must_use]
    pub fn info(&self) -> &Arc<DatabaseInfo> {
        &self.whole.info
    }

    /// The database with only the super tables and views that the user sees.
    #[must_use]
    pub fn database(&self) -> &Arc<Database> {
        if !self.is_restricted() {
            return &self.whole;
        }
        self.pruned.get_or_init(|| {
            let Database { info, creator, stables, views, first_exact_stable, retagged } = &*self.whole;
            let views = views.iter().filter(|(name, _)| self.view(name).is_some());
            Arc::new(Database {
                info: Arc::clone(info),
                creator: creator.clone(),
                stables: stables.values().filter(|stable| self.has_stable(stable)).cloned().collect(),
                views: views.map(|(name, view)| (name.clone(), Arc::clone(view))).collect(),
                first_exact_stable: *first_exact_stable,
                retagged: retagged.clone(),
            })
        })
    }

    pub(crate) fn stable(&self, name: &str) -> Option<&Arc<StableInfo>> {
        self.whole.stables.get(name).filter(|stable| self.has_stable(stable))
    }

    pub(crate) fn stable_by_uid(&self, uid: TableUid) -> Option<&Arc<StableInfo>> {
        self.whole.stable_by_uid(uid).filter(|stable| self.has_stable(stable))
    }

    pub(crate) fn view(&self, name: &str) -> Option<&Arc<View>> {
        self.whole.views.get(name).filter(|_| self.allows(|grant| grant.covers_view(name)))
    }

    /// Whether the user may know of `name`, as far as the catalog can tell. It cannot for her child tables.
    pub(crate) fn shows_name(&self, name: &str) -> bool {
        self.stable(name).is_some() || self.allows(|grant| grant.object.name() == Some(name))
    }

    /// Grants add up.
    pub(crate) fn children(&self, stable: &StableInfo) -> Children {
        let Some(grants) = &self.grants else { return Children::All };
        let covering = grants.iter().filter(|grant| grant.covers_stable(stable));
        let conditions: Option<Vec<_>> = covering.map(|grant| grant.condition.clone()).collect();
        let Some(mut terms) = conditions else { return Children::All };
        if terms.len() > 1 {
            return Children::Matching(TagCondition::Or { terms });
        }
        terms.pop().map_or(Children::None, Children::Matching)
    }

    /// Whether `table` is in the scope whatever its name and tags are.
    pub(crate) fn has_without_condition(&self, table: &TableInfo) -> bool {
        match &table.kind {
            TableKind::Normal { .. } => self.allows(|grant| grant.covers_normal_table(table)),
            TableKind::Child { stable, .. } => self.allows(|grant| {
                grant.condition.is_none()
                    && self.whole.stable_by_uid(*stable).is_some_and(|stable| grant.covers_stable(stable))
            }),
        }
    }

    fn has_stable(&self, stable: &StableInfo) -> bool {
        self.allows(|grant| grant.covers_stable(stable))
    }

    fn allows(&self, covers: impl Fn(&TableGrant) -> bool) -> bool {
        self.grants.as_ref().is_none_or(|grants| grants.iter().any(covers))
    }
}

impl Engine {
    /// What the user may read of `database`: all of it with READ, and otherwise the tables that were granted.
    ///
    /// # Errors
    /// As [`Self::require_read`], unless the user is restricted in the database.
    pub fn read_scope(&self, session: &Session, database: &str) -> Result<ReadScope> {
        self.scope_if(session, database, Self::require_read)
    }

    /// The scope of each database in which the user may read something, in name order.
    pub fn read_scopes(&self, session: &Session) -> Vec<ReadScope> {
        self.listed_scopes(session, |access| access.read)
    }

    /// As [`Self::read_scope`], for names and schemas, which writers need too.
    pub(crate) fn schema_scope(&self, session: &Session, database: &str) -> Result<ReadScope> {
        self.scope_if(session, database, Self::require_read_or_write)
    }

    /// As [`Self::read_scope`], for what anyone may know who sees the database.
    pub(crate) fn visible_scope(&self, session: &Session, database: &str) -> Result<ReadScope> {
        self.scope_if(session, database, Self::require_visible)
    }

    /// As [`Self::visible_databases`], and also those in which the user is restricted.
    pub(crate) fn listed_scopes(&self, session: &Session, filter: fn(Access) -> bool) -> Vec<ReadScope> {
        let metadata = self.cache.metadata();
        let privileges = metadata.privileges(&session.user);
        let scope = |database: &Arc<Database>| {
            ReadScope::restricted(privileges, database).or_else(|| {
                let is_listed = privileges.sees_database(database) && filter(privileges.access(database));
                is_listed.then(|| ReadScope::whole(Arc::clone(database)))
            })
        };
        metadata.catalog().databases().filter_map(scope).collect()
    }

    /// The user's grants if she is restricted, and otherwise the whole database if she passes `check`.
    fn scope_if(
        &self,
        session: &Session,
        name: &str,
        check: fn(&Self, &Session, &str) -> Result<()>,
    ) -> Result<ReadScope> {
        let metadata = self.cache.metadata();
        let database = metadata.catalog().database(name).ok();
        let privileges = metadata.privileges(&session.user);
        if let Some(scope) = database.and_then(|database| ReadScope::restricted(privileges, database)) {
            return Ok(scope);
        }
        check(self, session, name)?;
        self.cache.catalog().database(name).cloned().map(ReadScope::whole)
    }
}
