//! Shares data files with another directory. They are immutable, so hard links are safe.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::Result;
use wal::Disk;

use super::error::io_error;

/// Files to link. The caller must keep them from being deleted.
#[derive(Debug)]
pub struct Links {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) from: PathBuf,
    /// Their names in the directory, which for a remote file is that of its stub.
    pub(crate) names: Vec<String>,
    /// Files that are known to be damaged. If one is missing, it is missing in the new directory too.
    pub(crate) damaged: Vec<String>,
}

impl Links {
    /// Creates the directory `into` and the links, durably. Blocks.
    pub fn create(&self, into: &Path) -> Result<()> {
        self.disk.create_dir_all(into).map_err(|e| io_error("create data directory", into, e))?;
        for name in &self.names {
            let from = self.from.join(name);
            match self.disk.link(&from, &into.join(name)) {
                Err(e) if e.kind() == ErrorKind::NotFound && self.damaged.contains(name) => {}
                linked => linked.map_err(|e| io_error("link data file", &from, e))?,
            }
        }
        self.disk.sync_dir(into).map_err(|e| io_error("sync data directory", into, e))
    }
}
