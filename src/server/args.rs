//! The flags of `tidemark serve`.

use std::path::PathBuf;

use clap::Args;

use super::config::Role;

/// `tidemark serve`. Flags override `TIDEMARK_*` variables, which override the configuration file.
#[derive(Debug, Default, Args)]
#[command(
    after_help = "Prints `ready grpc=ADDR http=ADDR` on stdout when it accepts requests, and logs to stderr.\n\
                  That line also names each other listener that is on: postgres=ADDR, kafka=ADDR, mqtt=ADDR,\n\
                  mqtts=ADDR, mqtt-ws=ADDR and mqtt-wss=ADDR.\n\
                  SIGTERM and Ctrl-C shut down cleanly. Acknowledged writes survive SIGKILL.\n\
                  SIGHUP reloads the files of certificates, keys and cluster secrets.\n\n\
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
    /// PostgreSQL protocol listen address, or `off` [default: off]
    #[arg(long, value_name = "ADDR")]
    pub postgres: Option<String>,
    /// Kafka protocol listen address, or `off` [default: off]
    #[arg(long, value_name = "ADDR")]
    pub kafka: Option<String>,
    /// HOST or HOST:PORT at which Kafka clients reach this node [default: the Kafka address]
    #[arg(long, value_name = "ADDR")]
    pub kafka_advertise: Option<String>,
    /// MQTT listen address, or `off` [default: off]
    #[arg(long, value_name = "ADDR")]
    pub mqtt: Option<String>,
    /// Listen address for MQTT over TLS, or `off`; needs --tls-cert [default: off]
    #[arg(long, value_name = "ADDR")]
    pub mqtt_tls: Option<String>,
    /// Listen address for MQTT over WebSocket, or `off` [default: off]
    #[arg(long, value_name = "ADDR")]
    pub mqtt_ws: Option<String>,
    /// Listen address for MQTT over WebSocket with TLS, or `off`; needs --tls-cert [default: off]
    #[arg(long, value_name = "ADDR")]
    pub mqtt_wss: Option<String>,
    /// Configuration file (TOML)
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Allow listening on a non-loopback address while the user root has the default password
    #[arg(long)]
    pub insecure: bool,
    /// Memory budget for memtables, caches and queries [default: half of the machine's memory]
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    pub memory_bytes: Option<usize>,
    /// Part of --memory-bytes that all queries share; a query that needs more spills to disk or fails
    /// [default: half of --memory-bytes, up to 1 GiB]
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes, verbatim_doc_comment)]
    pub query_memory_bytes: Option<usize>,
    /// Disk space for queries that exceed their memory; 0 turns spilling off [default: 100 GiB]
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    pub query_spill_bytes: Option<usize>,
    /// Disk space for WAL that is past its retention period, but is kept for readers that are behind
    /// [default: a quarter of the disk]
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes, verbatim_doc_comment)]
    pub wal_unread_bytes: Option<usize>,
    /// Cancel queries whose results stay unread this long [default: 600000]
    #[arg(long, value_name = "MS")]
    pub result_idle_timeout_ms: Option<u64>,
    /// End sessions that are unused for this long; 0 for never [default: 86400000]
    #[arg(long, value_name = "MS")]
    pub session_idle_timeout_ms: Option<u64>,
    /// Pause the deletion of expired data for this long after a clock jump; 0 for no pause
    /// [default: 86400000]
    #[arg(long, value_name = "MS")]
    pub clock_grace_ms: Option<u64>,
    /// Time in which the background scrub reads every stored file to find damage; 0 turns the scrub off
    /// [default: 604800000]
    #[arg(long, value_name = "MS", verbatim_doc_comment)]
    pub scrub_period_ms: Option<u64>,
    /// Maximum bytes per second that the scrub reads; 0 for no limit [default: 16777216]
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    pub scrub_rate_bytes: Option<usize>,
    /// Time zone for connections that do not set one: a name such as Europe/Berlin, or `system`
    /// [default: UTC]
    #[arg(long, value_name = "ZONE")]
    pub timezone: Option<String>,
    /// Directory from which users with the WRITE privilege may load CSV files with INSERT .. FILE
    /// [default: none]
    #[arg(long, value_name = "DIR")]
    pub insert_file_dir: Option<PathBuf>,
    /// Read sealed WAL segments with pread or mmap; with mmap a disk error can crash the server [default: pread]
    #[arg(long, value_name = "MODE")]
    pub wal_read_mode: Option<String>,
    /// Maximum size of an HTTP body or WebSocket message, before and after decompression [default: 67108864]
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    pub http_body_bytes_max: Option<usize>,
    /// Maximum number of open HTTP and WebSocket connections [default: 10000]
    #[arg(long, value_name = "N")]
    pub http_connections_max: Option<usize>,
    /// Disconnect HTTP clients that are idle or stalled this long [default: 60000]
    #[arg(long, value_name = "MS")]
    pub http_timeout_ms: Option<u64>,
    /// Origins of web pages that may call the server and use MQTT without a password, separated by commas
    #[arg(long, value_name = "ORIGINS", value_delimiter = ',')]
    pub http_allowed_origins: Option<Vec<String>>,
    /// Maximum number of open connections on the PostgreSQL port [default: 10000]
    #[arg(long, value_name = "N")]
    pub postgres_connections_max: Option<usize>,
    /// Maximum number of open connections on the Kafka port [default: 10000]
    #[arg(long, value_name = "N")]
    pub kafka_connections_max: Option<usize>,
    /// Serve /metrics without credentials on a non-loopback address
    #[arg(long)]
    pub public_metrics: bool,
    /// Certificate chain (PEM); with --tls-key, every port except --mqtt and --mqtt-ws requires TLS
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
    /// File with a second secret that the node accepts while you rotate the cluster secret; or set
    /// TIDEMARK_CLUSTER_SECOND_SECRET
    #[arg(long, value_name = "FILE", verbatim_doc_comment)]
    pub cluster_second_secret_file: Option<PathBuf>,
    /// Advance the clock only by the milliseconds read from stdin (for tests)
    #[arg(long, hide = true)]
    pub held_clock: bool,
    /// Shut down when stdout is a pipe that has lost its reader (for a server that must not outlive its parent)
    #[arg(long, hide = true)]
    pub stop_with_parent: bool,
    /// Print the effective settings and where each value comes from, then exit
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
