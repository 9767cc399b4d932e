//! Runs SSMIGRATE on every replica of a vgroup.
//!
//! Its calls have no deadline. One ends when its node stops answering heartbeats, and its work stops when it is dropped.

use futures::future::join_all;
use model::{Code, DatabaseId, DnodeId, Error, Result, VgroupId};
use routing::VnodeClient as _;
use vnode::{Direction, Migrated};

use super::handle::ClusterVnode;
use super::request::Call;
use super::router::no_vgroup;
use super::service::{catch_up, confirm_local};

/// Lets every replica finish, and returns the sum or the first failure.
pub(super) async fn migrate(client: &ClusterVnode, direction: Direction) -> Result<Migrated> {
    let (peers, vnodes, vgroup) = (&client.peers, &client.vnodes, client.vgroup);
    let metadata = peers.metadata();
    let placement = metadata.placement(vgroup).ok_or_else(|| no_vgroup(vgroup))?;
    let (database, replicas) = (placement.database.id, placement.replicas.clone());
    let log_end = client.log_end().await?;
    let run = |dnode: DnodeId| async move {
        let moving = async {
            if dnode == peers.id() {
                catch_up(vnodes, vgroup, log_end).await?.migrate(direction).await
            } else {
                client.call(dnode, &Call::Migrate { direction, log_end }).await
            }
        };
        let moved: Result<Migrated> = peers.unless_replaced(vgroup.0, dnode, Box::pin(moving)).await;
        // The replicas of a dropped database close as if their nodes had stopped.
        moved.map_err(|error| match peers.metadata().placement(vgroup) {
            Some(_) => on_dnode(error, vgroup, dnode),
            None => no_vgroup(vgroup),
        })
    };
    let mut total = Migrated::default();
    for moved in join_all(Vec::from_iter(replicas.iter().copied().map(run))).await {
        let moved = moved?;
        total = Migrated { files: total.files + moved.files, bytes: total.bytes + moved.bytes };
    }
    if direction == Direction::ToLocal {
        confirm_everywhere(client, database, &replicas).await?;
    }
    Ok(total)
}

/// A snapshot from before the migration may have brought stubs back, and a backup may be reading on a node whose replica
/// has moved away. Neither can begin once all replicas are local, so this needs a round of its own.
async fn confirm_everywhere(client: &ClusterVnode, database: DatabaseId, replicas: &[DnodeId]) -> Result<()> {
    let (peers, vgroup) = (&client.peers, client.vgroup);
    let mut dnodes = Vec::from_iter(peers.metadata().dnodes().map(|dnode| dnode.id));
    // A backup fails with a node that is offline.
    dnodes.retain(|dnode| replicas.contains(dnode) || peers.network().is_reachable(*dnode));
    let ask = |dnode: DnodeId| async move {
        let confirmed: Result<()> = if dnode == peers.id() {
            confirm_local(&client.vnodes, vgroup, database).await
        } else {
            client.call(dnode, &Call::ConfirmLocal(database)).await
        };
        confirmed.map_err(|error| on_dnode(error, vgroup, dnode))
    };
    join_all(Vec::from_iter(dnodes.into_iter().map(ask))).await.into_iter().collect::<Result<()>>()?;
    let metadata = peers.metadata();
    let placement = metadata.placement(vgroup).ok_or_else(|| no_vgroup(vgroup))?;
    if placement.target.is_some() || placement.replicas != replicas {
        let text =
            format!("a replica is moving or has just moved, and may need the cold store: vgroup={vgroup}");
        return Err(
            Error::text(Code::Conflict, text).hint("run the statement again once SHOW TRANSACTIONS is empty")
        );
    }
    Ok(())
}

/// Names the replica. Its absence must not look like a change of the leader.
fn on_dnode(error: Error, vgroup: VgroupId, dnode: DnodeId) -> Error {
    let text = match error.code() {
        Code::Unreachable | Code::ShuttingDown => format!("dnode {dnode} is offline"),
        Code::NotLeader => format!("the replica on dnode {dnode} is not ready"),
        _ => return error.about(format_args!("vgroup={vgroup} dnode={dnode}")),
    };
    Error::text(
        Code::DnodeOffline,
        format!("{text}, so its files have not moved: vgroup={vgroup} dnode={dnode}"),
    )
    .hint("run the statement again once SHOW VNODES shows that replica as open")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_failure_names_its_replica_and_none_asks_for_another_leader() {
        for (code, expected) in [
            (Code::Unreachable, Code::DnodeOffline),
            (Code::NotLeader, Code::DnodeOffline),
            (Code::ColdStoreUnavailable, Code::ColdStoreUnavailable),
        ] {
            let error = on_dnode(Error::of(code), VgroupId(2), DnodeId(3));
            assert_eq!(error.code(), expected);
            assert!(error.message().contains("vgroup=2 dnode=3"), "{error}");
        }
    }
}
