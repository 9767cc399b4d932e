//! The `Writer` service: columnar writes and line protocol.

use std::sync::Arc;
use std::time::Duration;

use engine::{Engine, Session, StartedWrite};
use futures::StreamExt as _;
use model::{Clock as _, Code, Error, Result, TimeUnit, VgroupId};
use proto::convert::{column_to_wire, precision_to_wire};
use proto::names::NumberedTables;
use proto::status::{to_detail, to_status};
use proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use crate::call::{Reply, session};
use crate::failover::{is_cluster, leader, refuse_if_stopping, remote_leader};
use crate::in_flight::InFlight;
use crate::pause::process_paused;

/// Concurrent writes on one stream. Further ones wait in the HTTP/2 window.
const WRITES_IN_FLIGHT: usize = 256;
/// A write that waits less to be queued is stored even if its client has left.
const WATCH_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct WriterService(pub Arc<Engine>);

#[tonic::async_trait]
impl v1::writer_server::Writer for WriterService {
    async fn describe_target(
        &self,
        request: Request<v1::DescribeTargetRequest>,
    ) -> Reply<v1::DescribeTargetResponse> {
        let session = session(&self.0, &request)?;
        let request = request.into_inner();
        let target = self
            .0
            .write_target(&session, &request.database, &request.table)
            .await
            .map_err(|e| to_status(&e))?;
        let times = target.times(self.0.clock().now_ns());
        Ok(Response::new(v1::DescribeTargetResponse {
            first_time: *times.of_any().start(),
            last_time: *times.common.end(),
            common_first_time: (!times.first_ticks.is_empty()).then_some(*times.common.start()),
            child_times: times
                .first_ticks
                .into_iter()
                .map(|(table, first_time)| v1::ChildTime { table, first_time })
                .collect(),
            precision: precision_to_wire(target.database.options.precision),
            vgroups: target.database.slots().iter().map(|vgroup| vgroup.0).collect(),
            leaders: target.database.vgroups.iter().filter_map(|&vgroup| leader(&self.0, vgroup)).collect(),
            stable: target.stable.map_or(0, |uid| uid.0),
            schema_version: target.schema.version.0,
            columns: target.schema.columns.iter().map(column_to_wire).collect(),
            tags: target.schema.tags.iter().map(column_to_wire).collect(),
        }))
    }

    async fn write_lines(&self, request: Request<v1::WriteLinesRequest>) -> Reply<v1::WriteLinesResponse> {
        let session = session(&self.0, &request)?;
        refuse_if_stopping(&self.0)?;
        let v1::WriteLinesRequest { database, lines, unit } = request.into_inner();
        let unit = unit_from_wire(&unit).map_err(|e| to_status(&e))?;
        let written = self.0.write_lines(&session, database, lines, unit).await;
        let affected_rows = written.map_err(|e| to_status(&e))?;
        Ok(Response::new(v1::WriteLinesResponse { affected_rows }))
    }

    async fn log_replaced(&self, request: Request<v1::LogReplacedRequest>) -> Reply<v1::LogReplacedResponse> {
        let session = session(&self.0, &request)?;
        refuse_if_stopping(&self.0)?;
        let v1::LogReplacedRequest { database, file, values } = request.into_inner();
        self.0.log_replaced(&session, &database, &file, &values).await.map_err(|e| to_status(&e))?;
        Ok(Response::new(v1::LogReplacedResponse {}))
    }

    type WriteStream = ReceiverStream<Result<v1::WriteResponse, Status>>;

    async fn write(&self, request: Request<Streaming<v1::WriteRequest>>) -> Reply<Self::WriteStream> {
        let session = session(&self.0, &request)?;
        let (answers, receiver) = mpsc::channel(WRITES_IN_FLIGHT);
        refuse_if_stopping(&self.0)?;
        let (engine, requests) = (Arc::clone(&self.0), request.into_inner());
        let (paused, is_cluster) = (process_paused(), is_cluster(&engine));
        tokio::spawn(async move {
            tokio::select! {
                biased;
                // The client may have sent these writes to another node by now, and newer ones after them.
                error = paused, if is_cluster => drop(answers.send(Err(to_status(&error))).await),
                () = serve_writes(&engine, session, requests, &answers, is_cluster) => {}
            }
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }
}

fn unit_from_wire(unit: &str) -> Result<TimeUnit> {
    let mut letters = unit.chars();
    let letter = letters.next().filter(|_| letters.next().is_none());
    letter.and_then(TimeUnit::from_letter).ok_or_else(|| Error::with(Code::LinePrecision, unit))
}

/// Queues writes in arrival order and replies in completion order. A rejected write does not end the stream.
///
/// When the session ends or a cluster node stops, every write that has started is answered first. The client then resends
/// only the others.
async fn serve_writes(
    engine: &Engine,
    session: Session,
    mut requests: Streaming<v1::WriteRequest>,
    answers: &mpsc::Sender<Result<v1::WriteResponse, Status>>,
    is_cluster: bool,
) {
    let mut in_flight = InFlight::new();
    let mut tables = NumberedTables::default();
    let mut ended = false;
    let mut terminated = std::pin::pin!(session.terminated());
    let mut stopping = std::pin::pin!(engine.shutting_down());
    let mut last_error = None;
    while !ended || !in_flight.is_empty() {
        tokio::select! {
            error = &mut terminated, if !ended => (ended, last_error) = (true, Some(error)),
            () = &mut stopping, if is_cluster && !ended => {
                (ended, last_error) = (true, Some(Error::of(Code::ShuttingDown)));
            }
            // Taking a write and queueing it is one step: a later write cannot overtake it.
            request = requests.next(), if !ended && in_flight.len() < WRITES_IN_FLIGHT => match request {
                Some(Ok(_)) if session.check_open().is_err() => {
                    (ended, last_error) = (true, Some(terminated.as_mut().await));
                }
                Some(Ok(request)) => {
                    let (id, vgroup) = (request.id, request.blocks.first().map(|block| VgroupId(block.vgroup)));
                    let starting = start(engine, &session, &mut tables, request);
                    let Some(started) = unless_abandoned(starting, answers).await else { return };
                    in_flight.push(async move {
                        match started {
                            Ok(write) => (id, vgroup, write.finish().await),
                            Err(error) => (id, vgroup, Err(error)),
                        }
                    });
                }
                Some(Err(status)) => {
                    let _ = answers.send(Err(status)).await;
                    return;
                }
                None => ended = true,
            },
            Some((id, vgroup, outcome)) = in_flight.next() => {
                let (affected_rows, error) = match outcome {
                    Ok(affected_rows) => (affected_rows, None),
                    Err(error) => (0, Some(to_detail(&error))),
                };
                let leader = vgroup.filter(|_| is_cluster).and_then(|vgroup| remote_leader(engine, vgroup));
                if answers.send(Ok(v1::WriteResponse { id, affected_rows, error, leader })).await.is_err() {
                    return;
                }
            }
        }
    }
    if let Some(error) = last_error {
        let _ = answers.send(Err(to_status(&error))).await;
    }
}

/// `None` if the client has left while `starting` was waiting. It resends the write, and may send newer rows after it.
async fn unless_abandoned<T, A>(starting: impl Future<Output = T>, answers: &mpsc::Sender<A>) -> Option<T> {
    let left = async {
        tokio::time::sleep(WATCH_AFTER).await;
        answers.closed().await;
    };
    tokio::select! {
        biased;
        started = starting => Some(started),
        () = left => None,
    }
}

async fn start(
    engine: &Engine,
    session: &Session,
    tables: &mut NumberedTables,
    mut request: v1::WriteRequest,
) -> Result<StartedWrite> {
    let database = std::mem::take(&mut request.database);
    let blocks = tables.blocks(request)?;
    engine.start_write(session, &database, blocks).await
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_stalled_write_whose_client_has_left_is_dropped() {
        let (answers, client) = mpsc::channel::<()>(1);
        assert!(unless_abandoned(sleep(9 * WATCH_AFTER), &answers).await.is_some());
        drop(client);
        assert!(unless_abandoned(sleep(WATCH_AFTER / 2), &answers).await.is_some());
        assert!(unless_abandoned(sleep(9 * WATCH_AFTER), &answers).await.is_none());
    }
}
