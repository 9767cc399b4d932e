//! The `Sql` service: runs statements and streams their rows as columnar frames.

use std::sync::Arc;
use std::time::Instant;

use arrow::compute::cast;
use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use engine::{Engine, MESSAGE_BYTES, Outcome, ResultSender, ResultStream, Session, StatementContext};
use futures::TryStreamExt as _;
use futures::stream::BoxStream;
use model::{Clock as _, Code, Error, Result, SqlDialect, Zone};
use proto::convert::{precision_to_wire, value_to_wire};
use proto::size::parts;
use proto::status::to_status;
use proto::v1::execute_response::Part;
use proto::{frame, v1};
use query::insert::{Parameter, PreparedInsert};
use query::plan::OutputColumn;
use tonic::{Request, Response, Status};

use crate::call::{Reply, session, with_statuses};
use crate::failover::refuse_if_stopping;

/// How long a statement may run after shutdown begins. Shorter than the server's drain timeout, so that the error
/// reaches the client.
const GRACE_NS: i64 = 1_500_000_000;
/// In a cluster, a statement may have to wait for an election. Shorter than the drain timeout of a cluster.
const CLUSTER_GRACE_NS: i64 = 6_000_000_000;
/// The most rows in one message.
const ROWS_PER_BATCH: usize = 65_536;

#[derive(Debug)]
pub(super) struct SqlService(pub Arc<Engine>);

#[tonic::async_trait]
impl v1::sql_server::Sql for SqlService {
    type ExecuteStream = BoxStream<'static, Result<v1::ExecuteResponse, Status>>;

    async fn execute(&self, request: Request<v1::ExecuteRequest>) -> Reply<Self::ExecuteStream> {
        let session = session(&self.0, &request)?;
        refuse_if_stopping(&self.0)?;
        let request = request.into_inner();
        let cx = context(&self.0, &request.database, &request.zone).map_err(|e| to_status(&e))?;
        let cx = cx.with_dialect(dialect(&request.dialect).map_err(|e| to_status(&e))?);
        let (answers, stream) = self.0.result_queue();
        let engine = Arc::clone(&self.0);
        tokio::spawn(async move {
            // A client that leaves cancels its statement, even before the first row.
            tokio::select! {
                outcome = run(&engine, &session, &cx, &request, &answers) => {
                    if let Err(error) = outcome {
                        answers.fail(&error);
                    }
                }
                () = answers.closed() => {}
                () = grace_period(&engine) => answers.fail(&stopping()),
            }
        });
        Ok(Response::new(with_statuses(stream.map_ok(|part| v1::ExecuteResponse { part: Some(part) }))))
    }

    async fn prepare(&self, request: Request<v1::PrepareRequest>) -> Reply<v1::PrepareResponse> {
        let session = session(&self.0, &request)?;
        let v1::PrepareRequest { sql, database, zone } = request.into_inner();
        let cx = context(&self.0, &database, &zone).map_err(|e| to_status(&e))?;
        let prepared = self.0.prepare(&session, &cx, &sql).await;
        let PreparedInsert { target, table, tags, parameters } = prepared.map_err(|e| to_status(&e))?;
        Ok(Response::new(v1::PrepareResponse {
            database: target.database.unwrap_or_default(),
            target: target.name,
            table: table.unwrap_or_default(),
            create_tags: tags.iter().flatten().map(value_to_wire).collect(),
            parameters: parameters.into_iter().map(parameter_to_wire).collect(),
        }))
    }

    async fn complete(&self, request: Request<v1::CompleteRequest>) -> Reply<v1::CompleteResponse> {
        let session = session(&self.0, &request)?;
        let names = self.0.completions(&session, &request.into_inner().database).await;
        Ok(Response::new(v1::CompleteResponse { names }))
    }

    async fn describe_layout(
        &self,
        request: Request<v1::DescribeLayoutRequest>,
    ) -> Reply<v1::DescribeLayoutResponse> {
        let session = session(&self.0, &request)?;
        let metadata = self.0.metadata();
        let database = metadata.privileges(&session.user).database(&request.get_ref().database);
        let info = &database.map_err(|e| to_status(&e))?.info;
        let retired = info.splits.retired.iter().map(|retired| v1::RetiredVgroup {
            vgroup: retired.vgroup.0,
            children: retired.children.iter().map(|child| child.0).collect(),
        });
        Ok(Response::new(v1::DescribeLayoutResponse {
            cluster: metadata.cluster_id().unwrap_or(0),
            slots: info.slots().iter().map(|vgroup| vgroup.0).collect(),
            was_split: !info.splits.slots.is_empty(),
            retired: retired.collect(),
        }))
    }
}

/// Returns when shutdown has begun and the grace period has passed.
async fn grace_period(engine: &Engine) {
    engine.shutting_down().await;
    let clock = engine.clock();
    let grace_ns = if crate::failover::is_cluster(engine) { CLUSTER_GRACE_NS } else { GRACE_NS };
    clock.sleep_until(clock.now_ns().saturating_add(grace_ns)).await;
}

fn stopping() -> Error {
    Error::text(Code::ShuttingDown, "the server is stopping: the statement may or may not have been executed")
        .hint("reconnect when it is back, and check the data before repeating a write")
}

fn parameter_to_wire(parameter: Parameter) -> v1::Parameter {
    use v1::parameter::Meaning;
    let meaning = match parameter {
        Parameter::TableName => Meaning::TableName(true),
        Parameter::Tag(at) => Meaning::Tag(u32::try_from(at).unwrap_or(u32::MAX)),
        Parameter::Column(id) => Meaning::ColumnId(id.0.into()),
    };
    v1::Parameter { meaning: Some(meaning) }
}

fn context(engine: &Engine, database: &str, zone: &str) -> Result<StatementContext> {
    let zone = match zone {
        "" => engine.time_zone(),
        name => Zone::parse(name).ok_or_else(|| {
            Error::with(Code::InvalidParameters, format!("zone={name}"))
                .hint("write UTC, an offset such as +08:00, or a name such as Asia/Shanghai")
        })?,
    };
    let database = (!database.is_empty()).then(|| database.to_owned());
    Ok(engine.context(database, zone))
}

fn dialect(name: &str) -> Result<SqlDialect> {
    if name.is_empty() { Ok(SqlDialect::Tdengine) } else { SqlDialect::parse(name) }
}

/// The client holds the SQL mode. One that sends none would ignore the change, and go on in the dialect.
fn changed_dialect(request: &v1::ExecuteRequest, dialect: SqlDialect) -> Result<String> {
    if request.dialect.is_empty() && dialect != SqlDialect::Tdengine {
        return Err(Error::with(Code::InvalidOperation, "this client cannot keep the setting sql_dialect")
            .hint("upgrade the SDK or the tidemark command, or send the field `dialect` with each request"));
    }
    Ok(dialect.to_string())
}

/// The client holds the time zone too.
fn changed_zone(request: &v1::ExecuteRequest, zone: Zone) -> Result<String> {
    if !request.keeps_zone {
        return Err(Error::with(
            Code::InvalidOperation,
            "this client cannot keep the result of SET TIMEZONE",
        )
        .hint("upgrade the SDK or the tidemark command, or name the zone when you connect"));
    }
    Ok(query::zone_text(zone))
}

#[expect(clippy::disallowed_methods, reason = "measures how long a statement took, decides nothing")]
async fn run(
    engine: &Engine,
    session: &Session,
    cx: &StatementContext,
    request: &v1::ExecuteRequest,
    answers: &ResultSender<Part>,
) -> Result<()> {
    let started = Instant::now();
    let mut database = cx.database.clone().unwrap_or_default();
    let mut rows = 0;
    let mut affected_rows = None;
    let mut note = String::new();
    let mut dialect = String::new();
    let mut zone = String::new();
    match engine.execute(session, cx, &request.sql).await? {
        Outcome::Rows(mut result) => {
            let finished_note = result.take_note();
            rows = tokio::select! {
                sent = send_rows(result, answers) => sent?,
                error = session.terminated() => return Err(error),
            };
            note = finished_note();
        }
        other => {
            match other {
                Outcome::Affected(count) => affected_rows = Some(count),
                Outcome::Warned { affected, note: text } => (note, affected_rows) = (text, Some(affected)),
                Outcome::Use(name) => (database, affected_rows) = (name, Some(0)),
                Outcome::Noted(text) => (note, affected_rows) = (text, Some(0)),
                Outcome::Dialect(new) => (dialect, affected_rows) = (changed_dialect(request, new)?, Some(0)),
                Outcome::Zone { zone: new, note: text } => {
                    (zone, note, affected_rows) = (changed_zone(request, new)?, text, Some(0));
                }
                _ => affected_rows = Some(0),
            }
            answers.send(Part::Header(v1::ResultHeader::default())).await?;
        }
    }
    let elapsed_us = u64::try_from(started.elapsed().as_micros()).unwrap_or(u64::MAX);
    answers
        .finish(Part::End(v1::ResultEnd { rows, affected_rows, elapsed_us, database, note, dialect, zone }))
        .await
}

/// Sends the header and the batches, and returns the number of rows.
async fn send_rows(result: ResultStream, answers: &ResultSender<Part>) -> Result<u64> {
    let ResultStream { mut query, memory, .. } = result;
    answers.hold(&memory);
    let columns = query.columns.iter().map(column_to_wire).collect();
    answers.send(Part::Header(v1::ResultHeader { columns })).await?;
    let mut rows = 0;
    while let Some(batch) = query.next().await {
        let batch = batch?;
        for part in parts(batch.columns(), batch.num_rows(), ROWS_PER_BATCH, MESSAGE_BYTES) {
            let part = batch.slice(part.start, part.len());
            rows += part.num_rows() as u64;
            let frame = to_frame(&query.columns, &part)?;
            answers.send(Part::Batch(v1::ResultBatch { frame })).await?;
        }
    }
    memory.end()?;
    Ok(rows)
}

fn column_to_wire(column: &OutputColumn) -> v1::ResultColumn {
    v1::ResultColumn {
        name: column.name.clone(),
        r#type: u32::from(column.data_type.wire_id()),
        length: column.data_type.wire_length(),
        precision: precision_to_wire(column.precision),
    }
}

/// Encodes a batch, casting dictionaries and views to the plain Arrow type of each column.
fn to_frame(columns: &[OutputColumn], batch: &RecordBatch) -> Result<Bytes> {
    let arrays = batch.columns().iter().zip(columns).map(|(array, column)| {
        let wanted = column.data_type.arrow(column.precision);
        if *array.data_type() == wanted { Ok(Arc::clone(array)) } else { cast(array, &wanted) }
    });
    let arrays = arrays.collect::<Result<Vec<_>, _>>().map_err(Error::internal)?;
    let mut bytes = Vec::new();
    frame::encode(&arrays, &mut bytes).map_err(Error::internal)?;
    Ok(Bytes::from(bytes))
}
