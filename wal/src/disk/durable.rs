use std::ffi::OsString;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::{Access, Disk, DiskFile, write_all_at};

/// Atomically replaces a small file, so that after a crash it has the complete old or new content. Writes a temporary
/// file, syncs it, renames it and syncs the directory. After [`reserve_replacement`] it needs no more disk space, on a
/// file system that writes in place.
///
/// # Errors
/// Any I/O error. If the last step fails, the new content is visible but may be lost in a crash.
pub fn write_file_atomic(disk: &dyn Disk, path: &Path, content: &[u8]) -> io::Result<()> {
    let temp = temp_path(path);
    let file = match spare(disk, &temp, content.len())? {
        Some(file) => file,
        None => disk.create(&temp)?,
    };
    write_all_at(&*file, &mut [IoSlice::new(content)], 0)?;
    file.sync()?;
    disk.rename(&temp, path)?;
    disk.sync_dir(path.parent().unwrap_or(Path::new(".")))
}

/// Preallocates the temporary file for a later [`write_file_atomic`] of `len` bytes at `path`. Use it for a file that
/// must be written before space can be freed on a full disk.
///
/// # Errors
/// Any I/O error. The replacement then needs disk space of its own.
pub fn reserve_replacement(disk: &dyn Disk, path: &Path, len: usize) -> io::Result<()> {
    let temp = temp_path(path);
    if spare(disk, &temp, len)?.is_some() {
        return Ok(());
    }
    let file = disk.create(&temp)?;
    // Write and sync it, because a file system may delay the allocation until then.
    write_all_at(&*file, &mut [IoSlice::new(&vec![0; len])], 0)?;
    file.sync()
}

/// The temporary file, if it exists and has this size.
fn spare(disk: &dyn Disk, temp: &Path, len: usize) -> io::Result<Option<Arc<dyn DiskFile>>> {
    match disk.open(temp, Access::Write) {
        Ok(file) => Ok((file.len()? == len as u64).then_some(file)),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e),
    }
}

/// Whether the disk, a quota or a file-size limit is exhausted: the write may succeed later.
#[must_use]
pub fn is_out_of_space(error: &io::Error) -> bool {
    use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded | FileTooLarge)
}

/// The content of a small file, or `None` if it does not exist.
///
/// # Errors
/// Any I/O error but `NotFound`.
pub fn read_file(disk: &dyn Disk, path: &Path) -> io::Result<Option<Bytes>> {
    let file = match disk.open(path, Access::Read) {
        Ok(file) => file,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(e),
    };
    let len = usize::try_from(file.len()?).map_err(|_| io::Error::from(io::ErrorKind::FileTooLarge))?;
    let mut content = vec![0; len];
    file.read_at(&mut content, 0)?;
    Ok(Some(content.into()))
}

/// Copies a file and syncs the copy.
pub(super) fn copy(disk: &(impl Disk + ?Sized), from: &Path, to: &Path) -> io::Result<()> {
    let from = disk.open(from, Access::Read)?;
    copy_prefix(disk, &*from, from.len()?, to)
}

/// Copies the first `len` bytes of `from` to a new file and syncs it.
pub(crate) fn copy_prefix(
    disk: &(impl Disk + ?Sized),
    from: &dyn DiskFile,
    len: u64,
    to: &Path,
) -> io::Result<()> {
    const CHUNK_BYTES: usize = 1 << 20;
    let to = disk.create(to)?;
    let mut chunk = Vec::new();
    for offset in (0..len).step_by(CHUNK_BYTES) {
        chunk.resize(usize::try_from(len - offset).map_or(CHUNK_BYTES, |left| left.min(CHUNK_BYTES)), 0);
        from.read_at(&mut chunk, offset)?;
        write_all_at(&*to, &mut [IoSlice::new(&chunk)], offset)?;
    }
    to.sync()
}

/// `<path>.tmp`. No stored file has such a name, and leftovers are removed at startup.
pub(crate) fn temp_path(path: &Path) -> PathBuf {
    let mut name = OsString::from(path);
    name.push(".tmp");
    name.into()
}
