//! Keeps messages in order while they wait for scripts.
//!
//! Without this, a reading that passes one script on its way to `clear alarm` would overtake an earlier one that passes two
//! on its way to `create alarm`. So a message joins the line at a script, and leaves it when it ends or waits for something
//! else. A node with effects is entered only if each message ahead in the line has passed that same node.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::task::{Poll, Waker};

use model::rules::NodeId;
use parking_lot::Mutex;

#[derive(Default)]
pub(super) struct Line {
    state: Mutex<State>,
    /// Whether it has entries. Chains without scripts read only this.
    is_used: AtomicBool,
}

#[derive(Default)]
struct State {
    /// By ticket.
    entries: BTreeMap<u64, Entry>,
    last_ticket: u64,
}

#[derive(Default)]
struct Entry {
    /// The nodes with effects that the message has entered since it joined.
    nodes: Vec<NodeId>,
    /// How many of them it has passed. The others count when its poll ends, because the next message may be on another thread.
    passed: usize,
    /// Its branches that wait for the entry before it.
    wakers: Vec<Waker>,
}

/// One message's place. Only that message uses it, so the atomics only make its future `Send`.
pub(crate) struct Place<'a> {
    line: Option<&'a Line>,
    /// 0 while it is not in the line.
    ticket: AtomicU64,
    /// Its branches that wait for a script or for their turn.
    holds: AtomicU32,
}

impl<'a> Place<'a> {
    pub(super) const fn new(line: Option<&'a Line>) -> Self {
        Self { line, ticket: AtomicU64::new(0), holds: AtomicU32::new(0) }
    }

    pub(crate) fn is_in_line(&self) -> bool {
        self.ticket.load(Relaxed) != 0
    }

    /// If not, [`Self::turn`] is not needed.
    pub(crate) fn is_line_used(&self) -> bool {
        self.line.is_some_and(|line| line.is_used.load(Relaxed))
    }

    /// Joins the line, and stays in it while the result lives.
    pub(crate) fn hold(&self) -> Count<'_> {
        if let Some(line) = self.line.filter(|_| !self.is_in_line()) {
            let mut state = line.state.lock();
            let ticket = state.last_ticket + 1;
            state.last_ticket = ticket;
            state.entries.insert(ticket, Entry::default());
            line.is_used.store(true, Relaxed);
            self.ticket.store(ticket, Relaxed);
        }
        Count::new(&self.holds)
    }

    /// Waits until the message may enter `node`.
    pub(crate) async fn turn(&self, node: NodeId) {
        let _hold = self.hold();
        poll_fn(|cx| self.poll_turn(node, cx.waker())).await;
    }

    fn poll_turn(&self, node: NodeId, waker: &Waker) -> Poll<()> {
        let Some(line) = self.line else { return Poll::Ready(()) };
        let mut state = line.state.lock();
        let mut ahead = state.entries.range_mut(..=self.ticket.load(Relaxed)).rev().map(|(_, entry)| entry);
        let Some(own) = ahead.next() else { return Poll::Ready(()) };
        // The entry before has passed the node only after all before it.
        if ahead.next().is_some_and(|before| !before.nodes.iter().take(before.passed).any(|id| *id == node)) {
            own.wakers.push(waker.clone());
            return Poll::Pending;
        }
        if !own.nodes.contains(&node) {
            own.nodes.push(node);
        }
        Poll::Ready(())
    }

    /// Must follow each poll of the message. It leaves the line unless a branch holds its place.
    pub(crate) fn end_poll(&self) {
        if self.is_in_line() {
            self.update(self.holds.load(Relaxed) > 0);
        }
    }

    fn update(&self, stays: bool) {
        let Some(line) = self.line else { return };
        let (ticket, mut state) = (self.ticket.load(Relaxed), line.state.lock());
        if stays {
            let own = state.entries.get_mut(&ticket).filter(|own| own.passed < own.nodes.len());
            let Some(own) = own else { return };
            own.passed = own.nodes.len();
        } else {
            state.entries.remove(&ticket);
            line.is_used.store(!state.entries.is_empty(), Relaxed);
            self.ticket.store(0, Relaxed);
        }
        let wakers =
            state.entries.range_mut(ticket + 1..).next().map(|(_, next)| std::mem::take(&mut next.wakers));
        drop(state);
        wakers.into_iter().flatten().for_each(Waker::wake);
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        if self.is_in_line() {
            self.update(false);
        }
    }
}

/// Adds one to a counter while it lives.
pub(crate) struct Count<'a>(&'a AtomicU32);

impl<'a> Count<'a> {
    pub(super) fn new(counter: &'a AtomicU32) -> Self {
        counter.fetch_add(1, Relaxed);
        Self(counter)
    }
}

impl Drop for Count<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use model::rules::Uuid;

    use super::*;

    fn enters(place: &Place<'_>, node: u64) -> bool {
        place.poll_turn(NodeId { chain: Uuid::default(), node }, Waker::noop()).is_ready()
    }

    #[test]
    fn a_message_enters_only_the_nodes_that_those_ahead_have_passed() {
        let line = Line::default();
        let [first, second, third] = [(); 3].map(|()| Place::new(Some(&line)));
        let (script, turn, _held) = (first.hold(), second.hold(), third.hold());
        assert!(enters(&first, 1) && !enters(&second, 1));

        // The first waits for a script behind node 1, so the second can join its batch.
        first.end_poll();
        assert!(enters(&second, 1) && !enters(&second, 2) && !enters(&third, 1));

        // The second is cancelled, and then the first waits for something else.
        drop(turn);
        drop(second);
        assert!(enters(&third, 1) && !enters(&third, 2));
        drop(script);
        first.end_poll();
        assert!(!first.is_in_line() && enters(&third, 2));
    }
}
