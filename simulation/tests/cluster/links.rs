//! The network between the nodes: it delays, reorders, loses and cuts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use model::{Code, DnodeId, Error, Result};
use parking_lot::Mutex;
use raft::{Network, Transport};
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

#[derive(Debug)]
pub struct Links {
    /// The running nodes, each with the number of its boot.
    nodes: BTreeMap<DnodeId, (u64, Arc<Network>)>,
    boots: u64,
    /// Directions in which every message is lost.
    pub cut: BTreeSet<(DnodeId, DnodeId)>,
    /// Whether some messages are lost or delayed for up to two seconds.
    pub is_lossy: bool,
    random: ChaCha8Rng,
}

impl Links {
    pub fn new(seed: u64) -> Arc<Mutex<Self>> {
        let random = ChaCha8Rng::seed_from_u64(seed);
        Arc::new(Mutex::new(Self {
            nodes: BTreeMap::new(),
            boots: 0,
            cut: BTreeSet::new(),
            is_lossy: false,
            random,
        }))
    }

    pub fn connect(links: &Arc<Mutex<Self>>, node: DnodeId) -> Arc<Network> {
        let mut locked = links.lock();
        locked.boots += 1;
        let boot = locked.boots;
        let network = Network::start(
            node,
            Arc::new(Port { node, boot, links: Arc::clone(links) }),
            locked.random.random(),
        );
        locked.nodes.insert(node, (boot, Arc::clone(&network)));
        network
    }

    /// The node sends and receives nothing more. What it has sent is still delivered.
    pub fn disconnect(&mut self, node: DnodeId) -> Option<Arc<Network>> {
        self.nodes.remove(&node).map(|(_, network)| network)
    }

    /// The delay of a message that the node `from` sends in its boot `boot`, unless it is lost.
    fn delay(&mut self, from: DnodeId, boot: u64, to: DnodeId) -> Option<Duration> {
        let is_running = self.nodes.get(&from).is_some_and(|(running, _)| *running == boot);
        if !is_running || self.cut.contains(&(from, to)) || (self.is_lossy && self.random.random_ratio(1, 30))
        {
            return None;
        }
        let delay_ms_max = if self.is_lossy && self.random.random_ratio(1, 15) { 2_000 } else { 5 };
        Some(Duration::from_millis(self.random.random_range(1..=delay_ms_max)))
    }
}

#[derive(Clone)]
struct Port {
    node: DnodeId,
    boot: u64,
    links: Arc<Mutex<Links>>,
}

impl Port {
    async fn exchange(self, to: DnodeId, message: Bytes) -> Option<Result<Bytes>> {
        let delay = self.links.lock().delay(self.node, self.boot, to)?;
        tokio::time::sleep(delay).await;
        let (boot, network) = self.links.lock().nodes.get(&to).cloned()?;
        let answer = network.handle(self.node, message).await;
        let delay = self.links.lock().delay(to, boot, self.node)?;
        tokio::time::sleep(delay).await;
        Some(answer)
    }
}

#[async_trait]
impl Transport for Port {
    async fn call(&self, to: DnodeId, message: Bytes) -> Result<Bytes> {
        // Spawned, so that a message arrives even after its sender has given up.
        if let Ok(Some(answer)) = tokio::spawn(self.clone().exchange(to, message)).await {
            return answer;
        }
        let wait_ms = self.links.lock().random.random_range(1..1_500);
        tokio::time::sleep(Duration::from_millis(wait_ms)).await;
        Err(Error::of(Code::Unreachable))
    }
}

impl std::fmt::Debug for Port {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "port of dnode {}", self.node)
    }
}
