//! The state of each table that an alert watches, and the changes of alarms that follow from it. Does no I/O.
//!
//! After a crash it starts from a checkpoint and reads some rows again. Each alarm records the [`Position`] of the row that
//! changed it, so those rows restore the state without changing an alarm twice.

#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap};
use std::ops::RangeInclusive;
use std::sync::Arc;

use model::{Precision, Version};
use serde::{Deserialize, Serialize};

/// A row that is this close to its receive time replaces one that is further in the future.
const CURRENT_NS: i64 = 600_000_000_000;
const ROW_BITS: u32 = 24;

/// A version and a row of that WAL record. It rises for each table, also across splits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Position(pub u64);

impl Position {
    pub fn new(version: Version, row: usize) -> Self {
        Self(version.0.saturating_mul(1 << ROW_BITS) | (row as u64).min((1 << ROW_BITS) - 1))
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Rule {
    pub is_no_data: bool,
    pub duration_ns: i64,
    pub precision: Precision,
}

/// A row of a table.
#[derive(Clone, Copy, Debug)]
pub(super) struct Row<'a> {
    pub table: &'a str,
    pub ticks: i64,
    pub position: Position,
    pub received_ns: i64,
}

/// A change of a table's alarm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Transition {
    pub table: Arc<str>,
    pub position: Position,
    /// The start of the alarm to raise. `None` clears it.
    pub start_ms: Option<i64>,
    /// The values of the row as JSON, or empty.
    pub values: String,
    /// The timestamp of the row, if there is one.
    pub ticks: Option<i64>,
}

/// What the table of alarms says about a table when the alert starts.
#[derive(Clone, Copy, Debug)]
pub(super) enum LastAlarm {
    Active(Position),
    Cleared(Position),
    /// By a user or a chain, at this time.
    ClearedByOther(i64),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    #[default]
    Normal,
    /// The duration counts from `since_ns`. For a condition, `ticks` and `values` are those of its first true row.
    Waiting {
        since_ns: i64,
        ticks: i64,
        values: String,
    },
    Firing,
}

/// The state of one table. Checkpoints store it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Table {
    name: Arc<str>,
    newest_ticks: Option<i64>,
    /// Of the last row that counted.
    position: Position,
    phase: Phase,
    /// Set if its alarm may be active: the count of foreign clears at which that was certain.
    #[serde(skip)]
    alarm: Option<u64>,
    #[serde(skip)]
    last_alarm: Option<LastAlarm>,
    /// Its entry among the timers. For NO DATA, that may precede the deadline.
    #[serde(skip)]
    timer_ns: Option<i64>,
}

impl Table {
    /// A table whose stored rows end at `newest_ticks`.
    pub fn new(name: &str, newest_ticks: Option<i64>) -> Self {
        Self { name: name.into(), newest_ticks, ..Self::default() }
    }

    /// Its name and the position of its last row, if the alert has fired for it.
    pub fn firing(&self) -> Option<(&str, Position)> {
        (self.phase == Phase::Firing).then_some((&*self.name, self.position))
    }

    /// Whether the alarms already show what happened at this position and time.
    fn is_repeat(&self, position: Position, time_ns: i64) -> bool {
        match self.last_alarm {
            Some(LastAlarm::Active(last) | LastAlarm::Cleared(last)) => position <= last,
            Some(LastAlarm::ClearedByOther(cleared_ns)) => time_ns < cleared_ns,
            None => false,
        }
    }

    fn is_late(&self, row: &Row<'_>, precision: Precision) -> bool {
        self.newest_ticks.is_some_and(|newest| {
            let at = |offset_ns| precision.ticks_from_ns(row.received_ns.saturating_add(offset_ns));
            // Otherwise one row from a wrong clock would hide all later ones.
            row.ticks < newest
                && !(newest > at(CURRENT_NS) && (at(-CURRENT_NS)..=at(CURRENT_NS)).contains(&row.ticks))
        })
    }

    fn transition(&self, start_ms: Option<i64>, ticks: Option<i64>, values: String) -> Transition {
        Transition { table: Arc::clone(&self.name), position: self.position, start_ms, values, ticks }
    }
}

pub(super) struct Machine {
    tables: HashMap<Arc<str>, Table>,
    shared: Shared,
}

/// All but the tables, so that one of them can be borrowed meanwhile.
struct Shared {
    rule: Rule,
    timers: BTreeSet<(i64, Arc<str>)>,
    /// No silence counts from before this time.
    resumed_ns: i64,
    foreign_clears: u64,
    transitions: Vec<Transition>,
}

impl Machine {
    /// Starts from the tables of a checkpoint, and the alarms that are active or were cleared since then.
    pub fn new(rule: Rule, tables: Vec<Table>, alarms: Vec<(String, LastAlarm)>, now_ns: i64) -> Self {
        let mut tables = HashMap::from_iter(tables.into_iter().map(|table| (Arc::clone(&table.name), table)));
        for (name, last) in alarms {
            let table = entry(&mut tables, &name);
            table.last_alarm = Some(last);
            // No count matches, so the next true row checks the alarm.
            table.alarm = matches!(last, LastAlarm::Active(_)).then_some(u64::MAX);
            if rule.is_no_data {
                table.phase =
                    if matches!(last, LastAlarm::Cleared(_)) { silent(now_ns) } else { Phase::Firing };
            }
        }
        let mut shared = Shared {
            rule,
            timers: BTreeSet::new(),
            resumed_ns: now_ns,
            foreign_clears: 0,
            transitions: Vec::new(),
        };
        tables.values_mut().for_each(|table| shared.schedule(table));
        Self { tables, shared }
    }

    /// Sets the count of alarms that others have cleared. After it changes, the next true row of each table raises its
    /// alarm again, which has no effect if that is still active.
    pub const fn set_foreign_clears(&mut self, count: u64) {
        self.shared.foreign_clears = count;
    }

    /// Makes a table's next row or its DROP give a transition, also if somebody else has cleared its alarm.
    pub fn assume_alarm(&mut self, name: &str) {
        if let Some(table) = self.tables.get_mut(name) {
            table.alarm = Some(u64::MAX);
        }
    }

    /// Takes a row in which the condition is not NULL. `values` encodes it.
    pub fn read(&mut self, row: Row<'_>, holds: bool, values: &dyn Fn() -> String) {
        let Self { tables, shared } = self;
        let table = match tables.get_mut(row.table) {
            Some(table) => table,
            None => entry(tables, row.table),
        };
        shared.fire_if_due(table, row.received_ns);
        let Rule { duration_ns, precision, .. } = shared.rule;
        if table.is_late(&row, precision) {
            return;
        }
        (table.newest_ticks, table.position) = (Some(row.ticks), row.position);
        let is_new = !table.is_repeat(row.position, row.received_ns);
        if !holds {
            shared.enter(table, Phase::Normal);
            if is_new && table.alarm.take().is_some() {
                shared.transitions.push(table.transition(None, Some(row.ticks), values()));
            }
            return;
        }
        let first_ticks = if let Phase::Waiting { ticks, .. } = table.phase { ticks } else { row.ticks };
        let has_held = row.ticks.saturating_sub(first_ticks) >= precision.ticks_from_ns(duration_ns);
        if has_held || table.phase == Phase::Firing || (is_new && table.alarm.is_some()) {
            shared.enter(table, Phase::Firing);
            if is_new && table.alarm.replace(shared.foreign_clears) != Some(shared.foreign_clears) {
                let start_ms = precision.convert(first_ticks, Precision::Ms);
                shared.transitions.push(table.transition(Some(start_ms), Some(row.ticks), values()));
            }
        } else if table.phase == Phase::Normal {
            shared.enter(
                table,
                Phase::Waiting { since_ns: row.received_ns, ticks: row.ticks, values: values() },
            );
        }
    }

    /// Takes any row, for NO DATA.
    pub fn hear(&mut self, row: Row<'_>) {
        let table = entry(&mut self.tables, row.table);
        table.newest_ticks = table.newest_ticks.max(Some(row.ticks));
        table.position = row.position;
        if !table.is_repeat(row.position, row.received_ns) {
            table.phase = silent(row.received_ns);
            self.shared.schedule(table);
            if table.alarm.take().is_some() {
                self.shared.transitions.push(table.transition(None, Some(row.ticks), String::new()));
            }
        }
    }

    /// Notes that a table exists since `since_ns`. Only NO DATA needs that.
    pub fn add(&mut self, name: &str, since_ns: i64) {
        if self.shared.rule.is_no_data {
            let table = entry(&mut self.tables, name);
            if table.phase == Phase::Normal {
                self.shared.enter(table, silent(since_ns));
            }
        }
    }

    /// Forgets a table that was dropped at `position`, and clears its alarm.
    pub fn drop_table(&mut self, name: &str, position: Position, received_ns: i64) {
        let Some(table) = self.tables.get_mut(name) else { return };
        if !table.is_repeat(position, received_ns) {
            table.position = position;
            self.remove(name);
        } else if !self.shared.rule.is_no_data {
            // The last alarm may be that of a new table with this name.
            table.newest_ticks = None;
            self.shared.enter(table, Phase::Normal);
        }
    }

    /// Forgets the tables that do not exist, and clears their alarms.
    pub fn retain(&mut self, exists: &dyn Fn(&str) -> bool) {
        let gone = BTreeSet::from_iter(self.tables.keys().filter(|name| !exists(name)).cloned());
        gone.iter().for_each(|name| self.remove(name));
    }

    /// The rows of one table or of all were deleted, so they make no later row late.
    pub fn delete(&mut self, name: Option<&str>, ticks: &RangeInclusive<i64>) {
        let forget = |table: &mut Table| {
            table.newest_ticks = table.newest_ticks.filter(|newest| !ticks.contains(newest));
        };
        match name {
            Some(name) => self.tables.get_mut(name).into_iter().for_each(forget),
            None => self.tables.values_mut().for_each(forget),
        }
    }

    /// Raises the alarms that are due. Every row that was received before `until_ns` must have been passed in.
    pub fn expire(&mut self, until_ns: i64) {
        while self.next_timer_ns().is_some_and(|timer_ns| timer_ns <= until_ns) {
            let table = self.shared.timers.pop_first().and_then(|(_, name)| self.tables.get_mut(&name));
            let Some(table) = table else { continue };
            table.timer_ns = None;
            self.shared.fire_if_due(table, until_ns);
            self.shared.schedule(table);
        }
    }

    /// Devices may have been unable to write until now, so each gets the whole duration of NO DATA again.
    pub const fn resume(&mut self, now_ns: i64) {
        self.shared.resumed_ns = now_ns;
    }

    /// When [`Self::expire`] may next have work.
    pub fn next_timer_ns(&self) -> Option<i64> {
        self.shared.timers.first().map(|(timer_ns, _)| *timer_ns)
    }

    /// The tables whose condition holds, but not yet for long enough.
    pub fn pending(&self) -> usize {
        if self.shared.rule.is_no_data { 0 } else { self.shared.timers.len() }
    }

    /// The changes since the last call, in order. They must be applied before the next checkpoint.
    pub fn take_transitions(&mut self) -> Vec<Transition> {
        std::mem::take(&mut self.shared.transitions)
    }

    pub fn tables(&self) -> impl Iterator<Item = &Table> {
        self.tables.values()
    }

    fn remove(&mut self, name: &str) {
        let Some(mut table) = self.tables.remove(name) else { return };
        self.shared.enter(&mut table, Phase::Normal);
        if table.alarm.is_some() {
            self.shared.transitions.push(table.transition(None, None, String::new()));
        }
    }
}

impl Shared {
    fn deadline_ns(&self, table: &Table) -> Option<i64> {
        let Phase::Waiting { since_ns, .. } = table.phase else { return None };
        let since_ns = if self.rule.is_no_data { since_ns.max(self.resumed_ns) } else { since_ns };
        Some(since_ns.saturating_add(self.rule.duration_ns))
    }

    fn schedule(&mut self, table: &mut Table) {
        if table.timer_ns.is_none() {
            table.timer_ns = self.deadline_ns(table);
            self.timers.extend(table.timer_ns.map(|timer_ns| (timer_ns, Arc::clone(&table.name))));
        }
    }

    /// Returns the previous phase.
    fn enter(&mut self, table: &mut Table, phase: Phase) -> Phase {
        if let Some(timer_ns) = table.timer_ns.take() {
            self.timers.remove(&(timer_ns, Arc::clone(&table.name)));
        }
        let previous = std::mem::replace(&mut table.phase, phase);
        self.schedule(table);
        previous
    }

    fn fire_if_due(&mut self, table: &mut Table, now_ns: i64) {
        let Some(deadline_ns) = self.deadline_ns(table).filter(|deadline_ns| *deadline_ns <= now_ns) else {
            return;
        };
        let Phase::Waiting { ticks, values, .. } = self.enter(table, Phase::Firing) else { return };
        let (start_ms, ticks) = match self.rule.is_no_data {
            true => (Precision::Ns.convert(deadline_ns, Precision::Ms), table.newest_ticks),
            false if table.is_repeat(table.position, deadline_ns) => return,
            false => (self.rule.precision.convert(ticks, Precision::Ms), Some(ticks)),
        };
        table.alarm = Some(self.foreign_clears);
        self.transitions.push(table.transition(Some(start_ms), ticks, values));
    }
}

/// The phase of a table under NO DATA whose last row came at `since_ns`.
const fn silent(since_ns: i64) -> Phase {
    Phase::Waiting { since_ns, ticks: 0, values: String::new() }
}

fn entry<'a>(tables: &'a mut HashMap<Arc<str>, Table>, name: &str) -> &'a mut Table {
    let name = tables.get(name).map_or_else(|| Arc::from(name), |table| Arc::clone(&table.name));
    tables.entry(Arc::clone(&name)).or_insert_with(|| Table { name, ..Table::default() })
}
