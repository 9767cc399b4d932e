//! Where one alert is in the WAL of each of its vgroups. Does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use model::cold::ColdCollect as _;
use model::{DatabaseInfo, Version, VgroupId};

/// The clock of a vgroup's leader may be this far ahead.
const SKEW_NS: i64 = 1_000_000_000;

pub(super) struct Cursors(BTreeMap<VgroupId, Cursor>);

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cursor {
    /// The next version to read.
    pub next: Version,
    /// Every record that was received before this time has been read.
    pub read_until_ns: Option<i64>,
    pub is_caught_up: bool,
    pub is_sealed: bool,
}

impl Cursors {
    pub fn new(offsets: &BTreeMap<VgroupId, Version>) -> Self {
        let cursor =
            |(vgroup, next): (&VgroupId, &Version)| (*vgroup, Cursor { next: *next, ..Cursor::default() });
        Self(offsets.iter().map(cursor).cold_collect())
    }

    pub fn get(&self, vgroup: VgroupId) -> Option<&Cursor> {
        self.0.get(&vgroup)
    }

    pub fn iter(&self) -> impl Iterator<Item = (VgroupId, &Cursor)> {
        self.0.iter().map(|(vgroup, cursor)| (*vgroup, cursor))
    }

    /// Moves to the end of a read.
    pub fn advance(&mut self, vgroup: VgroupId, end: Cursor) {
        debug_assert!(self.0.contains_key(&vgroup), "a vgroup that was read has a cursor");
        if let Some(cursor) = self.0.get_mut(&vgroup) {
            *cursor = Cursor { read_until_ns: cursor.read_until_ns.max(end.read_until_ns), ..end };
        }
    }

    /// Reads again where the clock has been set back since the last read. Otherwise each new timer would fire at once.
    pub fn forget_after(&mut self, now_ns: i64) {
        for cursor in self.0.values_mut() {
            if cursor.read_until_ns > Some(now_ns.saturating_add(SKEW_NS)) {
                cursor.read_until_ns = None;
                cursor.is_caught_up &= cursor.is_sealed;
            }
        }
    }

    /// The time before which every record has been read, if that is known.
    pub fn read_until_ns(&self) -> Option<i64> {
        self.0.values().map(|cursor| cursor.read_until_ns).min().flatten()
    }

    pub fn is_caught_up(&self) -> bool {
        self.0.values().all(|cursor| cursor.is_caught_up && !cursor.is_sealed)
    }

    pub fn offsets(&self) -> BTreeMap<VgroupId, Version> {
        self.0.iter().map(|(vgroup, cursor)| (*vgroup, cursor.next)).cold_collect()
    }

    pub fn is_at(&self, offsets: &BTreeMap<VgroupId, Version>) -> bool {
        self.0.iter().map(|(vgroup, cursor)| (vgroup, &cursor.next)).eq(offsets)
    }

    /// Moves from the parents of splits that have been read to their children. `vgroups` are the live ones of the alert.
    /// Returns whether a vgroup was missed.
    pub fn follow_layout(&mut self, layout: &DatabaseInfo, vgroups: &[VgroupId]) -> bool {
        let (mut wanted, mut has_loss) = (BTreeSet::new(), false);
        for &live in vgroups {
            let mut next = None;
            let mut lineage = layout.lineage(live);
            has_loss |= !lineage.any(|vgroup| {
                let cursor = self.0.get(&vgroup);
                if next.is_none() || !cursor.is_some_and(|cursor| cursor.is_sealed && cursor.is_caught_up) {
                    next = Some(vgroup);
                }
                cursor.is_some()
            });
            wanted.extend(next);
        }
        self.0.retain(|vgroup, _| wanted.contains(vgroup));
        for vgroup in wanted {
            self.0.entry(vgroup).or_default();
        }
        has_loss
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_before_the_clock_was_set_back_proves_nothing() {
        let (vgroup, hour_ns) = (VgroupId(2), 3_600 * SKEW_NS);
        let read_at = |ns: i64| Cursor { read_until_ns: Some(ns), is_caught_up: true, ..Cursor::default() };
        let mut cursors = Cursors::new(&BTreeMap::from([(vgroup, Version(0))]));
        cursors.advance(vgroup, read_at(hour_ns));
        cursors.forget_after(hour_ns);
        assert_eq!((cursors.read_until_ns(), cursors.is_caught_up()), (Some(hour_ns), true));
        cursors.forget_after(5);
        assert_eq!((cursors.read_until_ns(), cursors.is_caught_up()), (None, false));
        cursors.advance(vgroup, read_at(5));
        assert_eq!(cursors.read_until_ns(), Some(5));
    }
}
