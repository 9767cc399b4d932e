//! Reduces the rows of each local group that are not NULL and pass a FILTER.

use std::cell::OnceCell;

use arrow::array::{Array, BooleanArray};
use arrow::buffer::{BooleanBuffer, NullBuffer};

use super::local_groups::{Layout, LocalGroups};

/// Independent states within a run, which the compiler keeps in vector registers.
const RUN_LANES: usize = 8;
/// Copies of the state of a scattered group. With one, each row would wait for the store of the previous one.
const SLOT_LANES: u16 = 4;
/// With more scattered groups, adjacent rows rarely share one.
const LANED_GROUPS_MAX: usize = 256;

/// The rows of a batch that count for a call. Calls with the same mask share one.
pub(super) struct Selection<'a> {
    groups: &'a LocalGroups,
    /// `None` selects all rows.
    mask: Option<BooleanBuffer>,
    counts: OnceCell<Vec<u64>>,
    /// The selected rows if they are the minority, otherwise the others.
    minority: OnceCell<Minority>,
    /// The index of each row's state. Rows that are not selected share one state after those of the groups.
    slots: OnceCell<Vec<u16>>,
}

struct Minority {
    is_selected: bool,
    rows: Vec<u32>,
}

impl<'a> Selection<'a> {
    pub(super) fn new(groups: &'a LocalGroups, mask: Option<BooleanBuffer>) -> Self {
        Self { groups, mask, counts: OnceCell::new(), minority: OnceCell::new(), slots: OnceCell::new() }
    }

    pub(super) fn has_mask(&self, mask: Option<&BooleanBuffer>) -> bool {
        match (&self.mask, mask) {
            (Some(own), Some(mask)) => own.ptr_eq(mask) || own == mask,
            (own, mask) => own.is_none() && mask.is_none(),
        }
    }

    pub(super) fn layout(&self) -> &Layout {
        &self.groups.layout
    }

    /// The selected rows in each group.
    pub(super) fn counts(&self) -> &[u64] {
        self.counts.get_or_init(|| match &self.groups.layout {
            Layout::Scattered(groups) => {
                self.scatter(groups, groups, |_| 0, |count, _| count + 1, |a, b| a + b)
            }
            Layout::Runs(ends) => {
                let runs = self.groups.firsts().iter().map(|first| *first as usize).zip(ends);
                let count = |(start, end): (usize, &usize)| match &self.mask {
                    Some(mask) => mask.inner().count_set_bits_offset(mask.offset() + start, end - start),
                    None => end - start,
                };
                runs.map(|run| count(run) as u64).collect()
            }
        })
    }

    /// Marks the groups without a selected row as NULL.
    pub(super) fn nulls(&self) -> Option<NullBuffer> {
        let counts = self.mask.as_ref().map(|_| self.counts()).filter(|counts| counts.contains(&0))?;
        Some(counts.iter().map(|count| *count > 0).collect())
    }

    /// One state for each group. The order in which its values are added is unspecified.
    pub(super) fn reduce<V: Copy, S: Copy>(
        &self,
        values: &[V],
        empty: S,
        add: impl Fn(S, V) -> S + Copy,
        merge: impl Fn(S, S) -> S + Copy,
    ) -> Vec<S> {
        match self.layout() {
            Layout::Scattered(groups) => self.scatter(groups, values, |_| empty, add, merge),
            Layout::Runs(ends) => self.map_runs(ends, values, |run| reduce_run(run, empty, add, merge)),
        }
    }

    /// Maps the selected values of each run, in no particular order. `ends` are those of [`Self::layout`].
    pub(super) fn map_runs<V: Copy, S>(
        &self,
        ends: &[usize],
        values: &[V],
        reduce: impl Fn(&[V]) -> S,
    ) -> Vec<S> {
        let minority = self.mask.as_ref().map(|mask| self.minority.get_or_init(|| Minority::of(mask)));
        let is_selected = minority.is_some_and(|minority| minority.is_selected);
        let mut listed = minority.map_or(&[][..], |minority| &minority.rows);
        let (mut start, mut kept) = (0, Vec::new());
        let run = |end: &usize| {
            let (first, run) = (start, &values[start..*end]);
            let own;
            (own, listed) = listed.split_at(listed.iter().take_while(|row| (**row as usize) < *end).count());
            start = *end;
            kept.clear();
            let selected = if is_selected {
                kept.extend(own.iter().map(|row| values[*row as usize]));
                &kept
            } else if own.is_empty() {
                run
            } else {
                kept.extend_from_slice(run);
                for row in own.iter().rev() {
                    kept.swap_remove(*row as usize - first);
                }
                &kept
            };
            reduce(selected)
        };
        ends.iter().map(run).collect()
    }

    /// Adds each value to the state of its group, which begins as `empty(group)`. `groups` are those of
    /// [`Self::layout`].
    pub(super) fn scatter<V: Copy, S: Copy>(
        &self,
        groups: &[u16],
        values: &[V],
        empty: impl Fn(usize) -> S,
        add: impl Fn(S, V) -> S,
        merge: impl Fn(S, S) -> S,
    ) -> Vec<S> {
        let (count, lanes) = (self.groups.len(), usize::from(self.lanes()));
        let mut states = Vec::<S>::with_capacity((count + 1) * lanes);
        if lanes == 1 {
            states.extend((0..count).chain([0]).map(&empty));
        } else {
            (0..count).chain([0]).for_each(|group| states.resize(states.len() + lanes, empty(group)));
        }
        let is_plain = lanes == 1 && self.mask.is_none();
        let slots =
            if is_plain { groups } else { self.slots.get_or_init(|| self.slots_of(groups)).as_slice() };
        for (slot, value) in slots.iter().zip(values) {
            let state = &mut states[usize::from(*slot)];
            *state = add(*state, *value);
        }
        states.truncate(count * lanes);
        if lanes == 1 {
            return states;
        }
        states.chunks(lanes).filter_map(|lanes| lanes.iter().copied().reduce(&merge)).collect()
    }

    fn lanes(&self) -> u16 {
        if self.groups.len() <= LANED_GROUPS_MAX { SLOT_LANES } else { 1 }
    }

    fn slots_of(&self, groups: &[u16]) -> Vec<u16> {
        let mut slots = groups.to_vec();
        if let Some(mask) = &self.mask {
            let unselected = u16::try_from(self.groups.len()).unwrap_or(u16::MAX);
            (!mask).set_indices().for_each(|row| slots[row] = unselected);
        }
        if self.lanes() > 1 {
            for (slot, row) in slots.iter_mut().zip(0..u16::MAX) {
                *slot = slot.wrapping_mul(SLOT_LANES) | (row % SLOT_LANES);
            }
        }
        slots
    }
}

impl Minority {
    fn of(mask: &BooleanBuffer) -> Self {
        let is_selected = mask.count_set_bits() * 2 < mask.len();
        let rows = if is_selected { mask.clone() } else { !mask };
        Self { is_selected, rows: rows.set_indices_u32().collect() }
    }
}

/// The rows that have a value and pass `filter`. `None` if all do.
pub(super) fn mask_of(values: Option<&dyn Array>, filter: Option<&BooleanArray>) -> Option<BooleanBuffer> {
    let passing = filter.and_then(|all| NullBuffer::union(Some(&all.values().clone().into()), all.nulls()));
    let mask = NullBuffer::union(values.and_then(Array::logical_nulls).as_ref(), passing.as_ref());
    mask.filter(|mask| mask.null_count() > 0).map(NullBuffer::into_inner)
}

/// Reduces values in a loop that the compiler can vectorize.
pub(super) fn reduce_run<V: Copy, S: Copy>(
    values: &[V],
    empty: S,
    add: impl Fn(S, V) -> S,
    merge: impl Fn(S, S) -> S,
) -> S {
    if values.len() < 2 * RUN_LANES {
        return values.iter().copied().fold(empty, add);
    }
    let (chunks, rest) = values.as_chunks::<RUN_LANES>();
    let lanes = reduce_lanes(chunks, empty, &add);
    rest.iter().copied().fold(lanes.into_iter().fold(empty, merge), add)
}

/// Not inlined: the vectorizer would otherwise be misled by the merge of the lanes.
#[inline(never)]
fn reduce_lanes<V: Copy, S: Copy>(
    chunks: &[[V; RUN_LANES]],
    empty: S,
    add: &impl Fn(S, V) -> S,
) -> [S; RUN_LANES] {
    let mut lanes = [empty; RUN_LANES];
    for chunk in chunks {
        for (lane, value) in lanes.iter_mut().zip(chunk) {
            *lane = add(*lane, *value);
        }
    }
    lanes
}
