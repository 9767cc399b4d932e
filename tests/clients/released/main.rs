//! Writes and consumes with a released SDK while a cluster splits a vgroup, moves another and loses a node.
//!
//! `./run` builds this file inside each release's SDK crate.
#![allow(clippy::print_stdout, reason = "reports its result")]

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use client::{AutoOffsetReset, ConnectOptions, Connection, Consumer, ConsumerConfig, Value, Writer};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const TABLES: i64 = 40;
const ROWS_PER_STEP: i64 = 100;
const START_MS: i64 = 1_700_000_000_000;

struct Node {
    process: Child,
    address: String,
}

impl Node {
    fn start(binary: &str, directory: &Path, join: Option<&Self>) -> Result<Self> {
        let process = Command::new(binary)
            .args(["serve", "--grpc", "127.0.0.1:0", "--http", "off", "--data-dir"])
            .arg(directory)
            .args(join.iter().flat_map(|first| ["--join", &first.address]))
            .env("TIDEMARK_CLUSTER_SECRET", "the secret of a test cluster")
            .stdout(Stdio::piped())
            .stderr(std::fs::File::create(directory.with_extension("log"))?)
            .spawn()?;
        let mut node = Self { process, address: String::new() };
        let mut line = String::new();
        BufReader::new(node.process.stdout.as_mut().ok_or("no stdout")?).read_line(&mut line)?;
        let address = line.split_whitespace().find_map(|word| word.strip_prefix("grpc="));
        node.address = address.ok_or("no ready line")?.to_owned();
        Ok(node)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

async fn number(connection: &Connection, sql: &str) -> Result<i64> {
    let rows = connection.sql(sql).await?.rows().await?;
    Ok(rows.iter().next().ok_or("no row")?.get(0)?)
}

/// Writes the rows of `step` to every table.
async fn write(writer: &Writer, step: i64) -> Result<()> {
    for row in step * ROWS_PER_STEP..(step + 1) * ROWS_PER_STEP {
        let mut batch = writer.batch()?;
        for table in 0..TABLES {
            let table = batch.child(&format!("t{table}"), &[Value::Int(table)])?;
            batch.push(table, &[Value::Timestamp(START_MS + row), Value::Int(row)])?;
        }
        writer.write(batch).await?;
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    writer.flush().await?;
    Ok(())
}

/// Polls until every table has delivered `rows` rows without a gap. `next` holds each table's next row.
async fn consume(consumer: &Consumer, next: &mut BTreeMap<String, i64>, rows: i64) -> Result<()> {
    while next.values().sum::<i64>() < rows * TABLES {
        let message = consumer.poll(Duration::from_secs(30)).await?.ok_or("delivery has stopped")?;
        for row in message.rows() {
            let (table, value) = (row.get::<String>(0)?, row.get::<i64>(1)?);
            let expected = next.entry(table.clone()).or_default();
            if value > *expected {
                return Err(format!("{table} delivered row {value} before row {expected}").into());
            }
            *expected += i64::from(value == *expected);
        }
        consumer.commit_sync(&message).await?;
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let (binary, directory) = arguments.next().zip(arguments.next()).ok_or("usage: BINARY DIRECTORY")?;
    let start =
        |name: &str, join: Option<&Node>| Node::start(&binary, &Path::new(&directory).join(name), join);
    let first = start("1", None)?;
    let (_second, _third, fourth) =
        (start("2", Some(&first))?, start("3", Some(&first))?, start("4", Some(&first))?);

    let options = ConnectOptions { host: fourth.address.clone(), ..ConnectOptions::default() };
    let connection = Connection::connect(options).await?;
    for sql in [
        "CREATE DATABASE d VGROUPS 3 REPLICA 3 KEEP 36500",
        "CREATE STABLE d.m (ts TIMESTAMP, v BIGINT) TAGS (n BIGINT)",
        "CREATE TOPIC all_rows AS SELECT tbname, v FROM d.m",
    ] {
        connection.sql(sql).await?;
    }
    let mut config = ConsumerConfig::new("readers");
    config.auto_offset_reset = AutoOffsetReset::Earliest;
    config.enable_auto_commit = false;
    let consumer = connection.consumer(config)?;
    consumer.subscribe(["all_rows"]).await?;
    let writer = connection.writer("d", "m").await?;
    let (mut next, mut step) = (BTreeMap::new(), 0);

    let vgroup = number(&connection, "SELECT MIN(vgroup_id) FROM information_schema.ins_vgroups").await?;
    for change in [
        format!("SPLIT VGROUP {vgroup}"),
        format!("REDISTRIBUTE VGROUP {} DNODE 1 DNODE 2 DNODE 3", vgroup + 1),
        "BALANCE VGROUP LEADER".to_owned(),
    ] {
        // These rows are still unread when the change starts.
        write(&writer, step).await?;
        let (written, changed) = tokio::join!(write(&writer, step + 1), connection.sql(&change));
        written.and(changed.map(drop).map_err(Into::into))?;
        step += 2;
        consume(&consumer, &mut next, step * ROWS_PER_STEP).await?;
        println!("{change}: {} rows delivered in order", step * ROWS_PER_STEP * TABLES);
    }

    drop(first);
    write(&writer, step).await?;
    let rows = (step + 1) * ROWS_PER_STEP;
    consume(&consumer, &mut next, rows).await?;
    let stored = number(&connection, "SELECT COUNT(*) FROM d.m").await?;
    if stored != rows * TABLES {
        return Err(format!("{} rows were acknowledged, but {stored} are stored", rows * TABLES).into());
    }
    println!("SIGKILL of dnode 1: {stored} rows stored and delivered in order");
    Ok(consumer.close().await?)
}
