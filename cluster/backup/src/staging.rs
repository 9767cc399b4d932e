//! A data directory under construction, which a server can use only when it is complete.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use model::cold::ColdSort as _;
use model::{Code, Error, Result};

use crate::files::{clear_dir, create_dir, failed, if_found, is_locked, sync_dir};

/// The staging directory inside an existing target. A server refuses a data directory that has it.
const INSIDE: &str = ".restoring";
/// A server refuses data without this file, so it is moved last.
const FORMAT_FILE: &str = "FORMAT";
/// Entries that an empty target may have. A refused server leaves `LOCK`, and every ext4 volume has `lost+found`.
const IGNORED: [&str; 3] = [INSIDE, "LOCK", "lost+found"];

/// The directory `.NAME.restoring` beside a missing target `NAME`, or `.restoring` inside an empty one. An existing
/// target is never replaced, because it may be a mount point or have a parent that is not writable.
///
/// Dropping it deletes it. If its process is killed, the next restore to that target clears it.
#[derive(Debug)]
pub struct Staging {
    path: PathBuf,
    target: PathBuf,
    is_published: bool,
    /// The locked directory.
    _lock: File,
    /// An existing target, locked as a server locks it.
    target_lock: Option<File>,
}

impl Staging {
    /// Checks that `target` is missing or an empty directory, and creates the staging directory. Blocks.
    ///
    /// # Errors
    /// [`Code::RestoreTarget`] or [`Code::Io`].
    pub fn new(target: &Path) -> Result<Self> {
        let target_lock = lock_existing(target)?;
        let target = std::path::absolute(target).map_err(failed("resolve", target))?;
        let path = match target.file_name() {
            _ if target_lock.is_some() => target.join(INSIDE),
            Some(name) => target.with_file_name(OsString::from_iter([".".as_ref(), name, INSIDE.as_ref()])),
            None => return Err(refused("it has no name", &target)),
        };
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
        Ok(Self { path, target, is_published: false, _lock: lock, target_lock })
    }

    /// Where the files go.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Renames the directory to its target, or moves its entries into an existing one. Blocks.
    ///
    /// # Errors
    /// [`Code::RestoreTarget`] if files have appeared in the target, or [`Code::Io`].
    pub fn publish(mut self) -> Result<()> {
        sync_dir(&self.path)?;
        if self.target_lock.is_some() {
            return self.move_entries();
        }
        // `rename` replaces an empty directory and no other.
        fs::rename(&self.path, &self.target).map_err(|cause| match cause.kind() {
            io::ErrorKind::DirectoryNotEmpty | io::ErrorKind::AlreadyExists => {
                refused("it is not empty", &self.target)
            }
            _ => failed("create", &self.target)(cause),
        })?;
        self.is_published = true;
        self.target.parent().map_or(Ok(()), sync_dir)
    }

    /// After a crash at any step, the target has either all entries or no [`FORMAT_FILE`].
    fn move_entries(&mut self) -> Result<()> {
        check_empty(&self.target)?;
        let mut names = entries(&self.path)?;
        names.cold_sort_by_key(|name| name == FORMAT_FILE);
        for name in names {
            let path = self.target.join(&name);
            fs::rename(self.path.join(&name), &path).map_err(failed("create", &path))?;
            sync_dir(&self.target)?;
        }
        self.is_published = true;
        fs::remove_dir(&self.path).map_err(failed("delete", &self.path))?;
        sync_dir(&self.target)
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

/// Locks an empty directory. `None` if `target` does not exist.
fn lock_existing(target: &Path) -> Result<Option<File>> {
    if if_found(fs::symlink_metadata(target)).map_err(failed("open", target))?.is_none() {
        return Ok(None);
    }
    if !target.is_dir() {
        return Err(refused("it is not a directory", target));
    }
    let lock = File::open(target).map_err(failed("open", target))?;
    let locked = is_locked(lock.try_lock(), target)?;
    check_empty(target)?;
    if !locked {
        return Err(refused("another restore or a server is using it", target));
    }
    Ok(Some(lock))
}

fn check_empty(target: &Path) -> Result<()> {
    match entries(target)?.iter().filter(|name| !IGNORED.iter().any(|ignored| name == ignored)).min() {
        Some(name) => Err(refused("it is not empty", target).about(format_args!("file={}", name.display()))),
        None => Ok(()),
    }
}

fn entries(dir: &Path) -> Result<Vec<OsString>> {
    let names = fs::read_dir(dir).and_then(|entries| entries.map(|entry| Ok(entry?.file_name())).collect());
    names.map_err(failed("list", dir))
}

fn refused(problem: &str, path: &Path) -> Error {
    Error::with(Code::RestoreTarget, format_args!("{problem}: path={}", path.display()))
}
