//! An open replica of either kind, as a scrub sees it.

use std::collections::BTreeMap;
use std::sync::Arc;

use mnode::Mnode;
use model::Result;
use vnode::Vnode;
use wal::disk::Throttle;

const DATA_PREFIX: &str = "data/";

#[derive(Clone, Debug)]
pub(crate) enum Replica {
    Mnode(Mnode),
    Vnode(Arc<Vnode>),
}

impl Replica {
    /// Sizes by path.
    pub(super) async fn files(&self) -> Result<BTreeMap<String, u64>> {
        match self {
            Self::Mnode(mnode) => mnode.files_to_scrub().await,
            Self::Vnode(vnode) => vnode.files_to_scrub().await,
        }
    }

    /// Reads one file. The replica records its damage.
    pub async fn scrub(&self, path: &str, throttle: Option<Arc<dyn Throttle>>) -> Result<()> {
        match self {
            Self::Mnode(mnode) => mnode.scrub_file(path, throttle).await,
            Self::Vnode(vnode) => vnode.scrub_file(path, throttle).await,
        }
    }

    /// Reads all segments at full speed, to record damage that was found in a copy of the log.
    pub async fn scrub_log(&self) {
        if let Err(error) = self.scrub_segments().await {
            tracing::warn!(%error, "cannot check a WAL that a backup has found damaged");
        }
    }

    async fn scrub_segments(&self) -> Result<()> {
        for path in self.files().await?.into_keys() {
            if path.starts_with("wal/") {
                self.scrub(&path, None).await?;
            }
        }
        Ok(())
    }

    pub(super) fn damaged_paths(&self) -> Vec<String> {
        match self {
            Self::Mnode(mnode) => mnode.damaged_paths(),
            Self::Vnode(vnode) => [vnode.damaged_paths(), self.lost_paths()].concat(),
        }
    }

    /// The files whose object is known to be lost.
    pub(super) fn lost_paths(&self) -> Vec<String> {
        let Self::Vnode(vnode) = self else { return Vec::new() };
        vnode.lost_files().into_iter().map(|file| format!("{DATA_PREFIX}{}", file.name)).collect()
    }

    /// Makes one of the [`lost_paths`](Self::lost_paths) of an earlier process lost again.
    pub(super) fn restore_loss(&self, path: &str) {
        if let (Self::Vnode(vnode), Some(name)) = (self, path.strip_prefix(DATA_PREFIX)) {
            vnode.restore_loss(name);
        }
    }
}
