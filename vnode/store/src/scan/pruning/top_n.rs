//! The order in which a scan for the first N rows reads its groups and parts.

use std::collections::VecDeque;

use arrow_array::RecordBatch;
use model::{ColumnId, Result};
use query::source::{BlockSum, RowFilter, ScanOrder, TimeRange};

use super::bound::Bound;
use super::keys::Rank;
use super::pieces::Pieces;
use super::ranking::SortKey;
use crate::format::page_statistics::{Key, Page};
use crate::scan::merge_groups::MergeGroup;
use crate::scan::plan::ScanPlan;
use crate::scan::sources::Part;

/// Once this many pieces and row ranges are queued, they are read before further files are ranked.
const QUEUED_MAX: usize = 1 << 16;
/// Once this many merges wait for a bound, they are read before further groups are opened.
const DEFERRED_MAX: usize = 64;
/// The first time slice is sized for twice N rows, but at least this many.
const SLICE_ROWS_MIN: u64 = 64;
/// Each time slice is sized for this many times the rows of the one before.
const SLICE_GROWTH: u64 = 16;
/// A group is sliced only if it has this many times the rows of a slice.
const SLICES_MIN: u64 = 8;
/// A sort by time opens at most this many groups with remote files before it reads them.
const REMOTE_GROUPS_MAX: usize = 32;

/// The state of a scan with [`ScanPlan::top`].
#[derive(Debug)]
pub(in crate::scan) struct TopNScan {
    key: SortKey,
    bound: Bound,
    /// Rows of files that need no merge.
    pieces: Pieces,
    /// Merges and memtables. They cannot be ranked, so they are read after the pieces have set a bound.
    deferred: VecDeque<Part>,
    /// The rows that the next time slice should have.
    slice_rows: u64,
    /// How many groups with remote files were queued.
    remote_groups: usize,
    /// The next group is opened before the queued ones are read, so that their requests overlap.
    is_looking_ahead: bool,
}

impl TopNScan {
    /// `None` if the plan needs all rows.
    pub(in crate::scan) fn of(plan: &ScanPlan) -> Option<Self> {
        let top = plan.top.clone().filter(|_| plan.order == ScanOrder::Any && plan.limit.is_none())?;
        Some(Self {
            key: SortKey::of(plan, top.column)?,
            slice_rows: (top.rows as u64).saturating_mul(2).max(SLICE_ROWS_MIN),
            bound: Bound::new(top, plan.memory.clone()),
            pieces: Pieces::default(),
            deferred: VecDeque::new(),
            remote_groups: 0,
            is_looking_ahead: false,
        })
    }

    /// Puts `groups`, which ascend in time, in the order of reading.
    pub(in crate::scan) fn order_groups(&self, groups: &mut VecDeque<MergeGroup>) {
        if self.key == SortKey::Time && self.bound.order().descending {
            groups.make_contiguous().reverse();
        }
    }

    /// Whether the next step certainly does not open the next `group`.
    pub(in crate::scan) fn postpones(&self, group: &MergeGroup) -> bool {
        let has_parts_due = !self.is_empty() && !self.is_looking_ahead;
        self.key == SortKey::Time && (self.bound.narrow(group.time).is_empty() || has_parts_due)
    }

    /// For a sort by time, drops the groups that the bound rules out, and splits a time slice off the first one if
    /// it may need a merge.
    pub(in crate::scan) fn narrow_groups(&mut self, groups: &mut VecDeque<MergeGroup>, plan: &ScanPlan) {
        if self.key != SortKey::Time {
            return;
        }
        let Some(group) = groups.pop_front() else { return };
        let time = self.bound.narrow(group.time);
        if time.is_empty() {
            return groups.clear();
        }
        let group = group.within(time, plan.owner);
        match self.slice(&group, plan) {
            Some((slice, rest)) => {
                groups.push_front(group.clone().within(rest, plan.owner));
                groups.push_front(group.within(slice, plan.owner));
                self.slice_rows = self.slice_rows.saturating_mul(SLICE_GROWTH);
            }
            None => groups.push_front(group),
        }
    }

    /// Splits the time range of a large group into the slice to read first and the rest. The table index and page
    /// statistics do better for a single file.
    fn slice(&self, group: &MergeGroup, plan: &ScanPlan) -> Option<(TimeRange, TimeRange)> {
        let (time, slices) = (group.time, group.estimated_rows(&plan.tables) / self.slice_rows);
        let span = time.last_inclusive.abs_diff(time.first);
        if slices < SLICES_MIN || span == 0 || (group.files.len() <= 1 && group.memtables.is_empty()) {
            return None;
        }
        let end_of_earlier = match self.bound.order().descending {
            true => time.last_inclusive.checked_sub_unsigned(span / slices + 1)?,
            false => time.first.checked_add_unsigned(span / slices)?,
        };
        let earlier = TimeRange { last_inclusive: end_of_earlier, ..time };
        let later = TimeRange { first: end_of_earlier.checked_add(1)?, ..time };
        Some(if self.bound.order().descending { (later, earlier) } else { (earlier, later) })
    }

    /// Queues the parts of a group. Each time that remote files have not set a bound, twice as many are read together.
    pub(in crate::scan) fn add(&mut self, parts: impl Iterator<Item = Part>) -> Result<()> {
        let mut is_remote = false;
        for part in parts {
            is_remote |= part.has_remote_file();
            match part {
                Part::Direct(rows, source) => {
                    let ranked = self.key.rank(&rows.file, &rows.ranges, &source, self.bound.order())?;
                    self.pieces.add(rows, source, ranked, &self.bound);
                }
                other => self.deferred.push_back(other),
            }
        }
        self.remote_groups += usize::from(is_remote);
        let ends_batch =
            self.remote_groups.is_power_of_two() || self.remote_groups.is_multiple_of(REMOTE_GROUPS_MAX);
        self.is_looking_ahead = is_remote && !ends_batch;
        Ok(())
    }

    /// Whether queued parts are to be read before the next group is opened.
    pub(in crate::scan) fn has_parts_due(&self, has_more_groups: bool) -> bool {
        // Any group may have the best values, but only the first has the best times.
        let has_room = self.pieces.entries() < QUEUED_MAX && self.deferred.len() < DEFERRED_MAX;
        let has_best = self.key == SortKey::Time && !self.is_looking_ahead;
        !self.is_empty() && (has_best || !has_more_groups || !has_room)
    }

    /// Up to `parts_max` parts that are read with the same bound: those of one round, or those that cannot be ranked.
    pub(in crate::scan) fn next_parts(&mut self, parts_max: usize) -> Result<VecDeque<Part>> {
        let mut parts = VecDeque::new();
        while parts.len() < parts_max
            && let Some(part) = self.next_part()?
        {
            let ends_round = matches!(part, Part::Direct(..)) && !self.pieces.is_in_round();
            parts.push_back(part);
            if ends_round {
                break;
            }
        }
        Ok(parts)
    }

    /// The part to read next; `None` if the bound has ruled out all that were queued.
    pub(in crate::scan) fn next_part(&mut self) -> Result<Option<Part>> {
        let Some((mut rows, mut source)) = self.pieces.next(&self.bound)? else {
            return Ok(self.deferred.pop_front());
        };
        if self.key == SortKey::Time {
            let time = self.bound.narrow(source.time);
            rows.is_within_time &= time == source.time;
            source.time = time;
        }
        Ok(Some(Part::Direct(rows, source)))
    }

    /// Whether no part is queued.
    pub(in crate::scan) fn is_empty(&self) -> bool {
        self.pieces.entries() == 0 && self.deferred.is_empty()
    }

    /// A filter that rejects rows beyond the bound before their other columns are read.
    pub(in crate::scan) fn filter(&self) -> Option<RowFilter> {
        let SortKey::Column(column, _) = self.key else { return None };
        self.bound.filter(column)
    }

    /// The key if it is a data column, once the bound can rule out rows.
    pub(in crate::scan) fn bounded_column(&self) -> Option<ColumnId> {
        let SortKey::Column(column, _) = self.key else { return None };
        (!self.bound.admits(&Rank::NullLast)).then_some(column)
    }

    /// Whether one of `rows` rows, whose keys have this sum, can be in the result.
    pub(in crate::scan) fn admits_sum(&self, sum: &BlockSum, rows: u64) -> bool {
        let SortKey::Column(_, data_type) = &self.key else { return true };
        let key = |bits: u64| match (data_type.is_floating(), data_type.is_signed_integer()) {
            (true, _) => Key::float(f64::from_bits(bits)),
            (false, true) => Key::Integer(bits.cast_signed().into()),
            (false, false) => Key::Integer(bits.into()),
        };
        let bounds = (sum.count > 0).then(|| (key(sum.min), key(sum.max)));
        let page = Page { rows: 0..rows, bounds, nulls_max: rows.saturating_sub(sum.count) };
        !sum.is_known() || self.bound.admits(&Rank::best_of(page, self.bound.order()))
    }

    /// Tightens the bound with a batch of the scan's output, and returns the rows that are within it.
    pub(in crate::scan) fn admit(&mut self, batch: &RecordBatch) -> Result<RecordBatch> {
        self.bound.admit(batch)
    }
}
