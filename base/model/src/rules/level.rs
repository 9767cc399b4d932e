//! The mark that tells which release's behaviour a chain has.

use serde_json::Value;

use super::{Chain, DEFAULT_CHAIN};

/// The member of a stored document's `ruleChain` with the chain's level. Files and exports do not have it.
pub const CHAIN_LEVEL_KEY: &str = "tidemarkLevel";

/// The behaviour of a chain. Only an import changes it, so an upgrade changes the results of no running chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChainLevel {
    /// That of release 0.4.0. Its chains have no mark.
    Legacy = 11,
    /// TBEL divides as in ThingsBoard, response headers keep their case, and nested values of rows are objects and arrays.
    Current = 12,
}

impl ChainLevel {
    /// The number that is stored and shown. It does not follow the cluster level.
    #[must_use]
    pub const fn number(self) -> u32 {
        self as u32
    }
}

impl Chain {
    /// Its level. This parses the document.
    #[must_use]
    pub fn level(&self) -> ChainLevel {
        // Nobody has imported it, and no correction concerns its nodes.
        if self.document.0 == DEFAULT_CHAIN {
            return ChainLevel::Current;
        }
        let document = serde_json::from_str::<Value>(&self.document.0).ok();
        let mark = document.and_then(|document| document.get("ruleChain")?.get(CHAIN_LEVEL_KEY)?.as_u64());
        if mark == Some(ChainLevel::Current.number().into()) {
            ChainLevel::Current
        } else {
            ChainLevel::Legacy
        }
    }
}
