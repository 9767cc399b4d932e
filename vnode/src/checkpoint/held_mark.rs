//! The file that records which WAL segments are past WAL_RETENTION_PERIOD, so that they can be released after a restart.

use std::path::{Path, PathBuf};

use model::Version;
use parking_lot::Mutex;
use wal::Disk;

use crate::marker;
use crate::replica::Replica;

/// A [`marker`] with a [`Held`].
const FILE: &str = "held";

/// The segments below a version were confirmed to be past a retention period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Held {
    pub(super) below: Version,
    pub(super) period_s: i64,
}

/// The last confirmation. It is stored, because a server that stopped on a full disk often starts with its clock in doubt.
#[derive(Debug)]
pub(super) struct HeldMark {
    path: PathBuf,
    pub(super) confirmed: Mutex<Option<Held>>,
}

impl HeldMark {
    /// Blocks.
    pub(super) fn load(disk: &dyn Disk, dir: &Path) -> Self {
        let path = dir.join(FILE);
        let stored = marker::read::<2>(disk, &path)
            .map(|[below, period_s]| Held { below: Version(below.cast_unsigned()), period_s });
        Self { path, confirmed: Mutex::new(stored) }
    }

    /// After a failure the earlier file stays, and the confirmation in it is still valid.
    pub(super) async fn store(&self, replica: &Replica, held: Held) {
        let words = [held.below.get().cast_signed(), held.period_s];
        if let Err(error) = marker::write(&replica.disk, &self.path, &words).await {
            tracing::debug!(vgroup = %replica.vgroup, %error, "cannot store which WAL segments are held");
        }
    }
}
