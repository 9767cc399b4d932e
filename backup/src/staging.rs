//! A data directory under construction, which gets its name only when it is complete.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use model::{Code, Error, Result};

use crate::files::{clear_dir, create_dir, failed, if_found, is_locked, sync_dir};

/// The directory `.NAME.restoring` beside the target `NAME`. Dropping it deletes it. If its process is killed, the next
/// restore to that target clears it.
#[derive(Debug)]
pub struct Staging {
    path: PathBuf,
    target: PathBuf,
    is_published: bool,
    /// The locked directory.
    _lock: File,
}

impl Staging {
    /// Checks that `target` is missing or an empty directory, and creates the staging directory. Blocks.
    ///
    /// # Errors
    /// [`Code::RestoreTarget`] or [`Code::Io`].
    pub fn new(target: &Path) -> Result<Self> {
        let target = check_target(target)?;
        let Some(name) = target.file_name() else { return Err(refused("it has no name", &target)) };
        let path = target.with_file_name(OsString::from_iter([".".as_ref(), name, ".restoring".as_ref()]));
        create_dir(&path)?;
        let lock = File::open(&path).map_err(failed("open", &path))?;
        let locked = is_locked(lock.try_lock(), &path)?;
        // The path may be a link, or another restore may have renamed the directory before it released the lock.
        let opened = lock.metadata().map_err(failed("open", &path))?;
        let is_same = |named: fs::Metadata| (named.dev(), named.ino()) == (opened.dev(), opened.ino());
        if !locked || !fs::symlink_metadata(&path).is_ok_and(is_same) {
            return Err(refused("another restore is using its staging directory", &path));
        }
        lock.set_permissions(fs::Permissions::from_mode(0o700)).map_err(failed("set the mode of", &path))?;
        clear_dir(&path)?;
        Ok(Self { path, target, is_published: false, _lock: lock })
    }

    /// Where the files go.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Renames the directory to its target. Blocks.
    ///
    /// # Errors
    /// [`Code::RestoreTarget`] if files have appeared in the target, or [`Code::Io`].
    pub fn publish(mut self) -> Result<()> {
        sync_dir(&self.path)?;
        // `rename` replaces an empty directory and no other.
        fs::rename(&self.path, &self.target).map_err(|cause| match cause.kind() {
            io::ErrorKind::DirectoryNotEmpty | io::ErrorKind::AlreadyExists => refused("it is not empty", &self.target),
            io::ErrorKind::ResourceBusy => mount_point(&self.target),
            _ => failed("create", &self.target)(cause),
        })?;
        self.is_published = true;
        self.target.parent().map_or(Ok(()), sync_dir)
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        if !self.is_published {
            // The next restore clears what remains.
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

/// Returns the absolute path of the target, with links resolved if it exists.
fn check_target(target: &Path) -> Result<PathBuf> {
    if if_found(fs::symlink_metadata(target)).map_err(failed("open", target))?.is_none() {
        return std::path::absolute(target).map_err(failed("resolve", target));
    }
    if !target.is_dir() {
        return Err(refused("it is not a directory", target));
    }
    let resolved = target.canonicalize().map_err(failed("resolve", target))?;
    let device = |path: &Path| fs::metadata(path).map(|metadata| metadata.dev()).map_err(failed("open", path));
    if device(&resolved)? != device(resolved.parent().unwrap_or(&resolved))? {
        return Err(mount_point(target));
    }
    if fs::read_dir(&resolved).map_err(failed("list", target))?.next().is_some() {
        return Err(refused("it is not empty", target));
    }
    Ok(resolved)
}

fn mount_point(target: &Path) -> Error {
    refused("it is a mount point", target).hint("choose a new directory inside it")
}

fn refused(problem: &str, path: &Path) -> Error {
    Error::with(Code::RestoreTarget, format_args!("{problem}: path={}", path.display()))
}
