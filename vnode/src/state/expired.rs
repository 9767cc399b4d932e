//! Applies the expiry of tables, and remembers what it has deleted.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::cold::ColdCollect as _;
use model::{DatabaseOptions, TableUid, Version};

use super::VnodeState;
use crate::expired::{ExpiredChildren, ExpiredOwner, LostRanges};
use crate::retention::Unrecorded;

/// What expiry has deleted in this vnode, and in the parent of a split.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ExpiredRows {
    /// The super tables and normal tables that have lost rows.
    pub(crate) owners: BTreeMap<TableUid, Arc<OwnerLoss>>,
    pub(crate) unrecorded: Option<Unrecorded>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OwnerLoss {
    /// The version that set `lost`. Replaying an earlier record does not replace it: the loss is saved whenever files are
    /// removed, so it can be ahead of the checkpoint.
    pub(crate) version: Version,
    pub(crate) lost: LostRanges,
}

impl ExpiredRows {
    pub(crate) fn lost(&self, owner: TableUid) -> Option<&LostRanges> {
        self.owners.get(&owner).map(|loss| &loss.lost)
    }

    /// Notes that any table may have lost its rows before `first_kept`.
    pub(crate) fn note_cut_off(&mut self, first_kept: i64) {
        self.widen(Unrecorded { before: first_kept, likely_before: first_kept });
    }

    fn widen(&mut self, more: Unrecorded) {
        let known = self.unrecorded.unwrap_or(more);
        self.unrecorded = Some(Unrecorded {
            before: known.before.max(more.before),
            likely_before: known.likely_before.max(more.likely_before),
        });
    }

    fn put(&mut self, owner: TableUid, version: Version, lost: Option<LostRanges>) {
        if let Some(lost) = lost
            && self.owners.get(&owner).is_none_or(|known| known.version <= version)
        {
            self.owners.insert(owner, Arc::new(OwnerLoss { version, lost }));
        }
    }
}

impl VnodeState {
    pub(super) fn apply_expiry(&mut self, version: Version, owners: Vec<ExpiredOwner>) {
        self.stores_expired = true;
        self.store.expire_owners(version, &first_kept(&owners));
        for ExpiredOwner { owner, children, lost, .. } in owners {
            for ExpiredChildren { mut tables, is_complement, time } in children {
                if is_complement {
                    let all = self.tables.children_from(owner, TableUid(0));
                    let others = Vec::from_iter(all.filter(|table| tables.binary_search(table).is_err()));
                    tables = others;
                }
                self.store.expire_children(version, owner, tables, time);
            }
            self.expired.put(owner, version, lost);
        }
    }

    /// Removes the whole files of an expiry without its record. Only for a replica that has no other to disagree with.
    pub(crate) fn expire_files(&mut self, owners: Vec<ExpiredOwner>) {
        self.stores_expired = true;
        self.store.remove_files_of(&first_kept(&owners));
        for expired in owners {
            self.expired.put(expired.owner, self.applied.next(), expired.lost);
        }
    }

    /// What a checkpoint stores of it.
    pub(crate) fn stored_expired(&self) -> Option<ExpiredRows> {
        self.stores_expired.then(|| self.expired.clone())
    }

    /// For a state whose checkpoint does not say what expiry has deleted up to `now_ns`.
    pub(crate) fn assume_unrecorded_expiry(&mut self, options: &DatabaseOptions, now_ns: i64) {
        // Without a table, it has never had a row.
        if self.next_table > 1 {
            let oldest = self.store.first_file_tick().unwrap_or(*options.accepted_ticks(now_ns).start());
            self.expired.widen(Unrecorded::at(options, now_ns, oldest));
        }
    }
}

fn first_kept(owners: &[ExpiredOwner]) -> BTreeMap<TableUid, i64> {
    owners.iter().map(|expired| (expired.owner, expired.first_kept)).cold_collect()
}
