//! Adapts a scan to a DataFusion stream.
//!
//! Reading and decoding block, so they run in blocking tasks that prefetch a few batches each. No thread is held
//! while the consumer is busy, and a dropped stream leaves at most one task to finish. The next prefetch overlaps
//! with the consumer unless query memory is short.
//!
//! The first prefetch reads one batch, to keep small results fast. Later ones double in size up to a limit, which
//! amortizes the thread handoff.

use std::collections::VecDeque;

use arrow_array::RecordBatch;
use datafusion::error::DataFusionError;
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use model::{Error, Result};
use proto::size::batch_bytes;
use query::memory::Reservation;
use tokio::task::JoinHandle;

use super::plan::{BATCH_BYTES, BATCH_ROWS};
use super::scanner::Scan;

/// Maximum batches per prefetch. Up to twice as many are in memory: those being consumed and those being read.
const PREFETCH_BATCHES_MAX: usize = 8;
/// A prefetch ends with the batch that reaches this total size.
const PREFETCH_BYTES_MAX: usize = 2 * BATCH_BYTES;
/// Scans of up to this many in-memory or cached rows run inline, which is cheaper than a thread handoff.
const INLINE_ROWS_MAX: usize = 2 * BATCH_ROWS;

/// The result of a prefetch. `scan` is `None` once the scan has ended.
struct Prefetch {
    scan: Option<Box<Scan>>,
    batches: Batches,
    /// Query memory had no room for another batch.
    is_full: bool,
}

/// The source of the batches after the buffered ones.
enum Next {
    Prefetch(JoinHandle<Prefetch>),
    /// A paused scan, resumed when the buffer is empty.
    Scan(Box<Scan>),
    Finished,
}

impl Prefetch {
    fn next(scan: Option<Box<Scan>>, is_full: bool, batches_max: usize) -> Next {
        match scan {
            Some(scan) if is_full => Next::Scan(scan),
            Some(scan) => Next::Prefetch(spawn_prefetch(scan, batches_max)),
            None => Next::Finished,
        }
    }
}

/// Buffered batches, each with the reservation that it holds until it is consumed.
type Batches = VecDeque<Result<(RecordBatch, Option<Reservation>)>>;

enum State {
    /// Not started.
    Ready(Box<Scan>),
    /// Started, possibly with buffered batches.
    Running { batches: Batches, next: Next, prefetch_batches: usize },
}

/// Returns a stream that starts the scan on its first poll.
pub(crate) fn stream(scan: Scan) -> SendableRecordBatchStream {
    let schema = scan.schema();
    let scan = Box::new(scan);
    let batches = futures::stream::unfold(State::Ready(scan), |state| async move {
        let (item, state) = next(state).await?;
        Some((item.map_err(|e| DataFusionError::External(Box::new(e))), state))
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, batches))
}

async fn next(state: State) -> Option<(Result<RecordBatch>, State)> {
    let (mut batches, mut next, mut prefetch_batches) = match state {
        State::Running { batches, next, prefetch_batches } => (batches, next, prefetch_batches),
        State::Ready(mut scan) => {
            if scan.can_run_inline(INLINE_ROWS_MAX) {
                let Prefetch { scan, batches, is_full } = read_batches(scan, usize::MAX);
                (batches, Prefetch::next(scan, is_full, 2), 2)
            } else {
                (VecDeque::new(), Next::Prefetch(spawn_prefetch(scan, 1)), 2)
            }
        }
    };
    while batches.is_empty() {
        let prefetch = match next {
            Next::Prefetch(prefetch) => prefetch,
            Next::Scan(scan) => spawn_prefetch(scan, prefetch_batches),
            Next::Finished => return None,
        };
        next = Next::Finished;
        match prefetch.await {
            Ok(prefetch) => {
                next = Prefetch::next(prefetch.scan, prefetch.is_full, prefetch_batches);
                prefetch_batches = (prefetch_batches * 2).min(PREFETCH_BATCHES_MAX);
                batches = prefetch.batches;
            }
            Err(error) => batches.push_back(Err(Error::internal("scan task failed").caused_by(error))),
        }
    }
    let item = batches.pop_front()?.map(|(batch, _)| batch);
    Some((item, State::Running { batches, next, prefetch_batches }))
}

fn spawn_prefetch(scan: Box<Scan>, batches_max: usize) -> JoinHandle<Prefetch> {
    tokio::task::spawn_blocking(move || read_batches(scan, batches_max))
}

fn read_batches(mut scan: Box<Scan>, batches_max: usize) -> Prefetch {
    let (mut batches, mut bytes, mut is_full) = (VecDeque::new(), 0, false);
    while batches.len() < batches_max && bytes < PREFETCH_BYTES_MAX && !is_full {
        let made = scan.next_batch().and_then(|batch| {
            let Some(batch) = batch else { return Ok(None) };
            let size = batch_bytes(&batch);
            let reservation = scan.reserve(size)?;
            bytes += size;
            is_full = reservation.is_none();
            Ok(Some((batch, reservation)))
        });
        match made {
            Ok(Some(batch)) => {
                batches.push_back(Ok(batch));
                // Avoid an empty prefetch. A batch without its own reservation needs the scan's, so the scan must
                // then stay alive.
                if scan.is_finished() && !is_full {
                    return Prefetch { scan: None, batches, is_full };
                }
            }
            Ok(None) => return Prefetch { scan: None, batches, is_full },
            Err(error) => {
                batches.push_back(Err(error));
                return Prefetch { scan: None, batches, is_full };
            }
        }
    }
    Prefetch { scan: Some(scan), batches, is_full }
}
