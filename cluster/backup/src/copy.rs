//! Cuts a server's files into objects and stores those that the repository lacks.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use model::backup::{File, Listing, Missing};
use model::cold::ColdSort as _;
use model::{Code, Error, Result};
use tokio::sync::mpsc;

use crate::format::{Content, Object, Place};
use crate::inventory::Inventory;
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

    /// Streams the file with this index from `offset` to its end, which are `len` bytes. A read from 0 reports damage, at the
    /// latest after the last byte.
    async fn read(&self, file: usize, offset: u64, len: u64) -> Result<BoxStream<'static, Result<Bytes>>>;
}

/// The transfer of one backup.
pub(crate) struct Transfer<'a> {
    pub repository: &'a Repository,
    pub source: &'a dyn Source,
    pub inventory: &'a Inventory,
    pub number: u64,
    pub run: u64,
    pub progress: &'a dyn Progress,
}

/// Bytes to copy.
pub(crate) struct Job<'a> {
    /// The files that have them, with their indexes in the listing. Only the first intact one is read.
    pub files: Vec<(usize, &'a File)>,
    pub content: Option<&'a Content>,
    /// The first pieces, which an earlier run has stored.
    pub start: Vec<Object>,
}

impl Job<'_> {
    fn bytes_left(&self) -> u64 {
        self.files.first().map_or(0, |(_, file)| file.len.saturating_sub(bytes_of(&self.start)))
    }
}

/// The result of [`Transfer::copy`].
#[derive(Default)]
pub(crate) struct Copied {
    /// The objects of each file that was copied, by its index.
    pub files: BTreeMap<usize, Vec<Object>>,
    /// The objects that this run has written.
    pub added: BTreeSet<Object>,
    /// The vgroups with a file that the server could not read.
    pub missing: Vec<Missing>,
}

/// What became of a job.
struct Outcome {
    /// The names that its pieces were given. `None` if no file was intact.
    pieces: Option<Vec<Object>>,
    missing: Vec<Missing>,
}

/// The bytes of one object, in the buffers that they arrived in.
struct Piece<'a> {
    object: Object,
    /// An existing object that may have the same bytes.
    candidate: Option<&'a Object>,
    parts: Vec<Bytes>,
}

impl<'a> Transfer<'a> {
    pub(crate) async fn copy(&self, jobs: &[Job<'a>]) -> Result<Copied> {
        self.progress.start(jobs.iter().fold(0, |sum, job| sum.saturating_add(job.bytes_left())));
        let (sender, mut receiver) = mpsc::channel(1);
        let read = async move {
            let sender = &sender;
            let reads = stream::iter(jobs.iter().enumerate())
                .map(|(index, job)| async move {
                    self.read_any(job, sender).await.map(|outcome| (index, outcome))
                })
                .boxed();
            reads.buffer_unordered(READERS).try_collect::<BTreeMap<_, _>>().await
        };
        let pieces = stream::poll_fn(|context| receiver.poll_recv(context));
        let writes = pieces.map(|piece| self.write(piece)).boxed();
        // In order, because a later run resumes a file at its first gap.
        let write = writes.buffered(WRITERS).try_collect::<BTreeMap<_, _>>();
        let (outcomes, stored) = futures::try_join!(read, write)?;

        let mut copied = Copied::default();
        for (job, outcome) in jobs.iter().zip(outcomes.into_values()) {
            copied.missing.extend(outcome.missing);
            let Some(pieces) = outcome.pieces else { continue };
            let objects =
                Vec::from_iter(pieces.iter().map(|piece| stored.get(piece).unwrap_or(piece).clone()));
            copied.files.extend(job.files.iter().map(|(index, _)| (*index, objects.clone())));
        }
        copied
            .added
            .extend(stored.into_iter().filter_map(|(piece, object)| (piece == object).then_some(object)));
        copied.missing.cold_sort_by_key(|missing| missing.vgroup);
        copied.missing.dedup_by_key(|missing| missing.vgroup);
        Ok(copied)
    }

    async fn read_any(&self, job: &Job<'a>, writers: &mpsc::Sender<Piece<'a>>) -> Result<Outcome> {
        let mut missing = Vec::new();
        for &(index, file) in &job.files {
            let mut read = self.read(index, file, job.content, job.start.clone(), writers).await;
            if matches!(read, Ok(None)) {
                // The server can tell whether its file is damaged, or an earlier run has stored damaged bytes.
                read = self.read(index, file, job.content, Vec::new(), writers).await;
            }
            match read {
                Ok(pieces) => return Ok(Outcome { pieces, missing }),
                Err(error) if matches!(error.code(), Code::Damaged | Code::ColdObjectLost | Code::Io) => {
                    missing.push(self.source.listing().missing_without(&file.path, &error).ok_or(error)?);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Outcome { pieces: None, missing })
    }

    /// Reads what follows `pieces`, and returns all pieces of the file. `None` if it has resumed, and their checksum is wrong.
    async fn read(
        &self,
        index: usize,
        file: &File,
        content: Option<&Content>,
        mut pieces: Vec<Object>,
        writers: &mpsc::Sender<Piece<'a>>,
    ) -> Result<Option<Vec<Object>>> {
        let (object_bytes, offset) = (self.repository.object_bytes, bytes_of(&pieces));
        let mut chunks = self.source.read(index, offset, file.len.saturating_sub(offset)).await?;
        let (mut parts, mut room, mut received) = (Vec::new(), object_bytes, offset);
        while let Some(mut chunk) = chunks.try_next().await? {
            while !chunk.is_empty() {
                if room == 0 {
                    send(writers, self.cut(file, content, &mut pieces, std::mem::take(&mut parts))).await?;
                    room = object_bytes;
                }
                let part = chunk.split_to(room.min(chunk.len()));
                room -= part.len();
                received += part.len() as u64;
                parts.push(part);
            }
        }
        if received != file.len {
            let detail =
                format!("the server sent {received} bytes instead of {}: file={}", file.len, file.path);
            return Err(Error::with(Code::Io, detail).hint("run the backup again"));
        }
        if !parts.is_empty() {
            // Later runs take the last piece as proof that the file has passed its check.
            let last = self.cut(file, content, &mut pieces, parts);
            if offset > 0 && content.and_then(|content| content.crc32) != Some(Object::crc32_of(&pieces)) {
                return Ok(None);
            }
            send(writers, last).await?;
        }
        Ok(Some(pieces))
    }

    /// Names `parts` as the next of `pieces`.
    fn cut(
        &self,
        file: &File,
        content: Option<&Content>,
        pieces: &mut Vec<Object>,
        parts: Vec<Bytes>,
    ) -> Piece<'a> {
        let object = Object::new(Place::after(pieces, &file.path, content), &parts, self.number, self.run);
        let candidate = self.inventory.candidate(&object, pieces.len(), &file.path, content);
        pieces.push(object.clone());
        Piece { object, candidate, parts }
    }

    /// Returns the piece's name, and the object that has its bytes. It reuses an equal one, such as the unchanged start of a
    /// WAL segment.
    async fn write(&self, piece: Piece<'a>) -> Result<(Object, Object)> {
        let Piece { object, candidate, parts } = piece;
        let stored = if let Some(candidate) = candidate
            && let Some(content) = if_intact(self.repository.read_object(candidate).await)?
            && is_equal(&content, &parts)
        {
            candidate.clone()
        } else {
            self.repository.store.put(&object.path(), parts).await?;
            object.clone()
        };
        self.progress.advance(object.len);
        Ok((object, stored))
    }
}

async fn send<'a>(writers: &mpsc::Sender<Piece<'a>>, piece: Piece<'a>) -> Result<()> {
    writers.send(piece).await.map_err(|_| Error::internal("the backup's writers have stopped"))
}

fn bytes_of(pieces: &[Object]) -> u64 {
    pieces.iter().map(|piece| piece.len).sum()
}

fn is_equal(content: &[u8], parts: &[Bytes]) -> bool {
    parts.iter().try_fold(content, |rest, part| rest.strip_prefix(&part[..])).is_some_and(<[u8]>::is_empty)
}
