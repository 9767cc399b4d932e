//! Tidemark's side: a database made anew, written to over several connections, left as it stays on disk.

use std::fmt::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use client::{Connection, Value, Writer, value_at};

use super::query::Query;
use crate::data::{Amount, Order, WRITE_ROWS, Write, number_tag, text_tag};
use crate::error::{Error, Result};
use crate::figures::{count, float, now};
use crate::peer::driver::{Answer, Params};
use crate::peer::tidemark::{DATABASE, Tidemark, create_database, run};

/// Writers at the same time.
pub const CONNECTIONS: usize = 4;
/// Tables that a statement makes.
const TABLES_PER_STATEMENT: u64 = 1_000;
/// A compaction may take so long.
const COMPACT: Duration = Duration::from_mins(10);

/// The writes of one connection.
pub type Share = Arc<Vec<Write>>;

/// A server with the rows of [`Amount`].
pub struct Ours {
    /// The server.
    pub server: Tidemark,
    /// What it holds.
    pub amount: Amount,
    /// Of the devices, by number.
    names: Arc<Vec<String>>,
    connections: Vec<Connection>,
}

impl Ours {
    /// Starts it; there is no database yet.
    pub async fn start(binary: &Path, amount: Amount) -> Result<Self> {
        Self::connect(Tidemark::start(binary)?, amount).await
    }

    /// Takes a server that has no database yet.
    pub async fn connect(server: Tidemark, amount: Amount) -> Result<Self> {
        let mut connections = Vec::new();
        for _ in 0..CONNECTIONS {
            connections.push(server.connect().await?);
        }
        let names = Arc::new((0..amount.devices).map(|device| amount.kind.device(device)).collect());
        Ok(Self { server, amount, names, connections })
    }

    /// The connection that asks.
    pub fn connection(&self) -> Result<&Connection> {
        self.connections.first().ok_or_else(|| Error::Odd("no connection".into()))
    }

    /// Makes database and super table anew, with TDengine's number of vgroups.
    pub async fn create(&self) -> Result<()> {
        let kind = self.amount.kind;
        let columns: String = kind.values().iter().map(|(name, sql)| format!(", {name} {sql}")).collect();
        let [number, text] = kind.tags();
        let table = kind.table();
        run(self.connection()?, &format!("DROP DATABASE IF EXISTS {DATABASE}")).await?;
        create_database(self.connection()?, "KEEP 36500 VGROUPS 2").await?;
        for connection in &self.connections {
            run(connection, &format!("USE {DATABASE}")).await?;
        }
        let tags = format!("{number} INT, {text} VARCHAR(24)");
        run(self.connection()?, &format!("CREATE STABLE {table} (ts TIMESTAMP{columns}) TAGS ({tags})")).await
    }

    /// Makes a child table for each device.
    pub async fn create_children(&self) -> Result<()> {
        let Amount { kind, devices, .. } = self.amount;
        let statements = (0..devices).step_by(1_000).map(|first| {
            let mut sql = String::from("CREATE TABLE");
            for device in first..(first + TABLES_PER_STATEMENT).min(devices) {
                let (name, table) = (kind.device(device), kind.table());
                // Writing to a string cannot fail.
                let _ = write!(
                    sql,
                    " {name} USING {table} TAGS ({}, '{}')",
                    number_tag(device),
                    text_tag(device)
                );
            }
            sql
        });
        self.run_all(&Arc::new(statements.collect())).await
    }

    /// Runs statements over all connections, each after the one before it.
    pub async fn run_all(&self, statements: &Arc<Vec<String>>) -> Result<()> {
        let mut tasks = tokio::task::JoinSet::new();
        for (number, connection) in self.connections.iter().cloned().enumerate() {
            let statements = Arc::clone(statements);
            tasks.spawn(async move {
                for sql in statements.iter().skip(number).step_by(CONNECTIONS) {
                    run(&connection, sql).await?;
                }
                Ok::<_, Error>(())
            });
        }
        while let Some(done) = tasks.join_next().await {
            done??;
        }
        Ok(())
    }

    /// The writes of each connection, which has devices of its own.
    pub fn shares(&self, order: Order) -> Vec<Share> {
        let bound = |number: usize| self.amount.devices * count(number) / count(CONNECTIONS);
        let share = |number| self.amount.writes_of(bound(number)..bound(number + 1), order, WRITE_ROWS);
        (0..CONNECTIONS).map(|number| Arc::new(share(number))).collect()
    }

    /// Gives a write to the SDK.
    pub async fn send(&self, writer: &Writer, write: &Write) -> Result<()> {
        send(writer, &self.names, write).await
    }

    /// Writes through the columnar SDK until all is acknowledged.
    pub async fn write(&self, shares: &[Share]) -> Result<()> {
        let mut tasks = tokio::task::JoinSet::new();
        for (connection, writes) in self.connections.iter().cloned().zip(shares.iter().cloned()) {
            let (names, table) = (Arc::clone(&self.names), self.amount.kind.table());
            tasks.spawn(async move {
                let writer = connection.writer(DATABASE, table).await?;
                for write in writes.iter() {
                    send(&writer, &names, write).await?;
                }
                writer.flush().await?;
                Ok::<_, Error>(())
            });
        }
        while let Some(done) = tasks.join_next().await {
            done??;
        }
        Ok(())
    }

    /// Flushes and merges, so that files are as they stay.
    pub async fn settle(&self) -> Result<()> {
        settle(self.connection()?).await
    }

    /// Runs a query once with each of the parameters.
    pub async fn ask(&self, query: &Query, params: &[Params]) -> Result<Answer> {
        let connection = self.connection()?;
        let tags = self.amount.kind.tags();
        let mut answer = Answer::default();
        for param in params {
            let sql = (query.sql)(param);
            let started = now();
            let rows = connection.sql(&sql).await?.rows().await?;
            answer.ms.push(started.elapsed().as_secs_f64() * 1e3);
            answer.rows += count(rows.len());
            for (at, column) in rows.columns().iter().enumerate() {
                if !tags.contains(&column.name.as_str()) {
                    answer.sum += rows.iter().map(|row| number(&row.value(at))).sum::<f64>();
                }
            }
        }
        Ok(answer)
    }
}

/// Flushes the database and waits for its compaction.
pub async fn settle(connection: &Connection) -> Result<()> {
    run(connection, &format!("FLUSH DATABASE {DATABASE}")).await?;
    run(connection, &format!("COMPACT DATABASE {DATABASE}")).await?;
    let started = now();
    while started.elapsed() < COMPACT {
        let shown = connection.sql("SHOW COMPACTS").await?.rows().await?;
        let states = shown.iter().map(|row| row.by_name::<String>("status"));
        let states = states.collect::<model::Result<Vec<_>>>()?;
        match states.iter().all(|state| state != "running" && state != "waiting") {
            true if states.iter().all(|state| state == "done") => return Ok(()),
            true => return Err(Error::Odd(format!("the compaction ended as {states:?}"))),
            false => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
    Err(Error::Odd(format!("the compaction takes longer than {COMPACT:?}")))
}

/// What a cell adds to the sum by which answers are compared.
pub fn number(value: &Value) -> f64 {
    match value {
        Value::Int(value) => float(value.unsigned_abs()) * if *value < 0 { -1.0 } else { 1.0 },
        Value::UInt(value) => float(*value),
        Value::Float(value) => (*value).into(),
        Value::Double(value) => *value,
        _ => 0.0,
    }
}

/// Gives a write to the SDK, its arrays as they are.
async fn send(writer: &Writer, names: &[String], write: &Write) -> Result<()> {
    let mut batch = writer.batch()?;
    for (column, array) in batch.columns().iter_mut().zip(&write.columns) {
        column.append_array(Arc::clone(array))?;
    }
    for run in &write.runs {
        let name = usize::try_from(run.device).ok().and_then(|device| names.get(device));
        let table = batch.table(name.ok_or_else(|| Error::Odd("a row of an unknown device".into()))?)?;
        batch.rows_of(table, usize::try_from(run.rows).unwrap_or(0));
    }
    Ok(writer.write(batch).await?)
}

/// The same write as INSERT text.
pub fn text(amount: Amount, write: &Write) -> String {
    let mut sql = String::from("INSERT INTO");
    let mut row = 0;
    for run in &write.runs {
        let _ = write!(sql, " {} VALUES", amount.kind.device(run.device));
        for _ in 0..run.rows {
            for (at, column) in write.columns.iter().enumerate() {
                sql.push_str(if at == 0 { " (" } else { "," });
                // As short as they can be, which is how devices send them.
                let _ = match value_at(column, row) {
                    Value::Float(value) => write!(sql, "{value}"),
                    Value::Double(value) => write!(sql, "{value}"),
                    value => write!(sql, "{value}"),
                };
            }
            sql.push(')');
            row += 1;
        }
    }
    sql
}
