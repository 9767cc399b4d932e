//! End-to-end figures of Tidemark, each beside a peer or the machine's limit, measured in turns in the same run.
//!
//! Layout: [`workload`] holds a file for each row of the table, [`peer`] one for each thing that is started and measured;
//! [`load`] is what topics are made of and [`data`] what is stored, [`process`] the servers' processes, [`figures`] medians and the table.
//!
//! It is *not* for: figures of single functions, which are beside their crates, and `tidemark bench`, which needs no peer.

mod data;
mod error;
mod figures;
mod load;
mod peer;
mod process;
mod workload;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use tokio::signal::unix::{SignalKind, signal};

use crate::data::Kind;
use crate::error::{Error, Result};
use crate::figures::{Line, Ratio, note, print_head, print_line};
use crate::workload::{
    Bench, acked, backup, cluster, filter, hanging_sink, idle, imported, join, latency, metrics, mqtt,
    publish, rules, series, sinks, storage, stream, streams,
};

/// That of `tidemark` itself. The clients of all peers are in this process, and allocate from it.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Figures of Tidemark beside its peers, as rows of a Markdown table.
#[derive(Debug, Parser)]
#[command(version)]
struct Args {
    /// Tidemark's release binary.
    #[arg(long, global = true, default_value = concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/release/tidemark"))]
    tidemark: PathBuf,
    /// Turns of each peer; medians are taken over them.
    #[arg(long, global = true, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Share of the full amounts, in percent: little of it shows that everything works.
    #[arg(long, global = true, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..=1_000))]
    percent: u64,
    /// Vgroups of the database, where a row does not say its own.
    #[arg(long, global = true, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=64))]
    vgroups: u32,
    /// WAL_LEVEL of Tidemark's databases. With 1, it acknowledges without an fsync, as NATS and mosquitto do.
    #[arg(long, global = true, value_parser = clap::value_parser!(u32).range(1..=2))]
    wal_level: Option<u32>,
    /// Databases that rows are stored in beside Tidemark.
    #[arg(
        long,
        global = true,
        value_enum,
        value_delimiter = ',',
        default_value = "duckdb,chdb,postgres,influxdb"
    )]
    databases: Vec<peer::database::Kind>,
    #[command(subcommand)]
    row: Row,
}

#[derive(Clone, Copy, Debug, Subcommand)]
enum Row {
    /// A backlog of large writes, against a bare tonic stream.
    Stream,
    /// A backlog of small writes, each poll committed, against NATS' acknowledged messages.
    Acked,
    /// A query topic that keeps little, against the same log read whole.
    Filter,
    /// Acknowledged small writes, 2,000 in flight, against NATS.
    Publish,
    /// Write to delivery, against a bare round trip and NATS.
    Latency,
    /// 1,000 consumers that wait.
    Idle,
    /// Join to first message.
    Join,
    /// Meters stored and queried, against databases.
    Meters,
    /// Hosts of TSBS' cpu-only stored and queried, against databases.
    Hosts,
    /// Meters written in time order, against databases and against device order; INSERT text.
    TimeOrder,
    /// Child tables made.
    Children,
    /// All of those four.
    Storage,
    /// Import, size and 41 varied queries over noisy readings, against DuckDB and chDB.
    Fleet,
    /// Import and 16 queries over 1,000 machines as loaded, after a restart and compacted, against DuckDB.
    Machines,
    /// Import and grouping of 200,000 short series, against DuckDB.
    ManySeries,
    /// Import and 20 queries over two years of 500 devices, against the faster of DuckDB and chDB.
    History,
    /// Import and 16 queries over 20,000 vehicles that report at irregular times, against the faster of DuckDB and chDB.
    Vehicles,
    /// A billion rows into a server with little memory, beside a consumer and a dashboard, against 10 M rows.
    Billion,
    /// 5,000 metrics by remote write, against Prometheus.
    Metrics,
    /// Dashboards, time-ordered writes and a consumer at once, each against its figure without the others.
    Dashboards,
    /// Windows, DIFF, INTERP and ASOF JOIN, against DuckDB.
    Series,
    /// INCREASE by hour, against DuckDB's `lag`.
    Counters,
    /// Three nodes: replicated writes against NATS, the cost of replicas, and failover.
    Cluster,
    /// 300 idle vgroups on three nodes.
    ClusterIdle,
    /// QoS 1 publishes of 100 clients, against mosquitto.
    Mqtt,
    /// 10,000 idle MQTT connections, against mosquitto.
    MqttIdle,
    /// A backlog forwarded to each kind of sink, against its client library.
    Sinks,
    /// Writes beside an integration whose sink never answers, against writes without it.
    HangingSink,
    /// All of those four.
    Integrations,
    /// Rule chains: against direct ingest and the bare script call, write to alarm, and memory under a backlog.
    Rules,
    /// Streams: a rollup under load, and write to result.
    Streams,
    /// A stream's cost of a row after a long history, against a short one.
    StreamHistory,
    /// A backup against `cp -r`, and writes during it.
    Backup,
    /// Every row but `billion`.
    All,
    /// The bare gRPC server, as a process of its own.
    #[command(hide = true, name = peer::reference::SERVE)]
    ServeReference,
}

const STORAGE: [Row; 4] = [Row::Meters, Row::Hosts, Row::TimeOrder, Row::Children];
const INTEGRATIONS: [Row; 4] = [Row::Mqtt, Row::MqttIdle, Row::Sinks, Row::HangingSink];
const QUEUE: [Row; 7] =
    [Row::Stream, Row::Acked, Row::Filter, Row::Publish, Row::Latency, Row::Idle, Row::Join];

#[tokio::main]
async fn main() -> ExitCode {
    let args = Args::parse();
    // Whichever ends first: what was started is dropped with the future, and so ended.
    let done = tokio::select! {
        done = run(args) => done,
        why = interrupted() => Err(why),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            note(&format!("failed: {error}"));
            ExitCode::FAILURE
        }
    }
}

async fn run(args: Args) -> Result<()> {
    let Args { tidemark, rounds, percent, vgroups, wal_level, databases, row } = args;
    if let Some(level) = wal_level {
        peer::tidemark::WAL_LEVEL.get_or_init(|| level);
    }
    let bench = Bench { tidemark, rounds, percent, vgroups, databases };
    let rows = match row {
        Row::ServeReference => return peer::reference::serve().await,
        Row::All => [
            &QUEUE[..],
            &STORAGE,
            &[
                Row::Fleet,
                Row::Machines,
                Row::ManySeries,
                Row::History,
                Row::Vehicles,
                Row::Metrics,
                Row::Dashboards,
                Row::Series,
                Row::Counters,
                Row::Cluster,
                Row::ClusterIdle,
            ],
            &INTEGRATIONS,
            &[Row::Rules, Row::Streams, Row::StreamHistory, Row::Backup],
        ]
        .concat(),
        Row::Integrations => INTEGRATIONS.to_vec(),
        Row::Storage => STORAGE.to_vec(),
        row => vec![row],
    };
    print_head()?;
    let mut failed = Vec::new();
    for row in rows {
        for line in measure(row, &bench).await? {
            print_line(&line)?;
            if matches!(line.ratio, Ratio::Failed) {
                failed.push(line.work);
            }
        }
    }
    if failed.is_empty() { Ok(()) } else { Err(Error::Odd(failed.join("; "))) }
}

async fn measure(row: Row, bench: &Bench) -> Result<Vec<Line>> {
    note(&format!("{row:?}"));
    let lines = match row {
        Row::Stream => vec![stream::run(bench).await?],
        Row::Acked => acked::run(bench).await?,
        Row::Filter => vec![filter::run(bench).await?],
        Row::Publish => vec![publish::run(bench).await?],
        Row::Latency => latency::run(bench).await?,
        Row::Idle => vec![idle::run(bench).await?],
        Row::Join => vec![join::run(bench).await?],
        Row::Meters => storage::run(bench, Kind::Meters).await?,
        Row::Hosts => storage::run(bench, Kind::Cpu).await?,
        Row::TimeOrder => storage::by_time(bench).await?,
        Row::Children => vec![storage::create_children(bench).await?],
        Row::Fleet => imported::run(bench, &imported::FLEET).await?,
        Row::Machines => imported::run(bench, &imported::MACHINES).await?,
        Row::ManySeries => imported::run(bench, &imported::MANY_SERIES).await?,
        Row::History => imported::history(bench).await?,
        Row::Vehicles => imported::vehicles(bench).await?,
        Row::Billion => storage::billion(bench).await?,
        Row::Metrics => metrics::run(bench).await?,
        Row::Dashboards => storage::dashboards(bench).await?,
        Row::ClusterIdle => vec![cluster::idle(bench).await?],
        Row::Series => series::run(bench).await?,
        Row::Counters => series::counters(bench).await?,
        Row::Cluster => cluster::run(bench).await?,
        Row::Mqtt => mqtt::ingest(bench).await?,
        Row::MqttIdle => vec![mqtt::idle(bench).await?],
        Row::Sinks => sinks::run(bench).await?,
        Row::HangingSink => hanging_sink::run(bench).await?,
        Row::Rules => rules::run(bench).await?,
        Row::Streams => streams::run(bench).await?,
        Row::StreamHistory => streams::history::run(bench).await?,
        Row::Backup => backup::run(bench).await?,
        Row::All | Row::Storage | Row::Integrations | Row::ServeReference => Vec::new(),
    };
    Ok(lines)
}

/// Answers when somebody wants it to stop.
async fn interrupted() -> Error {
    let (interrupt, terminate) = (signal(SignalKind::interrupt()), signal(SignalKind::terminate()));
    match (interrupt, terminate) {
        (Ok(mut interrupt), Ok(mut terminate)) => {
            tokio::select! { _ = interrupt.recv() => {}, _ = terminate.recv() => {} }
            Error::Odd("interrupted".into())
        }
        (Err(source), _) | (_, Err(source)) => Error::Io { what: "cannot listen for signals".into(), source },
    }
}
