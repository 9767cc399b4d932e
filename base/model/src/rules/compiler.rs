//! What the server needs to know about the content of rule chain files.

use std::collections::BTreeMap;
use std::fmt::Debug;

use super::{Chain, ChainLevel, NodeId, RuleCatalog, Uuid};
use crate::error::{Error, Result};

/// The name in [`DEFAULT_CHAIN`].
pub const DEFAULT_CHAIN_NAME: &str = "Default";
/// The document of the root chain of a new server. It saves telemetry and attributes, and logs unknown messages.
pub const DEFAULT_CHAIN: &str = include_str!("default_chain.json");

/// Reads and writes rule chain files. Its methods may block.
pub trait ChainCompiler: Debug + Send + Sync {
    /// Parses a file, or a JSON array of files, and initializes all nodes, without using the network.
    ///
    /// # Errors
    /// All problems of the file. There is at least one.
    fn import(&self, file: &str, import: &Import<'_>) -> Result<Imported, Vec<Error>>;

    /// The file of one chain, with its secrets masked.
    ///
    /// # Errors
    /// The stored document is damaged.
    fn export(&self, chain: &Chain, catalog: &RuleCatalog) -> Result<String>;

    /// The nodes of a chain.
    ///
    /// # Errors
    /// The stored document is damaged.
    fn node_ids(&self, chain: &Chain) -> Result<Vec<NodeId>>;

    /// Runs a script on a sample. Takes the body of `POST /api/ruleChain/testScript`, and returns that of its response.
    ///
    /// # Errors
    /// The request is malformed.
    fn test_script(&self, request: &str) -> Result<String>;
}

/// The circumstances of an import.
#[derive(Clone, Copy, Debug)]
pub struct Import<'a> {
    /// The queues and chains that the file may refer to or replace.
    pub catalog: &'a RuleCatalog,
    /// The user who imports.
    pub user: &'a str,
    /// Replaces the name in a file with one chain.
    pub name: Option<&'a str>,
    /// Whether a chain replaces the one with its name, and keeps that one's id, owner and masked secrets.
    pub overwrites: bool,
    /// Whether an unsupported node, an unresolved link and a missing queue are warnings instead of problems.
    pub stubs_unsupported: bool,
    /// What ids of another server stand for here: a chain, or the originator of a generator. A key may also be the
    /// name of the node that has the id.
    pub links: &'a BTreeMap<String, String>,
    /// The [`Chain::level`] that the chains get.
    pub level: ChainLevel,
    /// For the creation time and the ids.
    pub now_ns: i64,
    /// For the ids.
    pub seed: u64,
}

/// A valid file.
#[derive(Clone, Debug)]
pub struct Imported {
    /// In the order of the file. The catalog sets their revisions.
    pub chains: Vec<Chain>,
    /// The chain that the option `root` applies to: the only one, or the one that the others belong to.
    pub root: Option<Uuid>,
    /// Each names its node.
    pub warnings: Vec<String>,
}
