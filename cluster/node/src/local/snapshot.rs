//! Reads and verifies the files of a snapshot on this node.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use model::backup::File;
use model::{ClusterLevel, Code, Error, Result};
use ring::digest;
use routing::{FileRange, Snapshot, SnapshotContents};
use store::FileMeta;
use wal::disk::{Access, DiskFile};
use wal::{ClosedSegment, Disk, WalError};

use super::backup_pins::BackupPin;
use super::remote_file::{self, Expected, Fetch};
use super::scratch::{Scratch, blocking, io_error};
use super::scrub::Replica;

const CHUNK_BYTES: u64 = 1 << 20;

/// An exported replica.
#[derive(Debug)]
pub(super) struct LocalSnapshot {
    pub contents: SnapshotContents,
    pub level: ClusterLevel,
    /// For each of `contents.files`.
    pub sources: Vec<(PathBuf, Check)>,
    pub disk: Arc<dyn Disk>,
    pub _export: Scratch,
    /// Set if it has remote files.
    pub _pin: Option<BackupPin>,
    /// The replica that was exported.
    pub replica: Replica,
}

impl LocalSnapshot {
    /// The file that holds `range`.
    fn find(&self, range: FileRange) -> Result<(&File, &(PathBuf, Check))> {
        let FileRange { file, offset, len } = range;
        let found = self.contents.files.get(file).zip(self.sources.get(file));
        found.filter(|(listed, _)| offset.saturating_add(len) <= listed.len).ok_or_else(|| {
            let detail = format!("the range is not in a file of the backup: offset={offset} len={len}");
            Error::with(Code::InvalidParameters, detail)
        })
    }

    /// The stream holds this snapshot, whose stubs keep a sweep from deleting the objects.
    fn read_remote(
        self: Arc<Self>,
        meta: Arc<FileMeta>,
        range: FileRange,
    ) -> BoxStream<'static, Result<Bytes>> {
        let place = format!("vgroup={} stub={}", self.contents.group.id, meta.local_name());
        let expected = Expected { place, bytes: meta.bytes, checksum: meta.checksum };
        let fetch: Fetch = Box::new(move |range| {
            let (snapshot, meta) = (Arc::clone(&self), Arc::clone(&meta));
            Box::pin(async move {
                match &snapshot.replica {
                    Replica::Vnode(vnode) => vnode.read_remote(&meta, range).await,
                    Replica::Mnode(_) => Err(Error::internal("the mnode has a remote file")),
                }
            })
        });
        remote_file::read(fetch, expected, range.offset..range.offset.saturating_add(range.len))
    }

    /// If `outcome` is damage in an exported file, scrubs the replica's file of that name, so that the replica records the
    /// damage.
    async fn checked<T>(&self, file: usize, outcome: Result<T>) -> Result<T> {
        let directory = format!("{}/", model::backup::directory_of(self.contents.group.id));
        if outcome.as_ref().is_err_and(|error| error.code() == Code::Damaged)
            && let Some(path) =
                self.contents.files.get(file).and_then(|file| file.path.strip_prefix(&directory))
            && let Err(error) = self.replica.scrub(path, None).await
        {
            tracing::warn!(%error, path, "cannot check a file that a backup has found damaged");
        }
        outcome
    }
}

/// How a file is verified. That happens when it is read, so an incremental backup does not read the files that it skips.
#[derive(Clone, Debug)]
pub(super) enum Check {
    /// The export has written or verified it.
    Done,
    Crc32(u32),
    Segment(Box<ClosedSegment>),
    /// The content is in the cold store.
    Remote(Arc<FileMeta>),
}

impl Snapshot for LocalSnapshot {
    fn contents(&self) -> &SnapshotContents {
        &self.contents
    }

    fn level(&self) -> ClusterLevel {
        self.level
    }

    fn read(
        self: Arc<Self>,
        range: FileRange,
    ) -> BoxFuture<'static, Result<BoxStream<'static, Result<Bytes>>>> {
        Box::pin(async move {
            if let (_, (_, Check::Remote(meta))) = self.find(range)? {
                return Ok(Arc::clone(&self).read_remote(Arc::clone(meta), range));
            }
            let (file, snapshot) = (range.file, Arc::clone(&self));
            let opened = blocking(move || Reader::open(snapshot, range)).await;
            let reader = self.checked(file, opened).await?;
            // No thread waits for a slow client.
            let chunks = stream::try_unfold(reader, move |mut reader: Reader| async move {
                let snapshot = Arc::clone(&reader.snapshot);
                let read = blocking(move || Ok(reader.next_chunk()?.map(|chunk| (chunk, reader)))).await;
                snapshot.checked(file, read).await
            });
            Ok(chunks.boxed())
        })
    }
}

/// Every method blocks.
struct Reader {
    snapshot: Arc<LocalSnapshot>,
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    /// The file's path in the data directory, for errors.
    name: String,
    file_len: u64,
    offset: u64,
    end: u64,
    check: Check,
    crc: crc32fast::Hasher,
}

impl Reader {
    fn open(snapshot: Arc<LocalSnapshot>, range: FileRange) -> Result<Self> {
        let (listed, (path, check)) = snapshot.find(range)?;
        let (offset, end) = (range.offset, range.offset.saturating_add(range.len));
        let (path, name, file_len) = (path.clone(), listed.path.clone(), listed.len);
        let check = if offset == 0 { check.clone() } else { Check::Done };
        let file = snapshot.disk.open(&path, Access::Read).map_err(|e| read_failed(&path, e))?;
        if file.len().map_err(|e| read_failed(&path, e))? < file_len {
            return Err(damaged(&name, "it is too short"));
        }
        Ok(Self { snapshot, file, path, name, file_len, offset, end, check, crc: crc32fast::Hasher::new() })
    }

    fn next_chunk(&mut self) -> Result<Option<Bytes>> {
        if self.offset >= self.end {
            return self.verify().map(|()| None);
        }
        let chunk = self.read_below(self.end)?;
        // Before the last chunk, so that no client has all bytes of a damaged file.
        if self.offset >= self.end {
            self.verify()?;
        }
        Ok(Some(chunk.into()))
    }

    fn read_below(&mut self, end: u64) -> Result<Vec<u8>> {
        let chunk = read_chunk(&*self.file, &self.path, self.offset, end)?;
        self.offset += chunk.len() as u64;
        if matches!(self.check, Check::Crc32(_)) {
            self.crc.update(&chunk);
        }
        Ok(chunk)
    }

    fn verify(&mut self) -> Result<()> {
        while matches!(self.check, Check::Crc32(_)) && self.offset < self.file_len {
            self.read_below(self.file_len)?;
        }
        match std::mem::replace(&mut self.check, Check::Done) {
            Check::Crc32(expected) if self.crc.clone().finalize() != expected => {
                Err(damaged(&self.name, "content checksum mismatch"))
            }
            Check::Segment(segment) => segment.verify(&self.snapshot.disk).map_err(|error| match error {
                WalError::Damaged(_) => damaged(&self.name, "a record fails its checksum"),
                other => of_wal(other),
            }),
            Check::Crc32(_) | Check::Done => Ok(()),
            Check::Remote(_) => Err(Error::internal("a remote file was read from the disk")),
        }
    }
}

/// A hash that identifies a file in a backup, for files other than data files and closed segments. Blocks.
pub(super) fn content_hash(disk: &dyn Disk, path: &Path, len: u64) -> Result<String> {
    let file = disk.open(path, Access::Read).map_err(|e| read_failed(path, e))?;
    let (mut hash, mut offset) = (digest::Context::new(&digest::SHA256), 0);
    while offset < len {
        let chunk = read_chunk(&*file, path, offset, len)?;
        hash.update(&chunk);
        offset += chunk.len() as u64;
    }
    Ok(format!("sha256-{}", URL_SAFE_NO_PAD.encode(hash.finish())))
}

fn read_chunk(file: &dyn DiskFile, path: &Path, offset: u64, end: u64) -> Result<Vec<u8>> {
    let len = usize::try_from(CHUNK_BYTES.min(end.saturating_sub(offset))).map_err(Error::internal)?;
    let mut chunk = vec![0; len];
    file.read_at(&mut chunk, offset).map_err(|e| read_failed(path, e))?;
    Ok(chunk)
}

pub(super) fn of_wal(error: WalError) -> Error {
    Error::with(if error.is_damage() { Code::Damaged } else { Code::Io }, error)
}

fn read_failed(path: &Path, cause: std::io::Error) -> Error {
    io_error("cannot read a snapshot", path, cause)
}

fn damaged(name: &str, cause: &str) -> Error {
    Error::text(Code::Damaged, format!("a file on the server is damaged: path={name} cause={cause}"))
        .hint("run tidemark verify on the nodes of this vgroup; DROP DAMAGED FILE gives up a data file that has no good copy")
}
