//! Gives the WAL of a restored vnode a new retention period.
//!
//! Its segments were closed before the backup, and would otherwise expire before their consumers are back.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::Result;
use parking_lot::Mutex;
use wal::disk::Access;
use wal::{Disk, Retention};

use crate::blocking::blocking;
use crate::store::io_error;

/// An empty file in the vnode's directory. It is removed when the period is over.
const MARKER: &str = "restored";
const NS_PER_S: i64 = 1_000_000_000;

/// Suspends each retention period for its length after a restored vnode is opened.
#[derive(Debug)]
pub(super) struct Grace {
    marker: PathBuf,
    phase: Mutex<Phase>,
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
        let marker = dir.join(MARKER);
        let phase = if disk.open(&marker, Access::Read).is_ok() { Phase::NotStarted } else { Phase::Absent };
        Self { marker, phase: Mutex::new(phase) }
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
    pub(super) async fn tidy(&self, disk: &Arc<dyn Disk>) {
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
