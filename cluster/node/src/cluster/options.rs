//! Confirms a database's options with the mnode leader, before a vnode deletes data by them.

use std::sync::{Arc, OnceLock, Weak};

use futures::future::BoxFuture;
use model::{Code, DatabaseInfo, Error, Result, VgroupId};
use routing::MNODE_GROUP;
use vnode::OptionsSource;

use super::mnode::ClusterMnode;
use super::peers::Peers;

/// The peers are set once the mnode is open, which is before any vnode opens.
#[derive(Debug, Default)]
pub(super) struct ConfirmedOptions(pub OnceLock<Weak<Peers>>);

impl OptionsSource for ConfirmedOptions {
    fn current(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<Arc<DatabaseInfo>>> {
        Box::pin(async move {
            let peers =
                self.0.get().and_then(Weak::upgrade).ok_or_else(|| Error::not_leader(MNODE_GROUP, None))?;
            ClusterMnode::new(Arc::clone(&peers), peers.mnode.clone()).read_barrier().await?;
            let database =
                peers.metadata().placement(vgroup).map(|placement| Arc::clone(&placement.database));
            database.ok_or_else(|| Error::with(Code::InvalidVgroup, format_args!("vgroup={vgroup}")))
        })
    }
}
