//! Gives the WAL of a restored vnode a new retention period.
//!
//! Its segments were closed before the backup, and would otherwise expire before their consumers are back.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use model::Result;
use parking_lot::Mutex;
use store::io_error;
use wal::disk::Access;
use wal::{Disk, Retention};

use crate::blocking::blocking;
use crate::marker;

/// A file in the vnode's directory. It is empty, or a [`marker`] with the start. It is removed when the period is over.
const MARKER: &str = "restored";
const NS_PER_S: i64 = 1_000_000_000;

/// Suspends each retention period for its length after a restored vnode is opened.
#[derive(Debug)]
pub(super) struct Grace {
    marker: PathBuf,
    phase: Mutex<Phase>,
    is_start_stored: AtomicBool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    NotStarted,
    Running {
        since_ns: i64,
    },
    /// Over, but the marker still exists.
    Ended,
    Absent,
}

impl Grace {
    /// Marks the vnode in `dir` as restored. Blocks.
    pub(super) fn grant(disk: &dyn Disk, dir: &Path) -> Result<()> {
        let marker = dir.join(MARKER);
        wal::write_file_atomic(disk, &marker, &[]).map_err(|e| io_error("write", &marker, e))
    }

    /// Blocks.
    pub(super) fn load(disk: &dyn Disk, dir: &Path) -> Self {
        let path = dir.join(MARKER);
        let start = marker::read::<1>(disk, &path);
        let phase = match start {
            Some([since_ns]) => Phase::Running { since_ns },
            None if disk.open(&path, Access::Read).is_ok() => Phase::NotStarted,
            None => Phase::Absent,
        };
        Self { marker: path, phase: Mutex::new(phase), is_start_stored: AtomicBool::new(start.is_some()) }
    }

    /// The start, or `now_ns` if that is yet to come. `None` if the period is over.
    pub(super) fn start_ns(&self, now_ns: i64) -> Option<i64> {
        match *self.phase.lock() {
            Phase::NotStarted => Some(now_ns),
            Phase::Running { since_ns } => Some(since_ns),
            Phase::Ended | Phase::Absent => None,
        }
    }

    /// Keeps a restart from starting the period again. After a failure, the next call tries again.
    pub(super) async fn store_start(&self, disk: &Arc<dyn Disk>) {
        let phase = *self.phase.lock();
        if let Phase::Running { since_ns } = phase
            && !self.is_start_stored.swap(true, Ordering::Relaxed)
            && let Err(error) = marker::write(disk, &self.marker, &[since_ns]).await
        {
            self.is_start_stored.store(false, Ordering::Relaxed);
            tracing::debug!(%error, "cannot store the start of the grace period, will retry");
        }
    }

    /// Whether the period has yet to start or end, which only [`apply`](Self::apply) notices.
    pub(super) fn is_pending(&self) -> bool {
        matches!(*self.phase.lock(), Phase::NotStarted | Phase::Running { .. })
    }

    /// The retention that is in force at `now_ns`. The size limit always applies. `longest_s` is the longest finite period of
    /// the database.
    pub(super) fn apply(&self, retention: Retention, longest_s: i64, now_ns: i64) -> Retention {
        let mut phase = self.phase.lock();
        let since_ns = match *phase {
            Phase::NotStarted => now_ns,
            Phase::Running { since_ns } => since_ns,
            Phase::Ended | Phase::Absent => return retention,
        };
        let is_over = |period_s: i64| now_ns >= since_ns.saturating_add(period_s.saturating_mul(NS_PER_S));
        *phase = if is_over(longest_s) { Phase::Ended } else { Phase::Running { since_ns } };
        if is_over(retention.period_s) { retention } else { Retention { period_s: -1, ..retention } }
    }

    /// Removes the marker once the period is over.
    pub(super) async fn remove_if_ended(&self, disk: &Arc<dyn Disk>) {
        if *self.phase.lock() != Phase::Ended {
            return;
        }
        *self.phase.lock() = Phase::Absent;
        let (disk, marker) = (Arc::clone(disk), self.marker.clone());
        let removed =
            blocking(move || disk.remove(&marker).map_err(|e| io_error("remove", &marker, e))).await;
        if let Err(error) = removed {
            tracing::warn!(%error, "WAL retention will be suspended again after the next restart");
        }
    }
}
