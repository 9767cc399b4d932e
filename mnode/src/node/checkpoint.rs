//! Takes snapshots, so that a restart replays only the tail of the log.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use model::{Code, Result};
use wal::{Disk, Retention};

use super::{Inner, MnodeOptions, snapshot_file};
use crate::state::Snapshot;

/// The log is small, and the only other copy of what a damaged snapshot held: it is kept for a week. A node that
/// was absent for less catches up from it and needs no snapshot.
const RETENTION: Retention = Retention { period_s: 7 * 24 * 3_600, size_kb: 256 << 10 };
/// Only a checkpoint shortens the log, and the generation of a Kafka group can have megabytes.
const CHECKPOINT_BYTES: usize = 64 << 20;

pub(super) async fn read(options: &MnodeOptions, disk: &Arc<dyn Disk>) -> Result<Option<Snapshot>> {
    let (dir, disk) = (options.dir.clone(), Arc::clone(disk));
    blocking(move || snapshot_file::load(&disk, &dir)).await
}

impl Inner {
    /// Writes a snapshot if enough was logged since the last.
    pub(super) async fn checkpoint_if_due(&self) -> Result<()> {
        // Every snapshot holds all MQTT sessions, so its cost for each of their changes must not grow with their number.
        let for_sessions = self.read(|state| state.mqtt_sessions().len()) as u64 / 4;
        let is_small = self.machine.read().bytes_since_checkpoint < CHECKPOINT_BYTES;
        if is_small && self.records_since_checkpoint() < self.options.checkpoint_records.max(for_sessions) {
            return Ok(());
        }
        self.checkpoint().await
    }

    pub(super) async fn checkpoint(&self) -> Result<()> {
        let _exclusive = self.checkpointing.lock().await;
        if self.records_since_checkpoint() == 0 {
            return Ok(());
        }
        self.write_checkpoint().await
    }

    /// Reads the snapshot past the page cache, and rewrites it from memory if it is damaged or lost.
    pub(super) async fn scrub_snapshot(&self) -> Result<()> {
        let _exclusive = self.checkpointing.lock().await;
        let (dir, disk) = (self.options.dir.clone(), wal::disk::UncachedDisk::over(&self.disk, None));
        let is_expected = self.checkpointed.load(Ordering::Acquire) > 0;
        match blocking(move || snapshot_file::verify(&*disk, &dir, is_expected)).await {
            // The directory of a stopped replica may belong to its replacement.
            Err(error) if error.code() == Code::Damaged && !*self.stop.borrow() => {
                tracing::error!(%error, "metadata snapshot is unusable and will be rewritten from memory");
            }
            verified => return verified,
        }
        self.write_checkpoint().await
    }

    /// The caller holds `checkpointing`.
    async fn write_checkpoint(&self) -> Result<()> {
        self.machine.write().bytes_since_checkpoint = 0;
        let snapshot = self.snapshot()?;
        let applied = snapshot.state.applied();
        // The log must not end before the snapshot, or versions would be given out twice after a crash.
        self.group.sync().await?;
        let checkpoint = snapshot.checkpoint.clone();
        let (dir, disk) = (self.options.dir.clone(), Arc::clone(&self.disk));
        blocking(move || snapshot_file::write(&*disk, &dir, &snapshot)).await?;
        self.group.compacted(&checkpoint).await?;
        self.checkpointed.store(applied.0, Ordering::Release);
        self.group.roll().await?;
        self.group.retain(RETENTION).await?;
        tracing::info!(version = %applied, "metadata snapshot written");
        Ok(())
    }

    /// See [`Mnode::export`](super::Mnode::export).
    pub(super) async fn export(&self, into: &Path, lost_state: bool) -> Result<()> {
        // A new leader may be unable to commit, and so to serve, until a follower has this snapshot.
        if self.group.status().borrow().role != raft::Role::Leader {
            self.lead()?;
        }
        if lost_state {
            self.group.export_barrier().await?;
        }
        // Only a checkpoint deletes segments.
        let _no_retention = self.checkpointing.lock().await;
        let (snapshot, dir, disk) = (self.snapshot()?, into.to_owned(), Arc::clone(&self.disk));
        blocking(move || snapshot_file::write_new(&*disk, &dir, &snapshot)).await?;
        self.group.export_log(into).await
    }

    /// The state and its place in the log, taken under one lock.
    fn snapshot(&self) -> Result<Snapshot> {
        let snapshot = self
            .group
            .checkpoint_with(|machine, checkpoint| Snapshot { checkpoint, state: machine.state.clone() })?;
        debug_assert_eq!(snapshot.check_level().map_err(|error| error.to_string()), Ok(()));
        Ok(snapshot)
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(raft::of_join)?
}
