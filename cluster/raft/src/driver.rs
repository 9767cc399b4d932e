//! The background task of a group on a node with a network: publishes its status, campaigns, hands over, steps down,
//! and restarts a failed core.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use model::{Code, Result};
use tokio::task::JoinSet;
use wal::Version;

use crate::core::Core;
use crate::error::of_fatal;
use crate::format::position_of;
use crate::lost_tail;
use crate::network::Network;
use crate::replica::Replica;
use crate::stall::DiskStanding;
use crate::types::{MembershipExt, dnode};
use crate::wire::{self, GroupRequest, Request};

const PRE_VOTE_TIMEOUT: Duration = Duration::from_millis(500);
/// A core that waits for the disk empties no queue, and must not keep the driver from stepping down.
const TRIGGER_TIMEOUT: Duration = Duration::from_millis(500);
/// The disk space that a candidate needs for its first record.
const CAMPAIGN_BYTES: u64 = 4 << 10;

enum Action {
    Restart,
    StepDown(&'static str),
    HandOver,
    Campaign,
}

impl Replica {
    /// Advances the timeouts, and wakes the driver if one has run out.
    pub(crate) fn advance_timeouts(&self, may_lead: bool, disk: &DiskStanding) {
        let shared = &self.shared;
        shared.liveness.lock().is_unfit = !may_lead;
        shared.liveness.lock().disk.clone_from(disk);
        let committed_next = Version(shared.committed_next.load(Ordering::Acquire));
        let lost_leader = shared.liveness.lock().tick(committed_next, shared.wal.next_version());
        if lost_leader || self.due().is_some() {
            shared.changed.notify_one();
        }
    }

    fn due(&self) -> Option<Action> {
        let shared = &self.shared;
        if shared.is_failed() {
            let can_recover = shared.failure().is_none_or(|error| error.code() != Code::Damaged);
            let is_due =
                shared.syncer.is_replicated() && can_recover && shared.liveness.lock().is_restart_due();
            return is_due.then_some(Action::Restart);
        }
        let members = shared.members();
        let liveness = shared.liveness.lock();
        if let Some(reason) = liveness.reason_to_step_down(shared.node, members.membership()) {
            return Some(Action::StepDown(reason));
        }
        if liveness.is_hand_over_due() {
            return Some(Action::HandOver);
        }
        let is_due = liveness.is_campaign_due();
        drop(liveness);
        // A voter whose removal is not committed may be the only one with a log that can win.
        let votes = || {
            members.membership().has_voter(shared.node)
                || shared.progress.lock().membership.membership().has_voter(shared.node)
        };
        (is_due && votes() && shared.durable_end.lost_tail_end().is_none()).then_some(Action::Campaign)
    }

    /// Runs until the replica is detached.
    pub(crate) async fn drive(self: Arc<Self>, network: Arc<Network>) {
        // A transfer waits for the status that this loop publishes, so it runs as a task of its own.
        let mut hand_over = JoinSet::new();
        let mut resolving = JoinSet::new();
        if self.shared.durable_end.lost_tail_end().is_some() {
            resolving.spawn(lost_tail::resolve(Arc::clone(&self.shared), Arc::clone(&network)));
        }
        while !self.is_detached() {
            let core = self.current();
            let changed = core.as_deref().map(Core::watch_role);
            self.refresh();
            if let Err(error) = self.act(&network, core.as_deref(), &mut hand_over).await {
                tracing::debug!(group = self.shared.group, %error, "raft upkeep failed");
            }
            let has_ended = async {
                match changed {
                    Some(changed) => changed.await.is_err(),
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = self.shared.changed.notified() => {}
                has_ended = has_ended => if let Some(core) = core.filter(|_| has_ended) {
                    self.note_end(&core, model::Error::internal("raft core ended unexpectedly"));
                },
            }
        }
        hand_over.shutdown().await;
        resolving.shutdown().await;
    }

    async fn act(
        self: &Arc<Self>,
        network: &Network,
        core: Option<&Core>,
        hand_over: &mut JoinSet<()>,
    ) -> Result<()> {
        match (self.due(), core) {
            (Some(Action::Restart), _) => {
                self.shared.liveness.lock().note_restart();
                return self.working().await.map(drop);
            }
            (Some(Action::StepDown(reason)), _) => {
                tracing::warn!(group = self.shared.group, reason, "raft leader steps down");
                // The core stops only when the disk returns. The status changes before that, and so must these answers.
                if let Some(core) = core.filter(|_| self.shared.liveness.lock().is_disk_stalled()) {
                    core.abandon_proposals(&self.shared);
                }
                return self.step_down().await;
            }
            (Some(Action::HandOver), _) => {
                self.shared.liveness.lock().note_hand_over();
                hand_over.try_join_next();
                if hand_over.is_empty() {
                    hand_over.spawn(Arc::clone(self).hand_over_to_fit());
                }
            }
            (Some(Action::Campaign), Some(core)) => self.campaign(network, core).await?,
            _ => {}
        }
        let Some(core) = core else { return Ok(()) };
        // A trigger that times out is asked for again, by the follower's next answer.
        let trigger = core.raft.trigger();
        if self.needs_heartbeat.swap(false, Ordering::AcqRel) {
            tokio::time::timeout(TRIGGER_TIMEOUT, trigger.heartbeat())
                .await
                .unwrap_or(Ok(()))
                .map_err(of_fatal)?;
        }
        if std::mem::take(&mut self.shared.liveness.lock().must_purge) {
            // openraft purges up to each new snapshot, which is the part of the log that retention has deleted.
            tokio::time::timeout(TRIGGER_TIMEOUT, trigger.snapshot())
                .await
                .unwrap_or(Ok(()))
                .map_err(of_fatal)?;
        }
        Ok(())
    }

    /// Starts an election if a quorum would support it. The pre-vote keeps a replica that is cut off, behind or removed
    /// from raising the term and deposing a working leader.
    async fn campaign(&self, network: &Network, core: &Core) -> Result<()> {
        let shared = &self.shared;
        let pause = 1 + network.jitter(3);
        shared.liveness.lock().postpone_campaign(pause);
        drop(shared.reserve(CAMPAIGN_BYTES).await?);
        let last = core.last_log_id().as_ref().map(position_of);
        let message =
            wire::encode_request(&Request::Group(shared.group, GroupRequest::PreVote { last }), &[])?;
        let members = shared.members();
        let ask = |node: u64| {
            let answer = network.call::<bool>(dnode(node), message.clone());
            async move { answer.await.unwrap_or(false).then_some(node) }
        };
        let mut answers: FuturesUnordered<_> =
            members.voter_ids().filter(|id| *id != shared.node).map(ask).collect();
        let wins = async {
            let mut supporters = BTreeSet::from([shared.node]);
            while !members.membership().has_quorum(|id| supporters.contains(&id)) {
                supporters.extend(answers.next().await?);
            }
            Some(())
        };
        if tokio::time::timeout(PRE_VOTE_TIMEOUT, wins).await != Ok(Some(())) {
            return Ok(());
        }
        let jitter = network.jitter(5);
        {
            let mut liveness = shared.liveness.lock();
            if liveness.leader().is_some() {
                return Ok(());
            }
            liveness.is_candidate = true;
            liveness.await_election(jitter);
        }
        core.raft.trigger().elect(false).await.map_err(of_fatal)
    }
}
