//! Adapts a scan to a DataFusion stream.
//!
//! Most steps of a scan cost less than a thread handoff, so they run on the thread that polls the stream. The others
//! are the opening of a file and large merges. They run in blocking tasks that prefetch a few batches each. No
//! thread is held while the consumer is busy, and a dropped stream leaves at most one task to finish. The next
//! prefetch overlaps with the consumer unless query memory is short.
//!
//! Steps that may wait for the cold store run in the tier's pool. A dropped stream cancels them.
//!
//! The first prefetch reads one batch, to keep small results fast. Later ones double in size up to a limit.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use arrow_array::RecordBatch;
use datafusion::error::Result as DfResult;
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::future::BoxFuture;
use futures::{FutureExt as _, Stream};
use model::Error;
use proto::size::rows_bytes;
use query::memory::Reservation;
use tokio::task::JoinHandle;

use super::dictionary::{keys_or_values, values_of};
use super::error::ScanError;
use super::plan::BATCH_BYTES;
use super::scanner::Scan;

/// Maximum batches per prefetch. Up to twice as many are in memory: those being consumed and those being read.
const PREFETCH_BATCHES_MAX: usize = 8;
/// A prefetch ends with the batch that reaches this total size.
const PREFETCH_BYTES_MAX: usize = 2 * BATCH_BYTES;
/// Steps between two chances to cancel a scan whose filters reject its rows.
const STEPS_MAX: usize = 16;
/// The same in the tier's pool. It also takes the short steps between two files, which saves handoffs.
const REMOTE_STEPS_MAX: usize = 4 * STEPS_MAX;

/// What the thread that polls a stream may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Polling {
    /// It belongs to queries, and may wait for the disk.
    MayBlock,
    /// It also serves writes.
    NeverBlocks,
}

/// Returns a stream that starts the scan on its first poll.
pub(super) fn stream(scan: Scan, polling: Polling) -> SendableRecordBatchStream {
    let schema = scan.schema();
    let may_inline = polling == Polling::MayBlock || scan.is_small_and_in_memory();
    let next = Next::Scan(Box::new(scan));
    let stream = ScanStream { batches: VecDeque::new(), next, may_inline, prefetch_batches: 1 };
    Box::pin(RecordBatchStreamAdapter::new(schema, stream))
}

struct ScanStream {
    batches: Batches,
    next: Next,
    may_inline: bool,
    prefetch_batches: usize,
}

/// Prefetched batches, each with the reservation that it holds until it is consumed.
type Batches = VecDeque<Result<(RecordBatch, Option<Reservation>), ScanError>>;

/// The source of the batches after the prefetched ones.
enum Next {
    Scan(Box<Scan>),
    Prefetch(JoinHandle<Prefetch>),
    Remote(BoxFuture<'static, Result<Prefetch, Error>>),
    Finished,
}

struct Prefetch {
    /// `None` after an error.
    scan: Option<Box<Scan>>,
    batches: Batches,
    /// Query memory had no room for another batch.
    is_full: bool,
}

impl Stream for ScanStream {
    type Item = DfResult<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        for _ in 0..STEPS_MAX {
            if let Some(batch) = self.batches.pop_front() {
                return Poll::Ready(Some(batch.map(|(batch, _)| batch).map_err(Into::into)));
            }
            if let Next::Prefetch(task) = &mut self.next {
                let prefetch = ready!(task.poll_unpin(cx));
                self.resume(prefetch.map_err(|e| Error::internal("scan task failed").caused_by(e)));
                continue;
            }
            if let Next::Remote(task) = &mut self.next {
                let prefetch = ready!(task.poll_unpin(cx));
                self.resume(prefetch);
                continue;
            }
            let Next::Scan(mut scan) = std::mem::replace(&mut self.next, Next::Finished) else {
                return Poll::Ready(None);
            };
            if scan.is_finished() {
                return Poll::Ready(None);
            }
            if !(self.may_inline && scan.is_next_step_short()) {
                self.prefetch(scan);
                continue;
            }
            let batch = step_inline(&mut scan)?;
            if !scan.is_finished() {
                self.next = Next::Scan(scan);
            }
            if let Some(batch) = batch {
                return Poll::Ready(Some(Ok(batch)));
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

impl ScanStream {
    fn prefetch(&mut self, scan: Box<Scan>) {
        let (batches_max, may_inline) = (self.prefetch_batches, self.may_inline);
        self.prefetch_batches = (batches_max * 2).min(PREFETCH_BATCHES_MAX);
        self.next = match scan.tier_of_next_step().cloned() {
            Some(tier) => {
                let work = move || Ok(prefetch(scan, batches_max, REMOTE_STEPS_MAX, &|_| false));
                Next::Remote(Box::pin(tier.run(work)))
            }
            None => Next::Prefetch(tokio::task::spawn_blocking(move || {
                let belongs_elsewhere = |scan: &Scan| {
                    (may_inline && scan.is_next_step_short()) || scan.tier_of_next_step().is_some()
                };
                prefetch(scan, batches_max, STEPS_MAX, &belongs_elsewhere)
            })),
        };
    }

    /// Takes the result of a prefetch, and starts the next one if it is due.
    fn resume(&mut self, prefetch: Result<Prefetch, Error>) {
        self.next = Next::Finished;
        let Prefetch { scan, batches, is_full } = match prefetch {
            Ok(prefetch) => prefetch,
            Err(error) => return self.batches.push_back(Err(error.into())),
        };
        self.batches = batches;
        let Some(scan) = scan else { return };
        // A batch without its own reservation needs the scan's, so even a finished scan stays alive.
        if is_full || scan.is_finished() || (self.may_inline && scan.is_next_step_short()) {
            self.next = Next::Scan(scan);
        } else {
            self.prefetch(scan);
        }
    }
}

fn step_inline(scan: &mut Scan) -> Result<Option<RecordBatch>, ScanError> {
    let batch = scan.step()?;
    if let Some(batch) = &batch {
        scan.reserve_first(|| held_bytes(batch))?;
    }
    Ok(batch)
}

/// Runs steps until it has enough batches, or the next step `belongs_elsewhere`.
fn prefetch(
    mut scan: Box<Scan>,
    batches_max: usize,
    steps_max: usize,
    belongs_elsewhere: &dyn Fn(&Scan) -> bool,
) -> Prefetch {
    let (mut batches, mut bytes, mut is_full) = (VecDeque::new(), 0, false);
    for _ in 0..steps_max {
        let made = scan.step().and_then(|batch| {
            let Some(batch) = batch else { return Ok(None) };
            let size = held_bytes(&batch);
            let reservation = scan.reserve(size)?;
            bytes += size;
            is_full = reservation.is_none();
            Ok(Some((batch, reservation)))
        });
        let has_failed = made.is_err();
        batches.extend(made.transpose());
        if has_failed {
            return Prefetch { scan: None, batches, is_full };
        }
        let is_enough = batches.len() >= batches_max || bytes >= PREFETCH_BYTES_MAX || is_full;
        if is_enough || scan.is_finished() || belongs_elsewhere(&scan) {
            break;
        }
    }
    Prefetch { scan: Some(scan), batches, is_full }
}

/// The size of a batch. A dictionary counts if it has no more entries than rows; a larger one is shared.
fn held_bytes(batch: &RecordBatch) -> usize {
    let rows = batch.num_rows();
    let bytes = batch.columns().iter().map(|column| {
        let values = values_of(column).filter(|values| values.len() <= rows);
        rows_bytes(keys_or_values(column), 0..rows)
            + values.map_or(0, |values| rows_bytes(values, 0..values.len()))
    });
    bytes.sum()
}
