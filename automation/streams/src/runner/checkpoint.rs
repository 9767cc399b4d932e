//! Stores a stream's progress in the mnode. It runs beside the worker, so that results never wait for an fsync.

use std::convert::Infallible;
use std::time::Duration;

use engine::Engine;
use model::stream::{Stream, StreamProgress};
use model::{Code, Error, Result};
use tokio::sync::watch;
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

pub(super) struct Checkpointer<'a> {
    engine: &'a Engine,
    /// Its `progress` is the last stored checkpoint.
    stream: &'a mut Stream,
    updates: watch::Receiver<Settled>,
    durable_steps: u64,
    /// From before the first step.
    target_nodes: TargetNodes,
}

impl<'a> Checkpointer<'a> {
    pub(super) const fn new(
        engine: &'a Engine,
        stream: &'a mut Stream,
        updates: watch::Receiver<Settled>,
        target_nodes: TargetNodes,
    ) -> Self {
        Self { engine, stream, updates, durable_steps: 0, target_nodes }
    }

    /// Stores the progress when the stream becomes idle, and periodically while it is busy.
    pub(super) async fn follow(&mut self) -> Result<Infallible> {
        loop {
            self.updates.changed().await.map_err(|_| Error::of(Code::ShuttingDown))?;
            let since = Instant::now();
            while since.elapsed() < BUSY_PERIOD
                && matches!(timeout(IDLE_AFTER, self.updates.changed()).await, Ok(Ok(())))
            {}
            self.store().await?;
            sleep(SPACING).await;
        }
    }

    /// Makes the results durable, and then stores the latest progress if it has changed.
    pub(super) async fn store(&mut self) -> Result<()> {
        let Settled { progress, steps } = self.updates.borrow_and_update().clone();
        if progress == self.stream.progress {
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
