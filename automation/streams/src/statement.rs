//! Dispatches the statements on streams, and executes DROP, PAUSE, RESUME and SHOW CREATE STREAM.

use std::collections::BTreeMap;
use std::sync::Arc;

use engine::{Outcome, Session, StatementContext};
use futures::future::BoxFuture;
use mnode::StreamChange;
use model::invariant::Invariant as _;
use model::stream::Stream;
use model::{Code, Error, Result};
use query::ast::{ObjectName, StreamStatement};
use routing::MetadataChange;

use crate::create::{is_in_database, named_database};
use crate::service::Streams;
use crate::vgroups::{fence_stream, source_log_ends};

impl Streams {
    /// Runs a statement that changes a stream or a materialized view.
    #[inline(never)]
    pub fn execute<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        statement: StreamStatement,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            match statement {
                StreamStatement::Create(create) => Box::pin(self.create_stream(session, cx, create)).await,
                StreamStatement::Drop { if_exists, name } => {
                    match self.visible_stream(session, cx, &name, if_exists)? {
                        Some(stream) => self.drop_stream(session, &stream).await,
                        None => Ok(Outcome::Done),
                    }
                }
                StreamStatement::Pause { if_exists, name } => {
                    match self.visible_stream(session, cx, &name, if_exists)? {
                        Some(stream) => self.pause_stream(session, &stream).await,
                        None => Ok(Outcome::Done),
                    }
                }
                StreamStatement::Resume { if_exists, ignore_untreated, name } => {
                    match self.visible_stream(session, cx, &name, if_exists)? {
                        Some(stream) => self.resume_stream(session, &stream, ignore_untreated).await,
                        None => Ok(Outcome::Done),
                    }
                }
                StreamStatement::CreateView(view) => Box::pin(self.create_view(session, cx, view)).await,
                StreamStatement::RefreshView { name } => {
                    let view = self.view(session, cx, &name)?;
                    self.refresh_view(session, cx, view).await.map(|()| Outcome::Done)
                }
                StreamStatement::DropView { if_exists, name } => {
                    let view = match self.view(session, cx, &name) {
                        Err(error) if if_exists && error.code() == Code::StreamNotExist => {
                            return Ok(Outcome::Done);
                        }
                        found => found?,
                    };
                    self.check_view_is_unused(session, &view)?;
                    Box::pin(self.check_view_is_repeatable(session, cx, &view)).await?;
                    self.drop_stream(session, &view).await?;
                    self.drop_view_target(session, cx, name).await
                }
            }
        })
    }

    /// Runs SHOW CREATE STREAM.
    ///
    /// # Errors
    /// Unless the user has created the stream, or is root.
    pub fn show_create(
        &self,
        session: &Session,
        cx: &StatementContext,
        name: &ObjectName,
    ) -> Result<Outcome> {
        let stream =
            self.visible_stream(session, cx, name, false)?.invariant("a missing stream is an error")?;
        self.engine.metadata().privileges(&session.user).require_owner(&stream.owner)?;
        Outcome::text([
            ("stream_name", vec![stream.name.clone()]),
            ("create_sql", vec![query::stream::stream_statement(&stream.sql)]),
            ("time_zone", vec![stream.zone.clone()]),
        ])
    }

    /// The stream or else the view called `name`, if the user may see it. The mnode decides who may change it.
    fn visible_stream(
        &self,
        session: &Session,
        cx: &StatementContext,
        name: &ObjectName,
        if_exists: bool,
    ) -> Result<Option<Arc<Stream>>> {
        let metadata = self.engine.metadata();
        let privileges = metadata.privileges(&session.user);
        let home = named_database(cx, name);
        let visible = || {
            metadata.streams().filter(|stream| {
                privileges.sees_stream(stream) && home.is_none_or(|home| is_in_database(stream, home))
            })
        };
        let named = visible().find(|stream| stream.name == name.name).cloned();
        match named.or_else(|| self.view(session, cx, name).ok()) {
            Some(stream) => Ok(Some(stream)),
            None if if_exists => Ok(None),
            None => Err(Error::with(Code::StreamNotExist, name)
                .hint_case(&name.name, visible().map(|stream| stream.name.as_str()))),
        }
    }

    async fn drop_stream(&self, session: &Session, stream: &Stream) -> Result<Outcome> {
        self.engine
            .change_metadata(session, MetadataChange::Stream(StreamChange::Drop { id: stream.id }))
            .await?;
        Ok(self.stop_stream_writes(&Stream { epoch: u64::MAX, ..stream.clone() }, "dropped").await)
    }

    async fn pause_stream(&self, session: &Session, stream: &Stream) -> Result<Outcome> {
        self.engine
            .change_metadata(session, MetadataChange::Stream(StreamChange::Pause { id: stream.id }))
            .await?;
        let paused = self.engine.metadata().stream_by_id(stream.id).cloned();
        Ok(match paused {
            Some(paused) => self.stop_stream_writes(&paused, "paused").await,
            None => Outcome::Done,
        })
    }

    /// Fences the target. The statement has already taken effect, so a failure is only a note.
    async fn stop_stream_writes(&self, stream: &Stream, state: &str) -> Outcome {
        match fence_stream(&self.engine, stream).await {
            Ok(()) => Outcome::Done,
            Err(error) => Outcome::Noted(format!(
                "stream {} is {state}, but a write that it had begun may still reach the target: {}",
                stream.name,
                error.message()
            )),
        }
    }

    async fn resume_stream(
        &self,
        session: &Session,
        stream: &Stream,
        ignore_untreated: bool,
    ) -> Result<Outcome> {
        self.engine.metadata().privileges(&session.user).require_owner(&stream.owner)?;
        let skip_to = if ignore_untreated {
            source_log_ends(&self.engine, &stream.source_database).await?
        } else {
            BTreeMap::new()
        };
        let change = StreamChange::Resume { id: stream.id, skip_to };
        self.engine.change_metadata(session, MetadataChange::Stream(change)).await.map(|()| Outcome::Done)
    }
}
