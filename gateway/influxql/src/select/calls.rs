//! The result of a statement with calls.

use futures::future::BoxFuture;
use model::Result;
use model::invariant::Invariant as _;

use super::budget::{Budget, Charge, WORK_PER_TURN, row_work};
use super::cursor::{BATCH_VALUES, BoxCursor, Cursor, Head, Reader, empty_batch};
use crate::eval::{Join, Layout, Step};
use crate::plan::Plan;
use crate::source::Batch;

/// Moves through the series of all inputs together, and reads from whichever the next row waits for.
pub(super) struct Calls<'a> {
    budget: &'a Budget,
    plan: &'a Plan,
    row_work: usize,
    feeds: Vec<Feed<'a>>,
    layouts: Vec<Layout>,
    /// Evaluates the current series, until that has ended.
    join: Option<Join<'a>>,
    charge: Charge<'a>,
}

struct Feed<'a> {
    reader: Reader<'a>,
    position: Position,
}

enum Position {
    /// In the current series, or before the first.
    Current,
    /// At the start of a later series.
    Ahead(Head),
    Ended,
}

impl<'a> Calls<'a> {
    pub fn new(budget: &'a Budget, plan: &'a Plan, inputs: Vec<(BoxCursor<'a>, Layout)>) -> Self {
        let (mut feeds, mut layouts) = (Vec::new(), Vec::new());
        for (cursor, layout) in inputs {
            feeds.push(Feed { reader: Reader::new(cursor), position: Position::Current });
            layouts.push(layout);
        }
        Self { budget, plan, row_work: row_work(plan), feeds, layouts, join: None, charge: budget.charge() }
    }

    /// Begins the first series that any input has left. No feed is `Current`.
    fn begin_series(&mut self) -> Result<Option<Head>> {
        let heads = self.feeds.iter().filter_map(|feed| match &feed.position {
            Position::Ahead(head) => Some(head),
            Position::Current | Position::Ended => None,
        });
        let next = if self.plan.descending { heads.max() } else { heads.min() };
        let Some(next) = next.cloned() else { return Ok(None) };
        let mut join = Join::new(self.plan, &self.layouts, self.budget.windows_left())?;
        for (input, feed) in self.feeds.iter_mut().enumerate() {
            if matches!(&feed.position, Position::Ahead(head) if *head == next) {
                feed.position = Position::Current;
            } else {
                join.close(input);
            }
        }
        self.join = Some(join);
        Ok(Some(next))
    }

    fn end_series(&mut self) {
        if let Some(join) = self.join.take() {
            self.budget.filled(join.filled());
        }
    }

    /// Computes rows for one turn, or until it has to read.
    async fn advance(&mut self, batch: &mut Batch) -> Result<()> {
        let join = self.join.as_mut().invariant("a series has begun")?;
        let (step, mut work) = compute(join, self.row_work, batch)?;
        if let Step::Needs(input) = step {
            let reader = &mut self.feeds.get_mut(input).invariant("each input has a feed")?.reader;
            if reader.has_rows().await? {
                for (time, row) in reader.portion(self.row_work) {
                    work += self.row_work;
                    join.push(input, time, row)?;
                }
            } else {
                join.close(input);
            }
        }
        self.charge.resize(join.bytes())?;
        if step == Step::End {
            self.end_series();
        }
        self.budget.worked(work).await;
        Ok(())
    }
}

/// Returns the last step, and the work.
fn compute(join: &mut Join<'_>, row_work: usize, batch: &mut Batch) -> Result<(Step, usize)> {
    let mut work = 0;
    while work < WORK_PER_TURN {
        work += row_work;
        match join.step(&mut batch.values)? {
            Step::Row(time) => batch.times.push(time),
            Step::Busy => {}
            step @ (Step::Needs(_) | Step::End) => return Ok((step, work)),
        }
    }
    Ok((Step::Busy, work))
}

impl Cursor for Calls<'_> {
    fn next_series(&mut self) -> BoxFuture<'_, Result<Option<Head>>> {
        Box::pin(async move {
            self.end_series();
            for feed in &mut self.feeds {
                if matches!(feed.position, Position::Current) {
                    feed.position = feed.reader.next_series().await?.map_or(Position::Ended, Position::Ahead);
                }
            }
            self.begin_series()
        })
    }

    fn next_batch(&mut self) -> BoxFuture<'_, Result<Option<Batch>>> {
        Box::pin(async move {
            let mut batch = empty_batch(self.plan.columns.len());
            while self.join.is_some() && batch.values.len() < BATCH_VALUES {
                self.advance(&mut batch).await?;
            }
            Ok((!batch.times.is_empty()).then_some(batch))
        })
    }
}
