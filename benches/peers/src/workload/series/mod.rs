//! Windows, DIFF, INTERP, ASOF JOIN and INCREASE against DuckDB's window functions and its ASOF JOIN: time and memory.

mod data;
mod queries;

use std::time::Duration;

use client::Connection;

use self::data::Table;
use self::queries::Query;
use super::Bench;
use super::storage::{number, settle};
use crate::error::{Error, Result};
use crate::figures::{Cost, Line, Meter, Ratio, median, note};
use crate::peer::database::{Database, Kind};
use crate::peer::driver::Call;
use crate::peer::tidemark::{self, DATABASE, Tidemark};

/// The relative difference of two answers that another order of additions can explain.
const TOLERANCE: f64 = 1e-10;
const MEMORY_SAMPLE_PERIOD: Duration = Duration::from_millis(2);

/// Loads both systems, and measures each query on a freshly started server.
pub async fn run(bench: &Bench) -> Result<Vec<Line>> {
    let sensors = Table {
        name: "sensors",
        devices: 1_000,
        rows: bench.amount(10_000),
        period_ms: 10_000,
        seed: 1,
        is_counter: false,
    };
    let turbine = Table {
        name: "turbine",
        devices: 1,
        rows: bench.amount(10_000_000),
        period_ms: 100,
        seed: 2,
        is_counter: false,
    };
    let pairs = [
        [sensors, Table { name: "probes", seed: 3, ..sensors }],
        [turbine, Table { name: "generator", seed: 4, ..turbine }],
    ];
    let mut server = Tidemark::start(&bench.tidemark)?;
    let mut duckdb = Database::start(Kind::Duckdb).await?;
    load(&server, &mut duckdb, pairs.as_flattened()).await?;

    let mut lines = Vec::new();
    for query in pairs.iter().flat_map(|[table, other]| queries::over(table, other)) {
        // The allocator would reuse the memory of earlier queries.
        server = server.restart(&bench.tidemark)?;
        lines.push(compare(&server, &mut duckdb, &query, bench.rounds).await?);
    }
    server = server.restart(&bench.tidemark)?;
    let growth_mb =
        memory_growth_mb(&server, &connect(&server).await?, &queries::first_filled_window()).await?;
    lines.push(Line {
        work: "`INTERVAL(1s) FILL(PREV) LIMIT 1` over two rows 90 days apart".into(),
        ours: format!("+{growth_mb:.0} MB"),
        reference: String::new(),
        ratio: Ratio::None,
    });
    Ok(lines)
}

/// Loads counters into both systems, and measures their hourly increase.
pub async fn counters(bench: &Bench) -> Result<Vec<Line>> {
    let table = Table {
        name: "counters",
        devices: 1_000,
        rows: bench.amount(10_000),
        period_ms: 10_000,
        seed: 5,
        is_counter: true,
    };
    let mut server = Tidemark::start(&bench.tidemark)?;
    let mut duckdb = Database::start(Kind::Duckdb).await?;
    load(&server, &mut duckdb, &[table]).await?;

    let mut lines = Vec::new();
    for query in queries::hourly_increase(&table) {
        server = server.restart(&bench.tidemark)?;
        lines.push(compare(&server, &mut duckdb, &query, bench.rounds).await?);
    }
    Ok(lines)
}

async fn load(server: &Tidemark, duckdb: &mut Database, tables: &[Table]) -> Result<()> {
    tidemark::create_database(&server.connect().await?, "KEEP 36500 VGROUPS 2").await?;
    let connection = connect(server).await?;
    let file = tempfile::NamedTempFile::new().map_err(Error::io("cannot create a temporary file"))?;
    for table in tables {
        note(&format!("writing {} rows to {}", table.devices * table.rows, table.name));
        table.load(&connection, duckdb, file.path()).await?;
    }
    for statement in queries::sparse_table() {
        tidemark::run(&connection, &statement).await?;
    }
    settle(&connection).await
}

async fn connect(server: &Tidemark) -> Result<Connection> {
    let connection = server.connect().await?;
    tidemark::run(&connection, &format!("USE {DATABASE}")).await?;
    Ok(connection)
}

/// Warms up each system, and then runs `query` `rounds` times in turns.
async fn compare(server: &Tidemark, duckdb: &mut Database, query: &Query, rounds: u32) -> Result<Line> {
    let connection = connect(server).await?;
    let call = Call::Ask { query: &query.name, params: std::slice::from_ref(&query.params) };
    let growth_mb = memory_growth_mb(server, &connection, &query.sql).await?;
    // A large read is cached at its second time.
    tidemark::run(&connection, &query.sql).await?;
    duckdb.call(&call).await?;
    let (mut ours, mut theirs_ms) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        let meter = Meter::start(&server.process)?;
        let sum = sum_of_answer(&connection, &query.sql).await?;
        ours.push(meter.stop()?);
        let answer = duckdb.call(&call).await?;
        if (sum - answer.sum).abs() > TOLERANCE * answer.sum.abs() {
            return Err(Error::Odd(format!("{}: the answers differ: {sum} and {}", query.title, answer.sum)));
        }
        theirs_ms.extend(answer.ms);
    }
    let ratio = median(ours.iter().zip(&theirs_ms).map(|(ours, theirs_ms)| ours.seconds * 1e3 / theirs_ms));
    let Cost { seconds, cpu_s, .. } = Cost::median(&ours);
    note(&format!("{}: {ratio:.2}", query.title));
    Ok(Line {
        work: query.title.clone(),
        ours: format!("{:.0} ms ({:.0} ms), +{growth_mb:.0} MB", seconds * 1e3, cpu_s * 1e3),
        reference: format!("DuckDB {:.0} ms", median(theirs_ms)),
        ratio: Ratio::LowerIsBetter(format!("{ratio:.2}")),
    })
}

/// The sum of all numbers in the answer.
async fn sum_of_answer(connection: &Connection, sql: &str) -> Result<f64> {
    let rows = connection.sql(sql).await?.rows().await?;
    let columns = 0..rows.columns().len();
    Ok(columns.map(|column| rows.iter().map(|row| number(&row.value(column))).sum::<f64>()).sum())
}

/// How far the server's anonymous memory rises while it runs `sql`.
async fn memory_growth_mb(server: &Tidemark, connection: &Connection, sql: &str) -> Result<f64> {
    let before = server.process.anon_bytes()?;
    let peak = server.process.peak_anon_bytes(MEMORY_SAMPLE_PERIOD, tidemark::run(connection, sql)).await?;
    Ok((peak - before).max(0.0) / 1e6)
}
