//! The calls of `tidemark backup`. Not part of the SDK's stable interface.

use std::fmt;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use model::backup::Listing;
use model::{Code, Error, Result};
use parking_lot::Mutex;
use proto::backup::{BeginRequest, BeginResponse, ReadRequest};
use tonic::codegen::Bytes;
use tonic::{Status, Streaming};

use crate::connection::Connection;
use crate::failure::{Repeat, error_of};
use crate::node::{Node, Session};

/// Snapshots of a server's metadata and vgroups. The server keeps them until this is dropped.
#[doc(hidden)]
pub struct BackupSession {
    connection: Connection,
    /// The only node that knows `id`.
    node: Arc<Node>,
    id: u64,
    listing: Listing,
    /// The open call that keeps the snapshots, and the lease of its channel.
    _call: Mutex<(Streaming<BeginResponse>, Session)>,
}

impl Connection {
    /// Begins an online backup.
    ///
    /// # Errors
    /// [`Code::NoPrivilege`] unless the user is a super user, or the error of a vgroup that is offline or damaged.
    #[doc(hidden)]
    pub fn begin_backup(&self) -> BoxFuture<'_, Result<BackupSession>> {
        self.begin_backup_with(BeginRequest { allows_missing: false })
    }

    /// Like [`Self::begin_backup`], but the server may leave out vgroups and name them in [`Listing::missing`].
    ///
    /// # Errors
    /// As [`Self::begin_backup`].
    #[doc(hidden)]
    pub fn begin_partial_backup(&self) -> BoxFuture<'_, Result<BackupSession>> {
        self.begin_backup_with(BeginRequest { allows_missing: true })
    }

    #[inline(never)]
    fn begin_backup_with(&self, request: BeginRequest) -> BoxFuture<'_, Result<BackupSession>> {
        Box::pin(async move {
            let begin = |session: Session| async move {
                let mut call = session.backup().begin(session.request(request)).await?.into_inner();
                let mut json = Vec::new();
                while let Some(piece) = call.message().await? {
                    json.extend_from_slice(&piece.listing);
                    if piece.backup != 0 {
                        return Ok((piece.backup, json, call, session));
                    }
                }
                Err(Status::unavailable("the listing of the backup was cut short"))
            };
            // Not retried: the server has already waited for leaders and for running DDL.
            let begun = self.once(Repeat::Always, &begin).await;
            let (id, json, call, session) = begun.map_err(|failure| failure.into_error(Repeat::Always))?;
            Ok(BackupSession {
                connection: self.clone(),
                node: session.node(),
                id,
                listing: Listing::decode(&json)?,
                _call: Mutex::new((call, session)),
            })
        })
    }
}

impl BackupSession {
    /// The groups and files of the backup.
    #[must_use]
    pub const fn listing(&self) -> &Listing {
        &self.listing
    }

    /// Streams exactly `len` bytes from `offset` of `listing().files[file]`, or ends with an error. Several reads may
    /// run at once.
    ///
    /// # Errors
    /// [`Code::BackupExpired`] if the server has released the snapshots, [`Code::Damaged`] if the file fails its
    /// checksum, or a lost connection.
    #[inline(never)]
    pub fn read(
        &self,
        file: usize,
        offset: u64,
        len: u64,
    ) -> BoxFuture<'_, Result<BoxStream<'static, Result<Bytes>>>> {
        Box::pin(async move {
            let request = ReadRequest { backup: self.id, file: file as u64, offset, len };
            let read = |session: Session| async move {
                let chunks = session.backup().read(session.request(request)).await?.into_inner();
                Ok((chunks, session))
            };
            let opened = self.connection.once_at(&self.node, Repeat::Always, &read).await;
            let (chunks, session) = opened.map_err(|failure| failure.into_error(Repeat::Always))?;
            let state = (self.connection.clone(), chunks, session, len);
            let chunks = stream::try_unfold(state, |(connection, mut chunks, session, left)| async move {
                let message =
                    connection.nodes().guard(&session.node(), Repeat::Always, chunks.message()).await;
                let data = message.map_err(|status| error_of(&status))?.map(|chunk| chunk.data);
                let wrong_length =
                    || Error::with(Code::Unreachable, "the server sent a file of another length");
                match data {
                    None if left == 0 => Ok(None),
                    None => Err(wrong_length()),
                    Some(data) => {
                        let left = left.checked_sub(data.len() as u64).ok_or_else(wrong_length)?;
                        Ok(Some((data, (connection, chunks, session, left))))
                    }
                }
            });
            Ok(chunks.boxed())
        })
    }
}

impl fmt::Debug for BackupSession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BackupSession").field("files", &self.listing.files.len()).finish_non_exhaustive()
    }
}
