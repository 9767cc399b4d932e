//! The note of CREATE STREAM on stored source rows that the stream will not process.

use engine::service::STATUS_TIMEOUT;
use engine::{Engine, Outcome, Session, StatementContext};
use model::{Error, Result, Value};
use query::ast::{CreateStream, Query};
use query::source::TimeRange;
use query::stream::{StreamPlan, value_at};
use tokio::time::timeout;

use crate::table::counted;

/// The target's KEEP allows results from `kept_from` on. A count that fails or takes long only makes the note vaguer.
pub(crate) async fn note(
    engine: &Engine,
    session: &Session,
    cx: &StatementContext,
    create: &CreateStream,
    plan: &StreamPlan,
    kept_from: i64,
) -> Option<String> {
    let (left_out, why) = if create.fill_history {
        let first = plan.first_row_from(kept_from);
        let left_out = TimeRange { last_inclusive: first.saturating_sub(1), ..TimeRange::ALL };
        (left_out, ", whose results would be older than KEEP of the target")
    } else if create.translation.is_some() {
        (
            TimeRange::ALL,
            "; to include stored rows, drop the stream and create it with STREAM_OPTIONS(FILL_HISTORY)",
        )
    } else {
        (TimeRange::ALL, "; to include stored rows, drop the stream and create it with FILL_HISTORY 1")
    };
    let count = timeout(STATUS_TIMEOUT, count(engine, session, cx, plan.extent_query(None, left_out))).await;
    let rows = match count {
        Ok(Ok(0)) => return None,
        Ok(Ok(rows)) => counted(rows, "stored row"),
        _ if create.fill_history => return None,
        _ => "the stored rows".to_owned(),
    };
    Some(format!("stream {} will not process {rows} of {}{why}", create.name, plan.source()))
}

/// The first value of an extent query.
pub(crate) async fn count(
    engine: &Engine,
    session: &Session,
    cx: &StatementContext,
    query: Query,
) -> Result<u64> {
    let Outcome::Rows(mut result) = engine.select(session, cx, query).await? else {
        return Err(Error::internal("a stream's query has no result"));
    };
    while let Some(batch) = result.query.next().await.transpose()? {
        if let Some(counts) = batch.columns().first().filter(|_| batch.num_rows() > 0)
            && let Value::Int(rows) = value_at(counts.as_ref(), 0)?
        {
            return Ok(rows.unsigned_abs());
        }
    }
    Ok(0)
}
