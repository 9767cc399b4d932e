//! Settings of `tidemark serve`: file, then environment, then flags; the last that speaks wins.

mod executor;
mod kafka;
mod layer;
mod mqtt;
mod roles;
mod tiering;
pub(super) mod zone;

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::num::NonZeroU16;
use std::path::PathBuf;
use std::str::FromStr;

use engine::SqlSettings;
use model::{CLOCK_GRACE, Code, Error, Result, Zone};
use node::local::data_dir::ScrubSettings;
use query::engine::EngineSettings;
use wal::ReadMode;

pub use self::executor::ExecutorConfig;
pub use self::kafka::Advertised;
pub use self::layer::Layer;
pub(super) use self::layer::read_file;
pub use self::mqtt::MqttPort;
pub use self::roles::{Role, Roles};
pub use self::tiering::{TieringConfig, TieringLayer};
use super::machine;

/// Assumed where the machine's memory cannot be read.
const ASSUMED_MACHINE_BYTES: usize = 4 << 30;
/// With less no file could be written, and no query answered.
const MEMORY_BYTES_MIN: usize = 32 << 20;
const QUERY_MEMORY_BYTES_MIN: usize = 1 << 20;
/// Ten minutes: longer than anybody looks at a page of rows before asking for the next.
const RESULT_IDLE_TIMEOUT_MS: u64 = 600_000;
/// A day, because scripts and Flight SQL clients do not log in again by themselves.
const SESSION_IDLE_TIMEOUT_MS: u64 = 86_400_000;
const HTTP: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 6041);

/// Where a setting's value comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Built in.
    Default,
    /// The configuration file.
    File,
    /// `TIDEMARK_*`.
    Environment,
    /// The command line.
    Flag,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Default => "default",
            Self::File => "file",
            Self::Environment => "environment",
            Self::Flag => "flag",
        })
    }
}

/// A value and who gave it.
#[derive(Clone, Debug)]
pub struct Setting<T> {
    /// In force.
    pub value: T,
    /// From where.
    pub origin: Origin,
}

impl<T> Setting<T> {
    const fn by_default(value: T) -> Self {
        Self { value, origin: Origin::Default }
    }
}

/// Settings in force.
#[derive(Clone, Debug)]
pub struct Config {
    /// Where everything is stored.
    pub data_dir: Setting<PathBuf>,
    /// Address of the gRPC listener; port 0 lets the system choose.
    pub grpc: Setting<SocketAddr>,
    /// Address of the HTTP listener, or `None` if it is off.
    pub http: Setting<Option<SocketAddr>>,
    /// Address of the PostgreSQL listener, or `None` if it is off.
    pub postgres: Setting<Option<SocketAddr>>,
    /// The most open connections on the PostgreSQL port.
    pub postgres_connections_max: Setting<usize>,
    /// Address of the Kafka listener, or `None` if it is off.
    pub kafka: Setting<Option<SocketAddr>>,
    /// Where Kafka clients reach this node, if that is not `kafka`.
    pub kafka_advertise: Setting<Option<Advertised>>,
    /// The most open connections on the Kafka port.
    pub kafka_connections_max: Setting<usize>,
    /// Listen beyond loopback although root still has the default password.
    pub insecure: Setting<bool>,
    /// Memory for rows that are not yet in files, caches and queries together, in bytes.
    pub memory_bytes: Setting<usize>,
    /// The share of `memory_bytes` for queries. A query that exceeds it spills, or fails with [`Code::OutOfMemory`].
    pub query_memory_bytes: Setting<usize>,
    /// The most bytes in the spill files of all queries. 0 forbids spilling.
    pub query_spill_bytes: Setting<u64>,
    /// The most bytes of WAL that are kept only because they are unread. 0 stands for a quarter of the file system.
    pub wal_unread_bytes: Setting<u64>,
    /// Queries whose results stay unread this long are cancelled with [`Code::Terminated`].
    pub result_idle_timeout_ms: Setting<u64>,
    /// Sessions that are unused for this long end. 0 turns that off.
    pub session_idle_timeout_ms: Setting<u64>,
    /// How long nothing is deleted by age after the clock has jumped. 0 turns that off.
    pub clock_grace_ms: Setting<u64>,
    /// The time within which the scrub reads every file. 0 turns that off.
    pub scrub_period_ms: Setting<u64>,
    /// The most bytes that the scrub reads in a second. 0 for no limit.
    pub scrub_rate_bytes: Setting<u64>,
    /// The time zone of connections that name none: a name, `system`, or empty for UTC.
    pub timezone: Setting<String>,
    /// The directory from which `INSERT .. FILE` may read.
    pub insert_file_dir: Setting<Option<PathBuf>>,
    /// How sealed WAL segments are read.
    pub wal_read_mode: Setting<ReadMode>,
    /// Filter of the log on stderr, as `tracing` writes it.
    pub log: Setting<String>,
    /// The largest HTTP body or WebSocket message.
    pub http_body_bytes_max: Setting<usize>,
    /// The most open connections on the HTTP port.
    pub http_connections_max: Setting<usize>,
    /// How long an HTTP client may be idle or stalled.
    pub http_timeout_ms: Setting<u64>,
    /// Origins of web pages that may call the server and use MQTT without a password, in lower case.
    pub http_allowed_origins: Setting<Vec<String>>,
    /// Serve `/metrics` without credentials on any address.
    pub public_metrics: Setting<bool>,
    /// The certificate chain of all ports. Set together with `tls_key`.
    pub tls_cert: Setting<Option<PathBuf>>,
    /// The certificate's private key.
    pub tls_key: Setting<Option<PathBuf>>,
    /// The issuer of the peers' certificates. Without it, peers must present `tls_cert` or one that it has issued.
    pub tls_peer_ca: Setting<Option<PathBuf>>,
    /// Addresses of nodes of the cluster to join.
    pub join: Setting<Vec<String>>,
    /// The address at which others reach the gRPC listener, if it is not `grpc`.
    pub advertise: Setting<Option<String>>,
    /// The file with the cluster secret.
    pub cluster_secret_file: Setting<Option<PathBuf>>,
    /// The file with a secret that is accepted as well, while the cluster secret changes.
    pub cluster_second_secret_file: Setting<Option<PathBuf>>,
    /// Which parts of the server this process runs.
    pub roles: Setting<Roles>,
    /// The `[executor]` table.
    pub executor: ExecutorConfig,
    /// The `[tiering]` table.
    pub tiering: TieringConfig,
}

impl Config {
    /// Lays the layers over the built-in values, weakest first.
    ///
    /// # Errors
    /// [`Code::InvalidConfig`] where a value does not read, or one does not go with another.
    pub fn merge(layers: Vec<(Origin, Layer)>) -> Result<Self> {
        Self::merge_for(machine::memory_bytes().unwrap_or(ASSUMED_MACHINE_BYTES), layers)
    }

    fn merge_for(machine_bytes: usize, layers: Vec<(Origin, Layer)>) -> Result<Self> {
        let mut config = Self {
            data_dir: Setting::by_default(PathBuf::from("tidemark-data")),
            grpc: Setting::by_default(SocketAddr::from(([127, 0, 0, 1], 6030))),
            http: Setting::by_default(Some(HTTP)),
            postgres: Setting::by_default(None),
            postgres_connections_max: Setting::by_default(10_000),
            kafka: Setting::by_default(None),
            kafka_advertise: Setting::by_default(None),
            kafka_connections_max: Setting::by_default(10_000),
            insecure: Setting::by_default(false),
            memory_bytes: Setting::by_default((machine_bytes / 2).max(MEMORY_BYTES_MIN)),
            query_memory_bytes: Setting::by_default(EngineSettings::default().memory_bytes),
            query_spill_bytes: Setting::by_default(query::memory::SPILL_BYTES_DEFAULT),
            wal_unread_bytes: Setting::by_default(0),
            result_idle_timeout_ms: Setting::by_default(RESULT_IDLE_TIMEOUT_MS),
            session_idle_timeout_ms: Setting::by_default(SESSION_IDLE_TIMEOUT_MS),
            clock_grace_ms: Setting::by_default(u64::try_from(CLOCK_GRACE.as_millis()).unwrap_or(u64::MAX)),
            scrub_period_ms: Setting::by_default(ScrubSettings::default().period_ms),
            scrub_rate_bytes: Setting::by_default(ScrubSettings::default().bytes_per_s),
            timezone: Setting::by_default(String::new()),
            insert_file_dir: Setting::by_default(None),
            wal_read_mode: Setting::by_default(ReadMode::default()),
            log: Setting::by_default("info,openraft=error".to_owned()),
            http_body_bytes_max: Setting::by_default(64 << 20),
            http_connections_max: Setting::by_default(10_000),
            http_timeout_ms: Setting::by_default(60_000),
            http_allowed_origins: Setting::by_default(Vec::new()),
            public_metrics: Setting::by_default(false),
            tls_cert: Setting::by_default(None),
            tls_key: Setting::by_default(None),
            tls_peer_ca: Setting::by_default(None),
            join: Setting::by_default(Vec::new()),
            advertise: Setting::by_default(None),
            cluster_secret_file: Setting::by_default(None),
            cluster_second_secret_file: Setting::by_default(None),
            roles: Setting::by_default(Roles::All),
            executor: ExecutorConfig::defaults()?,
            tiering: TieringConfig::defaults(),
        };
        for (origin, layer) in layers {
            lay(&mut config.data_dir, origin, layer.data_dir);
            lay(&mut config.grpc, origin, address("grpc", layer.grpc)?);
            lay(&mut config.http, origin, optional_address("http", layer.http)?);
            lay(&mut config.postgres, origin, optional_address("postgres", layer.postgres)?);
            lay(&mut config.postgres_connections_max, origin, layer.postgres_connections_max);
            lay(&mut config.kafka, origin, optional_address("kafka", layer.kafka)?);
            let advertised = layer.kafka_advertise.as_deref().map(Advertised::parse).transpose()?;
            lay(&mut config.kafka_advertise, origin, advertised);
            lay(&mut config.kafka_connections_max, origin, layer.kafka_connections_max);
            lay(&mut config.insecure, origin, layer.insecure);
            lay(&mut config.memory_bytes, origin, layer.memory_bytes);
            lay(&mut config.query_memory_bytes, origin, layer.query_memory_bytes);
            lay(&mut config.query_spill_bytes, origin, layer.query_spill_bytes);
            lay(&mut config.wal_unread_bytes, origin, layer.wal_unread_bytes);
            lay(&mut config.result_idle_timeout_ms, origin, layer.result_idle_timeout_ms);
            lay(&mut config.session_idle_timeout_ms, origin, layer.session_idle_timeout_ms);
            lay(&mut config.clock_grace_ms, origin, layer.clock_grace_ms);
            lay(&mut config.scrub_period_ms, origin, layer.scrub_period_ms);
            lay(&mut config.scrub_rate_bytes, origin, layer.scrub_rate_bytes);
            lay(&mut config.timezone, origin, layer.timezone);
            lay(&mut config.insert_file_dir, origin, layer.insert_file_dir.map(non_empty));
            lay(&mut config.wal_read_mode, origin, read_mode(layer.wal_read_mode)?);
            lay(&mut config.log, origin, layer.log);
            lay(&mut config.http_body_bytes_max, origin, layer.http_body_bytes_max);
            lay(&mut config.http_connections_max, origin, layer.http_connections_max);
            lay(&mut config.http_timeout_ms, origin, layer.http_timeout_ms);
            lay(
                &mut config.http_allowed_origins,
                origin,
                layer.http_allowed_origins.map(web_origins).transpose()?,
            );
            lay(&mut config.public_metrics, origin, layer.public_metrics);
            lay(&mut config.tls_cert, origin, layer.tls_cert.map(non_empty));
            lay(&mut config.tls_key, origin, layer.tls_key.map(non_empty));
            lay(&mut config.tls_peer_ca, origin, layer.tls_peer_ca.map(non_empty));
            let join = layer
                .join
                .map(|list| list.iter().filter_map(|text| node_address("join", text).transpose()).collect());
            lay(&mut config.join, origin, join.transpose()?);
            lay(
                &mut config.advertise,
                origin,
                layer.advertise.map(|text| node_address("advertise", &text)).transpose()?,
            );
            lay(&mut config.cluster_secret_file, origin, layer.cluster_secret_file.map(non_empty));
            lay(
                &mut config.cluster_second_secret_file,
                origin,
                layer.cluster_second_secret_file.map(non_empty),
            );
            lay(&mut config.roles, origin, layer.roles.as_deref().map(Roles::of).transpose()?);
            config.executor.lay(origin, layer.executor)?;
            config.tiering.lay(origin, layer.tiering);
        }
        config.tiering.check()?;
        config.executor.settings.check()?;
        config.share_memory()?;
        config.check_listeners()?;
        config.zone()?;
        config.executor.mqtt.check(&config)?;
        Ok(config)
    }

    /// The time zone of connections that name none.
    ///
    /// # Errors
    /// [`Code::InvalidConfig`] if `timezone` is no zone.
    pub fn zone(&self) -> Result<Zone> {
        zone::resolve(&self.timezone.value, zone::of_host)
    }

    /// The engine's settings. Logs a warning if a user of TDengine would expect another time zone.
    ///
    /// # Errors
    /// [`Code::InvalidConfig`] if `insert_file_dir` is no directory.
    pub fn sql_settings(&self) -> Result<SqlSettings> {
        let host = zone::of_host();
        if self.timezone.value.is_empty() && host != Some(Zone::UTC) {
            tracing::warn!(
                host_zone = host.map_or("unknown", zone::name),
                "connections that name no time zone use UTC; set timezone = \"system\" (--timezone system) to use the \
                 host's zone as TDengine does, or timezone = \"UTC\" to keep UTC"
            );
        }
        let directory = |dir: &PathBuf| {
            std::path::absolute(dir).ok().filter(|dir| dir.is_dir()).ok_or_else(|| {
                Error::with(
                    Code::InvalidConfig,
                    format!("insert_file_dir={} is not a directory", dir.display()),
                )
                .hint("create it, or remove the setting")
            })
        };
        let insert_file_dir = self.insert_file_dir.value.as_ref().map(directory).transpose()?;
        Ok(SqlSettings { zone: self.zone()?, insert_file_dir })
    }

    /// Whether nobody chose the HTTP address. A file saved from `--print-config` merely repeats the default.
    #[must_use]
    pub fn is_http_default(&self) -> bool {
        self.http.value == Some(HTTP) && matches!(self.http.origin, Origin::Default | Origin::File)
    }

    fn check_listeners(&self) -> Result<()> {
        for (name, value, range) in [
            ("http_body_bytes_max", self.http_body_bytes_max.value as u64, 1_024..=1 << 30),
            ("http_connections_max", self.http_connections_max.value as u64, 1..=1_000_000),
            ("http_timeout_ms", self.http_timeout_ms.value, 100..=86_400_000),
            ("postgres_connections_max", self.postgres_connections_max.value as u64, 1..=1_000_000),
            ("kafka_connections_max", self.kafka_connections_max.value as u64, 1..=1_000_000),
        ] {
            if !range.contains(&value) {
                let hint = format!("write a number from {} to {}", range.start(), range.end());
                return Err(Error::with(Code::InvalidConfig, format!("{name}={value}")).hint(hint));
            }
        }
        if self.tls_cert.value.is_some() != self.tls_key.value.is_some() {
            return Err(Error::with(Code::InvalidConfig, "only one of tls_cert and tls_key is set")
                .hint("set both to serve TLS, or neither"));
        }
        if self.kafka_advertise.value.is_some() && self.kafka.value.is_none() {
            return Err(Error::with(
                Code::InvalidConfig,
                "kafka_advertise is set, but the Kafka port is off",
            )
            .hint("also set kafka, as in --kafka 0.0.0.0:9092, or remove kafka_advertise"));
        }
        Ok(())
    }

    /// Queries have a part of the memory, and leave one.
    fn share_memory(&mut self) -> Result<()> {
        let (all, queries) = (&mut self.memory_bytes, &mut self.query_memory_bytes);
        if queries.origin == Origin::Default {
            queries.value = queries.value.min(all.value / 2);
        } else if all.origin == Origin::Default {
            all.value = all.value.max(queries.value.saturating_mul(2));
        }
        let (all, queries) = (all.value, queries.value);
        let text = format!("memory_bytes={all} query_memory_bytes={queries}");
        if all < MEMORY_BYTES_MIN || queries < QUERY_MEMORY_BYTES_MIN {
            let hint = format!(
                "set memory_bytes to at least {MEMORY_BYTES_MIN} and query_memory_bytes to at least \
                 {QUERY_MEMORY_BYTES_MIN}"
            );
            return Err(Error::with(Code::InvalidConfig, text).hint(hint));
        }
        if queries >= all {
            return Err(Error::with(Code::InvalidConfig, text)
                .hint("set query_memory_bytes below memory_bytes, or leave it unset"));
        }
        Ok(())
    }
}

/// `text` as a TOML basic string, which is always one line in double quotes.
fn quoted(text: &impl fmt::Display) -> String {
    // TOML has all the escapes that JSON uses, and needs one for DEL as well.
    serde_json::Value::from(text.to_string()).to_string().replace('\x7f', r"\u007F")
}

fn lay<T>(setting: &mut Setting<T>, origin: Origin, value: Option<T>) {
    if let Some(value) = value {
        *setting = Setting { value, origin };
    }
}

fn address(name: &str, text: Option<String>) -> Result<Option<SocketAddr>> {
    let Some(text) = text else { return Ok(None) };
    let text = text.replace("localhost", "127.0.0.1");
    match text.parse() {
        Ok(address) => Ok(Some(address)),
        Err(_) => Err(Error::with(Code::InvalidConfig, format!("{name}={text} is not a valid address"))
            .hint("write HOST:PORT with a numeric host, such as 127.0.0.1:6030")),
    }
}

/// The address of a listener that can be `off`.
fn optional_address(name: &str, text: Option<String>) -> Result<Option<Option<SocketAddr>>> {
    if text.as_deref() == Some("off") { Ok(Some(None)) } else { Ok(address(name, text)?.map(Some)) }
}

/// `HOST:PORT` of a node, where the host may be a name. `None` for empty text.
fn node_address(name: &str, text: &str) -> Result<Option<String>> {
    let text = text.trim();
    let is_name = |host: &str| {
        (1..=253).contains(&host.len())
            && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
    };
    let is_valid = match text.parse::<SocketAddr>() {
        Ok(address) => address.port() != 0 && !address.ip().is_unspecified(),
        Err(_) => text
            .split_once(':')
            .is_some_and(|(host, port)| is_name(host) && port.parse::<NonZeroU16>().is_ok()),
    };
    if is_valid || text.is_empty() {
        return Ok(is_valid.then(|| text.to_ascii_lowercase()));
    }
    Err(Error::with(Code::InvalidConfig, format!("{name}={text} is not a valid address"))
        .hint("write the HOST:PORT of a node's gRPC listener, such as db1.example:6030"))
}

fn non_empty(path: PathBuf) -> Option<PathBuf> {
    (!path.as_os_str().is_empty()).then_some(path)
}

/// Origins in the form that browsers send.
fn web_origins(texts: Vec<String>) -> Result<Vec<String>> {
    let normalize = |text: String| {
        let origin = text.trim().trim_end_matches('/').to_ascii_lowercase();
        match origin.split_once("://") {
            Some((scheme, host)) if !host.contains(['/', '*']) => {
                let default_port = if scheme == "https" { ":443" } else { ":80" };
                Ok(origin.trim_end_matches(default_port).to_owned())
            }
            _ => Err(Error::with(Code::InvalidConfig, format!("http_allowed_origins={text}"))
                .hint("write each origin as SCHEME://HOST[:PORT], without a path or wildcard")),
        }
    };
    texts.into_iter().map(normalize).collect()
}

fn read_mode(text: Option<String>) -> Result<Option<ReadMode>> {
    let Some(text) = text else { return Ok(None) };
    let invalid = |hint| Error::with(Code::InvalidConfig, format!("wal_read_mode={text}")).hint(hint);
    ReadMode::from_str(&text).map(Some).map_err(invalid)
}

impl fmt::Display for Config {
    /// The settings as a configuration file, each with its source as a comment.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = |path: &Option<PathBuf>| quoted(&path.clone().unwrap_or_default().display());
        let listener = |address: &Option<SocketAddr>| address.as_ref().map_or_else(|| quoted(&"off"), quoted);
        print(f, "data_dir", &self.data_dir, |dir| quoted(&dir.display()))?;
        print(f, "grpc", &self.grpc, quoted)?;
        print(f, "http", &self.http, listener)?;
        print(f, "insecure", &self.insecure, ToString::to_string)?;
        print(f, "memory_bytes", &self.memory_bytes, ToString::to_string)?;
        print(f, "query_memory_bytes", &self.query_memory_bytes, ToString::to_string)?;
        print(f, "query_spill_bytes", &self.query_spill_bytes, ToString::to_string)?;
        print(f, "wal_unread_bytes", &self.wal_unread_bytes, ToString::to_string)?;
        print(f, "result_idle_timeout_ms", &self.result_idle_timeout_ms, ToString::to_string)?;
        print(f, "session_idle_timeout_ms", &self.session_idle_timeout_ms, ToString::to_string)?;
        print(f, "clock_grace_ms", &self.clock_grace_ms, ToString::to_string)?;
        print(f, "scrub_period_ms", &self.scrub_period_ms, ToString::to_string)?;
        print(f, "scrub_rate_bytes", &self.scrub_rate_bytes, ToString::to_string)?;
        print(f, "timezone", &self.timezone, quoted)?;
        print(f, "insert_file_dir", &self.insert_file_dir, path)?;
        print(f, "wal_read_mode", &self.wal_read_mode, quoted)?;
        print(f, "log", &self.log, quoted)?;
        print(f, "http_body_bytes_max", &self.http_body_bytes_max, ToString::to_string)?;
        print(f, "http_connections_max", &self.http_connections_max, ToString::to_string)?;
        print(f, "http_timeout_ms", &self.http_timeout_ms, ToString::to_string)?;
        print(f, "http_allowed_origins", &self.http_allowed_origins, |list| {
            serde_json::json!(list).to_string()
        })?;
        print(f, "public_metrics", &self.public_metrics, ToString::to_string)?;
        print(f, "tls_cert", &self.tls_cert, path)?;
        print(f, "tls_key", &self.tls_key, path)?;
        print(f, "tls_peer_ca", &self.tls_peer_ca, path)?;
        print(f, "join", &self.join, |list| serde_json::json!(list).to_string())?;
        print(f, "advertise", &self.advertise, |address| quoted(&address.as_deref().unwrap_or_default()))?;
        print(f, "cluster_secret_file", &self.cluster_secret_file, path)?;
        print(f, "cluster_second_secret_file", &self.cluster_second_secret_file, path)?;
        print(f, "roles", &self.roles, |roles| serde_json::json!(roles.names()).to_string())?;
        print(f, "postgres", &self.postgres, listener)?;
        print(f, "postgres_connections_max", &self.postgres_connections_max, ToString::to_string)?;
        print(f, "kafka", &self.kafka, listener)?;
        print(f, "kafka_advertise", &self.kafka_advertise, |address| {
            address.as_ref().map_or_else(|| quoted(&""), quoted)
        })?;
        print(f, "kafka_connections_max", &self.kafka_connections_max, ToString::to_string)?;
        self.executor.fmt(f)?;
        self.tiering.fmt(f)
    }
}

fn print<T>(
    f: &mut fmt::Formatter<'_>,
    name: &str,
    setting: &Setting<T>,
    to_toml: impl Fn(&T) -> String,
) -> fmt::Result {
    writeln!(f, "{name} = {}  # {}", to_toml(&setting.value), setting.origin)
}

pub(super) fn is_loopback(address: SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_layer_that_speaks_wins() {
        let file = Layer { grpc: Some("127.0.0.1:1".into()), log: Some("debug".into()), ..Layer::default() };
        let environment =
            Layer::from_environment(|name| (name == "TIDEMARK_GRPC").then(|| "localhost:2".into())).unwrap();
        let flags = Layer { insecure: Some(true), query_memory_bytes: Some(1 << 20), ..Layer::default() };
        let config = Config::merge(vec![
            (Origin::File, file),
            (Origin::Environment, environment),
            (Origin::Flag, flags),
        ])
        .unwrap();
        let text = config.to_string();
        assert!(text.contains("\nmemory_bytes = "), "{text}");
        assert!(text.contains("grpc = \"127.0.0.1:2\"  # environment"), "{text}");
        assert!(text.contains("log = \"debug\"  # file"), "{text}");
        assert!(text.contains("insecure = true  # flag"), "{text}");
        assert!(text.contains("query_memory_bytes = 1048576  # flag"), "{text}");
        assert!(text.contains("http = \"127.0.0.1:6041\"  # default"), "{text}");
        let again: Layer = toml::from_str(&text).unwrap();
        assert_eq!(again.insecure, Some(true), "what is printed can be used as a file");
    }

    #[test]
    fn a_wrong_file_names_line_and_cause() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("t.toml");
        std::fs::write(&path, "log = \"info\"\ngrcp = \"127.0.0.1:1\"\n").unwrap();
        let error = Layer::from_file(&path).unwrap_err();
        assert_eq!(error.code(), Code::InvalidConfig);
        assert!(error.message().contains("line=2"), "{error}");
        assert!(error.message().contains("grcp"), "{error}");
        let bad = Layer { grpc: Some("here".into()), ..Layer::default() };
        assert_eq!(Config::merge(vec![(Origin::Flag, bad)]).unwrap_err().code(), Code::InvalidConfig);
    }

    #[test]
    fn node_addresses_need_a_reachable_host_and_a_port() {
        for good in ["DB1.example:6030", " 10.0.0.1:1 ", "[::1]:6030"] {
            assert_eq!(node_address("join", good).unwrap(), Some(good.trim().to_lowercase()));
        }
        for bad in [
            "db1",
            "db1:0",
            ":1",
            "0.0.0.0:1",
            "[::]:1",
            "http://db1:1",
            "a b:1",
            "db1:99999",
            "a:1\npeer 2 b:1",
        ] {
            assert_eq!(node_address("join", bad).unwrap_err().code(), Code::InvalidConfig, "{bad}");
        }
    }

    #[test]
    fn queries_have_a_part_of_the_memory() {
        let merge = |all, queries| {
            let flags = Layer { memory_bytes: all, query_memory_bytes: queries, ..Layer::default() };
            let config = Config::merge(vec![(Origin::Flag, flags)])?;
            Ok::<_, Error>((config.memory_bytes.value, config.query_memory_bytes.value))
        };
        assert_eq!(merge(Some(100 << 20), None).unwrap(), (100 << 20, 50 << 20));
        assert_eq!(merge(Some(100 << 20), Some(70 << 20)).unwrap(), (100 << 20, 70 << 20));
        assert_eq!(merge(Some(100 << 20), Some(100 << 20)).unwrap_err().code(), Code::InvalidConfig);
        assert_eq!(merge(Some(100), None).unwrap_err().code(), Code::InvalidConfig);
        assert_eq!(merge(None, Some(10)).unwrap_err().code(), Code::InvalidConfig);
        assert_eq!(merge(None, Some(1 << 50)).unwrap(), (1 << 51, 1 << 50), "who asks for much gets it");
    }

    #[test]
    fn defaults_stay_within_a_small_memory_limit() {
        let defaults = |machine_bytes| {
            let config = Config::merge_for(machine_bytes, Vec::new()).unwrap();
            (config.memory_bytes.value, config.query_memory_bytes.value)
        };
        assert_eq!(defaults(512 << 20), (256 << 20, 128 << 20));
        assert_eq!(defaults(16 << 30), (8 << 30, 1 << 30));
    }
}
