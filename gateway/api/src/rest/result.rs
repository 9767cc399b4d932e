//! Sends a statement's result: short ones whole, long ones as a stream.

use std::collections::VecDeque;
use std::io::Write as _;
use std::sync::Arc;

use arrow::array::Int32Array;
use arrow::record_batch::RecordBatch;
use axum::body::Body;
use axum::http::header::CONTENT_ENCODING;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::Response;
use engine::{MESSAGE_BYTES, Outcome, ResultSender, ResultStream, Session};
use flate2::Compression;
use flate2::write::GzEncoder;
use gateway_http::{GZIP_BYTES_MIN, Gateway, accepts_gzip, plain_arrays};
use model::{Code, DataType, Error, Precision, Result};
use query::plan::OutputColumn;

use super::json::{Encoder, Format};

/// Rows are encoded in slices of at most this size, with a yield between chunks, because this runs on an I/O thread.
const SLICE_ROWS: usize = 1_024;
const SLICE_BYTES: usize = 32 << 10;
const CHUNK_BYTES: usize = MESSAGE_BYTES / 2;

pub(super) async fn respond(
    gateway: &Gateway,
    session: Session,
    outcome: Outcome,
    format: Format,
    request: &HeaderMap,
) -> Result<Response> {
    let (response, note) = match outcome {
        Outcome::Rows(mut result) => {
            let note = result.take_note();
            (rows(gateway, session, Chunks::new(result, format), accepts_gzip(request)).await?, note())
        }
        Outcome::Affected(count) => (affected(count, format)?, String::new()),
        Outcome::Warned { affected: count, note } => (affected(count, format)?, note),
        Outcome::Noted(note) => (affected(0, format)?, note),
        Outcome::Done | Outcome::Use(_) => (affected(0, format)?, String::new()),
        Outcome::Dialect(dialect) => {
            return Err(Error::with(Code::InvalidOperation, "REST requests share no settings")
                .hint(format!("add the parameter dialect={dialect} to the URL of each request")));
        }
        Outcome::Zone { .. } => {
            return Err(Error::with(Code::InvalidOperation, "REST requests share no settings")
                .hint("add the parameter conn_tz=ZONE to the URL of each request"));
        }
    };
    Ok(gateway_http::with_note(response, &note))
}

fn affected(count: u64, format: Format) -> Result<Response> {
    let column = OutputColumn {
        name: "affected_rows".to_owned(),
        data_type: DataType::Int,
        precision: Precision::Ms,
        logical_type: None,
    };
    let mut encoder = Encoder::new(vec![column], format);
    encoder.append(&[Arc::new(Int32Array::from_value(count.try_into().unwrap_or(i32::MAX), 1))])?;
    encoder.finish();
    Ok(gateway_http::json(StatusCode::OK, encoder.text))
}

/// The first chunk is computed before the status is sent, so that most failures get an error response. A later failure
/// aborts the connection and leaves the JSON incomplete: no client can mistake part of a result for all of it.
async fn rows(
    gateway: &Gateway,
    session: Session,
    mut chunks: Chunks,
    accepts_gzip: bool,
) -> Result<Response> {
    chunks.fill().await?;
    let is_gzip = accepts_gzip && chunks.encoder.text.len() >= GZIP_BYTES_MIN;
    chunks.gzip = is_gzip.then(|| GzEncoder::new(Vec::new(), Compression::fast()));
    let body = if chunks.is_finished {
        Body::from(chunks.take()?)
    } else {
        let (sender, receiver) = gateway.engine.result_queue();
        tokio::spawn(async move {
            tokio::select! {
                sent = chunks.send_all(&session, &sender) => if let Err(error) = sent {
                    tracing::warn!(user = &*session.user, %error, "aborted a REST result after its first rows");
                    sender.fail(&error);
                },
                () = sender.closed() => {}
            }
        });
        Body::from_stream(receiver)
    };
    let mut response = gateway_http::json(StatusCode::OK, body);
    if is_gzip {
        response.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    Ok(response)
}

/// The response body of a query, a chunk at a time.
struct Chunks {
    result: ResultStream,
    slices: VecDeque<RecordBatch>,
    encoder: Encoder,
    gzip: Option<GzEncoder<Vec<u8>>>,
    is_finished: bool,
}

impl Chunks {
    fn new(result: ResultStream, format: Format) -> Self {
        let encoder = Encoder::new(result.query.columns.clone(), format);
        Self { result, slices: VecDeque::new(), encoder, gzip: None, is_finished: false }
    }

    /// Encodes rows until a chunk is full or the result ends.
    async fn fill(&mut self) -> Result<()> {
        while self.encoder.text.len() < CHUNK_BYTES {
            if let Some(slice) = self.slices.pop_front() {
                self.encoder.append(&plain_arrays(&self.result.query.columns, &slice)?)?;
            } else if let Some(batch) = self.result.query.next().await.transpose()? {
                let parts = proto::size::parts(batch.columns(), batch.num_rows(), SLICE_ROWS, SLICE_BYTES);
                self.slices.extend(parts.into_iter().map(|part| batch.slice(part.start, part.len())));
            } else {
                self.encoder.finish();
                self.is_finished = true;
                return self.result.memory.end();
            }
        }
        Ok(())
    }

    fn take(&mut self) -> Result<Vec<u8>> {
        let text = std::mem::take(&mut self.encoder.text);
        let Some(gzip) = &mut self.gzip else { return Ok(text) };
        gzip.write_all(&text).map_err(Error::internal)?;
        if self.is_finished {
            gzip.try_finish().map_err(Error::internal)?;
        }
        Ok(std::mem::take(gzip.get_mut()))
    }

    async fn send_all(mut self, session: &Session, sender: &ResultSender<Vec<u8>>) -> Result<()> {
        sender.hold(&self.result.memory);
        while !self.is_finished {
            sender.send(self.take()?).await?;
            tokio::task::yield_now().await;
            session.check_open()?;
            self.fill().await?;
        }
        sender.finish(self.take()?).await
    }
}
