//! Chooses the leaders of vgroups. Pure functions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use model::cold::{ColdCollect as _, ColdSort as _};
use model::{DatabaseId, DnodeId, VgroupId};

use super::plan::Layout;

type Leaders = BTreeMap<VgroupId, DnodeId>;
/// The vgroups that each dnode leads.
type Led = BTreeMap<DnodeId, Vec<VgroupId>>;

/// The transfers that spread the leaders of each database as evenly as possible, and within that all leaders. Only a
/// vgroup in `candidates` changes its leader, to one of the dnodes listed there.
///
/// Databases come first because their loads differ: an even total can leave the only busy one on a single dnode.
pub(super) fn balance_leaders(
    leaders: &Leaders,
    candidates: &Layout,
    databases: &BTreeMap<VgroupId, DatabaseId>,
) -> Leaders {
    let mut by_database: BTreeMap<Option<&DatabaseId>, Leaders> = BTreeMap::new();
    for (vgroup, leader) in leaders {
        by_database.entry(databases.get(vgroup)).or_default().insert(*vgroup, *leader);
    }
    let each_even =
        by_database.into_values().flat_map(|leaders| spread(leaders, candidates, &|_, _, _, _| true));
    let keeps_database_even = |led: &Led, vgroup: VgroupId, from: DnodeId, to: DnodeId| {
        let is_sibling = |other: &&VgroupId| databases.get(*other) == databases.get(&vgroup);
        let count = |id| led.get(&id).into_iter().flatten().filter(is_sibling).count();
        count(to) < count(from)
    };
    let mut next = spread(each_even.cold_collect(), candidates, &keeps_database_even);
    next.retain(|vgroup, leader| leaders.get(vgroup) != Some(leader));
    next
}

/// Whether a vgroup may go from one dnode to another.
type IsAllowed<'a> = &'a dyn Fn(&Led, VgroupId, DnodeId, DnodeId) -> bool;

/// Evens out `leaders`. Each step lowers the sum of the squared counts, so the loop ends.
fn spread(mut leaders: Leaders, candidates: &Layout, is_allowed: IsAllowed<'_>) -> Leaders {
    loop {
        let mut led = Led::new();
        leaders.iter().for_each(|(vgroup, leader)| led.entry(*leader).or_default().push(*vgroup));
        let mut busiest_first: Vec<DnodeId> = led.keys().copied().collect();
        busiest_first.cold_sort_by_key(|id| Reverse(led.get(id).map(Vec::len)));
        match busiest_first.into_iter().find_map(|from| relieve(from, &led, candidates, is_allowed)) {
            Some(chain) => leaders.extend(chain),
            None => return leaders,
        }
    }
}

/// The shortest chain of transfers that takes one leadership from `from` and gives one to a dnode with at least two fewer.
fn relieve(
    from: DnodeId,
    led: &Led,
    candidates: &Layout,
    is_allowed: IsAllowed<'_>,
) -> Option<Vec<(VgroupId, DnodeId)>> {
    let count = |id: &DnodeId| led.get(id).map_or(0, Vec::len);
    let mut seen = BTreeSet::from([from]);
    let mut queue = VecDeque::from([(from, Vec::new())]);
    while let Some((dnode, chain)) = queue.pop_front() {
        let options =
            led.get(&dnode).into_iter().flatten().flat_map(|vgroup| {
                candidates.get(vgroup).into_iter().flatten().map(move |to| (*vgroup, *to))
            });
        let is_new = |&(vgroup, to): &(VgroupId, DnodeId)| {
            !seen.contains(&to) && is_allowed(led, vgroup, dnode, to) && seen.insert(to)
        };
        let mut options: Vec<_> = options.filter(is_new).collect();
        options.cold_sort_by_key(|(_, to)| count(to));
        for (vgroup, to) in options {
            let longer = [chain.as_slice(), &[(vgroup, to)]].concat();
            if count(&to) + 1 < count(&from) {
                return Some(longer);
            }
            queue.push_back((to, longer));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::node::cluster::plan::Planner;

    /// The difference between the most and the least frequent of the dnodes 1 to `nodes`.
    fn gap<'a>(nodes: u32, ids: impl Iterator<Item = &'a DnodeId> + Clone) -> usize {
        let counts = Vec::from_iter((1..=nodes).map(|dnode| ids.clone().filter(|id| id.0 == dnode).count()));
        counts.iter().max().unwrap() - counts.iter().min().unwrap()
    }

    proptest! {
        #[test]
        fn leaders_end_even_on_an_even_layout(nodes in 3..9_u32, vgroups in 1..40_u32) {
            let mut planner = Planner::new((1..=nodes).map(DnodeId), &Layout::new());
            let layout: Layout = (0..vgroups).map(|n| (VgroupId(n), planner.place(3).unwrap())).collect();
            let databases = layout.keys().map(|vgroup| (*vgroup, DatabaseId(1))).collect();
            let mut leaders: Leaders =
                layout.iter().map(|(vgroup, ids)| (*vgroup, *ids.iter().min().unwrap())).collect();
            leaders.extend(balance_leaders(&leaders, &layout, &databases));
            prop_assert!(leaders.iter().all(|(vgroup, leader)| layout[vgroup].contains(leader)));
            prop_assert!(gap(nodes, leaders.values()) <= 1);
            prop_assert!(balance_leaders(&leaders, &layout, &databases).is_empty());
        }

        #[test]
        fn each_database_and_the_total_end_even(vgroups in prop::collection::vec((0..5_u32, 1..=3_u32), 1..40)) {
            let numbered = || (2..).map(VgroupId).zip(&vgroups);
            let layout: Layout = numbered().map(|(vgroup, _)| (vgroup, (1..=3).map(DnodeId).collect())).collect();
            let databases: BTreeMap<_, _> = numbered().map(|(vgroup, (id, _))| (vgroup, DatabaseId(*id))).collect();
            let mut leaders: Leaders = numbered().map(|(vgroup, (_, id))| (vgroup, DnodeId(*id))).collect();
            leaders.extend(balance_leaders(&leaders, &layout, &databases));
            for database in databases.values() {
                let of_database = leaders.iter().filter(|(vgroup, _)| databases[*vgroup] == *database);
                prop_assert!(gap(3, of_database.map(|(_, leader)| leader)) <= 1);
            }
            prop_assert!(gap(3, leaders.values()) <= 1);
            prop_assert!(balance_leaders(&leaders, &layout, &databases).is_empty());
        }
    }
}
