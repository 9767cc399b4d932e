//! Sends a replica's directory, its WAL, or the copy of one time bucket to another node.

use std::io::{self, IoSlice};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use model::{Code, DnodeId, Error, Result};
use routing::MNODE_GROUP;
use serde::{Deserialize, Serialize};
use vnode::{BucketCopy, BucketRequest};
use wal::disk::{Access, DirEntry, DiskFile};
use wal::{Disk, SegmentState};

use super::connection::Connection;
use super::wire::{Service, decode, encode, malformed};
use crate::local::scratch::{Scratch, blocking, io_error};

pub(super) const WAL_DIR: &str = "wal";
const CHUNK_BYTES: u64 = 512 << 10;

/// Asks a leader for its directory.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct SnapshotRequest {
    pub group: u32,
    /// The caller has no usable replica, and may have forgotten votes and acknowledged records.
    pub lost_state: bool,
}

/// What the node that asks for a snapshot can do with remote files. It follows the [`SnapshotRequest`] and a `false` in one
/// message. It must stay one byte, or the two would be decoded as a [`BucketRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Receiver {
    /// It could not read them, and would fail queries once it leads.
    WithoutTier,
    /// It has no replica, so it loses nothing.
    Empty,
    /// It may have the only good copy of a lost object, so the sender first confirms its objects.
    WithData,
}

impl Receiver {
    /// Refuses to send a replica that has `remote_files`, and perhaps a `lost` one, to this receiver.
    pub fn check(self, dnode: DnodeId, remote_files: usize, lost: Option<Error>) -> Result<()> {
        match (self, lost) {
            (Self::WithoutTier, _) if remote_files > 0 => Err(Error::with(
                Code::TieringNotConfigured,
                format_args!("dnode {dnode} has no [tiering], and the vgroup has files in the cold store"),
            )),
            (Self::WithData, Some(lost)) => {
                Err(lost.about(format_args!("(dnode {dnode} keeps its replica, which may have a good copy)")))
            }
            _ => Ok(()),
        }
    }
}

/// Paths are relative to the replica's directory.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Header {
    Directory(PathBuf),
    /// Followed by messages that hold the content.
    File {
        path: PathBuf,
        len: u64,
    },
    End,
}

/// Compares an exported directory's WAL and data files with their checksums. Of a remote file, only the stub is read. Blocks.
pub(super) fn verify(disk: &Arc<dyn Disk>, group: u32, export: &Path) -> Result<()> {
    verify_log(disk, export)?;
    if group == MNODE_GROUP {
        return Ok(());
    }
    vnode::verify_files(disk, export)?.into_iter().find_map(|file| file.fault).map_or(Ok(()), Err)
}

/// As [`verify`], for the WAL alone. Blocks.
pub(super) fn verify_log(disk: &Arc<dyn Disk>, export: &Path) -> Result<()> {
    let of_wal = |e: wal::WalError| Error::with(if e.is_damage() { Code::Damaged } else { Code::Io }, e);
    for segment in wal::verify(disk, &export.join(WAL_DIR)).map_err(of_wal)? {
        if let SegmentState::Bad(e) = segment.state {
            return Err(of_wal(e));
        }
    }
    Ok(())
}

/// The messages of `export`, which is removed afterwards. No thread waits for the receiver.
pub(super) fn send(disk: Arc<dyn Disk>, export: Scratch) -> BoxStream<'static, Result<Bytes>> {
    let reader = Reader { disk, export, unsent: None, file: None };
    let step = |reader: Option<Reader>| {
        blocking(move || {
            let Some(mut reader) = reader else { return Ok(None) };
            Ok(Some(match reader.next_message()? {
                Some(message) => (message, Some(reader)),
                None => (encode(&Header::End)?, None),
            }))
        })
    };
    stream::try_unfold(Some(reader), step).boxed()
}

/// A file that is partly sent or received.
struct OpenFile {
    file: Arc<dyn DiskFile>,
    offset: u64,
    len: u64,
}

/// Turns a directory into messages. Blocks.
struct Reader {
    disk: Arc<dyn Disk>,
    export: Scratch,
    /// The entries that have been listed and not sent, the next one last. `None` before the first message.
    unsent: Option<Vec<(PathBuf, DirEntry)>>,
    file: Option<OpenFile>,
}

impl Reader {
    fn next_message(&mut self) -> Result<Option<Bytes>> {
        let (disk, root) = (&self.disk, self.export.path());
        let failed = |e| io_error("cannot read a snapshot", root, e);
        if let Some(OpenFile { file, offset, len }) = self.file.as_mut().filter(|open| open.offset < open.len)
        {
            let chunk_len = CHUNK_BYTES.min(*len - *offset);
            let mut chunk = vec![0; usize::try_from(chunk_len).map_err(Error::internal)?];
            file.read_at(&mut chunk, *offset).map_err(failed)?;
            *offset += chunk_len;
            return Ok(Some(chunk.into()));
        }
        let list = |directory: &Path| -> Result<Vec<(PathBuf, DirEntry)>> {
            let entries = disk.list(&root.join(directory)).map_err(failed)?;
            Ok(entries.into_iter().rev().map(|entry| (directory.join(&entry.name), entry)).collect())
        };
        let unsent = self.unsent.take().map_or_else(|| list(Path::new("")), Ok)?;
        let unsent = self.unsent.insert(unsent);
        let Some((path, entry)) = unsent.pop() else { return Ok(None) };
        if entry.is_dir {
            unsent.extend(list(&path)?);
            return encode(&Header::Directory(path)).map(Some);
        }
        let file = disk.open(&root.join(&path), Access::Read).map_err(failed)?;
        self.file = Some(OpenFile { file, offset: 0, len: entry.len });
        encode(&Header::File { path, len: entry.len }).map(Some)
    }
}

/// Downloads the directory of the leader behind `connection` into `staged`, durably.
pub(super) fn download(
    connection: Connection,
    request: SnapshotRequest,
    receiver: Option<Receiver>,
    disk: Arc<dyn Disk>,
    staged: Scratch,
) -> BoxFuture<'static, Result<Scratch>> {
    Box::pin(async move {
        let request =
            receiver.map_or_else(|| encode(&request), |receiver| encode(&(request, false, receiver)))?;
        let requests = stream::iter([request]).boxed();
        let messages = connection.stream(Service::Host, model::Version::ZERO, requests).await?;
        receive(messages, disk, staged).await
    })
}

/// Downloads only the WAL and the Raft state of the leader behind `connection`. A `true` follows the [`SnapshotRequest`] in
/// one message.
pub(super) fn download_log(
    connection: Connection,
    group: u32,
    disk: Arc<dyn Disk>,
    staged: Scratch,
) -> BoxFuture<'static, Result<Scratch>> {
    Box::pin(async move {
        let request = encode(&(SnapshotRequest { group, lost_state: true }, true))?;
        let requests = stream::iter([request]).boxed();
        let messages = connection.stream(Service::Host, model::Version::ZERO, requests).await?;
        receive(messages, disk, staged).await
    })
}

/// Downloads one time bucket from the replica behind `connection`. The request follows a [`SnapshotRequest`] in one message,
/// and the description of the copy precedes its directory.
pub(super) fn download_bucket(
    connection: Connection,
    group: u32,
    bucket: BucketRequest,
    disk: Arc<dyn Disk>,
    staged: Scratch,
) -> BoxFuture<'static, Result<(BucketCopy, Scratch)>> {
    Box::pin(async move {
        let request = encode(&(SnapshotRequest { group, lost_state: false }, bucket))?;
        let requests = stream::iter([request]).boxed();
        let mut messages = connection.stream(Service::Host, model::Version::ZERO, requests).await?;
        let copy = messages.next().await.ok_or_else(|| malformed("no copy of the time bucket"))??;
        let copy: BucketCopy = decode(&copy)?;
        Ok((copy, receive(messages, disk, staged).await?))
    })
}

async fn receive(
    mut messages: BoxStream<'static, Result<Bytes>>,
    disk: Arc<dyn Disk>,
    staged: Scratch,
) -> Result<Scratch> {
    let mut writer = Writer { disk, staged, directories: Vec::new(), file: None };
    while let Some(message) = messages.next().await {
        let message = message?;
        let is_complete;
        (is_complete, writer) = blocking(move || Ok((writer.write(&message)?, writer))).await?;
        if is_complete {
            return Ok(writer.staged);
        }
    }
    Err(Error::text(Code::OutcomeUnknown, "the snapshot was cut short"))
}

/// Turns messages into a directory. Blocks.
struct Writer {
    disk: Arc<dyn Disk>,
    staged: Scratch,
    /// Those that have been created.
    directories: Vec<PathBuf>,
    file: Option<OpenFile>,
}

impl Writer {
    /// Returns whether the directory is now complete and durable.
    fn write(&mut self, message: &Bytes) -> Result<bool> {
        let (disk, root) = (&self.disk, self.staged.path());
        let failed = |e| io_error("cannot write a snapshot", root, e);
        let inside = |path: PathBuf| match path.components().all(|part| matches!(part, Component::Normal(_)))
        {
            true => Ok(root.join(path)),
            false => Err(malformed(format_args!("path={}", path.display()))),
        };
        if self.directories.is_empty() {
            disk.create_dir_all(root).map_err(failed)?;
            self.directories.push(root.to_owned());
        }
        if let Some(OpenFile { file, offset, .. }) = &mut self.file {
            write_all(&**file, message, *offset).map_err(failed)?;
            *offset += message.len() as u64;
            metrics::counter!("tidemark_snapshot_received_bytes_total").increment(message.len() as u64);
        } else {
            match decode(message)? {
                Header::Directory(path) => {
                    let path = inside(path)?;
                    disk.create_dir_all(&path).map_err(failed)?;
                    self.directories.push(path);
                }
                Header::File { path, len } => {
                    let file = disk.create(&inside(path)?).map_err(failed)?;
                    self.file = Some(OpenFile { file, offset: 0, len });
                }
                Header::End => {
                    self.directories.iter().try_for_each(|dir| disk.sync_dir(dir)).map_err(failed)?;
                    return Ok(true);
                }
            }
        }
        if let Some(complete) = self.file.take_if(|open| open.offset >= open.len) {
            complete.file.sync().map_err(failed)?;
        }
        Ok(false)
    }
}

fn write_all(file: &dyn DiskFile, mut bytes: &[u8], mut offset: u64) -> io::Result<()> {
    while !bytes.is_empty() {
        let written = file.write_at(&[IoSlice::new(bytes)], offset)?;
        bytes = bytes.get(written..).filter(|_| written > 0).ok_or(io::ErrorKind::WriteZero)?;
        offset += written as u64;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use wal::StdDisk;

    use super::*;

    fn scratch(root: &Path, name: &str) -> Scratch {
        Scratch::new(Arc::new(StdDisk), root.join(name))
    }

    async fn messages(root: &Path, large: &[u8]) -> Vec<Result<Bytes>> {
        let export = scratch(root, "export");
        fs::create_dir_all(export.path().join("wal/empty")).unwrap();
        fs::write(export.path().join("wal/large"), large).unwrap();
        fs::write(export.path().join("nothing"), "").unwrap();
        send(Arc::new(StdDisk), export).collect().await
    }

    async fn received(root: &Path, messages: Vec<Result<Bytes>>) -> Result<Scratch> {
        receive(stream::iter(messages).boxed(), Arc::new(StdDisk), scratch(root, "staged")).await
    }

    #[tokio::test]
    async fn a_directory_arrives_whole_or_not_at_all() {
        let dir = tempfile::tempdir().unwrap();
        let large = Vec::from_iter((0..=250).cycle().take(1_200_000));
        let messages = messages(dir.path(), &large).await;
        let staged = received(dir.path(), messages.clone()).await.unwrap();
        assert_eq!(fs::read(staged.path().join("wal/large")).unwrap(), large);
        assert!(staged.path().join("wal/empty").is_dir() && staged.path().join("nothing").is_file());
        for kept in 0..messages.len() {
            let cut = received(tempfile::tempdir().unwrap().path(), messages[..kept].to_vec()).await;
            assert_eq!(cut.unwrap_err().code(), Code::OutcomeUnknown);
        }
    }

    #[test]
    fn a_request_with_a_receiver_passes_for_no_other() {
        let request = SnapshotRequest { group: 300, lost_state: true };
        for (receiver, byte) in [(Receiver::WithoutTier, 0), (Receiver::Empty, 1), (Receiver::WithData, 2)] {
            let message = encode(&(request, false, receiver)).unwrap();
            assert_eq!(message[..], [0xac, 2, 1, 0, byte]);
            assert!(decode::<(SnapshotRequest, BucketRequest)>(&message).is_err());
        }
    }

    #[test]
    fn stubs_go_only_where_they_can_be_read_and_replace_no_good_copy() {
        let refusal = |receiver: Receiver, remote_files, is_lost: bool| {
            let lost = is_lost.then(|| Error::of(Code::ColdObjectLost));
            receiver.check(DnodeId(2), remote_files, lost).err().map(|error| error.code())
        };
        assert_eq!(refusal(Receiver::WithoutTier, 0, false), None);
        assert_eq!(refusal(Receiver::WithoutTier, 1, false), Some(Code::TieringNotConfigured));
        assert_eq!(refusal(Receiver::WithData, 1, false), None);
        assert_eq!(refusal(Receiver::WithData, 1, true), Some(Code::ColdObjectLost));
        assert_eq!(refusal(Receiver::Empty, 1, true), None);
    }

    #[tokio::test]
    async fn a_path_outside_the_directory_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        for path in [PathBuf::from("../outside"), dir.path().join("outside")] {
            let messages = vec![encode(&Header::File { path, len: 0 }), encode(&Header::End)];
            assert_eq!(received(dir.path(), messages).await.unwrap_err().code(), Code::BadRequest);
            assert!(!dir.path().join("outside").exists());
        }
    }
}
