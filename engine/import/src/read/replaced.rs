//! The values of a file that are not stored, for the server's log of rejected values.

use client::ReplacedValue;

/// A node's log takes no more in a day.
pub const LOGGED_MAX: usize = 10_000;
/// The log cuts longer values.
const VALUE_BYTES_MAX: usize = 1_028;

pub const REMEDY_FOR_TOTALS: &str = "to keep totals, import them into a table of their own";

/// Counts all such values, and keeps the first ones.
#[derive(Clone, Default)]
pub struct Replaced {
    pub count: u64,
    pub logged: Vec<ReplacedValue>,
}

impl Replaced {
    /// Keeps a value if there is room. It does not count it.
    pub fn keep(&mut self, value: ReplacedValue) {
        if self.logged.len() < LOGGED_MAX {
            self.logged.push(value);
        }
    }

    /// As much of a value as the log needs.
    pub fn cut(value: &str) -> String {
        value.get(..value.floor_char_boundary(VALUE_BYTES_MAX)).unwrap_or(value).to_owned()
    }
}
