//! Processes one partition, and carries the last reading of the current table from batch to batch.
//!
//! The first reading of a table needs the one before the time range. Batches wait for that, so that one search serves
//! many tables.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use arrow_schema::SchemaRef;
use datafusion::common::{DataFusionError, Result as DfResult};
use futures::{StreamExt as _, stream};

use super::Steps;
use super::difference::{self, Stretch};
use super::history::{History, Search, Searches};
use super::rows::{Reading, Rows, ns_per_tick};
use crate::error::to_datafusion;
use crate::memory::Reservation;
use crate::operator::node::Batches;

/// Batches wait until they have this size, or query memory has no room for more.
const WAITING_BYTES_MAX: usize = 4 << 20;

pub(super) struct Run {
    steps: Steps,
    /// `None` after its end.
    input: Option<Batches>,
    history: Option<History>,
    output: SchemaRef,
    memory: Reservation,
    waiting: VecDeque<Rows>,
    /// For the tables of `waiting`.
    searches: Searches,
    /// The table of the last row that was returned.
    table: String,
    /// Its last reading of each series.
    previous: Vec<Option<Reading>>,
}

impl Run {
    pub(super) fn new(
        steps: Steps,
        input: Batches,
        history: Option<History>,
        output: SchemaRef,
        memory: Reservation,
    ) -> Self {
        Self {
            previous: vec![None; steps.series.len()],
            steps,
            input: Some(input),
            history,
            output,
            memory,
            waiting: VecDeque::new(),
            searches: Searches::new(),
            table: String::new(),
        }
    }

    pub(super) fn batches(self) -> Batches {
        let batches = stream::try_unfold(self, |mut run| async move {
            if run.waiting.is_empty() {
                run.read().await?;
            }
            let Some(rows) = run.waiting.pop_front() else { return Ok::<_, DataFusionError>(None) };
            let batch = run.append_steps(&rows)?;
            Ok(Some((batch, run)))
        });
        batches.fuse().boxed()
    }

    /// Reads the next batches, and finds the earlier readings that they need.
    async fn read(&mut self) -> DfResult<()> {
        self.searches.clear();
        self.memory.resize(0).map_err(to_datafusion)?;
        let mut bytes = 0;
        while let Some(input) = &mut self.input {
            let Some(batch) = input.next().await.transpose()? else {
                self.input = None;
                break;
            };
            if batch.num_rows() == 0 {
                continue;
            }
            let rows = Rows::of(batch, &self.steps)?;
            if self.history.is_some() {
                self.open_searches(&rows);
            }
            bytes += rows.bytes();
            self.waiting.push_back(rows);
            if self.searches.is_empty() || bytes >= WAITING_BYTES_MAX || self.memory.resize(bytes).is_err() {
                break;
            }
        }
        match &self.history {
            Some(history) if !self.searches.is_empty() => {
                history.search(&self.steps, &mut self.searches).await
            }
            _ => Ok(()),
        }
    }

    /// Opens a search for each series of a table whose first reading may be in `rows`.
    fn open_searches(&mut self, rows: &Rows) {
        for (name, range) in &rows.tables {
            for (index, (values, previous)) in rows.series.iter().zip(&self.previous).enumerate() {
                let is_known = previous.is_some() && *name == self.table;
                if is_known || rows.last_reading(values, range.clone()).is_none() {
                    continue;
                }
                let series = self.searches.entry(name.clone()).or_default();
                series.resize(rows.series.len(), Search::default());
                if let Some(search) = series.get_mut(index) {
                    search.is_open = true;
                }
            }
        }
    }

    fn append_steps(&mut self, rows: &Rows) -> DfResult<RecordBatch> {
        let (stretches, mut columns) = (self.stretches(rows), rows.batch.columns().to_vec());
        for ((series, values), stretches) in self.steps.series.iter().zip(&rows.series).zip(&stretches) {
            columns.push(difference::steps(series.counter, &values.numbers, stretches)?);
            if series.has_spans {
                columns.push(difference::spans(
                    &rows.ticks,
                    ns_per_tick(&self.output, &self.steps)?,
                    stretches,
                )?);
            }
        }
        Ok(RecordBatch::try_new(Arc::clone(&self.output), columns)?)
    }

    /// The stretches of each series in `rows`, which follow the rows of the last call.
    fn stretches(&mut self, rows: &Rows) -> Vec<Vec<Stretch>> {
        let mut all: Vec<Vec<Stretch>> = rows.series.iter().map(|_| Vec::new()).collect();
        for (name, range) in &rows.tables {
            if *name != self.table {
                self.table.clone_from(name);
                self.previous.fill(None);
            }
            for (previous, search) in
                self.previous.iter_mut().zip(self.searches.get(name).into_iter().flatten())
            {
                *previous = previous.or(search.found);
            }
            for ((stretches, values), previous) in all.iter_mut().zip(&rows.series).zip(&mut self.previous) {
                for stretch in values.stretches(range.clone()) {
                    let last = rows.last_reading(values, stretch.clone());
                    stretches.push(Stretch { rows: stretch, previous: std::mem::replace(previous, last) });
                }
            }
        }
        all
    }
}
