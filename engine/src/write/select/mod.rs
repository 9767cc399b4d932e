//! `INSERT .. SELECT`: runs the query, converts its result, and binds it to an INSERT template chunk by chunk.
//!
//! Each scan takes its snapshot when it starts, which can be after the query's first rows. A query that reads the target
//! therefore runs to its end, into a temporary file, before anything is written.

mod key_set;
mod repeats;
mod spool;
mod syntax;

use arrow::array::ArrayRef;
use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use futures::future::BoxFuture;
use model::{Code, ColumnId, DataType, Error, Result, TableKind, VARCHAR_BYTES_MAX};
use proto::size::batch_bytes;
use query::ast::{ObjectName, Query, Statement};
use query::binding::{Binding, ParameterInfo, ResultTarget, Role, UnfitResult};
use query::function::ColumnCast;
use query::insert::{InsertCatalog, InsertContext, InsertTemplate, TargetKind};
use query::literal::{Leniency, Warnings};
use query::parser;
use query::plan::{OutputColumn, relations_named};
use repeats::WrittenKeys;
use spool::Spool;

use super::insert::mentions_clock;
use super::template::{chunks, run_planning};
use super::written::Written;
use crate::engine::Engine;
use crate::execution::outcome::{Outcome, ResultStream};
use crate::load::Load;
use crate::resolve::Found;
use crate::session::{Session, StatementContext};
pub(crate) use syntax::InsertSelect;

/// Batches are joined until they reach one of these sizes. A smaller result is validated whole before it is written.
const CHUNK_ROWS: usize = 32_768;
const CHUNK_BYTES: usize = 2 << 20;

/// A statement whose names, types and privileges have been checked.
pub(super) struct BoundSelect {
    query: Query,
    columns: Vec<OutputColumn>,
    target: Target,
}

struct Target {
    template: InsertTemplate,
    /// One for each column of the query.
    columns: Vec<TargetColumn>,
    composite_key: Option<ColumnId>,
    /// The warnings that follow from the column types alone.
    warnings: Warnings,
}

/// Where the values of one column of the query go.
struct TargetColumn {
    cast: ColumnCast,
    info: ParameterInfo,
    data_type: DataType,
}

impl Engine {
    /// The query of a statement without parameters.
    pub(super) fn source_query(&self, cx: &StatementContext, statement: &InsertSelect<'_>) -> Result<Query> {
        match parser::parse_with(&statement.query_text(), &self.parse_options(cx))? {
            Statement::Query(query) => Ok(*query),
            _ => Err(Error::internal("the source of an INSERT is not a query")),
        }
    }

    pub(super) fn bind_insert_select<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        statement: &'a InsertSelect<'_>,
        query: Query,
    ) -> BoxFuture<'a, Result<BoundSelect>> {
        Box::pin(async move {
            let columns = self.query_columns(session, cx, query.clone()).await?;
            let sql = statement.template_text(columns.len());
            let table =
                ObjectName::new(Some(cx.database_of(&statement.table)?), statement.table.name.clone());
            let bind = |context: &InsertContext<'_>, catalog: &mut dyn InsertCatalog| {
                let template = InsertTemplate::parse(&sql, context)?.with_current_columns(catalog)?;
                let composite_key = match catalog.target(&table, None)?.kind {
                    TargetKind::Normal(schema) => schema.key().map(|key| key.id),
                    TargetKind::Child(stable) | TargetKind::Stable(stable) => {
                        stable.schema.key().map(|key| key.id)
                    }
                };
                Ok((template.describe(None, catalog)?, template, composite_key))
            };
            let (parameters, template, composite_key) =
                self.with_insert_catalog(session, cx, bind, |_| Vec::new()).await?;
            let targets = columns.iter().zip(&parameters).map(|(from, to)| TargetColumn::new(from, to, cx));
            let targets = targets.collect::<Result<_>>()?;
            let mut warnings = Warnings::default();
            if cx.is_standard()
                && columns.iter().zip(&parameters).any(|(from, to)| reads_text_column(from, to))
            {
                warnings.insert(Leniency::TextColumn);
            }
            if cx.is_standard() && columns.iter().zip(&parameters).any(|(from, to)| reads_ticks(from, to)) {
                warnings.insert(Leniency::TimeAsNumber);
            }
            let target = Target { template, columns: targets, composite_key, warnings };
            Ok(BoundSelect { query, columns, target })
        })
    }

    /// Chunks that were written before an error stay.
    pub(crate) fn insert_select<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        sql: &'a str,
        statement: &'a InsertSelect<'_>,
        query: Query,
    ) -> BoxFuture<'a, Result<Written>> {
        Box::pin(async move {
            let BoundSelect { query, columns, target } =
                self.bind_insert_select(session, cx, statement, query).await?;
            let reads_target = self.reads_table(cx, &query, &statement.table).await?;
            // Listed by SHOW QUERIES like any query. It bypasses the dispatcher, which is a higher layer.
            let run = self.running_queries.register(session, cx, sql).run(self.select(session, cx, query));
            let Outcome::Rows(result) = run.await? else {
                return Err(Error::internal("the query of an INSERT has no result"));
            };
            if result.query.columns != columns {
                return Err(Error::with(
                    Code::InvalidOperation,
                    "a source table was altered during the statement",
                )
                .hint("run the statement again"));
            }
            let keys = WrittenKeys::new(target.composite_key, &result.query.memory);
            let written = Written { rows: 0, warnings: target.warnings };
            let load = cx.load.clone().unwrap_or_default();
            let mut writer =
                ChunkWriter { engine: self, session, cx, target, keys, load, rows_read: 0, written };
            let loaded = writer.write_all(Chunks { result, has_ended: false }, reads_target).await;
            let written = writer.written;
            loaded.map(|()| written).map_err(|error| after_rows(error, written.rows, reads_target))
        })
    }

    /// Whether rows that are written to `table` can be among those that `query` reads.
    async fn reads_table(&self, cx: &StatementContext, query: &Query, table: &ObjectName) -> Result<bool> {
        let database = cx.database_of(table)?;
        let Some(target) = self.find(database, &table.name).await? else { return Ok(true) };
        for name in relations_named(query) {
            // A view may read any table.
            if self.is_view(cx.database_of(&name)?, &name.name) {
                return Ok(true);
            }
            if cx.database_of(&name)? == database
                && self
                    .find_to_read(database, &name.name)
                    .await?
                    .is_some_and(|source| share_rows(&source, &target))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Both are in the same database.
fn share_rows(left: &Found, right: &Found) -> bool {
    match (left, right) {
        (Found::Stable { stable: left, .. }, Found::Stable { stable: right, .. }) => left.uid == right.uid,
        (Found::Table(left), Found::Table(right)) => left.table.name == right.table.name,
        (Found::Stable { stable: parent, .. }, Found::Table(found))
        | (Found::Table(found), Found::Stable { stable: parent, .. }) => {
            matches!(&found.table.kind, TableKind::Child { stable, .. } if *stable == parent.uid)
        }
    }
}

impl TargetColumn {
    fn new(from: &OutputColumn, to: &ParameterInfo, cx: &StatementContext) -> Result<Self> {
        let data_type = match to.role {
            // Longer than any valid name, so that INSERT says what is wrong with a name.
            Role::TableName => DataType::Varchar(u16::MAX),
            _ => to.data_type.ok_or_else(|| Error::internal("a column of an INSERT has no type"))?,
        };
        let (source, target) = ((from.data_type, from.precision), (data_type, to.precision));
        let cast = if cx.is_standard() && to.role != Role::TableName && !reads_ticks(from, to) {
            ColumnCast::standard(source, from.sql_type(), target, cx.zone)
        } else {
            ColumnCast::new(source, target, cx.zone)
        };
        let cast = cast.map_err(|error| {
            error.about(format_args!(
                "cannot write {} {} to {} {data_type}",
                from.name, from.data_type, to.name
            ))
        })?;
        Ok(Self { cast, info: to.clone(), data_type })
    }

    /// The values to bind. `rows_before` have been read before them.
    fn convert(&self, values: &ArrayRef, cx: &StatementContext, rows_before: usize) -> Result<ArrayRef> {
        let (values, ParameterInfo { role, name, precision, .. }) = (self.cast.apply(values)?, &self.info);
        // Standard mode has the same rules for parameters as for literals. The dialect's parameters are stricter.
        if cx.is_standard() && *role != Role::TableName {
            return Ok(values);
        }
        ResultTarget { name, data_type: self.data_type, precision: *precision, zone: cx.zone }
            .convert(&values)
            .map_err(|UnfitResult { row, error }| error.about(format_args!("row={}", rows_before + row + 1)))
    }
}

/// Whether a timestamp is stored in a number. A parameter cannot be, because its unit is the client's choice.
fn reads_ticks(from: &OutputColumn, to: &ParameterInfo) -> bool {
    from.data_type == DataType::Timestamp && to.data_type.is_some_and(|to| to.is_numeric())
}

/// Whether a table's text column is read as another type. Computed text, as of a literal, has the longest VARCHAR type.
fn reads_text_column(from: &OutputColumn, to: &ParameterInfo) -> bool {
    // VARCHAR(1) is also the type of NULL.
    from.data_type.is_string()
        && !matches!(from.data_type, DataType::Varchar(1 | VARCHAR_BYTES_MAX))
        && to.data_type.is_some_and(|to| {
            to.is_numeric()
                || matches!(
                    to,
                    DataType::Bool | DataType::Timestamp | DataType::Varbinary(_) | DataType::Blob
                )
        })
}

/// Adds to `error` that rows were written before it.
fn after_rows(error: Error, written: u64, reads_target: bool) -> Error {
    if written == 0 {
        return error;
    }
    // A client must not repeat the statement by itself: the query would read the new rows.
    let error = if reads_target && error.may_retry() {
        Error::text(Code::OutcomeUnknown, error.message())
            .hint("check the table before you repeat the statement")
    } else {
        error.after_partial_write()
    };
    error.about(format_args!("({written} rows were written before the error)"))
}

/// A query's result in chunks of bounded size.
struct Chunks {
    result: ResultStream,
    has_ended: bool,
}

impl Chunks {
    async fn read(&mut self) -> Result<Option<RecordBatch>> {
        let (mut batches, mut rows, mut bytes) = (Vec::new(), 0, 0);
        while !self.has_ended && rows < CHUNK_ROWS && bytes < CHUNK_BYTES {
            match self.result.query.next().await.transpose()? {
                None => self.has_ended = true,
                Some(batch) if batch.num_rows() == 0 => {}
                Some(batch) => {
                    rows += batch.num_rows();
                    bytes += batch_bytes(&batch);
                    batches.push(batch);
                }
            }
        }
        let Some(first) = batches.first() else { return Ok(None) };
        concat_batches(&first.schema(), &batches).map(Some).map_err(Error::internal)
    }
}

/// Writes chunks to the target.
struct ChunkWriter<'a> {
    engine: &'a Engine,
    session: &'a Session,
    cx: &'a StatementContext,
    target: Target,
    keys: WrittenKeys,
    load: Load,
    rows_read: usize,
    written: Written,
}

impl ChunkWriter<'_> {
    async fn write_all(&mut self, mut chunks: Chunks, reads_target: bool) -> Result<()> {
        let Some(first) = chunks.read().await? else { return Ok(()) };
        if chunks.has_ended || !reads_target {
            self.write(first).await?;
            while let Some(chunk) = chunks.read().await? {
                self.write(chunk).await?;
            }
            return Ok(());
        }
        let mut spool = Spool::create(self.engine.queries.memory()).await?.append(first).await?;
        while let Some(chunk) = chunks.read().await? {
            spool = spool.append(chunk).await?;
        }
        drop(chunks);
        while let Some((chunk, rest)) = spool.read().await? {
            self.write(chunk).await?;
            spool = rest;
        }
        Ok(())
    }

    async fn write(&mut self, chunk: RecordBatch) -> Result<()> {
        self.session.check_open()?;
        let Target { template, columns, .. } = &self.target;
        let Self { engine, session, cx, rows_read, .. } = *self;
        let arrays = run_planning(batch_bytes(&chunk), || {
            let pairs = columns.iter().zip(chunk.columns());
            pairs.map(|(column, values)| column.convert(values, cx, rows_read)).collect::<Result<Vec<_>>>()
        });
        let binding = Binding::new(arrays?)?;
        for part in chunks(template, &binding) {
            let (rows, bytes) = (part.rows(), template.planning_bytes(&part));
            let _memory = engine.reserve_request(bytes).await?;
            let mut plan = engine.plan_bound(session, cx, template, &[part], self.rows_read, bytes).await?;
            let keyless = engine.keyless_tables(cx, &mut plan).await?;
            if keyless.is_empty() {
                run_planning(bytes, || self.keys.merge(&mut plan))?;
            }
            let is_server_timed = || mentions_clock(template.sql());
            self.written +=
                engine.write_in_load(session, cx, plan, keyless, &self.load, &is_server_timed).await?;
            self.rows_read += rows;
        }
        Ok(())
    }
}
