//! Statements on streams, and the claims and checkpoints of their runner.

use futures::future::BoxFuture;
use model::stream::{FinalWindows, FutureRows, Stream, StreamId, StreamProgress};
use model::{Feature, Result, truncate};

use super::Mnode;
use crate::state::{Command, StreamChange};

impl Mnode {
    /// CREATE, DROP, PAUSE or RESUME STREAM. The caller checks the stream's query and fences its target.
    ///
    /// # Errors
    /// 0x0303; 0x03F0 exists; 0x03F1 unknown; 0x03F6 limit; 0x03F7 the target has a stream; 0x6F50 cycle.
    #[inline(never)]
    pub fn change_stream<'a>(&'a self, by: &'a str, change: StreamChange) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.submit(Command::Stream { by: by.into(), change }).await.map(drop) })
    }

    /// All streams with their latest checkpoints, in name order.
    #[must_use]
    pub fn streams(&self) -> Vec<Stream> {
        self.inner.read(|state| state.streams().map(|stream| self.with_unstored(stream)).collect())
    }

    fn with_unstored(&self, stream: &Stream) -> Stream {
        let mut stream = stream.clone();
        let StreamProgress { future, finals, .. } = &mut stream.progress;
        if *future == FutureRows::default() && *finals == FinalWindows::default() {
            (*future, *finals) =
                self.inner.unstored_progress.lock().get(&stream.id).cloned().unwrap_or_default();
        }
        stream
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
            self.inner.read(|state| {
                state.running_stream(id, from_epoch + 1).map(|stream| self.with_unstored(stream))
            })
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
            let is_stored = self.inner.read(|state| state.level().has(Feature::FutureRows));
            let unstored = (!is_stored)
                .then(|| (std::mem::take(&mut progress.future), std::mem::take(&mut progress.finals)));
            self.inner.submit(&Command::CheckpointStream { id, epoch, progress }).await?;
            if let Some(unstored) =
                unstored.filter(|of| *of != (FutureRows::default(), FinalWindows::default()))
            {
                self.inner.unstored_progress.lock().insert(id, unstored);
            } else {
                self.inner.unstored_progress.lock().remove(&id);
            }
            Ok(())
        })
    }
}
