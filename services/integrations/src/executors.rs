//! The calls that only executors may make.

use engine::Session;
use futures::future::BoxFuture;
use model::executor::{Event, Orders, Process, Report};
use model::{Code, Error, Result};

use crate::service::Integrations;

impl Integrations {
    /// Describes an executor in this process.
    pub fn executor_process(&self) -> Process {
        Process { address: self.engine.endpoint().to_owned(), roles: "mnode,vnode,gateway,executor".into() }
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
