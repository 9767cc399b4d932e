//! One run of openraft. It starts when the group is opened, and again after a storage error or to step down.

use std::sync::{Arc, Weak};

use model::backup::day_of_version;
use model::{Code, Error, Result};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::RaftError;
use openraft::metrics::RaftServerMetrics;
use openraft::{Config, ServerState, SnapshotPolicy, StepDownPolicy};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{oneshot, watch};

use crate::direct::Direct;
use crate::error::{of_fatal, outcome_unknown};
use crate::log_reader::Recent;
use crate::log_store::LogStore;
use crate::machine::Machine;
use crate::opaque::Opaque;
use crate::options::GroupOptions;
use crate::peer::Peers;
use crate::proposal::StateMachine;
use crate::recovery;
use crate::shared::Shared;
use crate::type_config::TypeConfig;
use crate::types::{LogId, Vote, next_of};

type Raft = openraft::Raft<TypeConfig, Machine>;

/// openraft refuses writes once its leader lease has run out, and only per-group heartbeats would renew it. The lease
/// is therefore endless. Reads never rely on it, and `liveness` decides when a leader is gone.
const LEASE_MS: u64 = 20 * 365 * 24 * 60 * 60 * 1_000;
/// Timeout of a heartbeat that confirms a read.
const HEARTBEAT_TIMEOUT_MS: u64 = 2_000;
/// Timeout of a vote or leader transfer request.
const VOTE_TIMEOUT_MS: u64 = 3_000;

/// What a core is started for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// To serve the members that the log names.
    Serve,
    /// To take other members.
    Grow,
}

pub(crate) struct Core {
    pub(crate) raft: Opaque<Raft>,
    /// If set, it writes the log, and `raft` must not.
    pub(crate) direct: Option<Direct>,
    /// Weak, so that the proposals in it are dropped, and thereby answered, when openraft ends.
    recent: Weak<Mutex<Recent>>,
    is_stopped: watch::Sender<bool>,
    /// Resolves when nothing is applied through this core any more.
    machine_ended: tokio::sync::Mutex<Option<oneshot::Receiver<()>>>,
}

impl Core {
    /// Starts a core over a log that has been [replayed](recovery::replay). A lone voter returns once it leads in a new
    /// term and has applied its own first entry. That needs room on the disk: for the vote, for that entry, and for
    /// padding after an unclean stop.
    ///
    /// # Errors
    /// The first cause that was noted in `shared`, where the storage is why it does not start.
    pub(crate) async fn start(
        shared: &Arc<Shared>,
        state: &Arc<RwLock<dyn StateMachine>>,
        options: &GroupOptions,
        purpose: Purpose,
    ) -> Result<Self> {
        if !shared.wal.unpadded().is_empty() {
            let state = Arc::clone(state);
            let pad = move |shared: &Shared| {
                recovery::pad(shared, &state).and_then(|()| recovery::replay(shared, &state))
            };
            shared.blocking(pad).await.inspect_err(|e| shared.fail(e.clone()))?;
        }
        let stays_alone = purpose == Purpose::Serve && !shared.syncer.is_replicated();
        let purged = hide_jump(shared, purged(shared, stays_alone)).await;
        *shared.purged.lock() = purged.inspect_err(|e| shared.fail(e.clone()))?;
        // As after reading the file, so that a former leader starts as a follower.
        shared.vote.lock().iter_mut().for_each(|vote| vote.committed = false);
        let log = LogStore::new(Arc::clone(shared));
        let recent = Arc::downgrade(&log.reader.recent);
        let (machine, machine_ended) =
            Machine::new(Arc::clone(shared), Arc::clone(state), options.sync_before_apply);
        let is_stopped = watch::Sender::new(false);
        let network = options.replication.network.clone();
        let peers = Peers { shared: Arc::clone(shared), network, is_stopped: is_stopped.subscribe() };
        let raft = Raft::new(shared.node, Arc::new(config(options)?), peers, log, machine).await;
        let raft = raft.map_err(|error| match error {
            RaftError::Fatal(e) => shared.failure_of_life().unwrap_or_else(|| of_fatal(e)),
            RaftError::APIError(e) => Error::internal("invalid raft settings").caused_by(e),
        })?;
        let mut core = Self {
            raft: Box::new(Box::new(raft)),
            direct: None,
            recent,
            is_stopped,
            machine_ended: tokio::sync::Mutex::new(Some(machine_ended)),
        };
        let started = if shared.is_lone_voter() {
            let term = core.lead(shared).await;
            let is_direct = stays_alone && !options.sync_before_apply;
            term.map(|term| core.direct = is_direct.then(|| Direct::start(shared, state, term)))
        } else {
            // The metrics are valid once the core has answered a request.
            core.raft.with_raft_state(|_| ()).await.map_err(of_fatal)
        };
        match started {
            Ok(()) => Ok(core),
            Err(e) => {
                core.stop().await;
                Err(shared.failure_of_life().unwrap_or(e))
            }
        }
    }

    /// Returns the new term.
    async fn lead(&self, shared: &Shared) -> Result<u64> {
        self.raft.trigger().elect(false).await.map_err(of_fatal)?;
        let mut metrics = self.raft.metrics();
        loop {
            {
                let now = metrics.borrow_watched();
                now.running_state.clone().map_err(of_fatal)?;
                let applied_term = now.last_applied.map(|applied| applied.leader_id.term);
                if now.state == ServerState::Leader
                    && now.vote.committed
                    && applied_term == Some(now.current_term)
                {
                    tracing::info!(group = shared.group, term = now.current_term, "raft group became leader");
                    return Ok(now.current_term);
                }
            }
            metrics.changed().await.map_err(|_| Error::of(Code::ShuttingDown))?;
        }
    }

    /// The stored vote, and whether this node leads with it.
    pub(crate) fn vote(&self) -> (Vote, bool) {
        let metrics = self.raft.server_metrics();
        let now = metrics.borrow_watched();
        let is_own = now.vote.committed && now.vote.leader_id.voted_for == now.id;
        (now.vote, is_own && now.state == ServerState::Leader)
    }

    /// Resolves once the vote, the role or the members differ from those of now. Fails if the core has ended.
    pub(crate) fn watch_role(&self) -> impl Future<Output = Result<()>> + use<> {
        // The metrics also change with each append that a follower receives.
        let role = |now: &RaftServerMetrics<TypeConfig>| RaftServerMetrics {
            last_leader_contact: None,
            ..now.clone()
        };
        let mut metrics = self.raft.server_metrics();
        let seen = role(&metrics.borrow_and_update());
        async move {
            while role(&metrics.borrow_and_update()) == seen {
                metrics.changed().await.map_err(|_| Error::of(Code::ShuttingDown))?;
            }
            Ok(())
        }
    }

    pub(crate) fn last_log_id(&self) -> Option<LogId> {
        self.raft.data_metrics().borrow_watched().last_log
    }

    /// The last record that `node` is known to have, on a leader.
    pub(crate) fn matched(&self, node: u64) -> Option<LogId> {
        *self.raft.data_metrics().borrow_watched().replication.as_ref()?.get(&node)?
    }

    /// Fails the proposals that are in the log and not applied, after leadership has ended.
    pub(crate) fn abandon_proposals(&self, shared: &Shared) {
        if let Some(recent) = self.recent.upgrade() {
            let applied_next = shared.progress.lock().next();
            recent.lock().abandon(applied_next, || outcome_unknown(shared.group));
        }
    }

    /// Ends the core and waits until nothing of it is left that could write or apply.
    pub(crate) async fn stop(&self) {
        if let Some(direct) = &self.direct {
            direct.stop().await;
        }
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "raft core did not shut down cleanly");
        }
        self.is_stopped.send_replace(true);
        // What was committed is still applied and answered: the machine works off its queue before it ends.
        let mut machine_ended = self.machine_ended.lock().await;
        if let Some(ended) = &mut *machine_ended {
            let _ = ended.await; // never sent to: resolves when the sender is dropped
        }
        *machine_ended = None;
        if let Some(recent) = self.recent.upgrade() {
            recent.lock().close();
        }
    }
}

/// Where openraft's log begins, unless it has a jump. Followers can catch up from the whole retained log. Without any,
/// openraft is shown only what follows the floor, because it searches its log for term boundaries when it starts.
fn purged(shared: &Shared, stays_alone: bool) -> Option<LogId> {
    let floor = (*shared.floor.lock()).min(shared.progress.lock().applied);
    let hidden = floor.filter(|floor| stays_alone && floor.index < shared.wal.next_version().get());
    hidden.max(shared.before_first())
}

/// Raises `purged` to the jump of the last restore. openraft needs an entry at every index: across a jump, its search for
/// term boundaries never ends.
async fn hide_jump(shared: &Arc<Shared>, purged: Option<LogId>) -> Result<Option<LogId>> {
    let jumped_over = day_of_version(shared.wal.next_version()).prev();
    match jumped_over.filter(|version| *version >= next_of(purged)) {
        Some(version) => {
            Ok(purged.max(shared.blocking(move |shared| recovery::jump_over(shared, version)).await?))
        }
        None => Ok(purged),
    }
}

/// openraft's settings. It runs no timer and does nothing by count: `driver` triggers elections and heartbeats, and
/// checkpoints and retention are the state machine's.
fn config(options: &GroupOptions) -> Result<Config> {
    let config = Config {
        cluster_name: options.group.to_string(),
        heartbeat_interval: HEARTBEAT_TIMEOUT_MS,
        election_timeout_min: VOTE_TIMEOUT_MS,
        election_timeout_max: LEASE_MS,
        max_payload_entries: 4_096,
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: 0,
        enable_tick: false,
        enable_heartbeat: false,
        enable_elect: false,
        // A leader hands over before it is removed.
        removed_leader_step_down: StepDownPolicy::Never,
        // A rebuilt replica has every committed record, but may lack later ones that it had acknowledged.
        allow_log_reversion: Some(true),
        enable_leader_restore: Some(false),
        ..Config::default()
    };
    config.validate().map_err(|e| Error::internal("invalid raft settings").caused_by(e))
}
