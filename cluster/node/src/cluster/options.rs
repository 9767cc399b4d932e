//! Confirms a database's options with the mnode leader, and the keep version with the other replicas, before a vnode deletes
//! data by them.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use model::{ClusterLevel, Code, DatabaseInfo, DnodeId, Error, Feature, Result, Version, VgroupId};
use routing::MNODE_GROUP;
use tokio::time::timeout;
use vnode::{OptionsSource, WalHold};

use super::host::HostRequest;
use super::mnode::ClusterMnode;
use super::peers::Peers;
use super::wire::{Service, decode, encode};

/// The vnode's flushes wait meanwhile.
const HOLD_TIMEOUT: Duration = Duration::from_secs(1);

/// The peers are set once the mnode is open, which is before any vnode opens.
#[derive(Debug, Default)]
pub(super) struct ConfirmedOptions(pub OnceLock<Weak<Peers>>);

impl ConfirmedOptions {
    fn peers(&self) -> Result<Arc<Peers>> {
        self.0.get().and_then(Weak::upgrade).ok_or_else(|| Error::not_leader(MNODE_GROUP, None))
    }
}

impl OptionsSource for ConfirmedOptions {
    fn current(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<Arc<DatabaseInfo>>> {
        Box::pin(async move {
            let peers = self.peers()?;
            ClusterMnode::new(Arc::clone(&peers), peers.mnode.clone()).read_barrier().await?;
            let database =
                peers.metadata().placement(vgroup).map(|placement| Arc::clone(&placement.database));
            database.ok_or_else(|| Error::with(Code::InvalidVgroup, format_args!("vgroup={vgroup}")))
        })
    }

    fn level(&self) -> ClusterLevel {
        self.peers().map_or(ClusterLevel::PREVIOUS, |peers| peers.metadata().level())
    }

    fn wal_holds(&self, vgroup: VgroupId, voters: Vec<DnodeId>) -> BoxFuture<'_, Result<Vec<WalHold>>> {
        Box::pin(async move {
            let peers = self.peers()?;
            if !peers.metadata().level().has(Feature::PeerKeepVersions) {
                return Ok(Vec::new());
            }
            let request = encode(&HostRequest::WalHold(vgroup))?;
            let mut calls = Vec::new();
            for &dnode in &voters {
                if dnode != peers.id() {
                    // A node on a full disk cannot update its metadata, and must answer all the same.
                    let call = peers.call_after(Version::ZERO, dnode, Service::Host, request.clone());
                    calls.push(timeout(HOLD_TIMEOUT, call));
                }
            }
            let asked = calls.len();
            let replies = join_all(calls).await.into_iter().flatten().flatten();
            let holds = replies.map(|reply| decode(&reply)).collect::<Result<Vec<WalHold>>>()?;
            if (asked - holds.len()) * 2 >= voters.len() {
                let text = format!("no majority of the replicas answers: vgroup={vgroup}");
                return Err(Error::text(Code::Unreachable, text));
            }
            Ok(holds)
        })
    }
}
