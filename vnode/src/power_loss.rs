//! Remembers the last power failure, until which streams may have used records that the WAL has lost.
//!
//! Earlier ones need no record: a stream that has yet to pass one of those passes the last one too.

use std::path::Path;
use std::sync::Arc;

use model::{Result, Version};
use wal::Disk;

use crate::marker;

/// A [`marker`] with a [`PowerLoss`].
const FILE: &str = "power-loss";

/// An unclean stop that may have lost the page cache, and so the end of the WAL.
#[derive(Clone, Copy)]
pub(crate) struct PowerLoss {
    /// The first version of the padding.
    pub(crate) version: Version,
    pub(crate) opened_ns: i64,
}

impl PowerLoss {
    /// Blocks.
    pub(crate) fn load(disk: &dyn Disk, dir: &Path) -> Option<Self> {
        let [version, opened_ns] = marker::read::<2>(disk, &dir.join(FILE))?;
        Some(Self { version: Version(version.cast_unsigned()), opened_ns })
    }

    pub(crate) async fn store(self, disk: &Arc<dyn Disk>, dir: &Path) -> Result<()> {
        let (path, words) = (dir.join(FILE), [self.version.get().cast_signed(), self.opened_ns]);
        marker::write(disk, &path, &words).await
    }
}
