//! Hands the rows of a SELECT to a consumer other than the response.

use std::sync::Arc;

use futures::future::BoxFuture;
use model::Result;
use model::invariant::Invariant as _;

use super::job::Job;
use super::open::Opener;
use crate::context::Context;
use crate::plan::Plan;
use crate::scalar::Kind;
use crate::source::{Batch, Measurement};

/// Takes the result of one or more statements.
pub(crate) trait Consumer: Send {
    /// Comes before the rows of a statement. `sources` are the measurements of the statement and its subqueries.
    fn begin(&mut self, plan: &Plan, sources: &[Measurement]) -> Result<()>;

    /// Comes before the rows of a series. `tags` are the values of the plan's dimensions.
    fn series(&mut self, name: &Arc<str>, tags: &[Arc<str>]);

    fn rows(&mut self, batch: Batch) -> BoxFuture<'_, Result<()>>;
}

pub(super) async fn feed<'a>(opener: Opener<'a>, job: &'a Job, consumer: &mut dyn Consumer) -> Result<()> {
    if job.may_fill() {
        check_filled_windows(opener, job).await?;
    }
    let mut cursor = opener.statement(job).await?;
    while let Some(head) = cursor.next_series().await? {
        consumer.series(&head.name, &head.tags);
        while let Some(batch) = cursor.next_batch().await? {
            consumer.rows(batch).await?;
        }
    }
    Ok(())
}

/// A consumer cannot take rows back, and only the points show which windows are empty. So the statement first runs without one.
async fn check_filled_windows<'a>(opener: Opener<'a>, job: &'a Job) -> Result<()> {
    let mut cursor = opener.statement(job).await?;
    while cursor.next_series().await?.is_some() {
        while cursor.next_batch().await?.is_some() {}
    }
    opener.budget.reset_filled();
    Ok(())
}

/// A statement reads a field as one type in all of its measurements, and skips the values that do not convert to it. A
/// response shows that as `null`, but a consumer cannot tell.
pub(super) fn warn_of_skipped_fields(cx: &Context, job: &Job, sources: &[Measurement]) -> Result<()> {
    for input in &job.inputs {
        for named in job.measurements.iter() {
            let fields = sources.get(named.id).invariant("the measurement was found")?.schema().fields;
            for key in &input.stored_keys {
                if let (Kind::Field(read), Some(&stored)) = (key.kind, fields.get(&key.name))
                    && read != stored
                    && !(read.is_numeric() && stored.is_numeric())
                {
                    cx.warn(format!(
                        "the field {} of {} was skipped, because its type is {stored} and the statement reads it as \
                         {read}; select it in a statement for that measurement alone",
                        key.name, named.name
                    ));
                }
            }
        }
        input.subqueries.iter().try_for_each(|inner| warn_of_skipped_fields(cx, inner, sources))?;
    }
    Ok(())
}
