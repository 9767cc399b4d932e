//! Sends a replica's directory to another node.

use std::io::{self, IoSlice};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use model::{Code, Error, Result};
use routing::MNODE_GROUP;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use wal::disk::{Access, DiskFile};
use wal::{Disk, SegmentState};

use super::links::Connection;
use super::wire::{Service, decode, encode, malformed};
use crate::local::scratch::{Scratch, io_error};

const CHUNK_BYTES: u64 = 512 << 10;
const CHUNKS_QUEUED: usize = 4;

/// Asks a leader for its directory.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct SnapshotRequest {
    pub group: u32,
    /// The caller has no usable replica, and may have forgotten votes and acknowledged records.
    pub lost_state: bool,
}

/// Paths are relative to the replica's directory.
#[derive(Debug, Serialize, Deserialize)]
enum Header {
    Directory(PathBuf),
    /// Followed by messages that hold the content.
    File {
        path: PathBuf,
        len: u64,
    },
    End,
}

/// Compares an exported directory's WAL and data files with their checksums. Blocks.
pub(super) fn verify(disk: &Arc<dyn Disk>, group: u32, export: &Path) -> Result<()> {
    let of_wal = |e: wal::WalError| Error::with(if e.is_damage() { Code::Damaged } else { Code::Io }, e);
    for segment in wal::verify(disk, &export.join("wal")).map_err(of_wal)? {
        if let SegmentState::Bad(e) = segment.state {
            return Err(of_wal(e));
        }
    }
    if group == MNODE_GROUP {
        return Ok(());
    }
    vnode::verify_files(disk, export)?.into_iter().find_map(|file| file.fault).map_or(Ok(()), Err)
}

/// The messages of `export`, which is removed afterwards.
pub(super) fn send(disk: Arc<dyn Disk>, export: Scratch) -> BoxStream<'static, Result<Bytes>> {
    let (sender, messages) = mpsc::channel(CHUNKS_QUEUED);
    // Ends with the export, or when the receiver is dropped.
    tokio::task::spawn_blocking(move || {
        let mut emit = |message| sender.blocking_send(Ok(message)).map_err(|_| Error::of(Code::Unreachable));
        let sent = send_directory(&*disk, export.path(), Path::new(""), &mut emit);
        let _ = sender.blocking_send(sent.and_then(|()| encode(&Header::End)));
    });
    ReceiverStream::new(messages).boxed()
}

fn send_directory(
    disk: &dyn Disk,
    root: &Path,
    directory: &Path,
    emit: &mut dyn FnMut(Bytes) -> Result<()>,
) -> Result<()> {
    let failed = |e| io_error("cannot read a snapshot", root, e);
    for entry in disk.list(&root.join(directory)).map_err(failed)? {
        let path = directory.join(&entry.name);
        if entry.is_dir {
            emit(encode(&Header::Directory(path.clone()))?)?;
            send_directory(disk, root, &path, emit)?;
            continue;
        }
        let file = disk.open(&root.join(&path), Access::Read).map_err(failed)?;
        emit(encode(&Header::File { path, len: entry.len })?)?;
        let mut offset = 0;
        while offset < entry.len {
            let len = CHUNK_BYTES.min(entry.len - offset);
            let mut chunk = vec![0; usize::try_from(len).map_err(Error::internal)?];
            file.read_at(&mut chunk, offset).map_err(failed)?;
            emit(chunk.into())?;
            offset += len;
        }
    }
    Ok(())
}

/// Downloads the directory of the leader behind `connection` into `staged`, durably.
pub(super) fn download(
    connection: Connection,
    request: SnapshotRequest,
    disk: Arc<dyn Disk>,
    staged: Scratch,
) -> BoxFuture<'static, Result<Scratch>> {
    Box::pin(async move {
        let requests = stream::iter([encode(&request)?]).boxed();
        let messages = connection.stream(Service::Host, model::Version::ZERO, requests).await?;
        receive(messages, disk, staged).await
    })
}

async fn receive(
    mut messages: BoxStream<'static, Result<Bytes>>,
    disk: Arc<dyn Disk>,
    staged: Scratch,
) -> Result<Scratch> {
    let (sender, mut queued) = mpsc::channel(CHUNKS_QUEUED);
    let writing = tokio::task::spawn_blocking(move || {
        let cut_short = || Error::text(Code::OutcomeUnknown, "the snapshot was cut short");
        let mut next = || queued.blocking_recv().unwrap_or_else(|| Err(cut_short()));
        write_directory(&*disk, staged.path(), &mut next).map(|()| staged)
    });
    while let Some(message) = messages.next().await {
        if sender.send(message).await.is_err() {
            break;
        }
    }
    drop(sender);
    writing.await.map_err(raft::of_join)?
}

fn write_directory(disk: &dyn Disk, root: &Path, next: &mut dyn FnMut() -> Result<Bytes>) -> Result<()> {
    let failed = |e| io_error("cannot write a snapshot", root, e);
    let inside = |path: PathBuf| match path.components().all(|part| matches!(part, Component::Normal(_))) {
        true => Ok(root.join(path)),
        false => Err(malformed(format_args!("path={}", path.display()))),
    };
    disk.create_dir_all(root).map_err(failed)?;
    let mut directories = vec![root.to_owned()];
    loop {
        match decode(&next()?)? {
            Header::Directory(path) => {
                let path = inside(path)?;
                disk.create_dir_all(&path).map_err(failed)?;
                directories.push(path);
            }
            Header::File { path, len } => {
                let file = disk.create(&inside(path)?).map_err(failed)?;
                let mut offset = 0;
                while offset < len {
                    let chunk = next()?;
                    write_all(&*file, &chunk, offset).map_err(failed)?;
                    offset += chunk.len() as u64;
                    metrics::counter!("tidemark_snapshot_received_bytes_total").increment(chunk.len() as u64);
                }
                file.sync().map_err(failed)?;
            }
            Header::End => return directories.iter().try_for_each(|dir| disk.sync_dir(dir)).map_err(failed),
        }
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
