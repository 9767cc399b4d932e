//! The chains of a catalog, with their nodes built.

mod debug;
mod graph;
mod stats;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::BoxFuture;
use model::Error;
use model::cold::ColdCollect as _;
use model::executor::NodeCounters;
use model::rules::{Chain, ChainLevel, NodeId, Queue, RuleCatalog, Uuid};

pub(crate) use self::debug::DebugLimit;
pub(crate) use self::graph::{Graph, Link, Vertex};
pub use self::stats::NodeTiming;
pub(crate) use self::stats::Timings;
use crate::context::{Context, NodeInfo, Services};
use crate::node::Background;
use crate::node_types::NodeTypes;

/// One version of all chains. [`Self::process`] passes a message through them.
pub struct Chains {
    chains: BTreeMap<Uuid, Compiled>,
    /// The root chain of each queue that has one.
    roots: BTreeMap<Uuid, Root>,
    /// 0 means no limit.
    pub(crate) executions_max: u32,
    pub(crate) timings: Timings,
    pub(crate) debug_limit: Arc<DebugLimit>,
}

pub(crate) struct Compiled {
    pub source: Arc<Chain>,
    pub graph: Result<Arc<Graph>, Error>,
    level: ChainLevel,
}

/// The chain that the messages of a queue enter.
#[derive(Clone, Copy)]
pub(crate) struct Root {
    pub id: Uuid,
    /// Whether it and all chains that it calls expect objects and arrays. An older chain may parse their text.
    pub takes_nested_values: bool,
}

impl Root {
    fn new(id: Uuid, chains: &BTreeMap<Uuid, Compiled>) -> Self {
        let (mut open, mut seen, mut takes_nested_values) = (vec![id], BTreeSet::new(), true);
        while let Some(next) = open.pop() {
            if let Some(chain) = chains.get(&next).filter(|_| seen.insert(next)) {
                takes_nested_values &= chain.level == ChainLevel::Current;
                open.extend_from_slice(&chain.source.calls);
            }
        }
        Self { id, takes_nested_values }
    }
}

impl Chains {
    /// Builds the nodes, which may block. A chain that is unchanged since `previous` keeps its nodes, unless it has failed.
    ///
    /// A message fails when it has passed `executions_max` nodes. 0 means no limit.
    #[must_use]
    pub fn compile(
        catalog: &RuleCatalog,
        previous: Option<&Self>,
        types: &NodeTypes,
        executions_max: u32,
    ) -> Self {
        let types = &types.for_stored_chains();
        let compile = |chain: &Arc<Chain>| {
            let old = previous.and_then(|previous| previous.chains.get(&chain.id));
            let old_graph = old.and_then(|old| old.graph.as_deref().ok());
            let old =
                old.filter(|old| old.source.name == chain.name && old.source.document == chain.document);
            let kept = old.and_then(|old| old.graph.as_ref().ok()).cloned();
            let graph = kept.map_or_else(|| Graph::compile(chain, old_graph, types).map(Arc::new), Ok);
            let level = old.map_or_else(|| chain.level(), |old| old.level);
            (chain.id, Compiled { source: Arc::clone(chain), graph, level })
        };
        let chains = catalog.chains.iter().map(compile).cold_collect();
        let root = |queue: &Arc<Queue>| Some((queue.id, Root::new(catalog.root_of(queue)?, &chains)));
        Self {
            roots: catalog.queues.iter().filter_map(root).cold_collect(),
            chains,
            executions_max,
            timings: Timings::default(),
            debug_limit: previous.map(|previous| Arc::clone(&previous.debug_limit)).unwrap_or_default(),
        }
    }

    /// The chains that could not be initialized. A message that enters one of them fails.
    #[must_use]
    pub fn failed(&self) -> Vec<(Uuid, Error)> {
        self.chains
            .iter()
            .filter_map(|(id, chain)| Some((*id, chain.graph.as_ref().err()?.clone())))
            .collect()
    }

    /// For each chain, the counters of the nodes that have processed a message.
    #[must_use]
    pub fn counters(&self) -> Vec<(Uuid, Vec<NodeCounters>)> {
        let of_chain = |(id, chain): (&Uuid, &Compiled)| {
            let vertices = chain.graph.as_ref().ok()?.vertices.iter();
            let nodes = Vec::from_iter(vertices.filter_map(|vertex| vertex.stats.counters(vertex.info.id)));
            (!nodes.is_empty()).then_some((*id, nodes))
        };
        self.chains.iter().filter_map(of_chain).collect()
    }

    /// The nodes that make messages by themselves.
    #[must_use]
    pub fn background(&self) -> Vec<BackgroundNode> {
        let node = |vertex: &Arc<Vertex>| {
            Some(BackgroundNode { placement: vertex.node.background()?, vertex: Arc::clone(vertex) })
        };
        self.vertices().filter_map(node).collect()
    }

    /// All nodes, chain by chain in the order of their files.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeInfo> {
        self.vertices().map(|vertex| &vertex.info)
    }

    /// The node with this id, unless it has been deleted.
    #[must_use]
    pub fn node(&self, id: NodeId) -> Option<&NodeInfo> {
        self.vertex(id).map(|vertex| &vertex.info)
    }

    /// The nodes that messages of the queue have passed, from a sample. The highest average time comes first.
    #[must_use]
    pub fn timings(&self, queue: Uuid) -> Vec<NodeTiming> {
        self.timings.of_queue(queue, |id| self.node(id))
    }

    pub(crate) fn chain(&self, id: Uuid) -> Option<&Compiled> {
        self.chains.get(&id)
    }

    pub(crate) fn vertex(&self, id: NodeId) -> Option<&Vertex> {
        self.chain(id.chain)?.graph.as_ref().ok()?.find(id)
    }

    pub(crate) fn root_of(&self, queue: &Queue) -> Option<Root> {
        self.roots.get(&queue.id).copied()
    }

    fn vertices(&self) -> impl Iterator<Item = &Arc<Vertex>> {
        self.chains.values().filter_map(|chain| chain.graph.as_ref().ok()).flat_map(|graph| &graph.vertices)
    }
}

/// A node with background work.
#[derive(Clone)]
pub struct BackgroundNode {
    /// Where it runs.
    pub placement: Background,
    vertex: Arc<Vertex>,
}

impl BackgroundNode {
    /// Its identity.
    #[must_use]
    pub fn info(&self) -> &NodeInfo {
        &self.vertex.info
    }

    /// Whether both are the same instance, because the chain has not changed between two compilations.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.vertex, &other.vertex)
    }

    /// Does the work. Dropping the future stops it.
    #[inline(never)]
    pub fn run<'a>(&'a self, services: &'a dyn Services) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let cx = Context {
                services,
                node: self.info(),
                queue: None,
                callers: &[],
                executions: 0,
                attempt: None,
            };
            self.vertex.node.run(&cx).await;
        })
    }
}
