//! The mark that tells which release's behaviour a chain has.

use serde_json::Value;

use super::{Chain, DEFAULT_CHAIN};
use crate::cluster_level::ClusterLevel;

/// The member of a stored document's `ruleChain` with the chain's level. Files and exports do not have it.
pub const CHAIN_LEVEL_KEY: &str = "tidemarkLevel";

impl Chain {
    /// The cluster level at which it was imported. A correction that changes a chain's results waits for that level,
    /// so an upgrade changes no running chain. This parses the document.
    #[must_use]
    pub fn level(&self) -> ClusterLevel {
        // Nobody has imported it, and no correction concerns its nodes.
        if self.document.0 == DEFAULT_CHAIN {
            return ClusterLevel::NEWEST;
        }
        let document = serde_json::from_str::<Value>(&self.document.0).ok();
        let mark = document.and_then(|document| document.get("ruleChain")?.get(CHAIN_LEVEL_KEY)?.as_u64());
        mark.and_then(|mark| ClusterLevel::from_number(mark.try_into().ok()?))
            .unwrap_or(ClusterLevel::PREVIOUS)
    }
}
