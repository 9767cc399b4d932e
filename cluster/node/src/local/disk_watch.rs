//! Notices that the disk does not answer, from the calls in flight and from a probe.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use model::{Code, Error, Result};
use parking_lot::Mutex;
use raft::{DiskHealth, Network};
use tokio::time::sleep;
use wal::Disk;
use wal::disk::{Access, WatchedDisk};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct DiskWatch {
    disk: Arc<WatchedDisk>,
    health: Mutex<DiskHealth>,
}

impl DiskWatch {
    pub fn new(disk: Arc<dyn Disk>) -> Arc<Self> {
        Arc::new(Self { disk: Arc::new(WatchedDisk::new(disk)), health: Mutex::default() })
    }

    /// The disk that the node must use.
    pub fn disk(&self) -> Arc<dyn Disk> {
        Arc::<WatchedDisk>::clone(&self.disk)
    }

    pub fn stall(&self) -> Option<Duration> {
        self.health.lock().stall()
    }

    /// Samples the health of the disk, and tells the node's Raft groups through `network`. Never returns.
    pub async fn monitor(self: Arc<Self>, network: Option<Arc<Network>>) {
        let mut health = DiskHealth::default();
        loop {
            sleep(SAMPLE_INTERVAL).await;
            let before = health.stall();
            health.update(SAMPLE_INTERVAL, self.disk.sample(SAMPLE_INTERVAL));
            *self.health.lock() = health;
            if let Some(network) = &network {
                network.set_disk_health(health);
            }
            match (before, health.stall()) {
                (None, Some(stall)) => tracing::error!(stalled_s = stall.as_secs(), "the disk is stalled"),
                (Some(stall), None) => tracing::info!(stalled_s = stall.as_secs(), "the disk answers again"),
                _ => {}
            }
        }
    }

    /// Keeps writing to the existing file `path`, so that a stall also shows while the node is idle, does not sync, or
    /// waits in a checkpoint, which bypasses the disk's interface. Never returns.
    pub async fn probe(self: Arc<Self>, path: PathBuf) {
        loop {
            sleep(PROBE_INTERVAL).await;
            if let Some(wait) = self.disk.simulated_wait(true) {
                wait.await;
            }
            let (disk, path) = (self.disk(), path.clone());
            // A disk that returns an error is not stalled, and the code that needs the disk reports such errors.
            if let Ok(Err(error)) = tokio::task::spawn_blocking(move || rewrite(&*disk, &path)).await {
                tracing::debug!(%error, "the probe of the disk failed");
            }
        }
    }
}

/// Fails with the reason if the disk has a `stall`.
pub(crate) fn check_disk(stall: Option<Duration>) -> Result<()> {
    let Some(stall) = stall else { return Ok(()) };
    Err(Error::text(Code::Io, format!("the node's disk has not answered for {} s", stall.as_secs()))
        .hint("check the device and the kernel's log; the node recovers when the disk answers"))
}

/// Stores the first byte of a file again, which changes nothing and needs no space. Blocks.
fn rewrite(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    let (file, mut byte) = (disk.open(path, Access::Write)?, [0]);
    if !file.is_empty()? {
        file.read_at(&mut byte, 0)?;
        file.write_at(&[IoSlice::new(&byte)], 0)?;
    }
    file.sync()
}

#[cfg(test)]
mod tests {
    use wal_sim::{Op, SimDisk};

    use super::*;

    #[test]
    fn a_probe_writes_and_syncs_without_changing_the_file() {
        let (disk, path) = (SimDisk::new(), Path::new("/LOCK"));
        disk.put(path, b"4711\n");
        let before = disk.counts();
        rewrite(&disk, path).unwrap();
        assert_eq!([Op::Write, Op::Sync].map(|op| disk.counts().of(op) - before.of(op)), [1, 1]);
        assert_eq!(disk.files(), [(path.to_owned(), b"4711\n".to_vec())]);
    }
}
