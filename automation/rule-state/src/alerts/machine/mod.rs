//! The state of each table that an alert watches, and the changes of alarms that follow from its readings. Does no I/O.
//!
//! After a crash it starts from a checkpoint and reads some rows again. Each alarm records the [`Position`] of the row that
//! changed it, so those rows restore the state without changing an alarm twice.

mod phases;
mod table;
#[cfg(test)]
mod tests;
mod uptime;

use std::collections::{BTreeSet, HashMap};
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use model::Precision;
use model::cold::ColdSort as _;
use query::topic::Verdict;

pub(super) use self::phases::Rule;
use self::phases::{Phases, to_ms};
use self::table::{Change, Phase};
pub(super) use self::table::{Detail, LastAlarm, Table};
use self::uptime::Dated;
pub(super) use self::uptime::Uptime;
use super::transition::{HISTORY_AGE_MS, Position, Transition};

/// A row that is further ahead of its receive time is a future row.
pub(super) const AHEAD_MAX_NS: i64 = 60_000_000_000;

/// A reading of a table. Late rows do not get here, and a future row has its receive time as `ticks`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Row<'a> {
    pub table: &'a str,
    pub ticks: i64,
    pub position: Position,
    pub received_ns: i64,
}

pub(super) struct Machine {
    tables: HashMap<Arc<str>, Table>,
    /// The last alarms of the tables that [`Self::retain`] has removed, whose rows may yet be read again.
    removed: HashMap<Arc<str>, LastAlarm>,
    started_ns: i64,
    phases: Phases,
}

impl Machine {
    /// Starts from the tables of a checkpoint, and the alarms that are active or were cleared since then.
    pub fn new(rule: Rule, tables: Vec<Table>, alarms: Vec<(String, LastAlarm)>, now_ns: i64) -> Self {
        let mut tables = HashMap::from_iter(tables.into_iter().map(|table| (Arc::clone(&table.name), table)));
        for (name, last) in alarms {
            recover(entry(&mut tables, &mut HashMap::new(), &name), last, rule, now_ns);
        }
        let mut phases = Phases {
            rule,
            uptime: Uptime::default(),
            timers: BTreeSet::new(),
            last_since_ns: i64::MIN,
            foreign_clears: 0,
            paused_until_ns: None,
            transitions: Vec::new(),
        };
        for table in tables.values_mut() {
            wait_again(table, rule, now_ns);
            if let Some(held) = &table.detail.held {
                table.alarm = held.start_ms.map(|_| u64::MAX);
            }
            // Release 0.3.0 stored the timestamp of a future row.
            if let Phase::Waiting { since_ns, ticks, .. } = &mut table.phase
                && *ticks > rule.precision.ticks_from_ns(since_ns.saturating_add(AHEAD_MAX_NS))
            {
                *ticks = rule.precision.ticks_from_ns(*since_ns);
                table.newest_ticks = Some(*ticks);
            }
            phases.schedule(table);
        }
        Self { tables, removed: HashMap::new(), started_ns: now_ns, phases }
    }

    /// Sets the count of alarms that others have cleared. After it changes, the next true row of each table raises its
    /// alarm again, which has no effect if that is still active.
    pub const fn set_foreign_clears(&mut self, count: u64) {
        self.phases.foreign_clears = count;
    }

    pub fn set_uptime(&mut self, uptime: Uptime) {
        self.phases.uptime = uptime;
        self.tables.values_mut().for_each(|table| self.phases.schedule(table));
    }

    pub fn set_outages(&mut self, outages: &[Range<i64>]) {
        self.set_uptime(self.phases.uptime.with_outages(outages));
    }

    /// Holds back the changes that are caused before `until_ns`. Then [`Self::fire_timers`] makes the last one of each table.
    /// Outside the alert's hours, it begins the silence again instead of raising an alarm.
    pub const fn pause(&mut self, until_ns: i64) {
        self.phases.paused_until_ns = Some(until_ns);
    }

    pub const fn paused_until_ns(&self) -> Option<i64> {
        self.phases.paused_until_ns
    }

    /// Makes a table's next row or its DROP give a transition, also if somebody else has cleared its alarm.
    pub fn assume_alarm(&mut self, name: &str) {
        if let Some(table) = self.tables.get_mut(name) {
            table.alarm = Some(u64::MAX);
        }
    }

    /// Takes a reading on which the condition has a verdict. `values` encodes it.
    pub fn read(&mut self, row: Row<'_>, verdict: Verdict, values: &dyn Fn() -> String) {
        let holds = verdict == Verdict::Raise;
        let Self { tables, removed, phases, .. } = self;
        let table = match tables.get_mut(row.table) {
            Some(table) => table,
            None => entry(tables, removed, row.table),
        };
        phases.fire_if_due(table, row.received_ns);
        let has_held = has_held(phases, table, row);
        if has_held && !holds && matches!(table.phase, Phase::Waiting { .. }) {
            phases.fire(table, row.received_ns);
        }
        let time_ms = phases.ms(row.ticks);
        let age_ms = to_ms(row.received_ns).saturating_sub(time_ms).max(0);
        (table.newest_ticks, table.position, table.detail.age_ms) = (Some(row.ticks), row.position, age_ms);
        let is_new = !table.is_repeat(row.position, row.received_ns);
        let change = |start_ms: Option<i64>, time_ms: i64| Change {
            position: row.position,
            start_ms,
            values: values(),
            ticks: Some(row.ticks),
            time_ms,
            age_ms,
        };
        // If a user may have cleared an alarm that has outlasted its condition, the next one must wait again.
        let has_alarm =
            table.alarm.is_some_and(|count| !phases.rule.has_clear || count == phases.foreign_clears);
        if verdict == Verdict::Keep {
            // An alarm that a pause holds back keeps its start.
            if table.phase != Phase::Firing || table.detail.held.is_none() {
                phases.enter(table, Phase::Normal);
            }
        } else if !holds {
            let end_ms = table.detail.start_ms.map_or(time_ms, |start_ms| start_ms.max(time_ms));
            table.clear_ticks = Some(row.ticks);
            phases.enter(table, Phase::Normal);
            if is_new && table.alarm.is_some() {
                phases.change(table, change(None, end_ms), row.received_ns);
            }
        } else if has_held || table.phase == Phase::Firing || (is_new && has_alarm) {
            let start_ms =
                if let Phase::Waiting { ticks, .. } = table.phase { phases.ms(ticks) } else { time_ms };
            if table.phase != Phase::Firing {
                phases.enter(table, Phase::Firing);
                table.detail.start_ms = Some(start_ms);
            }
            let announces = table.is_history && age_ms <= HISTORY_AGE_MS;
            if is_new && (announces || table.alarm != Some(phases.foreign_clears)) {
                phases.change(table, change(Some(start_ms), time_ms), row.received_ns);
            }
        } else if let Phase::Waiting { ticks, .. } = &mut table.phase {
            // An older reading can follow a future row.
            *ticks = row.ticks.min(*ticks);
        } else {
            phases.enter(
                table,
                Phase::Waiting { since_ns: row.received_ns, ticks: row.ticks, values: values() },
            );
        }
    }

    /// Takes a reading for NO DATA.
    pub fn hear(&mut self, row: Row<'_>) {
        let (table, phases) = (entry(&mut self.tables, &mut self.removed, row.table), &mut self.phases);
        phases.fire_if_due(table, row.received_ns);
        (table.newest_ticks, table.position) = (Some(row.ticks), row.position);
        if table.is_new_silence(row.position, row.received_ns) {
            phases.enter(table, silent(row.received_ns));
        }
        if table.alarm.is_some() && !table.is_repeat(row.position, row.received_ns) {
            phases.change(table, clear(row.position, Some(row.ticks), row.received_ns), row.received_ns);
        }
    }

    /// Notes that a table is watched since `since_ns`. Only NO DATA needs that.
    pub fn add(&mut self, name: &str, since_ns: i64) {
        if self.phases.rule.is_no_data {
            let table = entry(&mut self.tables, &mut self.removed, name);
            if table.phase == Phase::Normal && (table.last_alarm.is_none() || since_ns >= self.started_ns) {
                self.phases.enter(table, silent(since_ns));
            }
        }
    }

    /// Notes a row that was stored before the alert.
    pub fn seed(&mut self, name: &str, ticks: i64) {
        let table = entry(&mut self.tables, &mut self.removed, name);
        table.newest_ticks = table.newest_ticks.max(Some(ticks));
    }

    /// The time of a table's last reading.
    pub fn newest_ticks(&self, name: &str) -> Option<i64> {
        self.tables.get(name)?.newest_ticks
    }

    /// The timestamp at which a table's wait began.
    pub fn waits_since(&self, name: &str) -> Option<i64> {
        if let Phase::Waiting { ticks, .. } = self.tables.get(name)?.phase { Some(ticks) } else { None }
    }

    /// Moves the start of a wait that began within `held` to the start of that. With `raised_by`, a table without an alarm
    /// gets such a wait too, because its readings may only have kept that alarm, unless its last reading, or one from
    /// the end of `held` on, has ended it. Returns whether it has changed.
    pub fn backdate(&mut self, name: &str, held: RangeInclusive<i64>, raised_by: Option<&str>) -> bool {
        let Some(table) = self.tables.get_mut(name) else { return false };
        let (start, to_ns) =
            (*held.start(), |ticks| self.phases.rule.precision.convert(ticks, Precision::Ns));
        let (since_ns, values) = match (&table.phase, raised_by) {
            (Phase::Waiting { since_ns, ticks, values }, _) if held.contains(ticks) => {
                (since_ns.saturating_sub(to_ns(ticks.saturating_sub(start))), raised_by.unwrap_or(values))
            }
            (Phase::Normal | Phase::Waiting { .. }, Some(values))
                if table.alarm.is_none() && table.clear_ticks < table.newest_ticks.min(Some(*held.end())) =>
            {
                (to_ns(start), values)
            }
            _ => return false,
        };
        table.phase = Phase::Waiting { since_ns, ticks: start, values: values.to_owned() };
        self.phases.schedule(table);
        true
    }

    /// Forgets a table that is no longer watched from `position` on, and clears its alarm.
    pub fn drop_table(&mut self, name: &str, position: Position, received_ns: i64) {
        let table = entry(&mut self.tables, &mut self.removed, name);
        self.phases.fire_if_due(table, received_ns);
        if !table.is_repeat(position, received_ns) || table.was_cleared_at(position) {
            table.position = position;
            self.remove(name, received_ns);
        } else if !self.phases.rule.is_no_data {
            // The last alarm may be that of a new table with this name.
            table.newest_ticks = None;
            self.phases.enter(table, Phase::Normal);
        }
    }

    /// Forgets the tables that are not watched, and clears their alarms.
    pub fn retain(&mut self, is_watched: &dyn Fn(&str) -> bool, now_ns: i64) {
        for name in BTreeSet::from_iter(self.tables.keys().filter(|name| !is_watched(name)).cloned()) {
            if let Some(last) = self.remove(&name, now_ns) {
                self.removed.insert(name, last);
            }
        }
    }

    /// The rows of one table or of all were deleted. That ends a wait whose true readings are all among them, and such
    /// an alarm that a pause holds back.
    pub fn delete(&mut self, name: Option<&str>, deleted: &RangeInclusive<i64>, received_ns: i64) {
        let phases = &mut self.phases;
        let is_paused = phases.paused_until_ns.is_some_and(|until_ns| received_ns < until_ns);
        let first_ms = phases.ms(*deleted.start());
        let forget = |table: &mut Table| {
            phases.fire_if_due(table, received_ns);
            let ends_wait = matches!(table.phase, Phase::Waiting { ticks, .. } if deleted.contains(&ticks));
            let ends_held = is_paused && table.holds_new_alarm() && table.detail.start_ms >= Some(first_ms);
            if !phases.rule.is_no_data
                && (ends_wait || ends_held)
                && table.newest_ticks.is_some_and(|newest| deleted.contains(&newest))
            {
                if ends_held {
                    (table.alarm, table.detail.held) = (None, None);
                }
                phases.enter(table, Phase::Normal);
            }
        };
        match name {
            Some(name) => self.tables.get_mut(name).into_iter().for_each(forget),
            None => self.tables.values_mut().for_each(forget),
        }
    }

    /// Raises the alarms that are due. Every row that was received before `until_ns` must have been passed in.
    pub fn fire_timers(&mut self, until_ns: i64) {
        let Self { tables, phases, .. } = self;
        while phases.timers.first().is_some_and(|(timer_ns, _)| *timer_ns <= until_ns) {
            let table = phases.timers.pop_first().and_then(|(_, name)| tables.get_mut(&name));
            debug_assert!(table.is_some(), "a timer belongs to a table");
            if let Some(table) = table {
                phases.fire_if_due(table, until_ns);
            }
        }
        if phases.paused_until_ns.take_if(|end_ns| *end_ns <= until_ns).is_some() {
            let mut held = Vec::from_iter(tables.values_mut().filter(|table| table.detail.held.is_some()));
            held.cold_sort_by(|a, b| a.name.cmp(&b.name));
            let is_in_hours = phases.uptime.is_in_hours(until_ns);
            for table in held {
                if !is_in_hours && table.detail.held.take_if(|held| held.start_ms.is_some()).is_some() {
                    phases.enter(table, silent(until_ns));
                }
                phases.release(table);
            }
        }
    }

    /// Begins the waits again that began in the future, because the clock has been set back. Returns whether it may have.
    pub fn rewind(&mut self, now_ns: i64) -> bool {
        let Self { tables, phases, .. } = self;
        if phases.last_since_ns <= now_ns.saturating_add(AHEAD_MAX_NS) {
            return false;
        }
        phases.last_since_ns = now_ns;
        let now_ticks = phases.rule.precision.ticks_from_ns(now_ns);
        for table in tables.values_mut() {
            if let Phase::Waiting { since_ns, ticks, .. } = &mut table.phase
                && *since_ns > now_ns
            {
                (*since_ns, *ticks) = (now_ns, now_ticks.min(*ticks));
                phases.schedule(table);
            }
        }
        true
    }

    /// When [`Self::fire_timers`] may next have work.
    pub fn next_timer_ns(&self) -> Option<i64> {
        let first_ns = self.phases.timers.first().map(|(timer_ns, _)| *timer_ns);
        first_ns.into_iter().chain(self.phases.paused_until_ns).min()
    }

    /// How many tables wait for the duration.
    pub fn waiting(&self) -> usize {
        self.phases.timers.len()
    }

    /// The changes since the last call, in order. They must be applied before the next checkpoint.
    pub fn take_transitions(&mut self) -> Vec<Transition> {
        std::mem::take(&mut self.phases.transitions)
    }

    pub fn tables(&self) -> impl Iterator<Item = &Table> {
        self.tables.values()
    }

    /// A pause does not hold this clear back, because no state is left for it.
    fn remove(&mut self, name: &str, at_ns: i64) -> Option<LastAlarm> {
        let mut table = self.tables.remove(name)?;
        self.phases.enter(&mut table, Phase::Normal);
        if table.alarm.is_some() || table.detail.held.is_some() {
            let position = match table.last_alarm {
                Some(LastAlarm::Active(last)) => table.position.max(last),
                _ => table.position,
            };
            self.phases.transitions.push(table.transition(clear(position, None, at_ns)));
        }
        table.last_alarm
    }
}

/// Makes a table of a checkpoint forget the verdicts of a replaced condition. Its alarm stays until the next verdict,
/// unless a pause holds back its clear and the alert still has a condition.
pub(super) fn forget_verdicts(table: &mut Table, is_no_data: bool) {
    let held = table.detail.held.take().filter(|held| held.start_ms.is_none() && !is_no_data);
    (table.phase, table.detail) = (Phase::Normal, Detail { held, ..Detail::default() });
}

/// Takes back a raise that a pause holds back, if the alert has since got a duration that its readings do not span.
fn wait_again(table: &mut Table, rule: Rule, now_ns: i64) {
    if rule.is_no_data || rule.duration_ns == 0 || table.alarm.is_some() {
        return;
    }
    let Some(start_ms) = table.detail.start_ms else { return };
    let start_ns = Precision::Ms.convert(start_ms, Precision::Ns);
    let newest_ns = table.newest_ticks.map_or(start_ns, |ticks| rule.precision.convert(ticks, Precision::Ns));
    if newest_ns.saturating_sub(start_ns) < rule.duration_ns
        && let Some(held) = table.detail.held.take_if(|held| held.start_ms.is_some())
    {
        let ticks = Precision::Ms.convert(start_ms, rule.precision);
        let arrival_ns = start_ns.saturating_add(Precision::Ms.convert(table.detail.age_ms, Precision::Ns));
        table.phase = Phase::Waiting { since_ns: arrival_ns.min(now_ns), ticks, values: held.values };
        table.detail.start_ms = None;
    }
}

/// Brings a table of a checkpoint in line with its last alarm.
fn recover(table: &mut Table, last: LastAlarm, rule: Rule, now_ns: i64) {
    table.last_alarm = Some(match last {
        // The clock may have been set back since.
        LastAlarm::ClearedByOther(cleared_ns) => LastAlarm::ClearedByOther(cleared_ns.min(now_ns)),
        LastAlarm::Active(_) | LastAlarm::Cleared(_) => last,
    });
    // No count matches, so the next true row checks the alarm.
    table.alarm = matches!(last, LastAlarm::Active(_)).then_some(u64::MAX);
    let is_made = |held: &Change| {
        let time_ns = Precision::Ms.convert(held.time_ms, Precision::Ns);
        table.is_repeat(held.position, time_ns)
            && !(held.start_ms.is_some() && table.was_cleared_at(held.position))
    };
    if table.detail.held.as_deref().is_some_and(is_made) {
        table.detail.held = None;
    }
    let is_current = match table.phase {
        Phase::Waiting { since_ns, .. } => table.is_new_silence(table.position, since_ns),
        Phase::Normal | Phase::Firing => table.detail.held.is_some(),
    };
    if rule.is_no_data && !is_current {
        // The row that has cleared the alarm is read again, and then gives the start of the silence.
        table.phase = if matches!(last, LastAlarm::Cleared(_)) { silent(now_ns) } else { Phase::Firing };
    }
}

/// Whether the condition has held for the duration if it held until the reading `row`.
fn has_held(phases: &Phases, table: &mut Table, row: Row<'_>) -> bool {
    let Rule { duration_ns, precision, .. } = phases.rule;
    let Phase::Waiting { ticks, .. } = table.phase else { return duration_ns == 0 };
    let [first_ns, previous_ns, next_ns] = [ticks, table.newest_ticks.unwrap_or(ticks), row.ticks]
        .map(|it| precision.convert(it, Precision::Ns));
    let age_ns = Precision::Ms.convert(table.detail.age_ms, Precision::Ns);
    let previous = Dated { time_ns: previous_ns, received_ns: previous_ns.saturating_add(age_ns) };
    let next = Dated { time_ns: next_ns, received_ns: row.received_ns };
    let unobserved_ns = &mut table.detail.unobserved_ns;
    *unobserved_ns = unobserved_ns.saturating_add(phases.uptime.unobserved_ns(previous, next));
    next_ns.saturating_sub(first_ns).saturating_sub(*unobserved_ns) >= duration_ns
}

/// The phase of a table under NO DATA whose last row came at `since_ns`.
const fn silent(since_ns: i64) -> Phase {
    Phase::Waiting { since_ns, ticks: 0, values: String::new() }
}

/// A clear that has no verdict.
fn clear(position: Position, ticks: Option<i64>, at_ns: i64) -> Change {
    Change { position, start_ms: None, values: String::new(), ticks, time_ms: to_ms(at_ns), age_ms: 0 }
}

fn entry<'a>(
    tables: &'a mut HashMap<Arc<str>, Table>,
    removed: &mut HashMap<Arc<str>, LastAlarm>,
    name: &str,
) -> &'a mut Table {
    let name = tables.get(name).map_or_else(|| Arc::from(name), |table| Arc::clone(&table.name));
    tables.entry(Arc::clone(&name)).or_insert_with(|| Table {
        last_alarm: removed.remove(&name),
        name,
        ..Table::default()
    })
}
