//! The nodes of a connection: which one takes its calls, and when to give up on it.
//!
//! A node that dies or stops closes its connections. One that is frozen or cut off does not, so a call that has to wait
//! probes its node. There is no background task, and a connection with one address never probes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use model::{Code, Error, Result};
use parking_lot::Mutex;
use proto::status::to_status;
use proto::v1;
use tonic::Status;

use crate::failure::{Repeat, error_of};
use crate::node::{Health, Node, PROBE_INTERVAL};
use crate::renewable::Renewable;
use crate::retry::{is_server_gone, is_transient};
use crate::settings::ConnectionSettings;

/// Failed probes before a call is abandoned that cannot be repeated. Its caller gets an unknown outcome, so it waits longer.
const PROBES_BEFORE_UNKNOWN_OUTCOME: u32 = 3;
/// Leaders at further addresses are written to by forwarding.
const ADVERTISED_MAX: usize = 1_024;

pub(crate) struct Nodes {
    /// The addresses in `host`, in order.
    first: Arc<Node>,
    others: Vec<Arc<Node>>,
    /// Index of the listed node that takes the calls.
    current: AtomicUsize,
    /// Leaders that are not listed, by endpoint. Only writers use them.
    advertised: Mutex<BTreeMap<String, Arc<Node>>>,
    server_version: Arc<Mutex<String>>,
}

impl Nodes {
    /// Checks all addresses, and logs in at the first that answers.
    pub(crate) async fn connect(settings: &ConnectionSettings, renewable: &Renewable) -> Result<Self> {
        let server_version = Arc::default();
        let node =
            |authority| Node::new(settings.at(authority), renewable.clone(), Arc::clone(&server_version));
        let mut authorities = settings.address().authorities();
        let first = node(authorities.next().unwrap_or_default())?;
        let others = authorities.map(node).collect::<Result<_>>()?;
        let nodes = Self {
            first,
            others,
            current: AtomicUsize::new(0),
            advertised: Mutex::default(),
            server_version,
        };
        let mut errors = Vec::new();
        for (index, node) in nodes.listed().enumerate() {
            let connected = tokio::select! {
                biased;
                connected = node.connect() => connected,
                error = nodes.abandon(node, Repeat::Always) => Err(error),
            };
            match connected {
                Ok(()) => {
                    nodes.current.store(index, Ordering::Relaxed);
                    break;
                }
                Err(error) if is_transient(&error) && index < nodes.others.len() => errors.push(error),
                Err(error) => return Err(with_earlier(error, &errors)),
            }
        }
        Ok(nodes)
    }

    fn listed(&self) -> impl Iterator<Item = &Arc<Node>> {
        std::iter::once(&self.first).chain(&self.others)
    }

    /// The number of listed addresses.
    pub(crate) fn len(&self) -> usize {
        1 + self.others.len()
    }

    pub(crate) fn is_cluster(&self) -> bool {
        !self.others.is_empty()
    }

    pub(crate) fn current(&self) -> Arc<Node> {
        Arc::clone(self.listed().nth(self.current.load(Ordering::Relaxed)).unwrap_or(&self.first))
    }

    pub(crate) fn server_version(&self) -> String {
        self.server_version.lock().clone()
    }

    /// Moves on to the next address, unless another call has already left `node`.
    pub(crate) fn leave(&self, node: &Arc<Node>) {
        self.replace(node, |index| (index + 1) % self.len());
    }

    fn replace(&self, node: &Arc<Node>, next: impl FnOnce(usize) -> usize) {
        if let Some(index) = self.listed().position(|listed| Arc::ptr_eq(listed, node)) {
            let _ = self.current.compare_exchange(index, next(index), Ordering::Relaxed, Ordering::Relaxed);
        }
    }

    /// Waits for `call`, which `node` has to answer, or fails it if the node has to be abandoned.
    pub(crate) async fn guard<T>(
        &self,
        node: &Arc<Node>,
        repeat: Repeat,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        tokio::select! {
            biased;
            done = call => done,
            error = self.abandon(node, repeat) => Err(to_status(&error)),
        }
    }

    /// Returns once `node` is silent or isolated while another node is serving. Without a better node, it waits on.
    async fn abandon(&self, node: &Arc<Node>, repeat: Repeat) -> Error {
        if !self.is_cluster() {
            return std::future::pending().await;
        }
        let mut failed = 0;
        loop {
            tokio::time::sleep(PROBE_INTERVAL).await;
            // Boxed, because every call contains this future and few get this far.
            let Some(health) = Box::pin(self.fail_over(node)).await else {
                failed = 0;
                continue;
            };
            failed += 1;
            if repeat == Repeat::Always || failed == PROBES_BEFORE_UNKNOWN_OUTCOME {
                return node.abandoned(health);
            }
        }
    }

    /// Probes `node`. If it is failing and another is not, sends new calls there and returns what is wrong.
    async fn fail_over(&self, node: &Arc<Node>) -> Option<Health> {
        let health = node.health().await;
        if health.is_serving() || matches!(health, Health::Refuses) {
            return None;
        }
        let (better, _) = self.find(Health::is_serving).await?;
        self.replace(node, |_| better);
        Some(health)
    }

    /// Probes all listed nodes at once, and returns the first that is `wanted`.
    async fn find(&self, wanted: impl Fn(Health) -> bool) -> Option<(usize, &Arc<Node>)> {
        let mut probes = FuturesUnordered::new();
        for (index, node) in self.listed().enumerate() {
            probes.push(async move { (index, node, node.health().await) });
        }
        while let Some((index, node, health)) = probes.next().await {
            if wanted(health) {
                return Some((index, node));
            }
        }
        None
    }

    /// The leader's node, at a listed address or else at the advertised one. An address is used only after a probe has
    /// shown that it leads to that dnode: from here, it may belong to another server, which must not get the password.
    pub(crate) async fn of_leader(&self, leader: &v1::Leader) -> Result<Arc<Node>> {
        let expected = v1::NodeStatus { cluster: leader.cluster, dnode: leader.dnode, is_isolated: false };
        let is_leader = |health| matches!(health, Health::Answers(status) if status == expected);
        if let Some((_, node)) = self.find(is_leader).await {
            return Ok(Arc::clone(node));
        }
        let unreachable =
            || Error::with(Code::Unreachable, format!("dnode={} host={}", leader.dnode, leader.endpoint));
        let known = self.advertised.lock().get(&leader.endpoint).cloned();
        let node = match known {
            Some(node) => node,
            None => self.first.at(&leader.endpoint)?,
        };
        if !is_leader(node.health().await) {
            return Err(unreachable());
        }
        let mut advertised = self.advertised.lock();
        if advertised.len() >= ADVERTISED_MAX {
            return Err(unreachable());
        }
        Ok(Arc::clone(advertised.entry(leader.endpoint.clone()).or_insert(node)))
    }

    /// Ends all sessions. It is no error if a node is gone that the connection has already left.
    #[inline(never)]
    pub(crate) fn log_out(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let current = self.current();
            let mut nodes: Vec<_> = self.advertised.lock().values().cloned().collect();
            nodes.extend(self.listed().cloned());
            let mut logouts = Vec::new();
            for node in &nodes {
                logouts.push(self.guard(node, Repeat::Always, node.log_out()));
            }
            for (node, result) in nodes.iter().zip(futures::future::join_all(logouts).await) {
                match result.map_err(|status| error_of(&status)) {
                    Err(error) if Arc::ptr_eq(node, &current) || !is_server_gone(&error) => {
                        return Err(error);
                    }
                    _ => {}
                }
            }
            Ok(())
        })
    }
}

/// The error of the last address. If that is unreachable too, it also says what was wrong with the earlier ones.
fn with_earlier(last: Error, earlier: &[Error]) -> Error {
    if earlier.is_empty() || !is_transient(&last) {
        return last;
    }
    let prefix = format!("{}: ", Code::Unreachable.message());
    let messages = earlier.iter().chain([&last]).map(Error::message);
    let causes: Vec<_> = messages.map(|message| message.strip_prefix(&prefix).unwrap_or(message)).collect();
    Error::with(Code::Unreachable, causes.join(", ")).hint(last.help().to_owned()).caused_by(last)
}
