//! The server's machine, which fills its disk, restarts and loses power.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::{Error, Result, VgroupId};
use node::local::data_dir::vnode_folders;
use wal::{Disk, StdDisk};

use crate::common::volume::Volume;
use crate::planted::{self, Planted};
use crate::server::Server;
use crate::world::World;

const VNODES: &str = "vnode";

pub struct Machine {
    pub volume: Volume,
    world: Arc<World>,
    /// Each boot has its volume below it.
    dir: PathBuf,
    boots: u32,
}

impl Machine {
    pub fn new(world: &Arc<World>, dir: &Path) -> Self {
        Self { volume: Volume::new(dir.join("0")), world: Arc::clone(world), dir: dir.to_owned(), boots: 0 }
    }

    pub async fn start(&mut self) -> Result<()> {
        self.boots += 1;
        let server = Server::open(&self.volume, self.world.now_ns()).await?;
        *self.world.server.lock() = Some(Arc::new(server));
        Ok(())
    }

    /// The vnode takes no more records. Its readers go on.
    pub fn fill_disk(&self, vgroup: VgroupId) {
        self.volume.fill(vnode_dir(&self.volume, vgroup));
    }

    /// Closes the server, if it runs, while its consumers are connected.
    pub async fn shut_down(&self) -> Result<()> {
        let Some(server) = self.world.server.lock().take() else { return Ok(()) };
        self.volume.free_space();
        let closed = server.close().await;
        server.disconnect();
        closed
    }

    /// `seed` decides which unsynced data survives.
    pub async fn power_off(&mut self, seed: u64) -> Result<()> {
        let server = self.world.server.lock().take();
        server.iter().for_each(|server| server.disconnect());
        let after = self.volume.lose_power(seed, None, self.dir.join(self.boots.to_string()));
        for vgroup in vnode_folders(&after.root)? {
            let lost = wal_end(&after, vgroup)?..wal_end(&self.volume, vgroup)?;
            if !lost.is_empty() {
                self.world.note(format!("vgroup {vgroup} loses {lost:?}"));
                self.world.oracle.lock().note_loss(vgroup, lost);
            }
        }
        if self.world.planted == Some(Planted::ReusesVersions) {
            planted::release_versions(&after, &after.root.join(VNODES), self.world.now_ns())?;
        }
        self.volume = after;
        if let Some(server) = server {
            // This only ends its tasks. It fails on a disk that has lost power.
            drop(server.close().await);
        }
        Ok(())
    }
}

fn vnode_dir(volume: &Volume, vgroup: VgroupId) -> PathBuf {
    volume.root.join(VNODES).join(vgroup.to_string())
}

/// The version after the last intact record in the files of a vnode.
fn wal_end(volume: &Volume, vgroup: VgroupId) -> Result<u64> {
    let disk: Arc<dyn Disk> = Arc::new(StdDisk);
    let segments = wal::verify(&disk, &vnode_dir(volume, vgroup)).map_err(Error::internal)?;
    Ok(segments.iter().map(|segment| segment.next.0).max().unwrap_or(0))
}
