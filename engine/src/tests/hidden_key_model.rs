//! Random loads into tables without a declared key, against the rules for such tables in `docs/postgres.md`.
//!
//! `SEEDS=n` runs more seeds, and `SEED=n` runs one. A failed test prints its history.

use std::collections::{BTreeMap, BTreeSet};

use model::Code;
use query::parser::GUESSED_KEY_COMMENT;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::{Fixture, seeds};

const SEEDS: u64 = 12;
const LOADS: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Row {
    second: u32,
    sensor: u32,
    /// 0 is NULL.
    value: u32,
}

#[derive(Clone, Default)]
struct Model {
    is_sensor_key: bool,
    is_of_earlier_release: bool,
    has_hidden_key: bool,
    /// Each with its number among the identical rows of its load.
    rows: BTreeSet<(Row, usize)>,
    /// The rows of the current load.
    load: Vec<Row>,
}

impl Model {
    fn key(&self, row: &Row) -> (u32, u32) {
        (row.second, if self.is_sensor_key { row.sensor } else { 0 })
    }

    /// Whether it corrects a row of an earlier load. `None` if it is refused.
    fn insert(&mut self, statement: &[Row]) -> Option<bool> {
        let mut by_key = BTreeMap::<_, Vec<Row>>::new();
        for row in self.load.iter().chain(statement) {
            by_key.entry(self.key(row)).or_default().push(*row);
        }
        if !self.is_of_earlier_release {
            self.has_hidden_key |= by_key.values().any(|rows| rows.len() > 1);
        } else if by_key.values().any(|rows| rows.iter().any(|row| *row != rows[0])) {
            return None;
        }
        let mut corrects = false;
        for row in statement {
            if self.has_hidden_key {
                self.rows.insert((*row, self.load.iter().filter(|other| *other == row).count()));
            } else {
                if let Some(old) = self.rows.iter().copied().find(|(old, _)| self.key(old) == self.key(row)) {
                    corrects |= old.0 != *row;
                    self.rows.remove(&old);
                }
                self.rows.insert((*row, 0));
            }
            self.load.push(*row);
        }
        Some(corrects)
    }
}

/// Most loads repeat no key, so that tables get their hidden key at any age.
fn random_load(rng: &mut StdRng, model: &Model) -> Vec<Vec<Row>> {
    let (may_repeat, mut keys) = (rng.random_bool(0.3), BTreeSet::new());
    let statement = |_| {
        let rows = (0..rng.random_range(1..5)).map(|_| Row {
            second: rng.random_range(0..6),
            sensor: rng.random_range(0..2),
            value: rng.random_range(0..2),
        });
        Vec::from_iter(rows.filter(|row| keys.insert(model.key(row)) || may_repeat))
    };
    (0..3).map(statement).filter(|rows| !rows.is_empty()).collect()
}

fn insert_sql(table: &str, rows: &[Row], selects: bool) -> String {
    let rows = rows.iter().map(|Row { second, sensor, value }| {
        let value = if *value == 0 { "NULL".to_owned() } else { format!("'v{value}'") };
        format!("('2024-01-01 00:00:{second:02}', {sensor}, {value})")
    });
    let values = format!("VALUES {}", Vec::from_iter(rows).join(", "));
    match selects {
        true => format!("INSERT INTO {table} SELECT * FROM ({values}) AS given"),
        false => format!("INSERT INTO {table} {values}"),
    }
}

async fn stored(db: &Fixture, table: &str) -> Vec<Row> {
    let mut columns = Vec::new();
    for index in 0..3 {
        columns.push(db.column(&db.root, &format!("SELECT * FROM {table}"), index).await.unwrap());
    }
    let last_digit = |text: &str| text.chars().last().map_or(0, |digit| digit.to_digit(10).unwrap());
    let mut rows = Vec::from_iter((0..columns[0].len()).map(|row| Row {
        second: last_digit(&columns[0][row]),
        sensor: last_digit(&columns[1][row]),
        value: last_digit(&columns[2][row]),
    }));
    rows.sort_unstable();
    rows
}

#[tokio::test]
async fn no_load_loses_one_of_its_rows() {
    let db = Box::pin(Fixture::new()).await;
    for seed in seeds(SEEDS) {
        println!("SEED={seed}");
        let (mut rng, table) = (StdRng::seed_from_u64(seed), format!("t{seed}"));
        let mut model =
            Model { is_sensor_key: seed % 2 == 0, is_of_earlier_release: seed % 3 == 2, ..Model::default() };
        let sensor = if model.is_sensor_key { "sensor_id" } else { "reading" };
        let create = format!("CREATE TABLE {table} (ts timestamptz, {sensor} int8, status text)");
        db.load(&db.load_context(), &create).await.unwrap();
        if model.is_of_earlier_release {
            db.sql(&format!("ALTER TABLE {table} COMMENT '{GUESSED_KEY_COMMENT}'")).await;
        }
        let mut load = Vec::new();
        for _ in 0..LOADS {
            let is_repeated = !load.is_empty() && rng.random_bool(0.4);
            if !is_repeated {
                load = random_load(&mut rng, &model);
            }
            let (cx, before) = (db.load_context(), model.rows.len());
            model.load.clear();
            println!("a new load");
            for rows in &load {
                let sql = insert_sql(&table, rows, rng.random_bool(0.3));
                println!("{sql}");
                let corrected = db.load(&cx, &sql).await.map(|note| note.contains("earlier load"));
                assert_eq!(
                    corrected.map_err(|error| error.code()),
                    model.insert(rows).ok_or(Code::RowsCollide)
                );
                assert_eq!(stored(&db, &table).await, Vec::from_iter(model.rows.iter().map(|(row, _)| *row)));
            }
            assert!(!is_repeated || model.rows.len() == before);
        }
    }
    assert_eq!(db.sql("SHOW TABLES").await.len() as u64, seeds(SEEDS).count() as u64, "a copy was left");
}
