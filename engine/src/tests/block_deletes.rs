//! A DELETE in a transaction block, against a map of rows.

use std::assert_matches;
use std::collections::BTreeMap;

use model::{Code, SqlDialect, Zone};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::block::run;
use super::{Fixture, PASSWORD, log_in, seeds};
use crate::{Outcome, TransactionBlock};

const DAY_MS: i64 = 86_400_000;
const START_MS: i64 = 1_700_000_000_000;

/// Values by table, day and composite key.
type Rows = BTreeMap<(&'static str, i64, i64), i64>;

/// Children of `s` and of `keyed`, with their tag, and a normal table.
const TABLES: [(&str, &str, i64); 6] =
    [("a", "s", 1), ("b", "s", 1), ("it's", "s", 2), ("x", "keyed", 1), ("y", "keyed", 2), ("n", "n", 0)];

fn time(day: i64) -> String {
    format!("'{}'", model::format_timestamp(START_MS + day * DAY_MS, model::Precision::Ms, Zone::UTC))
}

fn random_insert(rng: &mut StdRng, rows: &mut Rows) -> String {
    let (table, parent, _) = TABLES[rng.random_range(0..TABLES.len())];
    let (day, value) = (rng.random_range(0..4), rng.random_range(0..1_000));
    let key = if parent == "keyed" { rng.random_range(0..2) } else { 0 };
    rows.insert((table, day, key), value);
    let key = if parent == "keyed" { format!("{key}, ") } else { String::new() };
    format!("INSERT INTO \"{table}\" VALUES ({}, {key}{value})", time(day))
}

/// Returns the statement and the rows that it removes.
fn random_delete(rng: &mut StdRng, rows: &mut Rows) -> (String, Rows) {
    let (table, parent, tag) = TABLES[rng.random_range(0..TABLES.len())];
    let first = rng.random_range(0..3);
    let (target, by_tag) =
        if rng.random() { (table, false) } else { (parent, parent != "n" && rng.random()) };
    let selects = |name: &str| {
        let of = TABLES.iter().find(|each| each.0 == name).unwrap();
        (of.0 == target || of.1 == target) && (!by_tag || of.2 == tag)
    };
    let deleted = rows.extract_if(.., |&(name, day, _), _| selects(name) && day >= first).collect();
    let tags = if by_tag { format!(" AND k = {tag}") } else { String::new() };
    (format!("DELETE FROM \"{target}\" WHERE ts >= {}{tags}", time(first)), deleted)
}

async fn stored(fixture: &Fixture) -> Rows {
    let mut rows = Rows::new();
    for (table, parent, _) in TABLES {
        let key = if parent == "keyed" { "seq" } else { "0" };
        let sql = format!("SELECT CAST(ts AS BIGINT), {key}, v FROM `{table}` ORDER BY 1, 2");
        let mut columns = Vec::new();
        for index in 0..3 {
            let cells = fixture.column(&fixture.root, &sql, index).await.unwrap();
            columns.push(Vec::from_iter(cells.iter().map(|cell| cell.parse::<i64>().unwrap())));
        }
        for ((ms, key), value) in columns[0].iter().zip(&columns[1]).zip(&columns[2]) {
            rows.insert((table, (ms - START_MS) / DAY_MS, *key), *value);
        }
    }
    rows
}

#[tokio::test]
async fn a_rollback_restores_every_deleted_row_and_a_commit_none() {
    let fixture = Fixture::new().await;
    fixture.sql("CREATE STABLE keyed (ts TIMESTAMP, seq INT COMPOSITE KEY, v INT) TAGS (k INT)").await;
    fixture.sql("CREATE TABLE n (ts TIMESTAMP, v INT)").await;
    for (table, parent, tag) in &TABLES[..5] {
        fixture.sql(&format!("CREATE TABLE `{table}` USING {parent} TAGS ({tag})")).await;
    }
    let mut rows = Rows::new();
    for seed in seeds(8) {
        let mut rng = StdRng::seed_from_u64(seed);
        let (mut block, mut deleted) = (TransactionBlock::default(), Vec::new());
        for step in 0..24 {
            if step < 16 || rng.random() {
                run(&fixture, &mut block, &random_insert(&mut rng, &mut rows)).await.unwrap();
                continue;
            }
            let (sql, removed) = random_delete(&mut rng, &mut rows);
            let outcome = run(&fixture, &mut block, &sql).await.unwrap();
            assert_matches!(outcome, Outcome::Affected(count) if count == removed.len() as u64, "{seed}: {sql}");
            deleted.push(removed);
        }
        if seed % 4 == 3 {
            assert_eq!(fixture.engine.commit_block(&fixture.root, block).await.unwrap(), [""; 0]);
        } else {
            fixture.engine.roll_back_block(block).await;
            rows.extend(deleted.into_iter().rev().flatten());
        }
        assert_eq!(stored(&fixture).await, rows, "seed {seed}");
        let tables = fixture.sql("SHOW TABLES").await;
        assert!(tables.iter().all(|name| !name.contains("_saved_")), "seed {seed}: {tables:?}");
    }
}

#[tokio::test]
async fn a_rollback_keeps_the_rows_that_it_overwrites() {
    let (fixture, mut block) = (Fixture::new().await, TransactionBlock::default());
    fixture.sql("INSERT INTO c USING s TAGS (1) VALUES ('2024-01-01', 1)").await;
    run(&fixture, &mut block, "DELETE FROM s").await.unwrap();
    fixture.sql("INSERT INTO c VALUES ('2024-01-01', 2) ('2024-01-02', 3)").await;
    let warnings = fixture.engine.roll_back_block(block).await;

    assert_eq!(fixture.sql("SELECT v FROM c").await, ["1", "3"]);
    let undone = fixture.sql("SHOW TABLES LIKE 's_undone%'").await.concat();
    assert_eq!(fixture.sql(&format!("SELECT v FROM {undone}")).await, ["2"]);
    assert!(warnings.concat().contains(&undone), "{warnings:?}");
}

#[tokio::test]
async fn a_row_that_arrives_while_the_others_are_copied_is_not_deleted() {
    let (fixture, mut block) = (Fixture::new().await, TransactionBlock::default());
    fixture.sql("INSERT INTO c USING s TAGS (1) VALUES ('2024-01-01', 1)").await;
    let (engine, session) = (std::sync::Arc::clone(&fixture.engine), fixture.root.clone());
    let live = async move {
        let cx = engine.context(Some("d".into()), Zone::UTC);
        engine.execute(&session, &cx, "INSERT INTO c VALUES ('2024-01-02', 2)").await.unwrap();
    };
    fixture.router.script.lock().interruption = Some(("begin_write", Box::pin(live)));
    run(&fixture, &mut block, "DELETE FROM c").await.unwrap();
    fixture.engine.roll_back_block(block).await;
    assert_eq!(fixture.sql("SELECT v FROM c").await, ["1", "2"]);
}

#[tokio::test]
async fn a_user_who_cannot_read_still_deletes_and_is_warned() {
    let (fixture, mut block) = (Fixture::new().await, TransactionBlock::default());
    fixture.sql("INSERT INTO c USING s TAGS (1) VALUES ('2024-01-01', 1)").await;
    fixture.sql("GRANT WRITE ON d.* TO u").await;
    let session = log_in(&fixture.engine, "u", PASSWORD).await;
    let cx = fixture.engine.context(Some("d".into()), Zone::UTC).with_dialect(SqlDialect::Standard);
    fixture.engine.admit_to_block(&session, &cx, &mut block, "DELETE FROM c").await.unwrap();
    let outcome = fixture.engine.execute(&block.attach(&session), &cx, "DELETE FROM c").await.unwrap();
    assert_matches!(outcome, Outcome::Warned { affected: 1, note } if note.contains("only 0 of the 1"));
}

#[tokio::test]
async fn cascade_drops_the_views_once_the_table_is_dropped() {
    let fixture = Fixture::new().await;
    for sql in ["t (ts TIMESTAMP, v INT)", "other (ts TIMESTAMP, v INT)"] {
        fixture.sql(&format!("CREATE TABLE {sql}")).await;
    }
    for (view, source) in [("v", "t"), ("w", "v"), ("kept", "other")] {
        fixture.sql(&format!("CREATE VIEW {view} AS SELECT * FROM {source}")).await;
    }
    let mut block = TransactionBlock::default();
    run(&fixture, &mut block, "DROP TABLE t CASCADE").await.unwrap();
    fixture.engine.roll_back_block(block).await;
    assert_eq!(fixture.sql("SHOW VIEWS").await.len(), 3);

    let mut block = TransactionBlock::default();
    run(&fixture, &mut block, "DROP TABLE IF EXISTS t, missing CASCADE").await.unwrap();
    let notes = fixture.engine.commit_block(&fixture.root, block).await.unwrap().concat();
    assert!(notes.contains("view d.v") && notes.contains("view d.w"), "{notes}");
    fixture.sql("DROP TABLE other RESTRICT").await;
    assert_eq!(fixture.sql("SHOW VIEWS").await, ["kept"]);
}

#[tokio::test]
async fn add_column_if_not_exists_can_be_repeated() {
    let fixture = Fixture::new().await;
    fixture.sql("CREATE TABLE t (ts TIMESTAMP, v INT)").await;
    for table in ["t", "s"] {
        let add =
            format!("ALTER TABLE {table} ADD COLUMN IF NOT EXISTS v text, ADD COLUMN IF NOT EXISTS w int");
        run(&fixture, &mut TransactionBlock::default(), &format!("{add}; {add}")).await.unwrap();
        assert_eq!(fixture.sql(&format!("DESCRIBE {table}")).await[..3], ["ts", "v", "w"]);
        let again = fixture.try_sql(&fixture.root, &format!("ALTER TABLE {table} ADD COLUMN w INT")).await;
        assert_matches!(again.unwrap_err().code(), Code::DuplicateColumn | Code::ColumnExists);
    }
}
