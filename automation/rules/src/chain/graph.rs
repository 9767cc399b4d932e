//! The nodes of one chain and the links between them.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::cold::ColdCollect as _;
use model::rules::{Chain, NodeId};
use model::{Code, Result};

use super::stats::NodeStats;
use crate::context::NodeInfo;
use crate::file::{DebugSettings, Definition, build_node};
use crate::node::Node;
use crate::node_types::NodeTypes;
use crate::nodes::flow::Stub;

/// An initialized chain.
pub(crate) struct Graph {
    pub vertices: Vec<Arc<Vertex>>,
    first: Option<usize>,
    indexes: BTreeMap<NodeId, usize>,
}

/// A node and its place in the chain.
pub(crate) struct Vertex {
    pub info: NodeInfo,
    pub node: Box<dyn Node>,
    pub links: Vec<Link>,
    pub debug: DebugSettings,
    /// Whether all of its messages are to reach one executor.
    pub is_singleton: bool,
    /// Whether a path of this chain leads to it from a node that [`Node::checks_type`].
    pub follows_type_check: bool,
    pub stats: NodeStats,
}

/// An outgoing connection.
pub(crate) struct Link {
    relation: String,
    /// An index of [`Graph::vertices`].
    pub to: usize,
    /// Whether a message that follows it can come back.
    pub is_in_loop: bool,
}

impl Link {
    /// Relations are compared without case.
    pub(crate) fn is(&self, relation: &str) -> bool {
        if self.relation.is_ascii() {
            return self.relation.eq_ignore_ascii_case(relation);
        }
        self.relation.chars().flat_map(char::to_lowercase).eq(relation.chars().flat_map(char::to_lowercase))
    }
}

impl Graph {
    /// Unsupported nodes become stubs, because the import has accepted them. A node keeps its counters from `previous`.
    pub(crate) fn compile(chain: &Chain, previous: Option<&Self>, types: &NodeTypes) -> Result<Self> {
        let definition = Definition::of_stored(chain)?;
        let ids = definition.node_ids(chain.id, types);
        let (mut vertices, level) = (Vec::new(), chain.level());
        for ((node, &id), links) in definition.nodes.iter().zip(&ids).zip(links(&definition)) {
            let info = node.info(id, &chain.name, level);
            let built: Box<dyn Node> = match build_node(node, &info, types) {
                Ok((built, _)) => built,
                Err(error) if error.code() == Code::NodeUnsupported => Box::new(Stub(error)),
                Err(error) => return Err(error),
            };
            // Background nodes keep their messages on the server, so it does not matter which executor takes them in.
            let is_singleton = node.is_singleton && built.background().is_none();
            let earlier = previous.and_then(|previous| previous.find(id));
            let stats = earlier.map(|vertex| vertex.stats.successor()).unwrap_or_default();
            vertices.push(Vertex {
                info,
                node: built,
                links,
                debug: node.debug,
                is_singleton,
                follows_type_check: false,
                stats,
            });
        }
        mark_type_checks(&mut vertices);
        let vertices = vertices.into_iter().map(Arc::new).collect();
        Ok(Self { vertices, first: definition.first, indexes: ids.into_iter().zip(0..).cold_collect() })
    }

    pub(crate) fn first(&self) -> Option<&Vertex> {
        self.get(self.first?)
    }

    pub(crate) fn find(&self, id: NodeId) -> Option<&Vertex> {
        self.get(*self.indexes.get(&id)?)
    }

    pub(crate) fn get(&self, index: usize) -> Option<&Vertex> {
        self.vertices.get(index).map(Arc::as_ref)
    }
}

fn mark_type_checks(vertices: &mut [Vertex]) {
    let checks = vertices.iter().filter(|vertex| vertex.node.checks_type());
    let mut open: Vec<_> = checks.flat_map(|vertex| &vertex.links).map(|link| link.to).collect();
    while let Some(index) = open.pop() {
        if let Some(vertex) = vertices.get_mut(index).filter(|vertex| !vertex.follows_type_check) {
            vertex.follows_type_check = true;
            open.extend(vertex.links.iter().map(|link| link.to));
        }
    }
}

/// The links of each node. A repeated connection counts once.
fn links(definition: &Definition) -> Vec<Vec<Link>> {
    let mut links: Vec<Vec<Link>> = definition.nodes.iter().map(|_| Vec::new()).collect();
    for connection in &definition.connections {
        if let Some(own) = links.get_mut(connection.from)
            && !own.iter().any(|link| link.to == connection.to && link.is(&connection.relation))
        {
            own.push(Link { relation: connection.relation.clone(), to: connection.to, is_in_loop: false });
        }
    }
    let reached: Vec<_> = (0..links.len()).map(|start| reachable(&links, start)).collect();
    for (from, own) in links.iter_mut().enumerate() {
        for link in own {
            link.is_in_loop = reached.get(link.to).and_then(|reached| reached.get(from)) == Some(&true);
        }
    }
    links
}

/// For each node, whether it is `start` or a path leads to it from there.
fn reachable(links: &[Vec<Link>], start: usize) -> Vec<bool> {
    let mut reached = vec![false; links.len()];
    let mut open = vec![start];
    while let Some(index) = open.pop() {
        if let (Some(is_reached @ false), Some(own)) = (reached.get_mut(index), links.get(index)) {
            *is_reached = true;
            open.extend(own.iter().map(|link| link.to));
        }
    }
    reached
}
