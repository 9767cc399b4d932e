//! The loop of a running stream: read changes, compute, publish the progress, and wait.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use engine::Engine;
use futures::future::OptionFuture;
use model::stream::{Stream, StreamProgress, Untreated};
use model::{Clock as _, Code, Error, Result};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};
use vnode::Fence;

use super::checkpoint::{Request, Settled};
use super::feed::Feed;
use super::untreated;
use crate::compute::Computation;
use crate::horizon_store;

/// The longest that a backlog is read before its results are computed.
const READ_MAX: Duration = Duration::from_secs(1);
/// The changes noted between two yields to other tasks.
const CHANGES_PER_YIELD: usize = 4_096;
/// A stream that keeps up rests this many times as long as it has worked. Changes accumulate meanwhile, so the share
/// of time spent working stays bounded under any load, and a lone write is still processed at once.
const REST_FACTOR: u32 = 2;
const REST_MAX: Duration = Duration::from_secs(1);
/// The least rest after changes that triggered nothing, such as rows of an open window. Larger reads cost less per row.
const REST_WITHOUT_RESULTS: Duration = Duration::from_millis(50);

pub(super) struct Worker<'a> {
    engine: &'a Arc<Engine>,
    stream: &'a Stream,
    feed: Feed<'a>,
    computation: Computation,
    steps: u64,
    checkpoints: mpsc::Sender<Request>,
    /// The oldest time of a result that a restart would know of.
    stored_min_time: Option<i64>,
    untreated: Vec<Untreated>,
    /// The last result that could not be stored. Nothing retries it, so it stays the last error of this attempt.
    skipped: Option<(i64, String)>,
    /// Why the horizons are not stored.
    unsaved: Option<(i64, String)>,
}

impl<'a> Worker<'a> {
    pub(super) async fn open(
        engine: &'a Arc<Engine>,
        stream: &'a Stream,
        fence: Fence,
        checkpoints: mpsc::Sender<Request>,
    ) -> Result<Self> {
        let computation = Box::pin(Computation::open(engine, stream, fence)).await?;
        let feed = Feed::new(engine, stream, computation.gap_ticks());
        let untreated = stream.progress.untreated.clone();
        let stored_min_time = computation.min_time();
        Ok(Self {
            engine,
            stream,
            feed,
            computation,
            steps: 0,
            checkpoints,
            stored_min_time,
            untreated,
            skipped: None,
            unsaved: None,
        })
    }

    pub(super) async fn run(mut self, settled: &watch::Sender<Settled>) -> Result<Infallible> {
        loop {
            let (started, steps_before) = (Instant::now(), self.steps);
            let has_noted = self.read().await?;
            self.store_min_time(settled).await?;
            self.compute().await?;
            let rows = Box::pin(untreated::count_some(self.engine, self.stream, &mut self.untreated)).await?;
            self.computation.note_untreated(rows);
            self.publish(settled);
            Box::pin(self.store_horizons(settled)).await?;
            let rest = (started.elapsed() * REST_FACTOR).min(REST_MAX);
            match (has_noted, self.steps > steps_before) {
                _ if !self.feed.merge.is_caught_up() => {}
                // A backfill has the node to itself while nobody writes.
                (false, true) => {}
                (true, false) => sleep(rest.max(REST_WITHOUT_RESULTS)).await,
                _ => sleep(rest).await,
            }
            if self.untreated.is_empty() {
                self.wait().await?;
            }
        }
    }

    /// Notes the changes written so far, or as many as it can in [`READ_MAX`]. Returns whether there were any.
    async fn read(&mut self) -> Result<bool> {
        let (started, mut has_noted, mut was_caught_up) = (Instant::now(), false, false);
        loop {
            self.feed.read().await?;
            let target =
                Arc::clone(&self.engine.cache().catalog().database(&self.stream.target_database)?.info);
            let now_ns = self.engine.clock().now_ns();
            self.computation.note_clock(now_ns);
            self.computation.note_keep(now_ns)?;
            let mut unyielded = 0;
            while let Some(record) = self.feed.merge.pop() {
                self.computation.note(&record, &target.options, now_ns);
                has_noted = true;
                unyielded += record.changes.len();
                if unyielded >= CHANGES_PER_YIELD {
                    unyielded = 0;
                    yield_now().await;
                }
            }
            if self.feed.merge.take_loss() {
                tracing::warn!(
                    stream = self.stream.name,
                    "source records were lost, recomputing the stream from storage"
                );
                metrics::counter!("tidemark_stream_recomputes_total").increment(1);
                self.computation.recompute();
            }
            // The newest records are held back until the other vgroups have been read once more.
            let is_done = self.feed.merge.is_caught_up() && (was_caught_up || !self.feed.merge.has_records());
            if is_done {
                self.computation.note_caught_up(now_ns);
            }
            if is_done || started.elapsed() >= READ_MAX {
                return Ok(has_noted);
            }
            was_caught_up = self.feed.merge.is_caught_up();
            yield_now().await;
        }
    }

    /// Takes one step if any work is due, and more until everything noted is in the target.
    async fn compute(&mut self) -> Result<()> {
        let mut is_due =
            self.computation.next_due_ns().is_some_and(|due| due <= self.engine.clock().now_ns());
        while std::mem::take(&mut is_due) || !self.computation.is_settled() {
            let (started, now_ns) = (Instant::now(), self.engine.clock().now_ns());
            self.steps += 1;
            let step = Box::pin(self.computation.step(now_ns)).await?;
            metrics::counter!("tidemark_stream_steps_total").increment(1);
            metrics::counter!("tidemark_stream_written_rows_total").increment(step.rows);
            metrics::histogram!("tidemark_stream_step_seconds").record(started.elapsed());
            if let Some(error) = step.skipped {
                if self.skipped.is_none() {
                    tracing::warn!(stream = self.stream.name, %error, "stream skipped a result that it cannot store");
                }
                self.skipped = Some((now_ns, error.to_string()));
            }
            yield_now().await;
        }
        Ok(())
    }

    /// After a power failure of the source, the stream recomputes its results from the stored `min_time` on. So that time is
    /// stored before the results of older rows are written. All rows of one read share that checkpoint.
    async fn store_min_time(&mut self, settled: &watch::Sender<Settled>) -> Result<()> {
        let min_time = self.computation.min_time();
        if min_time != self.stored_min_time {
            settled.send_modify(|settled| settled.progress.min_time = min_time);
            self.checkpoint().await?;
            self.stored_min_time = min_time;
        }
        Ok(())
    }

    /// The results are made durable first, then the horizons, and last the hold that lets expiry delete their rows.
    async fn store_horizons(&mut self, settled: &watch::Sender<Settled>) -> Result<()> {
        let now_ns = self.engine.clock().now_ns();
        if let Some(horizons) = self.computation.unsaved_horizons(now_ns) {
            settled.send_modify(|settled| settled.steps = self.steps);
            self.checkpoint().await?;
            // Results go on without them, and expiry waits.
            if let Err(error) = horizon_store::save(self.engine, self.stream, &horizons).await {
                tracing::warn!(stream = self.stream.name, %error, "cannot store the stream's horizons, will retry");
                self.computation.note_unsaved(now_ns);
                self.unsaved = Some((now_ns, error.about("(expired rows cannot be deleted)").to_string()));
                self.publish(settled);
                return Ok(());
            }
            self.computation.note_saved();
            self.unsaved = None;
        }
        if self.computation.renew_hold(now_ns) {
            self.publish(settled);
        }
        Ok(())
    }

    /// Returns once the published progress is stored, and its results are durable.
    async fn checkpoint(&mut self) -> Result<()> {
        let (request, stored) = oneshot::channel();
        self.checkpoints.send(request).await.map_err(|_| Error::of(Code::ShuttingDown))?;
        stored.await.map_err(|_| Error::of(Code::ShuttingDown))
    }

    fn publish(&self, settled: &watch::Sender<Settled>) {
        let mut progress = StreamProgress {
            offsets: self.feed.merge.offsets(),
            last_error: self.unsaved.clone().or_else(|| self.skipped.clone()),
            untreated: self.untreated.clone(),
            ..settled.borrow().progress.clone()
        };
        self.computation.save(&mut progress);
        if progress != settled.borrow().progress {
            settled.send_replace(Settled { progress, steps: self.steps });
        }
    }

    async fn wait(&mut self) -> Result<()> {
        let clock = self.engine.clock();
        let due = OptionFuture::from(self.computation.next_due_ns().map(|due| clock.sleep_until(due)));
        tokio::select! {
            biased;
            Some(()) = due => Ok(()),
            ready = self.feed.ready() => ready,
        }
    }
}
