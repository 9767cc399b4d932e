//! Stores a stream's progress in the mnode. It runs beside the worker, so that results do not wait for an fsync.
//! They wait for a checkpoint only after a read that has found rows older than all earlier ones, and before horizons
//! are stored.

use std::convert::Infallible;
use std::time::Duration;

use engine::Engine;
use model::stream::{Stream, StreamProgress};
use model::{Code, Error, Result};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};

use super::target_nodes::TargetNodes;
use crate::vgroups::fence_target;

/// A stream counts as idle once its progress has not changed for this long.
const IDLE_AFTER: Duration = Duration::from_millis(100);
/// The longest that progress stays unstored while the stream is busy.
const BUSY_PERIOD: Duration = Duration::from_secs(1);
/// The pause after each checkpoint.
const SPACING: Duration = Duration::from_millis(100);

/// Progress whose results are all in the target, though perhaps not durable.
#[derive(Clone, Debug)]
pub(super) struct Settled {
    pub progress: StreamProgress,
    /// The steps taken in this attempt. While it stays the same, the target needs no fsync.
    pub steps: u64,
}

/// Asks for a checkpoint at once, and is answered when that is stored.
pub(super) type Request = oneshot::Sender<()>;

pub(super) struct Checkpointer<'a> {
    engine: &'a Engine,
    /// Its `progress` is the last stored checkpoint.
    stream: &'a mut Stream,
    updates: watch::Receiver<Settled>,
    requests: mpsc::Receiver<Request>,
    durable_steps: u64,
    /// From before the first step.
    target_nodes: TargetNodes,
}

impl<'a> Checkpointer<'a> {
    pub(super) const fn new(
        engine: &'a Engine,
        stream: &'a mut Stream,
        updates: watch::Receiver<Settled>,
        requests: mpsc::Receiver<Request>,
        target_nodes: TargetNodes,
    ) -> Self {
        Self { engine, stream, updates, requests, durable_steps: 0, target_nodes }
    }

    /// Stores the progress when the stream becomes idle, periodically while it is busy, and on request.
    pub(super) async fn follow(&mut self) -> Result<Infallible> {
        let mut is_spaced = false;
        loop {
            let request = tokio::select! {
                biased;
                Some(request) = self.requests.recv() => Some(request),
                due = await_due(&mut self.updates, is_spaced) => due.map(|()| None)?,
            };
            self.store(request.is_some()).await?;
            is_spaced = request.is_none();
            if let Some(request) = request {
                // Fails only if the worker has ended.
                let _ = request.send(());
            }
        }
    }

    /// Makes the results durable, and then stores the latest progress. Unless that has changed, it does so only on request.
    pub(super) async fn store(&mut self, is_requested: bool) -> Result<()> {
        let Settled { progress, steps } = self.updates.borrow_and_update().clone();
        if progress == self.stream.progress && !is_requested {
            return Ok(());
        }
        if steps != self.durable_steps {
            fence_target(self.engine, self.stream).await?;
            self.target_nodes.check_unchanged(self.engine, self.stream).await?;
            self.durable_steps = steps;
        }
        self.engine.mnode().checkpoint_stream(self.stream.id, self.stream.epoch, progress.clone()).await?;
        self.stream.progress = progress;
        metrics::counter!("tidemark_stream_checkpoints_total").increment(1);
        Ok(())
    }
}

/// Returns when the next checkpoint is due.
async fn await_due(updates: &mut watch::Receiver<Settled>, is_spaced: bool) -> Result<()> {
    if is_spaced {
        sleep(SPACING).await;
    }
    updates.changed().await.map_err(|_| Error::of(Code::ShuttingDown))?;
    let since = Instant::now();
    while since.elapsed() < BUSY_PERIOD && matches!(timeout(IDLE_AFTER, updates.changed()).await, Ok(Ok(())))
    {
    }
    Ok(())
}
