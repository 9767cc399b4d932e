//! The tables of a statement that have no declared key. Their comment says so, or they have a hidden key.

use std::sync::Arc;

use arrow::array::ArrayRef;
use model::{ColumnId, DatabaseInfo, Error, Result, TableInfo, TableKind, TableSchema};
use query::insert::{InsertPlan, NormalRows, VgroupWrite};
use query::parser::{GUESSED_KEY_COMMENT, MAY_GET_KEY_COMMENT};
use routing::TableLookup;
use routing::layout::vgroup_for;

use crate::engine::Engine;
use crate::load::{BatchKeys, TableId};
use crate::session::StatementContext;

pub(super) type Columns = [(ColumnId, ArrayRef)];

/// A table without a declared key, and a statement's rows for it.
pub(super) struct Keyless {
    pub rows: NormalRows,
    /// It is newer than the schema of `rows` if the table has got its hidden key since they were read.
    pub info: Arc<TableInfo>,
    /// Whether this statement has begun to give it a hidden key. A failure of that must reach the client.
    pub is_rekeying: bool,
}

impl Keyless {
    pub fn id(&self) -> TableId {
        (self.rows.database.id, self.info.uid)
    }

    pub fn has_hidden_key(&self) -> bool {
        hidden_key_schema(&self.info).is_some()
    }

    /// False for tables of releases that had no hidden keys.
    pub fn may_get_key(&self) -> bool {
        self.comment().contains(MAY_GET_KEY_COMMENT)
    }

    /// Whether it was defined in PostgreSQL's spelling.
    pub fn has_guessed_key(&self) -> bool {
        self.comment().ends_with(GUESSED_KEY_COMMENT)
    }

    pub fn comment(&self) -> &str {
        self.info.comment.as_deref().unwrap_or_default()
    }

    pub fn is_written_by(&self, part: &VgroupWrite) -> bool {
        part.database.id == self.rows.database.id
            && part.database.vgroup_of(&self.rows.table) == Some(part.vgroup)
    }

    pub fn keys(&self, batch: &Columns) -> Result<BatchKeys> {
        let times =
            column(batch, ColumnId::TIMESTAMP).ok_or_else(|| Error::internal("rows lack their time"))?;
        BatchKeys::new(self.id(), times, self.rows.schema.key().and_then(|key| column(batch, key.id)))
    }
}

impl Engine {
    /// Takes the rows of those tables from `plan` that need more than a plain write. Outside the PostgreSQL port and
    /// Flight SQL, these are only tables with a hidden key.
    pub(super) async fn keyless_tables(
        &self,
        cx: &StatementContext,
        plan: &mut InsertPlan,
    ) -> Result<Vec<Keyless>> {
        let mut tables = Vec::new();
        for rows in std::mem::take(&mut plan.normal) {
            let lacks_key = rows.lack_hidden_key();
            let is_checked = (cx.is_postgres || cx.load.is_some()) && rows.schema.hidden_key().is_none();
            if !lacks_key && !is_checked {
                continue;
            }
            let info = self.written_table(&rows.database, &rows.table).await?;
            let table = Keyless {
                info: info.ok_or_else(|| changed_meanwhile(&rows.table))?,
                rows,
                is_rekeying: false,
            };
            if lacks_key && !table.has_hidden_key() {
                return Err(changed_meanwhile(&table.rows.table));
            }
            if table.has_hidden_key() || table.may_get_key() || table.has_guessed_key() {
                tables.push(table);
            }
        }
        Ok(tables)
    }

    /// Planning has just confirmed the table, so a leader's own answer is enough.
    async fn written_table(&self, database: &DatabaseInfo, name: &str) -> Result<Option<Arc<TableInfo>>> {
        let vnode = self.vnode(vgroup_for(database, name)?);
        match vnode.map_or(TableLookup::Unknown, |vnode| vnode.try_lookup_table(name)) {
            TableLookup::Known(Some(table)) | TableLookup::Unconfirmed(Some(table)) => Ok(Some(table)),
            _ => self.current_table(database, name).await,
        }
    }

    pub(super) async fn current_table(
        &self,
        database: &DatabaseInfo,
        name: &str,
    ) -> Result<Option<Arc<TableInfo>>> {
        Ok(self.lookup_tables(&[(database.id, name)]).await?.into_iter().next().flatten())
    }
}

/// The schema of a table that has a hidden key.
pub(super) fn hidden_key_schema(table: &TableInfo) -> Option<&TableSchema> {
    match &table.kind {
        TableKind::Normal { schema } if schema.hidden_key().is_some() => Some(schema),
        _ => None,
    }
}

pub(super) fn changed_meanwhile(table: &str) -> Error {
    Error::with(model::Code::TableNotExist, format!("{table} was dropped or changed during the statement"))
        .hint("run the statement again")
}

pub(super) fn column(columns: &Columns, id: ColumnId) -> Option<&ArrayRef> {
    columns.iter().find(|(known, _)| *known == id).map(|(_, values)| values)
}
