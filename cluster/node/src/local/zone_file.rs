//! `DIR/TIMEZONE`: the time zone of the server that the directory was restored from. Only a restore writes it.
//!
//! ```text
//! Europe/Berlin
//! crc32 5f0c11d2
//! ```

use std::path::Path;

use model::{Code, Error, Result};
use wal::{Disk, StdDisk};

use super::checked_text;
use super::scratch::io_error;

const ZONE_FILE: &str = "TIMEZONE";

/// Blocks.
pub(crate) fn write_zone(disk: &dyn Disk, data_dir: &Path, name: &str) -> Result<()> {
    let path = data_dir.join(ZONE_FILE);
    wal::write_file_atomic(disk, &path, checked_text::seal(&format!("{name}\n")).as_bytes())
        .map_err(|cause| io_error("cannot write a file", &path, cause))
}

/// The name of the zone that a restore has left in `data_dir`. `None` also if the directory cannot be entered, which opening
/// it reports. Blocks.
///
/// # Errors
/// [`Code::Damaged`], [`Code::Io`].
pub fn restored_zone(data_dir: &Path) -> Result<Option<String>> {
    let path = data_dir.join(ZONE_FILE);
    if !path.is_file() {
        return Ok(None);
    }
    let bytes =
        wal::read_file(&StdDisk, &path).map_err(|cause| io_error("cannot read a file", &path, cause))?;
    let name = bytes.as_deref().and_then(checked_text::open).ok_or_else(|| {
        Error::with(Code::Damaged, format_args!("path={}", path.display()))
            .hint("name the server's time zone in the setting timezone, and delete this file")
    })?;
    Ok(Some(name.trim_end().to_owned()))
}
