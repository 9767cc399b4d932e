//! Stops a lone node at whose address another cluster expects one of its nodes, and keeps it from starting again.
//!
//! Such a node has usually lost its disk, and started a new cluster while its peers were silent. Clients that know the
//! address would take it for the old cluster. A node with peers goes on, because its cluster was built on purpose.
//! So does one that became a cluster when it had data: it may be the restored or recovered successor of the cluster
//! that calls it.

use std::path::Path;
use std::sync::Arc;

use model::{Code, Error, Result};
use tokio::sync::watch;
use wal::Disk;

use super::peers::Peers;
use crate::local::data_dir::DataDir;
use crate::local::scratch::{blocking, io_error};
use crate::local::vnodes::Vnodes;

/// Holds the address of the other cluster's node, and in a second line this node's databases. Without it, each automatic
/// restart would serve until the next call.
const FILE: &str = "CONTESTED";
/// Exists if this node started its cluster in an empty directory. It may be restarted before an old peer calls.
const FOUNDED_FILE: &str = "FOUNDED";

/// Records that this node starts a cluster without any data. Blocks.
pub(super) fn mark_founded(disk: &dyn Disk, data_dir: &DataDir) -> Result<()> {
    let file = data_dir.identity().with_file_name(FOUNDED_FILE);
    wal::write_file_atomic(disk, &file, b"this node started its cluster in an empty directory\n")
        .map_err(|cause| io_error("cannot write a file", &file, cause))
}

/// Whether [`mark_founded`] was called for this directory. Blocks.
pub(super) fn is_founded(disk: &dyn Disk, data_dir: &DataDir) -> Result<bool> {
    let file = data_dir.identity().with_file_name(FOUNDED_FILE);
    let content =
        wal::read_file(disk, &file).map_err(|cause| io_error("cannot read a file", &file, cause))?;
    Ok(content.is_some())
}

/// Warns a node without `--join` once it has a peer. After the loss of its disk, only that setting tells it of them.
pub(super) async fn advise_join(peers: &Peers) {
    let mut metadata = peers.metadata.subscribe();
    let has_peer = metadata.wait_for(|metadata| metadata.dnodes().count() > 1).await.is_ok();
    if has_peer {
        tracing::warn!(
            "this node has no --join, so it would start a new, empty cluster if it lost its disk while its peers \
             are down; add --join with their addresses for its next start"
        );
    }
}

/// Fails if the directory was stopped by [`await_conflict`], until the operator decides. Blocks.
pub(super) fn check_no_conflict(disk: &dyn Disk, data_dir: &DataDir) -> Result<()> {
    let file = data_dir.identity().with_file_name(FILE);
    match wal::read_file(disk, &file).map_err(|cause| io_error("cannot read a file", &file, cause))? {
        Some(content) => Err(conflict_error(&String::from_utf8_lossy(&content), &file)),
        None => Ok(()),
    }
}

/// Returns why the node must stop. `callers` gets the address of each node of another cluster that expects a dnode here.
pub(super) async fn await_conflict(
    mut callers: watch::Receiver<String>,
    peers: &Peers,
    vnodes: &Vnodes,
) -> Error {
    while callers.changed().await.is_ok() {
        if !peers.links.peers().is_empty() {
            continue;
        }
        let (peer, metadata) = (callers.borrow_and_update().clone(), peers.metadata());
        let databases =
            Vec::from_iter(metadata.catalog().databases().map(|database| database.info.name.as_str()));
        let content = format!("{peer}\n{}", databases.join(","));
        let (disk, file) = (Arc::clone(vnodes.disk()), vnodes.data_dir().identity().with_file_name(FILE));
        let refusal = conflict_error(&content, &file);
        let write = move || {
            wal::write_file_atomic(&*disk, &file, content.as_bytes())
                .map_err(|cause| io_error("cannot write a file", &file, cause))
        };
        if let Err(error) = blocking(write).await {
            tracing::error!(%error, "cannot keep this node from starting again");
        }
        return refusal;
    }
    std::future::pending().await
}

/// `content` is that of [`FILE`].
fn conflict_error(content: &str, file: &Path) -> Error {
    let mut lines = content.lines().map(str::trim);
    let peer = lines.next().unwrap_or_default();
    let written = match lines.next().filter(|databases| !databases.is_empty()) {
        Some(databases) => format!("; what clients wrote here is not in that cluster: databases={databases}"),
        None => String::new(),
    };
    let text = format!(
        "this node has a cluster of its own, but another cluster expects one of its nodes at this address: peer={peer}{written}"
    );
    Error::text(Code::ClusterMismatch, text).hint(format!(
        "to rejoin, move the data directory away (it holds what clients wrote here) and start with --join {peer}; \
         to get those writes back, serve the moved directory at another address without a secret, and copy its \
         databases with tidemark replicate (see `tidemark manual cluster-changes`); \
         to keep this cluster, give it another secret and delete {}",
        file.display()
    ))
}
