//! An alert on `m (ts, a INT, b INT, s VARCHAR) TAGS (g INT)`, and its stored alarms. Times are in seconds.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, Int32Array, StringArray, TimestampMillisecondArray};
use model::alert::Alert;
use model::rules::Severity;
use model::{ColumnId, DataType, Precision, SqlDialect, TableUid, Version};
use query::source::ScanColumn;
use query::topic::{TopicColumn, TopicDefinition, TopicTable};

use super::Evaluator;
use crate::alerts::checkpoint::Checkpoint;
use crate::alerts::machine::LastAlarm;
use crate::alerts::rows::{Record, Rows};
use crate::alerts::transition::Transition;

pub const SECOND: i64 = 1_000_000_000;
pub const A: ColumnId = ColumnId(2);
pub const B: ColumnId = ColumnId(3);
pub const S: ColumnId = ColumnId(4);
pub const G: ColumnId = ColumnId(5);

/// The start and the end of each alarm of each table.
pub type History = BTreeMap<String, Vec<(i64, Option<i64>)>>;

#[derive(Clone, Copy, Debug)]
pub struct Written {
    pub table: &'static str,
    pub ts: i64,
    pub a: Option<i32>,
    pub b: Option<i32>,
    pub s: Option<&'static str>,
    pub g: i32,
}

/// A row of the table `t` without values.
pub const fn at(ts: i64) -> Written {
    Written { table: "t", ts, a: None, b: None, s: None, g: 1 }
}

pub const fn a(ts: i64, value: i32) -> Written {
    Written { a: Some(value), ..at(ts) }
}

pub const fn b(ts: i64, value: i32) -> Written {
    Written { b: Some(value), ..at(ts) }
}

/// An empty `condition` is NO DATA.
pub fn definition(condition: &str, duration: u64) -> TopicDefinition {
    let column = |name: &str, id: ColumnId, data_type| TopicColumn {
        name: name.into(),
        id,
        data_type,
        is_tag: id == G,
    };
    let condition = Some(condition.to_owned()).filter(|text| !text.is_empty());
    TopicDefinition {
        sql: format!(
            "SELECT 1 FROM d.m{}",
            condition.as_ref().map(|text| format!(" WHERE ({text})")).unwrap_or_default()
        ),
        relation: TableUid(1),
        child: None,
        kind: TopicTable::Stable,
        precision: Precision::Ms,
        columns: vec![
            column("ts", ColumnId(1), DataType::Timestamp),
            column("a", A, DataType::Int),
            column("b", B, DataType::Int),
            column("s", S, DataType::Varchar(20)),
            column("g", G, DataType::Int),
        ],
        zone: "UTC".into(),
        now_ns: 0,
        has_local_days: false,
        dialect: SqlDialect::Tdengine,
        user: None,
        database: None,
        reads_default_policy: false,
        alert: Some(Alert {
            id: 1,
            owner: "root".into(),
            table: "m".into(),
            condition,
            clear_condition: None,
            column: None,
            duration_ms: duration * 1_000,
            severity: Severity::Major,
            notify: None,
            sends_activity: false,
            tag_filter: None,
            hours: None,
            query: None,
            hold: None,
        }),
    }
}

pub struct Driver {
    pub evaluator: Evaluator,
    pub definition: TopicDefinition,
    pub history: History,
    /// That of the last write.
    pub version: u64,
    pub saved: Vec<u8>,
    last: BTreeMap<String, LastAlarm>,
    outages: Vec<Range<i64>>,
}

impl Driver {
    pub fn new(definition: TopicDefinition) -> Self {
        let evaluator =
            Evaluator::new(&definition, Checkpoint::empty(BTreeMap::new(), 0), Vec::new(), 0).unwrap();
        let (saved, history, last) =
            (evaluator.checkpoint(&BTreeMap::new(), 0).unwrap(), History::new(), BTreeMap::new());
        Self { evaluator, definition, history, version: 0, saved, last, outages: Vec::new() }
    }

    /// Reads one WAL record, but stores no change.
    pub fn read(&mut self, received: i64, rows: &[Written]) {
        self.version += 1;
        let integers = |value: fn(&Written) -> Option<i32>| -> ArrayRef {
            Arc::new(rows.iter().map(value).collect::<Int32Array>())
        };
        let tables: ArrayRef = Arc::new(StringArray::from_iter_values(rows.iter().map(|row| row.table)));
        let time: ArrayRef =
            Arc::new(TimestampMillisecondArray::from_iter_values(rows.iter().map(|row| row.ts * 1_000)));
        let texts: ArrayRef = Arc::new(rows.iter().map(|row| row.s).collect::<StringArray>());
        let columns = vec![
            (ScanColumn::Column(A), integers(|row| row.a)),
            (ScanColumn::Column(B), integers(|row| row.b)),
            (ScanColumn::Column(S), texts),
            (ScanColumn::Tag(G), integers(|row| Some(row.g))),
        ];
        let record =
            Record { version: Version(self.version), received_ns: received * SECOND, rows: rows.len() };
        let rows = Rows::new(&[record], &tables, &time, columns).unwrap();
        self.evaluator.read(&rows, Version(0)..Version(u64::MAX)).unwrap();
    }

    /// Returns `+START` for each raised alarm, and `-END` for each cleared one.
    pub fn store(&mut self, transitions: Vec<Transition>) -> String {
        let mut changes = Vec::new();
        for Transition { table, position, start_ms, time_ms, .. } in transitions {
            if start_ms.is_some() == matches!(self.last.get(&*table), Some(LastAlarm::Active(_))) {
                continue;
            }
            let alarms = self.history.entry(table.to_string()).or_default();
            let last = if let Some(start_ms) = start_ms {
                alarms.push((start_ms / 1_000, None));
                changes.push(format!("+{}", start_ms / 1_000));
                LastAlarm::Active(position)
            } else {
                alarms.last_mut().unwrap().1 = Some(time_ms / 1_000);
                changes.push(format!("-{}", time_ms / 1_000));
                LastAlarm::Cleared(position)
            };
            self.last.insert(table.to_string(), last);
        }
        changes.join(" ")
    }

    pub fn changes(&mut self) -> String {
        let transitions = self.evaluator.take_transitions();
        self.store(transitions)
    }

    pub fn write(&mut self, received: i64, rows: &[Written]) -> String {
        self.read(received, rows);
        self.changes()
    }

    pub fn live(&mut self, row: Written) -> String {
        self.write(row.ts, &[row])
    }

    pub fn fire_timers(&mut self, now: i64) -> String {
        self.evaluator.fire_timers(now * SECOND);
        self.changes()
    }

    pub fn save(&mut self, now: i64) {
        self.saved = self.evaluator.checkpoint(&BTreeMap::new(), now * SECOND).unwrap();
    }

    /// Starts from the last checkpoint.
    pub fn open(&mut self, now: i64) {
        let (stored, alarms) = (Checkpoint::decode(&self.saved).unwrap(), Vec::from_iter(self.last.clone()));
        self.evaluator = Evaluator::new(&self.definition, stored, alarms, now * SECOND).unwrap();
        self.evaluator.set_outages(&self.outages);
    }

    /// Stops cleanly, and starts again.
    pub fn restart(&mut self, stop: i64, start: i64) {
        self.save(stop);
        self.outages.push(stop * SECOND..start * SECOND);
        self.open(start);
    }

    pub fn alert(&mut self) -> &mut Alert {
        self.definition.alert.as_mut().unwrap()
    }
}
