//! Deletes the objects of the cold store that no node uses. Only the mnode's leader does that.
//!
//! A vnode never deletes an object, because replicas, the children of a split and backups share them.
//!
//! Highest first: `alone` serves a single node, this file runs sweeps periodically, `round` is one sweep, `census` finds the
//! names that a node uses, `plan` makes the decisions, and `format` fixes what a sweep keeps in the store. `probe` runs
//! on every node, and finds the end of an outage.

pub(super) mod alone;
mod census;
mod format;
mod plan;
mod probe;
mod round;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Weak};
use std::time::Duration;

use mnode::Metadata;
use model::{Clock as _, Code, Error, Result};
use parking_lot::Mutex;
use rand::RngExt as _;
use routing::SystemClock;
use tokio::sync::watch;
use tokio::time::sleep;

pub(crate) use self::census::{Census, Scope};
pub(crate) use self::round::SweepContext;
use self::round::{Round, Swept};
use super::tier::Tier;
use super::tier::marker::MarkerSource;
use super::vnodes::Vnodes;

/// The first sweep does not wait for a whole period, or a server that restarts more often would never sweep.
const FIRST_PAUSE_MAX: Duration = Duration::from_mins(1);
/// After a sweep that has stopped, and on a node that does not lead.
const RETRY_PAUSE_MAX: Duration = Duration::from_mins(5);

/// The latest sweep of this node.
#[derive(Clone, Debug)]
pub(crate) struct LastSweep {
    pub ended_ns: i64,
    /// What it did, or why it stopped.
    pub note: String,
}

/// One node's part in the sweeps.
#[derive(Debug)]
pub(crate) struct Sweeper {
    vnodes: Arc<Vnodes>,
    clock: Arc<SystemClock>,
    last: Mutex<Option<LastSweep>>,
}

impl Sweeper {
    pub fn new(vnodes: Arc<Vnodes>, clock: Arc<SystemClock>) -> Self {
        Self { vnodes, clock, last: Mutex::default() }
    }

    pub fn last(&self) -> Option<LastSweep> {
        self.last.lock().clone()
    }

    /// Answers the leader. A node without a tier answers too, because it can hold stubs.
    pub async fn census(&self, scope: Scope) -> Result<Census> {
        census::take(&self.vnodes, &self.clock, scope).await
    }

    /// Sets where an upload requests the marker if the store has none.
    pub fn set_marker_source(&self, source: Weak<dyn MarkerSource>) {
        if let Some(tier) = self.vnodes.tier() {
            tier.marked.set_source(source);
        }
    }

    /// Writes the store's marker, unless files were moved to another store. This node must lead the mnode.
    pub async fn write_marker(&self, context: &dyn SweepContext) -> Result<()> {
        let dnode = self.vnodes.dnode();
        let tier = self.vnodes.tier().ok_or_else(|| {
            Error::with(
                Code::TieringNotConfigured,
                format_args!("the mnode's leader has no store: dnode={dnode}"),
            )
        })?;
        self.round(tier, context)?.write_marker().await
    }

    /// Gives the tier its store id, probes it, and sweeps while this node leads. Ends when `stop` is set or dropped.
    pub async fn run(
        &self,
        context: &dyn SweepContext,
        mut metadata: watch::Receiver<Arc<Metadata>>,
        mut stop: watch::Receiver<bool>,
    ) {
        let Some(tier) = self.vnodes.tier() else { return };
        let sweeping = async {
            let known = metadata
                .wait_for(|metadata| metadata.store_id().is_some())
                .await
                .ok()
                .and_then(|metadata| metadata.store_id());
            if let Some(store_id) = known {
                tier.cold.set_store_id(store_id);
                tokio::join!(
                    self.protect_inherited(tier, store_id),
                    self.sweep_periodically(tier, context),
                    probe::run(&self.vnodes, &tier.cold)
                );
            }
            // Also without sweeps, because the caller's `context` serves the uploads.
            std::future::pending::<()>().await;
        };
        let stopped = async { drop(stop.wait_for(|stop| *stop).await) };
        tokio::select! {
            biased;
            () = stopped => {}
            () = sweeping => {}
        }
    }

    /// Repeats [`round::stop_other_sweeps`] until it succeeds. It makes no request unless this server was recovered.
    async fn protect_inherited(&self, tier: &Tier, store_id: u64) {
        loop {
            let outcome = match self.census(Scope::Names).await {
                Ok(census) => round::stop_other_sweeps(&tier.marked, store_id, &census).await,
                Err(error) => Err(error),
            };
            let Err(error) = outcome else { return };
            tracing::warn!(%error, "cannot protect the objects of a recovered server from its old cluster, will retry");
            sleep(RETRY_PAUSE_MAX).await;
        }
    }

    async fn sweep_periodically(&self, tier: &Tier, context: &dyn SweepContext) {
        let period = Duration::from_millis(tier.settings.sweep_period_ms);
        if period.is_zero() {
            return;
        }
        let mut pause = period.min(FIRST_PAUSE_MAX);
        loop {
            sleep(pause).await;
            let is_done = if context.leads() {
                let outcome = async { self.round(tier, context)?.sweep().await }.await;
                self.record(outcome)
            } else {
                metrics::gauge!("tidemark_tier_sweep_stopped").set(0.0);
                false
            };
            pause = if is_done { period } else { period.min(RETRY_PAUSE_MAX) };
        }
    }

    fn round<'a>(&'a self, tier: &'a Tier, context: &'a dyn SweepContext) -> Result<Round<'a>> {
        let unknown = || Error::with(Code::ColdStoreUnavailable, "the mnode's leader is still starting");
        Ok(Round {
            context,
            store: &tier.marked,
            store_id: tier.cold.store_id().ok_or_else(unknown)?,
            clock: &self.clock,
            unused: Duration::from_millis(tier.settings.unused_ms),
            random: rand::rng().random(),
        })
    }

    /// Returns whether the sweep was completed.
    fn record(&self, outcome: Result<Swept>) -> bool {
        let note = match &outcome {
            Ok(Swept { used, unused, deleted, deleted_bytes }) => {
                metrics::counter!("tidemark_tier_sweeps_total").increment(1);
                metrics::counter!("tidemark_tier_deleted_bytes_total").increment(*deleted_bytes);
                metrics::gauge!("tidemark_tier_unused_objects").set(*unused as f64);
                if *deleted > 0 {
                    tracing::info!(
                        objects = deleted,
                        bytes = deleted_bytes,
                        "deleted unused objects from the cold store"
                    );
                }
                format!("objects in use: {used}, unused: {unused}, deleted: {deleted}")
            }
            Err(error) => format!("stopped: {}; {}", error.message(), error.help()),
        };
        metrics::gauge!("tidemark_tier_sweep_stopped").set(f64::from(u8::from(outcome.is_err())));
        let before =
            self.last.lock().replace(LastSweep { ended_ns: self.clock.now_ns(), note: note.clone() });
        if let Err(error) = &outcome
            && before.is_none_or(|before| before.note != note)
        {
            tracing::warn!(%error, "the sweep of the cold store has stopped");
        }
        outcome.is_ok()
    }
}
