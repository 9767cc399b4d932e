//! Moves one table between its phases, keeps its timer, and collects the changes of its alarm.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::Precision;

use super::table::{Change, Phase, Table};
use super::uptime::Uptime;
use crate::alerts::transition::{HISTORY_AGE_MS, Transition};

#[derive(Clone, Copy, Debug)]
pub(in crate::alerts) struct Rule {
    pub is_no_data: bool,
    /// Whether it has CLEAR WHEN, so that an alarm can outlast its condition.
    pub has_clear: bool,
    pub duration_ns: i64,
    pub precision: Precision,
}

/// All of the machine but its tables, so that one of those can be borrowed meanwhile.
pub(super) struct Phases {
    pub rule: Rule,
    pub uptime: Uptime,
    pub timers: BTreeSet<(i64, Arc<str>)>,
    /// No wait began after this time.
    pub last_since_ns: i64,
    pub foreign_clears: u64,
    /// The changes that are caused before this time are held back.
    pub paused_until_ns: Option<i64>,
    pub transitions: Vec<Transition>,
}

impl Phases {
    /// Returns the previous phase.
    pub fn enter(&mut self, table: &mut Table, phase: Phase) -> Phase {
        let previous = std::mem::replace(&mut table.phase, phase);
        (table.detail.unobserved_ns, table.detail.start_ms) = (0, None);
        self.schedule(table);
        previous
    }

    /// Sets the timer to the earliest possible deadline. Most are cancelled, so the exact one is computed only then.
    pub fn schedule(&mut self, table: &mut Table) {
        let timer_ns = match table.phase {
            Phase::Waiting { since_ns, .. } => {
                self.last_since_ns = self.last_since_ns.max(since_ns);
                Some(since_ns.saturating_add(self.rule.duration_ns))
            }
            Phase::Normal | Phase::Firing => None,
        };
        self.set_timer(table, timer_ns);
    }

    /// Fires if the duration has passed by `now_ns`. Afterwards, the table's timer is later than that.
    ///
    /// A wait goes on until a pause ends, because the alert may get another duration before.
    pub fn fire_if_due(&mut self, table: &mut Table, now_ns: i64) {
        if let Phase::Waiting { since_ns, .. } = table.phase
            && table.timer_ns.is_some_and(|timer_ns| timer_ns <= now_ns)
        {
            if let Some(until_ns) = self.paused_until_ns
                && now_ns < until_ns
            {
                self.set_timer(table, Some(until_ns));
                return;
            }
            match self.uptime.deadline_ns(since_ns, self.rule.duration_ns) {
                deadline_ns if deadline_ns <= now_ns => self.fire(table, deadline_ns),
                deadline_ns => self.set_timer(table, Some(deadline_ns)),
            }
        }
    }

    /// Ends a wait at `at_ns` by raising the alarm, as of the table's last reading.
    pub fn fire(&mut self, table: &mut Table, at_ns: i64) {
        debug_assert!(matches!(table.phase, Phase::Waiting { .. }), "only a table that waits fires");
        let Phase::Waiting { ticks, values, .. } = self.enter(table, Phase::Firing) else { return };
        let position = table.position;
        let change = if self.rule.is_no_data {
            let (time_ms, ticks) = (to_ms(at_ns), table.newest_ticks);
            Change { position, start_ms: Some(time_ms), values, ticks, time_ms, age_ms: 0 }
        } else {
            let (start_ms, time_ms) = (Some(self.ms(ticks)), self.ms(table.newest_ticks.unwrap_or(ticks)));
            Change { position, start_ms, values, ticks: Some(ticks), time_ms, age_ms: table.detail.age_ms }
        };
        table.detail.start_ms = change.start_ms;
        if self.rule.is_no_data || !table.is_repeat(position, at_ns) {
            self.change(table, change, at_ns);
        }
    }

    /// Raises or clears the alarm because of what happened at `at_ns`, or holds that back.
    pub fn change(&mut self, table: &mut Table, mut change: Change, at_ns: i64) {
        table.alarm = change.start_ms.map(|_| self.foreign_clears);
        table.is_history = change.age_ms > HISTORY_AGE_MS;
        if self.paused_until_ns.is_some_and(|until_ns| at_ns < until_ns) {
            let first_start_ms = table.detail.held.as_ref().and_then(|held| held.start_ms);
            change.start_ms = change.start_ms.map(|start_ms| first_start_ms.unwrap_or(start_ms));
            table.detail.held = Some(Box::new(change));
        } else {
            self.release(table);
            self.transitions.push(table.transition(change));
        }
    }

    /// Makes the change that a pause has held back.
    pub fn release(&mut self, table: &mut Table) {
        if let Some(held) = table.detail.held.take() {
            self.transitions.push(table.transition(*held));
        }
    }

    pub fn ms(&self, ticks: i64) -> i64 {
        self.rule.precision.convert(ticks, Precision::Ms)
    }

    fn set_timer(&mut self, table: &mut Table, timer_ns: Option<i64>) {
        if let Some(previous_ns) = std::mem::replace(&mut table.timer_ns, timer_ns) {
            self.timers.remove(&(previous_ns, Arc::clone(&table.name)));
        }
        self.timers.extend(timer_ns.map(|timer_ns| (timer_ns, Arc::clone(&table.name))));
    }
}

pub(super) fn to_ms(ns: i64) -> i64 {
    Precision::Ms.ticks_from_ns(ns)
}
