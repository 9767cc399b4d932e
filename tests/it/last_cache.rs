//! CACHEMODEL changes how soon an answer is there, and never the answer: databases that differ in nothing else say the same
//! after every change.

use client::{Connection, Value};
use rand::prelude::*;
use rand::rngs::StdRng;

use crate::support::{Server, connect, number, query, wait_for};

const MODELS: [&str; 4] = ["none", "last_row", "last_value", "both"];
/// Names of models alone are reserved words.
const DATABASES: [&str; 4] = ["d_none", "d_last_row", "d_last_value", "d_both"];
const START_MS: i64 = 1_700_000_000_000;
const CHILDREN: i64 = 6;

/// What the server says, each row as text.
async fn answer(connection: &Connection, sql: &str) -> Vec<String> {
    let mut result = connection.sql(sql).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
    let mut rows = Vec::new();
    while let Some(batch) = result.next_batch().await.unwrap_or_else(|e| panic!("{sql}: {e}")) {
        for row in 0..batch.num_rows() {
            let cells = batch.columns().iter().map(|column| match client::value_at(column, row) {
                Value::Null => "NULL".to_owned(),
                value => format!("{value:?}"),
            });
            rows.push(cells.collect::<Vec<_>>().join(" "));
        }
    }
    rows
}

/// Runs a statement in each of the databases, whose name stands for `$`.
async fn everywhere(connection: &Connection, sql: &str) {
    for database in DATABASES {
        query(connection, &sql.replace('$', database)).await;
    }
}

fn time_range(rng: &mut StdRng) -> (i64, i64) {
    (START_MS + rng.random_range(0..500), START_MS + rng.random_range(300..1_000))
}

async fn compare(connection: &Connection, (from, to): (i64, i64), history: &[String]) {
    let queries = [
        "SELECT LAST(*) FROM $.s".to_owned(),
        "SELECT LAST_ROW(*) FROM $.s".into(),
        "SELECT LAST_ROW(t), LAST(a), FIRST(b) FROM $.s".into(),
        "SELECT tbname, LAST(a), LAST(t), LAST_ROW(b), LAST(ts) FROM $.s PARTITION BY tbname ORDER BY tbname"
            .into(),
        "SELECT tbname, LAST_ROW(*) FROM $.s PARTITION BY tbname ORDER BY tbname".into(),
        "SELECT g, LAST(b), ts, t FROM $.s GROUP BY g ORDER BY g".into(),
        "SELECT LAST(a), b, tbname FROM $.s WHERE g = 1".into(),
        "SELECT LAST_ROW(a + 1), LAST_ROW(g) FROM $.s WHERE tbname IN ('c1', 'c2')".into(),
        format!(
            "SELECT tbname, LAST(a), LAST_ROW(t) FROM $.s WHERE ts < {to} PARTITION BY tbname ORDER BY tbname"
        ),
        format!("SELECT LAST(t), LAST(b) FROM $.s WHERE ts >= {from} AND ts < {to}"),
        format!("SELECT tbname, LAST(b) FROM $.s WHERE ts >= {from} PARTITION BY tbname ORDER BY tbname"),
        "SELECT LAST_ROW(v), LAST(k) FROM $.k".into(),
        "SELECT LAST(v), k, ts FROM $.k".into(),
    ];
    for sql in queries {
        let expected = answer(connection, &sql.replace('$', DATABASES[0])).await;
        for database in &DATABASES[1..] {
            let found = answer(connection, &sql.replace('$', database)).await;
            assert_eq!(found, expected, "{database}: {sql} after\n{}", history.join(";\n"));
        }
    }
}

fn cell(rng: &mut StdRng, column: &str) -> String {
    let number = rng.random_range(0..1_000);
    match column {
        _ if rng.random_bool(0.2) => "NULL".into(),
        "t" => format!("'{}'", "x".repeat(number % 17)),
        "b" if number % 9 == 0 => "-0.0".into(),
        _ => number.to_string(),
    }
}

/// A random change of what is stored, or of how.
fn change(rng: &mut StdRng) -> String {
    let child = rng.random_range(0..CHILDREN);
    // No two children have a row of one instant: LAST over both might take either.
    let ts = |rng: &mut StdRng| START_MS + rng.random_range(0..100) * 10 + child;
    match rng.random_range(0..100) {
        0..60 => {
            let mut columns = vec!["a", "b", "t"];
            columns.shuffle(rng);
            columns.truncate(rng.random_range(1..=3));
            let rows = (0..rng.random_range(1..4)).map(|_| {
                let cells: Vec<String> = columns.iter().map(|column| cell(rng, column)).collect();
                format!("({}, {})", ts(rng), cells.join(", "))
            });
            let rows: Vec<String> = rows.collect();
            let columns = columns.join(", ");
            format!(
                "INSERT INTO $.c{child} USING $.s TAGS ({}) (ts, {columns}) VALUES {}",
                child % 3,
                rows.join(" ")
            )
        }
        60..70 => {
            let (k, v) = (rng.random_range(0..4), cell(rng, "v"));
            format!("INSERT INTO $.k VALUES ({}, {k}, {v})", ts(rng))
        }
        70..78 => format!("DELETE FROM $.s WHERE ts >= {} AND ts <= {}", ts(rng), ts(rng)),
        78..82 => format!("DELETE FROM $.k WHERE ts >= {}", ts(rng)),
        82..85 => format!("DROP TABLE IF EXISTS $.c{child}"),
        85..94 => "FLUSH DATABASE $".into(),
        _ => "ALTER STABLE $.s ADD COLUMN n INT; ALTER STABLE $.s DROP COLUMN n".into(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_model_answers_alike() {
    check_models(40).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended suite: compares the same history ten times as often"]
async fn extended_every_model_answers_alike_at_every_fourth_step() {
    check_models(4).await;
}

/// `steps_per_comparison` is a multiple of 4, and does not affect the history.
async fn check_models(steps_per_comparison: u32) {
    let mut server = Server::start();
    let mut connection = connect(&server).await;
    for (database, model) in DATABASES.iter().zip(MODELS) {
        query(&connection, &format!("CREATE DATABASE {database} VGROUPS 2 CACHEMODEL '{model}'")).await;
    }
    everywhere(&connection, "CREATE STABLE $.s (ts TIMESTAMP, a INT, b DOUBLE, t VARCHAR(16)) TAGS (g INT)")
        .await;
    everywhere(&connection, "CREATE TABLE $.k (ts TIMESTAMP, k INT PRIMARY KEY, v INT)").await;
    let mut rng = StdRng::seed_from_u64(7);
    let mut history = Vec::new();
    for step in 0..240_u32 {
        let sql = change(&mut rng);
        for statement in sql.split("; ") {
            everywhere(&connection, statement).await;
        }
        history.push(sql);
        if step % 80 == 79 {
            server.kill();
            server.start_again();
            connection = connect(&server).await;
        }
        if step.is_multiple_of(4) {
            let range = time_range(&mut rng);
            if step.is_multiple_of(steps_per_comparison) {
                compare(&connection, range, &history).await;
            }
        }
    }
    let held = "SELECT SUM(cacheelements) FROM information_schema.ins_vgroups WHERE db_name = ";
    // The server has just been killed: a query that misses tables has them held from then on.
    compare(&connection, time_range(&mut rng), &history).await;
    wait_for("tables in the last cache", async || number(&connection, &format!("{held}'d_both'")).await > 0)
        .await;
    assert_eq!(number(&connection, &format!("{held}'d_none'")).await, 0);

    // On and off while there are rows; those of before come into the cache once somebody asks.
    query(&connection, "ALTER DATABASE d_both CACHEMODEL 'none'").await;
    assert_eq!(number(&connection, &format!("{held}'d_both'")).await, 0);
    compare(&connection, time_range(&mut rng), &history).await;
    query(&connection, "ALTER DATABASE d_both CACHEMODEL 'last_value'").await;
    compare(&connection, time_range(&mut rng), &history).await;
    let tables = number(
        &connection,
        "SELECT SUM(`tables`) FROM information_schema.ins_vgroups WHERE db_name = 'd_both'",
    )
    .await;
    wait_for("the cache to hold all tables", async || {
        number(&connection, &format!("{held}'d_both'")).await == tables
    })
    .await;
    compare(&connection, time_range(&mut rng), &history).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_explicit_null_and_a_late_row() {
    let server = Server::start();
    let connection = connect(&server).await;
    for (database, model) in DATABASES.iter().zip(MODELS) {
        query(&connection, &format!("CREATE DATABASE {database} VGROUPS 1 CACHEMODEL '{model}'")).await;
        query(&connection, &format!("CREATE TABLE {database}.t (ts TIMESTAMP, v INT)")).await;
        for row in ["1700000000001, 7", "1700000000001, NULL", "1700000000000, 3"] {
            query(&connection, &format!("INSERT INTO {database}.t VALUES ({row})")).await;
        }
        let say = async |sql: &str| answer(&connection, &sql.replace('$', database)).await;
        assert_eq!(say("SELECT LAST(v) FROM $.t").await, ["Int(3)"], "{model}");
        assert_eq!(say("SELECT LAST_ROW(v) FROM $.t").await, ["NULL"], "{model}");
        assert_eq!(say("SELECT v FROM $.t").await, ["Int(3)", "NULL"], "{model}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_acknowledged_is_the_last_value() {
    let server = Server::start();
    let (writer, reader) = (connect(&server).await, connect(&server).await);
    query(&writer, "CREATE DATABASE d CACHEMODEL 'both'").await;
    query(&writer, "CREATE STABLE d.s (ts TIMESTAMP, sw BOOL) TAGS (device INT)").await;
    for n in 0..300_i64 {
        let (device, sw) = (n % 3, n / 3 % 2 == 0);
        query(
            &writer,
            &format!("INSERT INTO d.s{device} USING d.s TAGS ({device}) VALUES ({}, {sw})", START_MS + n),
        )
        .await;
        let sql = format!("SELECT device, LAST(sw) FROM d.s WHERE device IN ({device}, 9) GROUP BY device");
        assert_eq!(answer(&reader, &sql).await, [format!("Int({device}) Bool({sw})")], "{n}");
    }
}
