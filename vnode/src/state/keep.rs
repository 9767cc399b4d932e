//! Matches the KEEP of tables and the retention policies in the database's options with the tables of this vnode.

use model::{ColumnId, DatabaseOptions, POLICY_TAG, TableUid};
use query::source::ScanBounds;
use store::CutOffs;

use super::VnodeState;

impl VnodeState {
    /// The effective KEEP of an owner's table. For a super table itself, the shortest that a new child can have.
    pub(crate) fn keep_minutes(&self, options: &DatabaseOptions, owner: TableUid, table: TableUid) -> u64 {
        if !options.has_shorter_keeps() {
            return options.effective_keep_minutes(None);
        }
        let stable = (owner != table).then_some(owner);
        let name = if self.tables.exists(table) { self.tables.name(table) } else { None };
        if let Some(own) = name.and_then(|name| options.table_keeps.of_table(stable, name, table)) {
            return options.effective_keep_minutes(Some(own));
        }
        match self.policy_tag(options, owner) {
            None => options.inherited_keep_minutes(Some(owner), Some("")),
            Some(_) if stable.is_none() => options.shortest_inherited_minutes(Some(owner), None),
            Some(tag) => options.inherited_keep_minutes(stable, self.policy(owner, tag, table).as_deref()),
        }
    }

    /// The value of a child's [policy tag](Self::policy_tag). It is empty for the untagged policy.
    pub(crate) fn policy(&self, stable: TableUid, tag: ColumnId, child: TableUid) -> Option<String> {
        self.tables.policy(child, &|version| self.tag_place(stable, version, tag))
    }

    /// The tag `_rp` of a super table, if the KEEP of its children depends on it.
    pub(crate) fn policy_tag(&self, options: &DatabaseOptions, stable: TableUid) -> Option<ColumnId> {
        if options.shorter_policies().next().is_none() || options.table_keeps.of_stable(stable).is_some() {
            return None;
        }
        Some(self.stables.get(stable)?.schema.tag(POLICY_TAG)?.1.id)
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
        let of_table = |table| CutOffs::new(first_kept(self.keep_minutes(options, owner, table)), []);
        if let Some(child) = child {
            return of_table(child);
        }
        let inherited = match self.policy_tag(options, owner) {
            None => of_table(owner),
            Some(tag) => {
                match self.tables.policies(owner, tag, &|version| self.tag_place(owner, version, tag)) {
                    Some(zones) => {
                        CutOffs::of_policies(zones, &|policy| first_kept(options.policy_keep_minutes(policy)))
                    }
                    // The tables now report the fault.
                    None => CutOffs::new(i64::MIN, []),
                }
            }
        };
        let own = self.own_keeps(options, owner).into_iter();
        inherited.with_own(own.map(|(table, minutes)| (table, first_kept(minutes))))
    }
}
