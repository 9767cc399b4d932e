//! Decides when an alert `WITH ACTIVITY EVENTS` reports that a table has fallen silent or is back. Does no I/O.
//!
//! A table's event is stored after the change of its alarm, and before the next checkpoint. So after a crash or a failed write,
//! the checkpoint and the events since then show what the chains have been told, and the alarms show what is missing.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use model::Precision;
use model::cold::ColdCollect as _;

use super::machine::{LastAlarm, Table};
use super::transition::Transition;

/// The last alarm of a table.
#[derive(Clone, Copy, Debug)]
pub(super) struct StoredAlarm {
    pub state: LastAlarm,
    pub start_ms: i64,
    /// The timestamp of the row that cleared it, or else of the last one before it. `None` if a DROP has cleared it.
    pub row_ms: Option<i64>,
}

/// The content of one event.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ActivityChange {
    pub table: String,
    pub is_active: bool,
    /// The timestamp of its last row, or 0.
    pub row_ms: i64,
    /// When it became inactive, or 0 if that is no longer known.
    pub inactive_ms: i64,
}

/// What the chains have been told. A table without an event counts as active.
pub(super) struct Activity {
    /// The tables whose last event says that they are inactive, and since when.
    inactive: BTreeMap<String, i64>,
    /// Whether the last checkpoint covers all events.
    pub is_saved: bool,
}

impl Activity {
    /// The tables that may have had an event since the checkpoint with `tables`.
    pub fn uncertain(tables: &[Table], alarms: &BTreeMap<String, StoredAlarm>) -> BTreeSet<String> {
        let mut names = BTreeSet::from_iter(alarms.keys().cloned());
        for (name, position) in tables.iter().filter_map(Table::firing) {
            match alarms.get(name).map(|alarm| alarm.state) {
                Some(LastAlarm::Active(raised)) if raised == position => names.remove(name),
                _ => names.insert(name.to_owned()),
            };
        }
        names
    }

    /// Starts from a checkpoint. `logged` has the [uncertain](Self::uncertain) tables that have had an event since then, and
    /// whether the last one says that they are active.
    pub fn recover(
        tables: &[Table],
        alarms: &BTreeMap<String, StoredAlarm>,
        logged: &BTreeMap<String, bool>,
    ) -> Self {
        let mut names = BTreeSet::from_iter(tables.iter().filter_map(Table::firing).map(|(name, _)| name));
        for (name, is_active) in logged {
            if *is_active {
                names.remove(name.as_str());
            } else {
                names.insert(name.as_str());
            }
        }
        let since = |name: &str| (name.to_owned(), alarms.get(name).map_or(0, |alarm| alarm.start_ms));
        Self { inactive: names.into_iter().map(since).cold_collect(), is_saved: logged.is_empty() }
    }

    /// The events for the tables whose last alarm differs from their last event.
    pub fn catch_up(&mut self, alarms: &BTreeMap<String, StoredAlarm>) -> Vec<ActivityChange> {
        let mut missing = Vec::new();
        for (name, alarm) in alarms {
            missing.extend(match alarm.state {
                LastAlarm::Active(_) => self.change(name, Some(alarm.start_ms), alarm.row_ms),
                LastAlarm::Cleared(_) => self.change(name, None, alarm.row_ms),
                // That says nothing about the table.
                LastAlarm::ClearedByOther(_) => None,
            });
        }
        missing
    }

    /// The event that follows a change of an alarm.
    pub fn follow(&mut self, transition: &Transition, precision: Precision) -> Option<ActivityChange> {
        let row_ms = transition.ticks.map(|ticks| precision.convert(ticks, Precision::Ms));
        self.change(&transition.table, transition.start_ms, row_ms)
    }

    /// The tables whose next row needs an event.
    pub fn inactive(&self) -> impl Iterator<Item = &str> {
        self.inactive.keys().map(String::as_str)
    }

    /// With `start_ms` the table is silent. Otherwise it has got a row, or without one it was dropped.
    fn change(&mut self, table: &str, start_ms: Option<i64>, row_ms: Option<i64>) -> Option<ActivityChange> {
        let (inactive_ms, row_ms) = match start_ms {
            Some(_) if self.inactive.contains_key(table) => return None,
            Some(start_ms) => {
                self.inactive.insert(table.to_owned(), start_ms);
                (start_ms, row_ms.unwrap_or(0))
            }
            None => self.inactive.remove(table).zip(row_ms)?,
        };
        self.is_saved = false;
        Some(ActivityChange { table: table.to_owned(), is_active: start_ms.is_none(), row_ms, inactive_ms })
    }
}
