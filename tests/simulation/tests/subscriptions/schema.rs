//! The databases, topics and groups, and the rows that are written. A row is a number that no other row has.

use std::fmt;
use std::sync::Arc;

use arrow_array::{ArrayRef, Int64Array, TimestampMillisecondArray};
use model::{ColumnId, TableUid, Value, VgroupId};
use proto::write::{TableName, TableRun, WriteBlock};
use vnode::WriteRequest;

/// The time at which a run starts.
pub const START_MS: i64 = 1_700_000_000_000;
pub const DATABASES: [&str; 2] = ["d", "e"];
/// The super table of each database.
pub const METER: &str = "meter";
/// The child tables of each super table.
pub const TABLES: u32 = 12;
/// It has a [`Filter`]. The other topics show a whole database.
pub const QUERY_TOPIC: &str = "t";
pub const TOPICS: [&str; 3] = [QUERY_TOPIC, "u", "w"];
/// Its members start at the earliest version.
pub const EARLY: &str = "early";
/// Its members start at the latest version.
pub const LATE: &str = "late";
/// Its members start at the latest version, and none has auto-commit.
pub const MANUAL: &str = "manual";
pub const GROUPS: [&str; 3] = [EARLY, LATE, MANUAL];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Traffic {
    /// Every topic has many messages, members poll at once and commit often, and the WAL is kept.
    Busy,
    /// Two topics have few messages or none, members poll late and may never commit, and the WAL expires after a second.
    Quiet,
}

impl Traffic {
    /// The groups that a storm chooses from.
    pub const fn groups(self) -> &'static [&'static str] {
        match self {
            Self::Busy => &[EARLY, EARLY, LATE],
            Self::Quiet => &[EARLY, LATE, MANUAL, MANUAL],
        }
    }

    /// The filters that a storm chooses from.
    pub const fn filters(self) -> &'static [Filter] {
        match self {
            Self::Busy => &[Filter::All, Filter::Zero, Filter::NotOne],
            Self::Quiet => &[Filter::Rare, Filter::Rare, Filter::Nothing],
        }
    }
}

/// An application with its consumer. The SDK draws the consumer's id, so the simulation counts its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    pub number: usize,
    pub group: &'static str,
}

/// What one member of a group owns: a topic in one vgroup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Partition {
    pub topic: &'static str,
    pub group: &'static str,
    pub vgroup: VgroupId,
}

impl Member {
    pub fn partition(self, topic: &str, vgroup: u32) -> Partition {
        let topic = TOPICS.into_iter().find(|known| *known == topic).unwrap();
        Partition { topic, group: self.group, vgroup: VgroupId(vgroup) }
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.group, self.number)
    }
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.topic, self.vgroup)
    }
}

/// Which rows a topic shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Filter {
    All,
    Zero,
    NotOne,
    Rare,
    Nothing,
}

impl Filter {
    pub const CHOICES: [Self; 5] = [Self::All, Self::Zero, Self::NotOne, Self::Rare, Self::Nothing];

    pub const fn shows(self, number: i64) -> bool {
        match self {
            Self::All => true,
            Self::Zero => kind(number) == 0,
            Self::NotOne => kind(number) != 1,
            Self::Rare => number % 17 == 16,
            Self::Nothing => false,
        }
    }

    pub fn apply(self, numbers: &[i64]) -> Vec<i64> {
        numbers.iter().copied().filter(|number| self.shows(*number)).collect()
    }
}

/// The column `k`, which filters look at.
const fn kind(number: i64) -> i64 {
    number % 3
}

pub fn database_of(topic: &str) -> &'static str {
    DATABASES[usize::from(topic == "w")]
}

pub fn create_stable(database: &str) -> String {
    format!("CREATE STABLE {database}.{METER} (ts TIMESTAMP, v BIGINT, k BIGINT) TAGS (zone INT)")
}

/// What follows `AS` in the definition of a topic.
pub fn source(topic: &str, filter: Filter) -> String {
    let database = database_of(topic);
    match filter {
        Filter::All if topic != QUERY_TOPIC => format!("DATABASE {database}"),
        Filter::All => format!("SELECT v FROM {database}.{METER}"),
        Filter::Zero => format!("SELECT v FROM {database}.{METER} WHERE k = 0"),
        Filter::NotOne => format!("SELECT v FROM {database}.{METER} WHERE k <> 1"),
        Filter::Rare => format!("SELECT v FROM {database}.{METER} WHERE v % 17 = 16"),
        Filter::Nothing => format!("SELECT v FROM {database}.{METER} WHERE k = 3"),
    }
}

/// One write to one child table.
pub fn rows(meter: TableUid, table: String, numbers: &[i64]) -> WriteRequest {
    let times_ms = numbers.iter().map(|number| START_MS + number);
    let columns: Vec<(ColumnId, ArrayRef)> = vec![
        (ColumnId(1), Arc::new(TimestampMillisecondArray::from_iter_values(times_ms))),
        (ColumnId(2), Arc::new(Int64Array::from(numbers.to_vec()))),
        (ColumnId(3), Arc::new(Int64Array::from_iter_values(numbers.iter().copied().map(kind)))),
    ];
    let table = Arc::new(TableName::new(table, Some(vec![Value::Int(1)])));
    let runs = vec![TableRun { table, end: u32::try_from(numbers.len()).unwrap() }];
    WriteRequest {
        blocks: vec![WriteBlock { stable: Some(meter), columns, runs }],
        ..WriteRequest::default()
    }
}
