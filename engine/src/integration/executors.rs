//! Executor sessions, and the calls that only they may make.

use model::executor::{Event, Orders, Process, Report};
use model::{Code, Error, Result};

use crate::engine::Engine;
use crate::session::Session;

impl Engine {
    /// The session of an executor in this process. It acts as root, does not expire and is not listed in
    /// SHOW CONNECTIONS. Only such a session may use an integration's consumer group.
    pub fn executor_session(&self) -> Session {
        self.auth.executor_session()
    }

    /// Describes an executor in this process.
    pub fn executor_process(&self) -> Process {
        Process { address: self.endpoint.clone(), roles: "mnode,vnode,gateway,executor".into() }
    }

    /// Lets other processes open an executor session by logging in as [`model::executor::EXECUTOR_USER`].
    pub fn accept_executors(&self, password: &str) {
        self.auth.accept_executors(password);
    }

    /// Passes an executor's report to the mnode, and waits for its orders.
    ///
    /// # Errors
    /// [`Code::NoPrivilege`] for any other session, or if the mnode has no leader.
    pub async fn executor_sync(&self, session: &Session, report: Report) -> Result<Orders> {
        require_executor(session)?;
        tokio::select! {
            biased;
            orders = self.mnode.executor_sync(report) => orders,
            () = self.shutting_down() => Err(Error::of(Code::ShuttingDown)),
        }
    }

    /// Stores events and dead letters.
    ///
    /// # Errors
    /// [`Code::NoPrivilege`] for any other session, or if the write fails. Some may have been stored then.
    pub async fn record_events(&self, session: &Session, events: Vec<Event>) -> Result<()> {
        require_executor(session)?;
        let timed = Vec::from_iter(events.into_iter().map(|event| (self.next_event_time_ns(), event)));
        self.store_events(&timed).await
    }

    /// Keeps clients out of the consumer group of an existing integration or queue.
    pub(crate) fn require_group_access(&self, session: &Session, group: &str) -> Result<()> {
        if !session.is_executor() && self.cache.metadata().is_managed_group(group) {
            return Err(Error::with(Code::ManagedGroup, format_args!("group={group}")));
        }
        Ok(())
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
