//! Rows read a second from a backlog.

use std::sync::Arc;
use std::time::Duration;

use client::{Connection, ConsumerSettings};
use model::{Error, Result};
use parking_lot::Mutex;

use crate::args::{TopicKindArg, WriteMode, WriteOrder};
use crate::report::{Report, float, now};
use crate::target::{DATABASE, ROW_BYTES, Target};
use crate::write::{Load, write_all};

/// Tables of the backlog.
const TABLES: u64 = 1_000;
const GROUP: &str = "bench";

pub(super) async fn run(
    target: &Target,
    kind: TopicKindArg,
    consumers: u32,
    rows: u64,
    batch: u64,
    commit_async: bool,
) -> Result<Report> {
    let connection = target.connect().await?;
    target.fresh_database(&connection, 2).await?;
    create_topic(&connection, kind).await?;
    let load = Load {
        tables: TABLES,
        rows: rows.div_ceil(TABLES),
        batch,
        clients: 4,
        mode: WriteMode::Columnar,
        order: WriteOrder::Device,
    };
    write_all(target, load).await?;
    let log_bytes = target.disk_bytes().map(|bytes| bytes.log);
    let cpu_before = target.cpu_seconds();
    let started = now();
    let (counted, mut times) = read_all(target, consumers.max(1), load.total(), commit_async).await?;
    let seconds = started.elapsed().as_secs_f64();
    let cpu = target.cpu_seconds().zip(cpu_before).map(|(after, before)| after - before);
    let mut report = Report::default();
    report.asked("benchmark", "consume");
    report.asked("kind", format!("{kind:?}").to_lowercase());
    report.asked("consumers", consumers);
    report.asked("rows_asked", rows);
    report.asked("batch", batch);
    report.asked("commits", if commit_async { "async" } else { "automatic" });
    report.measured("rows", counted);
    report.measured("seconds", seconds);
    report.measured("rows_per_s", float(counted) / seconds);
    report.measured("mb_per_s", float(counted * ROW_BYTES) / 1e6 / seconds);
    // Of a poll that brought a message.
    report.measured_times(&mut times);
    let file_bytes = target.flushed_bytes(&connection).await?;
    report.measured("bytes_per_row", file_bytes.map(|bytes| float(bytes) / float(load.total())));
    report.measured("log_bytes_per_row", log_bytes.map(|bytes| float(bytes) / float(load.total())));
    report.measured("log_mb_per_s", log_bytes.map(|bytes| float(bytes) / 1e6 / seconds));
    report.measured("server_cpu_s_per_mrow", cpu.map(|cpu| cpu / float(counted) * 1e6));
    report.reference_times("ping_", &mut target.ping_times().await?);
    Ok(report)
}

/// Reads a backlog that the caller has prepared, such as a compressed one, from its start.
pub(super) async fn run_on_existing(
    target: &Target,
    consumers: u32,
    rows: u64,
    commit_async: bool,
) -> Result<Report> {
    let connection = target.connect().await?;
    connection.sql(&format!("DROP CONSUMER GROUP IF EXISTS {GROUP} ON {DATABASE}")).await?.rows().await?;
    let started = now();
    let (counted, _) = read_all(target, consumers.max(1), rows, commit_async).await?;
    let seconds = started.elapsed().as_secs_f64();
    let mut report = Report::default();
    report.asked("benchmark", "consume");
    report.measured("rows", counted);
    report.measured("seconds", seconds);
    report.measured("rows_per_s", float(counted) / seconds);
    Ok(report)
}

/// Makes the topic of the kind.
pub(super) async fn create_topic(connection: &Connection, kind: TopicKindArg) -> Result<()> {
    let source = match kind {
        TopicKindArg::Query => format!("SELECT ts, current, voltage, phase FROM {DATABASE}.meters"),
        TopicKindArg::Stable => format!("STABLE {DATABASE}.meters"),
        TopicKindArg::Database => format!("DATABASE {DATABASE}"),
    };
    connection.sql(&format!("CREATE TOPIC {DATABASE} AS {source}")).await?.rows().await?;
    Ok(())
}

/// Reads until all rows have come; rows, and how long each poll took that brought some.
async fn read_all(
    target: &Target,
    consumers: u32,
    rows: u64,
    commit_async: bool,
) -> Result<(u64, Vec<Duration>)> {
    let counted = Arc::new(std::sync::atomic::AtomicU64::new(0));
    let mut tasks = Vec::new();
    for _ in 0..consumers {
        let connection = target.connect().await?;
        let counted = counted.clone();
        tasks.push(tokio::spawn(async move { read(&connection, &counted, rows, commit_async).await }));
    }
    let mut times = Vec::new();
    for task in tasks {
        times.extend(task.await.map_err(Error::internal)??);
    }
    Ok((counted.load(std::sync::atomic::Ordering::Relaxed), times))
}

async fn read(
    connection: &Connection,
    counted: &std::sync::atomic::AtomicU64,
    rows: u64,
    commit_async: bool,
) -> Result<Vec<Duration>> {
    use std::sync::atomic::Ordering;
    let mut config =
        ConsumerSettings::new(GROUP).with("auto.offset.reset", "earliest").map_err(Error::internal)?;
    config.enable_auto_commit = !commit_async;
    let consumer = connection.consumer_with(config)?;
    consumer.subscribe([DATABASE]).await?;
    let mut times = Vec::new();
    let failure: Arc<Mutex<Option<Error>>> = Arc::default();
    while counted.load(Ordering::Relaxed) < rows {
        // Short: another consumer may be the one that gets the last message.
        let started = now();
        let Some(message) = consumer.poll(Duration::from_millis(200)).await? else { continue };
        times.push(started.elapsed());
        counted.fetch_add(u64::try_from(message.rows_len()).unwrap_or(0), Ordering::Relaxed);
        if commit_async {
            let failure = Arc::clone(&failure);
            consumer.commit_async(&message, move |committed| {
                if let Err(error) = committed {
                    *failure.lock() = Some(error);
                }
            });
        }
    }
    if commit_async {
        consumer.commit_all_sync().await?;
    }
    consumer.close().await?;
    failure.lock().take().map_or(Ok(times), Err)
}
