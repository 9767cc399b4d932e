//! Presents a stub and its object as one file of the original length.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use wal::disk::DiskFile;

use super::fetch::{Fetcher, Source};
use super::stub::{Stub, mismatch};
use super::tier::{ColdTier, not_configured};

/// A read-only file. A read before the tail may wait for the store. Its error then has the kind `Other` and wraps a
/// [`model::Error`], so that nothing mistakes it for a short or corrupt file.
#[derive(Debug)]
pub(crate) struct RemoteReader {
    stub: Stub,
    tier: Option<Arc<ColdTier>>,
    source: Source,
    /// The vnode was dropped, so reads stop waiting.
    abandoned: Arc<AtomicBool>,
}

impl RemoteReader {
    /// A reader through the block cache. Without a tier, only the tail can be read.
    pub(crate) fn new(stub: Stub, tier: Option<Arc<ColdTier>>, abandoned: Arc<AtomicBool>) -> Self {
        let source = Source { object: stub.object(), reader: 0, end: stub.tail_start() };
        Self { stub, tier, source, abandoned }
    }

    /// Makes it bypass the block cache. It then sees only what it has fetched itself.
    pub(crate) fn uncached(mut self) -> Self {
        self.source.reader = self.tier.as_ref().map_or(0, |tier| tier.next_number());
        self
    }

    pub(crate) const fn stub(&self) -> &Stub {
        &self.stub
    }

    fn fetcher(&self, source: Source) -> Option<&Arc<Fetcher>> {
        self.tier.as_ref().map(|tier| if source.reader == 0 { &tier.cached } else { &tier.uncached })
    }

    /// Whether reading `ranges` needs no request. That holds while [`Self::evictions`] stays the same.
    pub(crate) fn has_cached(&self, ranges: &[Range<u64>]) -> bool {
        self.source.reader == 0 && self.tier.as_ref().is_some_and(|tier| tier.cached.has(self.source, ranges))
    }

    /// Grows when a block leaves the node's cache.
    pub(crate) fn evictions(&self) -> u64 {
        self.tier.as_ref().map_or(0, |tier| tier.cached.cache.evictions())
    }

    /// Starts to fetch what is missing of `ranges`, and does not wait.
    pub(crate) fn prefetch(&self, ranges: &[Range<u64>]) {
        if let Some(fetcher) = self.fetcher(self.source) {
            fetcher.prefetch(self.source, ranges);
        }
    }

    /// Repeats a read of whole pieces that have failed the file's `checksums`: drops their cached blocks, and asks the
    /// store once more. Blocks.
    ///
    /// # Errors
    /// `InvalidData` only for a mismatch within the stub. One within the object wraps `ColdObjectLost`.
    pub(crate) fn read_again(&self, pieces: &mut [u8], offset: u64, checksums: &[u32]) -> io::Result<()> {
        if let Some(fetcher) = self.fetcher(self.source) {
            fetcher.forget(self.source, &(offset..offset + pieces.len() as u64));
        }
        // With blocks of its own, because a shared one may stem from the same bad response.
        let fresh = Source { reader: self.tier.as_ref().map_or(0, |tier| tier.next_number()), ..self.source };
        let read = self.read_from(fresh, pieces, offset);
        self.free_blocks(fresh);
        read?;
        match (mismatch(checksums, offset, pieces), &self.tier) {
            (None, _) => Ok(()),
            (Some(at), Some(tier)) if at < self.source.end => {
                Err(io::Error::other(tier.client.mismatch(self.source.object, at)))
            }
            (Some(at), _) => {
                Err(io::Error::new(io::ErrorKind::InvalidData, format!("checksum mismatch at byte {at}")))
            }
        }
    }

    fn read_from(&self, source: Source, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        if offset.checked_add(buffer.len() as u64).is_none_or(|end| end > source.object.bytes) {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let remote_bytes = usize::try_from(source.end.saturating_sub(offset)).unwrap_or(usize::MAX);
        let (body, tail) = buffer.split_at_mut(remote_bytes.min(buffer.len()));
        if !body.is_empty() {
            let fetcher = self.fetcher(source).ok_or_else(|| not_configured(source.object.name));
            let read = fetcher.and_then(|fetcher| fetcher.read(source, body, offset, &self.abandoned));
            read.map_err(io::Error::other)?;
        }
        if tail.is_empty() { Ok(()) } else { self.stub.read_tail(tail, offset.saturating_sub(source.end)) }
    }

    fn free_blocks(&self, source: Source) {
        if let Some(tier) = self.tier.as_ref().filter(|_| source.reader != 0) {
            tier.uncached.cache.release(source.object.name, source.reader);
        }
    }
}

impl Drop for RemoteReader {
    fn drop(&mut self) {
        self.free_blocks(self.source);
    }
}

impl DiskFile for RemoteReader {
    fn len(&self) -> io::Result<u64> {
        Ok(self.source.object.bytes)
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.read_from(self.source, buf, offset)
    }

    fn write_at(&self, _: &[IoSlice<'_>], _: u64) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn reserve(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn release(&self) -> io::Result<()> {
        Ok(())
    }
}
