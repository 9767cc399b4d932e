//! Which table each row of a batch belongs to.
//!
//! Rows in time order make a run each, but their tables usually come in the same order every time. Such runs are kept as
//! one span.

use super::tables::Table;

/// Runs of equal length, whose tables have consecutive places.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) first: Table,
    /// At least one.
    pub(super) tables: u32,
    /// At least one. It saturates, in a batch that has too many rows to be written.
    pub(super) rows_each: u32,
}

impl Span {
    pub(super) fn last(self) -> Table {
        self.first.after(self.tables - 1)
    }
}

/// The runs of a batch, in row order. A table may have several, also next to each other.
#[derive(Debug, Default)]
pub(super) struct Runs {
    spans: Vec<Span>,
    rows: usize,
}

impl Runs {
    /// Assigns the next `rows` rows to `table`.
    #[inline]
    pub(super) fn push(&mut self, table: Table, rows: usize) {
        self.rows = self.rows.saturating_add(rows);
        let rows = u32::try_from(rows).unwrap_or(u32::MAX);
        match self.spans.last_mut() {
            Some(last) if last.rows_each == rows && last.first.after(last.tables) == table => {
                last.tables += 1
            }
            Some(last) if last.tables == 1 && last.first == table => {
                last.rows_each = last.rows_each.saturating_add(rows);
            }
            _ if rows > 0 => self.spans.push(Span { first: table, tables: 1, rows_each: rows }),
            _ => {}
        }
    }

    #[inline]
    pub(super) const fn rows(&self) -> usize {
        self.rows
    }

    pub(super) fn spans(&self) -> &[Span] {
        &self.spans
    }

    /// Returns the runs, and leaves room for as many.
    pub(super) fn take(&mut self) -> Self {
        let spans = Vec::with_capacity(self.spans.len());
        std::mem::replace(self, Self { spans, rows: 0 })
    }
}

#[cfg(test)]
mod tests {
    use super::super::tables::KnownTables;
    use super::*;

    /// The first place, the tables and the rows of each table, for each span.
    fn spans(pushed: &[(Table, usize)]) -> Vec<(u32, u32, u32)> {
        let mut runs = Runs::default();
        pushed.iter().for_each(|(table, rows)| runs.push(*table, *rows));
        assert_eq!(runs.rows(), pushed.iter().map(|(_, rows)| rows).sum::<usize>());
        runs.spans().iter().map(|span| (span.first.place, span.tables, span.rows_each)).collect()
    }

    #[test]
    fn only_equal_runs_of_consecutive_tables_share_a_span() {
        let known = KnownTables::default();
        let (tables, other) = (known.lend(), known.lend());
        let [a, b, c] = [0, 1, 2].map(|place| tables.handle(place));
        assert_eq!(spans(&[(a, 1), (b, 1), (c, 1), (a, 1), (c, 1)]), [(0, 3, 1), (0, 1, 1), (2, 1, 1)]);
        assert_eq!(spans(&[(a, 1), (c, 0), (a, 2), (b, 3), (c, 2)]), [(0, 2, 3), (2, 1, 2)]);
        assert_eq!(spans(&[(a, 1), (b, 1), (b, 1), (b, 1)]), [(0, 2, 1), (1, 1, 2)]);
        assert_eq!(spans(&[(a, 1), (other.handle(1), 1)]), [(0, 1, 1), (1, 1, 1)]);
    }
}
