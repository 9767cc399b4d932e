//! Builds an ExpireTables record from what the leader has found in its files.

use std::collections::BTreeMap;

use model::cold::ColdCollect as _;
use model::{DatabaseOptions, Result, TableUid, Version};
use query::source::TimeRange;
use store::{CutOffs, covering};
use wal::Kind;

use super::expire::Expiration;
use super::{Checked, Context};
use crate::expired::{ExpiredChildren, ExpiredOwner, LostRanges, LostRun};
use crate::record::OffsetRecord;
use crate::state::{OwnerLoss, VnodeState};

/// About the most time ranges of deleted rows that a vnode stores, and the most items in one record.
pub(crate) const RUNS_MAX: usize = 16_384;
/// An owner may store this many ranges, however small its share of the tables is.
const OWNER_RUNS_MIN: usize = 16;

/// How many time ranges an owner with `tables` of a vnode's `all_tables` may store.
pub(crate) fn runs_max(tables: usize, all_tables: usize) -> usize {
    (RUNS_MAX.saturating_mul(tables) / all_tables.max(1)).max(OWNER_RUNS_MIN)
}

/// The expiry of some owners, as it was due at one version.
#[derive(Debug)]
pub(crate) struct Survey {
    pub(crate) version: Version,
    pub(crate) owners: Vec<SurveyedOwner>,
}

#[derive(Debug)]
pub(crate) struct SurveyedOwner {
    pub(crate) expired: ExpiredOwner,
    cut_offs: CutOffs,
    /// The version of the owner's stored loss, which `expired` includes and replaces. A proposal that has timed out can
    /// still be applied and change it, which makes this survey outdated.
    earlier_version: Option<Version>,
    pub(crate) has_expired_file: bool,
}

/// Which neighbouring tables share a [`LostRun`]. Except in the last way, they have the same cut-off.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Joining {
    /// Tables that have lost the same time range.
    Equal,
    /// Tables that have lost any rows.
    Affected,
    /// Also the tables between those, which have lost nothing.
    All,
    /// Also the tables of other retention policies, which can alternate any number of times.
    AllPolicies,
}

/// For each table of an owner, the start of the oldest time bucket that is not wholly past its KEEP.
pub(crate) fn bucket_cut_offs(
    state: &VnodeState,
    options: &DatabaseOptions,
    owner: TableUid,
    now_ns: i64,
) -> CutOffs {
    state.cut_offs(options, owner, None, Some(now_ns)).rounded(options.duration_ticks())
}

impl Survey {
    /// Builds the record. `None` if no owner is still [current](Self::current).
    pub(crate) fn checked(
        &self,
        expiration: Expiration,
        state: &VnodeState,
        context: &Context,
    ) -> Result<Option<Checked>> {
        let current = self.current(state, &context.database.options, expiration.now_ns);
        // A child that could not be read would get the KEEP of its super table.
        state.tables.check()?;
        if context.term != expiration.term || current.is_empty() {
            return Ok(None);
        }
        let owners = current.into_iter().map(|owner| owner.expired.clone()).collect();
        Checked::new(Kind::Offset, OffsetRecord::ExpireTables(owners).encode()).map(Some)
    }

    /// The owners that would lose only what the survey says, and that `options` do not keep longer. No write may be in
    /// flight.
    pub(crate) fn current(
        &self,
        state: &VnodeState,
        options: &DatabaseOptions,
        now_ns: i64,
    ) -> Vec<&SurveyedOwner> {
        let cut_offs: BTreeMap<TableUid, &CutOffs> =
            self.owners.iter().map(|owner| (owner.expired.owner, &owner.cut_offs)).cold_collect();
        let written = state.store.owners_written_before(&cut_offs, self.version);
        let is_current = |surveyed: &&SurveyedOwner| {
            let (owner, cut_offs) = (surveyed.expired.owner, &surveyed.cut_offs);
            state.sealed_at().is_none()
                && state.current_schema(owner).is_some()
                && !written.contains(&owner)
                && state.expired.owners.get(&owner).map(|loss| loss.version) == surveyed.earlier_version
                && cut_offs.is_no_later_than(&bucket_cut_offs(state, options, owner, now_ns))
        };
        self.owners.iter().filter(is_current).collect()
    }
}

/// The tables of an owner, and what each of them loses.
pub(crate) struct Losses<'a> {
    /// In uid order.
    pub(crate) tables: &'a [TableUid],
    pub(crate) times: Vec<Option<TimeRange>>,
    pub(crate) cut_offs: CutOffs,
}

impl Losses<'_> {
    /// Adds what was lost `earlier`. Beyond about `runs_max` ranges, tables share wider ones.
    pub(crate) fn surveyed(
        mut self,
        owner: TableUid,
        earlier: Option<&OwnerLoss>,
        runs_max: usize,
        has_expired_file: bool,
    ) -> SurveyedOwner {
        let (earlier_version, earlier) = earlier.map(|loss| (loss.version, &loss.lost)).unzip();
        let children = self.children();
        let mut all = earlier.map(LostRanges::time);
        for (table, time) in self.tables.iter().zip(&mut self.times) {
            let known = earlier.and_then(|earlier| earlier.of(*table));
            *time = time.map(|time| covering(known, time)).or(known);
            all = time.map(|time| covering(all, time)).or(all);
        }
        let mut finer =
            [Joining::Equal, Joining::Affected, Joining::All].into_iter().map(|way| self.runs(way));
        let runs =
            finer.find(|runs| runs.len() <= runs_max).unwrap_or_else(|| self.runs(Joining::AllPolicies));
        let lost = all.map(|all| LostRanges {
            first_tick: all.first,
            last_tick_inclusive: all.last_inclusive,
            runs,
        });
        let expired = ExpiredOwner { owner, first_kept: self.cut_offs.earliest(), children, lost };
        SurveyedOwner { expired, cut_offs: self.cut_offs, earlier_version, has_expired_file }
    }

    /// What the removal of whole files leaves to delete. The ranges are narrow, so that compaction spares older files.
    fn children(&self) -> Vec<ExpiredChildren> {
        let (first_kept, common) = (self.cut_offs.earliest(), self.cut_offs.common());
        let mut by_cut_off: BTreeMap<i64, ExpiredChildren> = BTreeMap::new();
        for (table, time) in self.tables.iter().zip(&self.times) {
            let rest = time.map(|time| TimeRange { first: time.first.max(first_kept), ..time });
            let Some(time) = rest.filter(|rest| !rest.is_empty()) else { continue };
            let cut_off = self.cut_offs.of(*table);
            let children = by_cut_off.entry(cut_off).or_insert_with(|| {
                let is_complement = cut_off == common;
                let tables = if is_complement { self.cut_offs.others() } else { Vec::new() };
                ExpiredChildren { tables, is_complement, time }
            });
            children.time = covering(Some(children.time), time);
            if !children.is_complement {
                children.tables.push(*table);
            }
        }
        by_cut_off.into_values().collect()
    }

    fn runs(&self, joining: Joining) -> Vec<LostRun> {
        let mut runs: Vec<LostRun> = Vec::new();
        // The cut-off of the last run, while the next table can join it.
        let mut open: Option<Option<i64>> = None;
        for (&table, &time) in self.tables.iter().zip(&self.times) {
            let cut_off = match joining {
                Joining::AllPolicies => self.cut_offs.own(table),
                _ => Some(self.cut_offs.of(table)),
            };
            let Some(time) = time else {
                open = open.filter(|open| {
                    matches!(joining, Joining::All | Joining::AllPolicies) && *open == cut_off
                });
                continue;
            };
            match runs.last_mut() {
                Some(run) if open == Some(cut_off) && (joining != Joining::Equal || run.time() == time) => {
                    *run = LostRun::new(run.first_table, table, covering(Some(run.time()), time));
                }
                _ => runs.push(LostRun::new(table, table, time)),
            }
            open = Some(cut_off);
        }
        runs
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_tables_share_ranges_but_never_with_one_that_keeps_longer() {
        let tables = Vec::from_iter((0..1_000).map(TableUid));
        let time = |n: i64| (n % 100 != 50).then_some(TimeRange { first: n, last_inclusive: n + 1 });
        for (runs_max, runs) in [(1_000, 990), (100, 11), (2, 2)] {
            let cut_offs = CutOffs::new(5_000, [(TableUid(550), -7)]);
            let losses = Losses { tables: &tables, times: (0..1_000).map(time).collect(), cut_offs };
            let lost = losses.surveyed(TableUid(9_000), None, runs_max, false).expired.lost.unwrap();
            assert_eq!(
                (lost.runs.len(), lost.of(TableUid(550)), lost.of(TableUid(1_000))),
                (runs, None, None)
            );
            for (n, table) in (0..).zip(&tables) {
                assert!(time(n).is_none_or(|time| lost.of(*table).unwrap().intersect(time) == time));
            }
        }
    }
}
