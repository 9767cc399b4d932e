//! Local file operations that keep backups and restored directories private and durable.

use std::fs::{DirBuilder, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

use model::{Code, Error, Result};

/// Runs blocking file operations on their own thread.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(Error::internal)?
}

/// Converts the error of `action` on `path`.
pub(crate) fn failed<'a>(action: &'a str, path: &'a Path) -> impl FnOnce(io::Error) -> Error + 'a {
    move |cause| {
        Error::text(Code::Io, format!("cannot {action} {}: {cause}", path.display())).caused_by(cause)
    }
}

/// Creates a directory and its missing parents with mode 0700, and fsyncs their names.
pub(crate) fn create_dir(path: &Path) -> Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    if let Some(parent) = parent {
        create_dir(parent)?;
    }
    DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(failed("create", path))?;
    sync_dir(parent.unwrap_or(Path::new(".")))
}

/// Creates a new file with mode 0600.
pub(crate) fn create_file(path: &Path) -> Result<File> {
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(path).map_err(failed("create", path))
}

pub(crate) fn sync_dir(path: &Path) -> Result<()> {
    File::open(path).and_then(|dir| dir.sync_all()).map_err(failed("fsync", path))
}

/// Whether an attempt to lock `path` succeeded.
pub(crate) fn is_locked(attempt: Result<(), TryLockError>, path: &Path) -> Result<bool> {
    match attempt {
        Ok(()) => Ok(true),
        Err(TryLockError::WouldBlock) => Ok(false),
        Err(TryLockError::Error(cause)) => Err(failed("lock", path)(cause)),
    }
}

/// Turns "not found" into `None`.
pub(crate) fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Deletes everything inside a directory.
pub(crate) fn clear_dir(path: &Path) -> Result<()> {
    for entry in std::fs::read_dir(path).map_err(failed("list", path))? {
        let entry = entry.map_err(failed("list", path))?;
        let is_dir = entry.file_type().map_err(failed("list", path))?.is_dir();
        let entry = entry.path();
        let removed = if is_dir { std::fs::remove_dir_all(&entry) } else { std::fs::remove_file(&entry) };
        if_found(removed).map_err(failed("delete", &entry))?;
    }
    Ok(())
}
