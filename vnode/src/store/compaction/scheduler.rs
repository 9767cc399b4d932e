//! Whose turn it is to merge data files, over all shards of a server, and when a merge rests.
//!
//! A merge takes a core, memory and the disk, and nobody waits for it. So half of the cores merge at once, and while others
//! write or ask, each merge rests as long as it works. Both end for buckets whose files pile up: their merges go on without a
//! rest, and all cores may be taken. So no bucket falls behind for ever, and the more files wait the fewer times a row is
//! written again.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use metrics::Counter;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Milliseconds that merges of data files have rested for others. Through the `metrics` facade.
const RESTED_MS: &str = "tidemark_compaction_rested_ms_total";

/// From so many files on a merge is behind: flushes make them faster than merges take them.
const FILES_BEHIND: usize = 12;
/// A merge rests no longer than this at a time, however long a piece of it took.
const REST_MAX: Duration = Duration::from_secs(1);

/// The turns of all shards.
#[derive(Debug)]
pub(crate) struct Turns {
    /// For every merge.
    cores: Arc<Semaphore>,
    /// Also for those that are not behind.
    half: Arc<Semaphore>,
    others: Arc<Others>,
    rested_ms: Counter,
}

/// What merges leave room to.
#[derive(Debug, Default)]
struct Others {
    begun: AtomicU64,
    under_way: AtomicUsize,
}

/// A write or a scan, until it is dropped.
#[derive(Debug)]
pub(crate) struct AtWork(Arc<Others>);

/// The right to merge, until it is dropped.
#[derive(Debug)]
pub(crate) struct Turn {
    _permits: (OwnedSemaphorePermit, Option<OwnedSemaphorePermit>),
    is_behind: bool,
    others: Arc<Others>,
    /// How many had begun when it rested last.
    seen: u64,
    rested_ms: Counter,
}

impl Default for Turns {
    fn default() -> Self {
        Self::new(std::thread::available_parallelism().map_or(1, usize::from))
    }
}

impl Turns {
    fn new(cores: usize) -> Self {
        Self {
            cores: Arc::new(Semaphore::new(cores.max(1))),
            half: Arc::new(Semaphore::new(cores.div_ceil(2).max(1))),
            others: Arc::default(),
            rested_ms: metrics::counter!(RESTED_MS),
        }
    }

    /// To be held by what merges leave room to.
    pub(crate) fn others(&self) -> AtWork {
        self.others.begun.fetch_add(1, Ordering::Relaxed);
        self.others.under_way.fetch_add(1, Ordering::Relaxed);
        AtWork(Arc::clone(&self.others))
    }

    /// Waits for the turn to merge so many files. `None` once nobody is to merge any more, which does not happen.
    pub(crate) async fn turn(&self, files: usize) -> Option<Turn> {
        let is_behind = files >= FILES_BEHIND;
        let half = match is_behind {
            true => None,
            false => Some(Arc::clone(&self.half).acquire_owned().await.ok()?),
        };
        let core = Arc::clone(&self.cores).acquire_owned().await.ok()?;
        let (others, rested_ms) = (Arc::clone(&self.others), self.rested_ms.clone());
        let seen = others.begun.load(Ordering::Relaxed);
        Some(Turn { _permits: (core, half), is_behind, others, seen, rested_ms })
    }
}

impl Turn {
    /// How long to rest after a piece of the merge that took so long.
    pub(crate) fn rest(&mut self, worked: Duration) -> Duration {
        let begun = self.others.begun.load(Ordering::Relaxed);
        let is_alone = begun == self.seen && self.others.under_way.load(Ordering::Relaxed) == 0;
        self.seen = begun;
        let rest = if is_alone || self.is_behind { Duration::ZERO } else { worked.min(REST_MAX) };
        self.rested_ms.increment(u64::try_from(rest.as_millis()).unwrap_or(u64::MAX));
        rest
    }
}

impl Drop for AtWork {
    fn drop(&mut self) {
        self.0.under_way.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    const PIECE: Duration = Duration::from_millis(30);

    fn now(turns: &Turns, files: usize) -> Option<Turn> {
        turns.turn(files).now_or_never().flatten()
    }

    #[test]
    fn half_of_the_cores_merge_and_all_where_files_pile_up() {
        let turns = Turns::new(4);
        let calm = [now(&turns, 4).unwrap(), now(&turns, 2).unwrap()];
        assert!(now(&turns, 4).is_none());
        let behind = [now(&turns, FILES_BEHIND).unwrap(), now(&turns, 32).unwrap()];
        assert!(now(&turns, 32).is_none(), "no more than there are cores");
        drop(calm);
        assert!(now(&turns, 4).is_some());
        drop(behind);
        assert!(now(&Turns::new(1), 2).is_some());
    }

    #[test]
    fn a_merge_rests_while_others_work_unless_it_is_behind() {
        let turns = Turns::new(4);
        let (mut calm, mut behind) = (now(&turns, 4).unwrap(), now(&turns, 32).unwrap());
        assert_eq!(calm.rest(PIECE), Duration::ZERO, "nobody else is there");
        let scan = turns.others();
        assert_eq!([calm.rest(PIECE), calm.rest(PIECE)], [PIECE; 2], "as long as it goes on");
        assert_eq!(calm.rest(REST_MAX * 5), REST_MAX);
        drop(scan);
        assert_eq!(calm.rest(PIECE), Duration::ZERO);
        drop(turns.others());
        assert_eq!([calm.rest(PIECE), calm.rest(PIECE)], [PIECE, Duration::ZERO], "one that came and went");
        let _write = turns.others();
        assert_eq!(behind.rest(PIECE), Duration::ZERO);
    }
}
