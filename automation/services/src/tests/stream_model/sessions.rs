//! Judges the results of a SESSION whose partitions are tables. What remains of a final session is only inferred, so this
//! checks invariants instead of values.

use super::results::{Coverage, Row};
use super::source::Source;

#[derive(Clone, Debug, Default)]
pub(super) struct Sessions {
    /// The results at the last check.
    stored: Vec<Row>,
}

impl Sessions {
    /// `rows` are sorted.
    pub fn check(&mut self, source: &Source, rows: &[Row], coverage: &mut Coverage) {
        // A session that has lost its first row keeps its result and its tag.
        for old in &self.stored {
            if source.tables[old.table.unwrap()].lacks(old.start..old.start + 1) {
                assert!(rows.contains(old), "the final session {old:?} has changed: {rows:?}");
                coverage.final_sessions += 1;
            }
        }

        // No row counts twice. A target has no window ends, so that cannot hold if DELETE has cut a final session in two.
        for (index, row) in rows.iter().enumerate() {
            let removed = &source.tables[row.table.unwrap()].removed;
            let was_cut = removed.range(row.start..=row.end).next().is_some();
            for later in rows[index + 1..].iter().filter(|later| later.table == row.table) {
                let is_apart = later.start > row.end || (was_cut && later.start > row.start);
                assert!(is_apart, "the sessions {row:?} and {later:?} share rows");
            }
        }
        self.stored = rows.to_vec();
    }
}
