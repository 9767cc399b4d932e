//! Finds the last readings before the time range of a scan.
//!
//! The input of the operator runs again over ever earlier and longer ranges, each time only for the tables that still
//! lack readings. So it has the same conditions on readings, and works wherever the scan does.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use futures::StreamExt as _;

use super::Steps;
use super::rows::{Rows, ns_per_tick};
use super::search::Search;
use crate::function::counter::Rule;
use crate::operator::cooperative::YieldExec;
use crate::operator::scan::VnodeScan;
use crate::source::{ScanBounds, TimeRange};
use crate::tree::Tree as _;

/// How far each search reaches behind the lower bound: from a second to half a year. A last one reads the rest.
const REACH_SECONDS: [i64; 7] = [1, 1 << 4, 1 << 8, 1 << 12, 1 << 16, 1 << 20, 1 << 24];
const NS_PER_SECOND: i64 = 1_000_000_000;

/// One search for each series, by the name of the table.
pub(super) type Searches = HashMap<String, Vec<Search>>;

/// The rows of one partition before its time range.
pub(super) struct History {
    input: Arc<dyn ExecutionPlan>,
    /// The first tick of the time range.
    bound: i64,
    partition: usize,
    context: Arc<TaskContext>,
}

impl History {
    /// `None` if the scan of `input` has no lower bound.
    pub(super) fn of(
        input: &Arc<dyn ExecutionPlan>,
        partition: usize,
        context: &Arc<TaskContext>,
    ) -> DfResult<Option<Self>> {
        let bound = lower_bound(input)?;
        Ok((bound > i64::MIN).then(|| Self {
            input: Arc::clone(input),
            bound,
            partition,
            context: Arc::clone(context),
        }))
    }

    /// Runs the open searches. Those that stay open have no more readings to find.
    pub(super) async fn search(
        &self,
        steps: &Steps,
        bounds: Option<&ScanBounds>,
        searches: &mut Searches,
    ) -> DfResult<()> {
        let ticks_per_second = NS_PER_SECOND / ns_per_tick(&self.input.schema(), steps)?;
        let starts = REACH_SECONDS.map(|seconds| self.bound.saturating_sub(seconds * ticks_per_second));
        let mut end = self.bound;
        for first in starts.into_iter().chain([i64::MIN]) {
            let names = open_tables(searches, bounds, end);
            if names.is_empty() || first == end {
                break;
            }
            let time = TimeRange { first, last_inclusive: end - 1 };
            let mut batches = self.scan(time, steps.has_tables.then_some(names.as_slice()))?;
            while let Some(batch) = batches.next().await.transpose()? {
                if batch.num_rows() > 0 {
                    note_readings(&Rows::of(batch, steps, bounds)?, searches);
                }
            }
            searches.values_mut().flatten().for_each(Search::end_round);
            end = first;
        }
        Ok(())
    }

    fn scan(&self, time: TimeRange, names: Option<&[String]>) -> DfResult<SendableRecordBatchStream> {
        let earlier = with_scan(&self.input, &|scan| scan.elsewhere(time, names))?;
        earlier.execute(self.partition, Arc::clone(&self.context))
    }
}

/// `input` for one execution of `partition`, in which the searches see the same writes as the scan itself. Otherwise a
/// correction of readings on both sides of the bound could look like a reset.
pub(super) fn pinned(input: &Arc<dyn ExecutionPlan>, partition: usize) -> DfResult<Arc<dyn ExecutionPlan>> {
    if lower_bound(input)? == i64::MIN {
        return Ok(Arc::clone(input));
    }
    with_scan(input, &|scan| scan.pinned(partition))
}

fn with_scan(
    input: &Arc<dyn ExecutionPlan>,
    replace: &dyn Fn(&VnodeScan) -> VnodeScan,
) -> DfResult<Arc<dyn ExecutionPlan>> {
    let replaced = Arc::clone(input).rewrite_up(&mut |node| {
        Ok(match node.downcast_ref::<VnodeScan>().map(replace) {
            Some(scan) => Transformed::yes(Arc::new(scan) as Arc<dyn ExecutionPlan>),
            None => Transformed::no(node),
        })
    });
    replaced.data()
}

/// The first tick that the scan of `plan` reads.
fn lower_bound(plan: &Arc<dyn ExecutionPlan>) -> DfResult<i64> {
    Ok(scan_of(plan)?.map_or(i64::MIN, |scan| scan.time().first))
}

/// `None` for a plan without rows. Fails for one that could not run again with another scan.
pub(super) fn scan_of(plan: &Arc<dyn ExecutionPlan>) -> DfResult<Option<&VnodeScan>> {
    let plan = YieldExec::below(plan);
    if let Some(scan) = plan.downcast_ref::<VnodeScan>() {
        return Ok(Some(scan));
    }
    match plan.children().pop() {
        Some(input) if plan.is::<FilterExec>() || plan.is::<ProjectionExec>() => scan_of(input),
        None if plan.is::<EmptyExec>() => Ok(None),
        _ => internal_err!("steps cannot read the output of {}", plan.name()),
    }
}

/// The tables whose rows before `end` can still matter.
fn open_tables(searches: &Searches, bounds: Option<&ScanBounds>, end: i64) -> Vec<String> {
    let has_rows = |name: &str, index: usize| {
        bounds.and_then(|bounds| bounds.readings(name, index)).is_none_or(|(horizon, _)| horizon < end)
    };
    let open = searches.iter().filter(|(name, series)| {
        series.iter().enumerate().any(|(index, search)| search.is_open && has_rows(name, index))
    });
    let mut names: Vec<String> = open.map(|(name, _)| name.clone()).collect();
    names.sort_unstable();
    names
}

fn note_readings(rows: &Rows, searches: &mut Searches) {
    for (name, range) in &rows.tables {
        let of_table = searches.get_mut(name).into_iter().flatten().zip(&rows.series);
        for (search, values) in of_table.filter(|(search, _)| search.is_open) {
            match search.rule {
                Rule::Increase => search.note(rows.last_reading(values, range.clone())),
                Rule::Consumption => search.note(range.clone().filter_map(|row| rows.reading(values, row))),
            }
        }
    }
}
