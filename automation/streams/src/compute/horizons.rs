//! Which results are final, and the readings that the later ones need.
//!
//! A *final range* has the keys from a first one, which only falls, up to the *horizon*, which only rises. Results before it
//! are computed from the rows before it. Results from the horizon on are computed from the stored readings and later rows.

use std::collections::HashMap;
use std::sync::Arc;

use model::TableUid;
use model::horizon::{FinalRange, LastReadings, PartitionHorizon, StoredHorizons, TableHorizon};
use query::source::{ScanBounds, TableBound, TimeRange};
use query::stream::{CounterSeries, FittedPlan, Partitioning, StreamPlan, is_stream_child};

use super::ranges::{NONE, after, hull, range};

/// The source table that has a final range of its own, or `None` for the range that applies to all.
pub(super) type Owner = Option<Arc<str>>;

#[derive(Debug)]
pub(super) struct Horizons {
    shared: TimeRange,
    tables: HashMap<Arc<str>, Table>,
    /// The horizons of target children that are later than the shared one.
    partitions: HashMap<String, i64>,
    /// The key of each counter.
    counters: Vec<String>,
    /// Covers all ranges.
    all: TimeRange,
    /// Whether it differs from what is stored.
    pub is_unsaved: bool,
}

#[derive(Debug)]
struct Table {
    /// `None` after it was dropped.
    uid: Option<TableUid>,
    range: TimeRange,
    counters: Arc<[LastReadings]>,
    /// See [`TableHorizon::has_lost_readings`].
    has_lost_readings: bool,
}

impl Default for Horizons {
    fn default() -> Self {
        let (tables, partitions) = (HashMap::new(), HashMap::new());
        Self { shared: NONE, tables, partitions, counters: Vec::new(), all: NONE, is_unsaved: false }
    }
}

/// Whose range the results of `table` belong to.
pub(super) fn owner_of(plan: &StreamPlan, table: &Arc<str>) -> Owner {
    // Another stream moves its results between the tables that it has named, so they must become final together.
    let is_moved = !plan.window().is_variable() && is_stream_child(&plan.source().name, table);
    (plan.partitioning() == Partitioning::PerTable && !is_moved).then(|| Arc::clone(table))
}

impl Horizons {
    /// An earlier stream into the target may have had other partitions.
    pub fn from_stored(plan: &FittedPlan, stored: StoredHorizons) -> Self {
        let keys = |of: Option<FinalRange>| of.map_or(NONE, |of| range(of.first, of.last_inclusive));
        let mut horizons = Self { counters: stored.counters, ..Self::default() };
        horizons.raise(None, keys(stored.shared));
        horizons.partitions.extend(stored.partitions.into_iter().map(|of| (of.child, of.horizon)));
        for TableHorizon { name, uid, range, counters, has_lost_readings, .. } in stored.tables {
            if range.is_some() && plan.partitioning() != Partitioning::PerTable {
                horizons.raise(None, keys(range));
            } else {
                horizons.all = hull([horizons.all, keys(range)]);
                let table = Table { uid, range: keys(range), counters: counters.into(), has_lost_readings };
                horizons.tables.insert(name.into(), table);
            }
        }
        horizons.follow_counters(plan.counters().iter().map(CounterSeries::key).collect());
        Self { is_unsaved: false, ..horizons }
    }

    /// `children` gives [`TableHorizon::children`].
    pub fn to_stored(&self, children: &dyn Fn(&str) -> Vec<String>) -> StoredHorizons {
        let stored = |keys: TimeRange| {
            (!keys.is_empty())
                .then_some(FinalRange { first: keys.first, last_inclusive: keys.last_inclusive })
        };
        let table = |(name, table): (&Arc<str>, &Table)| TableHorizon {
            name: name.to_string(),
            uid: table.uid,
            range: stored(table.range),
            counters: table.counters.to_vec(),
            children: children(name),
            has_lost_readings: table.has_lost_readings,
        };
        let partition =
            |(child, horizon): (&String, &i64)| PartitionHorizon { child: child.clone(), horizon: *horizon };
        StoredHorizons {
            shared: stored(self.shared),
            counters: self.counters.clone(),
            tables: self.tables.iter().map(table).collect(),
            partitions: self.partitions.iter().map(partition).collect(),
        }
    }

    /// Orders the readings for a query with these counters, and forgets those of others. Those that another rule has kept
    /// of the same value will do, so that CONSUMPTION can replace INCREASE.
    pub fn follow_counters(&mut self, keys: Vec<String>) {
        if keys == self.counters {
            return;
        }
        let place = |key: &String| {
            let same_value = |known: &String| known.split(' ').skip(1).eq(key.split(' ').skip(1));
            self.counters.iter().position(|known| known == key).or(self.counters.iter().position(same_value))
        };
        let places = Vec::from_iter(keys.iter().map(place));
        for table in self.tables.values_mut() {
            let last = |place: &Option<usize>| place.and_then(|index| table.counters.get(index).cloned());
            table.counters = places.iter().map(|place| last(place).unwrap_or_default()).collect();
        }
        self.counters = keys;
    }

    /// Covers the final keys of all tables.
    pub const fn all(&self) -> TimeRange {
        self.all
    }

    /// The final keys of a table, or those that all tables share.
    pub fn range(&self, table: Option<&str>) -> TimeRange {
        hull([self.shared, table.and_then(|table| self.tables.get(table)).map_or(NONE, |own| own.range)])
    }

    /// The keys from the horizon on.
    pub fn live(&self, table: Option<&str>) -> TimeRange {
        after(self.range(table))
    }

    /// What is left of the keys `live` in one target child.
    pub fn live_in(&self, child: &str, live: TimeRange) -> TimeRange {
        let is_earlier = !self.shared.is_empty() && live.last_inclusive < self.shared.first;
        let horizon = self.partitions.get(child).filter(|_| !is_earlier);
        horizon.map_or(live, |horizon| live.intersect(range(*horizon, i64::MAX)))
    }

    /// Covers the final keys of the tables that have been dropped.
    pub fn of_dropped(&self) -> TimeRange {
        let dropped = self.tables.values().filter(|table| table.uid.is_none());
        hull(dropped.map(|table| table.range).chain([self.shared]))
    }

    /// Whether it has a range or readings of the table with this name and uid.
    pub fn knows(&self, table: &str, uid: TableUid) -> bool {
        self.tables.get(table).is_some_and(|known| known.uid == Some(uid))
    }

    pub fn has_readings(&self, table: &str) -> bool {
        self.tables.get(table).is_some_and(|of| of.counters.iter().any(|last| !last.readings.is_empty()))
    }

    pub fn bound(&self, plan: &StreamPlan, table: &str) -> TableBound {
        let counters = self.tables.get(table).map(|known| Arc::clone(&known.counters)).unwrap_or_default();
        TableBound { horizon: plan.first_row_from(self.live(Some(table)).first), counters }
    }

    /// What a query reads for the live results of some tables, or of all.
    pub fn bounds(&self, plan: &StreamPlan, tables: Option<&[Arc<str>]>) -> ScanBounds {
        // Earlier rows would join the first variable window. Other windows only look back for TWA, or without readings.
        let is_variable = plan.window().is_variable();
        let mut bounds = ScanBounds::within(if is_variable { self.live(None) } else { TimeRange::ALL });
        bounds.hides_earlier_rows = is_variable && plan.partitioning() == Partitioning::PerTable;
        if bounds.hides_earlier_rows || plan.has_counters() {
            let bound = |table: &Arc<str>| (Arc::clone(table), self.bound(plan, table));
            bounds.tables = match tables {
                Some(tables) => {
                    tables.iter().filter(|table| self.tables.contains_key(*table)).map(bound).collect()
                }
                None => self.tables.keys().map(bound).collect(),
            };
        }
        bounds
    }

    /// Makes `keys` final. `table` comes with its uid, unless it has been dropped.
    pub fn raise(&mut self, table: Option<(&Arc<str>, Option<TableUid>)>, keys: TimeRange) {
        let known = match table {
            Some((name, uid)) => &mut self.table_mut(name, uid).range,
            None => &mut self.shared,
        };
        let raised = hull([*known, keys]);
        self.is_unsaved |= std::mem::replace(known, raised) != raised;
        self.all = hull([self.all, keys]);
        if table.is_none() {
            let shared = self.live(None).first;
            self.partitions.retain(|_, horizon| *horizon > shared);
        }
    }

    pub fn raise_partition(&mut self, child: String, horizon: i64) {
        if horizon > self.live_in(&child, self.live(None)).first {
            self.partitions.insert(child, horizon);
            self.is_unsaved = true;
        }
    }

    /// Stores the readings of a table at its horizon.
    pub fn set_readings(&mut self, table: &Arc<str>, uid: TableUid, counters: Vec<LastReadings>) {
        if counters.iter().any(|last| !last.readings.is_empty()) {
            self.table_mut(table, Some(uid)).counters = counters.into();
            self.is_unsaved = true;
        }
    }

    /// Notes that a table has lost rows. Without readings, its next row will lack a step.
    pub fn note_lost_readings(&mut self, table: &Arc<str>, uid: TableUid) {
        if !self.counters.is_empty() && !self.has_readings(table) {
            (self.table_mut(table, Some(uid)).has_lost_readings, self.is_unsaved) = (true, true);
        }
    }

    /// Whether a new row of the table lacks its step. It says so once.
    pub fn take_lost_step(&mut self, table: &str) -> bool {
        let is_lost = self.tables.get_mut(table).is_some_and(|of| std::mem::take(&mut of.has_lost_readings));
        self.is_unsaved |= is_lost;
        is_lost
    }

    pub fn forget_readings(&mut self, table: &str) {
        if let Some(known) = self.tables.get_mut(table) {
            known.counters = Arc::default();
            self.is_unsaved = true;
        }
    }

    /// Forgets the readings of the tables that are gone, or were replaced by one of the same name. Their ranges stay.
    pub fn note_drops(&mut self, is_gone: &dyn Fn(&str, TableUid) -> bool) {
        self.tables.retain(|name, table| {
            if table.uid.take_if(|uid| is_gone(name, *uid)).is_some() {
                (table.counters, table.has_lost_readings, self.is_unsaved) = (Arc::default(), false, true);
            }
            table.uid.is_some() || !table.range.is_empty()
        });
    }

    fn table_mut(&mut self, name: &Arc<str>, uid: Option<TableUid>) -> &mut Table {
        let table = self.tables.entry(Arc::clone(name));
        let table = table.or_insert_with(|| Table {
            uid,
            range: NONE,
            counters: Arc::default(),
            has_lost_readings: false,
        });
        if table.uid != uid {
            *table = Table { uid, range: table.range, counters: Arc::default(), has_lost_readings: false };
            self.is_unsaved = true;
        }
        table
    }
}

#[cfg(test)]
mod tests {
    use model::horizon::StoredReading;

    use super::*;

    fn reading(ticks: i64) -> LastReadings {
        LastReadings { readings: vec![StoredReading { ticks, value: "1".to_owned() }] }
    }

    #[test]
    fn a_dropped_table_loses_its_readings_and_keeps_its_range() {
        let (mut horizons, table) = (Horizons::default(), Arc::from("a"));
        horizons.raise(Some((&table, Some(TableUid(1)))), range(10, 19));
        horizons.raise(Some((&table, Some(TableUid(1)))), range(0, 4));
        horizons.set_readings(&table, TableUid(1), vec![reading(15)]);
        assert_eq!([horizons.range(Some("a")), horizons.of_dropped()], [range(0, 19), NONE]);
        assert_eq!(horizons.live(Some("b")), TimeRange::ALL);

        horizons.note_drops(&|_, uid| uid == TableUid(1));
        assert!(!horizons.has_readings("a"));
        assert_eq!([horizons.range(Some("a")), horizons.of_dropped()], [range(0, 19); 2]);
    }

    #[test]
    fn readings_follow_their_counters_into_another_query() {
        let (mut horizons, table) = (Horizons::default(), Arc::from("a"));
        horizons.follow_counters(["increase x", "consumption y", "increase y"].map(String::from).into());
        horizons.set_readings(&table, TableUid(1), vec![reading(1), reading(2), reading(3)]);
        horizons.follow_counters(["increase y", "increase z", "consumption x"].map(String::from).into());
        assert_eq!(
            horizons.to_stored(&|_| Vec::new()).tables[0].counters,
            [reading(3), LastReadings::default(), reading(1)]
        );
    }

    #[test]
    fn a_partition_is_ahead_until_the_shared_horizon_reaches_it() {
        let mut horizons = Horizons::default();
        horizons.raise(None, range(10, 19));
        horizons.raise_partition("p".to_owned(), 30);
        assert_eq!(horizons.live_in("p", horizons.live(None)).first, 30);
        assert_eq!(horizons.live_in("p", range(0, 9)), range(0, 9));
        horizons.raise(None, range(10, 39));
        assert_eq!(horizons.to_stored(&|_| Vec::new()).partitions, []);
    }
}
