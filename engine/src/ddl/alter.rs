//! ALTER TABLE and ALTER STABLE.

use futures::future::BoxFuture;
use ingest::points::is_series_name;
use mnode::StableChange;
use model::{Code, ColumnDef, DatabaseOptions, Error, POLICY_TAG, Result, StableInfo};
use query::ast::{self, AlterTable, ObjectName};
use query::literal::{LiteralContext, parse_tag};
use routing::MetadataChange;
use vnode::{TableChange, TableDdl};

use super::retype::retry_if_unchecked;
use super::stables::column_spec;
use crate::engine::Engine;
use crate::resolve::{Found, FoundTable};
use crate::session::{Session, StatementContext};

impl Engine {
    pub(super) fn alter_table<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        must_be_stable: bool,
        name: &'a ObjectName,
        change: AlterTable,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if let AlterTable::AddColumns { columns, optional } = change {
                for column in columns {
                    let may_exist = optional.contains(&column.name);
                    match self
                        .alter_table(session, cx, must_be_stable, name, AlterTable::AddColumn(column))
                        .await
                    {
                        Err(error)
                            if may_exist
                                && matches!(error.code(), Code::DuplicateColumn | Code::ColumnExists) => {}
                        added => added?,
                    }
                }
                return Ok(());
            }
            let database = cx.database_of(name)?;
            self.require_write(session, database)?;
            let found = self.find(database, &name.name).await?;
            if let AlterTable::ModifyColumn { name: column, data_type } = &change
                && (!must_be_stable || matches!(found, Some(Found::Stable { .. })))
            {
                let columns = [(column.as_str(), *data_type)];
                let answers = self.prepare_retypes(session, database, &name.name, &columns).await?;
                answers.into_iter().collect::<Result<()>>()?;
            }
            let sets_only_keep = matches!(
                &change,
                AlterTable::Options(ast::TableOptions {
                    comment: None,
                    ttl_days: None,
                    keep_minutes: Some(_)
                })
            );
            match found {
                Some(Found::Stable { .. }) if sets_only_keep => Ok(()),
                Some(Found::Stable { database: info, stable }) => {
                    if let AlterTable::RenameTag { name: tag, .. } | AlterTable::DropTag(tag) = &change {
                        check_tag_removal(&info.options, &stable, tag)?;
                        self.mark_retagged(session, database, &stable, None).await?;
                    }
                    let (database, name, change) =
                        (database.to_owned(), name.name.clone(), stable_change(change)?);
                    self.change_metadata(session, MetadataChange::AlterStable { database, name, change })
                        .await
                        .map_err(retry_if_unchecked)
                }
                _ if must_be_stable => Err(self
                    .suggest_table(database, name, Error::with(Code::StableNotExist, &name.name))
                    .await),
                None => Err(self.no_such_table(database, name).await),
                Some(Found::Table(_)) if sets_only_keep => Ok(()),
                Some(Found::Table(found)) => {
                    let change = self.table_change(cx, &found, change)?;
                    if let (TableChange::SetTags(_), Some(uid)) = (&change, found.table.stable()) {
                        let stable = self.stable_of(&found, uid)?;
                        self.mark_retagged(session, database, &stable, Some(name.name.as_str())).await?;
                    }
                    let ddl = TableDdl::Alter { name: name.name.clone(), change };
                    self.define_table(session, found.database, &name.name, ddl)
                        .await
                        .map_err(retry_if_unchecked)
                }
            }
        })
    }

    /// Call this before the tags of `child`, or of all children, change. Points then also search the tables with generated
    /// names by their tags, and in every vgroup.
    pub(crate) async fn mark_retagged(
        &self,
        session: &Session,
        database: &str,
        stable: &StableInfo,
        child: Option<&str>,
    ) -> Result<()> {
        let is_needed = child.is_none_or(|child| is_series_name(stable, child))
            && !self.cache.catalog().database(database)?.retagged.contains(&stable.uid);
        if !is_needed {
            return Ok(());
        }
        let change = MetadataChange::MarkRetagged { database: database.to_owned(), stable: stable.uid };
        self.change_metadata(session, change).await
    }

    fn table_change(
        &self,
        cx: &StatementContext,
        found: &FoundTable,
        change: AlterTable,
    ) -> Result<TableChange> {
        Ok(match change {
            AlterTable::AddColumn(column) => TableChange::AddColumn {
                name: column.name,
                data_type: column.data_type,
                encoding: column.encoding,
                compression: column.compression,
                level: column.level,
            },
            AlterTable::AddColumns { .. } => return Err(several_columns()),
            AlterTable::DropColumn(name) => TableChange::DropColumn { name },
            AlterTable::ModifyColumn { name, data_type } => TableChange::ModifyColumn { name, data_type },
            AlterTable::ModifyStorage { name, storage } => TableChange::ModifyStorage { name, storage },
            AlterTable::RenameColumn { name, new_name } => TableChange::RenameColumn { name, new_name },
            AlterTable::Options(options) => {
                TableChange::Options { comment: options.comment, ttl_days: options.ttl_days }
            }
            AlterTable::SetTags(tags) => {
                let model::TableKind::Child { stable, .. } = &found.table.kind else {
                    return Err(no_tags());
                };
                let stable = self.stable_of(found, *stable)?;
                let literals = LiteralContext::new(found.database.options.precision, cx.zone, cx.now_ns);
                let values = tags.into_iter().map(|(name, literal)| {
                    let value = parse_tag(find_tag(&stable, &name)?.1.data_type, &literal, &name, &literals)?;
                    Ok((name, value))
                });
                TableChange::SetTags(values.collect::<Result<_>>()?)
            }
            AlterTable::AddTag(_)
            | AlterTable::DropTag(_)
            | AlterTable::ModifyTag { .. }
            | AlterTable::RenameTag { .. } => {
                return Err(match found.table.kind {
                    model::TableKind::Normal { .. } => no_tags(),
                    model::TableKind::Child { .. } => {
                        Error::of(Code::InvalidAlter).hint("tags are defined by the super table")
                    }
                });
            }
        })
    }
}

fn several_columns() -> Error {
    Error::internal("one change cannot add several columns")
}

/// The error for a change of a normal table's tags.
pub(crate) fn no_tags() -> Error {
    Error::of(Code::InvalidAlter)
        .hint("tags on a normal table are not supported: create a super table, and the table as its child")
}

/// The position and definition of a tag that SET TAG names.
pub(crate) fn find_tag<'a>(stable: &'a StableInfo, name: &str) -> Result<(usize, &'a ColumnDef)> {
    let missing = || Error::with(Code::InvalidAlter, name).hint(format!("{} has no such tag", stable.name));
    stable.schema.tag(name).ok_or_else(missing)
}

/// Without `_rp`, the children of longer retention policies would expire with the untagged policy.
fn check_tag_removal(options: &DatabaseOptions, stable: &StableInfo, tag: &str) -> Result<()> {
    let keep = |policy| options.inherited_keep_minutes(Some(stable.uid), policy);
    if tag != POLICY_TAG || keep(Some("")) >= keep(None) {
        return Ok(());
    }
    let text = format!("the tag {POLICY_TAG} keeps the rows of longer retention policies from expiring");
    Err(Error::text(Code::InvalidAlter, text)
        .hint("first give all rows one duration with ALTER STABLE .. KEEP"))
}

fn stable_change(change: ast::AlterTable) -> Result<StableChange> {
    use ast::AlterTable as From;
    Ok(match change {
        From::AddColumn(column) => StableChange::AddColumn(column_spec(column)),
        From::AddColumns { .. } => return Err(several_columns()),
        From::DropColumn(name) => StableChange::DropColumn(name),
        From::ModifyColumn { name, data_type } => StableChange::ModifyColumn { name, data_type },
        From::ModifyStorage { name, storage } => StableChange::ModifyStorage { name, storage },
        From::RenameColumn { name, new_name } => StableChange::RenameColumn { name, new_name },
        From::AddTag(tag) => StableChange::AddTag(column_spec(tag)),
        From::DropTag(name) => StableChange::DropTag(name),
        From::ModifyTag { name, data_type } => StableChange::ModifyTag { name, data_type },
        From::RenameTag { name, new_name } => StableChange::RenameTag { name, new_name },
        From::Options(ast::TableOptions { comment: Some(comment), ttl_days: None, .. }) => {
            StableChange::Comment(comment)
        }
        From::Options(_) => return Err(Error::of(Code::InvalidTableOption)),
        From::SetTags(_) => {
            return Err(Error::of(Code::InvalidAlter).hint("name a child table, or write ALTER TABLE USING"));
        }
    })
}
