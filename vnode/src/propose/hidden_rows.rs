//! Records the rows that KEEP hides as expired, before DROP TABLE or DELETE removes them.
//!
//! A stream deletes the results of removed rows, except those of expired ones. By the time it reads the change, KEEP may be
//! longer, and a dropped child's own is gone.

use std::collections::BTreeMap;

use model::{Result, TableUid};
use query::source::TimeRange;
use store::{CutOffs, covering};
use wal::Kind;

use super::expire_tables::{Losses, runs_max};
use super::{Checked, Context, TableDdl};
use crate::expired::{ExpiredOwner, LostRanges};
use crate::record::OffsetRecord;
use crate::state::{TableKey, VnodeState};

/// The time is rounded up to this, so that a series of drops needs few records. Each repeats all ranges of its owner.
const STEP_NS: i64 = 60_000_000_000;

/// The record that must precede those of `ddl`, if any. It deletes nothing. Queries hide rows by `now_ns`.
pub(crate) fn before_drop(
    state: &VnodeState,
    context: &Context,
    ddl: &TableDdl,
    now_ns: i64,
) -> Result<Option<Checked>> {
    let (TableDdl::Drop(tables) | TableDdl::DropClaimed(tables, _)) = ddl else { return Ok(None) };
    let mut children: BTreeMap<TableUid, Vec<TableUid>> = BTreeMap::new();
    for table in tables {
        if let Some(TableKey { uid, stable: Some(stable) }) = state.tables.find(&table.name) {
            children.entry(stable).or_default().push(uid);
        }
    }
    let now_ns = now_ns.saturating_add(STEP_NS - now_ns.rem_euclid(STEP_NS));
    let mut owners = Vec::new();
    for (owner, tables) in children {
        let cut_offs = state.cut_offs(&context.database.options, owner, None, Some(now_ns));
        let Some(hidden) = state.store.time_before(owner, &tables, &cut_offs)? else { continue };
        let earlier = state.expired.lost(owner);
        let known = earlier.map(LostRanges::time);
        let all = covering(known, hidden);
        if known != Some(all) {
            let runs = earlier.map(|earlier| earlier.runs.clone()).unwrap_or_default();
            let lost = LostRanges { first_tick: all.first, last_tick_inclusive: all.last_inclusive, runs };
            owners.push(ExpiredOwner { owner, first_kept: i64::MIN, children: Vec::new(), lost: Some(lost) });
        }
    }
    if owners.is_empty() {
        return Ok(None);
    }
    Checked::new(Kind::Offset, OffsetRecord::ExpireTables(owners).encode()).map(Some)
}

/// The record that must precede a DELETE, which deletes nothing itself. `hidden` has the times that each table loses.
pub(crate) fn before_delete(
    state: &VnodeState,
    owner: TableUid,
    cut_offs: CutOffs,
    hidden: &BTreeMap<TableUid, TimeRange>,
) -> Result<Option<Checked>> {
    if state.sealed_at().is_some() || hidden.is_empty() {
        return Ok(None);
    }
    let tables = if state.tables.exists(owner) { vec![owner] } else { state.tables.children(owner) };
    state.tables.check()?;
    let times = tables.iter().map(|table| hidden.get(table).copied()).collect();
    let (earlier, runs_max) = (state.expired.owners.get(&owner), runs_max(tables.len(), state.tables.len()));
    let surveyed = Losses { tables: &tables, times, cut_offs }.surveyed(
        owner,
        earlier.map(AsRef::as_ref),
        runs_max,
        false,
    );
    let expired = ExpiredOwner { first_kept: i64::MIN, children: Vec::new(), ..surveyed.expired };
    Checked::new(Kind::Offset, OffsetRecord::ExpireTables(vec![expired]).encode()).map(Some)
}
