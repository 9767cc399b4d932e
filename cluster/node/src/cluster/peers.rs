//! Calls to other nodes that carry the metadata version, give up on unreachable nodes, and find leaders.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use mnode::{Metadata, MqttSessions};
use model::{Backoff, Code, DnodeId, Error, Result, Version, VgroupId};
use raft::Network;
use rand::RngExt as _;
use routing::{CatalogCache, MNODE_GROUP};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::connection::{Lane, PeerChannel};
use super::links::{LEASE, Link, Links, rerouted};
use super::mnode_slot::MnodeSlot;
use super::route::Route;
use super::wire::Service;

/// How long a request waits for its group to have a leader.
pub(crate) const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSES: RangeInclusive<Duration> = Duration::from_millis(5)..=Duration::from_millis(100);
const METADATA_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a waiting call asks the failure detector about its peer.
const LIVENESS_INTERVAL: Duration = Duration::from_millis(100);
/// How often a waiting call asks whether the disk of its peer is stalled.
const STALL_INTERVAL: Duration = Duration::from_millis(500);
/// How often a node is asked to confirm new metadata. A change of its route interrupts the first attempt.
const PUBLISH_ATTEMPTS: usize = 3;

/// This node's view of the other nodes.
#[derive(Debug)]
pub(crate) struct Peers {
    pub(super) links: Arc<Links>,
    pub(super) network: Arc<Network>,
    pub(super) mnode: MnodeSlot,
    /// Follows the local mnode replica across reopenings.
    pub(super) metadata: watch::Sender<Arc<Metadata>>,
    pub(super) mqtt_sessions: watch::Sender<Arc<MqttSessions>>,
    /// Whether the metadata has been behind a peer's for some seconds.
    pub(super) is_behind: AtomicBool,
}

impl Peers {
    pub fn id(&self) -> DnodeId {
        self.links.id
    }

    pub fn metadata(&self) -> Arc<Metadata> {
        Arc::clone(&self.metadata.borrow())
    }

    pub fn catalog_cache(&self) -> CatalogCache {
        CatalogCache::in_cluster(
            self.metadata.subscribe(),
            self.mqtt_sessions.subscribe(),
            self.links.freshness.subscribe(),
        )
    }

    pub const fn network(&self) -> &Arc<Network> {
        &self.network
    }

    /// Fails with [`Code::Unreachable`] if the request was not sent, and with [`Code::OutcomeUnknown`] if it may have been.
    pub fn call(&self, to: DnodeId, service: Service, body: Bytes) -> BoxFuture<'_, Result<Bytes>> {
        self.call_after(self.metadata_version(), to, service, body)
    }

    /// Like [`Self::call`], but the callee waits only until it has the metadata of `version`.
    pub fn call_after(
        &self,
        version: Version,
        to: DnodeId,
        service: Service,
        body: Bytes,
    ) -> BoxFuture<'_, Result<Bytes>> {
        Box::pin(async move {
            self.check_reachable(to)?;
            let connection = self.links.connection(to, Lane::Requests)?;
            tokio::select! {
                biased;
                reply = connection.call(service, version, body) => reply,
                error = self.lost(to, connection.route) => Err(error),
            }
        })
    }

    /// Like [`Self::call`]. The responses end with an error if the peer becomes unreachable or its route changes.
    pub fn stream(
        &self,
        to: DnodeId,
        service: Service,
        requests: BoxStream<'static, Bytes>,
    ) -> BoxFuture<'_, Result<BoxStream<'static, Result<Bytes>>>> {
        Box::pin(async move {
            self.check_reachable(to)?;
            let connection = self.links.connection(to, Lane::Requests)?;
            let mut lost = Box::pin(self.lost(to, connection.route));
            let responses = tokio::select! {
                biased;
                responses = connection.stream(service, self.metadata_version(), requests) => responses?,
                error = &mut lost => return Err(error),
            };
            let guarded = stream::unfold(Some((responses, lost)), |open| async {
                let (mut responses, mut lost) = open?;
                tokio::select! {
                    biased;
                    response = responses.next() => Some((response?, Some((responses, lost)))),
                    error = &mut lost => Some((Err(error), None)),
                }
            });
            Ok(guarded.fuse().boxed())
        })
    }

    /// The connection for query results.
    pub fn channel(&self, to: DnodeId) -> Result<PeerChannel> {
        self.check_reachable(to)?;
        Ok(self.links.connection(to, Lane::Bulk)?.channel)
    }

    /// Runs `attempt` with the leader of `group`, which may be this node, and retries for [`LEADER_TIMEOUT`] while there
    /// is none. It interrupts an attempt only if that node's disk is stalled and another node has taken over.
    ///
    /// It also retries after an unknown outcome, and an earlier attempt can arrive after a later one. So a change must
    /// carry an id, an epoch or a sequence number by which the leader applies it once.
    pub async fn on_leader<T, F: Future<Output = Result<T>>>(
        &self,
        group: u32,
        mut attempt: impl FnMut(DnodeId) -> F,
    ) -> Result<T> {
        let mut search = LeaderSearch::new(group);
        loop {
            let error = match self.candidate(group, search.hint, search.round)? {
                None => Error::not_leader(group, None),
                Some(dnode) => match self.unless_replaced(group, dnode, Box::pin(attempt(dnode))).await {
                    Err(error) if is_retried(&error) => error,
                    outcome => return outcome,
                },
            };
            search.pause_after(error).await.map_err(|error| self.explain(group, error))?;
        }
    }

    /// Gives up an `attempt` on `dnode` once its disk is stalled and another node leads `group`. Such a node still answers
    /// heartbeats, but no request that it has begun.
    pub async fn unless_replaced<T>(
        &self,
        group: u32,
        dnode: DnodeId,
        attempt: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let replaced = async {
            self.stalled(dnode).await;
            while self.network.leader_of(group).is_none_or(|leader| leader == dnode) {
                self.stalled(dnode).await;
            }
        };
        tokio::select! {
            biased;
            outcome = attempt => outcome,
            () = replaced => Err(stalled_error(dnode)),
        }
    }

    /// Returns once the disk of `dnode` is stalled, but not at once: a request may not need the disk.
    async fn stalled(&self, dnode: DnodeId) {
        sleep(STALL_INTERVAL).await;
        while self.network.disk_stall(dnode).is_none() {
            sleep(STALL_INTERVAL).await;
        }
    }

    /// Adds the cause to an error of an unavailable `group`, if the certificate of one of its replicas is refused, or if
    /// it has no leader while disks are full.
    pub fn explain(&self, group: u32, error: Error) -> Error {
        let Ok(replicas) = self.replicas(group) else { return error };
        let full = Vec::from_iter(self.network.with_full_disks(&replicas).iter().map(ToString::to_string));
        if error.code() != Code::NotLeader || full.is_empty() {
            return self.links.explain(error, &replicas);
        }
        let error = error.about(format_args!("(the disk is full on dnode {})", full.join(", ")));
        self.links.explain(error, &replicas)
    }

    /// The hinted node, else the leader that the heartbeats name, else each replica in turn.
    fn candidate(&self, group: u32, hint: Option<DnodeId>, round: usize) -> Result<Option<DnodeId>> {
        let is_reachable = |dnode: &DnodeId| self.network.is_reachable(*dnode);
        // The heartbeats can be out of date, so every other retry asks a replica.
        let known = || self.network.leader_of(group).filter(|_| round.is_multiple_of(2));
        if let Some(leader) = hint.filter(is_reachable).or_else(known) {
            return Ok(Some(leader));
        }
        let mut replicas = self.replicas(group)?;
        replicas.retain(is_reachable);
        Ok((round / 2).checked_rem(replicas.len()).and_then(|turn| replicas.get(turn).copied()))
    }

    /// The nodes that hold, or are about to hold, a replica of `group`.
    pub fn replicas(&self, group: u32) -> Result<Vec<DnodeId>> {
        let metadata = self.metadata();
        if group == MNODE_GROUP {
            let others = metadata.dnodes().filter(|dnode| dnode.is_mnode && dnode.id != self.id());
            return Ok([self.id()].into_iter().chain(others.map(|dnode| dnode.id)).collect());
        }
        let vgroup = VgroupId(group);
        match metadata.placement(vgroup) {
            Some(placement) => {
                let added =
                    placement.target.iter().flatten().filter(|dnode| !placement.replicas.contains(dnode));
                Ok(placement.replicas.iter().chain(added).copied().collect())
            }
            None => Err(Error::with(Code::InvalidVgroup, format_args!("vgroup={vgroup}"))),
        }
    }

    /// Waits until every other node has this node's metadata, or has lost its lease. Returns the nodes that have not
    /// confirmed it.
    pub fn publish_metadata(&self) -> BoxFuture<'_, Vec<DnodeId>> {
        Box::pin(async move {
            let version = self.metadata_version();
            if let Err(error) = self.await_metadata(version).await {
                tracing::debug!(%version, %error, "the catalog cache lags behind the mnode");
            }
            self.confirm_everywhere(version, Service::Host, Bytes::new()).await
        })
    }

    /// Waits until every other node has the metadata of `version` and has answered the call, or has lost its lease. Returns
    /// the nodes that have not answered.
    pub fn confirm_everywhere(
        &self,
        version: Version,
        service: Service,
        body: Bytes,
    ) -> BoxFuture<'_, Vec<DnodeId>> {
        Box::pin(async move {
            let body = &body;
            let wait = |(dnode, link): (DnodeId, Arc<Link>)| async move {
                // Later leases come with the new version.
                let lease_end = link.lease_end();
                let error = tokio::select! {
                    biased;
                    confirmed = self.confirm_on(dnode, version, service, body) => confirmed.err()?,
                    () = self.stalled(dnode) => stalled_error(dnode),
                };
                tracing::debug!(%dnode, %version, %error, "node has not confirmed the metadata");
                if let Some(lease_end) = lease_end {
                    sleep_until(lease_end).await;
                }
                Some(dnode)
            };
            join_all(Vec::from_iter(self.links.all().into_iter().map(wait)))
                .await
                .into_iter()
                .flatten()
                .collect()
        })
    }

    /// A node that has missed a change may still hold a lease from an earlier mnode leader. From now on, the others tell
    /// that leader of the change.
    pub async fn await_earlier_leases(&self) {
        let term = self.mnode.get().ok().and_then(|mnode| mnode.status().borrow().serving_term);
        let end = term.map(|term| self.links.note_leadership(term));
        sleep_until(end.unwrap_or_else(|| Instant::now() + LEASE)).await;
    }

    async fn confirm_on(
        &self,
        dnode: DnodeId,
        version: Version,
        service: Service,
        body: &Bytes,
    ) -> Result<()> {
        let mut attempts = 0;
        loop {
            attempts += 1;
            match self.call_after(version, dnode, service, body.clone()).await {
                Err(error) if error.code() == Code::OutcomeUnknown && attempts < PUBLISH_ATTEMPTS => {}
                reached => return reached.map(drop),
            }
        }
    }

    /// Waits until this node's catalog cache has `version`.
    pub async fn await_metadata(&self, version: Version) -> Result<()> {
        if self.metadata.borrow().version() >= version {
            return Ok(());
        }
        let mut updates = self.metadata.subscribe();
        let reached = async { updates.wait_for(|metadata| metadata.version() >= version).await.is_ok() };
        match timeout(METADATA_TIMEOUT, reached).await {
            Ok(true) => Ok(()),
            _ => Err(Error::text(Code::NotLeader, format!("dnode {} has outdated metadata", self.id()))),
        }
    }

    /// What the local mnode replica has applied. The catalog cache follows a moment later.
    pub fn metadata_version(&self) -> Version {
        let cached = self.metadata.borrow().version();
        self.mnode.get().map_or(cached, |mnode| mnode.watch_metadata().borrow().version().max(cached))
    }

    /// Returns once the failure detector gives up on `peer`, or `route` is no longer the way to it.
    fn lost(&self, peer: DnodeId, route: Route) -> impl Future<Output = Error> + Send + use<> {
        let (network, links) = (Arc::clone(&self.network), Arc::clone(&self.links));
        async move {
            loop {
                sleep(LIVENESS_INTERVAL).await;
                if !network.is_reachable(peer) {
                    return Error::text(Code::OutcomeUnknown, format!("dnode {peer} stopped answering"));
                }
                if links.route(peer) != route {
                    return rerouted(peer);
                }
            }
        }
    }

    fn check_reachable(&self, to: DnodeId) -> Result<()> {
        if self.network.is_reachable(to) {
            return Ok(());
        }
        let error =
            Error::with(Code::Unreachable, format_args!("dnode={to}")).hint(Code::DnodeOffline.help());
        Err(self.links.explain(error, &[to]))
    }
}

/// The retry state of [`Peers::on_leader`]. It is not generic, so it is compiled once.
struct LeaderSearch {
    group: u32,
    /// The number of failed attempts.
    round: usize,
    /// The leader that the last error named.
    hint: Option<DnodeId>,
    unknown_outcome: Option<Error>,
    /// The deadline and the pauses, from the first failure on.
    retries: Option<(Instant, Backoff)>,
}

impl LeaderSearch {
    const fn new(group: u32) -> Self {
        Self { group, round: 0, hint: None, unknown_outcome: None, retries: None }
    }

    /// Waits until the next attempt is due, or fails after the deadline. The first redirect is followed at once.
    async fn pause_after(&mut self, error: Error) -> Result<()> {
        self.hint = error.leader();
        if error.code() == Code::OutcomeUnknown {
            self.unknown_outcome = Some(error);
        }
        let start = || (Instant::now() + LEADER_TIMEOUT, Backoff::new(RETRY_PAUSES, rand::rng().random()));
        let (deadline, backoff) = self.retries.get_or_insert_with(start);
        if Instant::now() >= *deadline {
            return Err(self.unknown_outcome.take().unwrap_or_else(|| Error::not_leader(self.group, None)));
        }
        if self.round > 0 || self.hint.is_none() {
            sleep(backoff.next_pause()).await;
        }
        self.round += 1;
        Ok(())
    }
}

fn stalled_error(dnode: DnodeId) -> Error {
    Error::text(Code::OutcomeUnknown, format!("the disk of dnode {dnode} is stalled"))
}

fn is_retried(error: &Error) -> bool {
    matches!(error.code(), Code::NotLeader | Code::Unreachable | Code::OutcomeUnknown | Code::ShuttingDown)
}
