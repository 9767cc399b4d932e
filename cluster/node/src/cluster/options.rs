//! Confirms a database's options with the mnode leader, and the keep version with the other replicas, before a vnode deletes
//! data by them.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use model::{Code, DatabaseInfo, DnodeId, Error, Result, Version, VgroupId};
use routing::MNODE_GROUP;
use tokio::time::timeout;
use vnode::{OptionsSource, WalHold};

use super::host::HostRequest;
use super::mnode::ClusterMnode;
use super::peers::Peers;
use super::wire::{Service, decode, encode};

/// How long to wait for another replica's WAL hold. It is short, because the vnode's flushes wait meanwhile.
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

    fn wal_holds(&self, vgroup: VgroupId, voters: Vec<DnodeId>) -> BoxFuture<'_, Result<Vec<WalHold>>> {
        Box::pin(async move {
            let peers = self.peers()?;
            let request = encode(&HostRequest::WalHold(vgroup))?;
            let mut calls = Vec::new();
            for &dnode in &voters {
                if dnode != peers.id() {
                    // A node on a full disk cannot update its metadata, and must answer all the same.
                    calls.push(peers.call_after(Version::ZERO, dnode, Service::Host, request.clone()));
                }
            }
            gather(vgroup, voters.len(), calls).await
        })
    }
}

/// The answers to the `calls` of the other voters. Fails unless those without an answer are a minority.
async fn gather(
    vgroup: VgroupId,
    voters: usize,
    calls: Vec<BoxFuture<'_, Result<Bytes>>>,
) -> Result<Vec<WalHold>> {
    let mut bounded = Vec::new();
    for call in calls {
        bounded.push(timeout(HOLD_TIMEOUT, call));
    }
    let asked = bounded.len();
    let replies = join_all(bounded).await.into_iter().flatten().flatten();
    let holds = replies.map(|reply| decode(&reply)).collect::<Result<Vec<WalHold>>>()?;
    if (asked - holds.len()) * 2 >= voters {
        return Err(Error::text(
            Code::Unreachable,
            format!("no majority of the replicas answers: vgroup={vgroup}"),
        ));
    }
    Ok(holds)
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_silent_minority_does_not_stop_retention() {
        let (vgroup, hold) =
            (VgroupId(2), WalHold { last: Version(9), from: Some(Version(4)), unread: None });
        let answers = || ready(encode(&hold)).boxed();
        let fails = || ready(Err::<Bytes, _>(Error::of(Code::Unreachable))).boxed();
        let hangs = || pending::<Result<Bytes>>().boxed();
        assert!(gather(vgroup, 1, Vec::new()).await.unwrap().is_empty());
        assert_eq!(gather(vgroup, 3, vec![hangs(), answers()]).await.unwrap(), [hold]);
        // A learner is no voter, so it asks all three.
        assert_eq!(gather(vgroup, 3, vec![answers(), fails(), answers()]).await.unwrap(), [hold; 2]);
        for calls in [vec![hangs(), fails()], vec![answers(), hangs(), fails()]] {
            assert_eq!(gather(vgroup, 3, calls).await.unwrap_err().code(), Code::Unreachable);
        }
    }
}
