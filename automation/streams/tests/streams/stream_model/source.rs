//! The model of the source. Expiry removes no row from it.
//!
//! Times are hours since the start of a day. Rows lie on whole hours and the clock is some minutes past one, so the real time
//! that a test takes moves no row across an edge.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

pub(super) const TABLES: usize = 4;
/// The child that can have its own KEEP.
pub(super) const CHILD: usize = 1;
/// The DURATION of the database.
pub(super) const BUCKET_HOURS: i64 = 24;
/// A row that is further ahead moves no watermark.
pub(super) const AHEAD_HOURS_MAX: i64 = 24;

/// Values by table and hour.
pub(super) type Rows = BTreeMap<(usize, i64), i64>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeepOf {
    Database,
    Stable,
    Child,
}

/// One statement.
#[derive(Debug)]
pub(super) enum Change {
    Write(Rows),
    /// From one table, or from all.
    Delete(Option<usize>, RangeInclusive<i64>),
    Retag(usize, i64),
    /// In hours. 0 removes the KEEP of a table.
    Keep(KeepOf, i64),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Source {
    pub now: i64,
    pub tables: [Table; TABLES],
    database_keep: i64,
    stable_keep: Option<i64>,
    child_keep: Option<i64>,
    /// The hours of all rows that were ever written.
    written: BTreeSet<i64>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Table {
    pub tag: i64,
    /// Values by hour.
    pub rows: BTreeMap<i64, i64>,
    /// The first hour that KEEP shows.
    pub kept_from: i64,
    /// No later bucket has ever been past KEEP.
    expirable_before: i64,
    /// The rows that the server did not return at the last check.
    pub absent: BTreeSet<i64>,
    /// The rows that expiry is known to have deleted, even if they were written again.
    pub expired: BTreeSet<i64>,
    /// The rows that DELETE has removed.
    pub removed: BTreeSet<i64>,
}

impl Source {
    pub fn new(now: i64, database_keep: i64) -> Self {
        let mut source = Self { database_keep, ..Self::default() };
        source.set_clock(now);
        source
    }

    /// The KEEP that is in force, in hours.
    pub fn keep(&self, of: KeepOf) -> i64 {
        let own = match of {
            KeepOf::Database => None,
            KeepOf::Stable => self.stable_keep,
            KeepOf::Child => self.child_keep.or(self.stable_keep),
        };
        own.unwrap_or(i64::MAX).min(self.database_keep)
    }

    pub fn set_clock(&mut self, now: i64) {
        self.now = now;
        let (usual, own) = (self.keep(KeepOf::Stable), self.keep(KeepOf::Child));
        for (index, table) in self.tables.iter_mut().enumerate() {
            let keep = if index == CHILD { own } else { usual };
            let edge = now - keep;
            table.kept_from = edge + 1;
            table.expirable_before = table.expirable_before.max(edge - edge.rem_euclid(BUCKET_HOURS));
        }
    }

    pub fn apply(&mut self, change: &Change) {
        match change {
            Change::Write(rows) => {
                for (&(table, hour), &value) in rows {
                    self.tables[table].rows.insert(hour, value);
                    self.written.insert(hour);
                }
            }
            Change::Delete(only, hours) => {
                for index in only.map_or(0..TABLES, |table| table..table + 1) {
                    let table = &mut self.tables[index];
                    table.removed.extend(table.rows.range(hours.clone()).map(|(hour, _)| *hour));
                    table.rows.retain(|hour, _| !hours.contains(hour));
                }
            }
            Change::Retag(table, tag) => self.tables[*table].tag = *tag,
            Change::Keep(of, hours) => {
                let own = (*hours > 0).then_some(*hours);
                match of {
                    KeepOf::Database => self.database_keep = *hours,
                    KeepOf::Stable => self.stable_keep = own,
                    KeepOf::Child => self.child_keep = own,
                }
                self.set_clock(self.now);
            }
        }
    }

    /// Checks the rows that the server returns. Expiry runs in the background, so they also tell what it has deleted.
    pub fn observe(&mut self, visible: &Rows) {
        for (&(index, hour), value) in visible {
            let table = &self.tables[index];
            assert_eq!(table.rows.get(&hour), Some(value), "t{index} at hour {hour}");
            assert!(hour >= table.kept_from, "t{index} shows hour {hour}, which is past KEEP");
        }
        for (index, table) in self.tables.iter_mut().enumerate() {
            table.absent =
                table.rows.keys().copied().filter(|hour| !visible.contains_key(&(index, *hour))).collect();
            for &hour in table.absent.range(table.kept_from..) {
                assert!(hour < table.expirable_before, "t{index} has lost hour {hour}, which never expired");
                table.expired.insert(hour);
            }
        }
    }

    /// The latest time that a watermark can have reached.
    pub fn watermark_max(&self) -> i64 {
        self.written.range(..=self.now + AHEAD_HOURS_MAX).next_back().copied().unwrap_or(i64::MIN)
    }
}
