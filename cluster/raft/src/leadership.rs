//! Who leads: the published status, read barriers and leader transfer.

use std::sync::Arc;
use std::time::Duration;

use model::{Code, DnodeId, Error, Result};
use openraft::async_runtime::WatchReceiver;
use openraft::{LinearizerOption, ReadPolicy};
use tokio::time::timeout;

use crate::core::Core;
use crate::error::of_fatal;
use crate::replica::Replica;
use crate::status::{Role, Status};
use crate::types::{MembershipExt, dnode};

/// How long a read waits for a quorum and for the state machine.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a read waits for one round of heartbeats before it sends another.
const ROUND_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a transfer waits for its target to catch up, and then to take over.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);

impl Replica {
    /// Publishes the status, and fails the proposals of a leadership that has ended.
    pub(crate) fn refresh(&self) {
        let mut leads_now = None;
        self.status.send_if_modified(|status| {
            let new = self.observe(status);
            if (new.role == Role::Leader, new.term) != (status.role == Role::Leader, status.term) {
                leads_now = Some(new.role == Role::Leader).filter(|now| *now || status.role == Role::Leader);
            }
            if new.leader != status.leader && self.shared.syncer.is_replicated() {
                let leader = new.leader.map(|leader| leader.0);
                tracing::info!(group = self.shared.group, term = new.term, leader, "raft leader changed");
            }
            std::mem::replace(status, new) != *status
        });
        if let Some(network) = self.network().filter(|_| leads_now.is_some()) {
            network.announce();
        }
    }

    pub(crate) fn observe(&self, old: &Status) -> Status {
        let shared = &self.shared;
        let stored_term = shared.vote.lock().map_or(0, |vote| vote.leader_id.term);
        let running = self.current().map(|core| core.vote());
        let (term, leads) =
            running.map_or((stored_term, false), |(vote, leads)| (vote.leader_id.term, leads));
        // A lone voter leads even without a core, unless a learner with a higher term has deposed it.
        let is_lone = shared.is_lone_voter() && (leads || running.is_none());
        let leads = (leads || is_lone) && !self.is_detached();
        // Consumers read only the leader's log.
        shared.wal.set_evicting(!leads && shared.syncer.is_replicated());
        let has_applied =
            shared.progress.lock().applied.is_some_and(|applied| applied.leader_id.term == term);
        let continued = old.serving_term.filter(|_| is_lone || old.term == term);
        let serving_term = (leads && (is_lone || has_applied)).then(|| continued.unwrap_or(term));
        if !is_lone
            && serving_term.is_none()
            && let Some(core) = &*self.core.read()
        {
            core.abandon_proposals(shared);
        }
        let (members, rank) = (shared.members(), self.rank());
        let mut liveness = shared.liveness.lock();
        liveness.rank = rank;
        liveness.enter_term(term);
        liveness.set_leading(leads.then_some(term));
        let role = match (leads, members.membership().has_voter(shared.node)) {
            (true, _) => Role::Leader,
            (false, false) => Role::Learner,
            (false, true) if liveness.is_candidate => Role::Candidate,
            (false, true) => Role::Follower,
        };
        Status {
            role,
            term,
            leader: if leads { Some(shared.node) } else { liveness.leader() }.map(dnode),
            serving_term,
            voters: members.voter_ids().map(dnode).collect(),
            learners: members.membership().non_write_voter_ids().map(dnode).collect(),
            needs_snapshot: liveness.needs_snapshot && !leads,
        }
    }

    pub(crate) fn serving_term(&self) -> Result<u64> {
        let serving_term = self.status.borrow().serving_term;
        serving_term.ok_or_else(|| self.not_leader())
    }

    pub(crate) fn not_leader(&self) -> Error {
        if self.is_detached() {
            return Error::of(Code::ShuttingDown);
        }
        let leader = self.status.borrow().leader;
        Error::not_leader(self.shared.group, leader.filter(|leader| *leader != dnode(self.shared.node)))
    }

    /// The core of a serving leader. A lone voter's is restarted if it has failed.
    pub(crate) async fn leading(&self) -> Result<Arc<Core>> {
        self.serving_term()?;
        match self.current() {
            Some(core) => Ok(core),
            None if self.shared.is_lone_voter() => self.working().await,
            None => Err(self.not_leader()),
        }
    }

    /// Runs `work` for at most `limit`, and only while this replica serves in the same term.
    pub(crate) async fn while_serving<T>(
        &self,
        limit: Duration,
        work: impl Future<Output = T>,
    ) -> Result<Option<T>> {
        let (term, mut status) = (self.serving_term()?, self.status.subscribe());
        tokio::select! {
            biased;
            done = timeout(limit, work) => Ok(done.ok()),
            () = async { drop(status.wait_for(|status| status.serving_term != Some(term)).await) } => Err(self.not_leader()),
        }
    }

    pub(crate) async fn read_barrier(&self) -> Result<()> {
        self.serving_term()?;
        if self.shared.is_lone_voter() {
            return Ok(());
        }
        let core = self.leading().await?;
        // Boxed, so that the futures of callers stay small.
        let confirmed = Box::pin(self.while_serving(BARRIER_TIMEOUT, self.confirm(&core))).await?;
        confirmed.flatten().ok_or_else(|| self.not_leader())
    }

    /// Confirms the leadership with a quorum and waits until the read index is applied. None if it has ended.
    async fn confirm(&self, core: &Core) -> Option<()> {
        loop {
            let option = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(ROUND_TIMEOUT);
            match core.raft.ensure_linearizable(option).await {
                Ok(_) => return Some(()),
                Err(error) if error.api_error().is_some() && error.forward_to_leader().is_none() => {}
                Err(_) => return None,
            }
        }
    }

    pub(crate) async fn export_barrier(&self) -> Result<()> {
        let term = self.serving_term()?;
        let last = self.shared.wal.next_version().prev();
        self.read_barrier().await?;
        if let Some(before_last) = last.and_then(wal::Version::prev) {
            let applied =
                self.while_serving(BARRIER_TIMEOUT, self.shared.applied.passed(before_last)).await?;
            applied.ok_or_else(|| self.not_leader())?;
        }
        if self.serving_term()? == term { Ok(()) } else { Err(self.not_leader()) }
    }

    pub(crate) async fn transfer_leader(&self, to: Option<DnodeId>) -> Result<()> {
        if to.is_some() && self.status.borrow().leader == to {
            return Ok(());
        }
        let core = self.leading().await?;
        let members = self.shared.members();
        let others = members.voter_ids().filter(|id| *id != self.shared.node);
        let candidates: Vec<u64> = others.filter(|id| to.is_none_or(|to| to == dnode(*id))).collect();
        let group = self.shared.group;
        if let Some(to) = to.filter(|to| !candidates.is_empty() && !self.is_fit(to.0.into())) {
            let detail = format_args!("dnode={to} is unfit to lead group={group}");
            return Err(
                Error::with(Code::DnodeOffline, detail).hint("its disk is full, or SHOW DNODES shows why")
            );
        }
        if candidates.is_empty() {
            return Err(Error::with(
                Code::InvalidPlacement,
                format_args!("no such voter to lead group={group}"),
            ));
        }
        self.transfer_to_one_of(&core, &candidates).await.map(drop)
    }

    /// Hands over to a voter that is fit to lead, if one is ready.
    pub(crate) async fn hand_over_to_fit(self: Arc<Self>) {
        let (members, group) = (self.shared.members(), self.shared.group);
        let others = members.voter_ids().filter(|id| *id != self.shared.node && self.is_fit(*id));
        let ready = Vec::from_iter(others.filter(|id| self.shared.liveness.lock().is_ready(*id)));
        let Some(core) = self.current().filter(|_| !ready.is_empty()) else { return };
        match self.transfer_to_one_of(&core, &ready).await {
            Ok(to) => tracing::info!(group, %to, "this node is unfit to lead, and has handed over"),
            Err(error) => tracing::debug!(group, %error, "cannot hand over"),
        }
    }

    fn is_fit(&self, node: u64) -> bool {
        self.network()
            .is_none_or(|network| network.may_lead(dnode(node)) && !network.is_disk_full(dnode(node)))
    }

    pub(crate) fn has_quorum_with_space(&self, has_space: bool) -> bool {
        let Some(network) = self.network() else { return has_space };
        let (node, members) = (self.shared.node, self.shared.members());
        let is_full = |id: u64| if id == node { !has_space } else { network.is_disk_full(dnode(id)) };
        let answers = |id: u64| network.is_reachable(dnode(id));
        !members.voter_ids().any(|id| is_full(id) && answers(id))
            || members.membership().has_quorum(|id| !is_full(id) && answers(id))
    }

    /// Hands over to the most up-to-date of the voters `candidates`, and returns which. One that is unfit to lead is the
    /// last choice: this node may be stopping, or its disk may be full.
    pub(crate) async fn transfer_to_one_of(&self, core: &Core, candidates: &[u64]) -> Result<DnodeId> {
        let shared = &self.shared;
        let offline = |what: &str| {
            Error::with(
                Code::DnodeOffline,
                format_args!("{what} group={} dnodes={candidates:?}", shared.group),
            )
        };
        // This also makes the followers that have restarted accept this leader, which they must before they succeed it.
        self.read_barrier().await?;
        let ready = candidates.iter().copied().filter(|id| shared.liveness.lock().is_ready(*id));
        let to = ready
            .max_by_key(|id| (self.is_fit(*id), core.matched(*id)))
            .ok_or_else(|| offline("no voter is ready to lead"))?;
        // Proposals wait meanwhile, so that none ends with an unknown outcome.
        let prepare = async {
            let drained = self.drain().await;
            self.await_metrics(core, || core.matched(to) >= core.last_log_id()).await;
            drained
        };
        let drained = self.while_serving(TRANSFER_TIMEOUT, prepare).await?;
        let _drained = drained.ok_or_else(|| offline("the next leader has not caught up"))?;
        // openraft cannot cancel a transfer. If it fails, the driver steps down.
        shared.liveness.lock().begin_transfer();
        core.raft.trigger().transfer_leader(to).await.map_err(of_fatal)?;
        let mut status = self.status.subscribe();
        let has_taken_over =
            async { status.wait_for(|status| status.leader == Some(dnode(to))).await.is_ok() };
        match timeout(TRANSFER_TIMEOUT, has_taken_over).await {
            Ok(true) => Ok(dnode(to)),
            _ => Err(offline("the next leader has not taken over")),
        }
    }

    /// Waits until `holds`, which depends on the progress of replication. The caller bounds the wait.
    pub(crate) async fn await_metrics(&self, core: &Core, holds: impl Fn() -> bool) {
        let mut metrics = core.raft.data_metrics();
        while !holds() {
            if metrics.changed().await.is_err() {
                // The core has stopped, so the term ends and with it the caller's wait.
                std::future::pending::<()>().await;
            }
        }
    }
}
