//! What `serve`, `demo` and `bench` take; what they do is elsewhere.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

use super::connect::ConnectArgs;
use crate::server::config::Role;

/// `tidemark serve`. Flags override `TIDEMARK_*` variables, which override the configuration file.
#[derive(Debug, Default, Args)]
#[command(
    after_help = "Prints `ready grpc=ADDR http=ADDR` on stdout when it accepts requests, and logs to stderr.\n\
                  SIGTERM and Ctrl-C shut down cleanly. Acknowledged writes survive SIGKILL.\n\n\
                  Flags override environment variables, which override the configuration file. Each flag that\n\
                  is a setting has a variable, such as TIDEMARK_DATA_DIR for --data-dir. TIDEMARK_LOG sets the log filter.\n\
                  The output of --print-config is a valid configuration file. See docs/configuration.md.\n\n\
                  Example:\n\
                  tidemark serve --config /etc/tidemark/tidemark.toml"
)]
pub struct ServeArgs {
    /// Data directory [default: tidemark-data]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// gRPC listen address; port 0 picks a free port [default: 127.0.0.1:6030]
    #[arg(long, value_name = "ADDR")]
    pub grpc: Option<String>,
    /// HTTP and WebSocket listen address, or `off` [default: 127.0.0.1:6041]
    #[arg(long, value_name = "ADDR")]
    pub http: Option<String>,
    /// MQTT listen address, or `off`; the ready line gains mqtt=ADDR [default: off]
    #[arg(long, value_name = "ADDR")]
    pub mqtt: Option<String>,
    /// Listen address for MQTT over TLS, or `off`; needs --tls-cert; the ready line gains mqtts=ADDR [default: off]
    #[arg(long, value_name = "ADDR")]
    pub mqtt_tls: Option<String>,
    /// Configuration file (TOML)
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Allow a non-loopback address while root has the default password
    #[arg(long)]
    pub insecure: bool,
    /// Memory budget for memtables, caches and queries [default: half of the machine's memory]
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    pub memory_bytes: Option<usize>,
    /// Share of that budget for all queries; beyond it a query spills or fails [default: half, up to 1 GiB]
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    pub query_memory_bytes: Option<usize>,
    /// Disk space for queries that exceed their memory; 0 for none [default: 100 GiB]
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    pub query_spill_bytes: Option<usize>,
    /// Cancel queries whose results stay unread this long [default: 600000]
    #[arg(long, value_name = "MS")]
    pub result_idle_timeout_ms: Option<u64>,
    /// End sessions that are unused for this long; 0 for never [default: 86400000]
    #[arg(long, value_name = "MS")]
    pub session_idle_timeout_ms: Option<u64>,
    /// Read sealed WAL segments with pread or mmap; with mmap a disk error can crash the server [default: pread]
    #[arg(long, value_name = "MODE")]
    pub wal_read_mode: Option<String>,
    /// Largest HTTP body or WebSocket message, also after decompression [default: 67108864]
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    pub http_body_bytes_max: Option<usize>,
    /// Most open HTTP and WebSocket connections [default: 10000]
    #[arg(long, value_name = "N")]
    pub http_connections_max: Option<usize>,
    /// Disconnect HTTP clients that are idle or stalled this long [default: 60000]
    #[arg(long, value_name = "MS")]
    pub http_timeout_ms: Option<u64>,
    /// Origins of web pages that may call the server, separated by commas
    #[arg(long, value_name = "ORIGINS", value_delimiter = ',')]
    pub http_allowed_origins: Option<Vec<String>>,
    /// Serve /metrics without credentials on a non-loopback address
    #[arg(long)]
    pub public_metrics: bool,
    /// Certificate chain (PEM); with --tls-key, every port except --mqtt requires TLS
    #[arg(long, value_name = "FILE")]
    pub tls_cert: Option<PathBuf>,
    /// Private key of the certificate (PEM)
    #[arg(long, value_name = "FILE")]
    pub tls_key: Option<PathBuf>,
    /// Issuer (PEM) of the other nodes' certificates [default: the --tls-cert file]
    #[arg(long, value_name = "FILE")]
    pub tls_peer_ca: Option<PathBuf>,
    /// gRPC addresses of cluster nodes, separated by commas
    #[arg(long, value_name = "ADDRS", value_delimiter = ',')]
    pub join: Option<Vec<String>>,
    /// HOST:PORT at which other nodes and clients reach this node [default: the gRPC address]
    #[arg(long, value_name = "ADDR")]
    pub advertise: Option<String>,
    /// File with the secret that all nodes of a cluster share; or set TIDEMARK_CLUSTER_SECRET
    #[arg(long, value_name = "FILE")]
    pub cluster_secret_file: Option<PathBuf>,
    /// Advance the clock only by the milliseconds read from stdin (for tests)
    #[arg(long, hide = true)]
    pub held_clock: bool,
    /// Shut down when stdout is a pipe that has lost its reader (for a server that must not outlive its parent)
    #[arg(long, hide = true)]
    pub stop_with_parent: bool,
    /// Print the effective settings with their sources and exit
    #[arg(long)]
    pub print_config: bool,
    /// Roles of this process, separated by commas [default: all]
    #[arg(long, value_name = "ROLES", value_enum, value_delimiter = ',')]
    pub roles: Option<Vec<Role>>,
}

fn parse_bytes(text: &str) -> Result<usize, String> {
    text.parse()
        .map_err(|_| format!("`{text}` is not a number of bytes: use an integer such as {}", 8_u64 << 30))
}

/// `tidemark demo`.
#[derive(Debug, Default, Args)]
#[command(
    after_help = "Starts its own server on a free port with a temporary data directory, and removes both on exit.\n\
                  It kills that server and one consumer on purpose to show recovery.\n\n\
                  With --keep it skips that tour. The server stays up with simulated devices, consumers, an integration,\n\
                  a rule chain and a stream until Ctrl-C, and the command prints the address of the web console."
)]
pub struct DemoArgs {
    /// Stay up with live data for the web console, and keep the data directory afterwards
    #[arg(long)]
    pub keep: bool,
    /// Run the tour, and keep its data directory afterwards
    #[arg(long, conflicts_with = "keep")]
    pub keep_data: bool,
    /// Start three nodes instead; the tour then kills a leader under load
    #[arg(long)]
    pub cluster: bool,
    /// With --keep: gRPC listen address [default: 127.0.0.1:6030, or a free port if that is taken]
    #[arg(long, value_name = "ADDR", requires = "keep")]
    pub grpc: Option<SocketAddr>,
    /// With --keep: HTTP listen address [default: 127.0.0.1:6041, or a free port if that is taken]
    #[arg(long, value_name = "ADDR", requires = "keep")]
    pub http: Option<SocketAddr>,
    /// With --keep: allow a non-loopback address, although root has the default password
    #[arg(long, requires = "keep")]
    pub insecure: bool,
}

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
    /// Start a temporary server and measure that
    #[arg(long, global = true)]
    pub embedded: bool,
    /// `json` also prints an object on stdout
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
