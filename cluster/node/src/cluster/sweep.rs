//! The calls of the cold store's sweep.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use mnode::SweepToken;
use model::cold::ColdSort as _;
use model::{Code, DnodeId, Error, Result};
use routing::MNODE_GROUP;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::timeout;

use super::peers::Peers;
use super::wire::{PeerHandler, Service, decode, encode};
use crate::local::sweep::{Census, Scope, SweepContext, Sweeper};
use crate::local::tier::marker::MarkerSource;

/// A node lists its whole data directory for a census.
const CENSUS_TIMEOUT: Duration = Duration::from_mins(2);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum SweepRequest {
    /// From the mnode's leader.
    Census(Scope),
    /// To the mnode's leader.
    WriteMarker,
}

#[derive(Debug)]
pub(super) struct SweepService {
    pub peers: Arc<Peers>,
    pub sweeper: Arc<Sweeper>,
    /// Whether every replica on disk has been tried since the start.
    pub opened: watch::Receiver<bool>,
}

impl SweepService {
    async fn ask(&self, dnode: DnodeId, request: SweepRequest) -> Result<Bytes> {
        let body = encode(&request)?;
        if dnode == self.peers.id() {
            self.call(dnode, body).await
        } else {
            self.peers.call(dnode, Service::Sweep, body).await
        }
    }
}

impl PeerHandler for SweepService {
    fn call(&self, _from: DnodeId, body: Bytes) -> BoxFuture<'_, Result<Bytes>> {
        Box::pin(async move {
            let request: SweepRequest = decode(&body)?;
            match request {
                SweepRequest::Census(scope) => {
                    // Until then, it does not know which of its vgroups are offline.
                    let is_open = *self.opened.borrow();
                    let mut census = self.sweeper.census(scope).await?;
                    if !is_open {
                        census.doubt = Some("the replicas are not open yet".to_owned());
                    }
                    encode(&census)
                }
                SweepRequest::WriteMarker => self.sweeper.write_marker(self).await.map(|()| Bytes::new()),
            }
        })
    }
}

impl MarkerSource for SweepService {
    fn request_marker(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let asked =
                self.peers.on_leader(MNODE_GROUP, |leader| self.ask(leader, SweepRequest::WriteMarker));
            asked.await.map(drop)
        })
    }
}

impl SweepContext for SweepService {
    fn leads(&self) -> bool {
        let Ok(mnode) = self.peers.mnode.get() else { return false };
        let leader = mnode.status().borrow().leader;
        leader == Some(self.peers.id())
    }

    fn token(&self) -> BoxFuture<'_, Result<SweepToken>> {
        Box::pin(async move {
            let mnode = self.peers.mnode.get()?;
            mnode.sweep_token().await
        })
    }

    fn replace_token(&self, expected: SweepToken, next: SweepToken) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let mnode = self.peers.mnode.get()?;
            mnode.replace_sweep_token(expected, next).await
        })
    }

    fn dnodes(&self) -> Result<Vec<DnodeId>> {
        // The peers' copy of the metadata follows this one with a delay.
        let metadata = Arc::clone(&self.peers.mnode.get()?.watch_metadata().borrow());
        let mut dnodes = Vec::from_iter(metadata.dnodes().map(|dnode| dnode.id).chain([self.peers.id()]));
        dnodes.cold_sort();
        dnodes.dedup();
        Ok(dnodes)
    }

    fn census(&self, dnode: DnodeId, scope: Scope) -> BoxFuture<'_, Result<Census>> {
        Box::pin(async move {
            let reply = timeout(CENSUS_TIMEOUT, self.ask(dnode, SweepRequest::Census(scope))).await;
            decode(&reply.map_err(|_| Error::with(Code::DnodeOffline, format_args!("dnode={dnode}")))??)
        })
    }
}
