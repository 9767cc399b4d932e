//! Stops a lone node at whose address another cluster expects one of its nodes, and keeps it from starting again.
//!
//! Such a node has usually lost its disk, and started a new cluster while its peers were silent. Clients that know the
//! address would take it for the old cluster. A node with peers goes on, because its cluster was built on purpose.
//! So does one that started with data: it may be the restored or recovered successor of the cluster that calls it.

use std::path::Path;
use std::sync::Arc;

use model::{Code, Error, Result};
use tokio::sync::watch;
use wal::Disk;

use super::links::Links;
use crate::local::data_dir::DataDir;
use crate::local::scratch::{blocking, io_error};
use crate::local::vnodes::Vnodes;

/// Holds the address of the other cluster's node. Without it, each automatic restart would serve until the next call.
const FILE: &str = "CONTESTED";

/// Fails if the directory was stopped by [`await_contest`], until the operator decides. Blocks.
pub(super) fn check_uncontested(disk: &dyn Disk, data_dir: &DataDir) -> Result<()> {
    let file = data_dir.identity().with_file_name(FILE);
    match wal::read_file(disk, &file).map_err(|cause| io_error("cannot read a file", &file, cause))? {
        Some(peer) => Err(contested(String::from_utf8_lossy(&peer).trim(), &file)),
        None => Ok(()),
    }
}

/// Returns why the node must stop. `callers` gets the address of each node of another cluster that expects a dnode here.
pub(super) async fn await_contest(
    mut callers: watch::Receiver<String>,
    links: &Links,
    vnodes: &Vnodes,
) -> Error {
    while callers.changed().await.is_ok() {
        if !links.peers().is_empty() {
            continue;
        }
        let peer = callers.borrow_and_update().clone();
        let (disk, file) = (Arc::clone(vnodes.disk()), vnodes.data_dir().identity().with_file_name(FILE));
        let refusal = contested(&peer, &file);
        let write = move || {
            wal::write_file_atomic(&*disk, &file, peer.as_bytes())
                .map_err(|cause| io_error("cannot write a file", &file, cause))
        };
        if let Err(error) = blocking(write).await {
            tracing::error!(%error, "cannot keep this node from starting again");
        }
        return refusal;
    }
    std::future::pending().await
}

fn contested(peer: &str, file: &Path) -> Error {
    let text = format!(
        "this node has a cluster of its own, but another cluster expects one of its nodes at this address: peer={peer}"
    );
    Error::text(Code::ClusterMismatch, text).hint(format!(
        "to rejoin, move the data directory away (it holds what clients wrote here) and start with --join {peer}; \
         to keep this cluster, give it another secret and delete {}",
        file.display()
    ))
}
