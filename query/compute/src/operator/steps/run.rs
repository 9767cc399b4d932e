//! Processes one partition, and carries the last readings of the current table from batch to batch.
//!
//! The first reading of a table needs those before the time range. Batches wait for them, so that one search serves
//! many tables.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use arrow_schema::SchemaRef;
use datafusion::common::{DataFusionError, Result as DfResult};
use futures::{StreamExt as _, stream};

use super::edges::Edges;
use super::history::{History, Searches};
use super::mixtures::Mixtures;
use super::readings::Readings;
use super::rows::{Rows, ns_per_tick};
use super::search::Search;
use super::{Findings, Steps, consumption, difference};
use crate::error::to_datafusion;
use crate::function::counter::{CounterFunction, Previous, Rule};
use crate::memory::Reservation;
use crate::operator::node::Batches;
use crate::source::ScanBounds;

/// Batches wait until they have this size, or query memory has no room for more.
const WAITING_BYTES_MAX: usize = 4 << 20;

pub(super) struct Run {
    steps: Steps,
    /// `None` after its end.
    input: Option<Batches>,
    history: Option<History>,
    bounds: Option<Arc<ScanBounds>>,
    output: SchemaRef,
    memory: Reservation,
    mixtures: Mixtures,
    edges: Option<Edges>,
    waiting: VecDeque<Rows>,
    /// For the tables of `waiting`.
    searches: Searches,
    /// The table of the last row that was returned.
    table: String,
    /// Its state in each series.
    previous: Vec<Previous>,
}

impl Run {
    pub(super) fn new(
        steps: Steps,
        input: Batches,
        history: Option<History>,
        bounds: Option<Arc<ScanBounds>>,
        output: SchemaRef,
        memory: Reservation,
        findings: Arc<Findings>,
    ) -> Self {
        // Only the queries of streams have bounds.
        let (mixtures, edges) = match bounds {
            Some(_) => (Mixtures::Note(findings), None),
            None => (Mixtures::Fail, Edges::of(&steps, findings)),
        };
        Self {
            previous: vec![Previous::default(); steps.series.len()],
            steps,
            input: Some(input),
            history,
            bounds,
            output,
            memory,
            mixtures,
            edges,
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
            let Some(rows) = run.waiting.pop_front() else {
                if let Some(edges) = run.edges.take() {
                    edges.finish();
                }
                return Ok::<_, DataFusionError>(None);
            };
            let batch = run.append_steps(&rows)?;
            Ok(Some((batch, run)))
        });
        batches.fuse().boxed()
    }

    /// Reads the next batches, and finds the earlier readings that they need.
    async fn read(&mut self) -> DfResult<()> {
        self.searches.clear();
        self.memory.resize(0).map_err(to_datafusion)?;
        let (mut bytes, mut search_bytes) = (0, 0);
        while let Some(input) = &mut self.input {
            let Some(batch) = input.next().await.transpose()? else {
                self.input = None;
                break;
            };
            if batch.num_rows() == 0 {
                continue;
            }
            let rows = Rows::of(batch, &self.steps, self.bounds.as_deref())?;
            if self.history.is_some() || self.bounds.as_ref().is_some_and(|bounds| !bounds.tables.is_empty())
            {
                search_bytes += self.open_searches(&rows);
            }
            bytes += rows.bytes();
            self.waiting.push_back(rows);
            if self.searches.is_empty()
                || bytes >= WAITING_BYTES_MAX
                || self.memory.resize(bytes + search_bytes).is_err()
            {
                break;
            }
        }
        if let Some(history) = self.history.as_ref().filter(|_| !self.searches.is_empty()) {
            history.search(&self.steps, self.bounds.as_deref(), &mut self.searches).await?;
        }
        self.add_stored_readings()
    }

    /// Ends the searches that have reached their table's horizon.
    fn add_stored_readings(&mut self) -> DfResult<()> {
        let Some(bounds) = &self.bounds else { return Ok(()) };
        for (name, searches) in &mut self.searches {
            for (index, (search, series)) in searches.iter_mut().zip(&self.steps.series).enumerate() {
                if let Some((_, last)) = bounds.readings(name, index).filter(|_| search.is_open) {
                    search.add_stored(last, series.counter.scale()).map_err(to_datafusion)?;
                }
            }
        }
        Ok(())
    }

    /// Opens a search for each series of a table whose first reading may be in `rows`. Returns the bytes that they can need.
    fn open_searches(&mut self, rows: &Rows) -> usize {
        let mut bytes = 0;
        for (name, range) in &rows.tables {
            for (index, (values, previous)) in rows.series.iter().zip(&self.previous).enumerate() {
                let is_known = previous.last().is_some() && *name == self.table;
                if is_known || rows.last_reading(values, range.clone()).is_none() {
                    continue;
                }
                let closed = || self.steps.series.iter().map(|series| Search::new(series.rule())).collect();
                if let Some(search) = self.searches.entry(name.clone()).or_insert_with(closed).get_mut(index)
                {
                    bytes += if search.is_open { 0 } else { search.bytes_max() };
                    search.is_open = true;
                }
            }
        }
        bytes
    }

    /// `rows` follow those of the last call.
    fn append_steps(&mut self, rows: &Rows) -> DfResult<RecordBatch> {
        let (mut columns, mut states) = (rows.batch.columns().to_vec(), Vec::new());
        let ns_per_tick = ns_per_tick(&self.output, &self.steps)?;
        for (index, (series, values)) in self.steps.series.iter().zip(&rows.series).enumerate() {
            let starts = rows.tables.iter().map(|(name, _)| self.start(name, index)).collect();
            let (grouping, mixtures) = (self.steps.grouping, &self.mixtures);
            let readings =
                Readings { series: *series, grouping, mixtures, rows, values, ns_per_tick, starts };
            // COUNTER_EVENT is how a user looks at the readings of such tables.
            if series.function != CounterFunction::Event {
                check_keys(&readings)?;
                if let Some(edges) = &mut self.edges {
                    edges.note(&self.steps, index, &readings)?;
                }
            }
            states.push(match series.rule() {
                Rule::Increase => difference::append(&readings, &mut columns)?,
                Rule::Consumption => consumption::append(&readings, &mut columns)?,
            });
        }
        self.previous = states;
        if let Some((name, _)) = rows.tables.last() {
            self.table.clone_from(name);
        }
        Ok(RecordBatch::try_new(Arc::clone(&self.output), columns)?)
    }

    /// What precedes the next rows of `table` in a series.
    fn start(&self, table: &str, series: usize) -> Previous {
        let carried =
            self.previous.get(series).filter(|previous| previous.last().is_some() && table == self.table);
        let found = || self.searches.get(table)?.get(series).map(Search::previous);
        carried.cloned().or_else(found).unwrap_or_default()
    }
}

/// A composite key usually tells devices apart.
fn check_keys(readings: &Readings<'_>) -> DfResult<()> {
    if let Some(&ticks) = readings.rows.ticks.first().filter(|_| readings.grouping.by_key) {
        return readings.mixtures.report(ticks, "the query groups its readings by a key column");
    }
    match readings.shared_time() {
        Some(ticks) => readings.mixtures.report(ticks, "two of its readings have the same time"),
        None => Ok(()),
    }
}
