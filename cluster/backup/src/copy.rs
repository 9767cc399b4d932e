//! Cuts a server's files into objects and stores those that the repository lacks.

use std::collections::BTreeSet;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use model::backup::{File, Listing, Missing};
use model::cold::ColdSort as _;
use model::{Code, Error, Result};
use tokio::sync::mpsc;

use crate::format::Object;
use crate::repository::{Progress, Repository, if_intact};

/// Each reader and each writer holds one piece, which bounds the memory.
const READERS: usize = 2;
/// Enough to overlap fsyncs and S3 requests with reading.
const WRITERS: usize = 4;

/// The files of a server, which stay unchanged while this exists.
#[async_trait]
pub trait Source: Send + Sync {
    /// Describes the files.
    fn listing(&self) -> &Listing;

    /// Streams all `len` bytes of the file with this index. Damage may be reported after the last byte.
    async fn read(&self, file: usize, len: u64) -> Result<BoxStream<'static, Result<Bytes>>>;
}

/// The transfer of one backup.
pub(crate) struct Transfer<'a> {
    pub repository: &'a Repository,
    pub source: &'a dyn Source,
    /// The objects that the repository had at the start.
    pub existing: &'a BTreeSet<Object>,
    pub number: u64,
    pub run: u64,
    pub progress: &'a dyn Progress,
}

/// An object of the backup.
pub(crate) struct Stored {
    pub file: usize,
    index: usize,
    pub object: Object,
    pub is_new: bool,
}

/// The bytes of one object, in the buffers that they arrived in.
struct Piece<'a> {
    file: usize,
    path: &'a str,
    index: usize,
    parts: Vec<Bytes>,
}

impl<'a> Transfer<'a> {
    /// Copies `files`, which are entries of the listing with their indexes. Returns the objects in the order of the pieces,
    /// and the vgroups with a file that the server could not read.
    pub(crate) async fn copy(&self, files: Vec<(usize, &'a File)>) -> Result<(Vec<Stored>, Vec<Missing>)> {
        self.progress.start(files.iter().fold(0, |sum, (_, file)| sum.saturating_add(file.len)));
        let (sender, mut receiver) = mpsc::channel(1);
        let read = async move {
            let reads =
                stream::iter(files).map(|(index, file)| self.read_or_skip(index, file, &sender)).boxed();
            reads.buffer_unordered(READERS).try_collect::<Vec<_>>().await
        };
        let pieces = stream::poll_fn(|context| receiver.poll_recv(context));
        let writes = pieces.map(|piece| self.write(piece)).boxed();
        let write = writes.buffer_unordered(WRITERS).try_collect::<Vec<_>>();
        let (missing, mut stored) = futures::try_join!(read, write)?;
        stored.cold_sort_by_key(|stored| (stored.file, stored.index));
        let mut missing = Vec::from_iter(missing.into_iter().flatten());
        missing.cold_sort_by_key(|missing| missing.vgroup);
        missing.dedup_by_key(|missing| missing.vgroup);
        Ok((stored, missing))
    }

    async fn read_or_skip(
        &self,
        file: usize,
        entry: &'a File,
        pieces: &mpsc::Sender<Piece<'a>>,
    ) -> Result<Option<Missing>> {
        match self.read(file, entry, pieces).await {
            Err(error) if matches!(error.code(), Code::Damaged | Code::ColdObjectLost | Code::Io) => {
                self.source.listing().missing_without(&entry.path, &error).map(Some).ok_or(error)
            }
            read => read.map(|()| None),
        }
    }

    async fn read(&self, file: usize, entry: &'a File, pieces: &mpsc::Sender<Piece<'a>>) -> Result<()> {
        let object_bytes = self.repository.object_bytes;
        let mut chunks = self.source.read(file, entry.len).await?;
        let (mut parts, mut index, mut room, mut received) = (Vec::new(), 0, object_bytes, 0_u64);
        while let Some(mut chunk) = chunks.try_next().await? {
            while !chunk.is_empty() {
                let part = chunk.split_to(room.min(chunk.len()));
                room -= part.len();
                received += part.len() as u64;
                parts.push(part);
                if room == 0 || received == entry.len {
                    let piece = Piece { file, path: &entry.path, index, parts: std::mem::take(&mut parts) };
                    pieces
                        .send(piece)
                        .await
                        .map_err(|_| Error::internal("the backup's writers have stopped"))?;
                    (index, room) = (index + 1, object_bytes);
                }
            }
        }
        if received != entry.len {
            let detail =
                format!("the server sent {received} bytes instead of {}: file={}", entry.len, entry.path);
            return Err(Error::with(Code::Io, detail).hint("run the backup again"));
        }
        Ok(())
    }

    /// Reuses an object with equal bytes. This resumes an interrupted run, and skips the unchanged start of a WAL segment.
    async fn write(&self, piece: Piece<'a>) -> Result<Stored> {
        let Piece { file, path, index, parts } = piece;
        let mut object = Object::new(path, index, &parts, self.number, self.run);
        let mut is_new = true;
        if let Some(candidate) = self.existing.range(object.candidates()).next_back()
            && let Some(content) = if_intact(self.repository.read_object(candidate).await)?
            && is_equal(&content, &parts)
        {
            (object, is_new) = (candidate.clone(), false);
        } else {
            self.repository.store.put(&object.path(), parts).await?;
        }
        self.progress.advance(object.len);
        Ok(Stored { file, index, object, is_new })
    }
}

fn is_equal(content: &[u8], parts: &[Bytes]) -> bool {
    parts.iter().try_fold(content, |rest, part| rest.strip_prefix(&part[..])).is_some_and(<[u8]>::is_empty)
}
