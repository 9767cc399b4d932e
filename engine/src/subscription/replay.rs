//! Lets the reader tasks of a replay wait for their turn in the [`ReplayOrder`].

use std::collections::BTreeMap;
use std::sync::Arc;

use mnode::ConsumerAssignment;
use model::cold::ColdCollect as _;
use model::{Clock as _, VgroupId};
use parking_lot::Mutex;
use routing::SystemClock;
use tokio::sync::Notify;

use super::pace::Pace;
use super::replay_order::{Key, ReaderId, ReplayOrder, Turn};

/// The replay of one consume stream.
#[derive(Debug)]
pub(super) struct Replay(Mutex<State>);

#[derive(Debug)]
struct State {
    order: ReplayOrder,
    wakers: BTreeMap<Key, Arc<Notify>>,
}

/// A reader's part in a replay. Once it is dropped, the others no longer wait for that reader.
#[derive(Debug)]
pub(super) struct ReplayReader {
    replay: Arc<Replay>,
    id: ReaderId,
    woken: Arc<Notify>,
}

impl Replay {
    pub(super) fn new(pace: Pace) -> Arc<Self> {
        Arc::new(Self(Mutex::new(State { order: ReplayOrder::new(pace), wakers: BTreeMap::new() })))
    }

    pub(super) fn assign(&self, assignment: &ConsumerAssignment) {
        let keys = assignment
            .topics
            .iter()
            .flat_map(|assigned| assigned.vgroups.iter().map(|&(vgroup, _)| (assigned.topic.id, vgroup)));
        self.update(None, |state| state.order.assign(keys.cold_collect()));
    }

    pub(super) fn start(self: &Arc<Self>, key: Key, now_ns: i64) -> ReplayReader {
        let woken = Arc::new(Notify::new());
        let id = self.update(None, |state| {
            state.wakers.insert(key, Arc::clone(&woken));
            state.order.start(key, now_ns)
        });
        ReplayReader { replay: Arc::clone(self), id, woken }
    }

    pub(super) fn stop(&self, key: Key) {
        self.update(None, |state| {
            state.wakers.remove(&key);
            state.order.stop(key);
        });
    }

    /// Applies a change, and wakes the reader that is next, unless that one is `asking`.
    fn update<T>(&self, asking: Option<Key>, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.0.lock();
        let result = change(&mut state);
        let next = state.order.next().filter(|key| Some(*key) != asking);
        if let Some(waker) = next.and_then(|key| state.wakers.get(&key)) {
            waker.notify_one();
        }
        result
    }
}

impl ReplayReader {
    pub(super) fn set_ancestors(&self, ancestors: &[VgroupId]) {
        self.replay.update(None, |state| state.order.set_ancestors(self.id, ancestors));
    }

    pub(super) fn reach_end(&self) {
        self.replay.update(None, |state| state.order.reach_end(self.id));
    }

    /// Waits until the write that the server received at `written_ns` is next and due.
    pub(super) async fn wait_for_turn(&self, clock: &SystemClock, written_ns: i64) {
        loop {
            let now_ns = clock.now_ns();
            let turn =
                self.replay.update(Some(self.id.key), |state| state.order.ask(self.id, written_ns, now_ns));
            match turn {
                Turn::Now => return,
                Turn::At(due_ns) => tokio::select! {
                    () = clock.sleep_until(due_ns) => {}
                    () = self.woken.notified() => {}
                },
                Turn::Later => self.woken.notified().await,
            }
        }
    }
}

impl Drop for ReplayReader {
    fn drop(&mut self) {
        self.replay.update(None, |state| state.order.fail(self.id));
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::poll;
    use model::TopicId;

    use super::*;

    const HOUR_NS: i64 = 3_600_000_000_000;

    #[tokio::test]
    async fn a_reader_is_woken_by_the_others_and_by_the_clock() {
        let (clock, replay) = (SystemClock::default(), Replay::new(Pace::at_speed(1.0).unwrap()));
        let [a, b] = [2, 3].map(|vgroup| replay.start((TopicId(1), VgroupId(vgroup)), 0));
        let mut later = pin!(a.wait_for_turn(&clock, 2 * HOUR_NS));
        assert!(poll!(&mut later).is_pending(), "the other may have an older write");
        b.wait_for_turn(&clock, HOUR_NS).await;
        drop(b);
        assert!(poll!(&mut later).is_pending(), "an hour lies between the writes");
        clock.advance_ns(HOUR_NS);
        later.await;
    }
}
