//! The flags of `tidemark bench`.

use clap::{Args, Subcommand, ValueEnum};
use tool_common::connect::ConnectArgs;

/// `tidemark bench`.
#[derive(Debug, Args)]
#[command(
    after_help = "Each run drops and recreates the database and the topic named tidemark_bench on the target server,\n\
                  and leaves them there afterwards. It changes nothing else.\n\n\
                  Bytes per row and server CPU time are measured only with --embedded; otherwise they are null in JSON.\n\
                  The data is a seeded random walk of meter readings. Its entropy is 3.25 bytes per row, which is the\n\
                  lower bound for compression.\n\n\
                  Examples:\n\
                  tidemark bench write --embedded --tables 1000 --rows 10000 --batch 10000\n\
                  tidemark bench latency --embedded --rate 1000 --seconds 10 -o json"
)]
pub struct BenchArgs {
    /// What to measure
    #[command(subcommand)]
    pub command: BenchCommand,
    /// Start a temporary server and benchmark it instead of --host
    #[arg(long, global = true)]
    pub embedded: bool,
    /// WAL_LEVEL of the database. With 1, writes are acknowledged without an fsync.
    #[arg(long, global = true, value_name = "LEVEL", value_parser = clap::value_parser!(u32).range(1..=2))]
    pub wal_level: Option<u32>,
    /// `json` also prints the results as JSON
    #[arg(short = 'o', long = "output", value_name = "FORMAT", value_parser = ["table", "json"], default_value = "table")]
    #[arg(global = true)]
    pub output: String,
    /// The server to measure
    #[command(flatten)]
    pub connect: ConnectArgs,
}

/// What to measure.
#[derive(Debug, Subcommand)]
pub enum BenchCommand {
    /// Measure write throughput
    #[command(disable_help_flag = true)]
    Write {
        /// Number of child tables
        #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u64).range(1..))]
        tables: u64,
        /// Rows per table
        #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
        rows: u64,
        /// Rows per write
        #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u64).range(1..))]
        batch: u64,
        /// Concurrent connections
        #[arg(long, default_value_t = 4)]
        clients: u32,
        /// Write API to use
        #[arg(long, value_enum, default_value_t = WriteMode::Columnar)]
        mode: WriteMode,
        /// Order in which rows are written
        #[arg(long, value_enum, default_value_t = WriteOrder::Device)]
        order: WriteOrder,
    },
    /// Measure consumer throughput on a backlog
    #[command(disable_help_flag = true)]
    Consume {
        /// Topic kind
        #[arg(long, value_enum, default_value_t = TopicKindArg::Query)]
        kind: TopicKindArg,
        /// Consumers in the group
        #[arg(long, default_value_t = 1)]
        consumers: u32,
        /// Rows in the backlog
        #[arg(long, default_value_t = 10_000_000, value_parser = clap::value_parser!(u64).range(1..))]
        rows: u64,
        /// Rows per write
        #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
        batch: u64,
        /// Write nothing, and read --rows rows of the existing topic tidemark_bench. For benches/gateway.
        #[arg(long, hide = true, conflicts_with_all = ["kind", "batch"])]
        existing: bool,
        /// Commit each message asynchronously, instead of automatically every five seconds
        #[arg(long, conflicts_with = "consumers")]
        commit_async: bool,
    },
    /// Measure write-to-delivery latency and compare it with a ping
    #[command(disable_help_flag = true)]
    Latency {
        /// Single-row writes per second
        #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u64).range(1..))]
        rate: u64,
        /// Duration in seconds
        #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
        seconds: u64,
        /// Topic kind
        #[arg(long, value_enum, default_value_t = TopicKindArg::Query)]
        kind: TopicKindArg,
    },
    /// Measure the creation rate, memory use and lookup time of child tables
    #[command(disable_help_flag = true)]
    Tables {
        /// Number of child tables
        #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..))]
        tables: u64,
        /// Tables per statement or write
        #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
        batch: u64,
        /// Concurrent connections
        #[arg(long, default_value_t = 4)]
        clients: u32,
        /// How tables are created
        #[arg(long, value_enum, default_value_t = CreateMode::Sql)]
        mode: CreateMode,
    },
    /// Measure the latency of typical queries
    #[command(disable_help_flag = true)]
    Query {
        /// Number of child tables
        #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u64).range(1..))]
        tables: u64,
        /// Rows per table
        #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
        rows: u64,
    },
}

/// How rows are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum WriteMode {
    /// The SDK's columnar writer
    Columnar,
    /// INSERT statements
    Sql,
}

/// How tables are created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum CreateMode {
    /// Multi-table CREATE TABLE statements
    Sql,
    /// INSERT .. USING, one row per table
    Insert,
    /// The SDK's columnar writer, one row per table
    Columnar,
}

/// In which order rows are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum WriteOrder {
    /// All rows of one table, then the next table
    Device,
    /// One timestamp for all tables, then the next timestamp
    Time,
}

/// Kind of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum TopicKindArg {
    /// AS SELECT
    Query,
    /// AS STABLE
    Stable,
    /// AS DATABASE
    Database,
}
