//! The order in which an alert's transitions are stored. Does no I/O.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use super::transition::Transition;

/// The transitions of history that wait, and the live ones of the same tables behind them.
#[derive(Default)]
pub(super) struct Backlog {
    tables: BTreeMap<Arc<str>, VecDeque<Transition>>,
    /// The tables that have had a live transition. They go first.
    urgent: BTreeSet<Arc<str>>,
    len: usize,
}

impl Backlog {
    pub const fn len(&self) -> usize {
        self.len
    }

    pub fn has(&self, table: &str) -> bool {
        self.tables.contains_key(table)
    }

    pub fn push(&mut self, transition: Transition) {
        if !transition.is_history() {
            self.urgent.insert(Arc::clone(&transition.table));
        }
        self.tables.entry(Arc::clone(&transition.table)).or_default().push_back(transition);
        self.len += 1;
    }

    /// Takes up to `count` transitions, table by table.
    pub fn take(&mut self, count: usize) -> Vec<Transition> {
        let mut taken = Vec::new();
        while taken.len() < count {
            let Some(name) = self.urgent.first().or(self.tables.keys().next()).cloned() else { break };
            let mut queue = self.tables.remove(&name).unwrap_or_default();
            debug_assert!(!queue.is_empty(), "a table in the backlog has a transition");
            let end = queue.len().min(count - taken.len());
            taken.extend(queue.drain(..end));
            if queue.is_empty() {
                self.urgent.remove(&name);
            } else {
                self.tables.insert(name, queue);
            }
        }
        self.len -= taken.len();
        taken
    }
}

/// Divides transitions into waves, each with at most one of each table.
pub(super) fn waves(transitions: Vec<Transition>) -> Vec<Vec<Transition>> {
    let (mut counts, mut waves) = (HashMap::<Arc<str>, usize>::new(), BTreeMap::<usize, Vec<_>>::new());
    for transition in transitions {
        let count = counts.entry(Arc::clone(&transition.table)).or_default();
        waves.entry(*count).or_default().push(transition);
        *count += 1;
    }
    waves.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::super::transition::Position;
    use super::*;

    #[test]
    fn a_table_with_a_live_transition_goes_first_and_keeps_its_order() {
        let mut backlog = Backlog::default();
        for (position, (table, age_ms)) in
            (0..).zip([("a", i64::MAX), ("b", i64::MAX), ("a", i64::MAX), ("b", 0)])
        {
            backlog.push(Transition {
                table: table.into(),
                position: Position(position),
                start_ms: None,
                values: String::new(),
                ticks: None,
                time_ms: 0,
                age_ms,
                tags: None,
            });
        }
        let mut take = |count| Vec::from_iter(backlog.take(count).iter().map(|it| it.position.0));
        assert_eq!([take(1), take(2), take(9)], [vec![1], vec![3, 0], vec![2]]);
        assert!(backlog.len() == 0 && !backlog.has("a"));
    }
}
