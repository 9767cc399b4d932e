//! Registers a node that has an id: at startup, and again every few seconds to notice a DROP DNODE.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use model::cold::ColdCollect as _;
use model::{Code, DnodeId, Error, Result, Version};
use routing::MNODE_GROUP;
use tokio::sync::watch;
use tokio::time::sleep;

use super::join::{Attempt, JoinService, Registration, is_running, refuse_older_level, register};
use super::links::Links;
use super::refusals::Refusals;
use crate::local::identity::Identity;
use crate::local::scratch::blocking;
use crate::local::vnodes::Vnodes;

const RETRY_PAUSE: Duration = Duration::from_millis(200);
const INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Registrar {
    links: Arc<Links>,
    registration: Registration,
    join: Vec<String>,
}

impl Registrar {
    pub fn new(links: Arc<Links>, endpoint: String, zone: String, join: Vec<String>) -> Self {
        Self { registration: Registration { dnode: Some(links.id), endpoint, zone }, links, join }
    }

    pub fn endpoint(&self) -> &str {
        &self.registration.endpoint
    }

    /// Tells the peers this node's address. Returns false if it has peers and none answers.
    pub async fn announce(&self) -> Result<bool> {
        match self.attempt(self.everyone()).await {
            Attempt::Registered(_) => Ok(true),
            Attempt::NoLeader { answered, .. } => {
                Ok(!answered.is_empty() || self.links.identity().peers.is_empty())
            }
            Attempt::Refused(error) => {
                if error.code() == Code::ClusterMismatch {
                    // A registration names no callee. These calls do, so a node of another cluster learns that it has taken
                    // a peer's address.
                    let peers = self.links.identity().peers;
                    let calls = Vec::from_iter(
                        peers.iter().map(|(id, endpoint)| is_running(&self.links, *id, endpoint)),
                    );
                    join_all(calls).await;
                }
                Err(error)
            }
        }
    }

    pub async fn find_leader(&self) -> Result<DnodeId> {
        match self.attempt(self.everyone()).await {
            Attempt::Registered(registered) => Ok(registered.leader),
            Attempt::NoLeader { cause: error, .. } | Attempt::Refused(error) => Err(error),
        }
    }

    /// Sets `current` once this node has the metadata that the leader had at some time after startup. Returns when the
    /// node has been dropped, or if before that the leader refuses its settings or a peer runs at too old a level.
    pub async fn run(&self, joins: &JoinService, vnodes: &Vnodes, current: &watch::Sender<bool>) -> Error {
        let peers = &joins.peers;
        let storing = async {
            let (mut updates, mut stored) = (peers.metadata.subscribe(), None);
            loop {
                self.store_addresses(vnodes, &mut stored).await;
                let _ = tokio::time::timeout(INTERVAL, updates.changed()).await;
            }
        };
        let registering = async {
            let refusals = Refusals::default();
            loop {
                let registered = match self.register(joins).await {
                    Ok(version) => peers.await_metadata(version).await,
                    Err(error) if error.code() == Code::DnodeNotExist => return error,
                    // Nodes that start together do not hear each other's announcements.
                    Err(error) if error.code() == Code::InvalidConfig && !*current.borrow() => return error,
                    Err(error) => Err(error),
                };
                // The peers may have been stopped when this node started.
                let has_level = peers.mnode.get().is_ok_and(|mnode| mnode.has_supported_level());
                if !has_level
                    && !*current.borrow()
                    && let Err(error) =
                        refuse_older_level(&self.links.connector, Some(self.links.cluster), &self.everyone())
                            .await
                {
                    return error;
                }
                peers.network.set_peers(self.links.identity().peers.into_keys().cold_collect());
                match registered {
                    // The vnodes open next, and store what the previous level has. A leader of this release logs it at once.
                    Ok(()) if has_level => drop(current.send_replace(true)),
                    Ok(()) => {}
                    Err(error) if error.may_retry() => {
                        tracing::debug!(%error, "cannot reach the mnode leader")
                    }
                    // The log is limited for each cause, because the peer is not known here.
                    Err(error) if refusals.record(error.message(), &error) => {
                        tracing::warn!(%error, "a peer refuses this node")
                    }
                    Err(_) => {}
                }
                let pause = if *current.borrow() { INTERVAL } else { RETRY_PAUSE };
                sleep(pause).await;
            }
        };
        tokio::select! {
            error = registering => error,
            error = storing => error,
        }
    }

    /// The leader's metadata version.
    async fn register(&self, joins: &JoinService) -> Result<Version> {
        // No peer checks the registration of the leader itself.
        joins.check_unique(&self.registration).await?;
        match joins.register_here(&self.registration).await {
            Err(error) if error.code() == Code::NotLeader => {}
            registered => return registered.map(|(_, version)| version),
        }
        let leader =
            joins.peers.network.leader_of(MNODE_GROUP).and_then(|leader| self.links.endpoint(leader));
        let endpoints = match leader {
            Some(leader) => vec![leader.to_string()],
            None => {
                // After two nodes have swapped addresses, a peer is at this node's former address, which only the metadata
                // has.
                let (mut endpoints, metadata) = (self.everyone(), joins.peers.metadata());
                endpoints.extend(metadata.dnodes().filter_map(|dnode| dnode.address().map(str::to_owned)));
                endpoints
            }
        };
        match self.attempt(endpoints).await {
            Attempt::Registered(registered) => Ok(registered.metadata_version),
            Attempt::NoLeader { cause: error, .. } | Attempt::Refused(error) => Err(error),
        }
    }

    fn everyone(&self) -> Vec<String> {
        self.join.iter().cloned().chain(self.links.identity().peers.into_values()).collect()
    }

    /// Also takes over the addresses in the answers.
    async fn attempt(&self, endpoints: Vec<String>) -> Attempt {
        let attempt = register(&self.links.connector, Some(&self.links), &self.registration, endpoints).await;
        match &attempt {
            Attempt::Registered(registered) => {
                registered.endpoints.iter().for_each(|(id, e)| self.links.set(*id, e))
            }
            Attempt::NoLeader { answered, .. } => answered.iter().for_each(|(id, e)| self.links.set(*id, e)),
            Attempt::Refused(_) => {}
        }
        attempt
    }

    async fn store_addresses(&self, vnodes: &Vnodes, stored: &mut Option<Identity>) {
        let identity = self.links.identity();
        if stored.as_ref() == Some(&identity) {
            return;
        }
        let (disk, file) = (Arc::clone(vnodes.disk()), vnodes.data_dir().identity());
        match blocking(move || identity.write(&*disk, &file).map(|()| identity)).await {
            Ok(identity) => *stored = Some(identity),
            Err(error) => tracing::warn!(%error, "cannot store the addresses of the peers"),
        }
    }
}
