//! An alert reads a backlog in which devices delete their newest rows several times, and write newer, late and repeated rows
//! in between. It must give the alarms of an alert that keeps up. `SEED=N` replays one seed, and `SEEDS=N` runs that many.

use std::collections::BTreeSet;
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

#[derive(Default)]
struct Table {
    /// The seconds of its stored rows.
    seconds: BTreeSet<i64>,
    is_active: bool,
    alarms: usize,
    late_rows: usize,
}

impl Table {
    /// Returns the first deleted second.
    fn delete_newest(&mut self, random: &mut Random) -> Option<i64> {
        let from = (self.seconds.last()? - random.within(0..10)).max(FIRST + 1);
        self.seconds.retain(|second| *second < from);
        Some(from)
    }

    /// Returns the second and the value of a new row.
    fn write(&mut self, random: &mut Random) -> (i64, i64) {
        let (step, value) = ([-3, -1, 0, 2, 5, 8, 9][random.index(7)], random.within(0..12));
        let last = self.seconds.last().copied();
        let second = last.map_or(FIRST, |last| last + step);
        self.seconds.insert(second);
        if Some(second) < last {
            self.late_rows += 1;
            return (second, value);
        }
        self.alarms += usize::from(value > 5 && !self.is_active);
        self.is_active = value > 5;
        (second, value)
    }
}

async fn run(f: &Fixture, seed: u64) {
    let (mut random, mut tables) = (Random(seed), <[Table; 4]>::default());
    let start_ms = f.engine.clock().now_ns() / 1_000_000 - 3_600_000;
    let name = format!("seed{seed}");
    f.sql(&format!("CREATE DATABASE {name} VGROUPS 1")).await;
    f.sql(&format!("CREATE STABLE {name}.m (ts TIMESTAMP, v INT) TAGS (k INT)")).await;
    f.sql(&format!("CREATE ALERT {name} ON {name}.m WHEN v > 5")).await;
    let alarms =
        format!("SELECT originator FROM _executor.alarms WHERE `type` = '{name}' ORDER BY originator");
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
        let is_counted = tokio::time::timeout(Duration::from_secs(60), counted).await.is_ok();
        assert!(is_counted, "ignored_rows is not {late_rows}: seed={seed} round={round}");
        let reason = f.column(&f.root, "SHOW ALERTS", REASON).await.unwrap().concat();
        assert!(!reason.contains("DELETE"), "{reason}: seed={seed} round={round}");
        supervisor.stop().await;
    }
    f.sql(&format!("DROP ALERT {name}")).await;
    f.sql(&format!("DROP DATABASE {name}")).await;
}

#[tokio::test]
async fn after_a_delete_only_rows_before_the_remaining_ones_are_late() {
    let f = Fixture::new().await;
    for seed in seeds("SEED") {
        Box::pin(run(&f, seed)).await;
    }
}

#[tokio::test]
async fn without_the_wal_only_a_possible_late_row_or_older_value_gives_a_warning() {
    // Each table has rows at the seconds 10, 20 and 30. A step deletes by a comparison with its second, or else writes a row.
    // The conditions of the `pair` jobs have two columns.
    const JOBS: [(&str, &[(&str, i64)]); 7] = [
        ("twice", &[(">=", 30), ("", 15), (">=", 20)]),
        ("nightly", &[("<", 100), ("", 20), ("", 600), ("<", 5)]),
        ("resent", &[("", 10), ("", 20), ("", 30)]),
        ("redone", &[(">=", 30), ("", 20), ("", 30)]),
        ("newer", &[(">=", 30), ("", 40), ("=", 20)]),
        ("pair_newer", &[(">=", 30), ("", 40), ("=", 20)]),
        ("pair_nightly", &[("<", 100), ("", 200), ("", 600), ("<", 300)]),
    ];
    let f = Fixture::new().await;
    let start_ms = f.engine.clock().now_ns() / 1_000_000 - 3_600_000;
    let at = |second: i64| start_ms + second * 1_000;
    f.sql("CREATE DATABASE w VGROUPS 1").await;
    for (name, _) in JOBS {
        let rows = [10, 20, 30].map(|second| format!("({}, 0, 0)", at(second))).join(" ");
        f.sql(&format!("CREATE STABLE w.{name} (ts TIMESTAMP, v INT, u INT) TAGS (k INT)")).await;
        f.sql(&format!("INSERT INTO w.{name}_a USING w.{name} TAGS (1) VALUES {rows}")).await;
    }
    trim_wal(&f, "w").await;
    for (name, steps) in JOBS {
        let condition = if name.starts_with("pair") { "v > 5 AND u > 5" } else { "v > 5" };
        f.sql(&format!("CREATE ALERT {name} ON w.{name} WHEN {condition}")).await;
        for &(comparison, second) in steps {
            let sql = match comparison {
                "" => format!("INSERT INTO w.{name}_a VALUES ({}, 0, NULL)", at(second)),
                _ => format!("DELETE FROM w.{name} WHERE ts {comparison} {}", at(second)),
            };
            f.sql(&sql).await;
        }
        // The reason mentions this row once the alert has read the others.
        f.sql(&format!("INSERT INTO w.{name}_z USING w.{name} TAGS (1) VALUES (NOW + 1h, 0, 0)")).await;
    }

    let mut supervisor = AlertSupervisor::start(&f.services.rules);
    let reasons = await_reasons(&f, all_have_future_rows).await;
    for (name, _) in JOBS {
        let is_named = reasons.contains(&format!("behind a DELETE in table {name}_a,"));
        assert_eq!(is_named, ["twice", "pair_newer"].contains(&name), "{name}: {reasons}");
    }
    supervisor.stop().await;
}

#[tokio::test]
async fn a_value_that_may_be_used_too_early_gives_a_warning() {
    let f = Fixture::new().await;
    let start_ms = f.engine.clock().now_ns() / 1_000_000 - 3_600_000;
    let at = |second: i64| start_ms + second * 1_000;
    let text = "x".repeat(60_000);
    f.sql("CREATE DATABASE w VGROUPS 1 WAL_UNREAD_PERIOD 0").await;
    f.sql("CREATE TABLE w.s (ts TIMESTAMP, v INT, u INT)").await;
    f.sql("CREATE ALERT single ON w.s WHEN v > 5").await;
    f.sql(&format!("INSERT INTO w.s VALUES ({}, 0, 0)", at(10))).await;
    trim_wal(&f, "w").await;
    for sql in [
        "CREATE STABLE w.m (ts TIMESTAMP, v INT, u INT) TAGS (k INT)".to_owned(),
        "CREATE TABLE w.t USING w.m TAGS (1)".to_owned(),
        "CREATE TABLE w.texts (ts TIMESTAMP, s VARCHAR(60000))".to_owned(),
        "CREATE TABLE w.copies (ts TIMESTAMP, s VARCHAR(60000))".to_owned(),
        "CREATE ALERT pair ON w.m WHEN v > 5 AND u > 5".to_owned(),
        "CREATE OR REPLACE ALERT single ON w.s WHEN u > 5".to_owned(),
        format!("INSERT INTO w.t VALUES ({}, NULL, 0) ({}, NULL, 0)", at(10), at(30)),
        format!("DELETE FROM w.t WHERE ts >= {}", at(30)),
        format!("INSERT INTO w.t VALUES ({}, NULL, 9)", at(40)),
    ] {
        f.sql(&sql).await;
    }
    for second in 0..16 {
        f.sql(&format!("INSERT INTO w.texts VALUES ({}, '{text}')", at(second))).await;
    }
    for _ in 0..160 {
        f.sql("INSERT INTO w.copies SELECT * FROM w.texts").await;
    }
    // The only value of `v` is older than the deleted row, and arrives after the backlog.
    f.sql(&format!("INSERT INTO w.t VALUES ({}, 9, NULL)", at(20))).await;

    let mut supervisor = AlertSupervisor::start(&f.services.rules);
    await_rows(&f, "SELECT originator FROM _executor.alarms", "t").await;
    let texts = ["far behind", "table t,", "table s,", "WAL retention deleted rows"];
    await_reasons(&f, |reasons| texts.iter().all(|text| reasons.concat().contains(text))).await;
    supervisor.stop().await;
}

#[tokio::test]
async fn a_new_column_has_the_value_that_unread_writes_remove_or_gives_a_warning() {
    let f = Fixture::new().await;
    let start_ms = f.engine.clock().now_ns() / 1_000_000 - 3_600_000;
    let [old, new, newest] = [10, 20, 30].map(|second: i64| start_ms + second * 1_000);
    let writes = [
        ("overwritten", format!("INSERT INTO TABLE VALUES ({old}, NULL, 0)")),
        ("deleted", format!("DELETE FROM TABLE WHERE ts = {old}")),
        ("appended", format!("INSERT INTO TABLE VALUES ({newest}, NULL, 0)")),
    ];
    // The stored row of a sparse table is no reading under the first condition.
    let rows = [("dense", "0"), ("sparse", "NULL")];
    let jobs = writes.iter().flat_map(|(write, sql)| rows.map(|(row, v)| (format!("{write}_{row}"), v, sql)));
    let jobs = Vec::from_iter(jobs);
    for (database, has_wal) in [("kept", true), ("trimmed", false)] {
        f.sql(&format!("CREATE DATABASE {database} VGROUPS 1 WAL_RETENTION_PERIOD 3600")).await;
        for (job, v, _) in &jobs {
            let (stable, table) = (format!("{database}.{job}"), format!("{database}.{database}_{job}"));
            f.sql(&format!("CREATE STABLE {stable} (ts TIMESTAMP, v INT, u INT) TAGS (k INT)")).await;
            f.sql(&format!("INSERT INTO {table} USING {stable} TAGS (1) VALUES ({old}, {v}, 9)")).await;
        }
        if !has_wal {
            trim_wal(&f, database).await;
        }
        for (job, _, sql) in &jobs {
            let (stable, table) = (format!("{database}.{job}"), format!("{database}.{database}_{job}"));
            let alert = format!("ALERT {database}_{job} ON {stable}");
            f.sql(&format!("CREATE {alert} WHEN v > 50")).await;
            f.sql(&format!("INSERT INTO {table} VALUES ({new}, 9, NULL)")).await;
            f.sql(&sql.replace("TABLE", &table)).await;
            f.sql(&format!("INSERT INTO {stable}_z USING {stable} TAGS (1) VALUES (NOW + 1h, 0, 0)")).await;
            f.sql(&format!("CREATE OR REPLACE {alert} WHEN v > 5 AND u > 5")).await;
        }
    }

    let mut supervisor = AlertSupervisor::start(&f.services.rules);
    let both = |job: &str| rows.map(|(row, _)| format!("{job}_{row}"));
    let reasons = await_reasons(&f, all_have_future_rows).await;
    for table in ["trimmed_overwritten", "trimmed_deleted"].into_iter().flat_map(both) {
        assert!(reasons.contains(&format!("table {table},")), "{table}: {reasons}");
    }
    assert!(!reasons.contains("kept_") && !reasons.contains("appended"), "{reasons}");
    let raised = ["kept_appended", "kept_deleted", "kept_overwritten", "trimmed_appended"].map(both);
    let alarms = "SELECT originator FROM _executor.alarms ORDER BY originator";
    await_rows(&f, alarms, &raised.concat().join(" ")).await;
    supervisor.stop().await;
}

#[tokio::test]
async fn a_lost_row_that_an_unread_write_overwrites_gives_a_warning() {
    let f = Fixture::new().await;
    let start_ms = f.engine.clock().now_ns() / 1_000_000 - 3_600_000;
    let [lost, new] = [10, 20].map(|second: i64| start_ms + second * 1_000);
    let future = "INSERT INTO w.z USING w.m TAGS (1) VALUES (NOW + 1h, 0, 0)";
    f.sql("CREATE DATABASE w VGROUPS 1 WAL_UNREAD_PERIOD 0").await;
    f.sql("CREATE STABLE w.m (ts TIMESTAMP, v INT, u INT) TAGS (k INT)").await;
    f.sql("CREATE ALERT a ON w.m WHEN v > 50").await;
    f.sql(&format!("INSERT INTO w.t USING w.m TAGS (1) VALUES ({lost}, NULL, 9)")).await;
    trim_wal(&f, "w").await;
    f.sql(future).await;
    let mut supervisor = AlertSupervisor::start(&f.services.rules);
    let reasons = await_reasons(&f, all_have_future_rows).await;
    assert!(reasons.contains("WAL retention deleted rows"), "{reasons}");
    supervisor.stop().await;

    f.sql(&format!("INSERT INTO w.t VALUES ({new}, 9, NULL)")).await;
    f.sql(&format!("INSERT INTO w.t VALUES ({lost}, NULL, 0)")).await;
    f.sql("CREATE OR REPLACE ALERT a ON w.m WHEN v > 5 AND u > 5").await;
    let mut supervisor = AlertSupervisor::start(&f.services.rules);
    await_reasons(&f, |reasons| reasons.concat().contains("table t,")).await;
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
    let ended = tokio::time::timeout(Duration::from_secs(60), polled).await;
    assert!(ended.is_ok(), "{reasons:?}");
    reasons.join("\n")
}
