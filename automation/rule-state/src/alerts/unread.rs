//! The rows that are stored, but that an alert has yet to read. Their values must not [seed](super::seed) it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use engine::Engine;
use model::{DatabaseInfo, Result, TableUid, Version, VgroupId};
use query::source::TimeRange;
use query::topic::TopicDefinition;
use vnode::changes::{Change, ChangesRequest, Spacing};

/// These bound the work for an alert with a backlog.
const READS_MAX: usize = 8;
const ROWS_MAX: usize = 1 << 20;

/// The timestamps of such rows, up to a time.
pub(super) struct Unread {
    relation: TableUid,
    child: Option<TableUid>,
    until_ticks: i64,
    /// The next version to look at.
    offsets: BTreeMap<VgroupId, Version>,
    /// It has every table with unread rows, also if all those are later.
    tables: HashMap<Arc<str>, BTreeSet<i64>>,
    /// The last time that a DELETE or DROP after such rows has removed, for one table or for all.
    deleted: HashMap<Option<Arc<str>>, i64>,
    rows: usize,
    /// Whether the last [`Self::catch_up`] has stopped before the end.
    is_partial: bool,
}

impl Unread {
    /// `offsets` are those of the alert.
    pub fn new(definition: &TopicDefinition, offsets: BTreeMap<VgroupId, Version>, until_ticks: i64) -> Self {
        let (relation, child) = (definition.relation, definition.child);
        Self {
            relation,
            child,
            until_ticks,
            offsets,
            tables: HashMap::new(),
            deleted: HashMap::new(),
            rows: 0,
            is_partial: false,
        }
    }

    /// Reads the vgroups of `tables` up to their present end. Returns `false` if that is too far.
    pub async fn catch_up(
        &mut self,
        engine: &Engine,
        layout: &DatabaseInfo,
        tables: &[String],
    ) -> Result<bool> {
        let mut vgroups = BTreeSet::new();
        for table in tables {
            // The alert may still be in the parent of a split.
            let mut next = layout.vgroup_of(table);
            while let Some(vgroup) = next {
                vgroups.insert(vgroup);
                next = layout.parent_of(vgroup).filter(|_| !self.offsets.contains_key(&vgroup));
            }
        }
        for vgroup in vgroups {
            self.is_partial = !self.read(engine, vgroup).await?;
            if self.is_partial {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub fn contains(&self, table: &str, ticks: i64) -> bool {
        self.tables.get(table).is_some_and(|times| times.contains(&ticks))
    }

    pub fn first(&self, table: &str) -> Option<i64> {
        self.tables.get(table)?.first().copied()
    }

    /// Whether unread rows can meet a value that is newer than the one at `stored`, and that storage no longer has.
    pub fn may_hide_newer(&self, table: &str, stored: Option<i64>) -> bool {
        if self.is_partial && self.has_time_after(stored) {
            return true;
        }
        self.last_removed(table, i64::MAX) > stored
    }

    /// As [`Self::may_hide_newer`], if rows after the time `read` are new ones, which overwrite nothing.
    pub fn may_have_removed(&self, table: &str, stored: Option<i64>, read: Option<i64>) -> bool {
        (self.is_partial && self.has_time_after(stored))
            || self.last_removed(table, read.unwrap_or(i64::MIN)) > stored
    }

    /// The last time that is deleted after an unread row, or that such a row up to `until` has.
    fn last_removed(&self, table: &str, until: i64) -> Option<i64> {
        let (name, times) = self.tables.get_key_value(table)?;
        let deleted = self.deleted.get(&Some(Arc::clone(name))).max(self.deleted.get(&None));
        times.range(..=until).next_back().max(deleted).copied()
    }

    /// Whether an unread row is not older than the value at `known`, but would be late after such a newer value.
    pub fn may_be_late(&self, table: &str, known: Option<i64>) -> bool {
        let next = self.tables.get(table).and_then(|times| times.range(known.unwrap_or(i64::MIN)..).next());
        (self.is_partial && self.has_time_after(known))
            || next.is_some_and(|ticks| self.may_hide_newer(table, Some(*ticks)))
    }

    /// Whether a row with only other columns may be judged with the value at `known`, instead of such a newer value.
    pub fn may_use_older(&self, table: &str, known: Option<i64>) -> bool {
        self.has_time_after(known) && self.may_hide_newer(table, known)
    }

    /// Whether a value can be newer than the one at `known`.
    fn has_time_after(&self, known: Option<i64>) -> bool {
        Some(self.until_ticks) > known
    }

    async fn read(&mut self, engine: &Engine, vgroup: VgroupId) -> Result<bool> {
        let (vnode, relation, child) = (engine.vnode(vgroup)?, self.relation, self.child);
        for _ in 0..READS_MAX {
            if self.rows >= ROWS_MAX {
                break;
            }
            let from = self.offsets.get(&vgroup).copied().unwrap_or_default();
            let batch =
                vnode.read_changes(ChangesRequest { relation, child, from, gap_ticks: i64::MAX }).await?;
            for change in batch.records.iter().flat_map(|record| &record.changes) {
                self.add(change);
            }
            self.offsets.insert(vgroup, batch.next);
            if batch.is_caught_up() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn note_deleted(&mut self, table: Option<&Arc<str>>, time: TimeRange) {
        if time.first <= self.until_ticks
            && table.map_or(!self.tables.is_empty(), |table| self.tables.contains_key(table))
        {
            let last = self.deleted.entry(table.cloned()).or_insert(i64::MIN);
            *last = time.last_inclusive.min(self.until_ticks).max(*last);
        }
    }

    fn add(&mut self, change: &Change) {
        if let Change::Deleted { table, time } = change {
            self.note_deleted(table.as_ref(), *time);
        } else if let Change::Table { name, dropped: true } = change {
            self.note_deleted(Some(name), TimeRange::ALL);
        }
        let Change::Rows { table, time, spacing } = change else { return };
        let times = self.tables.entry(Arc::clone(table)).or_default();
        let step = time.last_inclusive.abs_diff(time.first) / spacing.rows().saturating_sub(1).max(1);
        let mut ticks = time.first;
        for index in 0..spacing.rows() {
            if ticks > self.until_ticks {
                break;
            }
            self.rows += usize::from(times.insert(ticks));
            let gap = match spacing {
                Spacing::Even { .. } => Some(step),
                Spacing::Gaps(gaps) => usize::try_from(index).ok().and_then(|index| gaps.get(index)).copied(),
            };
            ticks = ticks.saturating_add_unsigned(gap.unwrap_or(0));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn until(until_ticks: i64) -> Unread {
        let (offsets, tables, deleted) = (BTreeMap::new(), HashMap::new(), HashMap::new());
        Unread {
            relation: TableUid(1),
            child: None,
            until_ticks,
            offsets,
            tables,
            deleted,
            rows: 0,
            is_partial: false,
        }
    }

    fn uncertainties(unread: &Unread, known: Option<i64>) -> [bool; 3] {
        [unread.may_hide_newer("t", known), unread.may_be_late("t", known), unread.may_use_older("t", known)]
    }

    #[test]
    fn a_backlog_that_is_too_long_may_hide_any_newer_value() {
        assert_eq!(uncertainties(&until(20), None), [false; 3]);
        let partial = Unread { is_partial: true, ..until(20) };
        assert_eq!(uncertainties(&partial, None), [true; 3]);
        assert_eq!(uncertainties(&partial, Some(20)), [false; 3]);
    }

    #[test]
    fn a_dropped_table_hides_its_values() {
        let (mut unread, time) = (until(20), TimeRange { first: 5, last_inclusive: 5 });
        unread.add(&Change::Rows { table: "t".into(), time, spacing: Spacing::Even { rows: 1 } });
        assert!(!unread.may_be_late("t", None));
        unread.add(&Change::Table { name: "t".into(), dropped: true });
        assert!(unread.may_be_late("t", None));
    }

    #[test]
    fn exactly_the_written_times_up_to_the_limit_are_unread() {
        let mut unread = until(20);
        let rows = [
            (3, 3, Spacing::Even { rows: 1 }),
            (10, 25, Spacing::Even { rows: 4 }),
            (-2, 7, Spacing::Gaps([1, 8].into())),
        ];
        for (first, last_inclusive, spacing) in rows {
            unread.add(&Change::Rows {
                table: "t".into(),
                time: TimeRange { first, last_inclusive },
                spacing,
            });
        }
        let found = Vec::from_iter((-5..30).filter(|ticks| unread.contains("t", *ticks)));
        assert_eq!(found, [-2, -1, 3, 7, 10, 15, 20]);
        assert_eq!((unread.first("t"), unread.first("u")), (Some(-2), None));
        assert_eq!(
            [None, Some(19), Some(20)].map(|stored| unread.may_hide_newer("t", stored)),
            [true, true, false]
        );
        assert_eq!(
            [None, Some(15), Some(16)].map(|known| unread.may_be_late("t", known)),
            [true, true, false]
        );
    }
}
