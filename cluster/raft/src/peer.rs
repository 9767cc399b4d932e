//! The other members of a group as openraft calls them.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use model::{Code, Error, Result};
use openraft::EmptyNode;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use crate::checkpoint::LogPosition;
use crate::format::position_of;
use crate::network::Network;
use crate::shared::Shared;
use crate::type_config::TypeConfig;
use crate::types::{LogId, Snapshot, Vote, dnode, next_of};
use crate::wire::{self, Appended, GroupRequest, Request, Voted, WireVote};

/// How long a failed request waits for the follower to come back before openraft retries it.
const READY_WAIT_MAX: Duration = Duration::from_mins(1);
/// The pause before openraft retries a request.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// How often the leader asks a follower whether it has installed a snapshot.
const SNAPSHOT_POLL: Duration = Duration::from_millis(200);

#[derive(Clone)]
pub(crate) struct Peers {
    pub(crate) shared: Arc<Shared>,
    pub(crate) network: Option<Arc<Network>>,
    /// Set when the core stops. openraft does not cancel its appends, which hold proposals and the WAL.
    pub(crate) is_stopped: watch::Receiver<bool>,
}

pub(crate) struct Peer {
    peers: Peers,
    node: u64,
    /// Whether this client sends only empty appends, which openraft neither retries nor expects to make progress.
    is_heartbeat: bool,
}

impl RaftNetworkFactory<TypeConfig> for Peers {
    type Network = Peer;

    async fn new_client(&mut self, node: u64, _: &EmptyNode) -> Peer {
        Peer { peers: self.clone(), node, is_heartbeat: false }
    }

    async fn new_heartbeat_client(&mut self, node: u64, _: &EmptyNode) -> Peer {
        Peer { peers: self.clone(), node, is_heartbeat: true }
    }
}

fn position(id: Option<LogId>) -> Option<LogPosition> {
    id.as_ref().map(position_of)
}

fn unreachable(error: Error) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::new(&error))
}

/// openraft leaves its timeouts to the network.
async fn in_time<T>(option: &RPCOption, call: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::time::timeout(option.hard_ttl(), call).await.map_err(|_| Error::of(Code::Unreachable))?
}

impl Peer {
    async fn call<T: DeserializeOwned>(&self, request: GroupRequest, payloads: &[&Bytes]) -> Result<T> {
        let network = self.peers.network.as_ref().ok_or_else(|| Error::of(Code::Unreachable))?;
        let message = wire::encode_request(&Request::Group(self.peers.shared.group, request), payloads)?;
        network.call(dnode(self.node), message).await
    }

    async fn append(&self, rpc: AppendEntriesRequest<TypeConfig>) -> Result<AppendResult<TypeConfig>> {
        let (term, prev, commit) =
            (rpc.vote.leader_id.term, position(rpc.prev_log_id), position(rpc.leader_commit));
        let (entries, payloads) = wire::encode_entries(&rpc.entries)?;
        match self.call(GroupRequest::Append { term, prev, commit, entries }, &payloads).await? {
            Appended::Success => {
                let last = rpc.entries.last().map(|entry| entry.log_id).or(rpc.prev_log_id);
                if !self.is_heartbeat {
                    self.peers.shared.liveness.lock().note_append(self.node, next_of(last));
                }
                Ok(Ok(last))
            }
            Appended::Conflict => match rpc.prev_log_id {
                Some(log_id) => Ok(Err(AppendError::Conflict { log_id, hint: None })),
                None => Err(wire::malformed("conflict without a previous record")),
            },
            Appended::HigherVote(vote) => match vote.checked()? {
                vote if vote.leader_id.term > term => Ok(Err(AppendError::HigherVote(vote))),
                _ => Err(wire::malformed("vote is not higher")),
            },
        }
    }

    /// Waits until the follower answers a node heartbeat and can write. Retrying by timer instead would cost every group
    /// a log read and a warning each time, for as long as a node is down.
    async fn await_ready(&self) {
        let shared = &self.peers.shared;
        shared.liveness.lock().note_unready(self.node);
        let ready = async {
            loop {
                let answered = shared.answered.notified();
                if shared.liveness.lock().is_ready(self.node) {
                    return;
                }
                answered.await;
            }
        };
        let _ = tokio::time::timeout(READY_WAIT_MAX, ready).await; // the retry finds out
    }

    /// Tells the follower that it needs a snapshot until it has reopened with the record `last`. Returns its vote.
    async fn await_snapshot(&self, term: u64, last: Option<LogPosition>) -> Result<Vote> {
        loop {
            match self.call::<(WireVote, bool)>(GroupRequest::Snapshot { term, last }, &[]).await {
                Ok((vote, has_record)) => {
                    let vote = vote.checked()?;
                    if has_record || vote.leader_id.term > term {
                        return Ok(vote);
                    }
                    tokio::time::sleep(SNAPSHOT_POLL).await;
                }
                Err(_) => self.await_ready().await,
            }
        }
    }
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = ();

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        if self.is_heartbeat {
            return in_time(&option, self.append(rpc)).await.map_err(unreachable);
        }
        let shared = &self.peers.shared;
        if rpc.entries.is_empty() && next_of(rpc.prev_log_id) < shared.wal.first_version() {
            // The failure ends this replication stream. After the purge, openraft continues with `full_snapshot`.
            shared.liveness.lock().must_purge = true;
            shared.changed.notify_one();
            return Err(unreachable(Error::with(Code::OutOfRange, "follower needs deleted records")));
        }
        let mut is_stopped = self.peers.is_stopped.clone();
        let append = async {
            let appended = self.append(rpc).await;
            if appended.is_err() {
                self.await_ready().await;
            }
            appended
        };
        tokio::select! {
            biased;
            _ = is_stopped.wait_for(|is_stopped| *is_stopped) => Err(unreachable(Error::of(Code::ShuttingDown))),
            appended = append => appended.map_err(unreachable),
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = GroupRequest::Vote { term: rpc.vote.leader_id.term, last: position(rpc.last_log_id) };
        let voted = async {
            let Voted { vote, is_granted, last } = in_time(&option, self.call(request, &[])).await?;
            let vote = vote.checked()?;
            Ok(VoteResponse::new(vote, wire::checked_id(last, vote.leader_id.term)?, is_granted))
        };
        // A refusal has the same effect as an error, which openraft would log for every group when a node is down.
        Ok(voted.await.unwrap_or_else(|_: Error| VoteResponse::new(rpc.vote, None, false)))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            installed = self.await_snapshot(vote.leader_id.term, position(snapshot.meta.last_log_id)) => {
                installed.map(SnapshotResponse::new).map_err(|e| StreamingError::Unreachable(Unreachable::new(&e)))
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        // The other voters have no lease to give up.
        if *request.to_node_id() == self.node {
            let (term, last) =
                (request.from_leader().leader_id.term, position(request.last_log_id().copied()));
            in_time(&option, self.call::<()>(GroupRequest::Transfer { term, last }, &[]))
                .await
                .map_err(unreachable)?;
        }
        Ok(Ok(()))
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(RETRY_PAUSE)))
    }
}
