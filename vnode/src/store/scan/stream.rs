//! A scan as the stream that DataFusion drives.
//!
//! Reading and decoding block, which a worker thread of the runtime must not. A scan therefore goes to a blocking
//! thread for a few batches at a time and comes back with them: no thread is held while the consumer is busy or waits,
//! and a stream that is dropped leaves at most one such trip to finish. While the consumer works on one trip's batches
//! the next trip is under way, unless the queries' memory has no room for both. The first trip brings one batch, so that a small answer is soon there, and each further
//! one twice as many up to the bound, so that going there and back costs nothing beside the decoding.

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

/// Batches of one trip at most. Twice as many may be held: those handed out and those being made.
const PREFETCH_BATCHES_MAX: usize = 8;
/// And their bytes: a trip ends with the batch that passes this.
const PREFETCH_BYTES_MAX: usize = 2 * BATCH_BYTES;
/// A scan of no more than this many rows, all in memory or kept there, costs less than the way to another thread.
const INLINE_ROWS_MAX: usize = 2 * BATCH_ROWS;

/// What a trip brings back: the scan, unless it is over.
struct Prefetch {
    scan: Option<Box<Scan>>,
    batches: Batches,
    /// There was no room for another batch.
    is_full: bool,
}

/// Where the batches after those at hand come from.
enum Next {
    Prefetch(JoinHandle<Prefetch>),
    /// Sets out when there is nothing left at hand.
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

/// Batches that wait, each with what it holds of the queries' memory until it is handed out.
type Batches = VecDeque<Result<(RecordBatch, Option<Reservation>)>>;

enum State {
    /// Not started.
    Ready(Box<Scan>),
    /// Batches to hand out, and what follows.
    Running { batches: Batches, next: Next, prefetch_batches: usize },
}

/// Starts when it is first polled.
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
            Err(error) => batches.push_back(Err(Error::internal("a scan broke off").caused_by(error))),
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
                // No trip for nothing. What found no room lies in what the scan has reserved.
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
