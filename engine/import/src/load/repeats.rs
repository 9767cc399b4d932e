//! Finds rows that have the key of an earlier row of the file, in bounded memory.

use hashbrown::HashSet;
use sql::collisions::combine;

/// Runs and single keys that are remembered; the hash set then takes about 50 MB.
const ENTRIES_MAX: usize = 1_800_000;
/// Beyond that bound, this many keys out of order are taken for repeats. With more, the file is just not sorted.
const UNCERTAIN_MAX: u64 = 100_000;
/// The bits that mark repeated keys take 2 MiB.
const MARK_WORDS: usize = 1 << 18;

/// What identifies a row in the database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct RowKey {
    /// The number of its table in this import, counted from 0.
    pub table: usize,
    pub ticks: i64,
    /// A hash of the second column of a composite key, else 0.
    pub composite: u64,
}

impl RowKey {
    /// The same in every run.
    #[inline]
    pub fn hash(self) -> u64 {
        combine(combine(self.table as u64, self.ticks.cast_unsigned()), self.composite)
    }

    /// Its word of the marks, and its bit in that word.
    #[inline]
    fn mark(self) -> (usize, u64) {
        let hash = self.hash();
        ((hash >> 46) as usize, 1 << (hash >> 40 & 63))
    }
}

pub struct Repeats {
    tables: Vec<Edges>,
    /// Keys that were neither the newest nor the oldest of their table when they came.
    unordered: HashSet<RowKey>,
    entries_left: usize,
    pub count: u64,
    /// The keys that may or may not be new, because the memory bound was reached.
    uncertain: u64,
    /// A bit for the hash of each key that may be repeated. Empty until there is one.
    marks: Vec<u64>,
    /// The last line with such a key.
    pub last_line: u64,
}

/// The times of one table that were its newest or oldest when they came: all of them, in a sorted file.
#[derive(Default)]
struct Edges {
    newest: Ascending,
    /// The time of the first row.
    first: i64,
    /// Holds `!ticks`, which reverses the order. `None` until a time is before `first`.
    oldest: Option<Box<Ascending>>,
}

/// Ascending times as runs of equal steps, so that a regular series takes one entry.
#[derive(Default)]
struct Ascending {
    max: Option<i64>,
    runs: Vec<Run>,
    /// The run after `runs`. It is kept apart so that most rows touch no other memory.
    last: Option<Run>,
}

struct Run {
    first: i64,
    last: i64,
    step: u64,
    composite: u64,
}

impl Default for Repeats {
    fn default() -> Self {
        Self {
            tables: Vec::new(),
            unordered: HashSet::new(),
            entries_left: ENTRIES_MAX,
            count: 0,
            uncertain: 0,
            marks: Vec::new(),
            last_line: 0,
        }
    }
}

impl Repeats {
    /// Records the key of a line. Returns `true` only if it is certainly new.
    #[inline]
    pub fn insert(&mut self, key: RowKey, line: u64) -> bool {
        if self.tables.len() <= key.table {
            self.tables.resize_with(key.table + 1, Edges::default);
        }
        let Some(Edges { newest, first, oldest }) = self.tables.get_mut(key.table) else { return false };
        let RowKey { ticks, composite, .. } = key;
        if newest.max.is_none() {
            *first = ticks;
        }
        if newest.push(ticks, composite, &mut self.entries_left)
            || (ticks < *first
                && oldest.get_or_insert_default().push(!ticks, composite, &mut self.entries_left))
        {
            return true;
        }
        if newest.contains(ticks, composite)
            || oldest.as_ref().is_some_and(|oldest| oldest.contains(!ticks, composite))
            || self.unordered.contains(&key)
        {
            self.count += 1;
            self.mark(key, line);
            return false;
        }
        if self.entries_left == 0 {
            self.uncertain += 1;
            if self.are_all_marked() {
                self.mark(key, line);
            }
            return false;
        }
        self.entries_left -= 1;
        self.unordered.insert(key)
    }

    #[inline(never)]
    fn mark(&mut self, key: RowKey, line: u64) {
        self.marks.resize(MARK_WORDS, 0);
        let (word, bit) = key.mark();
        if let Some(word) = self.marks.get_mut(word) {
            *word |= bit;
        }
        self.last_line = line;
    }

    /// True for each marked key, and for a few others.
    #[inline]
    pub fn may_repeat(&self, key: RowKey) -> bool {
        let (word, bit) = key.mark();
        self.marks.get(word).is_some_and(|word| word & bit != 0)
    }

    /// Whether `count` may be too low.
    pub fn is_lower_bound(&self) -> bool {
        self.uncertain > 0
    }

    /// Whether each repeated key is marked.
    pub fn are_all_marked(&self) -> bool {
        self.uncertain <= UNCERTAIN_MAX
    }

    /// Whether the marked keys are worth another pass.
    pub fn need_comparison(&self) -> bool {
        self.count > 0 || (self.is_lower_bound() && self.are_all_marked())
    }
}

impl Ascending {
    /// Takes `ticks` if it is a new maximum.
    #[inline]
    fn push(&mut self, ticks: i64, composite: u64, entries_left: &mut usize) -> bool {
        if self.max.is_some_and(|max| ticks <= max) {
            return false;
        }
        self.max = Some(ticks);
        match &mut self.last {
            Some(run)
                if run.composite == composite && (run.step == 0 || run.step == ticks.abs_diff(run.last)) =>
            {
                (run.step, run.last) = (ticks.abs_diff(run.last), ticks);
            }
            _ if *entries_left > 0 => {
                *entries_left -= 1;
                self.runs.extend(self.last.replace(Run { first: ticks, last: ticks, step: 0, composite }));
            }
            _ => {}
        }
        true
    }

    fn contains(&self, ticks: i64, composite: u64) -> bool {
        // Most rows that come late are recent.
        let last = self.last.as_ref().filter(|last| last.first <= ticks);
        last.or_else(|| self.runs.get(self.runs.partition_point(|run| run.last < ticks))).is_some_and(|run| {
            (run.first..=run.last).contains(&ticks)
                && run.composite == composite
                && ticks.abs_diff(run.first).is_multiple_of(run.step)
        })
    }
}

#[cfg(test)]
mod tests {
    use rand::prelude::*;

    use super::*;

    #[test]
    fn agrees_with_a_set_and_admits_when_memory_ran_out() {
        for seed in 0..200 {
            let mut random = StdRng::seed_from_u64(seed);
            let is_tight = seed % 2 == 0;
            let mut repeats =
                Repeats { entries_left: if is_tight { 10 } else { 1_000 }, ..Repeats::default() };
            let (mut model, mut ticks) = (HashSet::new(), 0);
            for line in 0..300 {
                ticks += random.random_range(-3..=3);
                let key = RowKey {
                    table: random.random_range(0..2),
                    ticks,
                    composite: random.random_range(0..=seed % 3),
                };
                let (claimed_new, is_new) = (repeats.insert(key, line), model.insert(key));
                assert!(claimed_new == is_new || (is_new && repeats.is_lower_bound()), "seed={seed}");
                assert!(is_new || (repeats.may_repeat(key) && repeats.last_line == line), "seed={seed}");
            }
            let expected = 300 - model.len() as u64;
            assert_eq!(repeats.is_lower_bound(), is_tight, "seed={seed}");
            assert!(repeats.count == expected || (is_tight && repeats.count < expected), "seed={seed}");
        }
    }
}
