//! How a replica answers the other members.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::future::BoxFuture;
use model::{Code, Error, Result};
use openraft::raft::{AppendEntriesRequest, AppendError, TransferLeaderRequest, VoteRequest};
use wal::{Version, WalError};

use crate::core::Core;
use crate::entry::Entry;
use crate::error::{of_fatal, of_raft, of_wal};
use crate::format::position_of;
use crate::network::LocalReplica;
use crate::replica::Replica;
use crate::shared::Shared;
use crate::stall::DiskStanding;
use crate::status::Role;
use crate::type_config::TypeConfig;
use crate::types::{LogId, NOBODY, StoredMembership, Vote};
use crate::wire::{self, Answer, Appended, Claim, GroupRequest, Payload, Voted, WireVote};

/// How long a replica holds back its own campaign for a candidate that it supports.
const SUPPORT_TICKS: u64 = 3;

impl Replica {
    async fn answer_request(&self, from: u64, request: GroupRequest, payload: Payload) -> Result<Bytes> {
        let core = self
            .current()
            .ok_or_else(|| self.shared.failure().unwrap_or_else(|| Error::of(Code::Unreachable)))?;
        if core.direct.is_some() && !matches!(request, GroupRequest::PreVote { .. }) {
            // The sender has been removed, and openraft would answer it from an outdated view of the log.
            let group = self.shared.group;
            return Err(Error::with(
                Code::Conflict,
                format_args!("dnode={from} is no member of group={group}"),
            ));
        }
        match request {
            GroupRequest::Append { term, prev, commit, entries } => {
                let vote = Vote::new_committed(wire::checked_term(term)?, from);
                let (prev_log_id, leader_commit) =
                    (wire::checked_id(prev, term)?, wire::checked_id(commit, term)?);
                let entries = wire::decode_entries(entries, payload, prev_log_id, term)?;
                self.hear_leader(from, term);
                let request = AppendEntriesRequest { vote, prev_log_id, entries, leader_commit };
                wire::encode(&self.append(&core, request).await?)
            }
            GroupRequest::PreVote { last } => {
                if last.is_none() {
                    self.shared.durable_end.note_missing_log(from);
                }
                wire::encode(&self.pre_vote(&core, wire::checked_id(last, u64::MAX)?))
            }
            GroupRequest::Vote { term, last } => {
                let (vote, last_log_id) =
                    (Vote::new(wire::checked_term(term)?, from), wire::checked_id(last, term)?);
                if !self.shared.durable_end.is_covered_by(last_log_id) {
                    return wire::encode(&self.refuse_vote(&core).await?);
                }
                // The candidate has won a pre-vote or been handed the lead. Naming this replica's own vote as the
                // source of a transfer bypasses openraft's endless lease.
                let own_vote =
                    core.raft.with_raft_state(|state| *state.vote_ref()).await.map_err(of_fatal)?;
                let request = VoteRequest { vote, last_log_id, leadership_transfer_from: Some(own_vote) };
                let response = core.raft.vote(request).await.map_err(of_raft)?;
                if response.vote_granted {
                    self.shared.liveness.lock().await_election(0);
                }
                let last = response.last_log_id.as_ref().map(position_of);
                wire::encode(&Voted { vote: response.vote.into(), is_granted: response.vote_granted, last })
            }
            GroupRequest::Snapshot { term, last } => {
                wire::encode(&self.check_snapshot(term, wire::checked_id(last, term)?).await?)
            }
            GroupRequest::Transfer { term, last } => {
                if self.shared.durable_end.lost_tail_end().is_some() {
                    return Err(Error::with(Code::Conflict, "replica may have lost acknowledged records"));
                }
                let leader = Vote::new_committed(term, from);
                let request =
                    TransferLeaderRequest::new(leader, self.shared.node, wire::checked_id(last, term)?);
                let transferred = core.raft.handle_transfer_leader(request).await.map_err(of_fatal)?;
                transferred.map_err(|e| Error::with(Code::Conflict, e))?;
                self.shared.liveness.lock().await_election(0);
                wire::encode(&())
            }
        }
    }

    async fn append(&self, core: &Core, request: AppendEntriesRequest<TypeConfig>) -> Result<Appended> {
        let has_entries = !request.entries.is_empty();
        let known = self.count_known(&request.entries).await?;
        let mut earlier = None;
        let lens = request.entries.iter().skip(known).flat_map(|entry| {
            let schemas = entry.schemas_after(earlier.replace(entry)).iter().map(|schema| schema.bytes.len());
            schemas.chain([entry.body_bytes()])
        });
        let bytes: u64 = lens.map(wal::record_bytes).sum();
        // A full disk then fails this request and not the core.
        let reserved = if bytes > 0 { Some(self.shared.reserve(bytes).await) } else { None };
        let _reservation = reserved.transpose().inspect_err(|_| self.shared.note_poison())?;
        Ok(match core.raft.append_entries(request).await.map_err(of_raft)? {
            Ok(_) => {
                if has_entries {
                    self.set_needs_snapshot(false);
                }
                Appended::Success
            }
            Err(AppendError::Conflict { .. }) => Appended::Conflict,
            Err(AppendError::HigherVote(vote)) => Appended::HigherVote(vote.into()),
        })
    }

    /// How many of `entries` are in the log already, and so need no disk space. A new leader sends such entries until
    /// it knows where the logs agree.
    async fn count_known(&self, entries: &[Entry]) -> Result<usize> {
        if entries.first().is_none_or(|first| first.version() >= self.shared.wal.next_version()) {
            return Ok(0);
        }
        let ids: Vec<LogId> = entries.iter().map(|entry| entry.log_id).collect();
        // Logs that share a record also share all records before it.
        let count =
            move |shared: &Shared| Ok(ids.partition_point(|id| has_record(shared, *id).unwrap_or(false)));
        self.shared.blocking(count).await
    }

    /// Whether this replica would vote for a candidate whose log ends with `last`. It would not while it has a leader.
    fn pre_vote(&self, core: &Core, last: Option<LogId>) -> bool {
        let is_eligible =
            !core.vote().1 && last >= core.last_log_id() && self.shared.durable_end.is_covered_by(last);
        let mut liveness = self.shared.liveness.lock();
        let supports = is_eligible && liveness.leader().is_none();
        if supports {
            liveness.postpone_campaign(SUPPORT_TICKS);
        }
        supports
    }

    /// Says where the log ends, which another replica with a lost tail needs to know.
    async fn refuse_vote(&self, core: &Core) -> Result<Voted> {
        // An empty log never gets a vote, so this changes nothing.
        let request = VoteRequest::new(Vote::new(0, NOBODY), None);
        let response = core.raft.vote(request).await.map_err(of_raft)?;
        let last = response.last_log_id.as_ref().map(position_of);
        Ok(Voted { vote: response.vote.into(), is_granted: false, last })
    }

    async fn check_snapshot(&self, term: u64, last: Option<LogId>) -> Result<(WireVote, bool)> {
        let has_last = match last {
            Some(last) => self.shared.blocking(move |shared| has_record(shared, last)).await?,
            None => true,
        };
        let vote = self.shared.vote.lock().unwrap_or_else(|| Vote::new(0, NOBODY));
        if vote.leader_id.term <= term {
            self.set_needs_snapshot(!has_last);
        }
        Ok((vote.into(), has_last))
    }

    fn set_needs_snapshot(&self, needs_snapshot: bool) {
        if std::mem::replace(&mut self.shared.liveness.lock().needs_snapshot, needs_snapshot)
            != needs_snapshot
        {
            self.shared.changed.notify_one();
        }
    }

    fn hear_leader(&self, node: u64, term: u64) {
        let is_stale = self.shared.vote.lock().is_some_and(|vote| term < vote.leader_id.term);
        if !is_stale && self.shared.liveness.lock().hear_leader(node, term) {
            self.shared.changed.notify_one();
        }
    }
}

impl LocalReplica for Replica {
    fn handle(&self, from: u64, request: GroupRequest, payload: Payload) -> BoxFuture<'_, Result<Bytes>> {
        Box::pin(self.answer_request(from, request, payload))
    }

    fn tick(&self, may_lead: bool, disk: &DiskStanding) {
        self.advance_timeouts(may_lead, disk);
    }

    fn members(&self) -> Arc<StoredMembership> {
        self.shared.members()
    }

    fn claim(&self) -> Option<Claim> {
        let status = self.status.borrow();
        let committed_next = Version(self.shared.committed_next.load(Ordering::Acquire));
        (status.role == Role::Leader).then_some(Claim {
            group: self.shared.group,
            term: status.term,
            committed_next,
        })
    }

    fn answer_claim(&self, from: u64, claim: Claim) -> Option<Answer> {
        self.hear_leader(from, claim.term);
        let applied_next = self.shared.progress.lock().next();
        self.shared.liveness.lock().hear_commit(claim.term, claim.committed_next, applied_next);
        let (vote, _) = self.current()?.vote();
        let is_current = vote == Vote::new_committed(claim.term, from)
            && self.shared.committed_next.load(Ordering::Acquire) >= claim.committed_next.get();
        let can_write = self.shared.liveness.lock().can_write();
        Some(Answer { group: claim.group, term: vote.leader_id.term, is_current, can_write })
    }

    fn note_answer(&self, from: u64, answer: Answer) {
        if self.shared.members().get_node(&from).is_none() {
            return;
        }
        if answer.term <= self.status.borrow().term {
            self.shared.liveness.lock().note_answer(from, answer.can_write);
            self.shared.answered.notify_waiters();
        }
        if !answer.is_current {
            self.needs_heartbeat.store(true, Ordering::Release);
            self.shared.changed.notify_one();
        }
    }

    fn lose_leader(&self, from: u64, term: u64) {
        self.shared.liveness.lock().lose_leader(from, term);
        self.shared.changed.notify_one();
    }
}

/// Whether the leader's record `id` is durable in this replica. One that was purged was committed, and counts. Blocks.
fn has_record(shared: &Shared, id: LogId) -> Result<bool> {
    if id.index >= shared.wal.durable_next().get() {
        return Ok(false);
    }
    match shared.wal.handle().identity(Version(id.index)) {
        Ok(found) => Ok(found.is_some_and(|found| found.term == id.leader_id.term)),
        Err(WalError::Purged { .. }) => Ok(true),
        Err(error) => Err(of_wal(error)),
    }
}
