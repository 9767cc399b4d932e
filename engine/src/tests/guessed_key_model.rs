//! Concurrent statements on a table without a declared key, against the rules for such tables in `docs/postgres.md`.
//!
//! The refusals and the stored rows of each round must be those of some order of its statements.
//! `SEEDS=n` runs more seeds, and `SEED=n` runs one. A failed test prints its history.

use std::collections::BTreeMap;

use futures::future::join_all;
use model::{Code, SqlDialect, Zone};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::{Fixture, seeds};

const SEEDS: u64 = 2;
const ROUNDS: u32 = 12;

/// The second and pandas' index.
type Key = (u32, u32);

#[derive(Clone, Copy, Debug)]
struct Reading {
    device: u8,
    /// No other row has it.
    value: u32,
}

type Table = BTreeMap<Key, Reading>;
type Statement = Vec<(Key, Reading)>;

/// `None` if the statement must be refused.
fn inserted(table: &Table, statement: &[(Key, Reading)]) -> Option<Table> {
    let mut table = table.clone();
    for &(key, reading) in statement {
        if table.insert(key, reading).is_some_and(|old| old.device != reading.device) {
            return None;
        }
    }
    Some(table)
}

/// The table after an order of the statements in which exactly the marked ones are refused, and which leaves the
/// ascending `values`.
fn explain(table: &Table, statements: &[(&Statement, bool)], values: &[u32]) -> Option<Table> {
    if statements.is_empty() {
        let mut left = Vec::from_iter(table.values().map(|reading| reading.value));
        left.sort_unstable();
        return (left == values).then(|| table.clone());
    }
    (0..statements.len()).find_map(|first| {
        let mut rest = statements.to_vec();
        let (statement, is_refused) = rest.remove(first);
        match (inserted(table, statement), is_refused) {
            (Some(next), false) => explain(&next, &rest, values),
            (None, true) => explain(table, &rest, values),
            _ => None,
        }
    })
}

/// Later rounds have later times. Most statements have the rows of one device, and none repeats a key.
fn random_statement(rng: &mut StdRng, round: u32, last_value: &mut u32) -> Statement {
    let (mut device, mut statement) = (rng.random_range(0..3_u8), Statement::new());
    for _ in 0..rng.random_range(1..4_u8) {
        if rng.random_bool(0.2) {
            device = rng.random_range(0..3_u8);
        }
        *last_value += 1;
        let key = (round + rng.random_range(0..2_u32), rng.random_range(0..2_u32));
        if statement.iter().all(|(known, _)| *known != key) {
            statement.push((key, Reading { device, value: *last_value }));
        }
    }
    statement
}

fn insert_sql(table: &str, statement: &[(Key, Reading)]) -> String {
    let rows = statement.iter().map(|((second, index), Reading { device, value })| {
        format!("('2024-01-01 00:00:{second:02}', {index}, 'd{device}', {value})")
    });
    format!("INSERT INTO {table} VALUES {}", Vec::from_iter(rows).join(", "))
}

#[tokio::test]
async fn concurrent_statements_replace_no_row_of_another_device() {
    let db = Box::pin(Fixture::new()).await;
    let mut cx = db.engine.context(Some("d".into()), Zone::UTC).with_dialect(SqlDialect::Standard);
    cx.is_postgres = true;
    let (db, cx) = (&db, &cx);
    let run = |sql: String| async move {
        println!("{sql}");
        db.engine.execute(&db.root, cx, &sql).await.err().map(|error| error.code())
    };
    for seed in seeds(SEEDS) {
        println!("SEED={seed}");
        let (mut rng, name) = (StdRng::seed_from_u64(seed), format!("t{seed}"));
        // The time becomes the first column.
        let create =
            format!(r#"CREATE TABLE {name} ("index" bigint, ts timestamptz, device text, v float8)"#);
        assert_eq!(run(create).await, None);
        let (mut table, mut last_value) = (Table::new(), 0);
        for round in 0..ROUNDS {
            println!("round {round}");
            let count = rng.random_range(1..5_u8);
            let statements =
                Vec::from_iter((0..count).map(|_| random_statement(&mut rng, round, &mut last_value)));
            let errors = join_all(statements.iter().map(|statement| run(insert_sql(&name, statement)))).await;
            assert!(errors.iter().flatten().all(|code| *code == Code::RowsCollide), "{errors:?}");

            let values = db.sql(&format!("SELECT CAST(v AS BIGINT) FROM {name}")).await;
            let mut values = Vec::from_iter(values.iter().map(|value| value.parse::<u32>().unwrap()));
            values.sort_unstable();
            let outcomes = Vec::from_iter(statements.iter().zip(errors.iter().map(Option::is_some)));
            table = explain(&table, &outcomes, &values)
                .unwrap_or_else(|| panic!("no order gives {errors:?} and leaves {values:?} of {table:?}"));
        }
    }
}
