//! The methods of a [`DataFile`] that move it between the tiers and check its object.

use std::io::IoSlice;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use model::invariant::{self, Invariant as _};
use model::{Code, Error, Result};
use wal::disk::{Disk, DiskFile};

use super::data_file::DataFile;
use super::error::io_error;
use super::writer::Temporary;
use crate::cache::PageCache;
use crate::cold::{ColdTier, PART_BYTES, RemoteContent, Upload};
use crate::manifest::FileMeta;

/// A download syncs after this many bytes, because a WAL fsync waits for the writes queued before it.
const UNSYNCED_BYTES: u64 = 32 << 20;

/// Opens the content of the remote file `meta`, whose stub is at `stub`. Makes no request. Blocks.
///
/// # Errors
/// `Damaged` if the stub is missing or corrupt, or an I/O error.
pub fn open_remote(
    tier: &ColdTier,
    disk: &Arc<dyn Disk>,
    stub: &Path,
    meta: &FileMeta,
) -> Result<RemoteContent> {
    let pages = Arc::new(PageCache::new(0));
    let file = DataFile::at(Arc::clone(disk), stub.to_owned(), meta.clone(), &pages, None);
    RemoteContent::new(tier, &file.stub()?)
}

/// Uploads the local file `meta` in `dir`, writes its stub and deletes the file. Returns its new manifest entry. It does not
/// wait for a manifest, so it suits only a directory that is discarded after a failure.
///
/// # Errors
/// `ColdStoreUnavailable`, `Damaged`, or an I/O error.
pub fn replace_by_stub(
    tier: &Arc<ColdTier>,
    disk: &Arc<dyn Disk>,
    dir: &Path,
    meta: &FileMeta,
) -> BoxFuture<'static, Result<FileMeta>> {
    let (pages, path) = (Arc::new(PageCache::new(0)), dir.join(&meta.name));
    let file = Arc::new(DataFile::new(Arc::clone(disk), dir, meta.clone(), &pages, Some(Arc::clone(tier))));
    Box::pin(async move {
        let stub = file.upload_paced(|_| Duration::ZERO).await?.into_file();
        blocking(move || file.disk().remove(&path).map_err(|e| io_error("remove data file", &path, e)))
            .await?;
        Ok(stub.meta.clone())
    })
}

/// A file in its new tier. It is durable, but no manifest lists it yet. Dropping this deletes it.
#[derive(Debug)]
pub struct Moved(DataFile);

impl Moved {
    /// The file to install in place of the old one. Do not build another from its `meta`: this one knows whether a reader
    /// still holds an older local file of the same name.
    pub(crate) fn into_file(self) -> Arc<DataFile> {
        self.0.mark_current();
        Arc::new(self.0)
    }
}

impl DataFile {
    /// Uploads this local file while checking its CRC, confirms the lengths, and writes the stub durably. Files without
    /// piece checksums need no rewrite, because the stub has its own. A CRC mismatch is recorded as damage. The future may
    /// be dropped at any time. `pause` gets the size of each part that was stored, and says how long to wait.
    /// If the store fails, the next call goes on with the part that has failed.
    pub fn upload_paced(
        self: &Arc<Self>,
        mut pause: impl FnMut(u64) -> Duration + Send + 'static,
    ) -> BoxFuture<'static, Result<Moved>> {
        let file = Arc::clone(self);
        Box::pin(async move {
            invariant::ensure(!file.is_remote(), "only a local file is uploaded")?;
            let tier = file.tier().invariant("a file is only uploaded with a tier")?;
            let interrupted = file.interrupted_upload.lock().take();
            let mut upload = interrupted.map_or_else(|| Upload::begin(tier, file.meta.bytes), Ok)?;
            let local = Arc::clone(&file);
            let (source, tail_start) = blocking(move || local.open_for_upload()).await?;
            for number in upload.next_part()..file.meta.bytes.div_ceil(PART_BYTES) {
                let (local, source) = (Arc::clone(&file), Arc::clone(&source));
                let part;
                (upload, part) = blocking(move || {
                    let part = local.recorded(upload.read_part(&*source).map_err(|e| local.read_error(e)))?;
                    Ok((upload, part))
                })
                .await?;
                if let Err(error) = upload.put(part).await {
                    *file.interrupted_upload.lock() = (number > 0).then_some(upload);
                    return Err(error);
                }
                let delay = pause((file.meta.bytes - number * PART_BYTES).min(PART_BYTES));
                if !delay.is_zero() {
                    tokio::time::sleep(delay).await;
                }
            }
            file.recorded(file.compare_checksum(upload.checksum()))?;
            upload.confirm().await?;
            blocking(move || file.write_stub(&upload, &*source, tail_start)).await
        })
    }

    #[cfg(test)]
    pub(crate) fn upload(self: &Arc<Self>) -> BoxFuture<'static, Result<Moved>> {
        self.upload_paced(|_| Duration::ZERO)
    }

    fn write_stub(&self, upload: &Upload, source: &dyn DiskFile, tail_start: u64) -> Result<Moved> {
        let stub = self.recorded(upload.stub(source, tail_start).map_err(|e| self.read_error(e)))?;
        let remote = Some(upload.remote_file(&stub));
        let moved = Moved(self.successor(FileMeta { remote, ..self.meta.clone() })?);
        let mut output = Output::create(&moved.0)?;
        output.append(&stub)?;
        output.finish(&moved.0)?;
        Ok(moved)
    }

    /// Downloads this remote file, without the cache, to a durable local one. A lost object is recorded. The future may be
    /// dropped at any time.
    pub fn download(self: &Arc<Self>) -> BoxFuture<'static, Result<Moved>> {
        let file = Arc::clone(self);
        Box::pin(async move {
            let content = file.content().await?;
            let local = file.successor(FileMeta { remote: None, ..file.meta.clone() })?;
            let (mut output, local) = blocking(move || Ok((Output::create(&local)?, local))).await?;
            let mut chunks = content.stream(0..content.bytes());
            while let Some(chunk) = chunks.next().await {
                let chunk = file.loss().record(Some(chunk_at(output.written)), chunk)?;
                output = blocking(move || output.append(&chunk).map(|()| output)).await?;
            }
            file.recorded(file.compare_checksum(output.checksum.clone().finalize()))?;
            blocking(move || output.finish(&local).map(|()| Moved(local))).await
        })
    }

    /// Checks that the object exists and has its length, and with `read` also its content. Records a loss, or that there
    /// is none any more: for that it reads the place again where an earlier read has failed. Does nothing for a local file.
    ///
    /// # Errors
    /// `ColdObjectLost`, `ColdStoreUnavailable`, `TieringNotConfigured`, or `Damaged` for the stub.
    pub fn check_object(self: &Arc<Self>, read: bool) -> BoxFuture<'static, Result<()>> {
        let file = Arc::clone(self);
        Box::pin(async move {
            let Some(remote) = file.meta.remote else { return Ok(()) };
            let length = file.required_tier()?.check_length(remote.object, file.meta.bytes).await;
            file.loss().record(None, length)?;
            let suspect = file.loss().suspect_bytes();
            if let Some(range) = if read { Some(0..file.meta.bytes) } else { suspect } {
                file.read_object(range).await?;
            }
            file.loss().clear();
            Ok(())
        })
    }

    /// Records a loss that was found before a restart. Its place is unknown, so only a read of the whole object ends it.
    pub fn restore_loss(&self) {
        let Some(remote) = self.meta.remote else { return };
        let what = format!("found before the last restart: object={}", remote.object);
        let lost: Result<()> = Err(Error::with(Code::ColdObjectLost, what));
        drop(self.loss().record(Some(0..self.meta.bytes), lost));
    }

    async fn read_object(self: &Arc<Self>, range: Range<u64>) -> Result<()> {
        let mut offset = range.start;
        let mut chunks = self.content().await?.stream(range);
        while let Some(chunk) = chunks.next().await {
            let chunk = self.loss().record(Some(chunk_at(offset)), chunk)?;
            offset += chunk.len() as u64;
        }
        Ok(())
    }

    async fn content(self: &Arc<Self>) -> Result<RemoteContent> {
        let file = Arc::clone(self);
        blocking(move || {
            let tier = file.required_tier()?;
            file.recorded(file.stub().and_then(|stub| RemoteContent::new(tier, &stub)))
        })
        .await
    }
}

/// The bytes of the chunk that a stream of the content yields at `offset`, or more.
const fn chunk_at(offset: u64) -> Range<u64> {
    offset..(offset + 1).next_multiple_of(RemoteContent::CHUNK_BYTES)
}

/// A stub or a downloaded file under its temporary name.
struct Output {
    file: Arc<dyn DiskFile>,
    temporary: Temporary,
    written: u64,
    synced: u64,
    checksum: crc32fast::Hasher,
}

impl Output {
    fn create(target: &DataFile) -> Result<Self> {
        let (disk, path) = (Arc::clone(target.disk()), target.temporary_path());
        let file = disk.create(&path).map_err(|e| io_error("create data file", &path, e))?;
        let temporary = Temporary { disk, path, is_renamed: false };
        Ok(Self { file, temporary, written: 0, synced: 0, checksum: crc32fast::Hasher::new() })
    }

    fn append(&mut self, bytes: &[u8]) -> Result<()> {
        let failed = |e| io_error("write data file", &self.temporary.path, e);
        wal::disk::write_all_at(&*self.file, &mut [IoSlice::new(bytes)], self.written).map_err(failed)?;
        self.checksum.update(bytes);
        self.written += bytes.len() as u64;
        if self.written - self.synced >= UNSYNCED_BYTES {
            self.file.sync().map_err(failed)?;
            self.synced = self.written;
        }
        Ok(())
    }

    fn finish(mut self, target: &DataFile) -> Result<()> {
        self.file.sync().map_err(|e| io_error("write data file", &self.temporary.path, e))?;
        target.take_name(&self.temporary.path)?;
        self.temporary.is_renamed = true;
        Ok(())
    }
}

/// Runs `work` on the blocking thread pool.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(raft::of_join)?
}
