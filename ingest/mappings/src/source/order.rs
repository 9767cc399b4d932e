//! Keeps the packs of one reader in order, although a call whose reply was lost may still be running.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

/// How long a pack waits for the one before it to arrive. That one may have been lost, or have gone to another node.
const ARRIVAL_WAIT_MAX: Duration = Duration::from_secs(1);
/// Above this many readers, the idle ones are forgotten.
const READERS_KEPT: usize = 4_096;

#[derive(Default)]
pub(super) struct Readers(Mutex<BTreeMap<u64, Arc<watch::Sender<Progress>>>>);

#[derive(Default)]
struct Progress {
    /// No pack before this one is still to arrive.
    next: u64,
    /// The packs that have arrived and may still queue rows.
    active: BTreeSet<u64>,
}

/// A pack's place in the order. Later packs wait until it is dropped.
pub(super) struct Turn {
    progress: Arc<watch::Sender<Progress>>,
    sequence: u64,
}

impl Readers {
    pub fn turn(&self, reader: u64, sequence: u64) -> Turn {
        let mut readers = self.0.lock();
        if readers.len() >= READERS_KEPT && !readers.contains_key(&reader) {
            readers.retain(|_, progress| Arc::strong_count(progress) > 1);
        }
        let progress = Arc::clone(readers.entry(reader).or_default());
        progress.send_modify(|progress| {
            progress.active.insert(sequence);
            progress.arrive(progress.next);
        });
        Turn { progress, sequence }
    }
}

impl Progress {
    /// Stops expecting the packs before `next`.
    fn arrive(&mut self, next: u64) {
        self.next = self.next.max(next);
        while self.next < u64::MAX && self.active.contains(&self.next) {
            self.next += 1;
        }
    }
}

impl Turn {
    /// For messages that follow no others.
    pub fn unordered() -> Self {
        Self { progress: Arc::default(), sequence: 0 }
    }

    /// Waits until the earlier packs have queued their rows.
    pub async fn wait(&self) {
        let mut progress = self.progress.subscribe();
        let have_arrived = progress.wait_for(|progress| progress.next >= self.sequence);
        if tokio::time::timeout(ARRIVAL_WAIT_MAX, have_arrived).await.is_err() {
            self.progress.send_modify(|progress| progress.arrive(self.sequence));
        }
        // This holds the sender, so the channel stays open.
        let _ = progress.wait_for(|it| it.active.first().is_none_or(|first| *first >= self.sequence)).await;
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.progress.send_modify(|progress| {
            progress.active.remove(&self.sequence);
            progress.arrive(self.sequence.saturating_add(1));
        });
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_pack_waits_for_earlier_ones_but_only_briefly_for_a_lost_one() {
        let readers = Readers::default();
        let (third, second) = (readers.turn(7, 2), readers.turn(7, 1));
        assert!(second.wait().now_or_never().is_none());
        let first = readers.turn(7, 0);
        assert!(first.wait().now_or_never().is_some());
        assert!(readers.turn(8, 0).wait().now_or_never().is_some());
        assert!(tokio::time::timeout(10 * ARRIVAL_WAIT_MAX, second.wait()).await.is_err());

        drop(first);
        assert!(second.wait().now_or_never().is_some());
        assert!(third.wait().now_or_never().is_none());
        drop((second, third));

        let after_gap = readers.turn(7, 9);
        assert!(after_gap.wait().now_or_never().is_none());
        after_gap.wait().await;
        drop(after_gap);
        assert!(readers.turn(7, 10).wait().now_or_never().is_some());
    }
}
