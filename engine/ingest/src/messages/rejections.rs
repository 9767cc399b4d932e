//! The parts of one message that are not stored as they were sent.

use model::Error;

use crate::RejectedValue;

/// The most entries of one message. A payload can hold a bad value in every few bytes.
const ENTRIES_MAX: usize = 1_000;

/// Rejected values in the order of their discovery, each with its table.
#[derive(Debug, Default)]
pub struct Rejections {
    entries: Vec<(String, RejectedValue)>,
    omitted: u64,
    /// The keys that have no column while `auto_columns` is off. They are only counted.
    pub dropped_keys: u64,
}

impl Rejections {
    /// Adds a value that was meant for `table`, which is empty if it is not known.
    pub fn push(&mut self, table: &str, value: RejectedValue) {
        if self.entries.len() < ENTRIES_MAX {
            self.entries.push((table.to_owned(), value));
        } else {
            self.omitted += 1;
        }
    }

    /// Adds a payload, or a part of one that has no key.
    pub fn payload(&mut self, payload: &[u8], reason: Error) {
        self.push("", RejectedValue::new("", payload, reason));
    }

    /// Moves those of `other` to the end.
    #[inline]
    pub fn append(&mut self, other: Self) {
        self.omitted += other.omitted;
        self.dropped_keys += other.dropped_keys;
        for (table, value) in other.entries {
            self.push(&table, value);
        }
    }

    /// Replaces the name of each table for which `new_name` gives one.
    pub fn rename_tables(&mut self, new_name: &dyn Fn(&str) -> Option<String>) {
        for (table, _) in &mut self.entries {
            if let Some(name) = new_name(table) {
                *table = name;
            }
        }
    }

    /// Replaces the reason of each entry.
    pub fn map_reasons(&mut self, new_reason: &dyn Fn(&Error) -> Error) {
        for (_, value) in &mut self.entries {
            value.reason = new_reason(&value.reason);
        }
    }

    /// Whether it has no entries.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The first 1,000.
    pub fn entries(&self) -> &[(String, RejectedValue)] {
        &self.entries
    }

    /// How many came after [`Self::entries`].
    pub fn omitted(&self) -> u64 {
        self.omitted
    }
}
