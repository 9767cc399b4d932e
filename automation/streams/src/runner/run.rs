//! The task of one stream: claims it, runs it, and starts again from its checkpoint after an error.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use change_tasks::{Restart, Signal};
use engine::Engine;
use model::stream::{Stream, StreamId};
use model::{Backoff, Clock as _, Code, Error, Result};
use rand::RngExt as _;
use tokio::sync::{mpsc, watch};

use super::checkpoint::{Checkpointer, Request, Settled};
use super::target_nodes::TargetNodes;
use super::worker::Worker;
use crate::vgroups::{fence_of, fence_target};

const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(5);
/// An attempt that lasts this long resets the backoff.
const STABLE_AFTER: Duration = Duration::from_secs(15);

/// Returns only after `signal` has told it to.
pub(super) async fn run(engine: Arc<Engine>, id: StreamId, signal: Signal) {
    let mut runner = Runner { engine, id, claimed: None, logged: None };
    let mut restart =
        Restart::new(Backoff::new(BACKOFF_MIN..=BACKOFF_MAX, rand::rng().random()), STABLE_AFTER);
    while let Some(error) = restart.attempt(&signal, Box::pin(runner.attempt(&signal))).await {
        if signal.is_stopped() {
            tracing::debug!(stream = %id, %error, "stream stopped without a last checkpoint");
            return;
        }
        runner.report(&error).await;
    }
}

struct Runner {
    engine: Arc<Engine>,
    id: StreamId,
    /// The stream with this node's epoch and the last stored checkpoint.
    claimed: Option<Stream>,
    /// The last error in the log, which retries do not repeat.
    logged: Option<String>,
}

impl Runner {
    /// Runs the stream from its checkpoint until it fails or the server stops.
    async fn attempt(&mut self, signal: &Signal) -> Result<()> {
        let engine = &self.engine;
        let stream = match &mut self.claimed {
            Some(stream) => stream,
            unclaimed @ None => {
                let stream = engine.mnode().claim_stream(self.id).await?;
                tracing::debug!(stream = stream.name, epoch = stream.epoch, "stream claimed");
                unclaimed.insert(stream)
            }
        };
        let target_nodes = TargetNodes::ask(engine, stream).await?;
        let (settled, updates) = watch::channel(Settled { progress: stream.progress.clone(), steps: 0 });
        let (checkpoints, requests) = mpsc::channel(1);
        let work = Box::pin(work(engine, stream.clone(), &settled, checkpoints));
        let mut checkpointer = Checkpointer::new(engine, stream, updates, requests, target_nodes);
        tokio::select! {
            biased;
            () = signal.stopped() => {}
            Err(error) = checkpointer.follow() => return Err(error),
            Err(error) = work => return Err(error),
        }
        checkpointer.store(false).await
    }

    /// Stores `error` as the stream's last error, unless the stream is no longer this node's.
    async fn report(&mut self, error: &Error) {
        let Some(stream) = &mut self.claimed else {
            tracing::debug!(stream = %self.id, %error, "cannot claim the stream");
            return;
        };
        let text = error.to_string();
        stream.progress.last_error = Some((self.engine.clock().now_ns(), text.clone()));
        stream.progress.goes_on = false;
        let stored =
            self.engine.mnode().checkpoint_stream(stream.id, stream.epoch, stream.progress.clone()).await;
        if stored.is_ok() {
            metrics::counter!("tidemark_stream_errors_total").increment(1);
            if self.logged.as_ref() != Some(&text) {
                tracing::warn!(stream = stream.name, %error, "stream failed, will retry");
                self.logged = Some(text);
            }
        }
        // A fenced stream is claimed again. After other transient failures, a write or delete may still be on its way. A new epoch keeps it from overwriting
        // later results.
        if stored.is_err() || error.may_retry() {
            self.claimed = None;
        }
    }
}

async fn work(
    engine: &Arc<Engine>,
    stream: Stream,
    settled: &watch::Sender<Settled>,
    checkpoints: mpsc::Sender<Request>,
) -> Result<Infallible> {
    fence_target(engine, &stream).await?;
    let worker = Box::pin(Worker::open(engine, &stream, fence_of(&stream), checkpoints)).await?;
    tokio::select! {
        biased;
        error = superseded(engine, &stream) => Err(error),
        failed = Box::pin(worker.run(settled)) => failed,
    }
}

/// Returns once the metadata shows a higher epoch, as after PAUSE and RESUME.
async fn superseded(engine: &Engine, stream: &Stream) -> Error {
    let mut cache = engine.cache().clone();
    loop {
        cache.take_change();
        if cache.metadata().stream_by_id(stream.id).is_some_and(|current| current.epoch > stream.epoch) {
            return Error::of(Code::StreamFenced);
        }
        if let Err(error) = cache.changed().await {
            return error;
        }
    }
}
