//! Chooses dnodes for replicas. Pure functions: the caller says which dnodes are online.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use model::cold::{ColdCollect as _, ColdSort as _};
use model::{DnodeId, VgroupId};

/// The replicas of each vgroup.
pub(super) type Layout = BTreeMap<VgroupId, Vec<DnodeId>>;

/// The dnodes that can take new replicas, and how much each one holds.
#[derive(Clone, Debug)]
pub(super) struct Planner {
    loads: BTreeMap<DnodeId, Load>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Load {
    is_stalled: bool,
    replicas: usize,
    /// Vgroups for which it is listed first.
    first: usize,
}

impl Planner {
    pub(super) fn new(available: impl IntoIterator<Item = DnodeId>, layout: &Layout) -> Self {
        let mut planner =
            Self { loads: available.into_iter().map(|id| (id, Load::default())).cold_collect() };
        layout.values().for_each(|replicas| planner.add(replicas));
        planner
    }

    /// Gives the `stalled` dnodes a replica only if there are too few others.
    pub(super) fn avoiding(mut self, stalled: &BTreeSet<DnodeId>) -> Self {
        self.loads.iter_mut().for_each(|(id, load)| load.is_stalled = stalled.contains(id));
        self
    }

    pub(super) fn available(&self) -> usize {
        self.loads.len()
    }

    /// The replicas of a new vgroup, with the preferred leader first. `None` if there are too few dnodes.
    pub(super) fn place(&mut self, count: usize) -> Option<Vec<DnodeId>> {
        let mut by_load: Vec<_> = self.loads.iter().collect();
        by_load.cold_sort_by_key(|(_, load)| (load.is_stalled, load.replicas, load.first));
        // Among equals, followers go to the dnodes that lead most, which keeps the others free to lead next.
        by_load
            .get_mut(1..)?
            .cold_sort_by_key(|(_, load)| (load.is_stalled, load.replicas, Reverse(load.first)));
        let chosen = by_load.get_mut(..count)?;
        chosen.cold_sort_by_key(|(_, load)| load.first);
        let replicas: Vec<DnodeId> = chosen.iter().map(|(id, _)| **id).collect();
        self.add(&replicas);
        Some(replicas)
    }

    /// Changes `replicas` as little as possible into `count` dnodes, none of them `leaving`. `None` if that needs a dnode
    /// that is not available.
    pub(super) fn repair(
        &mut self,
        replicas: &[DnodeId],
        count: usize,
        leaving: &BTreeSet<DnodeId>,
    ) -> Option<Vec<DnodeId>> {
        let mut target: Vec<DnodeId> = replicas.iter().copied().filter(|id| !leaving.contains(id)).collect();
        if target.len() > count {
            // Offline dnodes go first, then the stalled, then the busiest.
            target.retain(|id| self.loads.contains_key(id));
            target.cold_sort_by_key(|id| {
                self.loads.get(id).map(|load| Reverse((load.is_stalled, load.replicas)))
            });
            target.drain(..target.len().saturating_sub(count));
        }
        while target.len() < count {
            let spare = self.loads.iter().filter(|(id, _)| !target.contains(id));
            target.push(*spare.min_by_key(|(_, load)| (load.is_stalled, load.replicas))?.0);
        }
        self.remove(replicas);
        self.add(&target);
        Some(target)
    }

    /// The new replicas of the vgroups that must move for the available dnodes to differ by at most one replica.
    /// Stalled dnodes are left as they are.
    pub(super) fn balance(mut self, mut movable: Layout) -> Layout {
        self.loads.retain(|_, load| !load.is_stalled);
        let mut targets = Layout::new();
        loop {
            let loads = || self.loads.iter().map(|(id, load)| (load.replicas, *id));
            let Some(((least, to), (most, from))) = loads().min().zip(loads().max()) else { return targets };
            let found = movable.iter_mut().find(|(_, ids)| ids.contains(&from) && !ids.contains(&to));
            // Each step lowers the sum of the squared loads, so the loop ends.
            let Some((vgroup, replicas)) = found.filter(|_| most > least + 1) else { return targets };
            self.remove(replicas);
            replicas.iter_mut().filter(|id| **id == from).for_each(|id| *id = to);
            self.add(replicas);
            targets.insert(*vgroup, replicas.clone());
        }
    }

    fn add(&mut self, replicas: &[DnodeId]) {
        for (index, id) in replicas.iter().enumerate() {
            if let Some(load) = self.loads.get_mut(id) {
                load.replicas += 1;
                load.first += usize::from(index == 0);
            }
        }
    }

    fn remove(&mut self, replicas: &[DnodeId]) {
        for (index, id) in replicas.iter().enumerate() {
            if let Some(load) = self.loads.get_mut(id) {
                load.replicas = load.replicas.saturating_sub(1);
                load.first = load.first.saturating_sub(usize::from(index == 0));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn dnodes(count: u32) -> impl Iterator<Item = DnodeId> + Clone {
        (1..=count).map(DnodeId)
    }

    /// The difference between the most and the least frequent of `among` in `ids`.
    fn spread<'a>(
        among: impl Iterator<Item = DnodeId>,
        ids: impl Iterator<Item = &'a DnodeId> + Clone,
    ) -> usize {
        let counts: Vec<_> = among.map(|dnode| ids.clone().filter(|id| **id == dnode).count()).collect();
        counts.iter().max().unwrap() - counts.iter().min().unwrap()
    }

    fn is_distinct(ids: &[DnodeId]) -> bool {
        ids.iter().collect::<BTreeSet<_>>().len() == ids.len()
    }

    /// Vgroups with one or three replicas on dnodes 1 to 6.
    fn layouts() -> impl Strategy<Value = Layout> {
        let replicas = (Just(dnodes(6).collect::<Vec<_>>()).prop_shuffle(), any::<bool>())
            .prop_map(|(ids, three)| ids[..if three { 3 } else { 1 }].to_vec());
        prop::collection::vec(replicas, 0..30).prop_map(|all| (2..).map(VgroupId).zip(all).collect())
    }

    proptest! {
        #[test]
        fn a_stalled_dnode_gets_a_replica_only_if_there_are_too_few_others(layout in layouts(), id in 1..=7_u32) {
            let (stalled, none) = (DnodeId(id), BTreeSet::new());
            let mut planner = Planner::new(dnodes(7), &layout).avoiding(&BTreeSet::from([stalled]));
            for (vgroup, target) in planner.clone().balance(layout.clone()) {
                prop_assert_eq!(target.contains(&stalled), layout[&vgroup].contains(&stalled));
            }
            for replicas in layout.values() {
                let count = if replicas.len() == 1 { 3 } else { 1 };
                let target = planner.repair(replicas, count, &none).unwrap();
                prop_assert_eq!(target.contains(&stalled), *replicas == [stalled]);
            }
            for count in 1..=7 {
                prop_assert_eq!(planner.place(count).unwrap().contains(&stalled), count == 7);
            }
        }

        #[test]
        fn new_vgroups_spread_evenly(nodes in 3..12_u32, vgroups in 1..60, three: bool) {
            let count = if three { 3 } else { 1 };
            let mut planner = Planner::new(dnodes(nodes), &Layout::new());
            let placed: Vec<_> = (0..vgroups).map(|_| planner.place(count).unwrap()).collect();
            prop_assert!(placed.iter().all(|ids| ids.len() == count && is_distinct(ids)));
            prop_assert!(spread(dnodes(nodes), placed.iter().flatten()) <= 1);
            prop_assert!(spread(dnodes(nodes), placed.iter().map(|ids| &ids[0])) <= 1);
            prop_assert_eq!(planner.place(nodes as usize + 1), None);
        }

        #[test]
        fn repair_keeps_what_it_can_and_adds_only_available_dnodes(layout in layouts(), three: bool) {
            // Dnode 5 is offline and dnode 6 is leaving.
            let (count, leaving) = (if three { 3 } else { 1 }, BTreeSet::from([DnodeId(6)]));
            let mut planner = Planner::new(dnodes(4), &layout);
            for replicas in layout.values() {
                let target = planner.repair(replicas, count, &leaving).unwrap();
                prop_assert!(target.len() == count && is_distinct(&target) && !target.contains(&DnodeId(6)));
                let staying = replicas.iter().filter(|id| id.0 != 6).count();
                prop_assert_eq!(target.iter().filter(|id| replicas.contains(id)).count(), staying.min(count));
                let may_keep_offline = replicas.contains(&DnodeId(5)) && staying <= count;
                prop_assert_eq!(target.contains(&DnodeId(5)), may_keep_offline);
            }
        }

        #[test]
        fn balancing_evens_out_the_available_dnodes_and_then_rests(mut layout in layouts()) {
            // Dnode 1 is offline and dnode 7 is new.
            let available = dnodes(7).skip(1);
            for (vgroup, target) in Planner::new(available.clone(), &layout).balance(layout.clone()) {
                let before = layout.insert(vgroup, target.clone()).unwrap();
                prop_assert!(target.len() == before.len() && is_distinct(&target));
                prop_assert_eq!(target.contains(&DnodeId(1)), before.contains(&DnodeId(1)));
            }
            prop_assert!(spread(available.clone(), layout.values().flatten()) <= 1);
            prop_assert!(Planner::new(available, &layout).balance(layout).is_empty());
        }
    }

    #[test]
    fn repair_fails_without_a_spare_dnode() {
        let replicas: Vec<_> = dnodes(3).collect();
        let mut planner = Planner::new(dnodes(2), &Layout::new());
        assert_eq!(planner.repair(&replicas, 3, &BTreeSet::from([DnodeId(3)])), None);
    }
}
