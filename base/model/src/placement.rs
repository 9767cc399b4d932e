//! Which vgroup of a database holds a table.

use crate::{Code, DatabaseInfo, Error, Result, RetiredVgroup, VgroupId};

/// Clients keep one entry for each slot.
const SLOTS_MAX: usize = 16_384;

impl DatabaseInfo {
    /// The vgroup of each hash slot: a table lives in `slots[vgroup_slot(name, slots.len())]`. After a split, a vgroup
    /// can have several slots.
    #[must_use]
    pub fn slots(&self) -> &[VgroupId] {
        if self.splits.slots.is_empty() { &self.vgroups } else { &self.splits.slots }
    }

    /// The vgroup that holds the table `name`. `None` if the database has no vgroups.
    #[must_use]
    pub fn vgroup_of(&self, name: &str) -> Option<VgroupId> {
        let slots = self.slots();
        slots.get(vgroup_slot(name, slots.len())?).copied()
    }

    /// The index in [`Self::vgroups`] of the vgroup that holds the table `name`.
    #[must_use]
    pub fn vgroup_index(&self, name: &str) -> Option<usize> {
        if self.splits.slots.is_empty() {
            return vgroup_slot(name, self.vgroups.len());
        }
        // Children get the highest ids, so the list stays sorted.
        self.vgroups.binary_search(&self.vgroup_of(name)?).ok()
    }

    /// Every vgroup with a WAL: the retired ones, oldest first, then the live ones. A parent precedes its children.
    #[must_use]
    pub fn log_vgroups(&self) -> Vec<VgroupId> {
        self.splits.retired.iter().map(|retired| retired.vgroup).chain(self.vgroups.iter().copied()).collect()
    }

    /// Whether `vgroup` was split and is kept only for consumers.
    #[must_use]
    pub fn is_retired(&self, vgroup: VgroupId) -> bool {
        self.splits.retired.iter().any(|retired| retired.vgroup == vgroup)
    }

    /// The retired vgroup that `vgroup` was split from.
    #[must_use]
    pub fn parent_of(&self, vgroup: VgroupId) -> Option<VgroupId> {
        self.splits
            .retired
            .iter()
            .find(|retired| retired.children.contains(&vgroup))
            .map(|retired| retired.vgroup)
    }

    /// `vgroup`, and then its [ancestors](Self::ancestors).
    pub fn lineage(&self, vgroup: VgroupId) -> impl Iterator<Item = VgroupId> {
        std::iter::successors(Some(vgroup), |child| self.parent_of(*child))
    }

    /// The retired vgroups that `vgroup` descends from, its parent first.
    pub fn ancestors(&self, vgroup: VgroupId) -> impl Iterator<Item = VgroupId> {
        self.lineage(vgroup).skip(1)
    }

    /// The layout in which `children` replace `parent`. Residue `r` modulo `m` becomes `r` and `r + m` modulo `2m`, so
    /// no other table moves.
    ///
    /// # Errors
    /// [`Code::VgroupNotExist`] if `parent` is not live, and [`Code::InvalidPlacement`] past the limit of slots.
    pub fn split(&self, parent: VgroupId, children: [VgroupId; 2]) -> Result<Self> {
        let mut slots = self.slots().to_vec();
        match slots.iter().filter(|vgroup| **vgroup == parent).count() {
            0 => return Err(Error::with(Code::VgroupNotExist, format_args!("vgroup={parent}"))),
            1 => slots.extend_from_within(..),
            _ => {}
        }
        if slots.len() > SLOTS_MAX {
            let detail = format!("vgroup={parent} has been split too often: slots_max={SLOTS_MAX}");
            return Err(Error::with(Code::InvalidPlacement, detail)
                .hint("copy the data into a database with more VGROUPS"));
        }
        for (slot, child) in slots.iter_mut().filter(|vgroup| **vgroup == parent).zip(children.iter().cycle())
        {
            *slot = *child;
        }
        let mut after = self.clone();
        after.vgroups.retain(|vgroup| *vgroup != parent);
        after.vgroups.extend(children);
        after.vgroups.sort_unstable();
        after.options.vgroups = after.options.vgroups.saturating_add(1);
        after.splits.slots = slots;
        after.splits.retired.push(RetiredVgroup { vgroup: parent, children });
        Ok(after)
    }

    /// Removes a retired vgroup that consumers no longer need.
    pub fn forget_retired(&mut self, vgroup: VgroupId) {
        self.splits.retired.retain(|retired| retired.vgroup != vgroup);
    }
}

/// Slot in `0..vgroups` of the table called `name`: FNV-1a (64 bit) of the name's bytes, folded to 32 bits, modulo the
/// number of vgroups. Part of the stored format: a table is found again only while this stays as it is.
///
/// `None` where there are no vgroups.
#[must_use]
pub fn vgroup_slot(name: &str, vgroups: usize) -> Option<usize> {
    let hash = name.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
    });
    let folded = (hash >> 32) ^ (hash & 0xffff_ffff);
    let slot = folded.checked_rem(u64::try_from(vgroups).ok()?)?;
    usize::try_from(slot).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Splits;

    #[test]
    fn placement_is_part_of_the_format() {
        let slots: Vec<_> =
            ["d0", "d1", "d2", "d3", "meter_17", ""].iter().map(|n| vgroup_slot(n, 4)).collect();
        assert_eq!(
            slots,
            [Some(2), Some(1), Some(0), Some(3), Some(0), Some(1)],
            "stored tables would be lost"
        );
        assert_eq!(vgroup_slot("d0", 0), None);
    }

    fn database(vgroups: u32) -> DatabaseInfo {
        DatabaseInfo {
            id: crate::DatabaseId(1),
            name: "d".into(),
            options: crate::DatabaseOptions { vgroups, ..Default::default() },
            vgroups: (2..2 + vgroups).map(VgroupId).collect(),
            create_time_ns: 0,
            splits: Splits::default(),
        }
    }

    #[test]
    fn a_split_moves_only_the_tables_of_its_parent() {
        let mut before = database(3);
        for (parent, first_child) in [(3, 5), (6, 7), (2, 9), (7, 11), (4, 13)] {
            let (parent, children) = (VgroupId(parent), [VgroupId(first_child), VgroupId(first_child + 1)]);
            let after = before.split(parent, children).unwrap();
            let mut moved = [0; 2];
            for name in (0..3_000).map(|n| format!("d{n}")) {
                let (from, to) = (before.vgroup_of(&name).unwrap(), after.vgroup_of(&name).unwrap());
                assert_eq!(after.vgroups[after.vgroup_index(&name).unwrap()], to);
                match children.iter().position(|child| *child == to) {
                    Some(child) if from == parent => moved[child] += 1,
                    _ => assert!(from == to && from != parent),
                }
            }
            assert!(moved[0] > moved[1] / 2 && moved[1] > moved[0] / 2, "{moved:?}");
            assert!(after.is_retired(parent) && after.parent_of(children[1]) == Some(parent));
            before = after;
        }
        assert_eq!(before.log_vgroups()[..6], [3, 6, 2, 7, 4, 5].map(VgroupId));
        assert_eq!(before.split(VgroupId(3), [VgroupId(20); 2]).unwrap_err().code(), Code::VgroupNotExist);
    }

    #[test]
    fn splitting_stops_at_the_slot_limit() {
        let mut database = database(1);
        for depth in 1..=14 {
            database = database
                .split(VgroupId(2 * depth), [VgroupId(2 * depth + 1), VgroupId(2 * depth + 2)])
                .unwrap();
        }
        let refused = database.split(VgroupId(30), [VgroupId(31), VgroupId(32)]);
        assert_eq!(refused.unwrap_err().code(), Code::InvalidPlacement);
    }

    #[test]
    fn tables_spread_evenly() {
        let mut counts = [0_u32; 7];
        for n in 0..70_000 {
            counts[vgroup_slot(&format!("d{n}"), 7).unwrap()] += 1;
        }
        assert!(counts.iter().all(|&c| (9_000..11_000).contains(&c)), "{counts:?}");
    }
}
