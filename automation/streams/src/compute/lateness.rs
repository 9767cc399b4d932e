//! Which rows IGNORE EXPIRED 1 leaves out. Only a table's own rows make its rows late.
//!
//! A device's clock can be ahead, so a row makes others late only up to its receive time. After a restart, no row of a table
//! is late until another one has been noted.

use std::collections::HashMap;
use std::sync::Arc;

/// Beyond this number of tables, it starts again.
const TABLES_MAX: usize = 1_000_000;

#[derive(Debug, Default)]
pub(super) struct Lateness {
    tables: HashMap<Arc<str>, Newest>,
    /// Counts the records, because the rows of one record do not make each other late.
    record: u64,
}

#[derive(Clone, Copy, Debug)]
struct Newest {
    time: i64,
    /// The last record that had a row of the table, and `time` before it.
    record: u64,
    before_record: i64,
}

impl Lateness {
    pub const fn begin_record(&mut self) {
        self.record += 1;
    }

    /// Notes a row. Returns the table's newest timestamp before the current record, or `i64::MIN`.
    pub fn note(&mut self, table: &Arc<str>, time: i64) -> i64 {
        if let Some(newest) = self.tables.get_mut(table) {
            if std::mem::replace(&mut newest.record, self.record) != self.record {
                newest.before_record = newest.time;
            }
            newest.time = newest.time.max(time);
            return newest.before_record;
        }
        if self.tables.len() >= TABLES_MAX {
            self.tables.clear();
        }
        self.tables.insert(Arc::clone(table), Newest { time, record: self.record, before_record: i64::MIN });
        i64::MIN
    }

    pub fn forget(&mut self, table: &str) {
        self.tables.remove(table);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_earlier_records_of_the_same_table_count() {
        let (mut lateness, a, b) = (Lateness::default(), Arc::from("a"), Arc::from("b"));
        assert_eq!([lateness.note(&a, 50), lateness.note(&a, 90)], [i64::MIN; 2]);
        lateness.begin_record();
        assert_eq!([lateness.note(&a, 99), lateness.note(&a, 10), lateness.note(&b, 5)], [90, 90, i64::MIN]);
    }
}
