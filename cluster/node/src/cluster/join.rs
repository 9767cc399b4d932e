//! Registration: how a node gets its id, announces its address, and learns how new its metadata must be.
//!
//! Any node answers with its address book, so a caller finds the mnode leader by asking everyone that it hears of.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use model::{ClusterLevel, Code, DnodeId, Error, Result, Version};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::connection::{Connection, Connector};
use super::credentials::Claim;
use super::links::Links;
use super::peers::Peers;
use super::wire::{PeerHandler, Service, decode, encode};

const CALL_TIMEOUT: Duration = Duration::from_secs(3);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Registration {
    /// `None` for an empty data directory.
    pub dnode: Option<DnodeId>,
    pub endpoint: String,
    /// The node's setting `timezone`, as the name of a zone.
    pub zone: String,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Reply {
    cluster: u64,
    responder: DnodeId,
    /// The responder's address book, with itself.
    endpoints: BTreeMap<DnodeId, String>,
    /// From the mnode leader only: the caller's id, and the newest metadata version.
    registered: Option<(DnodeId, Version)>,
}

/// The mnode leader's answer.
#[derive(Debug)]
pub(super) struct Registered {
    pub cluster: u64,
    pub dnode: DnodeId,
    pub leader: DnodeId,
    pub metadata_version: Version,
    pub endpoints: BTreeMap<DnodeId, String>,
}

/// The outcome of asking every known address once.
#[derive(Debug)]
pub(super) enum Attempt {
    Registered(Registered),
    /// No leader answered. The peers that did are listed with the addresses that they advertise.
    NoLeader {
        answered: BTreeMap<DnodeId, String>,
        cause: Error,
    },
    /// Trying again does not help.
    Refused(Error),
}

/// Asks `endpoints`, and the nodes that they name, until the mnode leader answers. A node that has joined passes its `links`.
pub(super) fn register<'a>(
    connector: &'a Connector,
    links: Option<&'a Links>,
    registration: &'a Registration,
    endpoints: impl IntoIterator<Item = String>,
) -> BoxFuture<'a, Attempt> {
    let (endpoints, cluster) = (Vec::from_iter(endpoints), links.map(|links| links.cluster));
    Box::pin(async move {
        let ask = |endpoint: String| async move {
            let connection = match links.and_then(|links| links.relayed(&endpoint)) {
                Some(relayed) => relayed,
                None => {
                    connector.connect(&endpoint, Claim { cluster, from: registration.dnode, to: None })?
                }
            };
            let reply =
                timeout(CALL_TIMEOUT, connection.call(Service::Join, Version::ZERO, encode(registration)?))
                    .await;
            let silent = |_| Error::with(Code::Unreachable, format_args!("peer={endpoint} does not answer"));
            match reply.map_err(silent)? {
                Ok(reply) => decode::<Reply>(&reply),
                Err(error) if cluster.is_none() => {
                    Err(explain_failed_join(connector, &endpoint, error).await)
                }
                Err(error) => Err(error),
            }
        };
        let mut asked = BTreeSet::from([registration.endpoint.clone()]);
        let mut calls: FuturesUnordered<_> =
            endpoints.into_iter().filter(|e| asked.insert(e.clone())).map(ask).collect();
        let (mut answered, mut mismatch, mut cause) = (BTreeMap::new(), None, None);
        while let Some(reply) = calls.next().await {
            match reply {
                Ok(Reply { cluster, responder, endpoints, registered: Some((dnode, metadata_version)) }) => {
                    return Attempt::Registered(Registered {
                        cluster,
                        dnode,
                        leader: responder,
                        metadata_version,
                        endpoints,
                    });
                }
                Ok(Reply { responder, mut endpoints, .. }) => {
                    calls.extend(endpoints.values().filter(|e| asked.insert((*e).clone())).cloned().map(ask));
                    answered.extend(endpoints.remove_entry(&responder));
                }
                // One stale address may belong to a node of another cluster by now.
                Err(error) if error.code() == Code::ClusterMismatch => mismatch = Some(error),
                Err(error) if !error.may_retry() => return Attempt::Refused(error),
                Err(error) => cause = Some(error),
            }
        }
        match mismatch {
            Some(error) if answered.is_empty() => Attempt::Refused(error),
            _ => {
                let cause =
                    cause.filter(|_| answered.is_empty()).unwrap_or_else(|| Error::not_leader(1, None));
                Attempt::NoLeader { answered, cause }
            }
        }
    })
}

/// Fails if one of `endpoints` runs below the previous level, and so must not get what this release stores and sends.
///
/// No reply tells the level, but only such a node admits a caller that is older than the previous release.
pub(super) async fn refuse_older_level(
    connector: &Connector,
    cluster: Option<u64>,
    endpoints: &[String],
) -> Result<()> {
    let claim = Claim { cluster, from: None, to: None };
    let release = async |connection: Result<Connection>| connection?.release().await;
    let has_older_level = async |endpoint: &str| {
        // A node counts each refusal, so one that cannot have that level gets no such call.
        let may_have_it = match release(connector.connect(endpoint, claim)).await {
            Ok(release) => !release.supports(ClusterLevel::NEWEST),
            Err(error) => error.code() == Code::ClusterMismatch,
        };
        may_have_it && release(connector.connect_as_older_release(endpoint, claim)).await.is_ok()
    };
    let calls =
        Vec::from_iter(endpoints.iter().map(|endpoint| timeout(CALL_TIMEOUT, has_older_level(endpoint))));
    let Some((endpoint, _)) =
        endpoints.iter().zip(join_all(calls).await).find(|(_, found)| *found == Ok(true))
    else {
        return Ok(());
    };
    let needed = ClusterLevel::PREVIOUS;
    let text = format!("the cluster runs below level {needed}, which this release needs: peer={endpoint}");
    Err(Error::text(Code::ClusterMismatch, text).hint(
        "run release 0.5.0 on every node and FINALIZE UPGRADE first; or stop all nodes, and start them with this release",
    ))
}

/// Replaces the error if `endpoint` is an HTTP port. The gRPC client reports that as a lost connection.
async fn explain_failed_join(connector: &Connector, endpoint: &str, error: Error) -> Error {
    if let Some(refusal) = connector.refusals.recent(endpoint) {
        return refusal;
    }
    let speaks_http_1 = async {
        let target = (connector.dialer)(endpoint).ok()?;
        let mut socket = TcpStream::connect(target.uri().authority()?.as_str()).await.ok()?;
        socket.write_all(b"HEAD / HTTP/1.0\r\n\r\n").await.ok()?;
        let mut start = [0; 7];
        socket.read_exact(&mut start).await.ok()?;
        Some(start == *b"HTTP/1.")
    };
    if error.code() == Code::OutcomeUnknown && timeout(PROBE_TIMEOUT, speaks_http_1).await == Ok(Some(true)) {
        return Error::text(
            Code::ClusterMismatch,
            format!("the address does not speak gRPC: peer={endpoint}"),
        )
        .hint("give --join the --grpc address of a node, not its --http address");
    }
    match error.code() {
        // With TLS, an HTTP port fails the handshake.
        Code::Unreachable => error.hint(
            "check that the node runs, that this is its --grpc address, and that all nodes agree on TLS",
        ),
        _ => error,
    }
}

/// Calls `dnode` by its id.
pub(super) async fn is_running(links: &Links, dnode: DnodeId, endpoint: &str) -> bool {
    let probe = |connection: Connection| async move {
        timeout(PROBE_TIMEOUT, connection.call(Service::Host, Version::ZERO, Bytes::new())).await
    };
    match links.connector.connect(endpoint, links.claim(Some(dnode))) {
        Ok(connection) => matches!(probe(connection).await, Ok(Ok(_))),
        Err(_) => false,
    }
}

/// Answers registrations.
#[derive(Debug)]
pub(super) struct JoinService {
    pub peers: Arc<Peers>,
    pub endpoint: String,
    pub zone: String,
}

impl JoinService {
    /// Refuses a node with another time zone: a statement would mean different times on the two.
    fn check_zone(&self, registration: &Registration) -> Result<()> {
        if registration.zone == self.zone {
            return Ok(());
        }
        let Registration { endpoint, zone, .. } = registration;
        let detail =
            format!("{endpoint} has timezone={zone}, but {} has timezone={}", self.endpoint, self.zone);
        Err(Error::with(Code::InvalidConfig, detail)
            .hint("give all nodes the same timezone; to change it, stop all of them first"))
    }

    /// Refuses a second process with the id or the address of a running node: both would vote as one dnode.
    pub async fn check_unique(&self, Registration { dnode, endpoint, .. }: &Registration) -> Result<()> {
        let mut known = self.peers.links.identity().peers;
        known.insert(self.peers.id(), self.endpoint.clone());
        let clashes = known.into_iter().filter(|(id, known)| (Some(*id) == *dnode) != (known == endpoint));
        for (id, known) in clashes {
            if id == self.peers.id() || is_running(&self.peers.links, id, &known).await {
                let text = format!("dnode {id} is already running at {known}");
                return Err(Error::text(Code::InvalidConfig, text).hint(
                    "give each node its own data directory, not a copy, and its own --advertise address",
                ));
            }
        }
        Ok(())
    }

    /// Registers on the local mnode. Fails with [`Code::NotLeader`] unless that leads.
    pub fn register_here<'a>(
        &'a self,
        registration: &'a Registration,
    ) -> BoxFuture<'a, Result<(DnodeId, Version)>> {
        Box::pin(async move {
            let mnode = self.peers.mnode.get()?;
            mnode.read_barrier().await?;
            let dnode = mnode.register_dnode(registration.dnode, &registration.endpoint).await?;
            Ok((dnode, self.peers.metadata_version()))
        })
    }
}

impl PeerHandler for JoinService {
    fn call(&self, _from: DnodeId, body: Bytes) -> BoxFuture<'_, Result<Bytes>> {
        Box::pin(async move {
            let registration: Registration = decode(&body)?;
            let links = &self.peers.links;
            // Refuses an address that no peer could dial.
            (links.connector.dialer)(&registration.endpoint)?;
            self.check_zone(&registration)?;
            self.check_unique(&registration).await?;
            // Without this, nodes that have all moved could not elect the leader that records their addresses.
            if let Some(dnode) = registration.dnode.filter(|dnode| links.endpoint(*dnode).is_some()) {
                links.set(dnode, &registration.endpoint);
            }
            let registered = match self.register_here(&registration).await {
                Ok(registered) => Some(registered),
                Err(error) if matches!(error.code(), Code::NotLeader | Code::OutcomeUnknown) => None,
                Err(error) if error.code() == Code::DnodeNotExist => {
                    let text = format!(
                        "dnode {} was dropped from the cluster",
                        registration.dnode.unwrap_or_default()
                    );
                    return Err(Error::text(Code::DnodeNotExist, text)
                        .hint("empty its data directory to join as a new node"));
                }
                Err(error) => return Err(error),
            };
            let mut endpoints = links.identity().peers;
            endpoints.insert(links.id, self.endpoint.clone());
            encode(&Reply { cluster: links.cluster, responder: links.id, endpoints, registered })
        })
    }
}
