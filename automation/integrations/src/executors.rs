//! The calls that only executors may make.

use engine::Session;
use futures::future::BoxFuture;
use mnode::IntegrationChange;
use model::dead_letter::{RetryCall, RetryPage};
use model::executor::{Event, Orders, Process, Report};
use model::integration::IntegrationId;
use model::source_pack::{Outcome, Pack, SessionCall, WalEpoch};
use model::{Code, Error, Release, Result};
use routing::MetadataChange;

use crate::service::Integrations;

impl Integrations {
    /// Describes an executor in this process.
    pub fn executor_process(&self) -> Process {
        Process {
            address: self.engine.endpoint().to_owned(),
            roles: "mnode,vnode,gateway,executor".into(),
            release: Release::current(),
        }
    }

    /// Passes an executor's report to the mnode, and waits for its orders.
    ///
    /// # Errors
    /// [`Code::NoPrivilege`] for any other session, or if the mnode has no leader.
    #[inline(never)]
    pub fn executor_sync<'a>(
        &'a self,
        session: &'a Session,
        report: Report,
    ) -> BoxFuture<'a, Result<Orders>> {
        Box::pin(async move {
            require_executor(session)?;
            tokio::select! {
                biased;
                orders = self.engine.mnode().executor_sync(report) => orders,
                () = self.engine.shutting_down() => Err(Error::of(Code::ShuttingDown)),
            }
        })
    }

    /// Stores a pack of a source, and returns one outcome for each message.
    ///
    /// # Errors
    /// [`Code::NoPrivilege`] for any other session, or as [`mappings::SourceWriter::write`].
    #[inline(never)]
    pub fn ingest<'a>(&'a self, session: &'a Session, pack: Pack) -> BoxFuture<'a, Result<Vec<Outcome>>> {
        Box::pin(async move {
            require_executor(session)?;
            self.sources_writer.write(pack).await
        })
    }

    /// Makes the rows and dead letters of a source survive a power loss.
    ///
    /// # Errors
    /// [`Code::NoPrivilege`] for any other session, or as [`mappings::SourceWriter::make_durable`].
    #[inline(never)]
    pub fn make_durable<'a>(
        &'a self,
        session: &'a Session,
        source: IntegrationId,
    ) -> BoxFuture<'a, Result<WalEpoch>> {
        Box::pin(async move {
            require_executor(session)?;
            self.sources_writer.make_durable(source).await
        })
    }

    /// Returns whether an MQTT source has subscribed in a session before, and stores that it has if the call says so.
    ///
    /// # Errors
    /// [`Code::NoPrivilege`] for any other session, or if the mnode has no leader.
    #[inline(never)]
    pub fn source_session<'a>(
        &'a self,
        session: &'a Session,
        call: SessionCall,
    ) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            require_executor(session)?;
            self.engine.await_metadata().await?;
            let SessionCall { source: id, name, has_subscribed } = call;
            let metadata = self.engine.metadata();
            let Some(inbound) = metadata.integration_by_id(id).and_then(|it| it.inbound.as_ref()) else {
                return Ok(false);
            };
            let is_known = inbound.sessions.contains(&name);
            if has_subscribed && !is_known {
                let change = MetadataChange::Integration(IntegrationChange::AddSession { id, name });
                self.engine.change_metadata(session, change).await?;
            }
            Ok(is_known)
        })
    }

    /// Reads the dead letters that are marked for a retry, or stores what has become of them.
    ///
    /// # Errors
    /// [`Code::NoPrivilege`] for any other session, or if the storage fails.
    #[inline(never)]
    pub fn executor_retry<'a>(
        &'a self,
        session: &'a Session,
        call: RetryCall,
    ) -> BoxFuture<'a, Result<RetryPage>> {
        Box::pin(async move {
            require_executor(session)?;
            self.answer_retry(call).await
        })
    }

    /// Stores events and dead letters.
    ///
    /// # Errors
    /// [`Code::NoPrivilege`] for any other session, or if the write fails. Some may have been stored then.
    #[inline(never)]
    pub fn record_events<'a>(
        &'a self,
        session: &'a Session,
        events: Vec<Event>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            require_executor(session)?;
            self.logs.record_events(events).await
        })
    }
}

fn require_executor(session: &Session) -> Result<()> {
    session.check_open()?;
    if session.is_executor() {
        return Ok(());
    }
    Err(Error::with(Code::NoPrivilege, "the session is not an executor's")
        .hint("start the executor with the cluster secret"))
}
