//! COUNT, SUM, AVG, MIN and MAX with OVER. DataFusion's window operators slice their arguments and build a scalar for
//! each row, whereas this runs over plain numbers.

mod call;
mod totals;

use std::collections::VecDeque;

use arrow::record_batch::RecordBatch;
use arrow_schema::Field;
use datafusion::common::Result as DfResult;
use proto::size::batch_bytes;

use super::{Partitions, append};
use crate::error::to_datafusion;
use crate::memory::Reservation;
use crate::operator::node::{Operator, Running};

use call::End;
pub use call::FrameCall;
use totals::{Totals, totals_of};

/// Appends an aggregate of each row's frame. Holds a row until its frame has ended.
#[derive(Clone, Debug)]
pub struct FrameAggregates {
    /// The columns of PARTITION BY.
    pub keys: Vec<usize>,
    /// The columns of ORDER BY.
    pub order: Vec<usize>,
    /// The aggregates. Each appends a column.
    pub calls: Vec<FrameCall>,
}

impl Operator for FrameAggregates {
    fn describe(&self) -> String {
        let calls: Vec<String> = self.calls.iter().map(ToString::to_string).collect();
        format!("FrameAggregates: keys={:?}, order={:?}, calls=[{}]", self.keys, self.order, calls.join(", "))
    }

    fn appended(&self) -> Vec<Field> {
        self.calls.iter().map(|call| call.output.clone()).collect()
    }

    fn start(&self, memory: Reservation) -> Box<dyn Running> {
        let needs_peers = self.calls.iter().any(|call| call.end == End::LastPeer);
        Box::new(Run {
            partitions: Partitions::new(&self.keys),
            peers: Partitions::new(if needs_peers { &self.order } else { &[] }),
            totals: self.calls.iter().map(totals_of).collect(),
            batches: VecDeque::new(),
            batch_bytes: 0,
            memory,
        })
    }
}

struct Run {
    partitions: Partitions,
    peers: Partitions,
    totals: Vec<Box<dyn Totals>>,
    /// Input that has not been returned yet.
    batches: VecDeque<RecordBatch>,
    batch_bytes: usize,
    memory: Reservation,
}

impl Running for Run {
    fn push(&mut self, batch: RecordBatch) -> DfResult<Vec<RecordBatch>> {
        let (partitions, peers) = (self.partitions.starts(&batch)?, self.peers.starts(&batch)?);
        for totals in &mut self.totals {
            totals.push(&batch, &partitions, &peers)?;
        }
        self.batch_bytes += batch_bytes(&batch);
        self.batches.push_back(batch);
        let state_bytes: usize = self.totals.iter().map(|totals| totals.bytes()).sum();
        self.memory.resize(self.batch_bytes + state_bytes).map_err(to_datafusion)?;
        Ok(Vec::new())
    }

    fn finish(&mut self) -> DfResult<Vec<RecordBatch>> {
        self.totals.iter_mut().for_each(|totals| totals.end_partition());
        Ok(Vec::new())
    }

    fn more(&mut self) -> DfResult<Option<RecordBatch>> {
        let ready = self.totals.iter().map(|totals| totals.ready()).min().unwrap_or(usize::MAX);
        let Some(batch) = self.batches.pop_front_if(|batch| batch.num_rows() <= ready) else {
            return Ok(None);
        };
        self.batch_bytes = self.batch_bytes.saturating_sub(batch_bytes(&batch));
        let results = self.totals.iter_mut().map(|totals| totals.pop(batch.num_rows()));
        append(&batch, results.collect::<DfResult<_>>()?).map(Some)
    }
}
