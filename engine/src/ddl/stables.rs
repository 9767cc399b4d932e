//! CREATE STABLE and DROP STABLE.

use futures::future::BoxFuture;
use mnode::StableSpec;
use model::{Code, Error, Result};
use query::ast::{ColumnSpec, ObjectName, TableOptions};
use routing::MetadataChange;

use crate::engine::Engine;
use crate::resolve::Found;
use crate::session::{Session, StatementContext};

impl Engine {
    pub(super) fn create_stable<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        if_not_exists: bool,
        name: ObjectName,
        (columns, tags): (Vec<ColumnSpec>, Vec<ColumnSpec>),
        options: TableOptions,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let database = cx.database_of(&name)?;
            self.require_write(session, database)?;
            // The mnode does not know child and normal tables, so it cannot detect this conflict.
            if let Some(Found::Table(_)) = self.find(database, &name.name).await? {
                return Err(Error::with(Code::TableExists, &name.name));
            }
            if options.ttl_days.is_some() {
                return Err(Error::with(Code::InvalidTableOption, "TTL is for tables, not for super tables"));
            }
            let spec = StableSpec {
                database: database.to_owned(),
                if_not_exists,
                columns: columns.into_iter().map(column_spec).collect(),
                tags: tags.into_iter().map(column_spec).collect(),
                comment: options.comment,
                name: name.name,
            };
            self.change_metadata(session, MetadataChange::CreateStable(spec)).await
        })
    }

    pub(super) fn drop_stable<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        name: &'a ObjectName,
        if_exists: bool,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let database = cx.database_of(name)?;
            self.require_write(session, database)?;
            self.hooks.check_drop(database, Some(name.name.as_str())).await?;
            // IF EXISTS does not hide that the name is a view.
            let if_exists = if_exists && !self.is_view(database, &name.name);
            let change = MetadataChange::DropStable {
                database: database.to_owned(),
                name: name.name.clone(),
                if_exists,
            };
            match self.change_metadata(session, change).await {
                Err(error) if error.code() == Code::StableNotExist => {
                    Err(self.suggest_table(database, name, error).await)
                }
                result => result,
            }
        })
    }
}

pub(super) fn column_spec(column: ColumnSpec) -> mnode::ColumnSpec {
    mnode::ColumnSpec {
        name: column.name,
        data_type: column.data_type,
        encoding: column.encoding,
        compression: column.compression,
        level: column.level,
        is_key: column.is_key,
    }
}
