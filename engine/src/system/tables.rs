//! `ins_stables`, `ins_tables` and `ins_tags`.

use mnode::{Access, Database};
use model::{DataType, Result, TableInfo, TableKind, VgroupId, minutes_text};
use query::source::{Relation, RelationKind};

use super::names::table_names;
use super::scope::Scope;
use super::table::{Cell, Kind, SystemTable};
use crate::engine::Engine;
use crate::read_scope::ReadScope;
use crate::session::Session;

/// Whether `relation` is a system table that is collected from the vgroups' tables.
pub(crate) fn lists_tables(relation: &Relation) -> bool {
    let RelationKind::System { name, .. } = &relation.kind else { return false };
    matches!(
        name.as_str(),
        "information_schema.ins_tables"
            | "information_schema.ins_tags"
            | "information_schema.ins_columns"
            | "information_schema.tables"
            | "information_schema.columns"
    )
}

/// What SHOW TABLES reads for a system database. `ins_tables` itself has only the users' tables.
pub(crate) fn system_table_names(database: &str) -> Result<Relation> {
    let mut rows =
        SystemTable::new(&[("table_name", Kind::Text), ("db_name", Kind::Text), ("type", Kind::Text)]);
    for table in table_names(database) {
        rows.push([table, database, "SYSTEM_TABLE"].map(Cell::from));
    }
    rows.relation("ins_tables")
}

impl Engine {
    /// One line for each of the user's databases whose table listing is incomplete.
    pub(crate) fn offline_note(&self, session: &Session) -> String {
        let line = |scope: &ReadScope| {
            let offline = scope.info().vgroups.iter().filter(|&&vgroup| self.vnode(vgroup).is_err());
            let (name, vgroups) =
                (&scope.info().name, Vec::from_iter(offline.map(VgroupId::to_string)).join(","));
            (!vgroups.is_empty()).then(|| {
                format!("tables of offline vgroups are not listed: database={name} vgroups={vgroups}")
            })
        };
        Vec::from_iter(self.listed_scopes(session, Access::any).iter().filter_map(line)).join("\n")
    }

    pub(super) fn ins_stables(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("stable_name", Kind::Text),
            ("db_name", Kind::Text),
            ("create_time", Kind::Time),
            ("columns", Kind::Int),
            ("tags", Kind::Int),
            ("last_update", Kind::Time),
            ("table_comment", Kind::Text),
            ("watermark", Kind::Text),
            ("max_delay", Kind::Text),
            ("rollup", Kind::Text),
            ("uid", Kind::Big),
            ("isvirtual", Kind::Bool),
            ("keep", Kind::Text),
        ]);
        for scope in self.listed_scopes(session, Access::any) {
            let database = scope.database();
            for stable in database.stables.values() {
                table.push([
                    stable.name.as_str().into(),
                    database.info.name.as_str().into(),
                    Cell::Time(stable.create_time_ns),
                    stable.schema.columns.len().into(),
                    stable.schema.tags.len().into(),
                    Cell::Time(stable.create_time_ns),
                    stable.comment.as_deref().into(),
                    Cell::Null,
                    Cell::Null,
                    Cell::Null,
                    stable.uid.0.into(),
                    Cell::Bool(false),
                    database.info.options.table_keeps.of_stable(stable.uid).map(minutes_text).into(),
                ]);
            }
        }
        table
    }

    /// Calls `row` for every table of these databases that is in scope.
    pub(super) async fn each_table(
        &self,
        databases: &[ReadScope],
        scope: Scope<'_>,
        mut row: impl FnMut(&Database, VgroupId, &TableInfo) -> Result<()>,
    ) -> Result<()> {
        for listed in databases.iter().filter(|listed| scope.has_database(&listed.info().name)) {
            let database = listed.database();
            for &vgroup in &database.info.vgroups {
                // Offline vgroups are left out.
                let Ok(vnode) = self.vnode(vgroup) else { continue };
                if let Some(name) = scope.table {
                    if let Some(table) = vnode.lookup_tables(&[name]).await?.pop().flatten()
                        && self.is_in_scope(listed, &table).await?
                    {
                        row(database, vgroup, &table)?;
                    }
                    continue;
                }
                let mut pages = self.table_pages(listed, vgroup);
                while let Some(tables) = pages.next().await? {
                    for table in &tables {
                        row(database, vgroup, table)?;
                    }
                    tokio::task::yield_now().await;
                }
            }
        }
        Ok(())
    }

    pub(super) async fn ins_tables(&self, session: &Session, scope: Scope<'_>) -> Result<SystemTable> {
        let mut rows = SystemTable::new(&[
            ("table_name", Kind::Text),
            ("db_name", Kind::Text),
            ("create_time", Kind::Time),
            ("columns", Kind::Int),
            ("stable_name", Kind::Text),
            ("uid", Kind::Big),
            ("vgroup_id", Kind::Int),
            ("ttl", Kind::Int),
            ("table_comment", Kind::Text),
            ("type", Kind::Text),
            ("keep", Kind::Text),
        ]);
        self.each_table(&self.listed_scopes(session, Access::any), scope, |database, vgroup, table| {
            let (columns, stable, kind) = match &table.kind {
                TableKind::Normal { schema } => (schema.columns.len(), None, "NORMAL_TABLE"),
                TableKind::Child { stable, .. } => {
                    let stable = database.stable_by_uid(*stable);
                    let columns = stable.map_or(0, |stable| stable.schema.columns.len());
                    (columns, stable.map(|stable| stable.name.clone()), "CHILD_TABLE")
                }
            };
            let keep = database.info.options.table_keeps.of_table(table.stable(), &table.name, table.uid);
            rows.push([
                table.name.as_str().into(),
                database.info.name.as_str().into(),
                Cell::Time(table.create_time_ns),
                columns.into(),
                stable.into(),
                table.uid.0.into(),
                vgroup.0.into(),
                table.ttl_days.into(),
                table.comment.as_deref().into(),
                kind.into(),
                keep.map(minutes_text).into(),
            ]);
            rows.bytes().map(drop)
        })
        .await?;
        Ok(rows)
    }

    pub(super) async fn ins_tags(&self, session: &Session, scope: Scope<'_>) -> Result<SystemTable> {
        let mut rows = SystemTable::new(TAG_COLUMNS);
        // Tag values are data, so they take READ.
        self.each_table(&self.read_scopes(session), scope, |database, _, table| {
            push_tags(&mut rows, database, table);
            rows.bytes().map(drop)
        })
        .await?;
        Ok(rows)
    }
}

const TAG_COLUMNS: &[(&str, Kind)] = &[
    ("table_name", Kind::Text),
    ("db_name", Kind::Text),
    ("stable_name", Kind::Text),
    ("tag_name", Kind::Text),
    ("tag_type", Kind::Text),
    ("tag_value", Kind::Text),
];

/// TDengine reports a JSON tag with a fixed length, although its declaration has none.
fn tag_type(data_type: DataType) -> String {
    if data_type == DataType::Json { "JSON(16382)".to_owned() } else { data_type.to_string() }
}

/// A row for each tag of a child.
fn push_tags(rows: &mut SystemTable, database: &Database, table: &TableInfo) {
    let TableKind::Child { stable, tags } = &table.kind else { return };
    let Some(stable) = database.stable_by_uid(*stable) else { return };
    for (tag, value) in stable.schema.tags.iter().zip(tags.iter()) {
        rows.push([
            table.name.as_str().into(),
            database.info.name.as_str().into(),
            stable.name.as_str().into(),
            tag.name.as_str().into(),
            tag_type(tag.data_type).into(),
            if value.is_null() { Cell::Null } else { value.to_string().into() },
        ]);
    }
}
