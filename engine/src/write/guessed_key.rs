//! Keeps devices from overwriting each other in a table that was defined for PostgreSQL, without a primary key.
//!
//! PostgreSQL keeps every row of such a table. Here its key is the time and at most one other column, which may not tell
//! all devices apart. The table's comment records that the key is a guess.
//!
//! No checked write may come between the check of the stored rows and the write that it allows. The sessions of one node
//! hold a lock on the table. In a cluster, a claim at the vgroup's leader also refuses the write if another node has begun
//! a check, and the check is then repeated. Unchecked writes are ignored: they could just as well replace the row a moment
//! later.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use arrow::array::{Array as _, ArrayRef, AsArray as _};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use arrow::util::display::array_value_to_string;
use futures::future::BoxFuture;
use model::{
    Code, ColumnDef, ColumnId, Error, ErrorReason, Result, Retry, TableInfo, TableKind, TableSchema,
    VgroupOutcomes, Zone, quote_name, quote_text,
};
use proto::keys::RowKeys;
use query::insert::{InsertPlan, MergedRows, VgroupWrite};
use query::parser::{GUESSED_KEY_COMMENT, parse_query};
use rand::Rng as _;
use routing::TableLookup;
use routing::layout::divide_block;
use tokio::time::{Instant, sleep};
use vnode::{ClaimMode, Fence, TableDdl};

use super::device_columns::may_name_device;
use super::written::Written;
use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::keyed_lock::Guard;
use crate::session::{Session, StatementContext};

/// The column of pandas' index, over SQLAlchemy and over ADBC.
const INDEX_NAMES: [&str; 2] = ["index", "__index_level_0__"];
/// With more texts in the key column, the stored rows are selected by their time alone.
const LISTED_KEYS_MAX: usize = 100;
/// How often a statement is checked while other nodes check its table.
const ATTEMPTS_MAX: u32 = 40;
const PAUSE_MAX: Duration = Duration::from_secs(2);

type Columns = [(ColumnId, ArrayRef)];

/// Rows that must be compared with the stored ones.
struct Check {
    database: String,
    table: Arc<TableInfo>,
    columns: Vec<(ColumnId, ArrayRef)>,
}

impl Check {
    fn belongs_to(&self, part: &VgroupWrite) -> bool {
        part.database.name == self.database && part.database.vgroup_of(&self.table.name) == Some(part.vgroup)
    }
}

impl Engine {
    /// Writes the plan of an INSERT or COPY. On the PostgreSQL port, it is refused if a row would replace that of another
    /// device, in a table whose key is a guess.
    pub(super) fn write_statement<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        mut plan: InsertPlan,
        is_server_timed: &'a (dyn Fn() -> bool + Sync),
    ) -> BoxFuture<'a, Result<Written>> {
        Box::pin(async move {
            let merged = std::mem::take(&mut plan.merged);
            let (checks, _guards) = match cx.is_postgres {
                true => Box::pin(self.begin_checks(session, &plan.writes, &merged)).await?,
                false => (Vec::new(), Vec::new()),
            };
            drop(merged);
            if !checks.is_empty() {
                if self.needs_claims(session) {
                    return Box::pin(self.write_claimed(session, cx, plan, checks, is_server_timed)).await;
                }
                Box::pin(self.check_all(session, &checks)).await?;
            }
            self.write_plan(session, plan, cx.now_ns, is_server_timed).await
        })
    }

    /// Runs an INSERT with VALUES as the PostgreSQL port of a cluster does.
    #[cfg(test)]
    pub(crate) async fn insert_claimed(
        &self,
        session: &Session,
        cx: &StatementContext,
        sql: &str,
    ) -> Result<Written> {
        let plan = self.bind_insert(session, cx, sql, query::insert::parse_insert).await?;
        let (checks, _guards) = self.begin_checks(session, &plan.writes, &plan.merged).await?;
        self.write_claimed(session, cx, plan, checks, &|| false).await
    }

    /// A session with a fence holds a claim already.
    fn needs_claims(&self, session: &Session) -> bool {
        session.fence.is_none() && self.cache.metadata().dnodes().count() > 1
    }

    /// Writes a plan whose checks need claims. An error says which vgroups were written, in any attempt.
    async fn write_claimed(
        &self,
        session: &Session,
        cx: &StatementContext,
        mut plan: InsertPlan,
        checks: Vec<Check>,
        is_server_timed: &(dyn Fn() -> bool + Sync),
    ) -> Result<Written> {
        let mut outcomes = VgroupOutcomes::default();
        let ended = self.check_and_write(session, cx, &mut plan.writes, checks, &mut outcomes).await;
        if let Err(error) = ended {
            outcomes.fail(plan.writes.iter().map(|part| part.vgroup), error);
        }
        let retry =
            if outcomes.has_failed() && is_server_timed() { Retry::ServerTimedRows } else { Retry::Rows };
        outcomes.finish(retry)?;
        Ok(Written { rows: plan.affected, warnings: plan.warnings })
    }

    /// Checks and writes each part, until no other node has claimed its tables in between. A part that is written or has
    /// failed moves from `parts` to `outcomes`. It must not be sent again, because topics would deliver its rows twice.
    async fn check_and_write(
        &self,
        session: &Session,
        cx: &StatementContext,
        parts: &mut Vec<VgroupWrite>,
        mut checks: Vec<Check>,
        outcomes: &mut VgroupOutcomes,
    ) -> Result<()> {
        for _ in 0..ATTEMPTS_MAX {
            let start = Instant::now();
            let holder = self.claim_written(session, parts).await?;
            self.check_all(session, &checks).await?;
            // A split ends all claims. A part that is divided even later is refused by both children, so none is half written.
            *parts = self.follow_splits(parts)?;
            let mut started = Vec::with_capacity(parts.len());
            for part in std::mem::take(parts) {
                let write = self.begin_parts(&holder, vec![part.clone()], cx.now_ns).await;
                started.push((part, write));
            }
            for (part, write) in started {
                match async { write?.finish().await }.await {
                    Err(error) if error.reason() == Some(ErrorReason::ClaimLost) => parts.push(part),
                    outcome => outcomes.record(part.vgroup, outcome),
                }
            }
            if parts.is_empty() {
                return Ok(());
            }
            if outcomes.has_failed() {
                break;
            }
            checks.retain(|check| parts.iter().any(|part| check.belongs_to(part)));
            // Back off: a new claim would end the other client's claim before its write has finished.
            let factor = rand::rng().random_range(1.0..4.0_f64);
            sleep(start.elapsed().min(PAUSE_MAX).mul_f64(factor)).await;
        }
        let run = parts.iter().flat_map(|part| &part.blocks).find_map(|block| block.runs.first());
        let checked = checks.first().map(|check| check.table.name.as_str());
        let table = checked.or(run.map(|run| run.table.name.as_str())).unwrap_or("");
        let what = format!(
            "other clients keep changing {table}, so the rows cannot be checked against its guessed key"
        );
        Err(Error::text(Code::Conflict, what).hint(format!(
            "try again, or load the table through the PostgreSQL port of one node; if its key tells all devices \
             apart, turn this check off with ALTER TABLE {} COMMENT ''",
            quote_name(table)
        )))
    }

    /// Divides the parts whose vgroup has been split since they were routed.
    fn follow_splits(&self, parts: &[VgroupWrite]) -> Result<Vec<VgroupWrite>> {
        let mut routed = Vec::with_capacity(parts.len());
        for part in parts {
            let layout = self.cache.layout(part.database.id)?;
            if layout.vgroups.contains(&part.vgroup) {
                routed.push(part.clone());
                continue;
            }
            let mut shares = BTreeMap::new();
            for block in &part.blocks {
                divide_block(&layout, block, &mut shares)?;
            }
            for (vgroup, blocks) in shares {
                routed.push(VgroupWrite { database: Arc::clone(&layout), vgroup, blocks });
            }
        }
        Ok(routed)
    }

    /// Returns a session whose writes are refused once another client has claimed their table. It needs a claim on each
    /// table that it writes. These claims block no other writer and end with the next one, so they are not released.
    async fn claim_written(&self, session: &Session, writes: &[VgroupWrite]) -> Result<Session> {
        let mut tables = BTreeMap::new();
        for write in writes {
            for block in &write.blocks {
                for run in &block.runs {
                    let name: &str = &run.table.name;
                    tables.insert((write.database.id, name), &write.database);
                }
            }
        }
        let holder = rand::rng().random::<u64>();
        for ((_, name), database) in tables {
            let claim = TableDdl::Claim { name: name.to_owned(), holder, mode: ClaimMode::Turn };
            self.define_table(session, Arc::clone(database), name, claim).await?;
        }
        let mut session = session.clone();
        session.fence = Some(Fence::of_claim(holder));
        Ok(session)
    }

    /// Compares the rows of the statement with each other. Until the guards are dropped, no other session of this node
    /// checks the same tables.
    async fn begin_checks(
        &self,
        session: &Session,
        writes: &[VgroupWrite],
        merged: &[MergedRows],
    ) -> Result<(Vec<Check>, Vec<Guard<(model::DatabaseId, model::TableUid)>>)> {
        let (mut checks, mut tables) = (Vec::new(), BTreeSet::new());
        for write in writes {
            for block in &write.blocks {
                let (None, Some(run)) = (block.stable, block.runs.first()) else { continue };
                let Some(info) = self.written_table(write, &run.table.name).await? else { continue };
                let Some(table) = Table::of(&info) else { continue };
                for rows in merged {
                    if rows.database == write.database.id && rows.table == info.name {
                        table.check_merged(&rows.batches)?;
                    }
                }
                if !table.device_columns(&block.columns).is_empty() {
                    tables.insert((write.database.id, info.uid));
                    let (database, columns) = (write.database.name.clone(), block.columns.clone());
                    if self.require_read(session, &database).is_ok() {
                        checks.push(Check { database, table: Arc::clone(&info), columns });
                    }
                }
            }
        }
        let mut guards = Vec::with_capacity(tables.len());
        for table in tables {
            guards.push(self.key_checks.lock(table).await);
        }
        Ok((checks, guards))
    }

    async fn check_all(&self, session: &Session, checks: &[Check]) -> Result<()> {
        for check in checks {
            let Some(table) = Table::of(&check.table) else { continue };
            self.check_stored(session, &check.database, &table, &check.columns).await?;
        }
        Ok(())
    }

    /// Planning has just confirmed the table, so a leader's own answer is enough.
    async fn written_table(&self, write: &VgroupWrite, name: &str) -> Result<Option<Arc<TableInfo>>> {
        let lookup =
            self.vnode(write.vgroup).map_or(TableLookup::Unknown, |vnode| vnode.try_lookup_table(name));
        match lookup {
            TableLookup::Known(table) | TableLookup::Unconfirmed(table) => Ok(table),
            TableLookup::Unknown => {
                let names = [(write.database.id, name)];
                Ok(self.lookup_tables(&names).await?.into_iter().next().flatten())
            }
        }
    }

    async fn check_stored(
        &self,
        session: &Session,
        database: &str,
        table: &Table<'_>,
        columns: &Columns,
    ) -> Result<()> {
        let device_columns = table.device_columns(columns);
        if device_columns.iter().all(|(_, values)| values.is_empty()) {
            return Ok(());
        }
        let keys = table.keys(columns)?;
        let cx = self.context(Some(database.to_owned()), Zone::UTC);
        let query = parse_query(&table.stored_rows_sql(&keys, &device_columns))?;
        let Outcome::Rows(mut stored) = self.select(session, &cx, query).await? else {
            return Err(Error::internal("a query has no result"));
        };
        let rows: HashMap<Key<'_>, usize> = keys.iter().zip(0..).collect();
        while let Some(batch) = stored.query.next().await {
            table.check_batch(&rows, &device_columns, batch?.columns())?;
        }
        Ok(())
    }
}

/// A table whose key is a guess.
struct Table<'a> {
    name: &'a str,
    schema: &'a TableSchema,
}

/// A column outside the key that may name a device, and the values that are written to it.
type DeviceColumn<'a> = (&'a ColumnDef, &'a ArrayRef);

impl<'a> Table<'a> {
    fn of(info: &'a TableInfo) -> Option<Self> {
        let TableKind::Normal { schema } = &info.kind else { return None };
        info.comment.as_deref()?.ends_with(GUESSED_KEY_COMMENT).then_some(Self { name: &info.name, schema })
    }

    fn device_columns<'b>(&'b self, columns: &'b Columns) -> Vec<DeviceColumn<'b>> {
        let mut device_columns = Vec::new();
        for (position, definition) in self.schema.columns.iter().enumerate() {
            if !definition.is_key && may_name_device(&self.schema.columns, position) {
                device_columns.extend(column(columns, definition.id).map(|values| (definition, values)));
            }
        }
        device_columns
    }

    fn keys(&self, columns: &Columns) -> Result<Keys> {
        let times =
            column(columns, ColumnId::TIMESTAMP).ok_or_else(|| Error::internal("rows lack their time"))?;
        Keys::new(times, self.schema.key().and_then(|key| column(columns, key.id)))
    }

    /// Compares the rows of one statement with each other.
    fn check_merged(&self, batches: &[Vec<(ColumnId, ArrayRef)>]) -> Result<()> {
        let keys = batches.iter().map(|columns| self.keys(columns)).collect::<Result<Vec<_>>>()?;
        let mut first = HashMap::new();
        for (columns, keys) in batches.iter().zip(&keys) {
            for (device_column, values) in self.device_columns(columns) {
                for (row, key) in keys.iter().enumerate().filter(|(row, _)| values.is_valid(*row)) {
                    if let Some(earlier) = first.insert((device_column.id, key), (values, row)) {
                        self.compare(device_column, earlier, (values, row))?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Selects the key and the device columns of all rows that those with `keys` may replace.
    fn stored_rows_sql(&self, keys: &Keys, device_columns: &[DeviceColumn<'_>]) -> String {
        let key = self.schema.key();
        let names = key.into_iter().chain(device_columns.iter().map(|(device_column, _)| *device_column));
        let names = Vec::from_iter(names.map(|column| quote_name(&column.name))).join(", ");
        let (table, times) = (quote_name(self.name), between(keys.times.iter().copied()));
        let mut sql = format!("SELECT _rowts, {names} FROM {table} WHERE _rowts {times}");
        if let Some((key, condition)) = key.zip(keys.condition()) {
            sql.extend([" AND ", &quote_name(&key.name), " ", &condition]);
        }
        sql
    }

    /// Compares a batch of that query with the written rows, whose positions are in `rows`.
    fn check_batch(
        &self,
        rows: &HashMap<Key<'_>, usize>,
        device_columns: &[DeviceColumn<'_>],
        stored: &[ArrayRef],
    ) -> Result<()> {
        let (keys, stored) = match (self.schema.key(), stored) {
            (Some(_), [times, key, rest @ ..]) => (Keys::new(times, Some(key))?, rest),
            (None, [times, rest @ ..]) => (Keys::new(times, None)?, rest),
            _ => return Err(Error::internal("a query lacks its columns")),
        };
        for (stored_row, key) in keys.iter().enumerate() {
            let Some(&row) = rows.get(&key) else { continue };
            for (&(device_column, new), old) in device_columns.iter().zip(stored) {
                self.compare(device_column, (old, stored_row), (new, row))?;
            }
        }
        Ok(())
    }

    /// Refuses two values of `device_column` for one key. NULL names no device.
    fn compare(
        &self,
        device_column: &ColumnDef,
        old: (&ArrayRef, usize),
        new: (&ArrayRef, usize),
    ) -> Result<()> {
        let text =
            |(values, row): (&ArrayRef, usize)| array_value_to_string(values, row).map_err(Error::internal);
        let (old, new) = (text(old)?, text(new)?);
        if old == new || old.is_empty() || new.is_empty() {
            return Ok(());
        }
        let (table, device_column, key) =
            (self.name, &device_column.name, self.schema.key().map(|key| key.name.as_str()));
        let remedy = if key.is_some_and(|key| INDEX_NAMES.contains(&key)) {
            "pandas numbers each frame from 0: load all as one, with pd.concat(frames, ignore_index=True), or give \
             each frame an index range of its own"
        } else {
            "create the table again with a first column that names the whole device, as after df.insert(0, \
             'device', df.site + '/' + df.sensor), or use a super table"
        };
        let key = key.map(|key| format!(" and {key}")).unwrap_or_default();
        let what = format!(
            "a row of {table} would replace one with the same time{key}, but another {device_column}"
        );
        let quoted = quote_name(table);
        Err(Error::text(Code::RowsCollide, what).hint(format!(
            "{remedy}; if {device_column} does not identify a device, turn this check off with \
             ALTER TABLE {quoted} COMMENT ''"
        )))
    }
}

/// The time, and the composite key as a number or a text.
type Key<'a> = (i64, i64, &'a str);

/// The primary keys of some rows.
struct Keys {
    times: Vec<i64>,
    composite: RowKeys,
}

impl Keys {
    fn new(times: &ArrayRef, composite: Option<&ArrayRef>) -> Result<Self> {
        let times = cast(times, &DataType::Int64).map_err(Error::internal)?;
        let composite = match composite {
            None => RowKeys::None,
            Some(values) => match RowKeys::of(values) {
                Some(keys) => keys,
                // A query may return text in another layout.
                None => {
                    RowKeys::of(&cast(values, &DataType::Utf8).map_err(Error::internal)?).unwrap_or_default()
                }
            },
        };
        Ok(Self { times: times.as_primitive::<Int64Type>().values().to_vec(), composite })
    }

    fn iter(&self) -> impl Iterator<Item = Key<'_>> {
        let rows = self.times.iter().enumerate();
        rows.map(|(row, &time)| (time, self.composite.number(row), self.composite.text(row)))
    }

    /// A condition that all values of the composite key meet.
    fn condition(&self) -> Option<String> {
        match self.composite {
            RowKeys::Int(_) | RowKeys::BigInt(_) | RowKeys::UInt(_) => {
                Some(between(self.iter().map(|key| key.1)))
            }
            RowKeys::Text(_) => {
                let mut texts = BTreeSet::new();
                for (_, _, text) in self.iter() {
                    texts.insert(text);
                    if texts.len() > LISTED_KEYS_MAX || text.contains(['\\', '\0']) {
                        return None;
                    }
                }
                Some(format!("IN ({})", Vec::from_iter(texts.into_iter().map(quote_text)).join(", ")))
            }
            RowKeys::None | RowKeys::UBigInt(_) => None,
        }
    }
}

fn between(values: impl Iterator<Item = i64>) -> String {
    let (min, max) = values.fold((i64::MAX, i64::MIN), |(min, max), value| (min.min(value), max.max(value)));
    format!("BETWEEN {min} AND {max}")
}

fn column(columns: &Columns, id: ColumnId) -> Option<&ArrayRef> {
    columns.iter().find(|(known, _)| *known == id).map(|(_, values)| values)
}
