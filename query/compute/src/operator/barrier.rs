//! An optimization barrier: passes rows through and hides their properties.
//!
//! Every output column of an aggregation without keys is a constant. DataFusion propagates constants by comparing
//! each with every column of every later node, which dominates planning when there are thousands of aggregates.

use arrow::record_batch::RecordBatch;
use datafusion::common::Result as DfResult;

use crate::memory::Reservation;
use crate::operator::node::{Operator, Running};

/// Stateless, so it serves as both the operator and its running instance.
#[derive(Debug)]
pub struct Barrier;

impl Operator for Barrier {
    fn describe(&self) -> String {
        "Barrier".to_owned()
    }

    fn may_add_nulls(&self) -> bool {
        false
    }

    fn start(&self, _memory: Reservation) -> Box<dyn Running> {
        Box::new(Self)
    }
}

impl Running for Barrier {
    fn push(&mut self, batch: RecordBatch) -> DfResult<Vec<RecordBatch>> {
        Ok(vec![batch])
    }

    fn finish(&mut self) -> DfResult<Vec<RecordBatch>> {
        Ok(Vec::new())
    }
}
