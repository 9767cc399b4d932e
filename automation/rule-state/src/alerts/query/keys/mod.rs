//! The state of each key that an alert's query returns, and the changes of alarms that follow from it. Does no I/O.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// A key that has been in every run, but not yet for long enough. Checkpoints store it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Waiting {
    /// The time of the first of those runs.
    start_ms: i64,
    /// How much of the time since then counts.
    held_ms: i64,
}

/// A complete run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Run {
    pub time_ms: i64,
    /// The time since the previous run that counts toward FOR.
    pub passed_ms: i64,
}

/// A change of a key's alarm.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Change {
    pub key: String,
    /// The start of the alarm to raise. `None` clears it.
    pub start_ms: Option<i64>,
}

pub(super) struct Keys {
    duration_ms: i64,
    waiting: BTreeMap<String, Waiting>,
    /// The keys whose alarms are active.
    active: BTreeSet<String>,
    /// The keys whose alarms someone else has cleared since the last run. They do not wait again.
    cleared: BTreeSet<String>,
}

impl Keys {
    /// Continues from a checkpoint. Call [`Self::set_active`] before the first run.
    pub fn new(duration_ms: u64, waiting: BTreeMap<String, Waiting>) -> Self {
        let duration_ms = i64::try_from(duration_ms).unwrap_or(i64::MAX);
        Self { duration_ms, waiting, active: BTreeSet::new(), cleared: BTreeSet::new() }
    }

    pub const fn waiting(&self) -> &BTreeMap<String, Waiting> {
        &self.waiting
    }

    pub const fn active(&self) -> &BTreeSet<String> {
        &self.active
    }

    /// Takes the active alarms as they are stored.
    pub fn set_active(&mut self, active: BTreeSet<String>) {
        self.waiting.retain(|key, _| !active.contains(key));
        self.cleared.extend(self.active.difference(&active).cloned());
        self.active = active;
    }

    /// Raises the alarms of the keys of `returned` that have waited long enough, and clears those of the others that `clears`.
    pub fn step<T>(
        &mut self,
        run: Run,
        returned: &BTreeMap<String, T>,
        clears: &dyn Fn(&str) -> bool,
    ) -> Vec<Change> {
        let gone = self.active.extract_if(.., |key| !returned.contains_key(key) && clears(key));
        let mut changes = Vec::from_iter(gone.map(|key| Change { key, start_ms: None }));
        let (before, cleared) = (std::mem::take(&mut self.waiting), std::mem::take(&mut self.cleared));
        for key in returned.keys() {
            if self.active.contains(key) {
                continue;
            }
            let waiting = before.get(key).map_or(Waiting { start_ms: run.time_ms, held_ms: 0 }, |it| {
                Waiting { held_ms: it.held_ms.saturating_add(run.passed_ms), ..*it }
            });
            if waiting.held_ms >= self.duration_ms || cleared.contains(key) {
                self.active.insert(key.clone());
                changes.push(Change { key: key.clone(), start_ms: Some(waiting.start_ms.min(run.time_ms)) });
            } else {
                self.waiting.insert(key.clone(), waiting);
            }
        }
        changes
    }
}
