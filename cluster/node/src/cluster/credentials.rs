//! How a peer proves that it knows the cluster secret, without sending it.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use model::{ClusterLevel, Code, DnodeId, Error, LogLimit, Result, SharedLevel};
use proto::status::to_status;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::codegen::http::HeaderMap;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use tonic::service::Interceptor;
use tonic::{Request, Status};

use super::announcement::check_caller;
use super::keys::Keys;

pub(super) const HEADER: &str = "x-tidemark-peer";
/// The lowest protocol version in a claim. The previous release signs with it until it has opened its metadata.
pub(super) const VERSION_MIN: u32 = ClusterLevel::PREVIOUS.number() - 1;
/// The least time between two log entries about calls from another cluster.
const FOREIGN_LOG_INTERVAL: Duration = Duration::from_mins(1);

/// The secret that all nodes of a cluster share, and a second one that is accepted while it changes.
#[derive(Clone)]
pub struct ClusterSecret(Keys);

/// Who calls whom. An id is `None` while a node joins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Claim {
    pub cluster: Option<u64>,
    pub from: Option<DnodeId>,
    pub to: Option<DnodeId>,
}

impl ClusterSecret {
    /// Surrounding white space is not part of the secret.
    ///
    /// # Errors
    /// [`Code::InvalidConfig`] if it is shorter than 16 bytes.
    pub fn new(text: &str) -> Result<Self> {
        Keys::new(text).map(Self)
    }

    /// A secret that signs like this one, and also accepts `text`.
    ///
    /// # Errors
    /// See [`Self::new`].
    pub fn with_second(&self, text: &str) -> Result<Self> {
        self.0.with_second(text).map(Self)
    }

    /// Makes this secret and all its clones equal to `other`, from the next call on.
    pub fn replace(&self, other: &Self) {
        self.0.replace(&other.0);
    }

    /// The password of executors that run in their own process. It does not reveal the secret.
    #[must_use]
    pub fn executor_password(&self) -> String {
        self.0.executor_password()
    }

    /// The same for the second secret, if there is one.
    #[must_use]
    pub fn second_executor_password(&self) -> Option<String> {
        self.0.second_executor_password()
    }

    /// `VERSION.CLUSTER.FROM.TO.ORIGIN.SIGNATURE`, with 0 for an unknown id. `origin` is the caller's advertised address.
    pub(super) fn sign(&self, version: u32, claim: Claim, origin: &str) -> Result<AsciiMetadataValue> {
        let [from, to] = [claim.from, claim.to].map(|id| id.map_or(0, |id| id.0));
        let text = format!("{version}.{}.{from}.{to}.{origin}", claim.cluster.unwrap_or(0));
        let signature = BASE64.encode(self.0.sign(&text));
        format!("{text}.{signature}").parse().map_err(Error::internal)
    }

    /// The claim and the caller's advertised address.
    pub(super) fn verify<'a>(&self, metadata: &'a MetadataMap) -> Result<(Claim, &'a str)> {
        let signed = || {
            let (text, signature) = metadata.get(HEADER)?.to_str().ok()?.rsplit_once('.')?;
            self.0.accepts(text, &BASE64.decode(signature).ok()?).then_some(text)
        };
        let text = signed().ok_or_else(|| {
            Error::with(Code::ClusterMismatch, "wrong cluster secret")
                .hint("give every node the same TIDEMARK_CLUSTER_SECRET or cluster_secret_file")
        })?;
        let claim = || {
            let mut fields = text.splitn(5, '.');
            fields
                .next()?
                .parse()
                .ok()
                .filter(|version| (VERSION_MIN..=ClusterLevel::NEWEST.number()).contains(version))?;
            let cluster = Some(fields.next()?.parse().ok()?).filter(|cluster| *cluster != 0);
            let mut dnode = || Some(Some(DnodeId(fields.next()?.parse().ok()?)).filter(|id| id.0 != 0));
            let claim = Claim { cluster, from: dnode()?, to: dnode()? };
            Some((claim, fields.next().unwrap_or_default()))
        };
        claim().ok_or_else(|| {
            Error::with(
                Code::ClusterMismatch,
                format_args!(
                    "the peer protocol is not version {} or {}",
                    ClusterLevel::PREVIOUS,
                    ClusterLevel::NEWEST
                ),
            )
            .hint("stop all nodes, and start them with the same release")
        })
    }
}

impl fmt::Debug for ClusterSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterSecret")
    }
}

/// Admits the calls of this cluster's nodes, before their bodies are read.
#[derive(Clone, Debug)]
pub struct PeerGuard {
    secret: ClusterSecret,
    cluster: u64,
    id: DnodeId,
    level: SharedLevel,
    foreign_log: Arc<LogLimit>,
    /// Gets the address of a node of another cluster that expects a dnode here, whenever that is logged.
    foreign_caller: watch::Sender<String>,
}

impl PeerGuard {
    pub(super) fn new(secret: ClusterSecret, cluster: u64, id: DnodeId, level: SharedLevel) -> Self {
        let foreign_caller = watch::Sender::new(String::new());
        Self {
            secret,
            cluster,
            id,
            level,
            foreign_log: Arc::new(LogLimit::new(1, FOREIGN_LOG_INTERVAL)),
            foreign_caller,
        }
    }

    /// Changes to the address of a node of another cluster that expects a dnode here, at most once a minute.
    pub(super) fn foreign_callers(&self) -> watch::Receiver<String> {
        self.foreign_caller.subscribe()
    }

    /// Whether a call is signed with the cluster secret, whichever node it is for.
    #[must_use]
    pub fn is_signed(&self, headers: &HeaderMap) -> bool {
        headers.contains_key(HEADER)
            && self.secret.verify(&MetadataMap::from_headers(headers.clone())).is_ok()
    }

    fn admit(&self, metadata: &MetadataMap) -> Result<Claim> {
        let (claim, origin) = self.secret.verify(metadata)?;
        if let Some(cluster) = claim.cluster.filter(|cluster| *cluster != self.cluster) {
            if let Some(dnode) = claim.to {
                self.log_foreign_call(cluster, dnode, origin);
            }
            let detail = format!("its data directory is of cluster {cluster}, not {}", self.cluster);
            return Err(Error::with(Code::ClusterMismatch, detail)
                .hint("check --data-dir and --join; if the peer has lost its disk, keep this directory, and start this node \
                 again once the peer has stopped; if the peer was restored or recovered, leave this node stopped; only a \
                 new node needs an empty data directory"));
        }
        // Another node has taken over the address.
        if let Some(to) = claim.to.filter(|to| *to != self.id) {
            return Err(Error::with(
                Code::Unreachable,
                format_args!("dnode {} has the address of dnode {to}", self.id),
            ));
        }
        check_caller(metadata, self.level.get())?;
        Ok(claim)
    }

    fn log_foreign_call(&self, cluster: u64, dnode: DnodeId, origin: &str) {
        if !self.foreign_log.allows(Instant::now().into_std()) {
            return;
        }
        let detail = format!(
            "another cluster expects its dnode {dnode} at this address, so its clients may write to the wrong \
             cluster: peer={origin} peer_cluster={cluster} own_cluster={}",
            self.cluster
        );
        let hint = format!(
            "if this node replaces that cluster, stop the peer; \
             to rejoin it, stop this node, move its data directory away and start it with --join {origin}; \
             otherwise run DROP DNODE {dnode} FORCE in that cluster"
        );
        tracing::error!(error = %Error::text(Code::ClusterMismatch, detail), hint, "refusing a peer");
        self.foreign_caller.send_replace(origin.to_owned());
    }
}

impl Interceptor for PeerGuard {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let claim = self.admit(request.metadata()).map_err(|error| {
            metrics::counter!("tidemark_peer_refused_total").increment(1);
            to_status(&error)
        })?;
        request.extensions_mut().insert(claim);
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "0123456789abcdef";

    fn announced() -> MetadataMap {
        let mut headers = HeaderMap::new();
        crate::cluster::announcement::add_to_request(&mut headers, ClusterLevel::NEWEST.number());
        MetadataMap::from_headers(headers)
    }

    fn admit(header: Option<AsciiMetadataValue>) -> Result<Claim, Code> {
        let level = SharedLevel::new(ClusterLevel::PREVIOUS);
        let guard = PeerGuard::new(ClusterSecret::new(SECRET).unwrap(), 7, DnodeId(1), level);
        let mut metadata = announced();
        header.map(|header| metadata.insert(HEADER, header));
        guard.admit(&metadata).map_err(|error| error.code())
    }

    fn signed(secret: &str, claim: Claim) -> Option<AsciiMetadataValue> {
        Some(
            ClusterSecret::new(secret)
                .unwrap()
                .sign(ClusterLevel::PREVIOUS.number(), claim, "db1.example:6030")
                .unwrap(),
        )
    }

    #[test]
    fn only_calls_of_this_cluster_to_this_node_are_admitted() {
        let claim = Claim { cluster: Some(7), from: Some(DnodeId(2)), to: Some(DnodeId(1)) };
        let joining = Claim { cluster: None, from: None, to: None };
        assert_eq!(admit(signed(&format!("{SECRET}\r\n"), claim)), Ok(claim));
        assert_eq!(admit(signed(SECRET, joining)), Ok(joining));
        assert_eq!(admit(None), Err(Code::ClusterMismatch));
        assert_eq!(admit(signed("another secret of this length", claim)), Err(Code::ClusterMismatch));
        assert_eq!(admit(signed(SECRET, Claim { cluster: Some(8), ..claim })), Err(Code::ClusterMismatch));
        assert_eq!(admit(signed(SECRET, Claim { to: Some(DnodeId(3)), ..claim })), Err(Code::Unreachable));
        let edited = signed(SECRET, claim).unwrap().to_str().unwrap().replacen(".2.", ".3.", 1);
        assert_eq!(admit(edited.parse().ok()), Err(Code::ClusterMismatch));
    }

    #[test]
    fn only_a_signed_call_of_another_cluster_to_one_of_its_dnodes_contests_the_address() {
        let foreign = Claim { cluster: Some(8), from: Some(DnodeId(2)), to: Some(DnodeId(3)) };
        for (secret, claim, contests) in [
            (SECRET, foreign, true),
            (SECRET, Claim { to: None, ..foreign }, false),
            (SECRET, Claim { cluster: Some(7), ..foreign }, false),
            ("another secret of this length", foreign, false),
        ] {
            let level = SharedLevel::new(ClusterLevel::PREVIOUS);
            let guard = PeerGuard::new(ClusterSecret::new(SECRET).unwrap(), 7, DnodeId(1), level);
            let (callers, mut metadata) = (guard.foreign_callers(), MetadataMap::new());
            metadata.insert(HEADER, signed(secret, claim).unwrap());
            guard.admit(&metadata).unwrap_err();
            assert_eq!(callers.has_changed().unwrap(), contests, "{claim:?}");
        }
    }

    #[test]
    fn the_announced_level_decides_and_not_the_version_of_the_claim() {
        let (secret, level) = (ClusterSecret::new(SECRET).unwrap(), SharedLevel::new(ClusterLevel::PREVIOUS));
        let guard = PeerGuard::new(secret.clone(), 7, DnodeId(1), level);
        let is_admitted = |version: u32, mut metadata: MetadataMap| {
            metadata.insert(
                HEADER,
                secret.sign(version, Claim { cluster: None, from: None, to: None }, "").unwrap(),
            );
            guard.admit(&metadata).is_ok()
        };
        assert_eq!(
            [10, 11, 12, 13, 14].map(|version| is_admitted(version, announced())),
            [false, true, true, true, false]
        );
        assert!(!is_admitted(11, MetadataMap::new()));
    }

    #[test]
    fn the_executor_password_depends_only_on_the_secret() {
        let password = |secret: &str| ClusterSecret::new(secret).unwrap().executor_password();
        assert_eq!(password(SECRET).len(), 64);
        assert_eq!(password(SECRET), password(&format!("{SECRET}\n")));
        assert_ne!(password(SECRET), password("another secret of this length"));
    }

    #[test]
    fn a_short_secret_is_refused() {
        assert_eq!(ClusterSecret::new("short           \n").unwrap_err().code(), Code::InvalidConfig);
    }
}
