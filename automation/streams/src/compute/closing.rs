//! Which windows each table has yet to pass. A window is open while a table of its partition waits in it.
//!
//! A table passes a time with a later row. With INTERVAL and SESSION, it also passes the clock's time once it is *silent*: its
//! newest timestamp has not advanced for the window's length or gap. WATERMARK delays both.
//!
//! The clock is the receive time that the stream has reached. No checkpoint has this state, so `lookup` finds the newest rows
//! in storage, and silence begins again.

use std::collections::HashMap;
use std::sync::Arc;

use model::Precision;
use model::stream::Straggler;
use query::source::TimeRange;
use query::stream::{Partitioning, StreamPlan, TableGroup, WindowKind};

use super::dirty::{DirtyRange, DirtySet};
use super::ranges::{NONE, RangeSet, hull, range};

const SILENCE_MAX_NS: i64 = 2 * 3_600_000_000_000;
/// A search for silent tables visits all tables, so the next one waits this long for each.
const SEARCH_PAUSE_NS: i64 = 10_000;
/// Further tables share the state of the empty name.
const TABLES_MAX: usize = 1_000_000;
/// A checkpoint names the tables that wait in windows this far behind the clock, so that a restart does not recompute all
/// tables from there.
const STRAGGLING_NS: i64 = 12 * SILENCE_MAX_NS;
const STRAGGLERS_MAX: usize = 256;

/// For INTERVAL its keys are window starts, and otherwise source times.
#[derive(Debug)]
pub(super) struct Closing {
    rule: Rule,
    /// The empty name stands for the source as a whole.
    tables: HashMap<Arc<str>, Table>,
    /// The keys that a table has passed.
    passed: DirtySet,
    /// No waiting key is earlier.
    earliest: Option<i64>,
    clock_ns: i64,
    /// The latest `clock_ns` so far.
    clock_max_ns: i64,
    /// No table passes a key by silence before this time.
    silence_due_ns: i64,
    next_search_ns: i64,
    /// No stored row is newer, unless the stream has noted it or will. `None` before the first lookup.
    pub unnoted_max: Option<i64>,
    pub lookup: Lookup,
}

/// What storage has to tell before a window may close.
#[derive(Debug)]
pub(super) struct Lookup {
    /// The tables whose newest stored row or group is unknown.
    pub tables: Vec<Arc<str>>,
    /// The rows that were noted of them are not older.
    pub tables_from: i64,
    /// Any table may have rows in these times that were not noted.
    pub unnoted: TimeRange,
}

/// The keys in which each partition is open.
pub(super) enum Holds<'a> {
    ByTable(&'a Closing),
    ByGroup(HashMap<TableGroup, RangeSet>),
}

#[derive(Clone, Copy, Debug)]
struct Rule {
    precision: Precision,
    delay_ticks: i64,
    /// With the delay. `None` if only rows close windows.
    silence_ns: Option<i64>,
    gap_ticks: i64,
}

#[derive(Debug)]
struct Table {
    /// Without future rows.
    newest: i64,
    advanced_ns: i64,
    /// Whether no stored row is newer, apart from those that the stream has yet to read.
    is_looked_up: bool,
    group: Option<TableGroup>,
    waiting: RangeSet,
    /// The watermark that passes the first waiting key, or `i64::MAX`.
    first_end: i64,
}

impl Lookup {
    pub const NONE: Self = Self { tables: Vec::new(), tables_from: i64::MAX, unnoted: NONE };

    pub fn is_empty(&self) -> bool {
        self.tables.is_empty() && self.unnoted.is_empty()
    }
}

impl Closing {
    pub fn new(plan: &StreamPlan, delay_ns: i64, gap_ticks: i64) -> Self {
        let precision = plan.precision();
        let length_ticks = match plan.window() {
            WindowKind::Interval => Some(end_of(plan, 0).saturating_sub(plan.first_row_from(0))),
            WindowKind::Session { gap_ticks } => Some(gap_ticks),
            _ => None,
        };
        let silence_ns = length_ticks
            .map(|ticks| ticks.saturating_mul(precision.ns_per_tick()).min(SILENCE_MAX_NS))
            .map(|ns| ns.saturating_add(delay_ns));
        Self {
            rule: Rule { precision, delay_ticks: precision.ticks_from_ns(delay_ns), silence_ns, gap_ticks },
            tables: HashMap::new(),
            passed: DirtySet::default(),
            earliest: None,
            clock_ns: i64::MIN,
            clock_max_ns: i64::MIN,
            silence_due_ns: i64::MAX,
            next_search_ns: i64::MIN,
            unnoted_max: None,
            lookup: Lookup::NONE,
        }
    }

    /// No table has passed this time, if none has a row after `max_time`. It ends with the windows of `last_noted`, because
    /// no table waits yet in the later ones, even if their rows are stored.
    pub fn watermark_max(&self, plan: &StreamPlan, max_time: Option<i64>, last_noted: Option<i64>) -> i64 {
        let clock = self.rule.silence_ns.filter(|_| self.clock_max_ns > i64::MIN);
        let clock = clock.map(|_| self.rule.precision.ticks_from_ns(self.clock_max_ns));
        let passed = max_time.max(clock).map(|time| time.saturating_sub(self.rule.delay_ticks));
        let end = last_noted.map(|last| match last {
            i64::MAX => last,
            _ => end_of(plan, plan.starts(range(last, last)).last_inclusive),
        });
        passed.min(end).unwrap_or(i64::MIN)
    }

    pub const fn earliest(&self) -> Option<i64> {
        self.earliest
    }

    /// The tables that wait far behind the clock, and the earliest waiting key of the others. `None` if there are too many.
    pub fn split_stragglers(&self) -> Option<(Vec<Straggler>, Option<i64>)> {
        let limit = self.rule.precision.ticks_from_ns(self.clock_ns.saturating_sub(STRAGGLING_NS));
        if self.earliest.is_none_or(|earliest| earliest >= limit) {
            return Some((Vec::new(), self.earliest));
        }
        let (mut stragglers, mut earliest) = (Vec::new(), None);
        for (name, table) in &self.tables {
            let TimeRange { first, last_inclusive } = table.waiting.hull();
            if table.first_end >= limit || name.is_empty() {
                earliest = earliest.into_iter().chain((first <= last_inclusive).then_some(first)).min();
            } else if stragglers.len() < STRAGGLERS_MAX {
                stragglers.push(Straggler { table: name.to_string(), first, last_inclusive });
            } else {
                return None;
            }
        }
        stragglers.sort_unstable_by(|left, right| left.table.cmp(&right.table));
        Some((stragglers, earliest))
    }

    /// Lets the windows of a checkpoint wait again.
    pub fn restore(&mut self, plan: &StreamPlan, straggler: &Straggler, now_ns: i64) {
        let keys = range(straggler.first, straggler.last_inclusive);
        self.update(plan, &straggler.table.as_str().into(), keys, |table| table.advanced_ns = now_ns);
        self.lookup.tables_from = self.lookup.tables_from.min(plan.first_row_from(keys.first));
    }

    pub fn has_due(&self) -> bool {
        self.passed.earliest().is_some() || !self.lookup.is_empty()
    }

    /// When a silent table may pass a key.
    pub fn due_ns(&self) -> Option<i64> {
        (self.silence_due_ns < i64::MAX).then_some(self.silence_due_ns.max(self.next_search_ns))
    }

    /// Notes the receive time of the next record, or the present once the stream has caught up.
    pub fn advance_clock(&mut self, plan: &StreamPlan, clock_ns: i64) {
        self.clock_ns = self.clock_ns.max(clock_ns);
        self.clock_max_ns = self.clock_max_ns.max(clock_ns);
        if self.due_ns().is_none_or(|due_ns| self.clock_ns < due_ns) {
            return;
        }
        let Self { rule, tables, passed, clock_ns, .. } = self;
        let due = tables.iter_mut().map(|(name, table)| {
            table.release(plan, *rule, *clock_ns, name, passed);
            table.silence_due_ns(plan, *rule)
        });
        self.silence_due_ns = due.min().unwrap_or(i64::MAX);
        let count = i64::try_from(self.tables.len()).unwrap_or(i64::MAX);
        self.next_search_ns = self.clock_ns.saturating_add(count.saturating_mul(SEARCH_PAUSE_NS));
    }

    /// Silence would otherwise wait for the clock to return.
    pub fn set_clock_back(&mut self, now_ns: i64) {
        self.tables.values_mut().for_each(|table| table.advanced_ns = table.advanced_ns.min(now_ns));
        (self.clock_ns, self.silence_due_ns, self.next_search_ns) = (now_ns, now_ns, i64::MIN);
    }

    /// Notes rows of a table in `time`, of which the newest that is no future row is at `newest`. Its windows `keys` wait for
    /// it. Returns whether the table certainly has no later row.
    pub fn note_rows(
        &mut self,
        plan: &StreamPlan,
        name: &Arc<str>,
        time: TimeRange,
        newest: Option<i64>,
        keys: TimeRange,
    ) -> bool {
        let (clock_ns, unnoted_max) = (self.clock_ns, self.unnoted_max.unwrap_or(i64::MAX));
        let mut is_appended = false;
        let is_new = self.update(plan, name, keys, |table| {
            is_appended = (table.is_looked_up || table.newest >= unnoted_max) && time.first > table.newest;
            table.advance(newest.unwrap_or(i64::MIN), clock_ns);
        });
        if is_new && !plan.has_table_groups() && unnoted_max < end_of(plan, keys.first) {
            // No stored row can have passed its windows.
            self.lookup.tables.pop();
        } else if is_new {
            self.lookup.tables_from = self.lookup.tables_from.min(time.first);
        }
        is_appended
    }

    /// Notes a stored row of a table at `newest`. Those of `keys` that the table has not passed wait for it.
    pub fn note_stored(
        &mut self,
        plan: &StreamPlan,
        name: &Arc<str>,
        newest: i64,
        keys: TimeRange,
        now_ns: i64,
    ) {
        let (rule, clock_ns, mut open) = (self.rule, self.clock_ns, keys);
        self.update(plan, name, NONE, |table| {
            table.advance(newest, now_ns);
            open.first = open.first.max(last_passed(plan, table.watermark(rule, clock_ns)).saturating_add(1));
        });
        self.update(plan, name, open, |_| {});
    }

    /// The session of a table, or of any, that ends at `time` is open. It is computed again once that is passed.
    pub fn wake_at(&mut self, plan: &StreamPlan, name: Option<&Arc<str>>, time: i64) {
        self.update(plan, name.unwrap_or(&Arc::from("")), range(time, time), |_| {});
    }

    /// Makes keys due that no table has to pass. Those that one waits in stay open all the same.
    pub fn add_passed(&mut self, name: Option<&Arc<str>>, keys: TimeRange) {
        self.passed.add(name, keys, self.rule.gap_ticks);
    }

    pub fn look_up_all(&mut self, time: TimeRange) {
        self.lookup.unnoted = hull([self.lookup.unnoted, time]);
        self.unnoted_max = None;
    }

    /// Ends the lookup. `groups` has those of its tables that exist.
    pub fn end_lookup(&mut self, groups: &HashMap<Arc<str>, TableGroup>) {
        for name in std::mem::replace(&mut self.lookup, Lookup::NONE).tables {
            if let Some(table) = self.tables.get_mut(&name) {
                // The lookup began at its rows, which may all be future rows.
                (table.is_looked_up, table.group) = (table.newest > i64::MIN, groups.get(&name).copied());
            }
        }
    }

    /// Rows of a table, or of all, are deleted. A table has not passed what only those rows had passed.
    pub fn note_deleted(&mut self, plan: &StreamPlan, name: Option<&Arc<str>>, time: TimeRange) {
        let (clock, lookup) = (self.rule.precision.ticks_from_ns(self.clock_ns), &mut self.lookup);
        let mut forget = |name: &Arc<str>, table: &mut Table| {
            if table.newest > i64::MIN && time.contains(table.newest) {
                (table.newest, table.is_looked_up) = (i64::MIN, false);
                let first = table.waiting.ranges().first().map(|keys| plan.first_row_from(keys.first));
                lookup.tables_from = lookup.tables_from.min(first.unwrap_or(clock).min(clock));
                lookup.tables.push(Arc::clone(name));
                self.unnoted_max = None;
            }
        };
        match name.filter(|_| plan.has_child_tables()) {
            Some(name) => self.tables.get_mut(name).into_iter().for_each(|table| forget(name, table)),
            None => self.tables.iter_mut().for_each(|(name, table)| forget(name, table)),
        }
    }

    /// The table's tags have changed.
    pub fn regroup(&mut self, name: &Arc<str>) {
        if self.tables.contains_key(name) {
            self.lookup.tables.push(Arc::clone(name));
        }
    }

    /// The table is dropped, and keeps no window open.
    pub fn remove(&mut self, name: &Arc<str>) {
        for keys in self.tables.remove(name).iter().flat_map(|table| table.waiting.ranges()) {
            self.passed.add(Some(name), *keys, self.rule.gap_ticks);
        }
    }

    /// Forgets all timestamps, because some came from a wrong clock. The caller looks up the stored rows.
    pub fn forget_tables(&mut self) {
        self.tables.clear();
        self.unnoted_max = None;
        self.clock_max_ns = self.clock_ns;
    }

    /// Removes the waiting keys before `time`.
    pub fn take_before(&mut self, plan: &StreamPlan, time: i64) -> Vec<DirtyRange> {
        let mut taken = Vec::new();
        if self.earliest.is_some_and(|earliest| earliest < time) {
            for (name, table) in &mut self.tables {
                table.waiting.take_until(time - 1, |keys| taken.push((named(name).cloned(), keys)));
                table.find_first_end(plan);
            }
            self.find_earliest();
        }
        taken
    }

    /// Removes the passed keys. Partitions that are not tables get them without a name.
    pub fn take_passed(&mut self, plan: &StreamPlan) -> Vec<DirtyRange> {
        let passed = self.passed.take_until(i64::MAX);
        if passed.is_empty() {
            return passed;
        }
        self.find_earliest();
        let Holds::ByGroup(holds) = self.holds(plan) else { return passed };
        let mut joined = RangeSet::default();
        for (name, keys) in passed {
            let group = name.and_then(|name| self.tables.get(&name)?.group_in(plan));
            // Another table of the partition will pass them later. A session may have ended before that table's rows.
            let held = group.and_then(|group| holds.get(&group)).filter(|_| !plan.window().is_variable());
            if !held.is_some_and(|held| held.covers(keys)) {
                joined.add(keys, self.rule.gap_ticks);
            }
        }
        joined.ranges().iter().map(|keys| (None, *keys)).collect()
    }

    pub fn holds(&self, plan: &StreamPlan) -> Holds<'_> {
        if plan.partitioning() == Partitioning::PerTable {
            return Holds::ByTable(self);
        }
        let mut holds = HashMap::<_, RangeSet>::new();
        for table in self.tables.values() {
            if let Some(group) = table.group_in(plan) {
                // Coarsening would hold keys that no table will pass.
                table.waiting.ranges().iter().for_each(|keys| holds.entry(group).or_default().insert(*keys));
            }
        }
        Holds::ByGroup(holds)
    }

    pub fn waiting_of(&self, name: &str) -> Option<&RangeSet> {
        self.tables.get(name).map(|table| &table.waiting)
    }

    /// Changes a table, lets `keys` wait for it, and releases what it has passed. Returns whether it was unknown.
    fn update(
        &mut self,
        plan: &StreamPlan,
        name: &Arc<str>,
        keys: TimeRange,
        change: impl FnOnce(&mut Table),
    ) -> bool {
        let Self { rule, tables, passed, clock_ns, lookup, .. } = self;
        let whole: Arc<str>;
        let (mut name, mut is_new) = (name, false);
        let table = match tables.get_mut(name) {
            Some(table) => table,
            None => {
                if !plan.has_child_tables() || tables.len() >= TABLES_MAX {
                    whole = Arc::from("");
                    name = &whole;
                }
                tables.entry(Arc::clone(name)).or_insert_with(|| {
                    is_new = true;
                    lookup.tables.push(Arc::clone(name));
                    Table::new(*clock_ns)
                })
            }
        };
        change(table);
        if !keys.is_empty() {
            let is_first = table.waiting.ranges().first().is_none_or(|first| keys.first < first.first);
            table.waiting.add(keys, rule.gap_ticks);
            if is_first {
                table.find_first_end(plan);
                self.earliest = Some(self.earliest.map_or(keys.first, |earliest| earliest.min(keys.first)));
            }
        }
        table.release(plan, *rule, *clock_ns, name, passed);
        self.silence_due_ns = self.silence_due_ns.min(table.silence_due_ns(plan, *rule));
        is_new
    }

    fn find_earliest(&mut self) {
        let firsts = self.tables.values().filter_map(|table| table.waiting.ranges().first());
        self.earliest = firsts.map(|keys| keys.first).min();
    }
}

impl Table {
    fn new(clock_ns: i64) -> Self {
        let waiting = RangeSet::default();
        Self {
            newest: i64::MIN,
            advanced_ns: clock_ns,
            is_looked_up: false,
            group: None,
            waiting,
            first_end: i64::MAX,
        }
    }

    const fn advance(&mut self, time: i64, clock_ns: i64) {
        if time > self.newest {
            (self.newest, self.advanced_ns) = (time, clock_ns);
        }
    }

    fn group_in(&self, plan: &StreamPlan) -> Option<TableGroup> {
        if plan.has_table_groups() { self.group } else { Some(TableGroup::ALL) }
    }

    fn watermark(&self, rule: Rule, clock_ns: i64) -> i64 {
        let is_silent = rule.silence_ns.is_some_and(|ns| clock_ns.saturating_sub(self.advanced_ns) >= ns);
        let clock = if is_silent { rule.precision.ticks_from_ns(clock_ns) } else { i64::MIN };
        self.newest.max(clock).saturating_sub(rule.delay_ticks)
    }

    fn find_first_end(&mut self, plan: &StreamPlan) {
        self.first_end = self.waiting.ranges().first().map_or(i64::MAX, |keys| end_of(plan, keys.first));
    }

    /// Moves the keys that it has passed.
    fn release(
        &mut self,
        plan: &StreamPlan,
        rule: Rule,
        clock_ns: i64,
        name: &Arc<str>,
        passed: &mut DirtySet,
    ) {
        let watermark = self.watermark(rule, clock_ns);
        if watermark >= self.first_end {
            let pass = |keys| passed.add(named(name), keys, rule.gap_ticks);
            self.waiting.take_until(last_passed(plan, watermark), pass);
            self.find_first_end(plan);
        }
    }

    /// When it passes its first window, unless it gets a newer row.
    fn silence_due_ns(&self, plan: &StreamPlan, rule: Rule) -> i64 {
        let (Some(silence_ns), Some(keys)) = (rule.silence_ns, self.waiting.ranges().first()) else {
            return i64::MAX;
        };
        // The times of one range are usually one session.
        let end =
            if plan.window().is_variable() { end_of(plan, keys.last_inclusive) } else { self.first_end };
        let end_ns = end.saturating_add(rule.delay_ticks).saturating_mul(rule.precision.ns_per_tick());
        end_ns.max(self.advanced_ns.saturating_add(silence_ns))
    }
}

fn named(name: &Arc<str>) -> Option<&Arc<str>> {
    Some(name).filter(|name| !name.is_empty())
}

/// The last key that a table has passed at `watermark`.
pub(super) fn last_passed(plan: &StreamPlan, watermark: i64) -> i64 {
    match plan.window() {
        WindowKind::Interval => plan.first_open(watermark).saturating_sub(1),
        WindowKind::Session { gap_ticks } => watermark.saturating_sub(gap_ticks).saturating_sub(1),
        _ => watermark,
    }
}

/// The first watermark that passes `key`. For INTERVAL, that passes the first window from `key` on.
fn end_of(plan: &StreamPlan, key: i64) -> i64 {
    match plan.window() {
        WindowKind::Interval => {
            let start = plan.cover_starts(range(key, i64::MAX)).map(|cover| cover.keys.first);
            let window = start.and_then(|start| plan.cover_starts(range(start, start)));
            window.map_or(key, |window| window.source.last_inclusive.saturating_add(1))
        }
        WindowKind::Session { gap_ticks } => key.saturating_add(gap_ticks).saturating_add(1),
        _ => key,
    }
}
