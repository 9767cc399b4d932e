//! Which vgroup of the source holds which tables, before and after splits.

use std::collections::{BTreeMap, BTreeSet};

use client::Connection;
use model::cold::ColdCollect as _;
use model::{Result, vgroup_slot};

/// The live vgroups of a database, and the retired ones that they were split from.
#[derive(Debug, Default)]
pub(super) struct Layout {
    /// The live vgroup of each hash slot.
    slots: Vec<u32>,
    /// By child. A child has a higher id than its parent.
    parents: BTreeMap<u32, u32>,
    was_split: bool,
}

/// The tables of one vgroup. A retired vgroup had those of its descendants.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tables<'a> {
    layout: &'a Layout,
    vgroup: u32,
}

impl Tables<'_> {
    pub(super) fn contains(self, table: &str) -> bool {
        let slots = &self.layout.slots;
        let live = vgroup_slot(table, slots.len()).and_then(|slot| slots.get(slot));
        live.is_some_and(|live| self.layout.lineage(*live).any(|vgroup| vgroup == self.vgroup))
    }
}

impl Layout {
    pub(super) async fn fetch(connection: &Connection, database: &str) -> Result<Self> {
        let layout = connection.layout(database).await?;
        let links = layout
            .retired
            .iter()
            .flat_map(|parent| parent.children.iter().map(|child| (*child, parent.vgroup)));
        let parents = links.filter(|(child, parent)| child > parent).cold_collect();
        Ok(Self { slots: layout.slots, parents, was_split: layout.was_split })
    }

    /// Whether the database was ever split, even if no retired vgroup is left.
    pub(super) fn was_split(&self) -> bool {
        self.was_split
    }

    pub(super) fn live(&self) -> BTreeSet<u32> {
        self.slots.iter().copied().cold_collect()
    }

    /// The retired and the live vgroups.
    pub(super) fn all(&self) -> Vec<u32> {
        let mut all = self.live();
        all.extend(self.parents.values());
        all.into_iter().collect()
    }

    pub(super) fn contains(&self, vgroup: u32) -> bool {
        self.slots.contains(&vgroup) || self.is_retired(vgroup)
    }

    pub(super) fn is_retired(&self, vgroup: u32) -> bool {
        self.parents.values().any(|parent| *parent == vgroup)
    }

    pub(super) fn parent(&self, vgroup: u32) -> Option<u32> {
        self.parents.get(&vgroup).copied()
    }

    /// Those of `vgroups` that have no ancestor among them.
    pub(super) fn oldest(&self, vgroups: &BTreeSet<u32>) -> BTreeSet<u32> {
        let is_oldest =
            |vgroup: &u32| self.lineage(*vgroup).skip(1).all(|ancestor| !vgroups.contains(&ancestor));
        vgroups.iter().copied().filter(is_oldest).cold_collect()
    }

    /// The vgroups that `vgroups` were split from, directly or not.
    pub(super) fn ancestors(&self, vgroups: &BTreeSet<u32>) -> BTreeSet<u32> {
        vgroups.iter().flat_map(|vgroup| self.lineage(*vgroup).skip(1)).cold_collect()
    }

    /// `parents` are pairs of child and parent.
    #[cfg(test)]
    pub(super) fn of(slots: Vec<u32>, parents: &[(u32, u32)]) -> Self {
        Self { slots, parents: parents.iter().copied().collect(), was_split: !parents.is_empty() }
    }

    pub(super) fn tables(&self, vgroup: u32) -> Tables<'_> {
        Tables { layout: self, vgroup }
    }

    /// `vgroup`, then its ancestors.
    pub(super) fn lineage(&self, vgroup: u32) -> impl Iterator<Item = u32> {
        std::iter::successors(Some(vgroup), |child| self.parent(*child))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_assigned_vgroups_hold_each_table_once() {
        // Of 2 and 3, vgroup 3 was split into 4 and 5, and then 5 into 6 and 7.
        let parents = BTreeMap::from([(4, 3), (5, 3), (6, 5), (7, 5)]);
        let layout = Layout { slots: vec![2, 4, 2, 6, 2, 4, 2, 7], parents, was_split: true };
        let cases: [(&[u32], &[u32]); 3] =
            [(&[2, 3, 4, 5, 6, 7], &[2, 3]), (&[2, 4, 5, 6, 7], &[2, 4, 5]), (&[2, 4, 6, 7], &[2, 4, 6, 7])];
        for (assigned, expected) in cases {
            let oldest = layout.oldest(&assigned.iter().copied().collect());
            assert_eq!(Vec::from_iter(oldest), expected);
            for table in (0..100).map(|n| format!("d{n}")) {
                assert_eq!(
                    expected.iter().filter(|vgroup| layout.tables(**vgroup).contains(&table)).count(),
                    1
                );
                assert_eq!(layout.tables(3).contains(&table), vgroup_slot(&table, 2) == Some(1));
            }
        }
    }
}
