//! The addresses of the other nodes, and the connections and routes to them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use model::cold::ColdCollect as _;
use model::{Code, DnodeId, Error, Result, Version};
use parking_lot::{Mutex, RwLock};
use routing::Freshness;
use tokio::sync::watch;
use tokio::time::Instant;

use super::connection::{Connection, Connector, Lane, body_of};
use super::credentials::Claim;
use super::route::Route;
use super::wire::malformed;
use crate::local::identity::Identity;

/// How long the answers of a majority confirm the mnode leader's metadata. No other leader acknowledges a change sooner.
///
/// The leader passes what is left of its lease on with each answer to a Raft message. Before it acknowledges a change,
/// each node has that change, has been told of it, or has lost its lease.
pub(super) const LEASE: Duration = Duration::from_secs(1);
/// A lease is extended by at least this much, so that most appends change nothing.
const LEASE_STEP: Duration = Duration::from_millis(20);
/// How long a deposed leader that hears of no new term goes on leading.
const STEP_DOWN: Duration = Duration::from_secs(3);

/// This node's address book.
pub(super) struct Links {
    pub cluster: u64,
    pub id: DnodeId,
    pub connector: Connector,
    /// The answers to Raft's messages tell which metadata the peers have.
    pub freshness: watch::Sender<Freshness>,
    /// Set while this node leads the mnode.
    pub leader_lease_end: Mutex<Option<Instant>>,
    led_since: Mutex<LedSince>,
    links: RwLock<BTreeMap<DnodeId, Arc<Link>>>,
}

/// The last term in which this node was seen to lead the mnode, and when it first was.
#[derive(Default)]
struct LedSince(Option<(u64, Instant)>);

impl LedSince {
    fn note(&mut self, term: u64, now: Instant) -> Instant {
        self.0 = self.0.filter(|(known, _)| *known == term);
        now.min(self.0.get_or_insert((term, now)).1 + STEP_DOWN) + LEASE
    }
}

/// The way to one peer at one address.
#[derive(Debug)]
pub(super) struct Link {
    lanes: [Connection; 3],
    route: watch::Sender<Route>,
    created_at: Instant,
    answered_at: Mutex<Option<Instant>>,
    /// When this node last answered a Raft message of the peer.
    leased_at: Mutex<Option<Instant>>,
}

impl Links {
    pub fn new(identity: &Identity, connector: Connector) -> Self {
        let links = Self {
            cluster: identity.cluster,
            id: identity.dnode,
            connector,
            freshness: watch::Sender::default(),
            leader_lease_end: Mutex::default(),
            led_since: Mutex::default(),
            links: RwLock::default(),
        };
        for (peer, endpoint) in &identity.peers {
            links.set(*peer, endpoint);
        }
        links
    }

    /// Adds a peer or changes its address.
    pub fn set(&self, peer: DnodeId, endpoint: &str) {
        if peer == self.id || self.endpoint(peer).is_some_and(|known| &*known == endpoint) {
            return;
        }
        let connect = || self.connector.connect(endpoint, self.claim(Some(peer)));
        match (|| Ok::<_, Error>([connect()?, connect()?, connect()?]))() {
            Ok(lanes) => drop(self.links.write().insert(peer, Arc::new(Link::new(lanes)))),
            Err(error) => tracing::warn!(dnode = %peer, endpoint, %error, "cannot use the address of a peer"),
        }
    }

    pub fn remove(&self, peer: DnodeId) {
        self.links.write().remove(&peer);
    }

    pub fn endpoint(&self, peer: DnodeId) -> Option<Arc<str>> {
        self.links.read().get(&peer).map(|link| Arc::clone(link.endpoint()))
    }

    /// Why this node refuses the certificate of `peer`, if it does.
    pub fn refusal(&self, peer: DnodeId) -> Option<Error> {
        self.connector.refusals.recent(&self.endpoint(peer)?)
    }

    /// Adds the cause to an error about missing `peers`, if the certificate of one is refused.
    pub fn explain(&self, error: Error, peers: &[DnodeId]) -> Error {
        let Some(refusal) = peers.iter().find_map(|peer| self.refusal(*peer)) else { return error };
        let hint = format!("{}; {}", refusal.help(), error.help());
        error.about(format_args!("({})", refusal.message())).hint(hint)
    }

    pub fn peers(&self) -> Vec<DnodeId> {
        self.links.read().keys().copied().collect()
    }

    pub fn all(&self) -> BTreeMap<DnodeId, Arc<Link>> {
        self.links.read().clone()
    }

    pub fn link(&self, peer: DnodeId) -> Result<Arc<Link>> {
        let unknown =
            || Error::with(Code::Unreachable, format_args!("the address of dnode {peer} is unknown"));
        self.links.read().get(&peer).cloned().ok_or_else(unknown)
    }

    pub fn route(&self, peer: DnodeId) -> Route {
        self.links.read().get(&peer).map_or(Route::Direct, |link| link.route())
    }

    /// This node's identity with the addresses as they are now.
    pub fn identity(&self) -> Identity {
        let links = self.links.read();
        let peers = links.iter().map(|(peer, link)| (*peer, link.endpoint().to_string()));
        Identity { cluster: self.cluster, dnode: self.id, peers: peers.cold_collect() }
    }

    pub const fn claim(&self, to: Option<DnodeId>) -> Claim {
        Claim { cluster: Some(self.cluster), from: Some(self.id), to }
    }

    /// The connection to a peer by its current route.
    pub fn connection(&self, to: DnodeId, lane: Lane) -> Result<Connection> {
        self.connection_by(self.route(to), to, lane)
    }

    pub fn connection_by(&self, route: Route, to: DnodeId, lane: Lane) -> Result<Connection> {
        let link = self.link(to)?;
        Ok(match route {
            Route::Direct => link.lane(lane).clone(),
            Route::Through(relay) => link.lane(lane).through(relay, self.link(relay)?.lane(lane), lane),
        })
    }

    /// Notes that a node has the metadata of `version`, and that none newer is acknowledged before `lease_end`.
    pub fn refresh(&self, version: Version, lease_end: Option<Instant>) {
        let known = *self.freshness.borrow();
        if version > known.newest || lease_end > known.confirmed_until.map(|until| until + LEASE_STEP) {
            self.freshness.send_modify(|known| {
                known.newest = known.newest.max(version);
                known.confirmed_until = known.confirmed_until.max(lease_end);
            });
        }
    }

    /// Notes that this node leads the mnode in `term`. Returns when the leases end that earlier leaders have got so far.
    /// [`Link::lease_end`] does not know of those.
    pub fn note_leadership(&self, term: u64) -> Instant {
        self.led_since.lock().note(term, Instant::now())
    }

    /// Notes that a node has the MQTT sessions of `version`.
    pub fn note_mqtt_sessions(&self, version: Version) {
        if version > self.freshness.borrow().newest_mqtt_sessions {
            self.freshness
                .send_modify(|known| known.newest_mqtt_sessions = known.newest_mqtt_sessions.max(version));
        }
    }

    /// Appends the milliseconds of the lease that this node grants `peer` to the answer to its Raft message.
    pub fn with_lease(&self, peer: DnodeId, answer: &[u8]) -> Bytes {
        let now = Instant::now();
        let left = self.leader_lease_end.lock().map_or(Duration::ZERO, |end| end.duration_since(now));
        // Recorded even if no lease is granted: after a leader transfer, the peer still has the previous leader's lease.
        if let Ok(link) = self.link(peer) {
            *link.leased_at.lock() = Some(now);
        }
        [answer, &u16::try_from(left.as_millis()).unwrap_or(0).to_le_bytes()].concat().into()
    }

    /// The connection to the peer at `endpoint`, if that is reached through a relay.
    pub fn relayed(&self, endpoint: &str) -> Option<Connection> {
        let is_relayed = |link: &Link| &**link.endpoint() == endpoint && link.route() != Route::Direct;
        let (peer, _) = self.all().into_iter().find(|(_, link)| is_relayed(link))?;
        self.connection(peer, Lane::Requests).ok()
    }
}

impl Link {
    fn new(lanes: [Connection; 3]) -> Self {
        Self {
            lanes,
            route: watch::Sender::default(),
            created_at: Instant::now(),
            answered_at: Mutex::default(),
            leased_at: Mutex::default(),
        }
    }

    const fn lane(&self, lane: Lane) -> &Connection {
        let [raft, requests, bulk] = &self.lanes;
        match lane {
            Lane::Raft => raft,
            Lane::Requests => requests,
            Lane::Bulk => bulk,
        }
    }

    const fn endpoint(&self) -> &Arc<str> {
        &self.lane(Lane::Raft).endpoint
    }

    pub fn route(&self) -> Route {
        *self.route.borrow()
    }

    pub fn set_route(&self, route: Route) {
        self.route.send_replace(route);
    }

    /// When the last Raft message that the peer has answered was sent. Its answer may have waited for a paused process.
    pub fn answered_at(&self) -> Option<Instant> {
        *self.answered_at.lock()
    }

    fn note_answer(&self, sent_at: Instant) {
        let mut answered_at = self.answered_at.lock();
        *answered_at = (*answered_at).max(Some(sent_at));
    }

    pub fn lease_end(&self) -> Option<Instant> {
        self.leased_at.lock().map(|at| at + LEASE)
    }

    pub fn age(&self) -> Duration {
        self.created_at.elapsed()
    }

    pub fn silence(&self) -> Duration {
        self.answered_at().unwrap_or(self.created_at).elapsed()
    }
}

#[async_trait]
impl raft::Transport for Links {
    async fn call(&self, to: DnodeId, message: Vec<Bytes>) -> Result<Bytes> {
        let (link, sent_at) = (self.link(to)?, Instant::now());
        let mut route = link.route.subscribe();
        let current = *route.borrow_and_update();
        let connection = self.connection_by(current, to, Lane::Raft)?;
        let response = tokio::select! {
            biased;
            response = connection.call_raft(message) => response?,
            _ = route.changed() => return Err(rerouted(to)),
        };
        let version = Version(response.metadata_version);
        self.note_mqtt_sessions(Version(response.mqtt_sessions_version));
        let answer = body_of(response).and_then(split_lease);
        let lease = answer.as_ref().ok().map(|(_, lease)| *lease).filter(|lease| !lease.is_zero());
        // Before the peer counts as heard: a node that was cut off must first learn what it has missed.
        self.refresh(version, lease.map(|lease| sent_at + lease));
        link.note_answer(sent_at);
        answer.map(|(answer, _)| answer)
    }
}

/// Reverses [`Links::with_lease`].
fn split_lease(body: Bytes) -> Result<(Bytes, Duration)> {
    let (answer, millis) = body.split_last_chunk().ok_or_else(|| malformed("a Raft answer is too short"))?;
    let lease = Duration::from_millis(u16::from_le_bytes(*millis).into());
    Ok((body.slice(..answer.len()), lease.min(LEASE)))
}

/// The error of a call that was in flight when its route was given up.
pub(super) fn rerouted(peer: DnodeId) -> Error {
    Error::text(Code::OutcomeUnknown, format!("the route to dnode {peer} has changed"))
}

impl fmt::Debug for Links {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Links").field("id", &self.id).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_leader_allows_for_leases_until_its_predecessor_has_stepped_down() {
        let (mut led_since, start) = (LedSince::default(), Instant::now());
        let mut end =
            |term, second| (led_since.note(term, start + Duration::from_secs(second)) - start).as_secs();
        assert_eq!([end(1, 0), end(1, 2), end(1, 3), end(1, 60)], [1, 3, 4, 4]);
        assert_eq!([end(2, 70), end(2, 80)], [71, 74]);
    }
}
