//! `ins_columns`.

use mnode::Access;
use model::{DataType, Result, TableKind, TableSchema};

use super::scope::Scope;
use super::table::{Cell, Kind, SystemTable};
use crate::engine::Engine;
use crate::session::Session;

impl Engine {
    /// The data columns of super, child and normal tables. Tags are in `ins_tags`.
    pub(super) async fn ins_columns(&self, session: &Session, scope: Scope<'_>) -> Result<SystemTable> {
        let mut rows = SystemTable::new(&[
            ("table_name", Kind::Text),
            ("db_name", Kind::Text),
            ("table_type", Kind::Text),
            ("col_name", Kind::Text),
            ("col_type", Kind::Text),
            ("col_length", Kind::Int),
            ("col_precision", Kind::Int),
            ("col_scale", Kind::Int),
            ("col_nullable", Kind::Int),
            ("col_source", Kind::Text),
            ("col_id", Kind::Small),
        ]);
        // Each child repeats the columns of its super table, so this table can be far larger than the catalog.
        let memory = self.queries.memory().reservation("ins_columns");
        let reserve = |rows: &SystemTable| {
            memory
                .resize(rows.bytes()?)
                .map_err(|error| error.hint("add WHERE db_name = '..' AND table_name = '..'"))
        };
        let databases = self.listed_scopes(session, Access::any);
        for listed in databases.iter().filter(|listed| scope.has_database(&listed.info().name)) {
            let database = listed.database();
            for stable in database.stables.values().filter(|stable| scope.has_table(&stable.name)) {
                push_columns(&mut rows, [&stable.name, &database.info.name, "SUPER_TABLE"], &stable.schema);
                reserve(&rows)?;
            }
        }
        self.each_table(&databases, scope, |database, _, table| {
            let (kind, schema) = match &table.kind {
                TableKind::Normal { schema } => ("NORMAL_TABLE", Some(schema)),
                TableKind::Child { stable, .. } => {
                    ("CHILD_TABLE", database.stable_by_uid(*stable).map(|stable| &stable.schema))
                }
            };
            if let Some(schema) = schema {
                push_columns(&mut rows, [&table.name, &database.info.name, kind], schema);
            }
            reserve(&rows)
        })
        .await?;
        Ok(rows)
    }
}

fn push_columns(rows: &mut SystemTable, [table, database, kind]: [&str; 3], schema: &TableSchema) {
    for column in &schema.columns {
        let (precision, scale) = match column.data_type {
            DataType::Decimal { precision, scale } => (Some(precision), Some(scale)),
            _ => (None, None),
        };
        rows.push([
            table.into(),
            database.into(),
            kind.into(),
            column.name.as_str().into(),
            column.data_type.to_string().into(),
            column.data_type.row_bytes().into(),
            precision.into(),
            scale.into(),
            Cell::Null,
            Cell::Null,
            column.id.0.into(),
        ]);
    }
}
