//! The SHOW statements.
//!
//! InfluxDB forgets a series with its last point, and a measurement with its last series. Tables stay when their rows are
//! deleted or expire, so the statements list only those that have rows, unless they cover too many measurements.

mod condition;
mod contents;
mod databases;
mod measurements;
mod series;

use futures::future::BoxFuture;
use model::{Result, invariant};

use crate::context::Context;
use crate::output::{Output, Series};
use crate::plan::TimeRange;
use crate::scalar::{Filter, Value};
use crate::source::{self, Measurement, Tables};
use crate::syntax::ast::{self, Page, Statement, Subject};

/// The most measurements that a statement searches for rows. Each takes a query of about a millisecond.
const SEARCHED_MAX: usize = 200;

/// Runs a SHOW statement.
pub(crate) fn run<'a>(
    cx: &'a Context,
    statement: &'a Statement,
    output: &'a mut Output,
) -> BoxFuture<'a, Result<()>> {
    match statement {
        Statement::ShowDatabases => Box::pin(databases::names(cx, output)),
        Statement::ShowRetentionPolicies { database } => {
            Box::pin(databases::policies(cx, database.as_deref(), output))
        }
        Statement::Show(show) => match &show.subject {
            Subject::Measurements => Box::pin(measurements::run(cx, show, output)),
            Subject::TagKeys => Box::pin(contents::tags(cx, show, None, output)),
            Subject::TagValues(keys) => Box::pin(contents::tags(cx, show, Some(keys), output)),
            Subject::FieldKeys => Box::pin(contents::field_keys(cx, show, output)),
            Subject::Series => Box::pin(series::run(cx, show, output)),
        },
        _ => Box::pin(async { Err(invariant::broken("the statement is a SHOW")) }),
    }
}

/// The time range in which series must have a row to be listed, or `None` if every table is.
fn searched_range(measurements: &[Measurement]) -> Option<TimeRange> {
    (measurements.len() <= SEARCHED_MAX).then_some(TimeRange::ALL)
}

async fn has_rows(cx: &Context, measurement: &Measurement, searched: Option<TimeRange>) -> Result<bool> {
    match searched {
        Some(time) => source::has_rows(cx, measurement, time).await,
        None => Ok(true),
    }
}

/// The tables that pass `filter` and have a row in `searched`, with their values of `keys`.
async fn tables(
    cx: &Context,
    measurement: &Measurement,
    filter: &Filter,
    keys: &[String],
    searched: Option<TimeRange>,
) -> Result<Tables> {
    let mut listed = source::tables(cx, measurement, filter, keys).await?;
    if let Some(time) = searched {
        source::remove_empty(cx, measurement, &mut listed, time).await?;
    }
    Ok(listed)
}

/// The sources without their databases and policies, which InfluxDB ignores when it lists measurements and tags.
fn unqualified(from: &[ast::Measurement]) -> Vec<ast::Measurement> {
    from.iter().map(|source| ast::Measurement { database: None, policy: None, ..source.clone() }).collect()
}

/// The sources, each with a policy: its own, that of the request, or `''` for the default one.
fn in_one_policy(cx: &Context, show: &ast::Show) -> Vec<ast::Measurement> {
    let mut from = show.from.clone();
    if from.is_empty() {
        let name = ast::MeasurementName::Regex(ast::Regex { text: ".".to_owned(), place: show.place });
        from.push(ast::Measurement { database: None, policy: None, name, place: show.place });
    }
    for source in &mut from {
        source.policy.get_or_insert_with(|| cx.policy.clone().unwrap_or_default());
    }
    from
}

/// The positions that LIMIT and OFFSET leave.
fn positions(page: Page) -> std::ops::Range<usize> {
    let size = |count: u64| usize::try_from(count).unwrap_or(usize::MAX);
    size(page.offset)..page.limit.map_or(usize::MAX, |limit| size(page.offset.saturating_add(limit)))
}

fn text(value: &str) -> Value {
    Value::String(value.into())
}

/// Writes the `page` of a series. `values` are row by row, and `columns` is not empty.
async fn write(
    output: &mut Output,
    name: &str,
    columns: &[&str],
    values: &[Value],
    page: Page,
) -> Result<()> {
    let columns: Vec<String> = columns.iter().map(|&column| column.to_owned()).collect();
    output.series(Series { name, tags: &[], columns: &columns });
    let positions = positions(page);
    for row in values.chunks_exact(columns.len()).take(positions.end).skip(positions.start) {
        output.row(None, row).await?;
    }
    Ok(())
}
