//! A whole result as CSV.
//!
//! A failure after the first bytes aborts the connection, so that the browser does not save a part as the whole.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::record_batch::RecordBatch;
use axum::Extension;
use axum::body::Body;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse as _, Response};
use client::{Column, value_at};
use engine::{MESSAGE_BYTES, Outcome, ResultSender, ResultStream};
use gateway_http::plain_arrays;
use model::{Code, Error, Result, Zone};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use text::csv;

use super::results::{Kept, Results, Source, column};
use crate::pages::labels::Labels;
use crate::web::{Operator, Reply};

pub(super) const PATH: &str = "/console/query/csv";
const SLICE_ROWS: usize = 4_096;

/// A HEAD request only checks that the result is still kept.
pub(super) async fn csv(
    operator: Operator,
    Extension(results): Extension<Arc<Results>>,
    method: Method,
) -> Reply {
    let kept = results.find(&operator)?;
    if method == Method::HEAD {
        return Ok(StatusCode::OK.into_response());
    }
    let rows = match (kept.spool.cut(), &kept.source) {
        (None, _) => Rows::Kept { kept: Arc::clone(&kept), next: 0 },
        (Some(_), Some(source)) => Rows::Running(Box::new(repeat(&operator, source).await?), VecDeque::new()),
        (Some(_), None) => {
            let error = Error::text(
                Code::InvalidOperation,
                "the result is incomplete, and the statement cannot be run again because it changes data",
            );
            return Err(error.hint("query the data with SELECT or SHOW, and download that result").into());
        }
    };
    let zone = operator.zone;
    Ok(respond(operator, rows, Labels::default(), "attachment; filename=\"result.csv\"", zone, ()))
}

/// Sends the rows of a running query as the file `name`.csv, with `labels` for the names of tables and times in `zone`.
/// `guard` is dropped when that ends.
pub(in crate::pages) fn csv_file(
    operator: Operator,
    rows: ResultStream,
    labels: Labels,
    name: &str,
    zone: Zone,
    guard: impl Send + 'static,
) -> Response {
    let file = format!("attachment; filename*=UTF-8''{}.csv", utf8_percent_encode(name, NON_ALPHANUMERIC));
    respond(operator, Rows::Running(Box::new(rows), VecDeque::new()), labels, &file, zone, guard)
}

fn respond(
    operator: Operator,
    rows: Rows,
    labels: Labels,
    disposition: &str,
    zone: Zone,
    guard: impl Send + 'static,
) -> Response {
    let (sender, receiver) = operator.engine.result_queue();
    tokio::spawn(async move {
        let _guard = guard;
        let sent = tokio::select! {
            sent = rows.send(&labels, zone, &sender) => sent,
            () = sender.closed() => Ok(()),
            error = operator.session.terminated() => Err(error),
            () = operator.engine.shutting_down() => Err(Error::of(Code::ShuttingDown)),
        };
        if let Err(error) = sent {
            tracing::warn!(user = &*operator.session.user, %error, "aborted a CSV download");
            sender.fail(&error);
        }
    });
    let headers = [(CONTENT_TYPE, "text/csv; charset=utf-8"), (CONTENT_DISPOSITION, disposition)];
    (headers, Body::from_stream(receiver)).into_response()
}

/// Runs a query again, with the same value of NOW.
async fn repeat(operator: &Operator, source: &Source) -> Result<ResultStream> {
    match operator.engine.execute(&operator.session, &source.context, &source.sql).await? {
        Outcome::Rows(rows) => Ok(rows),
        _ => Err(Error::internal("a query returned no result")),
    }
}

enum Rows {
    Kept {
        kept: Arc<Kept>,
        next: usize,
    },
    /// With the slices of the last batch that are not sent yet.
    Running(Box<ResultStream>, VecDeque<RecordBatch>),
}

impl Rows {
    async fn send(mut self, labels: &Labels, zone: Zone, sender: &ResultSender<Vec<u8>>) -> Result<()> {
        let columns: Arc<[Column]> = match &self {
            Self::Kept { kept, .. } => kept.spool.columns().into(),
            Self::Running(rows, _) => {
                sender.hold(&rows.memory);
                rows.query.columns.iter().map(column).collect()
            }
        };
        let mut header = Vec::new();
        let names = columns.iter().map(|column| csv::text_field(&column.name, false));
        csv::write_line(&mut header, names).map_err(Error::internal)?;
        sender.send(header).await?;
        while let Some(mut arrays) = self.next().await? {
            labels.apply(&mut arrays);
            let columns = Arc::clone(&columns);
            let lines = tokio::task::spawn_blocking(move || encode(&columns, &arrays, zone));
            sender.send(lines.await.map_err(Error::internal)??).await?;
        }
        sender.finish(Vec::new()).await
    }

    async fn next(&mut self) -> Result<Option<Vec<ArrayRef>>> {
        match self {
            Self::Kept { kept, next } => {
                let (kept, first) = (Arc::clone(kept), *next);
                let batch = tokio::task::spawn_blocking(move || kept.spool.read(first..usize::MAX).next());
                let batch = batch.await.map_err(Error::internal)?.transpose()?;
                *next += batch.as_ref().map_or(0, RecordBatch::num_rows);
                Ok(batch.map(|batch| batch.columns().to_vec()))
            }
            Self::Running(rows, slices) => loop {
                if let Some(slice) = slices.pop_front() {
                    return plain_arrays(&rows.query.columns, &slice).map(Some);
                }
                let Some(batch) = rows.query.next().await.transpose()? else {
                    return rows.memory.end().map(|()| None);
                };
                let parts =
                    proto::size::parts(batch.columns(), batch.num_rows(), SLICE_ROWS, MESSAGE_BYTES / 2);
                slices.extend(parts.into_iter().map(|part| batch.slice(part.start, part.len())));
            },
        }
    }
}

fn encode(columns: &[Column], arrays: &[ArrayRef], zone: Zone) -> Result<Vec<u8>> {
    let mut lines = Vec::new();
    for row in 0..arrays.first().map_or(0, |array| array.len()) {
        let cells = arrays.iter().zip(columns);
        let fields = cells.map(|(array, column)| {
            csv::field(&value_at(array, row), column.data_type, column.precision, zone, false)
        });
        csv::write_line(&mut lines, fields).map_err(Error::internal)?;
    }
    Ok(lines)
}
