//! What the server has acknowledged so far.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;

use super::Table;

/// Shared by all clients of a history.
pub type Ledger = Arc<Mutex<Acknowledged>>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acknowledged {
    /// For a statement such as `SHOW TOPICS`, the names that it must list.
    pub definitions: BTreeMap<&'static str, BTreeSet<String>>,
    pub rows: BTreeMap<Table, TableRows>,
    /// Whether a block has begun a DELETE, so that there may be copies of rows.
    pub may_have_copies: bool,
    /// The committed offset of each consumer group and vgroup.
    pub offsets: BTreeMap<(String, i64), i64>,
    /// The number in the latest retained message.
    pub retained: Option<i64>,
    /// The commands that wait for the offline session. `None` until it has subscribed.
    pub commands: Option<BTreeSet<i64>>,
    /// The tables that have a reading above the alert's limit, each with its alarm's id once ACK ALARM has returned.
    pub alarms: BTreeMap<String, Option<String>>,
}

/// The numbers of a table's rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableRows {
    pub stored: BTreeSet<i64>,
    pub deleted: BTreeSet<i64>,
    /// The rows of each DELETE or COMMIT that got no answer. Either all of them are there, or none.
    pub undecided: Vec<Range<i64>>,
}

impl Acknowledged {
    pub fn note_definition(&mut self, listing: &'static str, name: &str) {
        self.definitions.entry(listing).or_default().insert(name.to_owned());
    }

    pub fn note_rows(&mut self, table: Table, numbers: Range<i64>) {
        self.rows.entry(table).or_default().stored.extend(numbers);
    }

    /// Call it before sending the statement that makes a deletion final.
    pub fn begin_deletion(&mut self, table: Table, numbers: Range<i64>) {
        let rows = self.rows.entry(table).or_default();
        rows.stored.retain(|number| !numbers.contains(number));
        rows.undecided.push(numbers);
    }

    pub fn note_deletion(&mut self, table: Table, numbers: Range<i64>) {
        let rows = self.rows.entry(table).or_default();
        rows.undecided.retain(|undecided| *undecided != numbers);
        rows.deleted.extend(numbers);
    }
}
