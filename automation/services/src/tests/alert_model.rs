//! An alert reads a backlog in which devices delete their newest rows several times, and write newer, late and repeated rows
//! in between. The newest stored row before a deleted range replaces a remembered one in it.
//! `SEED=N` replays one seed, and `SEEDS=N` runs that many.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use model::Clock as _;

use super::Fixture;
use super::alert_runs::await_rows;
use super::random::{Random, seeds};
use crate::AlertSupervisor;

const REASON: usize = 9;
const IGNORED_ROWS: usize = 16;
/// The second of each table's first row. It is never deleted.
const FIRST: i64 = 100;

enum Statement {
    Insert { second: i64, value: i64 },
    Delete(RangeInclusive<i64>),
}

#[derive(Default)]
struct Table {
    /// The seconds of its stored rows.
    seconds: BTreeSet<i64>,
    unread: Vec<Statement>,
    /// The second of the value that the alert remembers.
    latest: Option<i64>,
    is_active: bool,
    alarms: usize,
    late_rows: usize,
}

impl Table {
    /// Returns the first second of the statement.
    fn delete_newest(&mut self, random: &mut Random) -> Option<i64> {
        let from = (self.seconds.last()? - random.within(0..10)).max(FIRST + 1);
        let deleted = self.seconds.split_off(&from);
        self.unread.push(Statement::Delete(*deleted.first()?..=*deleted.last()?));
        Some(from)
    }

    /// Returns the second and the value of a new row.
    fn write(&mut self, random: &mut Random) -> (i64, i64) {
        let (step, value) = ([-3, -1, 0, 2, 5, 8, 9][random.index(7)], random.within(0..12));
        let second = self.seconds.last().map_or(FIRST, |last| last + step);
        self.seconds.insert(second);
        self.unread.push(Statement::Insert { second, value });
        (second, value)
    }

    /// What the alert does once all the unread statements have run.
    fn read(&mut self) {
        for statement in self.unread.drain(..) {
            match statement {
                Statement::Insert { second, .. } if Some(second) < self.latest => self.late_rows += 1,
                Statement::Insert { second, value } => {
                    self.alarms += usize::from(value > 5 && !self.is_active);
                    (self.latest, self.is_active) = (Some(second), value > 5);
                }
                Statement::Delete(range) if self.latest.is_some_and(|second| range.contains(&second)) => {
                    self.latest = self.seconds.range(..*range.start()).next_back().copied();
                }
                Statement::Delete(_) => {}
            }
        }
    }
}

async fn run(f: &Fixture, seed: u64) {
    let (mut random, mut tables) = (Random(seed), <[Table; 4]>::default());
    let start_ms = f.engine.clock().now_ns() / 1_000_000 - 3_600_000;
    let name = format!("seed{seed}");
    f.sql(&format!("CREATE DATABASE {name} VGROUPS 1")).await;
    f.sql(&format!("CREATE STABLE {name}.m (ts TIMESTAMP, v INT) TAGS (k INT)")).await;
    f.sql(&format!("CREATE ALERT {name} ON {name}.m WHEN v > 5")).await;
    let alarms = format!(
        "SELECT originator FROM _executor.alarms WHERE `type` = '{name}' AND details NOT LIKE '%\"late\"%' ORDER BY originator"
    );
    for round in 0..4 {
        let mut expected = Vec::<String>::new();
        for (index, table) in tables.iter_mut().enumerate() {
            for write in 0..6_usize {
                if write.is_multiple_of(3)
                    && let Some(from) = table.delete_newest(&mut random)
                {
                    let from_ms = start_ms + from * 1_000;
                    f.sql(&format!("DELETE FROM {name}.t{index} WHERE ts >= {from_ms}")).await;
                }
                let (second, value) = table.write(&mut random);
                let row = format!("({}, {value})", start_ms + second * 1_000);
                f.sql(&format!("INSERT INTO {name}.t{index} USING {name}.m TAGS (1) VALUES {row}")).await;
            }
            table.read();
            expected.extend(std::iter::repeat_n(format!("t{index}"), table.alarms));
        }
        // The alarm of this row shows that the alert has read the others.
        f.sql(&format!("INSERT INTO {name}.z{round} USING {name}.m TAGS (1) VALUES (NOW, 9)")).await;
        expected.extend((0..=round).map(|round| format!("z{round}")));

        let mut supervisor = AlertSupervisor::start(&f.services.rules);
        await_rows(f, &alarms, &expected.join(" ")).await;
        let late_rows = tables.iter().map(|table| table.late_rows).sum::<usize>().to_string();
        let counted = async {
            while f.column(&f.root, "SHOW ALERTS", IGNORED_ROWS).await.unwrap() != [late_rows.as_str()] {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let is_counted = tokio::time::timeout(Duration::from_mins(1), counted).await.is_ok();
        assert!(is_counted, "ignored_rows is not {late_rows}: seed={seed} round={round}");
        supervisor.stop().await;
    }
    f.sql(&format!("DROP ALERT {name}")).await;
    f.sql(&format!("DROP DATABASE {name}")).await;
}

#[tokio::test]
async fn after_a_delete_only_rows_before_the_stored_one_are_late() {
    let f = Fixture::new().await;
    for seed in seeds("SEED") {
        Box::pin(run(&f, seed)).await;
    }
}

#[tokio::test]
async fn a_delete_in_many_tables_and_a_new_column_take_the_stored_values() {
    let f = Fixture::new().await;
    let start_ms = f.engine.clock().now_ns() / 1_000_000 - 3_600_000;
    let [first, second, third] = [10, 20, 30].map(|second: i64| start_ms + second * 1_000);
    f.sql("CREATE DATABASE w VGROUPS 2").await;
    f.sql("CREATE STABLE w.m (ts TIMESTAMP, v INT, u INT) TAGS (k INT)").await;
    let tables = Vec::from_iter((10..30).map(|index| format!("t{index}")));
    let insert = |rows: String| {
        let parts =
            Vec::from_iter(tables.iter().map(|name| format!("w.{name} USING w.m TAGS (1) VALUES {rows}")));
        format!("INSERT INTO {}", parts.join(" "))
    };
    f.sql(&insert(format!("({first}, NULL, 9) ({second}, NULL, 0)"))).await;
    trim_wal(&f, "w").await;
    f.sql("CREATE ALERT deleted ON w.m WHEN v > 5 AND u > 5").await;
    f.sql("CREATE ALERT added ON w.m WHEN v > 5").await;
    f.sql(&format!("DELETE FROM w.m WHERE ts >= {second}")).await;
    f.sql(&insert(format!("({third}, 9, NULL)"))).await;
    f.sql("CREATE OR REPLACE ALERT added ON w.m WHEN v > 5 AND u > 5").await;

    let mut supervisor = AlertSupervisor::start(&f.services.rules);
    for name in ["deleted", "added"] {
        let alarms =
            format!("SELECT originator FROM _executor.alarms WHERE `type` = '{name}' ORDER BY originator");
        await_rows(&f, &alarms, &tables.join(" ")).await;
    }
    supervisor.stop().await;
}

#[tokio::test]
async fn rows_that_leave_the_wal_unread_give_a_warning() {
    let f = Fixture::new().await;
    f.sql("CREATE DATABASE w VGROUPS 1 WAL_UNREAD_PERIOD 0").await;
    f.sql("CREATE STABLE w.m (ts TIMESTAMP, v INT) TAGS (k INT)").await;
    f.sql("CREATE ALERT a ON w.m WHEN v > 50").await;
    f.sql("INSERT INTO w.t USING w.m TAGS (1) VALUES (NOW, 9)").await;
    trim_wal(&f, "w").await;
    f.sql("INSERT INTO w.z USING w.m TAGS (1) VALUES (NOW + 1h, 0)").await;
    let mut supervisor = AlertSupervisor::start(&f.services.rules);
    let reasons = await_reasons(&f, all_have_future_rows).await;
    assert!(reasons.contains("WAL retention deleted rows"), "{reasons}");
    supervisor.stop().await;
}

/// Deletes the WAL that `database` has so far.
async fn trim_wal(f: &Fixture, database: &str) {
    // An alert rules out 0.
    f.sql(&format!("ALTER DATABASE {database} WAL_RETENTION_PERIOD 1")).await;
    f.sql(&format!("FLUSH DATABASE {database}")).await;
    f.engine.clock().advance_ns(2_000_000_000);
    f.engine.clock().end_grace();
    f.sql(&format!("TRIM DATABASE {database} WAL")).await;
    f.sql(&format!("ALTER DATABASE {database} WAL_RETENTION_PERIOD 3600")).await;
}

fn all_have_future_rows(reasons: &[String]) -> bool {
    reasons.iter().all(|reason| reason.contains("dated in the future"))
}

/// Waits until the reasons of the alerts are as expected, and returns them.
async fn await_reasons(f: &Fixture, are_expected: impl Fn(&[String]) -> bool) -> String {
    let mut reasons = Vec::new();
    let polled = async {
        loop {
            reasons = f.column(&f.root, "SHOW ALERTS", REASON).await.unwrap();
            if are_expected(&reasons) {
                break;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let ended = tokio::time::timeout(Duration::from_mins(1), polled).await;
    assert!(ended.is_ok(), "{reasons:?}");
    reasons.join("\n")
}
