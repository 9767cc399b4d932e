//! SELECT .. INTO: writes the rows of a SELECT as points, through the engine's writer of line protocol.
//!
//! `collector` gathers the rows into portions, while the portion before is written. A series is written only after its
//! query has taken its snapshot, so a statement that writes to its own source does not read those points.

mod collector;
mod copy;
mod points;

use std::sync::Arc;

use engine::PointOptions;
use futures::future::BoxFuture;
use model::{Code, DatabaseInfo, Error, Result};
use tokio::sync::mpsc;

use self::collector::Collector;
use self::points::Points;
use crate::context::Context;
use crate::output::{Output, Series};
use crate::scalar::Value;
use crate::syntax::ast::SelectInto;
use crate::{select, source};

/// Runs the statement, and writes its result.
pub(crate) async fn run(cx: &Context, into: &SelectInto, output: &mut Output) -> Result<()> {
    let written = write(cx, into).await?;
    output.series(Series { name: "result", tags: &[], columns: &["time".to_owned(), "written".to_owned()] });
    output.row(Some(0), &[Value::Integer(i64::try_from(written).unwrap_or(i64::MAX))]).await
}

/// Runs the statement at `cx.now_ns`, and returns how many points it stored. Its warnings go to `cx`.
/// [`SelectInto::between`] gives it a range of time.
///
/// # Errors
/// If a point is rejected, after all others are written. Any error says how many points were written.
pub(crate) fn write<'a>(cx: &'a Context, into: &'a SelectInto) -> BoxFuture<'a, Result<u64>> {
    Box::pin(async move {
        cx.engine.await_metadata().await?;
        let database = source::writable(cx, cx.database_or(into.target.database.as_deref())?)?;
        let options = PointOptions {
            database: database.name.clone(),
            ttl_days: None,
            table_name_key: None,
            retention_policy: into.target.policy.clone().or_else(|| cx.policy.clone()),
            partial: true,
            errors_max: 1,
        };
        // A write would begin the policy, and so hide a slip such as `db.measurement` for `db..measurement`.
        if let Some(policy) = &options.retention_policy {
            source::require_policy(cx, &database.name, policy).await?;
        }
        let (sender, portions) = mpsc::channel(1);
        let (mut killed, mut tally) = (cx.list_statement(), Tally::default());
        // Only reading is cancelled. A write that has begun is completed, so that the count is right.
        let reading = async {
            let result = tokio::select! {
                biased;
                error = &mut killed => Err(error),
                () = sender.closed() => Ok(()),
                result = read(cx, into, &database, &sender) => result,
            };
            drop(sender);
            result
        };
        let (was_read, was_stored) = tokio::join!(reading, store(cx, options, portions, &mut tally));
        tally.finish(was_stored.and(was_read))
    })
}

async fn read(
    cx: &Context,
    into: &SelectInto,
    database: &DatabaseInfo,
    sender: &mpsc::Sender<Points>,
) -> Result<()> {
    let mut collector = Collector::new(cx, &into.target, database, sender).await?;
    let names = copy::measurements(cx, into).await?;
    if names.len() < 2 {
        select::run_for(cx, &into.select, &mut collector).await?;
    } else {
        for name in &names {
            let narrowed = copy::narrowed(cx, &into.select, name)?;
            select::run_for(cx, &narrowed, &mut collector).await?;
        }
    }
    collector.finish().await
}

async fn store(
    cx: &Context,
    options: PointOptions,
    mut portions: mpsc::Receiver<Points>,
    tally: &mut Tally,
) -> Result<()> {
    while let Some(points) = portions.recv().await {
        cx.session.check_open()?;
        let outcome = cx.engine.write_points(&cx.session, options.clone(), Arc::new(points)).await?;
        tally.written += outcome.accepted;
        tally.dropped += outcome.rejected;
        if tally.first_rejection.is_none() {
            tally.first_rejection = outcome.errors.into_iter().next().map(|point| point.error);
        }
    }
    Ok(())
}

/// What the writes of a statement have done.
#[derive(Default)]
struct Tally {
    written: u64,
    dropped: u64,
    first_rejection: Option<Error>,
}

impl Tally {
    fn finish(self, ended: Result<()>) -> Result<u64> {
        let counts = format!("written={} dropped={}", self.written, self.dropped);
        match (ended, self.first_rejection) {
            (Ok(()), None) => Ok(self.written),
            (Ok(()), Some(first)) => {
                let is_late = first.code() == Code::TimestampOutOfRange;
                let kind = if is_late { "points beyond retention policy: " } else { "" };
                let text = format!("partial write: {kind}{}", first.message());
                Err(Error::text(first.code(), text).about(counts).hint(first.help()))
            }
            (Err(error), None) if self.written == 0 => Err(error),
            (Err(error), _) => {
                Err(error.after_partial_write().about(format_args!("(before that: {counts})")))
            }
        }
    }
}
