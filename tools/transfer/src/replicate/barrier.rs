//! Synchronizes the vgroups at each change of a super table.
//!
//! Such a change is one record in every vgroup's WAL, and all WALs have these changes in the same order. Rows before
//! the record must be written with the old schema, and rows after it with the new one. So each vgroup pauses at the
//! change until all have reached it. The change is then applied once, and all vgroups resume.
//!
//! Each vgroup's offset is committed up to the change before it is applied, and past it afterwards. Nothing else is
//! applied until all of those commits are done. So a crash leaves one of two states. Either no vgroup is past a change
//! that another has not passed, and there is nothing to recover. Or every vgroup is directly before or directly after
//! the change, and recovery applies it again and commits the remaining offsets (see [`partly_committed`]).

use std::collections::BTreeMap;

use model::cold::ColdCollect as _;
use model::{Code, Error, Result};

/// A change of a super table in one vgroup's WAL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StableChange {
    /// The version of its record.
    pub(super) version: i64,
    /// Its event, which has the same text in every vgroup.
    pub(super) json: String,
}

/// The vgroups that are waiting at a change.
#[derive(Debug)]
pub(super) struct Barrier {
    vgroups: usize,
    waiting: BTreeMap<u32, StableChange>,
}

impl Barrier {
    pub(super) fn new(vgroups: usize) -> Self {
        Self { vgroups, waiting: BTreeMap::new() }
    }

    /// Whether any vgroup is waiting.
    pub(super) fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Whether `vgroup` is waiting.
    pub(super) fn contains(&self, vgroup: u32) -> bool {
        self.waiting.contains_key(&vgroup)
    }

    /// Records that `vgroup` has reached a change. Returns the change in every vgroup once the last one has reached it.
    ///
    /// # Errors
    /// [`Code::OffsetOutOfRange`] if the vgroups have reached different changes.
    pub(super) fn arrive(
        &mut self,
        vgroup: u32,
        change: StableChange,
    ) -> Result<Option<BTreeMap<u32, StableChange>>> {
        if let Some((other, earlier)) = self.waiting.iter().find(|(_, earlier)| earlier.json != change.json) {
            let text = format!(
                "vgroups delivered conflicting metadata events: vgroup={other} version={} and \
                 vgroup={vgroup} version={}",
                earlier.version, change.version
            );
            return Err(Error::text(Code::OffsetOutOfRange, text));
        }
        self.waiting.insert(vgroup, change);
        Ok((self.waiting.len() == self.vgroups).then(|| std::mem::take(&mut self.waiting)))
    }
}

/// The changes of super tables that are adjacent to a vgroup's committed offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Neighbors {
    pub(super) previous: Option<StableChange>,
    pub(super) next: Option<StableChange>,
}

/// Finds a change that a crash left committed in only some vgroups, and returns it for each of the others.
pub(super) fn partly_committed(neighbors: &BTreeMap<u32, Neighbors>) -> Option<BTreeMap<u32, StableChange>> {
    // For a vgroup that is past the change, `next` may already be the following change.
    neighbors.values().filter_map(|at| at.next.as_ref()).find_map(|change| {
        let is_same =
            |other: &Option<StableChange>| other.as_ref().is_some_and(|other| other.json == change.json);
        let is_adjacent_everywhere = neighbors.values().all(|at| is_same(&at.next) || is_same(&at.previous));
        let is_started = neighbors.values().any(|at| !is_same(&at.next));
        let remaining = neighbors.iter().filter(|(_, at)| is_same(&at.next));
        let remaining = remaining.filter_map(|(vgroup, at)| Some((*vgroup, at.next.clone()?)));
        (is_adjacent_everywhere && is_started).then(|| remaining.cold_collect())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(version: i64, json: &str) -> StableChange {
        StableChange { version, json: json.into() }
    }

    #[test]
    fn the_last_arrival_releases_all_vgroups() {
        let mut barrier = Barrier::new(3);
        assert_eq!(barrier.arrive(2, at(5, "x")).unwrap(), None);
        assert_eq!(barrier.arrive(4, at(9, "x")).unwrap(), None);
        assert_eq!(barrier.arrive(4, at(9, "x")).unwrap(), None, "a repeated arrival");
        assert!(barrier.is_waiting());
        let all = barrier.arrive(3, at(7, "x")).unwrap().unwrap();
        assert_eq!(all.keys().copied().collect::<Vec<_>>(), [2, 3, 4]);
        assert!(!barrier.is_waiting());
        barrier.arrive(2, at(8, "y")).unwrap();
        assert_eq!(barrier.arrive(3, at(8, "z")).unwrap_err().code(), Code::OffsetOutOfRange);
    }

    #[test]
    fn only_a_partly_committed_change_is_recovered() {
        let neighbors = |list: &[(Option<&str>, Option<&str>)]| -> BTreeMap<u32, Neighbors> {
            let one = |(previous, next): &(Option<&str>, Option<&str>)| Neighbors {
                previous: previous.map(|json| at(1, json)),
                next: next.map(|json| at(2, json)),
            };
            (2..).zip(list.iter().map(one)).collect()
        };
        let rest = |list: &[(Option<&str>, Option<&str>)]| {
            partly_committed(&neighbors(list)).map(|rest| rest.into_keys().collect::<Vec<_>>())
        };
        assert_eq!(rest(&[(Some("x"), None), (None, Some("x"))]), Some(vec![3]));
        assert_eq!(rest(&[(Some("x"), Some("y")), (None, Some("x"))]), Some(vec![3]), "y follows directly");
        assert_eq!(rest(&[(None, Some("x")), (None, Some("x"))]), None, "not started");
        assert_eq!(
            rest(&[(Some("x"), None), (None, Some("x")), (None, None)]),
            None,
            "one vgroup has not reached it"
        );
        assert_eq!(rest(&[(Some("x"), None), (Some("x"), None)]), None, "all have passed it");
        assert_eq!(rest(&[(Some("w"), None), (None, Some("x"))]), None);
    }
}
