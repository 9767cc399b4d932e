//! Opens and closes the contents of a data directory.

use std::sync::Arc;

use mnode::{Mnode, MnodeOptions};
use model::{Clock, Result};
use vnode::VnodeMemory;
use wal::Disk;

use super::data_dir::DataDir;
use super::mnode_client::LocalMnode;
use super::vnodes::Vnodes;
use crate::clock::SystemClock;
use crate::config::{Components, Limits};

/// The running mnode and vnodes of one data directory.
#[derive(Debug)]
pub struct LocalNode {
    mnode: Mnode,
    vnodes: Arc<Vnodes>,
    clock: Arc<SystemClock>,
}

impl LocalNode {
    /// Opens the mnode, then every vnode. A vnode that fails to open only takes its vgroup offline.
    ///
    /// # Errors
    /// If the metadata cannot be opened or does not match the vgroup directories.
    pub async fn open(
        data_dir: DataDir,
        disk: Arc<dyn Disk>,
        clock: Arc<SystemClock>,
        limits: &Limits,
    ) -> Result<Self> {
        data_dir.check_mnode()?;
        let options = MnodeOptions { ticking: !clock.is_held(), ..MnodeOptions::new(data_dir.mnode()) };
        let dyn_clock: Arc<dyn Clock> = Arc::<SystemClock>::clone(&clock);
        let memory = VnodeMemory::new(limits.memory_bytes.saturating_sub(limits.queries.memory_bytes));
        let vnodes = Arc::new(Vnodes::new(data_dir, Arc::clone(&disk), Arc::clone(&dyn_clock), memory));
        let mnode = Mnode::open(options, disk, dyn_clock, Arc::<Vnodes>::clone(&vnodes)).await?;
        // Before any vnode opens: it would delete data by the KEEP and retention of stale metadata.
        vnodes.check_directories(|vgroup| mnode.knows_vgroup(vgroup))?;
        let catalog = mnode.catalog();
        for database in catalog.databases() {
            vnodes.open_database(&database.info).await;
        }
        for database in catalog.databases() {
            vnodes.catch_up(&mnode, database).await;
        }
        // Resumes DDL that a crash interrupted, and starts the consumers' timeouts.
        mnode.start().await;
        Ok(Self { mnode, vnodes, clock })
    }

    /// The components of an engine that serves everything from this node.
    #[must_use]
    pub fn components(&self, endpoint: String) -> Components {
        Components {
            mnode: Arc::new(LocalMnode(self.mnode.clone())),
            router: Arc::<Vnodes>::clone(&self.vnodes),
            clock: Arc::clone(&self.clock),
            storage_memory: Arc::clone(self.vnodes.memory()),
            endpoint,
        }
    }

    /// The mnode itself, for startup checks and for tests that drive its timer.
    #[must_use]
    pub const fn mnode(&self) -> &Mnode {
        &self.mnode
    }

    /// Stops the mnode, then flushes and syncs every vnode.
    ///
    /// # Errors
    /// The first failure. Everything else is still closed.
    pub async fn close(&self) -> Result<()> {
        let mnode = self.mnode.close().await;
        let vnodes = self.vnodes.close().await;
        mnode.and(vnodes)
    }
}
