//! Replaces the damaged time buckets of a replica, each from any other replica that has it whole.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use model::cold::ColdSort as _;
use model::{Code, DnodeId, Error, Result};
use store::BucketKey;
use vnode::Vnode;

use super::connection::Lane;
use super::host::Host;
use super::snapshot;

const OBSOLETE_INTERVAL: Duration = Duration::from_millis(500);

/// Gives `work` up once the replica needs a snapshot or is to be deleted, because neither must wait for the cold store.
pub(super) async fn unless_obsolete<T>(
    host: &Host,
    vnode: &Vnode,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let obsolete = async {
        while !is_obsolete(host, vnode) {
            tokio::time::sleep(OBSOLETE_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        outcome = work => outcome,
        () = obsolete => Err(Error::text(Code::Conflict, "the replica is about to be replaced or deleted")),
    }
}

fn is_obsolete(host: &Host, vnode: &Vnode) -> bool {
    let metadata = host.peers.metadata();
    let placement = metadata.placement(vnode.vgroup());
    let is_kept = placement.is_some_and(|it| it.is_hosted_on(host.peers.id()) || it.target.is_some());
    !is_kept || vnode.status().borrow().needs_snapshot
}

/// Tries every damaged bucket, and returns the first failure.
pub(super) async fn repair_buckets(host: &Host, vnode: &Arc<Vnode>) -> Result<()> {
    let lost = BTreeSet::from_iter(vnode.lost_files().into_iter().map(|file| file.bucket));
    let (mut outcome, mut is_store_down) = (Ok(()), false);
    for key in vnode.damaged_buckets() {
        // Its copies are probably remote too, and each would take another timeout.
        if is_store_down && lost.contains(&key.1) {
            continue;
        }
        let repaired = repair_bucket(host, vnode, key).await;
        is_store_down |= repaired.as_ref().is_err_and(|error| error.code() == Code::ColdStoreUnavailable);
        outcome = outcome.and(repaired);
    }
    outcome
}

async fn repair_bucket(host: &Host, vnode: &Arc<Vnode>, key: BucketKey) -> Result<()> {
    let (peers, vgroup, (owner, bucket)) = (&host.peers, vnode.vgroup(), key);
    let mut sources = peers.replicas(vgroup.0)?;
    // A move may have added one.
    sources.extend(vnode.status().borrow().voters.iter().copied());
    sources.cold_sort();
    sources.dedup();
    sources.retain(|dnode| *dnode != peers.id());
    let (mut refusals, mut code) = (Vec::new(), Code::Damaged);
    for source in sources {
        match copy_from(host, vnode, key, source).await {
            Ok(()) => {
                tracing::info!(%vgroup, %owner, bucket, from = %source, "repaired a time bucket");
                metrics::counter!("tidemark_buckets_repaired_total").increment(1);
                return Ok(());
            }
            Err(error) => {
                if error.code() == Code::ColdStoreUnavailable {
                    code = error.code();
                }
                refusals.push(format!("dnode {source}: {}", error.message()));
            }
        }
    }
    let text = format!("no replica has sent time bucket {bucket} of table {owner}: {}", refusals.join("; "));
    Err(Error::text(code, text))
}

async fn copy_from(host: &Host, vnode: &Arc<Vnode>, key: BucketKey, source: DnodeId) -> Result<()> {
    let Host { peers, vnodes, .. } = host;
    if !peers.network.is_reachable(source) {
        return Err(Error::of(Code::DnodeOffline));
    }
    let (connection, repair) = (peers.links.connection(source, Lane::Bulk)?, vnode.begin_repair(key)?);
    let (group, disk, staged) = (vnode.vgroup().0, Arc::clone(vnodes.disk()), vnodes.scratch()?);
    let download = snapshot::download_bucket(connection, group, repair.request(), disk, staged);
    // Only the download can be cancelled. A cancelled installation would keep running in a directory that is being
    // replaced.
    let (copy, staged) = unless_obsolete(host, vnode, download).await?;
    repair.install(copy, staged.path().to_owned()).await
}
