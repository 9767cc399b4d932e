//! System tables: `information_schema.ins_*` and `performance_schema.perf_*`, made from what the server knows at the
//! moment of the query.

use std::sync::Arc;

use arrow::array::{
    Array as _, ArrayRef, BooleanBuilder, Int8Builder, Int16Builder, Int32Builder, Int64Builder,
    StringBuilder, TimestampMillisecondBuilder,
};
use arrow::datatypes::{Field, Schema};
use arrow::record_batch::RecordBatch;
use mnode::{Access, Database};
use model::{Code, DatabaseInfo, Error, Result, TableInfo, TableKind, TableUid, VgroupId, minutes_text};
use query::ast::ObjectName;
use query::plan::no_table;
use query::source::{Relation, RelationKind};

use crate::engine::Engine;
use crate::local::vnodes::Slot;
use crate::session::Session;
use crate::statement::show;

/// Tables that are taken from a shard in one go: there may be millions.
const TABLES_AT_ONCE: usize = 4_096;

/// Whether `database` is one of the two that hold system tables.
pub(crate) fn is_system(database: &str) -> bool {
    database.eq_ignore_ascii_case("information_schema") || database.eq_ignore_ascii_case("performance_schema")
}

/// A cell of a system table.
pub(crate) enum Cell {
    Null,
    Bool(bool),
    Int(i64),
    Text(String),
    /// Nanoseconds since the epoch.
    Time(i64),
}

impl<T: Into<Cell>> From<Option<T>> for Cell {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

impl From<&str> for Cell {
    fn from(value: &str) -> Self {
        Self::Text(value.to_owned())
    }
}

impl From<String> for Cell {
    fn from(value: String) -> Self {
        Self::Text(value)
    }
}

macro_rules! int_cells {
    ($($int:ty),+) => {
        $(impl From<$int> for Cell {
            fn from(value: $int) -> Self {
                Self::Int(i64::try_from(value).unwrap_or(i64::MAX))
            }
        })+
    };
}
int_cells!(u8, i16, u16, i32, u32, i64, u64, usize);

/// Type of a system table's column.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Bool,
    Tiny,
    Small,
    Int,
    Big,
    Text,
    Time,
}

/// Columns and rows of a system table.
pub(crate) struct SystemTable {
    columns: &'static [(&'static str, Kind)],
    builders: Vec<Builder>,
}

/// The values of one column so far: there may be a row for each of a million tables.
enum Builder {
    Bool(BooleanBuilder),
    Tiny(Int8Builder),
    Small(Int16Builder),
    Int(Int32Builder),
    Big(Int64Builder),
    Text(StringBuilder),
    Time(TimestampMillisecondBuilder),
}

fn int<T: TryFrom<i64>>(cell: &Cell) -> Option<T> {
    match cell {
        Cell::Int(v) => T::try_from(*v).ok(),
        _ => None,
    }
}

impl Builder {
    fn new(kind: Kind) -> Self {
        match kind {
            Kind::Bool => Self::Bool(BooleanBuilder::new()),
            Kind::Tiny => Self::Tiny(Int8Builder::new()),
            Kind::Small => Self::Small(Int16Builder::new()),
            Kind::Int => Self::Int(Int32Builder::new()),
            Kind::Big => Self::Big(Int64Builder::new()),
            Kind::Text => Self::Text(StringBuilder::new()),
            Kind::Time => Self::Time(TimestampMillisecondBuilder::new()),
        }
    }

    /// A cell of another kind is NULL.
    fn push(&mut self, cell: &Cell) {
        match self {
            Self::Bool(values) => {
                values.append_option(if let Cell::Bool(v) = cell { Some(*v) } else { None })
            }
            Self::Tiny(values) => values.append_option(int(cell)),
            Self::Small(values) => values.append_option(int(cell)),
            Self::Int(values) => values.append_option(int(cell)),
            Self::Big(values) => values.append_option(int(cell)),
            Self::Text(values) => values.append_option(if let Cell::Text(v) = cell { Some(v) } else { None }),
            Self::Time(values) => values.append_option(match cell {
                Cell::Time(ns) => Some(ns.div_euclid(1_000_000)),
                _ => None,
            }),
        }
    }

    fn finish(self) -> ArrayRef {
        match self {
            Self::Bool(mut values) => Arc::new(values.finish()),
            Self::Tiny(mut values) => Arc::new(values.finish()),
            Self::Small(mut values) => Arc::new(values.finish()),
            Self::Int(mut values) => Arc::new(values.finish()),
            Self::Big(mut values) => Arc::new(values.finish()),
            Self::Text(mut values) => Arc::new(values.finish()),
            Self::Time(mut values) => Arc::new(values.finish()),
        }
    }
}

impl SystemTable {
    pub(crate) fn new(columns: &'static [(&'static str, Kind)]) -> Self {
        Self { columns, builders: columns.iter().map(|(_, kind)| Builder::new(*kind)).collect() }
    }

    /// Adds a row; columns that it does not reach to are NULL.
    pub(crate) fn push<const N: usize>(&mut self, row: [Cell; N]) {
        let cells = row.iter().chain(std::iter::repeat(&Cell::Null));
        self.builders.iter_mut().zip(cells).for_each(|(builder, cell)| builder.push(cell));
    }

    pub(crate) fn batch(self) -> Result<RecordBatch> {
        let arrays: Vec<ArrayRef> = self.builders.into_iter().map(Builder::finish).collect();
        let fields = self.columns.iter().zip(&arrays);
        let fields: Vec<_> =
            fields.map(|((name, _), array)| Field::new(*name, array.data_type().clone(), true)).collect();
        RecordBatch::try_new(Arc::new(Schema::new(fields)), arrays).map_err(Error::internal)
    }

    /// As what a query reads.
    fn relation(self, database: &str, name: String) -> Result<Relation> {
        let system = Arc::new(DatabaseInfo {
            id: model::DatabaseId(0),
            name: database.to_owned(),
            options: model::DatabaseOptions::default(),
            vgroups: Vec::new(),
            create_time_ns: 0,
        });
        let kind = RelationKind::System { name, batch: self.batch()? };
        Ok(Relation { database: system, kind, vnodes: Vec::new() })
    }
}

impl Engine {
    /// A system table as a relation.
    pub(crate) fn system_relation(&self, session: &Session, database: &str, table: &str) -> Result<Relation> {
        let name = format!("{}.{}", database.to_ascii_lowercase(), table.to_ascii_lowercase());
        let rows = match name.as_str() {
            "information_schema.ins_databases" => self.ins_databases(session),
            "information_schema.ins_stables" => self.ins_stables(session),
            "information_schema.ins_tables" => self.ins_tables(session)?,
            "information_schema.ins_tags" => self.ins_tags(session)?,
            "information_schema.ins_vgroups" => self.ins_vgroups(session),
            "information_schema.ins_topics" => self.ins_topics(session),
            "information_schema.ins_subscriptions" => self.ins_subscriptions(session),
            "information_schema.ins_users" => self.ins_users(session),
            "information_schema.ins_user_privileges" => self.ins_user_privileges(session),
            "information_schema.ins_variables" => self.ins_variables(),
            "information_schema.ins_compacts" => self.ins_compacts(session),
            "information_schema.ins_compact_details" => self.ins_compact_details(session),
            "performance_schema.perf_consumers" => self.perf_consumers(session),
            _ => {
                let named = ObjectName::new(Some(database), table);
                return Err(no_table(Code::TableNotExist, &named));
            }
        };
        rows.relation(database, name)
    }

    /// `ins_tags` of one table alone.
    pub(crate) fn tags_relation(&self, database: &str, table: &TableInfo) -> Result<Relation> {
        let mut rows = SystemTable::new(TAG_COLUMNS);
        let catalog = self.mnode.catalog();
        push_tags(&mut rows, catalog.database(database)?, table);
        rows.relation("information_schema", "information_schema.ins_tags".to_owned())
    }

    /// Databases that the session may know of.
    fn ins_databases(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("name", Kind::Text),
            ("create_time", Kind::Time),
            ("vgroups", Kind::Int),
            ("ntables", Kind::Big),
            ("replica", Kind::Tiny),
            ("strict", Kind::Text),
            ("duration", Kind::Text),
            ("keep", Kind::Text),
            ("buffer", Kind::Int),
            ("pagesize", Kind::Int),
            ("pages", Kind::Int),
            ("minrows", Kind::Int),
            ("maxrows", Kind::Int),
            ("comp", Kind::Tiny),
            ("precision", Kind::Text),
            ("status", Kind::Text),
            ("single_stable", Kind::Bool),
            ("cachemodel", Kind::Text),
            ("cachesize", Kind::Int),
            ("wal_level", Kind::Tiny),
            ("wal_fsync_period", Kind::Int),
            ("wal_retention_period", Kind::Int),
            ("wal_retention_size", Kind::Big),
            ("stt_trigger", Kind::Small),
            ("table_prefix", Kind::Small),
            ("table_suffix", Kind::Small),
            ("tsdb_pagesize", Kind::Int),
            ("keep_time_offset", Kind::Int),
        ]);
        for name in ["information_schema", "performance_schema"] {
            table.push([name.into()]);
        }
        for (database, _) in self.mnode.databases(&session.user) {
            let (info, o) = (&database.info, &database.info.options);
            let tables: usize = self.online(&info.vgroups).map(|vnode| vnode.counts().tables).sum();
            table.push([
                info.name.as_str().into(),
                Cell::Time(info.create_time_ns),
                o.vgroups.into(),
                tables.into(),
                o.replica.into(),
                "on".into(),
                minutes_text(o.duration_minutes).into(),
                show::keep(o.keep_minutes).into(),
                o.buffer_mib.into(),
                o.pagesize_kib.into(),
                o.pages.into(),
                o.minrows.into(),
                o.maxrows.into(),
                o.comp.into(),
                o.precision.as_str().into(),
                self.database_status(&info.vgroups).into(),
                Cell::Bool(o.single_stable),
                o.cache_model.as_str().into(),
                o.cachesize_mib.into(),
                o.wal.level.into(),
                o.wal.fsync_period_ms.into(),
                o.wal.retention_period_s.into(),
                o.wal.retention_size_kib.into(),
                o.stt_trigger.into(),
                o.table_prefix.into(),
                o.table_suffix.into(),
                o.tsdb_pagesize_kib.into(),
                o.keep_time_offset_hours.into(),
            ]);
        }
        table
    }

    /// `unsynced`, as TDengine calls a database of which not every vgroup has somebody who serves it.
    fn database_status(&self, vgroups: &[VgroupId]) -> &'static str {
        if self.online(vgroups).count() == vgroups.len() { "ready" } else { "unsynced" }
    }

    fn ins_stables(&self, session: &Session) -> SystemTable {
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
        ]);
        for database in self.databases_where(session, Access::any) {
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
                ]);
            }
        }
        table
    }

    /// Databases to which the session has such access.
    fn databases_where(&self, session: &Session, wanted: fn(Access) -> bool) -> Vec<Arc<Database>> {
        let seen = self.mnode.databases(&session.user).into_iter();
        seen.filter(|(_, access)| wanted(*access)).map(|(database, _)| database).collect()
    }

    /// Calls `row` for every table of these databases.
    fn each_table(
        &self,
        databases: &[Arc<Database>],
        mut row: impl FnMut(&Database, VgroupId, &TableInfo) -> Result<()>,
    ) -> Result<()> {
        for database in databases {
            for &vgroup in &database.info.vgroups {
                // Tables of a damaged vgroup are not known; the others are.
                let Ok(vnode) = self.shard(vgroup) else { continue };
                let mut first = TableUid::default();
                loop {
                    let tables = vnode.tables_from(first, TABLES_AT_ONCE);
                    let Some(last) = tables.last() else { break };
                    first = TableUid(last.uid.0.saturating_add(1));
                    for table in &tables {
                        row(database, vgroup, table)?;
                    }
                }
            }
        }
        Ok(())
    }

    fn ins_tables(&self, session: &Session) -> Result<SystemTable> {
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
        ]);
        self.each_table(&self.databases_where(session, Access::any), |database, vgroup, table| {
            let (columns, stable, kind) = match &table.kind {
                TableKind::Normal { schema } => (schema.columns.len(), None, "NORMAL_TABLE"),
                TableKind::Child { stable, .. } => {
                    let stable = database.stable_by_uid(*stable);
                    let columns = stable.map_or(0, |stable| stable.schema.columns.len());
                    (columns, stable.map(|stable| stable.name.clone()), "CHILD_TABLE")
                }
            };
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
            ]);
            Ok(())
        })?;
        Ok(rows)
    }

    fn ins_tags(&self, session: &Session) -> Result<SystemTable> {
        let mut rows = SystemTable::new(TAG_COLUMNS);
        // Tags are data.
        self.each_table(&self.databases_where(session, |access| access.read), |database, _, table| {
            push_tags(&mut rows, database, table);
            Ok(())
        })?;
        Ok(rows)
    }

    fn ins_vgroups(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("vgroup_id", Kind::Int),
            ("db_name", Kind::Text),
            ("tables", Kind::Int),
            ("v1_dnode", Kind::Small),
            ("v1_status", Kind::Text),
            ("v1_applied/committed", Kind::Text),
            ("cacheload", Kind::Int),
            ("cacheelements", Kind::Int),
            ("keep_version", Kind::Big),
            ("keep_version_time", Kind::Time),
            ("wal_first", Kind::Big),
            ("wal_end", Kind::Big),
            ("note", Kind::Text),
        ]);
        for database in self.databases_where(session, Access::any) {
            for &vgroup in &database.info.vgroups {
                let name: Cell = database.info.name.as_str().into();
                match self.vnodes.slot(vgroup) {
                    Some(Slot::Online(vnode)) => {
                        let at = vnode.positions();
                        let damage = vnode.log_damage();
                        let keep = vnode.keep_version();
                        let counts = vnode.counts();
                        table.push([
                            vgroup.0.into(),
                            name,
                            counts.tables.into(),
                            1_u8.into(),
                            if damage.is_some() { "damaged" } else { "leader" }.into(),
                            format!("{}/{}", at.applied, at.committed).into(),
                            // In KiB: an INT holds no more than 2 GiB in bytes.
                            counts.cache_bytes.div_ceil(1_024).into(),
                            counts.cached_tables.into(),
                            keep.map(|keep| keep.from.0).into(),
                            keep.map(|keep| Cell::Time(keep.set_ns)).into(),
                            at.retained.0.into(),
                            at.end().0.into(),
                            damage.map(|error| error.message().to_owned()).into(),
                        ]);
                    }
                    other => {
                        let (status, note) = match other {
                            Some(Slot::Damaged(error)) if error.may_retry() => {
                                ("offline", error.message().to_owned())
                            }
                            Some(Slot::Damaged(error)) => ("damaged", error.message().to_owned()),
                            _ => ("offline", "not open".to_owned()),
                        };
                        table.push([
                            vgroup.0.into(),
                            name,
                            Cell::Null,
                            1_u8.into(),
                            status.into(),
                            Cell::Null,
                            Cell::Null,
                            Cell::Null,
                            Cell::Null,
                            Cell::Null,
                            Cell::Null,
                            Cell::Null,
                            note.into(),
                        ]);
                    }
                }
            }
        }
        table
    }

    fn ins_topics(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("topic_name", Kind::Text),
            ("db_name", Kind::Text),
            ("create_time", Kind::Time),
            ("sql", Kind::Text),
            ("schema", Kind::Text),
            ("meta", Kind::Text),
            ("type", Kind::Text),
            ("note", Kind::Text),
        ]);
        let catalog = self.mnode.catalog();
        for topic in self.mnode.show_topics(&session.user) {
            let note = catalog.topic(&topic.name).ok().and_then(|topic| self.note_of(topic));
            table.push([
                topic.name.into(),
                topic.database.into(),
                Cell::Time(topic.create_time_ns),
                topic.sql.into(),
                topic.schema.into(),
                topic.meta.into(),
                topic.kind.into(),
                note.into(),
            ]);
        }
        table
    }

    /// What an operator should know of a topic whose table has changed.
    fn note_of(&self, topic: &mnode::TopicInfo) -> Option<String> {
        if !self.has_table_of(topic.id) {
            return Some("the table that it reads was dropped, nothing comes of it".to_owned());
        }
        let columns = Vec::from_iter(self.dropped_columns(topic.id));
        let text = || {
            format!(
                "dropped since and NULL to it: {}; {}",
                columns.join(", "),
                crate::statement::impact::remedy(topic)
            )
        };
        (!columns.is_empty()).then(text)
    }

    fn ins_subscriptions(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("topic_name", Kind::Text),
            ("consumer_group", Kind::Text),
            ("vgroup_id", Kind::Int),
            ("consumer_id", Kind::Text),
            ("user", Kind::Text),
            ("fqdn", Kind::Text),
            ("offset", Kind::Text),
            ("rows", Kind::Big),
            ("committed", Kind::Text),
            ("lag", Kind::Big),
            ("skipped", Kind::Big),
        ]);
        for row in self.mnode.show_subscriptions(&session.user) {
            let here = self.shard(row.vgroup).ok().map(|vnode| {
                let offsets = vnode.offsets(row.topic_id, &row.group);
                let position = row.position().or(offsets.committed).or(offsets.start);
                (offsets.committed, vnode.behind(row.topic_id, &row.group, position))
            });
            let committed = here.and_then(|(committed, _)| committed);
            let behind = here.map(|(_, behind)| behind);
            let offset = row.offset();
            table.push([
                row.topic.into(),
                row.group.into(),
                row.vgroup.0.into(),
                row.consumer.map(|id| format!("{:#x}", id.0)).into(),
                row.user.into(),
                row.host.into(),
                offset.into(),
                row.rows.into(),
                committed.map(|version| format!("wal:{version}")).into(),
                behind.and_then(|behind| behind.lag).into(),
                behind.map(|behind| behind.skipped).into(),
            ]);
        }
        table
    }

    fn perf_consumers(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("consumer_id", Kind::Text),
            ("consumer_group", Kind::Text),
            ("client_id", Kind::Text),
            ("user", Kind::Text),
            ("fqdn", Kind::Text),
            ("status", Kind::Text),
            ("topics", Kind::Text),
            ("end_point", Kind::Text),
            ("up_time", Kind::Time),
            ("subscribe_time", Kind::Time),
            ("rebalance_time", Kind::Time),
            ("parameters", Kind::Text),
            ("poll_time", Kind::Time),
        ]);
        for row in self.mnode.show_consumers(&session.user) {
            table.push([
                format!("{:#x}", row.id.0).into(),
                row.group.into(),
                row.client_id.into(),
                row.user.into(),
                row.host.into(),
                row.state.as_str().into(),
                row.topic.into(),
                row.end_point.into(),
                Cell::Time(row.up_time_ns),
                Cell::Time(row.subscribe_time_ns),
                row.rebalance_time_ns.map_or(Cell::Null, Cell::Time),
                row.parameters.into(),
                row.poll_time_ns.map_or(Cell::Null, Cell::Time),
            ]);
        }
        table
    }

    /// Only root sees others.
    fn ins_users(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("name", Kind::Text),
            ("super", Kind::Tiny),
            ("enable", Kind::Tiny),
            ("sysinfo", Kind::Tiny),
            ("createdb", Kind::Tiny),
            ("create_time", Kind::Time),
            ("allowed_host", Kind::Text),
        ]);
        for user in self.users_seen(session) {
            table.push([
                user.name.into(),
                u8::from(user.super_user).into(),
                u8::from(user.enable).into(),
                u8::from(user.sysinfo).into(),
                u8::from(user.createdb).into(),
                Cell::Time(user.create_time_ns),
                Cell::Null,
            ]);
        }
        table
    }

    fn ins_variables(&self) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("name", Kind::Text),
            ("value", Kind::Text),
            ("scope", Kind::Text),
            ("category", Kind::Text),
            ("info", Kind::Text),
        ]);
        for row in self.mnode.show_settings() {
            let value = row.value.to_string();
            table.push([
                row.def.name.into(),
                value.into(),
                "server".into(),
                "local".into(),
                row.def.info.into(),
            ]);
        }
        for (name, bytes, info) in self.memory() {
            table.push([
                name.into(),
                bytes.to_string().into(),
                "server".into(),
                "memory".into(),
                info.into(),
            ]);
        }
        table
    }

    /// The server's memory: what may be held, and what is.
    fn memory(&self) -> [(&'static str, usize, &'static str); 6] {
        let shards = self.vnodes.memory();
        [
            (
                "memory_bytes",
                self.limits.memory_bytes,
                "for rows not yet in files, caches and queries together",
            ),
            ("memory_used_last_caches", shards.last_cache_bytes(), "what last caches hold now"),
            (
                "memory_used_memtables",
                shards.memtable_bytes(),
                "what rows hold now that are not yet in files",
            ),
            (
                "memory_used_page_cache",
                shards.page_cache_bytes(),
                "what pages of data files hold now that are kept decoded",
            ),
            ("memory_used_queries", self.queries.memory_used_bytes(), "what queries hold now"),
            ("query_memory_bytes", self.limits.queries.memory_bytes, "of memory_bytes, for queries"),
        ]
    }

    /// Shards of these vgroups that serve.
    pub(crate) fn online<'a>(
        &'a self,
        vgroups: &'a [VgroupId],
    ) -> impl Iterator<Item = Arc<vnode::Vnode>> + 'a {
        vgroups.iter().filter_map(|&vgroup| self.shard(vgroup).ok())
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
            tag.data_type.to_string().into(),
            if value.is_null() { Cell::Null } else { value.to_string().into() },
        ]);
    }
}
