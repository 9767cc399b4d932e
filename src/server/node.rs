//! The data behind a server: a single node, or a node of a cluster.

use std::net::SocketAddr;

use mnode::Mnode;
use model::Result;
use node::cluster::ClusterNode;
use node::local::LocalNode;
use routing::Components;

#[derive(Debug)]
pub(super) enum Node {
    Single(LocalNode),
    Cluster(Box<ClusterNode>),
}

impl Node {
    pub fn cluster(&self) -> Option<&ClusterNode> {
        match self {
            Self::Single(_) => None,
            Self::Cluster(node) => Some(node),
        }
    }

    pub fn components(&self, grpc: SocketAddr) -> Components {
        match self {
            Self::Single(node) => node.components(grpc.to_string()),
            Self::Cluster(node) => node.components(),
        }
    }

    pub fn mnode(&self) -> Result<Mnode> {
        match self {
            Self::Single(node) => Ok(node.mnode().clone()),
            Self::Cluster(node) => node.mnode(),
        }
    }

    pub async fn close(&self) -> Result<()> {
        match self {
            Self::Single(node) => node.close().await,
            Self::Cluster(node) => node.close().await,
        }
    }
}
