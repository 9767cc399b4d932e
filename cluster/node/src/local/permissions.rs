//! Keeps the data directory, which holds password hashes, private to its owner.

use std::path::Path;

use rustix::fs::{Mode, chmod, stat};
use rustix::io::Errno;

const GROUP_AND_OTHERS: Mode = Mode::RWXG.union(Mode::RWXO);

/// Sets the umask of the process so that only the owner can access what it creates.
pub fn restrict_new_files() {
    rustix::process::umask(GROUP_AND_OTHERS);
}

/// Removes the access of group and others from `dir`, if it exists. A failure is only logged, because a mounted volume
/// may belong to another user or have no modes.
pub(crate) fn restrict_directory(dir: &Path) {
    let restricted = stat(dir).and_then(|stat| match Mode::from_raw_mode(stat.st_mode) {
        mode if !mode.intersects(GROUP_AND_OTHERS) => Ok(()),
        // The sticky bit marks a directory that is shared on purpose, such as /tmp.
        mode if mode.contains(Mode::SVTX) => Err(Errno::PERM),
        mode => chmod(dir, mode - GROUP_AND_OTHERS),
    });
    if let Some(error) = restricted.err().filter(|error| *error != Errno::NOENT) {
        tracing::warn!(path = %dir.display(), %error, "cannot make the directory private to its owner");
    }
}
