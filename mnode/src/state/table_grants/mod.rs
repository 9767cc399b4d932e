//! GRANT and REVOKE of READ on tables.

use model::grant::{GrantObject, TableGrant, TagCondition};
use model::{Code, DatabaseId, Error, Result, StableInfo, TableUid, is_server_database, quote_name};

use super::{Database, Event, MnodeState};

/// Of one user, and of PUBLIC.
const GRANTS_MAX: usize = 100;

/// A change of the grants on one database's tables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableGrantChange {
    /// The database.
    pub database: String,
    /// What changes.
    pub action: TableGrantAction,
}

/// What a [`TableGrantChange`] does. A `grantee` of `None` is PUBLIC.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are those of TableGrant")]
pub enum TableGrantAction {
    /// Replaces the grantee's grant on an object of that name. The caller vouches that a normal table exists.
    Grant { grantee: Option<String>, object: GrantObject, condition: Option<TagCondition> },
    /// Removes the grant on the object called `name`, or on `db.*`.
    Revoke { grantee: Option<String>, name: Option<String> },
    /// Removes all grants on normal tables that were dropped.
    ForgetTables { uids: Vec<TableUid> },
    /// Moves all grants on a normal table to its replacement, which has the same name and a hidden key.
    Transfer { from: TableUid, to: TableUid },
}

impl MnodeState {
    pub(super) fn check_table_grant(&self, by: &str, change: &TableGrantChange) -> Result<()> {
        let (TableGrantAction::Grant { grantee, .. } | TableGrantAction::Revoke { grantee, .. }) =
            &change.action
        else {
            return self.writable_database(by, &change.database).map(drop);
        };
        let database = self.privileges(by).database(&change.database)?;
        self.privileges(by).require_owner(&database.creator)?;
        if let Some(user) = grantee {
            self.user(user)?;
        }
        let TableGrantAction::Grant { object, condition, .. } = &change.action else { return Ok(()) };
        check_object(database, object, condition.as_ref())?;
        if let Some(user) = grantee {
            self.check_no_database_privilege(user, database)?;
        }
        let is_kept =
            |old: &&TableGrant| old.database != database.info.id || old.object.name() != object.name();
        if self.table_grants.of(grantee.as_deref()).filter(is_kept).count() >= GRANTS_MAX {
            let detail =
                format!("{} has {GRANTS_MAX} grants on tables", grantee.as_deref().unwrap_or("PUBLIC"));
            return Err(Error::with(Code::GrantLimit, detail)
                .hint("revoke one, or cover several super tables with GRANT READ ON db.* WITH a condition"));
        }
        Ok(())
    }

    fn check_no_database_privilege(&self, user: &str, database: &Database) -> Result<()> {
        let (privileges, name) = (self.privileges(user), &database.info.name);
        if !privileges.access(database).any() {
            return Ok(());
        }
        if privileges.require_owner(&database.creator).is_ok() {
            let detail = format!("{user} is root or owns the database {name}, and reads all its tables");
            return Err(Error::with(Code::GrantConflict, detail).hint("grant to another user"));
        }
        let object = if self.user(user)?.everywhere.any() {
            "*.*".to_owned()
        } else {
            format!("{}.*", quote_name(name))
        };
        Err(Error::with(Code::GrantConflict, format_args!("{user} has a privilege on {object}"))
            .hint(format!("run REVOKE ALL ON {object} FROM {} first", quote_name(user))))
    }

    /// Refuses a privilege on a database, or on all, for a user who has grants on its tables.
    pub(super) fn check_no_table_grant(&self, user: &str, database: Option<&str>) -> Result<()> {
        let conflict = self.table_grants.of(Some(user)).find_map(|grant| {
            let name = &self.catalog.database_by_id(grant.database)?.info.name;
            database.is_none_or(|database| database == name).then_some((name, grant))
        });
        let Some((database, grant)) = conflict else { return Ok(()) };
        let table = grant.object.name().map_or_else(|| "*".to_owned(), quote_name);
        let object = format!("{}.{table}", quote_name(database));
        Err(Error::with(Code::GrantConflict, format_args!("{user} is restricted by a grant on {object}"))
            .hint(format!("run REVOKE READ ON {object} FROM {} first", quote_name(user))))
    }

    pub(super) fn apply_table_grant(&mut self, change: &TableGrantChange) -> Vec<Event> {
        let Ok(database) = self.catalog.database(&change.database).map(|database| database.info.id) else {
            return Vec::new();
        };
        match &change.action {
            TableGrantAction::Grant { grantee, object, condition } => {
                self.revoke_table_grant(grantee.as_deref(), database, object.name());
                let (grantee, object, condition) = (grantee.clone(), object.clone(), condition.clone());
                self.table_grants.add(TableGrant { grantee, database, object, condition });
            }
            TableGrantAction::Revoke { grantee, name } => {
                self.revoke_table_grant(grantee.as_deref(), database, name.as_deref());
            }
            TableGrantAction::ForgetTables { uids } => self.table_grants.remove(&|grant| {
                grant.database == database
                    && matches!(&grant.object, GrantObject::Table { uid, .. } if uids.contains(uid))
            }),
            TableGrantAction::Transfer { from, to } => self.transfer_table_grants(database, *from, *to),
        }
        vec![Event::Users]
    }

    fn transfer_table_grants(&mut self, database: DatabaseId, from: TableUid, to: TableUid) {
        let moved = |grant: &TableGrant| match &grant.object {
            GrantObject::Table { uid, name } if grant.database == database && *uid == from => {
                Some(TableGrant {
                    object: GrantObject::Table { uid: to, name: name.clone() },
                    ..grant.clone()
                })
            }
            _ => None,
        };
        let grants = Vec::from_iter(self.table_grants.iter().filter_map(moved));
        self.table_grants.remove(&|grant| moved(grant).is_some());
        for grant in grants {
            self.table_grants.add(grant);
        }
    }

    pub(super) fn revoke_table_grant(
        &mut self,
        grantee: Option<&str>,
        database: DatabaseId,
        name: Option<&str>,
    ) {
        self.table_grants.remove(&|grant| {
            grant.database == database && grant.grantee.as_deref() == grantee && grant.object.name() == name
        });
    }
}

fn check_object(database: &Database, object: &GrantObject, condition: Option<&TagCondition>) -> Result<()> {
    let invalid =
        |detail: String, hint: &'static str| Err(Error::with(Code::InvalidGrant, detail).hint(hint));
    if is_server_database(&database.info.name) {
        let detail = format!("the server's database {} has no grants on tables", database.info.name);
        return invalid(detail, "grant READ on the whole database");
    }
    condition.map_or(Ok(()), TagCondition::check_size)?;
    match (object, condition) {
        (GrantObject::AllStables, None) => {
            invalid("db.* lacks a condition".to_owned(), "add WITH and a condition")
        }
        (GrantObject::AllStables, Some(_)) | (GrantObject::Table { .. }, None) => Ok(()),
        (GrantObject::Stable { uid, name }, _) => {
            let stable =
                database.stable_by_uid(*uid).ok_or_else(|| Error::with(Code::StableNotExist, name))?;
            condition.map_or(Ok(()), |condition| check_tags(stable, condition))
        }
        (GrantObject::View { name }, None) => database.view(name).map(drop),
        (GrantObject::Table { name, .. } | GrantObject::View { name }, Some(_)) => invalid(
            format!("{name} is not a super table, so it has no tags"),
            "leave out WITH; a view shows only what the grants on its tables allow",
        ),
    }
}

fn check_tags(stable: &StableInfo, condition: &TagCondition) -> Result<()> {
    let schema = &stable.schema;
    let Some(missing) = condition.tags().into_iter().find(|tag| schema.tag(tag).is_none()) else {
        return condition.check_types(schema);
    };
    let error = Error::with(Code::InvalidTag, missing);
    Err(match schema.column(missing) {
        Some(_) => error.hint("it is a column, and a grant's condition reads only tags and tbname"),
        None => error.hint_case(missing, schema.tags.iter().map(|tag| tag.name.as_str())),
    })
}

#[cfg(test)]
mod tests;
