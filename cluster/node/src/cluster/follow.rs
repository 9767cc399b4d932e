//! Keeps this node's mnode replica open, and passes its metadata on to the rest of the node.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use mnode::{Metadata, Mnode, MnodeOptions, MqttSessions};
use model::cold::ColdCollect as _;
use model::{Clock, ClusterLevel, Code, DnodeId, Result};
use routing::{ClusterView as _, MNODE_GROUP};
use tokio::time::sleep;

use super::connection::Lane;
use super::control::ClusterControl;
use super::host::Host;
use super::links::Links;
use super::peers::Peers;
use super::rebuild::may_rebuild;
use super::snapshot::{self, SnapshotRequest};
use crate::local::scratch::{Scratch, blocking};
use crate::local::vnodes::Vnodes;

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Opens and downloads the mnode replica.
#[derive(Debug)]
pub(super) struct MnodeOpener {
    pub options: MnodeOptions,
    pub vnodes: Arc<Vnodes>,
    pub clock: Arc<dyn Clock>,
    pub control: Arc<ClusterControl>,
}

impl MnodeOpener {
    pub async fn open(&self) -> Result<Mnode> {
        let (disk, control) = (Arc::clone(self.vnodes.disk()), Arc::<ClusterControl>::clone(&self.control));
        let mnode = Mnode::open(self.options.clone(), disk, Arc::clone(&self.clock), control).await?;
        self.vnodes.follow_readers(&mnode);
        Ok(mnode)
    }

    pub fn download<'a>(
        &'a self,
        links: &'a Links,
        leader: DnodeId,
        lost_state: bool,
    ) -> BoxFuture<'a, Result<Scratch>> {
        Box::pin(async move {
            let (connection, request) =
                (links.connection(leader, Lane::Bulk)?, SnapshotRequest { group: MNODE_GROUP, lost_state });
            let disk = Arc::clone(self.vnodes.disk());
            let staged =
                snapshot::download(connection, request, None, Arc::clone(&disk), self.vnodes.scratch()?)
                    .await?;
            // Before it is installed, because the previous release would read the snapshot and drop what it does not know.
            let dir = staged.path().to_owned();
            let level =
                blocking(move || Ok(mnode::stored_state(&disk, &dir)?.unwrap_or_default().level())).await?;
            self.vnodes.data_dir().raise_format(level).await?;
            Ok(staged)
        })
    }

    /// Replaces a replica that is too far behind the leader's log.
    async fn install_snapshot(&self, peers: &Peers) -> Result<()> {
        let download = |leader| self.download(&peers.links, leader, false);
        let staged = peers.on_leader(MNODE_GROUP, download).await?;
        if let Some(mnode) = peers.mnode.replace(None) {
            mnode.close().await?;
        }
        let (disk, dir) = (Arc::clone(self.vnodes.disk()), self.options.dir.clone());
        blocking(move || match raft::adopt_snapshot(&disk, staged.path(), &dir)? {
            true => staged.install(&dir),
            false => Ok(()),
        })
        .await
    }

    /// Runs until `stopping` resolves. It is not interrupted while the replica is half open.
    pub async fn follow(&self, host: &Host, stopping: impl Future<Output = ()>) {
        let peers = &*host.peers;
        let mut stopping = std::pin::pin!(stopping);
        loop {
            let step = match peers.mnode.get() {
                Ok(mnode) => tokio::select! {
                    () = self.publish_until_behind(peers, mnode.clone()) => self.install_snapshot(peers).await,
                    () = replaceable_damage(host, mnode) => self.rebuild(host).await,
                    () = &mut stopping => return,
                },
                Err(_) => self.reopen(host).await,
            };
            if let Err(error) = step {
                tracing::warn!(%error, "cannot restore the metadata replica, retrying");
                tokio::select! {
                    () = sleep(RETRY_PAUSE) => {}
                    () = &mut stopping => return,
                }
            }
        }
    }

    /// Replaces a damaged replica. It does not vote meanwhile.
    async fn rebuild(&self, host: &Host) -> Result<()> {
        let peers = &*host.peers;
        tracing::error!("the metadata replica is damaged, restoring it from the leader");
        if let Some(mnode) = peers.mnode.replace(None)
            && let Err(error) = mnode.close().await
        {
            tracing::debug!(%error, "the damaged metadata replica did not close cleanly");
        }
        let download = |leader| self.download(&peers.links, leader, true);
        let staged = peers.on_leader(MNODE_GROUP, download).await?;
        let dir = self.options.dir.clone();
        blocking(move || staged.install(&dir)).await?;
        host.reporter.set_damage(MNODE_GROUP, None);
        Ok(())
    }

    async fn reopen(&self, host: &Host) -> Result<()> {
        let mnode = match self.open().await {
            Err(error) if error.code() == Code::Damaged => return self.rebuild(host).await,
            opened => opened?,
        };
        host.peers.mnode.replace(Some(mnode.clone()));
        mnode.start().await;
        Ok(())
    }

    async fn publish_until_behind(&self, peers: &Peers, mnode: Mnode) {
        let (mut updates, mut status) = (mnode.watch_metadata(), mnode.status());
        let mut sessions = mnode.watch_mqtt_sessions();
        let publishing = async {
            let mut published = None;
            loop {
                // In this order, the sessions are never older than the metadata.
                let metadata = Arc::clone(&updates.borrow_and_update());
                publish_mqtt_sessions(peers, Arc::clone(&sessions.borrow_and_update()));
                if published.replace(metadata.version()) != Some(metadata.version()) {
                    self.await_format(metadata.level()).await;
                    self.publish(peers, metadata);
                }
                let changed = tokio::select! {
                    biased;
                    changed = updates.changed() => changed,
                    changed = sessions.changed() => changed,
                };
                if changed.is_err() {
                    return;
                }
            }
        };
        tokio::select! {
            () = publishing => {}
            () = async { drop(status.wait_for(|status| status.needs_snapshot).await) } => {}
        }
    }

    /// A directory that was put back from a copy has missed the first step of FINALIZE UPGRADE. Its vnodes open only once
    /// current metadata is published, so they store nothing before this has returned.
    async fn await_format(&self, level: ClusterLevel) {
        while let Err(error) = self.vnodes.data_dir().raise_format(level).await {
            tracing::warn!(%error, "cannot raise the data format to the cluster level, retrying");
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Addresses and database options take effect first, so that a statement's caller sees them.
    fn publish(&self, peers: &Peers, metadata: Arc<Metadata>) {
        let before = peers.metadata();
        if metadata.version() < before.version() {
            return;
        }
        for (dnode, address) in metadata.dnodes().filter_map(|dnode| Some((dnode, dnode.address()?))) {
            // An address that a node has announced itself may be newer than an unchanged one here.
            let is_unchanged = before.dnode(dnode.id).is_some_and(|known| known.address() == Some(address));
            if !is_unchanged || peers.links.endpoint(dnode.id).is_none() {
                peers.links.set(dnode.id, address);
            }
        }
        before
            .dnodes()
            .filter(|dnode| metadata.dnode(dnode.id).is_none())
            .for_each(|gone| peers.links.remove(gone.id));
        peers.network.set_peers(peers.links.identity().peers.into_keys().cold_collect());
        self.vnodes.online().iter().for_each(|vnode| apply_options(&metadata, vnode));
        peers.metadata.send_replace(metadata);
    }
}

/// A reopened replica can be behind the one that it replaces.
fn publish_mqtt_sessions(peers: &Peers, sessions: Arc<MqttSessions>) {
    if sessions.version() > peers.mqtt_sessions.borrow().version() {
        peers.mqtt_sessions.send_replace(sessions);
    }
}

/// Returns once the replica is damaged and the others can do without it. A damaged leader hands over first.
async fn replaceable_damage(host: &Host, mnode: Mnode) {
    loop {
        sleep(RETRY_PAUSE).await;
        if host.reporter.mnode_damage(&mnode).is_none() {
            continue;
        }
        let status = mnode.status().borrow().clone();
        if status.serving_term.is_some()
            && let Err(error) = mnode.transfer_leader(None).await
        {
            tracing::debug!(%error, "the damaged metadata replica cannot hand over");
        }
        if may_rebuild(host.peers.id(), MNODE_GROUP, &status.voters, &host.reports().await) {
            return;
        }
    }
}

/// Gives a vnode its database as `metadata` has it.
pub(super) fn apply_options(metadata: &Metadata, vnode: &vnode::Vnode) {
    if let Some(placement) = metadata.placement(vnode.vgroup()).filter(|p| p.database != vnode.database()) {
        vnode.alter(Arc::clone(&placement.database));
    }
}
