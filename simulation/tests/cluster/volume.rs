//! The storage of one replica: a simulated disk, and a real directory under the same paths for the vnode's checkpoint,
//! which redb writes itself. A power loss therefore never tears a checkpoint; the vnode's own tests cover that.

use std::path::PathBuf;
use std::sync::Arc;

use tempfile::TempDir;
use wal::{Disk, StdDisk};
use wal_sim::SimDisk;

/// The directories of a volume.
#[derive(Clone, Copy, Debug)]
pub enum Dir {
    Replica,
    Export,
    Staged,
}

#[derive(Clone)]
pub struct Volume {
    pub disk: SimDisk,
    root: Arc<TempDir>,
}

impl Volume {
    pub fn new() -> Self {
        let volume = Self { disk: SimDisk::new(), root: Arc::new(tempfile::tempdir().unwrap()) };
        for dir in [Dir::Replica, Dir::Export, Dir::Staged] {
            std::fs::create_dir(volume.path(dir)).unwrap();
        }
        volume
    }

    pub fn path(&self, dir: Dir) -> PathBuf {
        self.root.path().join(format!("{dir:?}"))
    }

    /// Replaces the directory `to` of `onto` with a durable copy of `from`.
    pub fn copy(&self, from: Dir, onto: &Self, to: Dir) {
        let (from, to) = (self.path(from), onto.path(to));
        onto.disk.remove_dir_all(&to).unwrap();
        for (path, content) in self.disk.files() {
            if let Ok(name) = path.strip_prefix(&from) {
                onto.disk.put(&to.join(name), &content);
            }
        }
        for entry in StdDisk.list(&from).unwrap() {
            std::fs::copy(from.join(&entry.name), to.join(&entry.name)).unwrap();
        }
    }

    /// What a power loss leaves. The tasks of the old replica keep this volume, which nobody reads again.
    pub async fn after_power_loss(self, seed: u64) -> Self {
        let crash = move || {
            let after = Self::new();
            self.disk.crash(seed);
            self.copy(Dir::Replica, &after, Dir::Replica);
            after
        };
        tokio::task::spawn_blocking(crash).await.unwrap()
    }
}
