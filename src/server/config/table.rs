//! The top-level settings of `tidemark serve`, one row each. Checks of ranges and combinations are in `Config::merge`.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use model::CLOCK_GRACE;
use node::local::data_dir::ScrubSettings;
use query::engine::EngineSettings;
use wal::ReadMode;

use super::executor::ExecutorConfig;
use super::kafka::Advertised;
use super::kind::{
    bytes, connections, kafka_address, listener, milliseconds, node_addresses, optional_listener,
    optional_node_address, optional_path, path, read_mode, roles, switch, text, web_origins,
};
use super::roles::{Role, Roles};
use super::settings_macro::settings;
use super::tiering::{TieringConfig, TieringLayer};

/// With less no file could be written.
pub(super) const MEMORY_BYTES_MIN: usize = 32 << 20;
/// Ten minutes: longer than anybody looks at a page of rows before asking for the next.
const RESULT_IDLE_TIMEOUT_MS: u64 = 600_000;
/// A day, because scripts and Flight SQL clients do not log in again by themselves.
const SESSION_IDLE_TIMEOUT_MS: u64 = 86_400_000;
pub(super) const HTTP: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 6041);

settings! {
    /// Settings in force.
    struct Config;
    /// The settings that one source gives.
    #[derive(Debug)]
    struct Layer;
    prefix = "";

    /// Data directory [default: tidemark-data]
    data_dir: PathBuf = PathBuf::from("tidemark-data"), path("DIR");
    /// gRPC listen address; port 0 picks a free port [default: 127.0.0.1:6030]
    grpc: SocketAddr as String = SocketAddr::from(([127, 0, 0, 1], 6030)), listener();
    /// HTTP and WebSocket listen address, or `off` [default: 127.0.0.1:6041]
    http: Option<SocketAddr> as String = Some(HTTP), optional_listener();
    /// PostgreSQL protocol listen address, or `off` [default: off]
    postgres: Option<SocketAddr> as String = None, optional_listener();
    /// Maximum number of open connections on the PostgreSQL port [default: 10000]
    postgres_connections_max: usize = 10_000, connections();
    /// Kafka protocol listen address, or `off` [default: off]
    kafka: Option<SocketAddr> as String = None, optional_listener();
    /// HOST or HOST:PORT at which Kafka clients reach this node [default: the Kafka address]
    kafka_advertise: Option<Advertised> as String = None, kafka_address();
    /// Maximum number of open connections on the Kafka port [default: 10000]
    kafka_connections_max: usize = 10_000, connections();
    /// Allow listening on a non-loopback address while the user root has the default password
    insecure: bool = false, switch();
    /// Memory budget for memtables, caches and queries [default: half of the machine's memory]
    memory_bytes: usize = MEMORY_BYTES_MIN, bytes("8589934592"); // `Config::merge` raises the default.
    /// Part of --memory-bytes that all queries share; a query that needs more spills to disk or fails
    /// [default: half of --memory-bytes, up to 1 GiB]
    query_memory_bytes: usize = EngineSettings::default().memory_bytes, bytes("1073741824");
    /// Disk space for queries that exceed their memory; 0 turns spilling off [default: 100 GiB]
    query_spill_bytes: u64 = query::memory::SPILL_BYTES_DEFAULT, bytes("10737418240");
    /// Disk space for WAL that is past its retention period, but is kept for readers that are behind
    /// [default: a quarter of the disk]
    wal_unread_bytes: u64 = 0, bytes("10737418240"); // 0 stands for a quarter of the file system.
    /// Cancel queries whose results stay unread this long [default: 600000]
    result_idle_timeout_ms: u64 = RESULT_IDLE_TIMEOUT_MS, milliseconds("600000");
    /// End sessions that are unused for this long; 0 for never [default: 86400000]
    session_idle_timeout_ms: u64 = SESSION_IDLE_TIMEOUT_MS, milliseconds("3600000");
    /// Pause the deletion of expired data for this long after a clock jump; 0 for no pause [default: 86400000]
    clock_grace_ms: u64 = u64::try_from(CLOCK_GRACE.as_millis()).unwrap_or(u64::MAX), milliseconds("86400000");
    /// Time in which the background scrub reads every stored file to find damage; 0 turns the scrub off
    /// [default: 604800000]
    scrub_period_ms: u64 = ScrubSettings::default().period_ms, milliseconds("604800000");
    /// Maximum bytes per second that the scrub reads; 0 for no limit [default: 16777216]
    scrub_rate_bytes: u64 = ScrubSettings::default().bytes_per_s, bytes("16777216");
    /// Time zone for connections that do not set one: a name such as Europe/Berlin, or `system` [default: UTC]
    timezone: String = String::new(), text("ZONE");
    /// Directory from which users with the WRITE privilege may load CSV files with INSERT .. FILE [default: none]
    insert_file_dir: Option<PathBuf> as PathBuf = None, optional_path("DIR");
    /// Read sealed WAL segments with pread or mmap; with mmap a disk error can crash the server [default: pread]
    wal_read_mode: ReadMode as String = ReadMode::default(), read_mode();
    /// Filter of the log on stderr, as `tracing` writes it
    log: String = "info,openraft=error".to_owned(), text("FILTER").without_flag();
    /// Maximum size of an HTTP body or WebSocket message, before and after decompression [default: 67108864]
    http_body_bytes_max: usize = 64 << 20, bytes("67108864");
    /// Maximum number of open HTTP and WebSocket connections [default: 10000]
    http_connections_max: usize = 10_000, connections();
    /// Disconnect HTTP clients that are idle or stalled this long [default: 60000]
    http_timeout_ms: u64 = 60_000, milliseconds("60000");
    /// Origins of web pages that may call the server and use MQTT without a password, separated by commas
    http_allowed_origins: Vec<String> = Vec::new(), web_origins();
    /// Serve /metrics without credentials on a non-loopback address
    public_metrics: bool = false, switch();
    /// Answer InfluxQL in MessagePack if the client asks for it, as Python's influxdb package does
    influxql_msgpack: bool = false, switch();
    /// Certificate chain (PEM); with --tls-key, every port except --mqtt and --mqtt-ws requires TLS
    tls_cert: Option<PathBuf> as PathBuf = None, optional_path("FILE");
    /// Private key of the certificate (PEM)
    tls_key: Option<PathBuf> as PathBuf = None, optional_path("FILE");
    /// Issuer (PEM) of the other nodes' certificates [default: the --tls-cert file]
    tls_peer_ca: Option<PathBuf> as PathBuf = None, optional_path("FILE");
    /// gRPC addresses of cluster nodes, separated by commas
    join: Vec<String> = Vec::new(), node_addresses();
    /// HOST:PORT at which other nodes and clients reach this node [default: the gRPC address]
    advertise: Option<String> as String = None, optional_node_address();
    /// File with the secret that all nodes of a cluster share; or set TIDEMARK_CLUSTER_SECRET
    cluster_secret_file: Option<PathBuf> as PathBuf = None, optional_path("FILE");
    /// File with a second secret that the node accepts while you rotate the cluster secret; or set
    /// TIDEMARK_CLUSTER_SECOND_SECRET
    cluster_second_secret_file: Option<PathBuf> as PathBuf = None, optional_path("FILE");
    /// Roles of this process, separated by commas [default: all]
    roles: Roles as Vec<Role> = Roles::All, roles();

    [executor]: toml::Table => ExecutorConfig, super::executor::from_environment;
    [tiering]: TieringLayer => TieringConfig, TieringLayer::from_environment;
}
