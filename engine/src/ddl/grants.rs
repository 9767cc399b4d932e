//! GRANT and REVOKE. The mnode decides. This module finds the object, and says what a statement does unexpectedly.

use std::sync::Arc;

use futures::future::BoxFuture;
use mnode::{Access, Database, Grant, Metadata, TableGrantAction};
use model::grant::{GrantObject, TableGrant, TagCondition};
use model::rules::SERVER_PREFIX;
use model::{Code, Error, Result, TableInfo, quote_name};
use query::ast::{AlterTable, ObjectName, Right, Statement};
use routing::MetadataChange;

use crate::engine::Engine;
use crate::resolve::{Found, FoundTable};
use crate::session::{Session, StatementContext};

/// The keyword PUBLIC, read as a user's name.
const PUBLIC: &str = "public";

/// The object and the grantee of a statement on tables.
struct Target {
    database: String,
    /// `None` for `db.*`.
    table: Option<String>,
    /// `None` for PUBLIC.
    grantee: Option<String>,
}

impl Target {
    fn is_granted(&self, metadata: &Metadata) -> bool {
        let Ok(database) = metadata.catalog().database(&self.database) else { return false };
        metadata.table_grants().any(|grant| {
            grant.database == database.info.id
                && grant.grantee == self.grantee
                && grant.object.name() == self.table.as_deref()
        })
    }
}

impl Engine {
    /// Runs GRANT or REVOKE, and returns its notes.
    pub(super) fn change_privilege<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        give: bool,
        right: Right,
        user: String,
    ) -> BoxFuture<'a, Result<Option<String>>> {
        Box::pin(async move {
            let notes = match right {
                Right::Tables { database, table, condition, is_public } => {
                    let database = match &table {
                        Some(table) => cx.database_of(&ObjectName::new(Some(&database), table))?.to_owned(),
                        None => database,
                    };
                    let target = Target { database, table, grantee: (!is_public).then_some(user) };
                    if give {
                        self.grant_tables(session, target, condition).await?
                    } else {
                        self.revoke_tables(session, target).await?
                    }
                }
                Right::Database { name: Some(database), read: true, write } if !give => {
                    self.revoke_read(session, database, write, user).await?
                }
                Right::Database { name, read, write } => {
                    let grant = Grant::Database { name, access: Access { read, write } };
                    self.change_user(session, give, grant, &user).await?
                }
                Right::Subscribe(topic) => {
                    self.change_user(session, give, Grant::Subscribe(topic), &user).await?
                }
                Right::CreateIntegration => {
                    self.change_user(session, give, Grant::CreateIntegration, &user).await?
                }
            };
            Ok((!notes.is_empty()).then(|| notes.join("\n")))
        })
    }

    /// Changes a privilege that is not on tables. After a REVOKE on a database, it notes what the user still reads there.
    async fn change_user(
        &self,
        session: &Session,
        give: bool,
        grant: Grant,
        name: &str,
    ) -> Result<Vec<String>> {
        let revoked = match &grant {
            Grant::Database { name, .. } if !give => name.clone(),
            _ => None,
        };
        let user = name.to_owned();
        let change =
            if give { MetadataChange::Grant { user, grant } } else { MetadataChange::Revoke { user, grant } };
        self.change_metadata(session, change).await.map_err(|error| {
            if error.code() == Code::UserNotExist && name == PUBLIC {
                error.hint("PUBLIC can only have READ on a table, or on db.* WITH a condition")
            } else {
                error
            }
        })?;
        let metadata = self.cache.metadata();
        let database = revoked.and_then(|name| metadata.catalog().database(&name).ok());
        let grants = database.map(|database| metadata.privileges(name).table_grants(database));
        Ok(Vec::from_iter(grants.iter().flatten().next().map(|grant| still_reads(name, grant))))
    }

    /// REVOKE READ on `db.*`. Without a condition, `public` is a user, unless there is none and PUBLIC has such a grant.
    async fn revoke_read(
        &self,
        session: &Session,
        database: String,
        write: bool,
        user: String,
    ) -> Result<Vec<String>> {
        let metadata = self.cache.metadata();
        let public = Target { database: database.clone(), table: None, grantee: None };
        let may_mean_public = user == PUBLIC && public.is_granted(&metadata);
        if may_mean_public && metadata.user(PUBLIC).is_none() {
            return self.revoke_tables(session, public).await;
        }
        let grant = Grant::Database { name: Some(database), access: Access { read: true, write } };
        let mut notes = self.change_user(session, false, grant, &user).await?;
        if may_mean_public {
            notes.push(
                "this revoked from the user `public`; to revoke from PUBLIC, repeat its WITH".to_owned(),
            );
        }
        Ok(notes)
    }

    async fn grant_tables(
        &self,
        session: &Session,
        target: Target,
        condition: Option<TagCondition>,
    ) -> Result<Vec<String>> {
        self.require_owner(session, &target.database)?;
        let object = self.grant_object(&target).await?;
        let metadata = self.cache.metadata();
        let mut notes = Vec::new();
        if target.grantee.is_none() && metadata.user(PUBLIC).is_some() {
            notes.push(
                "PUBLIC means all users; write `public` in backticks for the user of that name".to_owned(),
            );
        }
        match (&object, &condition) {
            (GrantObject::Stable { name, .. }, None) if target.grantee.is_none() => notes.push(format!(
                "every user can now read all tables of {}; add WITH and a condition to show each her own",
                quote_name(name)
            )),
            (GrantObject::AllStables, Some(condition)) => {
                notes.extend(coverage_note(metadata.catalog().database(&target.database)?, condition));
            }
            _ => {}
        }
        notes.extend(condition.as_ref().and_then(device_note));
        let action = TableGrantAction::Grant { grantee: target.grantee, object, condition };
        self.change_metadata(session, MetadataChange::table_grant(&target.database, action)).await?;
        Ok(notes)
    }

    async fn revoke_tables(&self, session: &Session, target: Target) -> Result<Vec<String>> {
        self.require_owner(session, &target.database)?;
        let mut notes = Vec::new();
        if !target.is_granted(&self.cache.metadata()) {
            // A misspelled name must not pass for a revoked grant.
            self.grant_object(&target).await?;
            notes.push(format!("{} had no grant on it", target.grantee.as_deref().unwrap_or("PUBLIC")));
        }
        let action = TableGrantAction::Revoke { grantee: target.grantee.clone(), name: target.table.clone() };
        self.change_metadata(session, MetadataChange::table_grant(&target.database, action)).await?;
        notes.extend(remaining_access(&self.cache.metadata(), &target));
        Ok(notes)
    }

    async fn grant_object(&self, target: &Target) -> Result<GrantObject> {
        let Some(name) = target.table.clone() else { return Ok(GrantObject::AllStables) };
        if self.is_view(&target.database, &name) {
            return Ok(GrantObject::View { name });
        }
        match self.find(&target.database, &name).await? {
            Some(Found::Stable { stable, .. }) => Ok(GrantObject::Stable { uid: stable.uid, name }),
            Some(Found::Table(FoundTable { table, .. })) if table.stable().is_none() => {
                Ok(GrantObject::Table { uid: table.uid, name })
            }
            Some(Found::Table(_)) => Err(Error::with(
                Code::InvalidGrant,
                format_args!("{name} is a child table"),
            )
            .hint(format!("name its super table, and add WITH tbname = {}", model::quote_text(&name)))),
            None => {
                let missing = ObjectName::new(Some(&target.database), name);
                Err(self.no_such_table(&target.database, &missing).await)
            }
        }
    }

    /// Removes the grants on dropped tables. One that stays after a failure shows nothing, and can be revoked.
    pub(super) async fn forget_table_grants(&self, session: &Session, dropped: &[Arc<TableInfo>]) {
        let metadata = self.cache.metadata();
        let mut stale = Vec::new();
        for table in dropped.iter().filter(|table| table.stable().is_none()) {
            let grant = metadata.table_grants().find(|grant| grant.covers_normal_table(table));
            stale.extend(grant.map(|grant| (grant.database, table.uid)));
        }
        for database in metadata.catalog().databases().map(|database| &database.info) {
            let uids = Vec::from_iter(stale.iter().filter(|(id, _)| *id == database.id).map(|(_, uid)| *uid));
            if uids.is_empty() {
                continue;
            }
            let change = MetadataChange::table_grant(&database.name, TableGrantAction::ForgetTables { uids });
            if let Err(error) = self.change_metadata(session, change).await {
                tracing::warn!(database = database.name, %error, "cannot remove the grants on dropped tables");
            }
        }
    }

    /// The note for a statement that renames or drops a tag which grants read. It applies if the statement succeeds.
    pub(super) fn lost_tag_note(&self, cx: &StatementContext, statement: &Statement) -> Option<String> {
        let Statement::AlterTable {
            name,
            change: AlterTable::DropTag(tag) | AlterTable::RenameTag { name: tag, .. },
            ..
        } = statement
        else {
            return None;
        };
        let metadata = self.cache.metadata();
        let database = metadata.catalog().database(cx.database_of(name).ok()?).ok()?;
        let stable = database.stables.get(&name.name)?;
        let reads_tag = |grant: &&TableGrant| {
            grant.database == database.info.id
                && grant.covers_stable(stable)
                && grant.condition.as_ref().is_some_and(|condition| condition.tags().contains(&tag.as_str()))
        };
        let count = metadata.table_grants().filter(reads_tag).count();
        (count > 0).then(|| {
            format!(
                "grants that compare {} no longer match by it: {count}; SHOW USER PRIVILEGES lists them",
                quote_name(tag)
            )
        })
    }
}

/// Warns of the tags that a device can set.
fn device_note(condition: &TagCondition) -> Option<String> {
    let tags = condition.tags().into_iter().filter(|tag| !tag.starts_with(SERVER_PREFIX));
    let tags = Vec::from_iter(tags.map(quote_name));
    (!tags.is_empty()).then(|| {
        format!(
            "devices can set {}, and so choose who reads their rows; they cannot set tags that begin with {SERVER_PREFIX}",
            tags.join(", ")
        )
    })
}

/// A grant on `db.*` is for future super tables too, so what would fail a grant on one of them is only noted.
fn coverage_note(database: &Database, condition: &TagCondition) -> Option<String> {
    let mismatch = database.stables.values().find_map(|stable| {
        let error = condition.check_types(&stable.schema).err()?;
        Some(format!("in {}: {}; {}", quote_name(&stable.name), error.message(), error.help()))
    });
    let covers_any = database.stables.values().any(|stable| condition.can_match(&stable.schema));
    mismatch.or_else(|| (!covers_any).then(|| "no super table has the tags of the condition yet".to_owned()))
}

/// Says how a user can still read a table whose grant was revoked.
fn remaining_access(metadata: &Metadata, target: &Target) -> Option<String> {
    let (user, table) = (target.grantee.as_deref()?, target.table.as_deref()?);
    let (database, privileges) =
        (metadata.catalog().database(&target.database).ok()?, metadata.privileges(user));
    if privileges.access(database).read {
        return Some(format!("{user} still reads the whole database"));
    }
    let covers = |grant: &&TableGrant| {
        grant.object.name() == Some(table)
            || database.stables.get(table).is_some_and(|it| grant.covers_stable(it))
    };
    privileges.table_grants(database).iter().find(covers).map(|grant| still_reads(user, grant))
}

fn still_reads(user: &str, grant: &TableGrant) -> String {
    let object = grant.object.name().map_or_else(|| "all super tables".to_owned(), quote_name);
    format!("{user} still has the grant on {object} to {}", grant.grantee.as_deref().unwrap_or("PUBLIC"))
}
