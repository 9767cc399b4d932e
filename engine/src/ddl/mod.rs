//! DDL. Child and normal tables are defined in their vgroups, and everything else in the mnode.

mod alter;
mod extend;
mod grants;
mod kafka;
mod keep;
mod keep_local;
mod replica;
mod retype;
mod retype_readers;
mod stables;
mod tables;
mod tokens;

pub(crate) use alter::{find_tag, no_tags};
pub use extend::find_stable;

use futures::future::BoxFuture;
use mnode::{DatabaseSpec, DropGroupSpec, DropTopicSpec};
use model::{Error, Result};
use query::ast::Statement;
use routing::MetadataChange;

use self::keep_local::KeepLocal;
use crate::engine::Engine;
use crate::session::{Session, StatementContext};

impl Engine {
    /// Runs `DROP CONSUMER GROUP IF EXISTS group ON topic`.
    #[inline(never)]
    pub fn drop_consumer_group<'a>(
        &'a self,
        session: &'a Session,
        topic: String,
        group: String,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let statement = Statement::DropConsumerGroup { if_exists: true, force: false, group, topic };
            self.define(session, &self.context(None, self.time_zone()), statement).await
        })
    }

    /// Runs a DDL statement, without the notes that [`Self::execute`] adds about affected topics and views.
    #[inline(never)]
    pub fn define<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        statement: Statement,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.define_with_note(session, cx, statement).await.map(drop) })
    }

    /// As [`Self::define`], with a note if a KEEP was not set because its table exists, if SS_KEEPLOCAL moves nothing,
    /// if SET TAG gives two tables the same series, if new replicas share objects, or on grants.
    pub(crate) fn define_with_note<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        statement: Statement,
    ) -> BoxFuture<'a, Result<Option<String>>> {
        let Some(info) = self.gaining_replicas(&statement) else {
            return self.define_with_own_note(session, cx, statement);
        };
        Box::pin(async move {
            let own = self.define_with_own_note(session, cx, statement).await?;
            let shared = self.shared_objects_note(&info).await;
            Ok(own.into_iter().chain(shared).reduce(|own, shared| format!("{own}; {shared}")))
        })
    }

    fn define_with_own_note<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        statement: Statement,
    ) -> BoxFuture<'a, Result<Option<String>>> {
        Box::pin(async move {
            if let Some(option) = KeepLocal::of(&statement) {
                return Box::pin(self.define_keep_local(session, cx, statement, option)).await;
            }
            if let Statement::Grant { give, right, user } = statement {
                return self.change_privilege(session, cx, give, right, user).await;
            }
            let keeps = self.plan_keeps(session, cx, &statement).await?;
            let note = keeps.note().or_else(|| self.lost_tag_note(cx, &statement));
            let retagged = match &statement {
                Statement::AlterTable { name, change: query::ast::AlterTable::SetTags(_), .. } => {
                    Some(name.clone())
                }
                _ => None,
            };
            let outcome = self.define_without_keeps(session, cx, statement).await;
            self.apply_keeps(session, keeps, outcome).await?;
            let Some(table) = retagged else { return Ok(note) };
            let database = self.cache.catalog().database(cx.database_of(&table)?)?.info.id;
            Ok(Box::pin(self.twins_note(session, database, &[&table.name])).await)
        })
    }

    fn define_without_keeps<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        statement: Statement,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            match statement {
                Statement::CreateStable { if_not_exists, name, columns, tags, options } => {
                    self.create_stable(session, cx, if_not_exists, name, (columns, tags), options).await
                }
                Statement::CreateTable { if_not_exists, name, columns, options } => {
                    self.create_normal(session, cx, if_not_exists, &name, columns, options).await
                }
                Statement::CreateChildren(children) => self.create_children(session, cx, children).await,
                Statement::AlterTable { stable, name, change } => {
                    self.alter_table(session, cx, stable, &name, change).await
                }
                Statement::DropTables(tables) => self.drop_tables(session, cx, tables).await,
                Statement::DropStable { if_exists, name, .. } => {
                    self.drop_stable(session, cx, &name, if_exists).await
                }
                Statement::CreateDatabase { if_not_exists, name, mut options, implied_unread_period_s } => {
                    if let Some(period_s) = implied_unread_period_s {
                        options.wal.unread_period_s = period_s;
                    }
                    let spec = Box::new(DatabaseSpec { name, if_not_exists, options: *options });
                    self.change_metadata(session, MetadataChange::CreateDatabase(spec)).await
                }
                Statement::DropDatabase { ref name, .. } => {
                    // If the user may not drop the database, the mnode returns the error.
                    if self.require_owner(session, name).is_ok() {
                        self.hooks.check_drop(name, None).await?;
                    }
                    self.change_metadata(session, metadata_change(statement)?).await
                }
                Statement::AlterToken { name, options } => self.alter_token(session, name, options).await,
                Statement::AlterUser { ref name, password: Some(_), .. } => {
                    tokens::check_credential_change(session, name)?;
                    self.change_metadata(session, metadata_change(statement)?).await
                }
                Statement::CreateUser { if_not_exists: true, .. } => {
                    match self.change_metadata(session, metadata_change(statement)?).await {
                        Err(error) if error.code() == model::Code::UserExists => Ok(()),
                        outcome => outcome,
                    }
                }
                Statement::DropConsumerGroup { ref group, .. } => {
                    let group = group.clone();
                    let outcome = self.change_metadata(session, metadata_change(statement)?).await;
                    // A drop that failed in another way may have removed the offsets of some vgroups.
                    if !outcome.as_ref().is_err_and(|error| error.code() == model::Code::NoPrivilege)
                        && let Ok(hooks) = self.hooks.get()
                    {
                        hooks.group_dropped(group);
                    }
                    outcome
                }
                _ => self.change_metadata(session, metadata_change(statement)?).await,
            }
        })
    }
}

/// The statements that the mnode authorizes and applies by itself.
fn metadata_change(statement: Statement) -> Result<MetadataChange> {
    use MetadataChange as Change;
    Ok(match statement {
        Statement::AlterDatabase { name, changes } => Change::AlterDatabase { name, changes },
        Statement::DropDatabase { if_exists, name } => Change::DropDatabase { name, if_exists },
        Statement::DropTopic { if_exists, force, name } => {
            Change::DropTopic(DropTopicSpec { name, if_exists, force, keeps_other_topics: true })
        }
        Statement::DropConsumerGroup { if_exists, force, group, topic } => {
            Change::DropConsumerGroup(DropGroupSpec {
                group,
                topic,
                if_exists,
                force,
                keeps_other_topics: true,
            })
        }
        Statement::CreateUser { name, password, sysinfo, createdb, .. } => {
            Change::CreateUser { name, password, sysinfo, createdb }
        }
        Statement::AlterUser { name, password, enable, sysinfo, createdb } => {
            Change::AlterUser { name, password, enable, sysinfo, createdb }
        }
        Statement::DropToken { if_exists, name } => Change::DropToken { name, if_exists },
        Statement::DropUser { if_exists, name } => Change::DropUser { name, if_exists },
        Statement::AlterConfig { name, value } => Change::AlterConfig { name, value },
        _ => return Err(Error::internal("the statement has no handler")),
    })
}
