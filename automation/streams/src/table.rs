//! `ins_streams`, and the counts for the metrics.

use std::collections::BTreeSet;

use engine::Session;
use engine::service::Kind::{self, Big, Int, Text, Time};
use engine::service::{Cell, STATUS_TIMEOUT, SystemTable};
use futures::future::{BoxFuture, join_all};
use mnode::Database;
use model::stream::{FinalWindows, FutureRows, Stream, StreamProgress};
use model::{Code, Error, Precision, Result, WalHolder, Zone, format_timestamp};
use query::ast::CreateStream;
use query::parser::parse_create_stream;
use query::source::Relation;
use routing::MNODE_GROUP;
use tokio::time::timeout;

use crate::service::Streams;
use crate::source_keep::{SourceKeep, TooLong};
use crate::vgroups::stream_lag;

/// Those of TDengine 3.4, those of 3.3, and then Tidemark's own.
#[rustfmt::skip]
const COLUMNS: &[(&str, Kind)] = &[
    ("stream_name", Text), ("db_name", Text), ("create_time", Time), ("stream_id", Text), ("sql", Text),
    ("status", Text), ("snodeLeader", Int), ("snodeReplica", Int), ("message", Text),
    ("source_db", Text), ("target_db", Text), ("target_table", Text), ("watermark", Big), ("trigger", Text),
    ("source_table", Text), ("owner", Text), ("lag", Big), ("last_error", Text), ("last_error_time", Time),
    ("ignored_rows", Big), ("skipped_results", Big), ("expired_rows", Big), ("untreated_rows", Big), ("past_keep_rows", Big),
    ("held_bytes", Big), ("unread_expires", Time),
    ("future_rows", Big), ("future_table", Text), ("future_time", Time), ("final_changes", Big),
    ("final_until", Time), ("time_zone", Text),
];

impl Streams {
    /// The rows of `ins_streams` that the user may see.
    #[inline(never)]
    pub fn table<'a>(&'a self, session: &'a Session) -> BoxFuture<'a, Result<Relation>> {
        Box::pin(async move {
            let mut table = SystemTable::new(COLUMNS);
            let metadata = self.engine.metadata();
            let privileges = metadata.privileges(&session.user);
            // An empty list needs no mnode leader.
            if !metadata.streams().any(|stream| privileges.sees_stream(stream)) {
                return table.relation("ins_streams");
            }
            // The checkpoints are read before the ends of the logs, so that a lag of 0 covers every earlier write.
            let mut streams = self.engine.mnode().streams().await?;
            streams.retain(|stream| privileges.sees_stream(stream));
            let lags = join_all(streams.iter().map(|stream| self.stream_lag_in_time(stream))).await;
            let mut vgroups = BTreeSet::new();
            for stream in &streams {
                if let Ok(source) = metadata.catalog().database(&stream.source_database) {
                    vgroups.extend(source.info.log_vgroups());
                }
            }
            let holds = self.engine.unread_holds(vgroups).await;
            for (stream, lag) in streams.iter().zip(lags) {
                // The owner of one of its databases learns nothing about the other one.
                let is_own = privileges.require_owner(&stream.owner).is_ok();
                let sees = |database: &str| is_own || privileges.database(database).is_ok();
                let (sees_source, sees_target) =
                    (sees(&stream.source_database), sees(&stream.target_database));
                let of_source = |text: &str| Cell::from(sees_source.then_some(text));
                let of_target = |text: &str| Cell::from(sees_target.then_some(text));
                let error = stream.progress.last_error.as_ref().filter(|_| is_own);
                let options = parse_create_stream(&stream.sql).ok();
                let source = metadata.catalog().database(&stream.source_database).ok();
                let precision = source.map(|source| source.info.options.precision);
                let delay = options.as_ref().zip(precision);
                let delay_ticks =
                    delay.map(|(options, precision)| precision.ticks_from_ns(options.watermark_ns));
                let future = &stream.progress.future;
                let time = |ticks: Option<i64>| {
                    let visible = ticks.zip(precision).filter(|_| sees_source);
                    Cell::from(
                        visible
                            .map(|(ticks, precision)| Cell::TimeMs(precision.convert(ticks, Precision::Ms))),
                    )
                };
                let holder = WalHolder::Stream(stream.id.0);
                let unread =
                    source.filter(|_| sees_source).and_then(|source| holds.total(&holder, &source.info));
                let ignored = &stream.progress.ignored;
                let definition = options.as_ref().zip(source);
                let short_keep = definition.and_then(|(create, source)| too_long(stream, create, source));
                let message = joined([message(stream, &lag, precision), short_keep]);
                table.push([
                    stream.name.as_str().into(),
                    of_source(&stream.source_database),
                    Cell::Time(stream.created_ns),
                    stream.id.to_string().into(),
                    is_own.then(|| query::stream::stream_statement(&stream.sql)).as_deref().into(),
                    status(stream).into(),
                    Cell::Null,
                    Cell::Null,
                    message.filter(|_| is_own).into(),
                    of_source(&stream.source_database),
                    of_target(&stream.target_database),
                    of_target(&stream.target_table),
                    delay_ticks.into(),
                    options.map(|options| options.trigger.to_string()).into(),
                    of_source(&stream.source_table),
                    stream.owner.as_str().into(),
                    lag.ok().into(),
                    error.map(|(_, text)| text.as_str()).into(),
                    error.map(|(time_ns, _)| Cell::Time(*time_ns)).into(),
                    ignored.rows().into(),
                    ignored.skipped_results.into(),
                    ignored.expired_rows.into(),
                    ignored.untreated_rows.into(),
                    ignored.past_keep_rows.into(),
                    unread.map(|unread| unread.held_bytes).into(),
                    unread.and_then(|unread| unread.expires_ns).map(Cell::Time).into(),
                    future.rows.into(),
                    future.table.as_deref().filter(|_| sees_source).into(),
                    time(future.time),
                    stream.progress.finals.changes.into(),
                    time(stream.progress.final_until),
                    stream.zone.as_str().into(),
                ]);
            }
            table.relation("ins_streams")
        })
    }

    /// The name and the checkpoint of each stream, limited to those that the session's user may see. Empty unless
    /// this node leads the mnode, so that the sum over all nodes counts each stream once.
    #[inline(never)]
    pub fn statistics<'a>(
        &'a self,
        session: Option<&'a Session>,
    ) -> BoxFuture<'a, Vec<(String, StreamProgress)>> {
        Box::pin(async move {
            let (metadata, cluster) = (self.engine.metadata(), self.engine.cluster());
            if metadata.streams().next().is_none() || cluster.leader(MNODE_GROUP) != Some(cluster.id()) {
                return Vec::new();
            }
            let Ok(Ok(mut streams)) = timeout(STATUS_TIMEOUT, self.engine.mnode().streams()).await else {
                return Vec::new();
            };
            streams.retain(|stream| {
                session.is_none_or(|session| metadata.privileges(&session.user).sees_stream(stream))
            });
            streams.into_iter().map(|stream| (stream.name, stream.progress)).collect()
        })
    }

    /// A line for each stream that the user may see, and whose window is too long for the KEEP of its source.
    #[must_use]
    pub fn short_keep_notes(&self, session: &Session) -> Vec<String> {
        let metadata = self.engine.metadata();
        let privileges = metadata.privileges(&session.user);
        let visible = metadata.streams().filter(|stream| privileges.sees_stream(stream));
        let notes = visible.filter_map(|stream| {
            let source = metadata.catalog().database(&stream.source_database).ok()?;
            let text = too_long(stream, &parse_create_stream(&stream.sql).ok()?, source)?;
            Some(format!("stream {}: {text}", stream.name))
        });
        notes.collect()
    }

    async fn stream_lag_in_time(&self, stream: &Stream) -> Result<u64> {
        let lag = timeout(STATUS_TIMEOUT, stream_lag(&self.engine, stream)).await;
        lag.unwrap_or_else(|_| Err(Error::text(Code::Unreachable, "a source vgroup does not answer")))
    }
}

const fn status(stream: &Stream) -> &'static str {
    if stream.paused {
        "paused"
    } else if stream.progress.last_error.is_some() {
        "failed"
    } else {
        "ready"
    }
}

/// Why the target may be out of date.
fn message(stream: &Stream, lag: &Result<u64>, precision: Option<Precision>) -> Option<String> {
    let progress = &stream.progress;
    let show = |time: Option<i64>| Some(format_timestamp(time?, precision?, Zone::UTC));
    let finals = left_final(&progress.finals, show(progress.finals.time));
    match (&progress.last_error, lag) {
        // The error of a skipped result stays for long.
        (Some((_, text)), _) => joined([Some(text.clone()), finals]),
        (None, Err(error)) => Some(format!("the lag is unknown: {}", error.message())),
        _ if progress.backfill.is_some() => Some("computing from stored rows".to_owned()),
        _ => joined([
            left_out(progress),
            dated_ahead(&progress.future, show(progress.future.time)),
            finals,
            show(progress.mixture).as_deref().map(mixed_counters),
        ]),
    }
}

fn joined(parts: impl IntoIterator<Item = Option<String>>) -> Option<String> {
    parts.into_iter().flatten().reduce(|left, right| format!("{left}; {right}"))
}

/// `source` is the database of the stream's source.
fn too_long(stream: &Stream, create: &CreateStream, source: &Database) -> Option<String> {
    let found = TooLong::check(
        create,
        source.info.options.precision,
        SourceKeep::of(stream, source).shortest_minutes,
    )?;
    Some(format!("{}, so expired rows stay on disk until their window ends; {}", found.cause, found.remedy))
}

/// `time` is the start of the last such window.
fn left_final(finals: &FinalWindows, time: Option<String>) -> Option<String> {
    let table = finals.table.as_ref().map(|table| format!(" in table {table}")).unwrap_or_default();
    Some(format!(
        "final windows have missed {}, the last{table} at {}: rows near that time are past the source's KEEP, so their \
         results stay as they were",
        counted(finals.changes, "change"),
        time?
    ))
}

/// `time` is that of the latest such reading.
fn mixed_counters(time: &str) -> String {
    format!(
        "each table is one counter, but one seems to have the readings of several devices, the latest at {time}, so its \
         results are wrong: store the column that tells the devices apart as a tag"
    )
}

/// `time` is that of the last future row.
fn dated_ahead(future: &FutureRows, time: Option<String>) -> Option<String> {
    Some(format!(
        "{} dated over a day ahead closed no window, the last in table {} at {}: \
         check the clocks of that device and of the server, and delete wrong rows",
        counted(future.rows, "row"),
        future.table.as_ref()?,
        time?
    ))
}

/// What the stream has left out and no recomputation has applied, and why.
fn left_out(progress: &StreamProgress) -> Option<String> {
    let StreamProgress { ignored, finals, .. } = progress;
    let causes = [
        (
            ignored.expired_rows.saturating_sub(finals.applied_late_rows),
            "late row",
            "because of IGNORE EXPIRED 1",
        ),
        (
            ignored.untreated_rows.saturating_sub(finals.applied_untreated_rows),
            "row",
            "after RESUME STREAM IGNORE UNTREATED",
        ),
        (ignored.past_keep_rows, "row", "older than the target's KEEP"),
        (ignored.skipped_results, "result", "that could not be stored"),
    ];
    let causes = causes.into_iter().filter(|(count, ..)| *count > 0);
    let parts = Vec::from_iter(causes.map(|(count, noun, why)| format!("{} {why}", counted(count, noun))));
    (!parts.is_empty()).then(|| format!("ignored {}", parts.join(", ")))
}

/// `1 row`, `2 rows`
pub(crate) fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
