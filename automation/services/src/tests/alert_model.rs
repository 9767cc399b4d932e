//! An alert reads a backlog in which devices delete their newest rows and go on from the remaining ones. `SEED=N` replays one
//! seed, and `SEEDS=N` runs that many.

use std::collections::BTreeSet;
use std::time::Duration;

use model::Clock as _;

use super::Fixture;
use super::alert_runs::await_rows;
use super::random::{Random, seeds};
use crate::AlertSupervisor;

const IGNORED_ROWS: usize = 16;
/// The second of each table's first row. It is never deleted, so older rows are late whenever the alert reads them.
const FIRST: i64 = 100;

#[derive(Default)]
struct Table {
    /// The seconds of its stored readings.
    seconds: BTreeSet<i64>,
    is_active: bool,
    alarms: usize,
    late_rows: usize,
}

impl Table {
    /// Returns the first deleted second.
    fn delete_newest(&mut self, random: &mut Random) -> Option<i64> {
        let from = (self.seconds.last()? - random.within(0..30)).max(FIRST + 1);
        self.seconds.retain(|second| *second < from);
        Some(from)
    }

    /// Returns the second and the value of a new row.
    fn write(&mut self, random: &mut Random) -> (i64, i64) {
        let (step, value) = (random.within(1..9), random.within(0..12));
        let second = self.seconds.last().map_or(FIRST, |last| last + step);
        if second > FIRST && random.index(5) == 0 {
            self.late_rows += 1;
            return (FIRST - step, value);
        }
        self.seconds.insert(second);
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
            if let Some(from) = table.delete_newest(&mut random) {
                f.sql(&format!("DELETE FROM {name}.t{index} WHERE ts >= {}", start_ms + from * 1_000)).await;
            }
            for _ in 0..4 {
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
