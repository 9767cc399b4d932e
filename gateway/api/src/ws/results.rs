//! The open query results of one socket.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use client::Column;
use engine::{Engine, MESSAGE_BYTES, ResultReceiver, ResultSender, ResultStream, Session};
use futures::TryStreamExt as _;
use gateway_http::plain_arrays;
use model::{Code, DataType, Error, Precision, Result};
use parking_lot::Mutex;
use query::plan::OutputColumn;
use serde_json::Value;

use super::block;
use super::request::protocol_error;

const RESULTS_MAX: usize = 1_024;

/// Dropping a result cancels its query.
#[derive(Default)]
pub(super) struct Results(Mutex<Table>);

#[derive(Default)]
struct Table {
    last_id: u64,
    open: BTreeMap<u64, Arc<OpenResult>>,
}

pub(super) struct OpenResult {
    /// The declared length of each column.
    pub lengths: Vec<u32>,
    /// The block that the last `fetch` announced.
    pub announced: Mutex<Option<Block>>,
    /// `None` marks the end, which tells a complete result from a failed encoder.
    blocks: tokio::sync::Mutex<ResultReceiver<Option<Block>>>,
}

pub(super) struct Block {
    pub rows: usize,
    pub bytes: Vec<u8>,
}

impl Results {
    /// Starts encoding `rows`, and returns the fields of the query reply. It waits for the first block, so that most
    /// failures are reported by the query and not by a fetch.
    pub async fn open(&self, engine: &Engine, session: &Session, rows: ResultStream) -> Result<Value> {
        let mut encoder = Encoder::new(rows);
        let first = encoder.next().await?;
        let (sender, blocks) = engine.result_queue();
        let lengths = encoder.columns.iter().map(|column| column.data_type.described_length()).collect();
        let id = self.insert(OpenResult { lengths, announced: Mutex::default(), blocks: blocks.into() })?;
        let mut fields = block::fields(&encoder.columns, encoder.precision);
        fields["id"] = id.into();
        fields["is_update"] = false.into();
        fields["affected_rows"] = 0.into();
        let session = session.clone();
        tokio::spawn(async move {
            tokio::select! {
                sent = encoder.send_all(first, &sender) => sent.unwrap_or_else(|error| sender.fail(&error)),
                () = session.closed() => sender.fail(&Error::of(Code::AuthFailure)),
                () = sender.closed() => {}
            }
        });
        Ok(fields)
    }

    fn insert(&self, result: OpenResult) -> Result<u64> {
        let Table { last_id, open } = &mut *self.0.lock();
        if open.len() >= RESULTS_MAX {
            let message = format!("too many open results: a socket allows {RESULTS_MAX}");
            return Err(
                Error::text(Code::Overloaded, message).hint("read results to their end, or close them")
            );
        }
        *last_id += 1;
        open.insert(*last_id, Arc::new(result));
        Ok(*last_id)
    }

    pub fn get(&self, id: u64) -> Result<Arc<OpenResult>> {
        self.0.lock().open.get(&id).cloned().ok_or_else(|| protocol_error("result is nil"))
    }

    /// The next block of a result. The result is freed at its end and after an error.
    pub async fn next_block(&self, id: u64) -> Result<Option<Block>> {
        let next = self.get(id)?.blocks.lock().await.try_next().await;
        let next = next.and_then(|next| next.ok_or_else(|| Error::internal("the result ended early")));
        if !matches!(next, Ok(Some(_))) {
            self.free(id);
        }
        next
    }

    pub fn free(&self, id: u64) {
        self.0.lock().open.remove(&id);
    }
}

/// Turns a query's batches into blocks.
struct Encoder {
    result: ResultStream,
    columns: Vec<Column>,
    precision: Precision,
    slices: VecDeque<RecordBatch>,
}

impl Encoder {
    fn new(mut result: ResultStream) -> Self {
        // The protocol has one precision for all timestamps of a result.
        let output = &mut result.query.columns;
        let finest = output
            .iter()
            .max_by_key(|column| (column.data_type == DataType::Timestamp, column.precision.digits()));
        let precision = finest.map(|column| column.precision).unwrap_or_default();
        output.iter_mut().for_each(|column| column.precision = precision);
        let column = |OutputColumn { name, data_type, precision, .. }| Column { name, data_type, precision };
        let columns = output.iter().cloned().map(column).collect();
        Self { result, columns, precision, slices: VecDeque::new() }
    }

    async fn next(&mut self) -> Result<Option<Block>> {
        loop {
            if let Some(slice) = self.slices.pop_front() {
                return self.encode(&slice).map(Some);
            }
            let Some(batch) = self.result.query.next().await.transpose()? else { return Ok(None) };
            let parts = proto::size::parts(batch.columns(), batch.num_rows(), block::ROWS_MAX, MESSAGE_BYTES);
            self.slices.extend(parts.into_iter().map(|part| batch.slice(part.start, part.len())));
        }
    }

    fn encode(&self, slice: &RecordBatch) -> Result<Block> {
        let arrays = plain_arrays(&self.result.query.columns, slice)?;
        for ((plain, original), column) in arrays.iter().zip(slice.columns()).zip(&self.columns) {
            if column.data_type == DataType::Timestamp && plain.null_count() > original.logical_null_count() {
                let message =
                    format!("a timestamp does not fit the result's precision: column={}", column.name);
                return Err(protocol_error(message).hint("cast the column to BIGINT"));
            }
        }
        let mut bytes = Vec::new();
        block::encode(&self.columns, &arrays, 0..slice.num_rows(), &mut bytes)?;
        Ok(Block { rows: slice.num_rows(), bytes })
    }

    async fn send_all(
        mut self,
        mut block: Option<Block>,
        sender: &ResultSender<Option<Block>>,
    ) -> Result<()> {
        sender.hold(&self.result.memory);
        while block.is_some() {
            sender.send(block).await?;
            block = self.next().await?;
        }
        self.result.memory.end()?;
        drop(self);
        sender.finish(None).await
    }
}
