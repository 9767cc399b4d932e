//! The state of one table, as checkpoints store it.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::alerts::transition::{Position, Transition};

/// What the table of alarms says about a table when the alert starts.
#[derive(Clone, Copy, Debug)]
pub(in crate::alerts) enum LastAlarm {
    Active(Position),
    Cleared(Position),
    /// By a user or a chain, at this time.
    ClearedByOther(i64),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Phase {
    #[default]
    Normal,
    /// The duration counts from `since_ns`. For a condition, `ticks` and `values` are those of its first true reading.
    Waiting {
        since_ns: i64,
        ticks: i64,
        values: String,
    },
    Firing,
}

/// Its serialized form is that of release 0.3.0.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::alerts) struct Table {
    pub(super) name: Arc<str>,
    /// The time of its last reading.
    pub newest_ticks: Option<i64>,
    /// Of that reading.
    pub(super) position: Position,
    pub(super) phase: Phase,
    #[serde(skip)]
    pub detail: Detail,
    /// Set if its alarm may be active: the count of foreign clears at which that was certain.
    #[serde(skip)]
    pub(super) alarm: Option<u64>,
    /// Whether only history has raised that alarm.
    #[serde(skip)]
    pub(super) is_history: bool,
    /// The time of its last reading that would clear an alarm.
    #[serde(skip)]
    pub(super) clear_ticks: Option<i64>,
    #[serde(skip)]
    pub(super) last_alarm: Option<LastAlarm>,
    /// Its entry among the timers, which may precede the deadline.
    #[serde(skip)]
    pub(super) timer_ns: Option<i64>,
}

/// The stored state that release 0.3.0 lacks.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::alerts) struct Detail {
    /// While it waits, the outages since its first true reading in which it has no reading.
    pub(super) unobserved_ns: i64,
    /// How old its last reading was on arrival.
    pub(super) age_ms: i64,
    /// While it fires, the start of its alarm, if that is known.
    pub(super) start_ms: Option<i64>,
    /// The last change that a pause holds back.
    pub(super) held: Option<Box<Change>>,
}

/// A [`Transition`] without its table.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Change {
    pub position: Position,
    pub start_ms: Option<i64>,
    pub values: String,
    pub ticks: Option<i64>,
    pub time_ms: i64,
    pub age_ms: i64,
}

impl Table {
    /// Its name and the position of its last row, if its alarm has been raised.
    pub fn firing(&self) -> Option<(&str, Position)> {
        let held = self.detail.held.as_ref();
        let is_raised = held.map_or(self.phase == Phase::Firing, |held| held.start_ms.is_none());
        is_raised.then_some((&*self.name, self.position))
    }

    /// Whether a pause holds back the raise of an alarm that is not active yet. Each pause starts the alert again.
    pub(super) fn holds_new_alarm(&self) -> bool {
        self.detail.held.as_ref().is_some_and(|held| held.start_ms.is_some())
            && !matches!(self.last_alarm, Some(LastAlarm::Active(_)))
    }

    /// Whether the alarms already show what happened at this position and time.
    pub(super) fn is_repeat(&self, position: Position, time_ns: i64) -> bool {
        match self.last_alarm {
            Some(LastAlarm::Active(last) | LastAlarm::Cleared(last)) => position <= last,
            Some(LastAlarm::ClearedByOther(cleared_ns)) => time_ns < cleared_ns,
            None => false,
        }
    }

    /// Whether what happened at this position has cleared its last alarm.
    pub(super) fn was_cleared_at(&self, position: Position) -> bool {
        matches!(self.last_alarm, Some(LastAlarm::Cleared(last)) if last == position)
    }

    /// Whether the alarms lack the silence that began at this position and time. The row that clears one begins the next.
    pub(super) fn is_new_silence(&self, position: Position, since_ns: i64) -> bool {
        !self.is_repeat(position, since_ns) || self.was_cleared_at(position)
    }

    pub(super) fn transition(&self, change: Change) -> Transition {
        let Change { position, start_ms, values, ticks, time_ms, age_ms } = change;
        let table = Arc::clone(&self.name);
        Transition { table, position, start_ms, values, ticks, time_ms, age_ms, tags: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_bytes() {
        let phase = Phase::Waiting { since_ns: 1, ticks: 2, values: "{}".into() };
        let position = Position(5);
        let table = Table { name: "t".into(), newest_ticks: Some(3), position, phase, ..Table::default() };
        assert_eq!(postcard::to_vec(&table).unwrap(), b"\x01t\x01\x06\x05\x01\x02\x04\x02{}");

        let held =
            Change { position, start_ms: Some(4), values: "v".into(), ticks: None, time_ms: 6, age_ms: 7 };
        let detail = Detail { unobserved_ns: 1, age_ms: 2, start_ms: Some(3), held: Some(Box::new(held)) };
        assert_eq!(postcard::to_vec(&detail).unwrap(), [2, 4, 1, 6, 1, 5, 1, 8, 1, b'v', 0, 12, 14]);
    }
}
