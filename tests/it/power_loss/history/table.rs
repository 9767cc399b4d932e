//! The tables of a history. Each row has its own number, which is its column `v` and gives its timestamp.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicI64, Ordering};

use chrono::{DateTime, SecondsFormat, Utc};

/// The child tables of a super table. Consecutive rows go to different ones.
pub const CHILDREN: i64 = 8;

/// Recent, so that no default of `KEEP` refuses the rows.
static START_MS: LazyLock<i64> = LazyLock::new(|| Utc::now().timestamp_millis() - 3_600_000);

/// Numbers that no other row or message has.
pub fn new_numbers(count: i64) -> Range<i64> {
    static NEXT: AtomicI64 = AtomicI64::new(0);
    let first = NEXT.fetch_add(count, Ordering::Relaxed);
    first..first + count
}

pub fn time_ms(number: i64) -> i64 {
    *START_MS + number
}

fn time_literal(number: i64) -> String {
    let time = DateTime::from_timestamp_millis(time_ms(number)).unwrap();
    format!("'{}'", time.to_rfc3339_opts(SecondsFormat::Millis, true))
}

/// A table in the database `d`. Only one workload writes to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Table {
    pub name: &'static str,
    pub is_super: bool,
}

impl Table {
    pub const INSERTED: Self = Self { name: "inserted", is_super: false };
    pub const POINTS: Self = Self { name: "points", is_super: true };
    pub const MAPPED: Self = Self { name: "mapped", is_super: true };
    pub const CONSUMED: Self = Self { name: "consumed", is_super: true };
    pub const LOADED: Self = Self { name: "loaded", is_super: true };
    pub const PURGED: Self = Self { name: "purged", is_super: true };
    pub const RESTORED: Self = Self { name: "restored", is_super: false };
    pub const ABANDONED: Self = Self { name: "abandoned", is_super: true };

    /// The normal or child table that has the row `number`.
    pub fn table_of(self, number: i64) -> String {
        if self.is_super { format!("{}_{}", self.name, number % CHILDREN) } else { self.name.to_owned() }
    }

    /// With a single row, the statement is standard SQL too.
    pub fn insert_sql(self, numbers: Range<i64>) -> String {
        let mut values = BTreeMap::<String, Vec<String>>::new();
        for number in numbers {
            let row = format!("({}, {number})", time_literal(number));
            values.entry(self.table_of(number)).or_default().push(row);
        }
        let parts = values.iter().map(|(table, rows)| format!("d.{table} (ts, v) VALUES {}", rows.join(" ")));
        format!("INSERT INTO {}", Vec::from_iter(parts).join(" "))
    }

    pub fn delete_sql(self, numbers: Range<i64>) -> String {
        let (from, to) = (time_literal(numbers.start), time_literal(numbers.end));
        format!("DELETE FROM d.{} WHERE ts >= {from} AND ts < {to}", self.name)
    }
}
