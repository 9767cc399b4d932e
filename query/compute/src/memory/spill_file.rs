//! Temporary files of queries, and the limits on their size.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use metrics::{Counter, Gauge};
use model::{Code, Error, Result};

/// How the names of spill files begin. Whoever owns the directory removes those that a crash has left.
pub const SPILL_FILE_PREFIX: &str = "spill-";
/// The default of `query_spill_bytes`.
pub const SPILL_BYTES_DEFAULT: u64 = 100 << 30;

/// Spill files leave the file system's size divided by this free for the WAL and flushes,
const FREE_PART: u64 = 10;
/// but no more than this.
const FREE_BYTES_MAX: u64 = 2 << 30;

/// Where queries spill, and how much. The default forbids spilling.
#[derive(Clone, Debug, Default)]
pub struct SpillSettings {
    /// Created when it is first needed. No other engine may use it.
    pub dir: PathBuf,
    /// The most bytes in the spill files of all queries.
    pub bytes_max: u64,
}

/// The disk space that all queries share.
#[derive(Debug)]
pub(crate) struct SpillSpace {
    settings: SpillSettings,
    used_bytes: AtomicU64,
    next_file: AtomicU64,
    used: Gauge,
    written: Counter,
}

impl SpillSpace {
    pub(super) fn new(settings: SpillSettings) -> Arc<Self> {
        Arc::new(Self {
            settings,
            used_bytes: AtomicU64::new(0),
            next_file: AtomicU64::new(0),
            used: metrics::gauge!("tidemark_query_spill_bytes"),
            written: metrics::counter!("tidemark_query_spilled_bytes_total"),
        })
    }

    pub(super) fn create(self: &Arc<Self>) -> Result<Arc<SpillFile>> {
        let SpillSettings { dir, bytes_max } = &self.settings;
        if *bytes_max == 0 {
            let text = "running queries exceed query_memory_bytes, and query_spill_bytes=0";
            return Err(Error::with(Code::OutOfMemory, text)
                .hint("narrow the query, or raise query_memory_bytes or query_spill_bytes"));
        }
        fs::create_dir_all(dir).map_err(|cause| self.failed(cause))?;
        loop {
            let path =
                dir.join(format!("{SPILL_FILE_PREFIX}{}", self.next_file.fetch_add(1, Ordering::Relaxed)));
            match OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&path) {
                Ok(file) => {
                    return Ok(Arc::new(SpillFile { space: Arc::clone(self), file, path, bytes: 0.into() }));
                }
                // Startup could not remove it.
                Err(cause) if cause.kind() == ErrorKind::AlreadyExists => {}
                Err(cause) => return Err(self.failed(cause)),
            }
        }
    }

    /// Counts `bytes` more in `file`, if both limits allow it.
    fn take(&self, file: &File, bytes: u64) -> Result<()> {
        if let Ok(disk) = rustix::fs::fstatvfs(file) {
            let [free, total] =
                [disk.f_bavail, disk.f_blocks].map(|blocks| blocks.saturating_mul(disk.f_frsize));
            self.check_free(bytes, free, total)?;
        }
        let bytes_max = self.settings.bytes_max;
        let add = |used: u64| used.checked_add(bytes).filter(|used| *used <= bytes_max);
        if self.used_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, add).is_err() {
            let text = format!("spill files of running queries exceed query_spill_bytes={bytes_max}");
            return Err(
                Error::with(Code::NoDiskSpace, text).hint("narrow the query, or raise query_spill_bytes")
            );
        }
        self.used.increment(bytes as f64);
        self.written.increment(bytes);
        Ok(())
    }

    /// A file system that reports no size has no limit.
    fn check_free(&self, bytes: u64, free_bytes: u64, total_bytes: u64) -> Result<()> {
        let kept = (total_bytes / FREE_PART).min(FREE_BYTES_MAX);
        if total_bytes == 0 || free_bytes.saturating_sub(bytes) >= kept {
            return Ok(());
        }
        let path = self.settings.dir.display();
        let text =
            format!("a query cannot spill: path={path} free_bytes={free_bytes} kept_for_writes={kept}");
        Err(Error::with(Code::NoDiskSpace, text).hint(
            "free space on the data directory's file system, narrow the query, or raise query_memory_bytes",
        ))
    }

    fn failed(&self, cause: io::Error) -> Error {
        let is_full = matches!(cause.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
        let text = format!("a query cannot spill: path={} cause={cause}", self.settings.dir.display());
        Error::with(if is_full { Code::NoDiskSpace } else { Code::Io }, text)
            .hint("check the directory's permissions and free space, narrow the query, or raise query_memory_bytes")
            .caused_by(cause)
    }
}

/// A file that is only appended to. Dropped, it is removed. Its methods block.
#[derive(Debug)]
pub struct SpillFile {
    space: Arc<SpillSpace>,
    file: File,
    path: PathBuf,
    bytes: AtomicU64,
}

impl SpillFile {
    pub(super) fn len(&self) -> u64 {
        self.bytes.load(Ordering::Acquire)
    }

    /// Returns the offset of `bytes`. Only one thread at a time may append.
    pub(super) fn append(&self, bytes: &[u8]) -> Result<u64> {
        let (offset, count) = (self.len(), bytes.len() as u64);
        self.space.take(&self.file, count)?;
        let written = self.file.write_all_at(bytes, offset);
        // Also after a failure, because the drop returns this much to the space.
        self.bytes.store(offset + count, Ordering::Release);
        written.map(|()| offset).map_err(|cause| self.space.failed(cause))
    }

    pub(super) fn read(&self, offset: u64, count: usize) -> Result<Vec<u8>> {
        let mut bytes = vec![0; count];
        self.file.read_exact_at(&mut bytes, offset).map_err(|cause| self.space.failed(cause))?;
        Ok(bytes)
    }
}

impl Drop for SpillFile {
    fn drop(&mut self) {
        // The next startup removes a file that stays.
        let _ = fs::remove_file(&self.path);
        self.space.used_bytes.fetch_sub(self.len(), Ordering::Relaxed);
        self.space.used.decrement(self.len() as f64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_share_the_limit_and_are_removed_when_dropped() {
        let dir = tempfile::tempdir().unwrap();
        let space = SpillSpace::new(SpillSettings { dir: dir.path().join("tmp"), bytes_max: 10 });
        let [first, second] = [space.create().unwrap(), space.create().unwrap()];
        assert_eq!([first.append(b"abc").unwrap(), first.append(b"defg").unwrap()], [0, 3]);
        assert_eq!(first.read(2, 3).unwrap(), b"cde");
        let error = second.append(b"1234").unwrap_err();
        assert_eq!(error.code(), Code::NoDiskSpace);
        assert!(error.help().contains("query_spill_bytes"), "{error}");
        drop(first);
        second.append(b"0123456789").unwrap();
        drop(second);
        assert_eq!(fs::read_dir(dir.path().join("tmp")).unwrap().count(), 0);
    }

    #[test]
    fn space_is_left_for_writes() {
        let space = SpillSpace::new(SpillSettings::default());
        space.check_free(10, 110, 1_000).unwrap();
        assert_eq!(space.check_free(11, 110, 1_000).unwrap_err().code(), Code::NoDiskSpace);
        space.check_free(1 << 20, 3 << 30, 1 << 40).unwrap();
        space.check_free(1, 0, 0).unwrap();
    }

    #[test]
    fn an_unusable_directory_fails_only_the_spill() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let space = SpillSpace::new(SpillSettings { dir: file.path().join("tmp"), bytes_max: 10 });
        let error = space.create().unwrap_err();
        assert_eq!(error.code(), Code::Io);
        assert!(error.message().contains("path="), "{error}");
    }
}
