//! What stateful nodes have done with the messages of one pack, so that a retry repeats their results and not their effects.
//!
//! The state of an alarm or a geofence has moved on when a message is retried, and cannot tell what that message did.
//! A journal lives as long as its pack, and a dead letter takes its own results along. A restart loses it.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use model::rules::{Message, NodeId, Originator, Uuid};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// The journal of one pack. Messages are given by their positions in it.
#[derive(Debug, Default)]
pub struct Journal(Mutex<Entries>);

#[derive(Debug, Default)]
struct Entries {
    /// By message, and by a hash of node and subject.
    visits: BTreeMap<(usize, u64), Visits>,
    /// For each alarm, the change that the last message in the pack's order has made.
    changes: BTreeMap<Subject, Change>,
}

/// A message can pass a node several times: in a loop, or after a split.
#[derive(Debug, Default)]
struct Visits {
    /// `None` if the node has failed or was cancelled.
    results: Vec<Option<Recorded>>,
    /// How many of them the attempt `attempt` has begun.
    begun: usize,
    attempt: u32,
}

/// What a node has done with a message. Dead letters store it as JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Recorded {
    pub relation: Cow<'static, str>,
    pub alarm: Option<Uuid>,
}

/// A change of an alarm.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Change {
    /// The message.
    pub index: usize,
    pub ts_ns: i64,
    /// Whether the alarm was active afterwards.
    pub is_active: bool,
}

/// A hash of the state that a node works on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Subject(u64);

impl Subject {
    pub(crate) fn new(originator: &Originator, name: &str) -> Self {
        Self(stable_hash(originator.id().0.into_iter().chain(name.bytes())))
    }
}

/// 64-bit FNV-1a, for hashes that are stored.
pub(crate) fn stable_hash(bytes: impl Iterator<Item = u8>) -> u64 {
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}

impl Journal {
    /// The metadata in which a dead letter has [`Self::results`]. Nodes do not see it.
    pub const KEY: &str = "tm_results";

    /// Begins the attempt `number`, counted from 1, of a message. A retried dead letter hands over its results.
    #[must_use]
    pub fn begin(self: &Arc<Self>, index: usize, number: u32, message: &mut Message) -> Attempt {
        // Removing a key copies shared metadata, even if it is missing.
        if message.metadata.get(Self::KEY).is_some()
            && let Some(text) = message.metadata.remove(Self::KEY)
            && let Ok(stored) = serde_json::from_str::<Vec<(u64, Vec<Option<Recorded>>)>>(&text)
        {
            let visits = &mut self.0.lock().visits;
            for (key, results) in stored {
                visits.entry((index, key)).or_insert(Visits { results, ..Visits::default() });
            }
        }
        Attempt { journal: Arc::clone(self), index, number }
    }

    /// The results of a message as text, if it has any.
    #[must_use]
    pub fn results(&self, index: usize) -> Option<String> {
        let entries = self.0.lock();
        let own = entries.visits.range((index, 0)..=(index, u64::MAX));
        let own = Vec::from_iter(own.map(|((_, key), visits)| (key, &visits.results)));
        if own.is_empty() { None } else { serde_json::to_string(&own).ok() }
    }
}

/// One attempt of one message.
#[derive(Debug)]
pub struct Attempt {
    journal: Arc<Journal>,
    pub(crate) index: usize,
    number: u32,
}

impl Attempt {
    pub(crate) const fn is_retry(&self) -> bool {
        self.number > 1
    }

    /// Begins the message's next visit of `node`.
    pub(crate) fn visit(&self, node: NodeId, subject: Subject) -> Visit<'_> {
        let hashes = [node.node, subject.0].into_iter().flat_map(u64::to_le_bytes);
        let key = stable_hash(node.chain.0.into_iter().chain(hashes));
        let mut entries = self.journal.0.lock();
        let visits = entries.visits.entry((self.index, key)).or_default();
        let position = if visits.attempt == self.number { visits.begun } else { 0 };
        (visits.attempt, visits.begun) = (self.number, position + 1);
        if visits.results.len() <= position {
            visits.results.push(None);
        }
        Visit { attempt: self, key, position, earlier: visits.results.get(position).cloned().flatten() }
    }

    pub(crate) fn last_change(&self, alarm: Subject) -> Option<Change> {
        self.journal.0.lock().changes.get(&alarm).copied()
    }

    pub(crate) fn note_change(&self, alarm: Subject, ts_ns: i64, is_active: bool) {
        let change = Change { index: self.index, ts_ns, is_active };
        let mut entries = self.journal.0.lock();
        let last = entries.changes.entry(alarm).or_insert(change);
        if last.index <= self.index {
            *last = change;
        }
    }
}

/// A message at a node.
pub(crate) struct Visit<'a> {
    attempt: &'a Attempt,
    key: u64,
    position: usize,
    /// The result in an earlier attempt.
    pub earlier: Option<Recorded>,
}

impl Visit<'_> {
    pub(crate) fn record(self, result: Recorded) {
        let mut entries = self.attempt.journal.0.lock();
        let visits = entries.visits.get_mut(&(self.attempt.index, self.key));
        if let Some(slot) = visits.and_then(|visits| visits.results.get_mut(self.position)) {
            *slot = Some(result);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{device, message};

    #[test]
    fn a_dead_letter_gets_its_results_back_in_order() {
        let (node, subject) = (NodeId { chain: Uuid([1; 16]), node: 2 }, Subject::new(&device("d1"), "Hot"));
        let (journal, mut letter) = (Arc::new(Journal::default()), message("{}"));
        let attempt = journal.begin(3, 1, &mut letter);
        drop(attempt.visit(node, subject));
        attempt.visit(node, subject).record(Recorded { relation: "Left".into(), alarm: None });
        assert_eq!(journal.results(2), None);
        let stored = journal.results(3).unwrap();
        assert_eq!(
            stored, r#"[[5311390160761214434,[null,{"relation":"Left","alarm":null}]]]"#,
            "letters store this"
        );

        letter.metadata.set(Journal::KEY, stored);
        let retry = Arc::new(Journal::default()).begin(0, 1, &mut letter);
        let earlier = [(); 3].map(|()| retry.visit(node, subject).earlier.map(|result| result.relation));
        assert_eq!((earlier, letter), ([None, Some("Left".into()), None], message("{}")));
    }
}
