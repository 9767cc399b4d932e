//! Directories that are being built or removed. A replica's directory appears and disappears by one rename.

use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::{Code, Error, Result};
use parking_lot::Mutex;
use wal::Disk;

/// A path below `DIR/tmp`. Whatever is there is removed when this is dropped, or at the next start.
#[derive(Debug)]
pub(crate) struct Scratch {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    transit: Option<Transit>,
}

/// Counts the temporary directories of a node. Each file that enters or leaves a replica passes through one, so a sweep
/// learns from this whether it can have missed a stub.
#[derive(Debug)]
pub(super) struct Transits {
    counts: Mutex<TransitCounts>,
}

#[derive(Debug)]
struct TransitCounts {
    /// Starts at a random number, so that a restart changes it.
    begun: u64,
    running: usize,
}

/// Ends when it is dropped.
#[derive(Debug)]
struct Transit(Arc<Transits>);

impl Transits {
    pub fn new() -> Arc<Self> {
        let counts = TransitCounts { begun: RandomState::new().hash_one(0_u8), running: 0 };
        Arc::new(Self { counts: Mutex::new(counts) })
    }

    /// `None` during a transit. If two calls return the same number, there was none in between.
    pub fn stamp(&self) -> Option<u64> {
        let counts = self.counts.lock();
        (counts.running == 0).then_some(counts.begun)
    }
}

impl Drop for Transit {
    fn drop(&mut self) {
        self.0.counts.lock().running -= 1;
    }
}

impl Scratch {
    pub const fn new(disk: Arc<dyn Disk>, path: PathBuf) -> Self {
        Self { disk, path, transit: None }
    }

    /// Counts it in `transits` until it is dropped or [settled](Self::settled).
    pub(super) fn in_transit(mut self, transits: &Arc<Transits>) -> Self {
        {
            let mut counts = transits.counts.lock();
            counts.begun = counts.begun.wrapping_add(1);
            counts.running += 1;
        }
        self.transit = Some(Transit(Arc::clone(transits)));
        self
    }

    /// Says that the directory is complete, and that no replica will get a file from it. Sweeps then go on while it exists.
    pub fn settled(mut self) -> Self {
        drop(self.transit.take());
        self
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Moves the directory to `target`, replacing what is there. A crash leaves the old one, the new one or none. Blocks.
    pub fn install(self, target: &Path) -> Result<()> {
        let failed = |e| io_error("cannot install a replica", target, e);
        let parent = target.parent().unwrap_or(target);
        self.disk.create_dir_all(parent).map_err(failed)?;
        let old = Self::new(Arc::clone(&self.disk), self.path.with_extension("old"));
        old.take(target)?;
        self.disk.rename(&self.path, target).and_then(|()| self.disk.sync_dir(parent)).map_err(failed)
    }

    /// Durably moves the directory `source` here, if it exists. Blocks.
    pub fn take(&self, source: &Path) -> Result<()> {
        let sync_parent = || self.disk.sync_dir(source.parent().unwrap_or(source));
        match self.disk.rename(source, &self.path).and_then(|()| sync_parent()) {
            Err(e) if e.kind() != ErrorKind::NotFound => Err(io_error("cannot remove a replica", source, e)),
            _ => Ok(()),
        }
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let (disk, path) = (Arc::clone(&self.disk), std::mem::take(&mut self.path));
        let remove = move || {
            if let Err(error) = disk.remove_dir_all(&path) {
                tracing::warn!(path = %path.display(), %error, "cannot remove a temporary directory");
            }
        };
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn_blocking(remove)),
            Err(_) => remove(),
        }
    }
}

pub(crate) fn io_error(what: &str, path: &Path, cause: io::Error) -> Error {
    let code = if wal::is_out_of_space(&cause) { Code::NoDiskSpace } else { Code::Io };
    Error::text(code, format!("{what}: path={} cause={cause}", path.display())).caused_by(cause)
}

/// Runs disk work on a thread that may block.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(raft::of_join)?
}
