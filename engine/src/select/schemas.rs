//! The databases as SQL schemas with tables and columns, for `information_schema` and PostgreSQL's catalog.
//!
//! Child tables are not listed, because there may be millions. A caller can ask for some by name.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use mnode::Access;
use model::limits::NAME_TYPE;
use model::{ColumnDef, DataType, DatabaseInfo, Result, TableInfo, TableKind, TableSchema, TableUid, Zone};
use query::ast::ObjectName;
use query::memory::Reservation;
use query::plan::OutputColumn;
use routing::layout::vgroup_for;

use super::{Expansion, Listing, Purpose};
use crate::engine::Engine;
use crate::read_scope::ReadScope;
use crate::scoped_tables::PAGE_TABLES;
use crate::session::Session;
use crate::system::TableType;

/// The parts of a [`SchemaDescription`] that take work to collect.
#[derive(Clone, Copy, Debug, Default)]
pub struct SchemaRequest<'a> {
    /// The super tables, normal tables and views.
    pub tables: bool,
    /// The columns of views, each of which has to be planned.
    pub view_columns: bool,
    /// The sizes of data files, if the user has SYSINFO and is not restricted.
    pub sizes: bool,
    /// The names of child tables to add to the tables.
    pub children: &'a [String],
}

/// A database in which the user may read or write something.
#[derive(Clone, Debug)]
pub struct SchemaDescription {
    /// Its name and options.
    pub database: Arc<DatabaseInfo>,
    /// The user who created it, and who owns its tables.
    pub owner: String,
    /// What the user may do with its `relations`.
    pub access: Access,
    /// The size of its data files.
    pub bytes: Option<u64>,
    /// Its tables and views, in name order. Those of offline vgroups are left out.
    pub relations: Vec<RelationDescription>,
}

/// A table or view.
#[derive(Clone, Debug)]
pub struct RelationDescription {
    /// Its name.
    pub name: String,
    /// Its kind.
    pub table_type: TableType,
    /// The COMMENT of a table.
    pub comment: Option<String>,
    /// The query of a view, if the user may see it.
    pub definition: Option<String>,
    /// The size of the data files of a super or normal table.
    pub bytes: Option<u64>,
    /// The columns of `*`, and then `tbname` for a super table. Empty for a view that the user cannot read.
    pub columns: Vec<ColumnDescription>,
}

/// A column or tag.
#[derive(Clone, Debug)]
pub struct ColumnDescription {
    /// Its name.
    pub name: String,
    /// Its type.
    pub data_type: DataType,
    /// Whether it is part of the unique key: the primary timestamp, a composite key, and a super table's `tbname`.
    pub is_key: bool,
    /// Whether it can hold NULL.
    pub is_nullable: bool,
}

impl RelationDescription {
    fn of_table(name: &str, table_type: TableType, comment: Option<&String>, schema: &TableSchema) -> Self {
        let column = |column: &ColumnDef, is_key: bool| ColumnDescription {
            name: column.name.clone(),
            data_type: column.data_type,
            is_key,
            is_nullable: !is_key,
        };
        let data = schema.visible_columns();
        let mut columns = Vec::from_iter(data.map(|(index, data)| column(data, index == 0 || data.is_key)));
        if let (Some(time), Some(_)) = (columns.first_mut(), schema.hidden_key()) {
            // No visible columns identify a row.
            time.is_key = false;
        }
        if table_type == TableType::Stable {
            columns.extend(schema.tags.iter().map(|tag| column(tag, false)));
            let name = "tbname".to_owned();
            columns.push(ColumnDescription { name, data_type: NAME_TYPE, is_key: true, is_nullable: false });
        }
        let (name, comment) = (name.to_owned(), comment.cloned());
        Self { name, table_type, comment, definition: None, bytes: None, columns }
    }
}

impl Engine {
    /// The databases in which the user may read or write something, in name order. The cost does not depend on the number
    /// of child tables.
    ///
    /// # Errors
    /// If a vgroup fails that is not known to be offline.
    #[inline(never)]
    pub fn describe_schemas<'a>(
        &'a self,
        session: &'a Session,
        request: SchemaRequest<'a>,
    ) -> BoxFuture<'a, Result<Vec<SchemaDescription>>> {
        Box::pin(async move {
            let metadata = self.cache.metadata();
            let mut schemas = Vec::new();
            for scope in self.listed_scopes(session, Access::any) {
                let (database, privileges) = (scope.database(), metadata.privileges(&session.user));
                let has_sizes = request.sizes && privileges.sees_system() && !scope.is_restricted();
                let access = match scope.is_restricted() {
                    true => Access { read: true, write: false },
                    false => privileges.access(database),
                };
                let mut schema = SchemaDescription {
                    database: Arc::clone(&database.info),
                    owner: database.creator.clone(),
                    access,
                    bytes: None,
                    relations: Vec::new(),
                };
                let sizes = if has_sizes { self.file_sizes(&database.info).await? } else { None };
                schema.bytes = sizes.as_ref().map(|sizes| sizes.values().sum());
                if request.tables {
                    let mut relations = self.stored_tables(&scope, request.children, sizes.as_ref()).await?;
                    self.add_views(session, &scope, request.view_columns, &mut relations).await;
                    schema.relations = relations.into_values().collect();
                }
                schemas.push(schema);
            }
            Ok(schemas)
        })
    }

    /// A share of `query_memory_bytes`, for an adapter that computes rows from [`Self::describe_schemas`].
    pub fn catalog_memory(&self) -> Reservation {
        self.queries.memory().reservation("catalog query")
    }

    /// The bytes of the data files of each super and normal table. `None` if a vgroup is offline.
    async fn file_sizes(&self, database: &DatabaseInfo) -> Result<Option<BTreeMap<TableUid, u64>>> {
        let mut sizes = BTreeMap::<TableUid, u64>::new();
        for &vgroup in &database.vgroups {
            let Ok(vnode) = self.vnode(vgroup) else { return Ok(None) };
            for file in vnode.data_files().await? {
                *sizes.entry(file.owner).or_default() += file.bytes;
            }
        }
        Ok(Some(sizes))
    }

    async fn stored_tables(
        &self,
        scope: &ReadScope,
        children: &[String],
        sizes: Option<&BTreeMap<TableUid, u64>>,
    ) -> Result<BTreeMap<String, RelationDescription>> {
        let bytes = |uid: TableUid| sizes.map(|sizes| sizes.get(&uid).copied().unwrap_or_default());
        let (database, mut relations) = (scope.database(), BTreeMap::new());
        for stable in database.stables.values() {
            let comment = stable.comment.as_ref();
            let relation =
                RelationDescription::of_table(&stable.name, TableType::Stable, comment, &stable.schema);
            relations
                .insert(stable.name.clone(), RelationDescription { bytes: bytes(stable.uid), ..relation });
        }
        for table in self.normal_and_named_tables(scope, children).await? {
            let (table_type, schema, bytes) = match &table.kind {
                TableKind::Normal { schema } => (TableType::Normal, schema, bytes(table.uid)),
                TableKind::Child { stable, .. } => match database.stable_by_uid(*stable) {
                    Some(stable) => (TableType::Child, &stable.schema, None),
                    None => continue,
                },
            };
            let relation =
                RelationDescription::of_table(&table.name, table_type, table.comment.as_ref(), schema);
            relations.insert(table.name.clone(), RelationDescription { bytes, ..relation });
        }
        Ok(relations)
    }

    async fn normal_and_named_tables(
        &self,
        scope: &ReadScope,
        names: &[String],
    ) -> Result<Vec<Arc<TableInfo>>> {
        let (database, mut tables) = (scope.info(), Vec::new());
        for vnode in self.online(&database.vgroups) {
            let mut first = TableUid::default();
            loop {
                let page = vnode.list_normal_tables(first, PAGE_TABLES).await?;
                let next = page.get(PAGE_TABLES - 1).map(|last| TableUid(last.uid.0.saturating_add(1)));
                tables.extend(page.into_iter().filter(|table| scope.has_without_condition(table)));
                let Some(next) = next else { break };
                first = next;
            }
        }
        let is_online =
            |name: &str| vgroup_for(database, name).is_ok_and(|vgroup| self.vnode(vgroup).is_ok());
        let named = Vec::from_iter(names.iter().map(String::as_str).filter(|name| is_online(name)));
        if !named.is_empty() {
            tables.extend(self.tables_in_scope(scope, &named).await?.into_iter().flatten());
        }
        Ok(tables)
    }

    /// A table hides a view of the same name.
    async fn add_views(
        &self,
        session: &Session,
        scope: &ReadScope,
        with_columns: bool,
        relations: &mut BTreeMap<String, RelationDescription>,
    ) {
        let (database, metadata) = (scope.database(), self.cache.metadata());
        for (name, view) in &database.views {
            if relations.contains_key(name) {
                continue;
            }
            let privileges = metadata.privileges(&session.user);
            let is_readable = scope.is_restricted() || privileges.access(database).read;
            let mut columns = Vec::new();
            if with_columns && is_readable {
                // One view whose table was dropped must not fail the whole listing.
                columns = self.planned_view(session, &database.info.name, name).await.unwrap_or_default();
            }
            let column = |OutputColumn { name, data_type, .. }| ColumnDescription {
                name,
                data_type,
                is_key: false,
                is_nullable: true,
            };
            let relation = RelationDescription {
                name: name.clone(),
                table_type: TableType::View,
                comment: None,
                definition: (is_readable && self.sees_sources(session, view))
                    .then(|| view.definition.sql.clone()),
                bytes: None,
                columns: columns.into_iter().map(column).collect(),
            };
            relations.insert(name.clone(), relation);
        }
    }

    async fn planned_view(&self, session: &Session, database: &str, name: &str) -> Result<Vec<OutputColumn>> {
        let cx = self.context(Some(database.to_owned()), Zone::UTC);
        let query = Listing::new(ObjectName::new(Some(database), name)).into_query();
        let mut expansion = Expansion::without_rows();
        let relations = self.expand_relations(session, &cx, &query, Purpose::Read, &mut expansion).await?;
        self.planned_columns(session, &cx, query, relations).await
    }
}
