//! SHOW CONTINUOUS QUERIES, with and without STATUS. Both have a series for each database that the user may read.

use chrono::{DateTime, SecondsFormat};
use mnode::{ContinuousQuery, ContinuousStatus};
use model::Result;

use super::stored;
use crate::context::Context;
use crate::output::{Output, Series};
use crate::scalar::Value;

const STATUS_COLUMNS: [&str; 8] =
    ["name", "owner", "status", "last_run", "points_written", "last_error_time", "last_error", "missed"];

/// Clients rely on InfluxDB's two columns, so a failure is only a warning.
pub(crate) async fn show_queries(cx: &Context, output: &mut Output) -> Result<()> {
    let row = |query: &ContinuousQuery, status: Option<&ContinuousStatus>| {
        if status.is_some_and(|status| status.is_failing) {
            cx.warn(format!(
                "continuous query {} is failing: run SHOW CONTINUOUS QUERIES STATUS",
                query.name
            ));
        }
        Ok(Some(vec![text(&query.name), text(&query.text)]))
    };
    list(cx, &["name", "query"], &row, output).await
}

pub(crate) async fn show_status(cx: &Context, output: &mut Output) -> Result<()> {
    let row = |query: &ContinuousQuery, status: Option<&ContinuousStatus>| {
        status.map(|status| status_row(query, status)).transpose()
    };
    list(cx, &STATUS_COLUMNS, &row, output).await
}

/// Gets a status only if the user owns the query or its database, because an error can have values of another database.
type Row<'a> = dyn Fn(&ContinuousQuery, Option<&ContinuousStatus>) -> Result<Option<Vec<Value>>> + Sync + 'a;

async fn list(cx: &Context, columns: &[&str], row: &Row<'_>, output: &mut Output) -> Result<()> {
    let (metadata, statuses) = (cx.engine.metadata(), cx.engine.mnode().continuous_statuses()?);
    let (privileges, unstarted) = (metadata.privileges(&cx.session.user), ContinuousStatus::default());
    let columns = Vec::from_iter(columns.iter().map(|&column| column.to_owned()));
    for database in cx.engine.visible_databases(&cx.session, |access| access.read) {
        let series = || Series { name: &database.info.name, tags: &[], columns: &columns };
        let mut is_empty = true;
        output.series(series());
        for query in metadata.continuous_queries() {
            if query.database != database.info.id {
                continue;
            }
            let is_owner =
                [&query.owner, &database.creator].iter().any(|it| privileges.require_owner(it).is_ok());
            let status = is_owner.then(|| statuses.get(&query.id).unwrap_or(&unstarted));
            if let Some(values) = row(query, status)? {
                is_empty = false;
                output.row(None, &values).await?;
            }
        }
        if is_empty {
            output.empty_series(series());
        }
    }
    Ok(())
}

fn status_row(query: &ContinuousQuery, status: &ContinuousStatus) -> Result<Vec<Value>> {
    let mut missed = Value::Null;
    if !status.missed.is_empty() {
        let into = stored::parse(&query.text)?.into;
        let fills = status.missed.iter().map(|range| into.between(range.start_ns, range.end_ns).to_string());
        missed = text(&Vec::from_iter(fills).join("; "));
    }
    let written = i64::try_from(status.points_written).unwrap_or(i64::MAX);
    Ok(vec![
        text(&query.name),
        text(&query.owner),
        text(if status.is_failing { "failing" } else { "ok" }),
        time(status.last_run_ns),
        status.last_run_ns.map_or(Value::Null, |_| Value::Integer(written)),
        time(status.last_error_ns),
        status.last_error_ns.map_or(Value::Null, |_| text(&status.last_error)),
        missed,
    ])
}

fn text(value: &str) -> Value {
    Value::String(value.into())
}

fn time(time_ns: Option<i64>) -> Value {
    time_ns.map_or(Value::Null, |time_ns| {
        text(&DateTime::from_timestamp_nanos(time_ns).to_rfc3339_opts(SecondsFormat::Secs, true))
    })
}
