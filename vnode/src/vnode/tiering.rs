//! The methods of a [`Vnode`] that move its data files to and from the cold store, and check their objects.

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, ready, try_join_all};
use model::{Code, Result};
use store::cold::not_configured;
use store::{DamagedFile, FileMeta};

use super::Vnode;
use crate::status::{Direction, Migrated};

/// Objects whose lengths are requested together.
const CHECKS_AT_ONCE: usize = 8;

impl Vnode {
    /// Flushes, then moves this replica's files. To the cold store go those that SS_KEEPLOCAL allows, without the quiet
    /// period. It has no time limit, and stops when it is dropped. Files that have moved stay so.
    ///
    /// # Errors
    /// Those of the cold store and the disk; [`Code::ExpiryPaused`] while the clock is in doubt.
    /// [`Direction::ToLocal`] fails with [`Code::Conflict`] if a query, a backup or another export of
    /// this replica still needs an object.
    #[inline(never)]
    pub fn migrate(&self, direction: Direction) -> BoxFuture<'_, Result<Migrated>> {
        Box::pin(async move {
            self.flush().await?;
            self.mover.migrate(direction).await
        })
    }

    /// Checks the length of each object of this replica, and with `read` its content. `Ok` means that it finished;
    /// [`lost_files`](Self::lost_files) then tells what it found. Without remote files it needs no cold tier. Reads
    /// share the permits of moves, and on average their rate.
    ///
    /// # Errors
    /// The cold store is unavailable or not configured; [`Code::ShuttingDown`].
    #[inline(never)]
    pub fn check_objects(&self, read: bool) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let names = self.replica.state.read().store.remote_files(None);
            if read {
                return self.replica.until_closing(Box::pin(self.read_objects(&names))).await;
            }
            for names in names.chunks(CHECKS_AT_ONCE) {
                let checks = {
                    let state = self.replica.state.read();
                    let files = names.iter().filter_map(|name| state.store.pin_file(name));
                    Vec::from_iter(files.map(|file| file.scrub_object(false)))
                };
                self.replica.until_closing(Box::pin(try_join_all(checks))).await?;
            }
            Ok(())
        })
    }

    /// One at a time, because each already takes several requests at once.
    async fn read_objects(&self, names: &[String]) -> Result<()> {
        let mut pause = Duration::ZERO;
        for name in names {
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
            let mut permit = self.replica.memory.scheduler.acquire_move().await?;
            let file = self.replica.state.read().store.pin_file(name);
            let Some(file) = file else { continue };
            file.scrub_object(true).await?;
            pause = permit.pause(file.meta.remote_bytes());
        }
        Ok(())
    }

    /// The remote files with an object that is known to be lost. [`damaged_files`](Self::damaged_files) and
    /// [`damaged_buckets`](Self::damaged_buckets) include them. [`damage`](Self::damage) does not, because a rebuilt
    /// replica may get the same objects.
    #[must_use]
    pub fn lost_files(&self) -> Vec<DamagedFile> {
        self.replica.state.read().store.lost_files()
    }

    /// Makes one of the [`lost_files`](Self::lost_files) of an earlier process lost again, without a request. The next
    /// [`check_objects`](Self::check_objects) reads its object, and ends the loss if that is intact.
    pub fn restore_loss(&self, name: &str) {
        let file = self.replica.state.read().store.pin_file(name);
        if let Some(file) = file {
            file.restore_loss();
        }
    }

    /// Confirms that the objects of the [`export`](Self::export) in `dir` exist and have their lengths. It must succeed
    /// before that export replaces a replica that has data. Without remote files it needs no cold tier.
    ///
    /// # Errors
    /// An object is lost, or the cold store is unavailable or not configured; I/O errors.
    #[inline(never)]
    pub fn confirm_objects<'a>(&'a self, dir: &'a Path) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let files = self.checkpoints.exported_remote_files(&self.replica, dir).await?;
            for files in files.chunks(CHECKS_AT_ONCE) {
                let checks = Vec::from_iter(files.iter().filter_map(|meta| self.confirm_object(meta)));
                self.replica.until_closing(Box::pin(try_join_all(checks))).await?;
            }
            Ok(())
        })
    }

    /// `None` for a local file.
    fn confirm_object(&self, meta: &FileMeta) -> Option<BoxFuture<'static, Result<()>>> {
        let (object, state) = (meta.remote?.object, self.replica.state.read());
        // The replica's own file knows of a wrong checksum too, and records a loss for the repair.
        let own = state.store.pin_file(&meta.name).filter(|file| file.meta.remote == meta.remote);
        Some(match (own, state.store.tier()) {
            (Some(file), _) => file.check_object(false),
            (None, Some(tier)) => tier.check_length(object, meta.bytes),
            (None, None) => ready(Err(not_configured(object))).boxed(),
        })
    }

    /// Downloads a range of a remote file of an [`ExportedCheckpoint`](crate::ExportedCheckpoint), past the cache, and
    /// checks it. The export must still exist, but the replica may be gone. A range should be some MiB, because each costs a
    /// request.
    ///
    /// # Errors
    /// An object is lost, or the cold store is unavailable or not configured.
    #[inline(never)]
    pub fn read_remote<'a>(&'a self, file: &'a FileMeta, range: Range<u64>) -> BoxFuture<'a, Result<Bytes>> {
        Box::pin(async move {
            let read = self.checkpoints.read_exported(&self.replica, file, range).await;
            if read.as_ref().is_err_and(|error| error.code() == Code::ColdObjectLost) {
                // The replica records the loss of its own file, so that it is repaired.
                let own = self.replica.state.read().store.pin_file(&file.name);
                if let Some(own) = own
                    && let Err(error) = self.replica.until_closing(own.scrub_object(true)).await
                    && error.code() != Code::ShuttingDown
                {
                    return Err(error);
                }
            }
            read
        })
    }
}
