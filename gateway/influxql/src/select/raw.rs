//! The result of a statement without calls: a row for each point.

use futures::future::BoxFuture;
use model::Result;

use super::budget::{Budget, row_work};
use super::cursor::{BoxCursor, Cursor, Head, Reader, empty_batch};
use crate::eval::{Pager, Projection};
use crate::plan::Plan;
use crate::source::Batch;

pub(super) struct Raw<'a> {
    budget: &'a Budget,
    plan: &'a Plan,
    row_work: usize,
    points: Reader<'a>,
    pager: Pager,
    projection: Projection<'a>,
}

impl<'a> Raw<'a> {
    pub fn new(budget: &'a Budget, plan: &'a Plan, points: BoxCursor<'a>) -> Self {
        Self {
            budget,
            plan,
            row_work: row_work(plan),
            points: Reader::new(points),
            pager: Pager::new(plan.rows),
            projection: Projection::new(plan),
        }
    }

    /// Appends the rows of a portion that are on the page, and returns the work.
    fn project(&mut self, batch: &mut Batch) -> Result<usize> {
        let mut work = 0;
        for (time, keys) in self.points.portion(self.row_work) {
            work += self.row_work;
            if self.pager.admit() {
                batch.times.push(time);
                self.projection.raw(keys, &mut batch.values)?;
            }
        }
        Ok(work)
    }
}

impl Cursor for Raw<'_> {
    fn next_series(&mut self) -> BoxFuture<'_, Result<Option<Head>>> {
        self.pager = Pager::new(self.plan.rows);
        self.projection = Projection::new(self.plan);
        Box::pin(self.points.next_series())
    }

    fn next_batch(&mut self) -> BoxFuture<'_, Result<Option<Batch>>> {
        Box::pin(async move {
            let mut batch = empty_batch(self.plan.columns.len());
            while batch.times.is_empty() {
                if self.pager.is_full() || !self.points.has_rows().await? {
                    return Ok(None);
                }
                let work = self.project(&mut batch)?;
                self.budget.worked(work).await;
            }
            Ok(Some(batch))
        })
    }
}
