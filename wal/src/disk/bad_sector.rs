//! Tells a bad sector from other causes of a failed read.

use std::path::Path;

use super::{Access, Disk};

/// The same on Linux, macOS and the BSDs. `std` has no stable `ErrorKind` for it.
const EIO: i32 = 5;
const TRIES: usize = 3;
const READ_BYTES: u64 = 1 << 20;

/// Reads a whole file, and returns the offset of the first part that fails with `EIO` three times in a row. Any other
/// error says nothing about the stored bytes, and gives `None`. Blocks.
#[must_use]
pub fn find_bad_sector(disk: &dyn Disk, path: &Path) -> Option<u64> {
    let file = disk.open(path, Access::Read).ok()?;
    let (len, mut offset, mut failures) = (file.len().ok()?, 0, 0);
    let mut buffer = Vec::new();
    while offset < len {
        let bytes = READ_BYTES.min(len - offset);
        buffer.resize(usize::try_from(bytes).ok()?, 0);
        match file.read_at(&mut buffer, offset) {
            Ok(()) => (offset, failures) = (offset + bytes, 0),
            Err(error) if error.raw_os_error() == Some(EIO) => failures += 1,
            Err(_) => return None,
        }
        if failures == TRIES {
            return Some(offset);
        }
    }
    None
}
