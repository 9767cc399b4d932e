//! What a node or an executor announces about its binary.

use serde::{Deserialize, Serialize};

use crate::cluster_level::ClusterLevel;

/// The release of a process. The default is the last one that announced nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    /// As in `tidemark --version`.
    pub name: String,
    /// The number of the newest cluster level that it supports. That of a later release may be unknown here.
    pub level: u32,
}

impl Release {
    /// The release of this process.
    #[must_use]
    pub fn current() -> Self {
        Self { name: env!("CARGO_PKG_VERSION").to_owned(), level: ClusterLevel::NEWEST.number() }
    }

    /// Reads an announcement. Protocol Buffers gives a missing `level` as 0.
    #[must_use]
    pub fn announced(name: String, level: u32) -> Self {
        if level == 0 { Self::default() } else { Self { name, level } }
    }

    /// Whether the process is new enough for a cluster at `level`.
    #[must_use]
    pub const fn supports(&self, level: ClusterLevel) -> bool {
        self.level >= level.number()
    }
}

impl Default for Release {
    fn default() -> Self {
        Self { name: "0.3.0".to_owned(), level: 10 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_is_the_release_of_level_10() {
        let silent = Release::announced(String::new(), 0);
        assert_eq!((silent.name.as_str(), silent.level), ("0.3.0", 10));
        assert!(!silent.supports(ClusterLevel::PREVIOUS));
        assert!(Release::current().supports(ClusterLevel::NEWEST));
        assert!(Release::announced("later".to_owned(), u32::MAX).supports(ClusterLevel::NEWEST));
    }
}
