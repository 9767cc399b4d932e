//! Chooses operations and their statements from a seed.

use std::ops::Range;

use super::source::{AHEAD_HOURS_MAX, BUCKET_HOURS, Change, KeepOf, Rows, Source, TABLES};
use crate::random::Random;

const TAGS: i64 = 3;
const DECADE_HOURS: i64 = 87_600;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    WriteLate,
    /// Rows before all others. KEEP must be long.
    WriteHistory,
    /// As with a wrong time zone, which closes windows early.
    WriteAhead,
    WriteFuture,
    DeleteFromTable,
    DeleteFromAll,
    Retag,
    Lower(KeepOf),
    Raise(KeepOf),
    /// Deletes the buckets that are past KEEP, as far as the streams allow.
    Expire,
    Restart,
    Backup,
    /// Returns to the last backup, while the clock goes on.
    Restore,
}

/// Operations are drawn without replacement, so each run has all of them.
pub(super) const DECK: [Operation; 20] = [
    Operation::WriteLate,
    Operation::WriteLate,
    Operation::WriteLate,
    Operation::WriteAhead,
    Operation::WriteFuture,
    Operation::DeleteFromTable,
    Operation::DeleteFromAll,
    Operation::Retag,
    Operation::Retag,
    Operation::Lower(KeepOf::Database),
    Operation::Lower(KeepOf::Stable),
    Operation::Lower(KeepOf::Child),
    Operation::Raise(KeepOf::Database),
    Operation::Raise(KeepOf::Stable),
    Operation::Raise(KeepOf::Child),
    Operation::Expire,
    Operation::Expire,
    Operation::Restart,
    Operation::Backup,
    Operation::Restore,
];

/// A running stream cannot see a part of one of these.
pub(super) const WHILE_RUNNING: [Operation; 5] = [
    Operation::Retag,
    Operation::WriteLate,
    Operation::Lower(KeepOf::Database),
    Operation::DeleteFromTable,
    Operation::Raise(KeepOf::Database),
];

pub(super) struct Workload {
    pub random: Random,
    deck: Vec<Operation>,
}

impl Workload {
    pub const fn new(seed: u64) -> Self {
        Self { random: Random(seed), deck: Vec::new() }
    }

    fn value(&mut self) -> i64 {
        self.random.within(1..1_000)
    }

    pub fn draw(&mut self) -> Operation {
        if self.deck.is_empty() {
            self.deck.extend(DECK);
        }
        let index = self.random.index(self.deck.len());
        self.deck.swap_remove(index)
    }

    /// Rows in about half of the hours since `first`. The last table is often silent.
    pub fn readings(&mut self, source: &Source, first: i64) -> Change {
        let mut rows = Rows::from([((0, source.now), self.value())]);
        // Each table has a reading before any horizon.
        rows.extend((0..TABLES).filter(|_| first == 0).map(|table| ((table, 1), 500)));
        for table in 0..TABLES - self.random.index(2) {
            for hour in first.max(source.tables[table].kept_from)..=source.now {
                if self.random.index(2) == 0 {
                    rows.insert((table, hour), self.value());
                }
            }
        }
        Change::Write(rows)
    }

    /// Rows of one table in open and closed windows of the last day.
    pub fn recent_rows(&mut self, source: &Source) -> Change {
        let (now, table) = (source.now, self.random.index(TABLES));
        self.write(table, [now - 23..now - 12, now - 12..now - 5, now - 5..now + 1])
    }

    /// `None` if the operation does not change the source.
    pub fn change(&mut self, operation: Operation, source: &Source) -> Option<Change> {
        let (now, table) = (source.now, self.random.index(TABLES));
        let (oldest, horizon) = (source.tables[table].kept_from.max(0), now + AHEAD_HOURS_MAX + 1);
        Some(match operation {
            Operation::WriteLate => self.write(table, [oldest..oldest + 12, oldest..now, oldest..now]),
            Operation::WriteHistory => self.write(table, [-60..-55, -55..-50, -30..-24]),
            Operation::WriteAhead => self.write(table, [now + 1..now + 6, now + 6..horizon]),
            Operation::WriteFuture => {
                self.write(table, [horizon..horizon + 48, now + DECADE_HOURS..now + DECADE_HOURS + 48])
            }
            Operation::DeleteFromTable => self.delete(source, table, Some(table)),
            Operation::DeleteFromAll => self.delete(source, table, None),
            Operation::Retag => {
                Change::Retag(table, (source.tables[table].tag + self.random.within(1..TAGS)) % TAGS)
            }
            Operation::Lower(of) => {
                let least = if of == KeepOf::Database { 3 * BUCKET_HOURS } else { 2 * BUCKET_HOURS };
                Change::Keep(of, self.random.within(least..source.keep(of).max(least + 1)))
            }
            Operation::Raise(of) => {
                let hours = source.keep(of) + self.random.within(6..60);
                let is_allowed = of == KeepOf::Database || hours <= source.keep(KeepOf::Database);
                Change::Keep(of, if is_allowed { hours } else { 0 })
            }
            Operation::Expire | Operation::Restart | Operation::Backup | Operation::Restore => return None,
        })
    }

    /// One row in each of `ranges`.
    fn write<const N: usize>(&mut self, table: usize, ranges: [Range<i64>; N]) -> Change {
        Change::Write(
            ranges.into_iter().map(|hours| ((table, self.random.within(hours)), self.value())).collect(),
        )
    }

    /// Some hours around a row of `table`, which may be in the future. KEEP hides none of them.
    fn delete(&mut self, source: &Source, table: usize, only: Option<usize>) -> Change {
        let tables = &source.tables[only.map_or(0..TABLES, |table| table..table + 1)];
        let kept_from = tables.iter().map(|of| of.kept_from).max().unwrap();
        let hours = Vec::from_iter(source.tables[table].rows.range(kept_from..).map(|(hour, _)| *hour));
        let hour = hours.get(self.random.index(hours.len().max(1))).copied().unwrap_or(source.now);
        Change::Delete(only, kept_from.max(hour - self.random.within(0..8))..=hour + self.random.within(0..8))
    }
}
