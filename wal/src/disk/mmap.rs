//! Memory mappings of sealed files. This is the only module of this crate that uses `unsafe`.
//! `docs/decisions/0017-mapped-wal-reads.md` describes the risk that remains.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use memmap2::{Mmap, MmapOptions};
use parking_lot::Mutex;

/// Limits the number of live mappings. A process that reaches `vm.max_map_count` can no longer allocate memory.
#[derive(Debug)]
pub(super) struct MappingLimit {
    live: AtomicUsize,
    max: usize,
}

impl MappingLimit {
    pub(super) fn new(max: usize) -> Arc<Self> {
        Arc::new(Self { live: AtomicUsize::new(0), max })
    }

    fn acquire(self: &Arc<Self>) -> Option<Permit> {
        let before = self.live.fetch_add(1, Ordering::Relaxed);
        let permit = Permit(Arc::clone(self));
        (before < self.max).then_some(permit)
    }
}

#[derive(Debug)]
struct Permit(Arc<MappingLimit>);

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.live.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The mapping of one open file. The first read creates it, and it lasts until the file and all views are dropped.
#[derive(Debug)]
pub(super) struct LazyMapping {
    limit: Arc<MappingLimit>,
    current: Mutex<Option<Arc<Mapping>>>,
}

#[derive(Debug)]
struct Mapping {
    memory: Mmap,
    _permit: Permit,
}

struct View(Arc<Mapping>);

impl AsRef<[u8]> for View {
    fn as_ref(&self) -> &[u8] {
        &self.0.memory
    }
}

impl LazyMapping {
    pub(super) fn new(limit: Arc<MappingLimit>) -> Self {
        Self { limit, current: Mutex::new(None) }
    }

    /// A view of `len` bytes at `offset`, with its pages in memory. The first `sealed_len` bytes of `file` never change.
    pub(super) fn view(&self, file: &File, sealed_len: u64, offset: u64, len: usize) -> io::Result<Bytes> {
        let sealed_len = usize::try_from(sealed_len).map_err(io::Error::other)?;
        let start = usize::try_from(offset).map_err(io::Error::other)?;
        let end =
            start.checked_add(len).filter(|end| *end <= sealed_len).ok_or(io::ErrorKind::InvalidInput)?;
        let mapping = self.mapping(file, sealed_len)?;
        // On every read, because the kernel may have evicted pages that an earlier read loaded.
        populate(&mapping.memory, start..end)?;
        Ok(Bytes::from_owner(View(mapping)).slice(start..end))
    }

    fn mapping(&self, file: &File, len: usize) -> io::Result<Arc<Mapping>> {
        let mut current = self.current.lock();
        if let Some(mapping) = current.as_ref().filter(|mapping| mapping.memory.len() >= len) {
            return Ok(Arc::clone(mapping));
        }
        let permit = self.limit.acquire().ok_or_else(|| io::Error::other("too many mappings"))?;
        // The rest of a short file's last page would read as zeros.
        if file.metadata()?.len() < len as u64 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        // SAFETY: the mapped bytes must not change or be truncated while the mapping lives. The log never writes below a
        // segment's end and never shrinks a file: a cut starts a new segment, repair renames a copy over the file, and
        // retention unlinks it. The lock on the data directory keeps other Tidemark processes out.
        #[expect(unsafe_code, reason = "there is no safe way to map a file")]
        let memory = unsafe { MmapOptions::new().len(len).map(file) }?;
        Ok(Arc::clone(current.insert(Arc::new(Mapping { memory, _permit: permit }))))
    }
}

/// Whether this system can load mapped pages and report a failure: Linux 5.14 or later.
pub(super) fn is_supported() -> bool {
    let probe = MmapOptions::new().len(1).map_anon().and_then(memmap2::MmapMut::make_read_only);
    probe.and_then(|memory| populate(&memory, 0..1)).is_ok()
}

/// Loads the pages of `range`, and fails where touching one would raise SIGBUS. `MAP_POPULATE` ignores such pages.
#[cfg(target_os = "linux")]
fn populate(memory: &Mmap, range: Range<usize>) -> io::Result<()> {
    memory.advise_range(memmap2::Advice::PopulateRead, range.start, range.len())
}

#[cfg(not(target_os = "linux"))]
fn populate(_memory: &Mmap, _range: Range<usize>) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
