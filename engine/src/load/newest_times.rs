//! The newest times in tables without a declared key, with which an append needs no read to know that it replaces nothing.
//!
//! Once a table is known, only this node's loads raise its times. So the rows of other writers can be missed, which costs
//! a warning but no row of a load.

use std::hash::RandomState;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use model::{DatabaseId, TableUid};
use quick_cache::UnitWeighter;
use quick_cache::sync::{Cache, DefaultLifecycle};

use super::batch_keys::BatchKeys;

const TABLES_MAX: usize = 1_024;
/// The series of a table with a composite key share this many times.
const SLOTS: usize = 2_048;

#[derive(Debug)]
pub(crate) struct NewestTimes(Cache<(DatabaseId, TableUid), Arc<Newest>, UnitWeighter, RandomState>);

impl Default for NewestTimes {
    fn default() -> Self {
        let lifecycle = DefaultLifecycle::default();
        Self(Cache::with(TABLES_MAX, TABLES_MAX as u64, UnitWeighter, RandomState::new(), lifecycle))
    }
}

impl NewestTimes {
    pub fn get(&self, table: (DatabaseId, TableUid)) -> Option<Arc<Newest>> {
        self.0.get(&table)
    }

    pub fn insert(&self, table: (DatabaseId, TableUid), newest: Arc<Newest>) {
        self.0.insert(table, newest);
    }
}

/// Upper bounds for the times of one table.
#[derive(Debug)]
pub(crate) struct Newest {
    all: AtomicI64,
    slots: Box<[AtomicI64]>,
}

impl Newest {
    /// `stored` is the time of the newest row.
    pub fn new(stored: Option<i64>, has_composite_key: bool) -> Self {
        let time = || AtomicI64::new(stored.unwrap_or(i64::MIN));
        let slots = if has_composite_key { SLOTS } else { 1 };
        Self { all: time(), slots: std::iter::repeat_with(time).take(slots).collect() }
    }

    pub(super) fn of_all(&self) -> i64 {
        self.all.load(Ordering::Relaxed)
    }

    pub(super) fn of_series(&self, series: u64) -> i64 {
        self.slot(series).load(Ordering::Relaxed)
    }

    pub(super) fn raise(&self, keys: &BatchKeys) {
        let mut all = i64::MIN;
        for (series, times) in keys.runs() {
            // The rows of a statement need not be in order.
            let newest = times.iter().copied().fold(i64::MIN, i64::max);
            self.slot(series).fetch_max(newest, Ordering::Relaxed);
            all = all.max(newest);
        }
        self.all.fetch_max(all, Ordering::Relaxed);
    }

    /// The number of slots is a power of two.
    fn slot(&self, series: u64) -> &AtomicI64 {
        let [low, high, ..] = series.to_le_bytes();
        &self.slots[usize::from(u16::from_le_bytes([low, high])) & (self.slots.len() - 1)]
    }
}
