//! A node's connection to its peers: routes messages to its groups, and sends one heartbeat per peer for all of them.
//!
//! A heartbeat lists the groups that the sender leads. It keeps their followers from campaigning, tells every node where
//! the leaders are, and its answer tells the leaders who follows. An idle group therefore sends nothing of its own.
//! The answer also has the time of the peer's clock, whether the peer is fit to lead, and the health of its disk.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use model::{ClockAgreement, Code, DnodeId, Error, Result};
use parking_lot::{Mutex, RwLock};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde::de::DeserializeOwned;
use tokio::sync::Notify;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, MissedTickBehavior};

use crate::clocks::{ComparedClock, Offsets};
use crate::liveness::TICK;
use crate::stall::{DiskHealth, DiskStanding};
use crate::types::{StoredMembership, dnode};
use crate::wire::{self, Answer, Claim, GroupRequest, HeartbeatReply, Payload, Request};

/// The interval of heartbeats.
const HEARTBEAT_TICKS: u64 = 2;
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(2);
/// A peer that has answered no heartbeat for this long is unreachable.
const REACHABLE_TICKS: u64 = 15;
/// For this long after its start, a node that has joined takes over the grace periods of its peers.
const JOINING_TICKS: u64 = 300;
/// The timeout of a request, plus one second per MiB.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Carries messages to the [`Network`] of another node.
#[async_trait]
pub trait Transport: Send + Sync + fmt::Debug {
    /// Returns what [`Network::handle`] returns at `to`. A message is about 1 MiB plus one record at most. It is
    /// the concatenation of its parts, and may arrive in different ones.
    async fn call(&self, to: DnodeId, message: Vec<Bytes>) -> Result<Bytes>;
}

/// An open replica on this node, as the network calls it.
pub(crate) trait LocalReplica: Send + Sync {
    /// Answers a request of the member `from`.
    fn handle(&self, from: u64, request: GroupRequest, payload: Payload) -> BoxFuture<'_, Result<Bytes>>;

    /// Advances the timeouts by one tick.
    fn tick(&self, may_lead: bool, disk: &DiskStanding);

    /// The last membership in the log.
    fn members(&self) -> Arc<StoredMembership>;

    /// What this replica puts in the node's heartbeats.
    fn claim(&self) -> Option<Claim>;

    /// Takes in the claim of the leader `from`.
    fn answer_claim(&self, from: u64, claim: Claim) -> Option<Answer>;

    /// Takes in a follower's answer to this replica's claim.
    fn note_answer(&self, from: u64, answer: Answer);

    /// The node `from` has stopped claiming the leadership that it had in `term`.
    fn lose_leader(&self, from: u64, term: u64);
}

/// One per node: the registry of its groups, their heartbeats, and a failure detector.
pub struct Network {
    node: DnodeId,
    transport: Arc<dyn Transport>,
    groups: RwLock<BTreeMap<u32, Weak<dyn LocalReplica>>>,
    clock: OnceLock<Arc<dyn ComparedClock>>,
    state: Mutex<State>,
    /// Asks for heartbeats before the next interval.
    announce: Arc<Notify>,
    ticker: Mutex<Option<AbortHandle>>,
}

struct State {
    now: u64,
    peers: BTreeSet<DnodeId>,
    answered_at: BTreeMap<DnodeId, u64>,
    /// When the first and the last heartbeat of each node arrived.
    heard_at: BTreeMap<DnodeId, (u64, u64)>,
    /// The terms of the groups in each node's last heartbeat.
    leads: BTreeMap<DnodeId, BTreeMap<u32, u64>>,
    /// When the last heartbeat that each peer has answered was sent, and the peer's term in each group that it claimed.
    answered_terms: BTreeMap<DnodeId, (Instant, BTreeMap<u32, u64>)>,
    /// The peers with a heartbeat in flight.
    sending: BTreeSet<DnodeId>,
    offsets: Offsets,
    /// Whether this node's clock differs from that of a majority.
    is_outvoted: bool,
    /// The last argument of [`Network::set_may_lead`].
    may_lead: bool,
    /// The peers that said in their last answer that they should not lead.
    unfit: BTreeSet<DnodeId>,
    disk: DiskHealth,
    /// From the last answer of each peer.
    peer_disks: BTreeMap<DnodeId, DiskHealth>,
    random: ChaCha8Rng,
}

impl State {
    fn is_reachable(&self, peer: DnodeId) -> bool {
        self.answered_at.get(&peer).is_some_and(|at| self.now - at < REACHABLE_TICKS)
    }

    fn disk_standing(&self) -> DiskStanding {
        let mut standing = DiskStanding { own: self.disk, ..DiskStanding::default() };
        for (peer, disk) in &self.peer_disks {
            if disk.stall().is_some() {
                standing.stalled.insert(u64::from(peer.0));
            } else if self.disk.yields_to(disk) {
                standing.better.insert(u64::from(peer.0));
            }
        }
        standing
    }
}

impl Network {
    /// Starts the heartbeats of `node` on the current tokio runtime. `seed` varies the election timeouts.
    #[must_use]
    pub fn start(node: DnodeId, transport: Arc<dyn Transport>, seed: u64) -> Arc<Self> {
        let state = State {
            now: 0,
            peers: BTreeSet::new(),
            answered_at: BTreeMap::new(),
            heard_at: BTreeMap::new(),
            leads: BTreeMap::new(),
            answered_terms: BTreeMap::new(),
            sending: BTreeSet::new(),
            offsets: Offsets::default(),
            is_outvoted: false,
            may_lead: true,
            unfit: BTreeSet::new(),
            disk: DiskHealth::default(),
            peer_disks: BTreeMap::new(),
            random: ChaCha8Rng::seed_from_u64(seed ^ u64::from(node.0)),
        };
        let groups = RwLock::new(BTreeMap::new());
        let (state, announce, ticker) = (Mutex::new(state), Arc::default(), Mutex::default());
        let network =
            Arc::new(Self { node, transport, groups, clock: OnceLock::new(), state, announce, ticker });
        let ticker = tokio::spawn(run(Arc::downgrade(&network), Arc::clone(&network.announce)));
        *network.ticker.lock() = Some(ticker.abort_handle());
        network
    }

    /// This node.
    #[must_use]
    pub const fn node(&self) -> DnodeId {
        self.node
    }

    /// Answers a message that the authenticated node `from` sent through its [`Transport`].
    ///
    /// # Errors
    /// The message is malformed, its group is not open here, or the group cannot store it.
    #[inline(never)]
    pub fn handle(&self, from: DnodeId, message: Vec<Bytes>) -> BoxFuture<'_, Result<Bytes>> {
        Box::pin(self.answer(from, message))
    }

    async fn answer(&self, from: DnodeId, message: Vec<Bytes>) -> Result<Bytes> {
        if from == self.node {
            return Err(Error::with(
                Code::ClusterMismatch,
                format_args!("two nodes have the id dnode={from}"),
            ));
        }
        match wire::decode_request(message)? {
            (Request::Heartbeat(claims), _) => {
                let reply = HeartbeatReply {
                    answers: self.answer_heartbeat(from, &claims),
                    time_ns: self.read_clock(),
                    grace_left_ns: self.clock.get().map_or(0, |clock| clock.grace_left_ns()),
                    may_lead: self.may_lead(self.node),
                };
                let disk = self.state.lock().disk;
                wire::encode_heartbeat_reply(&reply, disk)
            }
            (Request::Group(group, request), payload) => {
                let closed =
                    || Error::with(Code::Unreachable, format_args!("replica is not open group={group}"));
                let replica = self.replica(group).ok_or_else(closed)?;
                replica.handle(from.0.into(), request, payload).await
            }
        }
    }

    /// Sets the nodes that receive heartbeats, beside the members of the groups that this node leads.
    pub fn set_peers(&self, peers: BTreeSet<DnodeId>) {
        let mut state = self.state.lock();
        if state.peers != peers {
            state.peers = peers;
            self.announce();
        }
    }

    /// Compares `clock` with those of the [peers](Self::set_peers) from now on. While a majority differs from it, this
    /// node [should not lead](Self::set_may_lead). Only the first call counts.
    pub fn compare_clocks(&self, clock: Arc<dyn ComparedClock>) {
        self.clock.get_or_init(|| clock).set_agreement(ClockAgreement::Unchecked);
    }

    /// Tells the peers that this node has no log of `group`. It can get one only from a leader, so a replica that has lost
    /// records must not wait for it before it helps to elect one.
    #[inline(never)]
    pub fn report_missing_log(&self, group: u32) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            // No candidate has an empty log, and every release refuses this without a change of state.
            let request = Request::Group(group, GroupRequest::PreVote { last: None });
            let Ok(message) = wire::encode_request(&request, &[]) else { return };
            let peers = self.state.lock().peers.clone();
            let mut calls = Vec::new();
            for peer in peers {
                if peer != self.node {
                    calls.push(self.exchange(peer, message.clone()));
                }
            }
            // The caller repeats the report for as long as it finds no leader.
            drop(tokio::time::timeout(HEARTBEAT_TIMEOUT, futures::future::join_all(calls)).await);
        })
    }

    /// Sets whether this node is fit to lead. If not, it hands each leadership to a voter that is, takes none over, and
    /// campaigns only in a group that stays without a leader. It still leads where no other node can.
    pub fn set_may_lead(&self, may_lead: bool) {
        self.state.lock().may_lead = may_lead;
    }

    /// Sets how well this node's disk answers. While it is stalled, the node steps down in every group whose other voters
    /// have a quorum with better disks. It is unfit to lead until the disk has been well for a while.
    pub fn set_disk_health(&self, mut disk: DiskHealth) {
        let mut state = self.state.lock();
        disk.is_full = state.disk.is_full;
        state.disk = disk;
    }

    /// Sets whether this node's disk has no space for new rows. Its replicas still vote and append.
    pub fn set_disk_full(&self, is_full: bool) {
        self.state.lock().disk.is_full = is_full;
    }

    /// Whether the last answer of `peer` said that its disk is full.
    pub(crate) fn is_disk_full(&self, peer: DnodeId) -> bool {
        self.state.lock().peer_disks.get(&peer).is_some_and(|disk| disk.is_full)
    }

    /// Those of `nodes`, which may include this one, that answer and have no space for new rows.
    #[must_use]
    pub fn with_full_disks(&self, nodes: &[DnodeId]) -> Vec<DnodeId> {
        let is_full = |node: &DnodeId| {
            if *node == self.node {
                return self.state.lock().disk.is_full;
            }
            self.is_reachable(*node) && self.is_disk_full(*node)
        };
        nodes.iter().copied().filter(is_full).collect()
    }

    /// How long the disk of `node`, which may be this one, has been stalled, as far as the heartbeats tell.
    #[must_use]
    pub fn disk_stall(&self, node: DnodeId) -> Option<Duration> {
        let state = self.state.lock();
        if node == self.node {
            return state.disk.stall();
        }
        state.peer_disks.get(&node).filter(|_| state.is_reachable(node))?.stall()
    }

    /// Whether `node`, which may be this one, is fit to lead, as far as the heartbeats tell.
    #[must_use]
    pub fn may_lead(&self, node: DnodeId) -> bool {
        let state = self.state.lock();
        if node == self.node {
            state.may_lead && !state.is_outvoted && !state.disk.is_suspect()
        } else {
            !state.unfit.contains(&node)
        }
    }

    /// Whether `peer` has answered a heartbeat within the last 1.5 s. True for this node.
    #[must_use]
    pub fn is_reachable(&self, peer: DnodeId) -> bool {
        peer == self.node || self.state.lock().is_reachable(peer)
    }

    /// A moment until which `peer` had entered no term of `group` after `term`, by its last answer to a heartbeat. Only
    /// the group's leader learns it. No successor was elected before the moment that a majority confirms.
    #[must_use]
    pub fn term_confirmed_at(&self, peer: DnodeId, group: u32, term: u64) -> Option<Instant> {
        let state = self.state.lock();
        let (sent_at, terms) = state.answered_terms.get(&peer)?;
        (*terms.get(&group)? <= term).then_some(*sent_at)
    }

    /// Whether every reachable peer has taken in an answer from this node, and so finds it
    /// [reachable](Self::is_reachable) too.
    ///
    /// A node has one heartbeat in flight to each peer, so its second shows this, unless the first answer was lost. Those
    /// of one tick count as one: heartbeats that timed out while this node started arrive together.
    #[must_use]
    pub fn is_seen_by_peers(&self) -> bool {
        let state = self.state.lock();
        let mut reachable = state.peers.iter().filter(|peer| state.is_reachable(**peer));
        reachable.all(|peer| state.heard_at.get(peer).is_some_and(|(first, last)| first < last))
    }

    /// The reachable node that leads `group` in the highest term, as far as the heartbeats tell.
    #[must_use]
    pub fn leader_of(&self, group: u32) -> Option<DnodeId> {
        let own =
            self.replica(group).and_then(|replica| replica.claim()).map(|claim| (claim.term, self.node));
        let state = self.state.lock();
        let reachable = state.leads.iter().filter(|(node, _)| state.is_reachable(**node));
        let others = reachable.filter_map(|(node, leads)| Some((*leads.get(&group)?, *node)));
        others.chain(own).max().map(|(_, node)| node)
    }

    /// Ends the heartbeats and all timeouts. Close the groups first.
    pub fn stop(&self) {
        if let Some(ticker) = self.ticker.lock().take() {
            ticker.abort();
        }
    }

    pub(crate) fn register(&self, group: u32, replica: Weak<dyn LocalReplica>) {
        self.groups.write().insert(group, replica);
        self.announce();
    }

    pub(crate) fn unregister(&self, group: u32, replica: &dyn LocalReplica) {
        let mut groups = self.groups.write();
        // The group may have been opened again.
        if groups.get(&group).is_some_and(|known| std::ptr::addr_eq(known.as_ptr(), replica)) {
            groups.remove(&group);
        }
    }

    /// Sends heartbeats now, because their content has changed.
    pub(crate) fn announce(&self) {
        self.announce.notify_one();
    }

    /// A random number of ticks below `bound`.
    pub(crate) fn jitter(&self, bound: u64) -> u64 {
        self.state.lock().random.random_range(0..bound)
    }

    pub(crate) async fn call<T: DeserializeOwned>(&self, to: DnodeId, message: Vec<Bytes>) -> Result<T> {
        wire::decode(&self.exchange(to, message).await?)
    }

    async fn exchange(&self, to: DnodeId, message: Vec<Bytes>) -> Result<Bytes> {
        let bytes: usize = message.iter().map(Bytes::len).sum();
        let timeout = CALL_TIMEOUT + Duration::from_secs((bytes >> 20) as u64);
        let answer = tokio::time::timeout(timeout, self.transport.call(to, message)).await;
        let timed_out = |_| Error::with(Code::Unreachable, format_args!("raft request timed out dnode={to}"));
        answer.map_err(timed_out)?
    }

    fn replica(&self, group: u32) -> Option<Arc<dyn LocalReplica>> {
        self.groups.read().get(&group)?.upgrade()
    }

    fn replicas(&self) -> Vec<Arc<dyn LocalReplica>> {
        self.groups.read().values().filter_map(Weak::upgrade).collect()
    }

    fn answer_heartbeat(&self, from: DnodeId, claims: &[Claim]) -> Vec<Answer> {
        let leads: BTreeMap<_, _> = claims.iter().map(|claim| (claim.group, claim.term)).collect();
        let mut state = self.state.lock();
        let now = state.now;
        state.heard_at.entry(from).or_insert((now, now)).1 = now;
        let mut lost = state.leads.remove(&from).unwrap_or_default();
        lost.retain(|group, _| !leads.contains_key(group));
        state.leads.insert(from, leads);
        drop(state);
        for (replica, term) in lost.into_iter().filter_map(|(group, term)| Some((self.replica(group)?, term)))
        {
            replica.lose_leader(from.0.into(), term);
        }
        claims
            .iter()
            .filter_map(|claim| self.replica(claim.group)?.answer_claim(from.0.into(), *claim))
            .collect()
    }

    fn read_clock(&self) -> Option<i64> {
        self.clock.get().map(|clock| clock.reading_ns())
    }

    fn judge_clock(&self) {
        let Some(clock) = self.clock.get() else { return };
        let mut state = self.state.lock();
        let (mut peers, now) = (state.peers.clone(), state.now);
        peers.remove(&self.node);
        let agreement = state.offsets.judge(&peers, now);
        state.is_outvoted = matches!(agreement, ClockAgreement::Outvoted { .. });
        drop(state);
        clock.set_agreement(agreement);
    }

    /// Returns whether heartbeats are due.
    fn tick(&self) -> bool {
        self.judge_clock();
        let (may_lead, disk) = {
            let state = self.state.lock();
            (state.may_lead && !state.is_outvoted, state.disk_standing())
        };
        self.replicas().iter().for_each(|replica| replica.tick(may_lead, &disk));
        let mut state = self.state.lock();
        state.now += 1;
        state.now.is_multiple_of(HEARTBEAT_TICKS)
    }

    fn send_heartbeats(self: &Arc<Self>, tasks: &mut JoinSet<()>) {
        let (mut claims, mut targets) = (Vec::new(), self.state.lock().peers.clone());
        for replica in self.replicas() {
            if let Some(claim) = replica.claim() {
                claims.push(claim);
                targets.extend(replica.members().nodes().map(|(node, _)| dnode(*node)));
            }
        }
        let Ok(message) = wire::encode_request(&Request::Heartbeat(claims), &[]) else { return };
        for to in targets {
            if to != self.node && self.state.lock().sending.insert(to) {
                tasks.spawn(Arc::clone(self).send_heartbeat(to, message.clone()));
            }
        }
    }

    async fn send_heartbeat(self: Arc<Self>, to: DnodeId, message: Vec<Bytes>) {
        let (sent_at, sent_ns) = (Instant::now(), self.read_clock());
        let reply = tokio::time::timeout(HEARTBEAT_TIMEOUT, self.exchange(to, message)).await;
        let reply = reply.map(|answer| wire::decode_heartbeat_reply(&answer?));
        let answered_ns = self.read_clock();
        let mut state = self.state.lock();
        state.sending.remove(&to);
        let Ok(Ok((HeartbeatReply { answers, time_ns, grace_left_ns, may_lead }, disk))) = reply else {
            return;
        };
        state.peer_disks.insert(to, disk);
        let terms = answers.iter().map(|answer| (answer.group, answer.term)).collect();
        state.answered_terms.insert(to, (sent_at, terms));
        let now = state.now;
        let is_first = state.answered_at.insert(to, now).is_none();
        // Under the lock, so that the answer cannot end the unchecked state before the wait begins.
        if let Some(clock) = self.clock.get().filter(|_| is_first && now < JOINING_TICKS) {
            clock.hear_of_grace(grace_left_ns);
        }
        if let (Some(sent_ns), Some(peer_ns), Some(answered_ns)) = (sent_ns, time_ns, answered_ns) {
            state.offsets.note(to, sent_ns, peer_ns, answered_ns, now);
        }
        if may_lead {
            state.unfit.remove(&to);
        } else {
            state.unfit.insert(to);
        }
        drop(state);
        for answer in answers {
            if let Some(replica) = self.replica(answer.group) {
                replica.note_answer(to.0.into(), answer);
            }
        }
    }
}

async fn run(network: Weak<Network>, announce: Arc<Notify>) {
    let mut ticks = tokio::time::interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut heartbeats = JoinSet::new();
    loop {
        let is_tick = tokio::select! {
            biased;
            _ = ticks.tick() => true,
            () = announce.notified() => false,
        };
        let Some(network) = network.upgrade() else { return };
        while heartbeats.try_join_next().is_some() {}
        if !is_tick || network.tick() {
            network.send_heartbeats(&mut heartbeats);
        }
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Network").field("node", &self.node).finish_non_exhaustive()
    }
}
