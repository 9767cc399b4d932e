//! Materialized views. Each is a stream and its target, and `query::stream` translates between the two.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use engine::service::Purpose;
use engine::{Outcome, Session, StatementContext};
use model::stream::{Stream, StreamId};
use model::{Code, Error, Result, SqlDialect, Version, VgroupId, quote_name};
use query::ast::{CreateMaterializedView, ObjectName, Statement};
use query::parser::parse_query;
use query::stream::{Partitioning, StreamPlan, ViewStream, translate_view, view_statement, view_stream_name};
use tokio::time::timeout;

use crate::service::Streams;
use crate::source_keep::SourceKeep;
use crate::stored_rows;
use crate::table::counted;
use crate::vgroups::{source_log_ends, stream_lag, vgroup_lag};

/// How often a waiting statement looks at the checkpoint, which changes at most this often.
const POLL_PERIOD: Duration = Duration::from_millis(100);

impl Streams {
    pub(crate) async fn create_view(
        &self,
        session: &Session,
        cx: &StatementContext,
        view: Box<CreateMaterializedView>,
    ) -> Result<Outcome> {
        let (name, waits) = (view.name.clone(), view.waits);
        let database = cx.database_of(&name)?.to_owned();
        self.engine.require_write(session, &database).map_err(|error| error.or_at(name.at.0))?;
        if view.or_replace
            && let Ok(old) = self.view(session, cx, &name)
        {
            return Box::pin(self.replace_view(session, cx, view, old)).await;
        }
        // DROP MATERIALIZED VIEW drops the target, so a view must not take over a table.
        if self.engine.find(&database, &name.name).await?.is_some() {
            if view.if_not_exists {
                return Ok(Outcome::Noted(format!("{name} exists, nothing was changed")));
            }
            return Err(Error::with(Code::TableExists, &name).or_at(name.at.0));
        }
        let source = view.query.source();
        let relations = self.engine.relations(session, cx, &source, Purpose::Read).await?;
        let planner = self.engine.plan_session(session, cx);
        let streams = Vec::from_iter(self.engine.metadata().streams().cloned());
        let translate = async move {
            let translated = translate_view(&view, &database, &relations, &planner)?;
            if let Some(writer) =
                streams.iter().find(|stream| Some(stream.target_uid) == translated.source_relation)
            {
                let checked = translated.check_source_windows(writer, planner.now_ns);
                checked.map_err(|error| error.with_place(view.query_at.0))?;
            }
            Ok(translated)
        };
        let ViewStream { create, zone, plan, .. } = self.engine.on_query_thread(translate).await?;

        let own_cx =
            StatementContext { zone, dialect: SqlDialect::Tdengine, is_postgres: false, ..cx.clone() };
        let created = Box::pin(self.create_stream(session, &own_cx, Box::new(create))).await;
        let created = created.map_err(|error| error.with_place(name.at.0))?;
        let stream = self.view(session, cx, &name)?;
        let side = if plan.closes_right() { "right, so a row at their end belongs to them" } else { "left" };
        let mut notes = vec![format!(
            "materialized view {name} has the time zone {}, and its windows are closed {side}",
            stream.zone
        )];
        if plan.has_utc_hours() && zone != model::Zone::UTC {
            notes.push(
                "its windows are aligned to UTC; `tidemark manual recipes` shows how to keep local shifts"
                    .to_owned(),
            );
        }
        notes.extend(self.shared_range_note(&stream, &plan));
        if let Outcome::Noted(note) = created {
            notes.push(note);
        }
        // The view exists, so the statement must not fail any more.
        if waits && let Err(error) = self.refresh_view(session, cx, stream).await {
            notes.push(format!("its results are not complete yet: {error}"));
        }
        Ok(Outcome::Noted(notes.join("\n")))
    }

    /// Says that the source's tables have their final windows in common.
    fn shared_range_note(&self, view: &Stream, plan: &StreamPlan) -> Option<String> {
        let reads_results =
            self.engine.metadata().streams().any(|stream| stream.target_uid == view.source_uid);
        let is_shared =
            plan.has_child_tables() && (reads_results || plan.partitioning() != Partitioning::PerTable);
        let remedy = if reads_results { "" } else { "; to avoid that, group by tbname and tags only" };
        is_shared.then(|| {
            format!(
                "once rows of {} expire, all its tables share one range of final windows, and a new table's history \
                 in that range is ignored{remedy}",
                view.source_table
            )
        })
    }

    /// Runs SHOW CREATE MATERIALIZED VIEW.
    ///
    /// # Errors
    /// Unless the user has created the view, or is root.
    pub fn show_create_view(
        &self,
        session: &Session,
        cx: &StatementContext,
        name: &ObjectName,
    ) -> Result<Outcome> {
        let stream = self.view(session, cx, name)?;
        self.engine.metadata().privileges(&session.user).require_owner(&stream.owner)?;
        Outcome::text([
            ("view_name", vec![stream.target_table.clone()]),
            ("create_sql", vec![view_statement(&stream)?]),
        ])
    }

    /// The stream of the view `name`, if the user may see it.
    pub(crate) fn view(
        &self,
        session: &Session,
        cx: &StatementContext,
        name: &ObjectName,
    ) -> Result<Arc<Stream>> {
        let (database, metadata) = (cx.database_of(name)?, self.engine.metadata());
        let stream = metadata.stream(&view_stream_name(database, &name.name)).filter(|stream| {
            stream.target_database == database
                && stream.target_table == name.name
                && metadata.privileges(&session.user).sees_stream(stream)
        });
        stream.cloned().ok_or_else(|| {
            Error::text(Code::StreamNotExist, format!("materialized view {name} does not exist"))
                .hint("SHOW STREAMS lists each one that you own as database.name")
                .or_at(name.at.0)
        })
    }

    /// Returns once the view has all earlier writes. The streams that feed it go first, because its lag leaves them out.
    pub(crate) async fn refresh_view(
        &self,
        session: &Session,
        cx: &StatementContext,
        view: Arc<Stream>,
    ) -> Result<()> {
        let chain = {
            let metadata = self.engine.metadata();
            let writer = |reader: &Arc<Stream>| {
                let writer = metadata.streams().find(|stream| stream.target_uid == reader.source_relation());
                writer.filter(|stream| metadata.privileges(&session.user).sees_stream(stream)).cloned()
            };
            Vec::from_iter(std::iter::successors(Some(view), writer))
        };
        for stream in chain.iter().rev() {
            self.await_stream(stream.id, cx.now_ns).await?;
        }
        Ok(())
    }

    /// Fails if the stream is paused, or has had an error since `since_ns`.
    async fn await_stream(&self, id: StreamId, since_ns: i64) -> Result<()> {
        let mut ends: BTreeMap<VgroupId, Version> = BTreeMap::new();
        loop {
            let stream = self.engine.mnode().streams().await?.into_iter().find(|stream| stream.id == id);
            let stream = stream.ok_or_else(|| Error::of(Code::StreamNotExist))?;
            let stopped = |state: &str| Error::with(Code::StreamStopped, format!("{} {state}", stream.name));
            if stream.progress.last_error.as_ref().is_some_and(|(time_ns, _)| *time_ns >= since_ns) {
                return Err(stopped("has failed"));
            }
            // A split replaces a vgroup.
            if !ends.keys().eq(stream.progress.offsets.keys()) {
                ends = source_log_ends(&self.engine, &stream.source_database).await?;
            }
            if stream_lag(&self.engine, &stream).await? == 0 || self.has_passed(&stream, &ends).await? {
                return Ok(());
            }
            if stream.paused {
                return Err(stopped("is paused"));
            }
            if timeout(POLL_PERIOD, self.engine.shutting_down()).await.is_ok() {
                return Err(Error::of(Code::ShuttingDown));
            }
        }
    }

    /// Whether a checkpoint from after `ends` has all changes before them. Under steady writes, the lag may never be 0.
    async fn has_passed(&self, stream: &Stream, ends: &BTreeMap<VgroupId, Version>) -> Result<bool> {
        let mut is_newer = false;
        for (vgroup, end) in ends {
            let Some(&offset) = stream.progress.offsets.get(vgroup) else { return Ok(false) };
            if offset < *end && vgroup_lag(&self.engine, stream, *vgroup, offset).await? > 0 {
                return Ok(false);
            }
            is_newer |= offset > *end;
        }
        Ok(is_newer && stream.progress.backfill.is_none())
    }

    /// Refuses now what DROP STABLE would refuse once the view's stream is gone.
    pub(crate) fn check_view_is_unused(&self, session: &Session, view: &Stream) -> Result<()> {
        self.engine.require_write(session, &view.target_database)?;
        let metadata = self.engine.metadata();
        let readers =
            Vec::from_iter(metadata.streams().filter(|stream| stream.source_relation() == view.target_uid));
        if !readers.is_empty() {
            let seen =
                readers.into_iter().filter(|stream| metadata.privileges(&session.user).sees_stream(stream));
            return Err(Error::of(Code::StreamMustDrop)
                .naming(seen.map(|stream| stream.name.as_str()))
                .hint("first drop the materialized views and streams that read this view"));
        }
        let database = metadata.catalog().database(&view.target_database)?.info.id;
        if metadata.catalog().topics_of(database).any(|topic| topic.stable == Some(view.target_uid)) {
            return Err(Error::of(Code::TopicMustDrop));
        }
        Ok(())
    }

    /// Refuses to drop results whose rows are past the source's KEEP, because nothing can compute them again.
    pub(crate) async fn check_view_is_repeatable(
        &self,
        session: &Session,
        cx: &StatementContext,
        view: &Stream,
    ) -> Result<()> {
        let source = Arc::clone(self.engine.cache().catalog().database(&view.source_database)?);
        let minutes = SourceKeep::of(view, &source).shortest_minutes;
        let kept_from = *source.info.options.accepted_ticks_within(minutes, cx.now_ns).start();
        let target = format!("{}.{}", quote_name(&view.target_database), quote_name(&view.target_table));
        let query = parse_query(&format!("SELECT COUNT(*) FROM {target} WHERE _rowts < {kept_from}"))?;
        let own_cx = StatementContext { dialect: SqlDialect::Tdengine, is_postgres: false, ..cx.clone() };
        let results = stored_rows::count(&self.engine, session, &own_cx, query).await?;
        if results == 0 {
            return Ok(());
        }
        let text = format!(
            "nothing was dropped, because the view has {} from rows past the KEEP of {}, which cannot be computed again",
            counted(results, "result"),
            view.source_table
        );
        Err(Error::text(Code::InvalidOperation, text).hint(format!(
            "DROP STREAM {} stops the view and keeps its results; DROP STABLE {target} then deletes them",
            quote_name(&view.name)
        )))
    }

    pub(crate) async fn drop_view_target(
        &self,
        session: &Session,
        cx: &StatementContext,
        name: ObjectName,
    ) -> Result<Outcome> {
        let statement = Statement::DropStable { if_exists: true, name, cascades: false };
        let dropped = self.engine.execute_parsed(session, cx, statement).await;
        dropped.map_err(|error| error.about("(the view's stream is dropped; DROP STABLE drops its results)"))
    }
}
