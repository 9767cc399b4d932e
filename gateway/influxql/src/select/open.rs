//! Builds the cursors of a job.

use std::slice;

use futures::future::{BoxFuture, ready};
use model::Result;

use super::budget::Budget;
use super::calls::Calls;
use super::cursor::{BoxCursor, Cursor, Head, NoSeries};
use super::job::{Input, Job, Named};
use super::raw::Raw;
use super::regroup::Regroup;
use super::store::{Request, Store};
use super::subquery::Subquery;
use crate::eval::Layout;
use crate::plan::Plan;
use crate::scalar::Kind;
use crate::source::Batch;

#[derive(Clone, Copy)]
pub(super) struct Opener<'a> {
    pub store: &'a dyn Store,
    pub budget: &'a Budget,
    pub outermost: &'a Plan,
}

impl<'a> Opener<'a> {
    /// The result of a statement.
    pub fn statement(self, job: &'a Job) -> BoxFuture<'a, Result<BoxCursor<'a>>> {
        Box::pin(async move {
            if has_separate_measurements(job) {
                let rest = job.measurements.iter();
                return Ok(Box::new(Measurements { opener: self, job, rest, current: None }) as BoxCursor<'a>);
            }
            let mut inputs = Vec::new();
            for input in &job.inputs {
                inputs.push((self.all_sources(job, input).await?, point_layout(input)));
            }
            Ok(self.evaluate(&job.plan, inputs))
        })
    }

    /// The result for a measurement that shares its name with no other source. Only here can the store aggregate.
    async fn measurement(self, job: &'a Job, measurement: &'a Named) -> Result<BoxCursor<'a>> {
        let mut inputs = Vec::new();
        for input in &job.inputs {
            let request = self.request(job, input, measurement);
            let is_pushable = !input.aggregates.is_empty() && has_stored_points(input);
            let aggregated = if is_pushable { self.store.aggregates(request).await? } else { None };
            match aggregated {
                Some(cursor) => inputs.push((cursor, window_layout(input))),
                None => inputs.push((self.points(job, input, measurement).await?, point_layout(input))),
            }
        }
        Ok(self.evaluate(&job.plan, inputs))
    }

    /// The points of all sources, in the series of `job`.
    async fn all_sources(self, job: &'a Job, input: &'a Input) -> Result<BoxCursor<'a>> {
        let mut regroup = Regroup::new(self.budget, job.plan.descending);
        if let ([], [only]) = (&*job.measurements, input.subqueries.as_slice()) {
            if only.plan.dimensions == job.plan.dimensions {
                return self.subquery(job, input, only).await;
            }
            if has_one_window(&only.plan) {
                regroup.order_by_tags();
            }
        }
        for measurement in job.measurements.iter() {
            let cursor = self.points(job, input, measurement).await?;
            regroup.add(cursor).await?;
        }
        for subquery in &input.subqueries {
            let cursor = self.subquery(job, input, subquery).await?;
            regroup.add(cursor).await?;
        }
        Ok(Box::new(regroup))
    }

    async fn points(self, job: &'a Job, input: &'a Input, measurement: &'a Named) -> Result<BoxCursor<'a>> {
        if !has_stored_points(input) {
            return Ok(Box::new(NoSeries));
        }
        self.store.points(self.request(job, input, measurement)).await
    }

    async fn subquery(self, job: &'a Job, input: &'a Input, inner: &'a Job) -> Result<BoxCursor<'a>> {
        let rows = self.statement(inner).await?;
        Ok(Box::new(Subquery::new(self.budget, &job.plan, input, &inner.plan, rows)))
    }

    fn request(self, job: &'a Job, input: &'a Input, measurement: &'a Named) -> Request<'a> {
        Request { measurement, plan: &job.plan, input, outermost: self.outermost }
    }

    fn evaluate(self, plan: &'a Plan, mut inputs: Vec<(BoxCursor<'a>, Layout)>) -> BoxCursor<'a> {
        if !plan.calls.is_empty() {
            return Box::new(Calls::new(self.budget, plan, inputs));
        }
        match inputs.pop() {
            Some((points, _)) => Box::new(Raw::new(self.budget, plan, points)),
            None => Box::new(NoSeries),
        }
    }
}

/// Whether the sources are measurements with different names, so that they can be evaluated one after the other.
fn has_separate_measurements(job: &Job) -> bool {
    job.inputs.iter().all(|input| input.subqueries.is_empty())
        && job.measurements.iter().zip(job.measurements.iter().skip(1)).all(|(a, b)| a.name != b.name)
}

/// Tags alone give no points.
fn has_stored_points(input: &Input) -> bool {
    input.keys.iter().take(input.required()).any(|key| matches!(key.kind, Kind::Field(_)))
}

/// Whether each series of the result is reduced as a whole.
fn has_one_window(plan: &Plan) -> bool {
    plan.interval.is_none()
        && !plan.calls.is_empty()
        && plan.calls.iter().all(|call| call.transforms.is_empty())
}

fn point_layout(input: &Input) -> Layout {
    Layout { time: input.time, calls: input.calls.clone(), keys_at: input.arguments, is_aggregated: false }
}

fn window_layout(input: &Input) -> Layout {
    let calls = input.calls.iter().enumerate().map(|(position, &(call, _))| (call, position)).collect();
    Layout { time: input.time, calls, keys_at: input.calls.len(), is_aggregated: true }
}

/// The results for several measurements. Each is opened when the one before it has ended.
struct Measurements<'a> {
    opener: Opener<'a>,
    job: &'a Job,
    rest: slice::Iter<'a, Named>,
    current: Option<BoxCursor<'a>>,
}

impl Cursor for Measurements<'_> {
    fn next_series(&mut self) -> BoxFuture<'_, Result<Option<Head>>> {
        Box::pin(async move {
            loop {
                if let Some(cursor) = &mut self.current
                    && let Some(head) = cursor.next_series().await?
                {
                    return Ok(Some(head));
                }
                self.current = None;
                let Some(measurement) = self.rest.next() else { return Ok(None) };
                self.current = Some(self.opener.measurement(self.job, measurement).await?);
            }
        })
    }

    fn next_batch(&mut self) -> BoxFuture<'_, Result<Option<Batch>>> {
        match &mut self.current {
            Some(cursor) => cursor.next_batch(),
            None => Box::pin(ready(Ok(None))),
        }
    }
}
