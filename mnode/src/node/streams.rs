//! Statements on streams, and the claims and checkpoints of their runner.

use futures::future::BoxFuture;
use model::stream::{Stream, StreamId, StreamProgress};
use model::{Result, truncate};

use super::Mnode;
use crate::state::{Command, StreamChange, StreamReplacement};

impl Mnode {
    /// CREATE, DROP, PAUSE or RESUME STREAM. The caller checks the stream's query and fences its target.
    ///
    /// # Errors
    /// 0x0303; 0x03F0 exists; 0x03F1 unknown; 0x03F6 limit; 0x03F7 the target has a stream; 0x6F50 cycle.
    #[inline(never)]
    pub fn change_stream<'a>(&'a self, by: &'a str, change: StreamChange) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.submit(Command::Stream { by: by.into(), change }).await.map(drop) })
    }

    /// Gives a stream another statement, which the caller has checked.
    ///
    /// # Errors
    /// 0x0303; 0x03F1 unknown; or if another statement has replaced it first.
    #[inline(never)]
    pub fn replace_stream<'a>(
        &'a self,
        by: &'a str,
        replacement: StreamReplacement,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(
            async move { self.submit(Command::ReplaceStream { by: by.into(), replacement }).await.map(drop) },
        )
    }

    /// All streams with their latest checkpoints, in name order.
    #[must_use]
    pub fn streams(&self) -> Vec<Stream> {
        self.inner.read(|state| state.streams().map(|stream| Stream::clone(stream)).collect())
    }

    /// Raises a stream's epoch, and returns the stream with that epoch and its latest checkpoint. No two calls return
    /// the same epoch.
    ///
    /// # Errors
    /// 0x6F5F if the stream is paused or gone, or another claim came first; 0x090C on a replica that does not lead.
    #[inline(never)]
    pub fn claim_stream(&self, id: StreamId) -> BoxFuture<'_, Result<Stream>> {
        Box::pin(async move {
            self.read_barrier().await?;
            let from_epoch = self.inner.read(|state| {
                state.streams().find(|stream| stream.id == id).map_or(0, |stream| stream.epoch)
            });
            self.inner.submit(&Command::ClaimStream { id, from_epoch }).await?;
            self.inner
                .read(|state| state.running_stream(id, from_epoch + 1).map(|stream| Stream::clone(stream)))
        })
    }

    /// Stores a stream's progress.
    ///
    /// # Errors
    /// 0x6F5F unless `epoch` is the stream's current one; 0x090C on a replica that does not lead.
    #[inline(never)]
    pub fn checkpoint_stream(
        &self,
        id: StreamId,
        epoch: u64,
        mut progress: StreamProgress,
    ) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            progress.last_error =
                progress.last_error.map(|(time_ns, text)| (time_ns, truncate::message(text)));
            self.inner.submit(&Command::CheckpointStream { id, epoch, progress }).await.map(drop)
        })
    }
}
