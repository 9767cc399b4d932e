//! A cluster of this binary whose upgrade has not been finalized.

use std::fs;

use super::{Cluster, ClusterOptions};

impl Cluster {
    /// Three nodes at level 12. The first one stays at that level because it cannot replace `FORMAT` at its start, and the
    /// others take the level from it.
    pub async fn start_at_previous_level() -> Self {
        let options = ClusterOptions { nodes: 1, proxies: false, ..ClusterOptions::default() };
        let mut cluster = Self::start_with(options).await;
        cluster.kill(1);
        cluster.wipe(1);
        let dir = cluster.node(1).data_dir();
        let obstacle = dir.join("FORMAT.tmp");
        fs::create_dir_all(&obstacle).unwrap();
        fs::write(dir.join("FORMAT"), "tidemark data format 12\n").unwrap();
        cluster.restart(1);
        fs::remove_dir(obstacle).unwrap();
        cluster.add_node();
        cluster.add_node();
        cluster.await_healthy().await;
        cluster
    }
}
