//! Scopes the leader's work and its volatile state to one Raft term.

use std::sync::Arc;
use std::time::Duration;

use model::{Code, Error, Result};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};
use tracing::{info, warn};

use super::{Inner, cluster, driver};
use crate::state::Command;

/// How often a replica that does not lead looks whether a checkpoint is due.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(2);

/// Leads or follows, as the Raft group decides, until told to stop.
pub(super) async fn run(inner: Arc<Inner>, mut stop: watch::Receiver<bool>) {
    while !*stop.borrow_and_update() {
        match inner.lead() {
            Ok(term) => lead(&inner, term).await,
            Err(_) => follow(&inner).await,
        }
    }
}

async fn lead(inner: &Arc<Inner>, term: u64) {
    if inner.options.replication.network.is_some() {
        info!(term, "this node leads the mnode");
    }
    let cluster = async {
        cluster::run(Arc::clone(inner)).await;
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = driver::run(inner, term) => {}
        () = cluster => {}
    }
    inner.probes.cancel();
    if inner.is_stopping().is_ok() {
        info!(term, "this node no longer leads the mnode");
    }
}

/// Checkpoints until this node leads or stops.
async fn follow(inner: &Inner) {
    let (mut status, mut stop) = (inner.group.status(), inner.stop.subscribe());
    let mut timer = interval(CHECKPOINT_INTERVAL);
    timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while inner.is_stopping().is_ok() && inner.lead().is_err() {
        tokio::select! {
            Ok(()) = status.changed() => {}
            _ = stop.changed() => {}
            _ = timer.tick() => {
                if let Err(error) = inner.checkpoint_if_due().await {
                    warn!(%error, "metadata snapshot failed; will retry");
                }
            }
        }
    }
}

impl Inner {
    /// The term in which this node leads. The coordinator belongs to that term when this returns.
    pub(super) fn lead(&self) -> Result<u64> {
        self.notices.follow_term(|| self.group.serving_term())
    }

    /// Fails if `term` is over. The next leader may still finish what was begun in it.
    pub(super) fn check_term(&self, term: u64) -> Result<()> {
        match self.lead() {
            Ok(current) if current == term => Ok(()),
            _ => self.is_stopping().and(Err(Error::with(Code::OutcomeUnknown, "mnode"))),
        }
    }

    /// Returns when `term` is over.
    pub(super) async fn term_ended(&self, term: u64) {
        let mut status = self.group.status();
        while self.check_term(term).is_ok() {
            if status.changed().await.is_err() {
                // A group that has closed is noticed through `stop`.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Confirms that this node leads, and so has applied every acknowledged change.
    pub(super) async fn read_barrier(&self) -> Result<()> {
        self.group.read_barrier().await?;
        self.lead().map(drop)
    }

    /// Checks a command against the state. A deposed leader's state may be stale, so a refusal must pass a read barrier.
    /// An accepted command needs none, because it is checked again when it is applied.
    pub(super) async fn check(&self, command: &Command) -> Result<()> {
        self.lead()?;
        let check = || self.read(|state| state.check(command));
        if check().is_ok() {
            return Ok(());
        }
        self.read_barrier().await?;
        check()
    }
}
