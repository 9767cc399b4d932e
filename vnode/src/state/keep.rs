//! Matches the KEEP of tables in the database's options with the tables of this vnode.

use model::{DatabaseOptions, TableUid};
use query::source::ScanBounds;

use super::VnodeState;
use crate::store::CutOffs;

impl VnodeState {
    /// The effective KEEP of an owner's table. For a super table itself, that of the children without their own.
    pub(crate) fn keep_minutes(&self, options: &DatabaseOptions, owner: TableUid, table: TableUid) -> u64 {
        let keeps = &options.table_keeps;
        if keeps.is_empty() {
            return options.effective_keep_minutes(None);
        }
        let stable = (owner != table).then_some(owner);
        let name = if self.tables.exists(table) { self.tables.name(table) } else { None };
        let own = name.and_then(|name| keeps.of_table(stable, name, table));
        options.effective_keep_minutes(own.or_else(|| keeps.of_stable(owner)))
    }

    /// The children in this vnode that have their own KEEP, with its effective value.
    pub(crate) fn own_keeps(&self, options: &DatabaseOptions, stable: TableUid) -> Vec<(TableUid, u64)> {
        let children = options.table_keeps.stables.get(&stable).into_iter().flat_map(|of| &of.children);
        let here =
            children.filter(|(name, keep)| self.tables.find(name).is_some_and(|found| found.uid == keep.uid));
        here.map(|(_, keep)| (keep.uid, options.effective_keep_minutes(Some(keep.minutes)))).collect()
    }

    /// What a stream's scan from the time `first` on hides in place of KEEP.
    pub(crate) fn horizon_cut_offs(&self, bounds: &ScanBounds, first: i64) -> CutOffs {
        let later =
            bounds.tables.iter().filter(|(_, bound)| bounds.hides_earlier_rows && bound.horizon > first);
        CutOffs::new(
            i64::MIN,
            later.filter_map(|(name, bound)| Some((self.tables.find(name)?.uid, bound.horizon))),
        )
    }

    /// Where KEEP ends for an owner's tables, or for one `child`. Without a time, every row is kept.
    pub(crate) fn cut_offs(
        &self,
        options: &DatabaseOptions,
        owner: TableUid,
        child: Option<TableUid>,
        now_ns: Option<i64>,
    ) -> CutOffs {
        let first_kept = |minutes: u64| {
            now_ns.map_or(i64::MIN, |now_ns| *options.accepted_ticks_within(minutes, now_ns).start())
        };
        let own = if child.is_none() { self.own_keeps(options, owner) } else { Vec::new() };
        let common = self.keep_minutes(options, owner, child.unwrap_or(owner));
        CutOffs::new(first_kept(common), own.into_iter().map(|(table, minutes)| (table, first_kept(minutes))))
    }
}
