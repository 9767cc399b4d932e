//! Runs a SELECT. Its result streams out series by series, from a tree of cursors:
//!
//! - `job` plans the statement and its subqueries, and decides what each reads.
//! - `open` builds the cursors: `raw` or `calls` for a statement, over the store or over `subquery`.
//! - `regroup` buffers rows only where several series or sources have to become one.

mod budget;
mod calls;
mod cursor;
mod feed;
mod job;
mod numeric_text;
mod open;
mod raw;
mod regroup;
mod store;
mod subquery;
#[cfg(test)]
mod tests;

use futures::future::BoxFuture;
use model::Result;

use self::budget::Budget;
use self::cursor::Cursor;
pub(crate) use self::feed::Consumer;
use self::job::Job;
use self::open::Opener;
use self::store::Database;
use crate::context::Context;
use crate::output::{Output, Series};
use crate::plan::Plan;
use crate::syntax::ast::Select;

/// Writes the series of one statement.
pub(crate) fn run<'a>(
    cx: &'a Context,
    select: &'a Select,
    output: &'a mut Output,
) -> BoxFuture<'a, Result<()>> {
    run_to(cx, select, Destination::Response(output))
}

/// Gives the series of one statement to `consumer`.
pub(crate) fn run_for<'a>(
    cx: &'a Context,
    select: &'a Select,
    consumer: &'a mut dyn Consumer,
) -> BoxFuture<'a, Result<()>> {
    run_to(cx, select, Destination::Consumer(consumer))
}

enum Destination<'a> {
    Response(&'a mut Output),
    Consumer(&'a mut dyn Consumer),
}

fn run_to<'a>(
    cx: &'a Context,
    select: &'a Select,
    destination: Destination<'a>,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let mut memory = cx.memory().await?;
        let budget = Budget::new(Box::new(move |bytes| memory.resize(bytes)));
        let mut store = Database::new(cx);
        let job = Job::new(&mut store, &budget, select, cx.now_ns).await?;
        let opener = Opener { store: &store, budget: &budget, outermost: &job.plan };
        match destination {
            Destination::Response(output) => {
                write(&job.plan, &mut *opener.statement(&job).await?, output).await?;
            }
            Destination::Consumer(consumer) => {
                feed::warn_of_skipped_fields(cx, &job, store.measurements())?;
                consumer.begin(&job.plan, store.measurements())?;
                feed::feed(opener, &job, consumer).await?;
            }
        }
        Ok(())
    })
}

async fn write(plan: &Plan, cursor: &mut dyn Cursor, output: &mut Output) -> Result<()> {
    let mut columns = vec![plan.time_column.clone()];
    columns.extend(plan.columns.iter().map(|column| column.name.clone()));
    let mut tags: Vec<(String, String)> =
        plan.dimensions.iter().map(|key| (key.clone(), String::new())).collect();
    output.set_zone(plan.zone);
    while let Some(head) = cursor.next_series().await? {
        for ((_, shown), value) in tags.iter_mut().zip(&head.tags) {
            shown.clear();
            shown.push_str(value);
        }
        output.series(Series { name: &head.name, tags: &tags, columns: &columns });
        while let Some(batch) = cursor.next_batch().await? {
            for (time, values) in batch.rows() {
                output.row(Some(time), values).await?;
            }
        }
    }
    Ok(())
}
