//! Reads settings from a file or the environment.

use std::path::{Path, PathBuf};
use std::str::FromStr;

use model::{Code, Error, Place, Result};
use serde::Deserialize;
use tool_common::text_reader::TextReader;

use super::{MqttPort, Role, TieringLayer};

/// Longest configuration file.
const FILE_BYTES_MAX: usize = 1 << 20;

/// The settings that one source gives. `Config` documents the fields.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Layer {
    pub data_dir: Option<PathBuf>,
    pub grpc: Option<String>,
    pub http: Option<String>,
    pub postgres: Option<String>,
    pub postgres_connections_max: Option<usize>,
    pub kafka: Option<String>,
    pub kafka_advertise: Option<String>,
    pub kafka_connections_max: Option<usize>,
    pub insecure: Option<bool>,
    pub memory_bytes: Option<usize>,
    pub query_memory_bytes: Option<usize>,
    pub query_spill_bytes: Option<u64>,
    pub wal_unread_bytes: Option<u64>,
    pub result_idle_timeout_ms: Option<u64>,
    pub session_idle_timeout_ms: Option<u64>,
    pub clock_grace_ms: Option<u64>,
    pub scrub_period_ms: Option<u64>,
    pub scrub_rate_bytes: Option<u64>,
    pub timezone: Option<String>,
    pub insert_file_dir: Option<PathBuf>,
    pub wal_read_mode: Option<String>,
    pub log: Option<String>,
    pub http_body_bytes_max: Option<usize>,
    pub http_connections_max: Option<usize>,
    pub http_timeout_ms: Option<u64>,
    pub http_allowed_origins: Option<Vec<String>>,
    pub public_metrics: Option<bool>,
    pub tls_cert: Option<PathBuf>,
    pub tls_key: Option<PathBuf>,
    pub tls_peer_ca: Option<PathBuf>,
    pub join: Option<Vec<String>>,
    pub advertise: Option<String>,
    pub cluster_secret_file: Option<PathBuf>,
    pub cluster_second_secret_file: Option<PathBuf>,
    pub roles: Option<Vec<Role>>,
    #[serde(default)]
    pub executor: toml::Table,
    #[serde(default)]
    pub tiering: TieringLayer,
}

impl Layer {
    /// The layer of a TOML file.
    ///
    /// # Errors
    /// [`Code::InvalidConfig`] naming file, line and cause; [`Code::Io`].
    pub fn from_file(path: &Path) -> Result<Self> {
        let text = read_file(path)?;
        super::executor::check_file(&text).and_then(|_| toml::from_str(&text)).map_err(|e| {
            let Place { line, column } = Place::of(&text, e.span().map_or(0, |span| span.start));
            let written = text.lines().nth((line as usize).saturating_sub(1)).unwrap_or_default();
            let cause = without_credentials(e.message(), written);
            let detail = format!("path={} line={line} column={column} cause={cause}", path.display());
            let hint = match written.chars().find(|c| !c.is_ascii() && !c.is_alphanumeric()) {
                Some(c) => format!(
                    "the line has the character U+{:04X}: TOML takes only plain spaces and straight quotes",
                    u32::from(c)
                ),
                None => "write `name = value` with quotes around text but not numbers, and lists as [\"a\"], as tidemark serve --print-config does"
                    .to_owned(),
            };
            Error::with(Code::InvalidConfig, detail).hint(hint)
        })
    }

    /// The layer of the environment; `lookup` answers for a variable.
    ///
    /// # Errors
    /// [`Code::InvalidConfig`] naming the variable.
    pub fn from_environment(lookup: impl Fn(&str) -> Option<String>) -> Result<Self> {
        Ok(Self {
            data_dir: lookup("TIDEMARK_DATA_DIR").map(PathBuf::from),
            grpc: lookup("TIDEMARK_GRPC"),
            http: lookup("TIDEMARK_HTTP"),
            postgres: lookup("TIDEMARK_POSTGRES"),
            postgres_connections_max: number(&lookup, "TIDEMARK_POSTGRES_CONNECTIONS_MAX", "connections")?,
            kafka: lookup("TIDEMARK_KAFKA"),
            kafka_advertise: lookup("TIDEMARK_KAFKA_ADVERTISE"),
            kafka_connections_max: number(&lookup, "TIDEMARK_KAFKA_CONNECTIONS_MAX", "connections")?,
            insecure: boolean(&lookup, "TIDEMARK_INSECURE")?,
            memory_bytes: number(&lookup, "TIDEMARK_MEMORY_BYTES", "bytes, such as 8589934592")?,
            query_memory_bytes: number(&lookup, "TIDEMARK_QUERY_MEMORY_BYTES", "bytes, such as 1073741824")?,
            query_spill_bytes: number(&lookup, "TIDEMARK_QUERY_SPILL_BYTES", "bytes, such as 10737418240")?,
            wal_unread_bytes: number(&lookup, "TIDEMARK_WAL_UNREAD_BYTES", "bytes, such as 10737418240")?,
            result_idle_timeout_ms: number(
                &lookup,
                "TIDEMARK_RESULT_IDLE_TIMEOUT_MS",
                "milliseconds, such as 600000",
            )?,
            session_idle_timeout_ms: number(
                &lookup,
                "TIDEMARK_SESSION_IDLE_TIMEOUT_MS",
                "milliseconds, such as 3600000",
            )?,
            clock_grace_ms: number(&lookup, "TIDEMARK_CLOCK_GRACE_MS", "milliseconds, such as 86400000")?,
            scrub_period_ms: number(&lookup, "TIDEMARK_SCRUB_PERIOD_MS", "milliseconds, such as 604800000")?,
            scrub_rate_bytes: number(&lookup, "TIDEMARK_SCRUB_RATE_BYTES", "bytes, such as 16777216")?,
            timezone: lookup("TIDEMARK_TIMEZONE"),
            insert_file_dir: lookup("TIDEMARK_INSERT_FILE_DIR").map(PathBuf::from),
            wal_read_mode: lookup("TIDEMARK_WAL_READ_MODE"),
            log: lookup("TIDEMARK_LOG"),
            http_body_bytes_max: number(&lookup, "TIDEMARK_HTTP_BODY_BYTES_MAX", "bytes, such as 67108864")?,
            http_connections_max: number(&lookup, "TIDEMARK_HTTP_CONNECTIONS_MAX", "connections")?,
            http_timeout_ms: number(&lookup, "TIDEMARK_HTTP_TIMEOUT_MS", "milliseconds, such as 60000")?,
            http_allowed_origins: lookup("TIDEMARK_HTTP_ALLOWED_ORIGINS")
                .map(|list| list.split_terminator(',').map(str::to_owned).collect()),
            public_metrics: boolean(&lookup, "TIDEMARK_PUBLIC_METRICS")?,
            tls_cert: lookup("TIDEMARK_TLS_CERT").map(PathBuf::from),
            tls_key: lookup("TIDEMARK_TLS_KEY").map(PathBuf::from),
            tls_peer_ca: lookup("TIDEMARK_TLS_PEER_CA").map(PathBuf::from),
            join: lookup("TIDEMARK_JOIN").map(|list| list.split_terminator(',').map(str::to_owned).collect()),
            advertise: lookup("TIDEMARK_ADVERTISE"),
            cluster_secret_file: lookup("TIDEMARK_CLUSTER_SECRET_FILE").map(PathBuf::from),
            cluster_second_secret_file: lookup("TIDEMARK_CLUSTER_SECOND_SECRET_FILE").map(PathBuf::from),
            roles: lookup("TIDEMARK_ROLES")
                .map(|list| Role::parse_all(list.split_terminator(',')))
                .transpose()?,
            executor: super::executor::from_environment(&lookup)?,
            tiering: TieringLayer::from_environment(&lookup)?,
        })
    }

    /// The `[executor]` table that `--mqtt` and its siblings stand for, in the order of [`MqttPort::ALL`].
    pub(in crate::server) fn mqtt_addresses(addresses: [Option<String>; 4]) -> toml::Table {
        let key = |(port, address): (MqttPort, Option<String>)| Some((port.key.to_owned(), address?.into()));
        let mqtt: toml::Table = MqttPort::ALL.into_iter().zip(addresses).filter_map(key).collect();
        toml::Table::from_iter([("mqtt".to_owned(), mqtt.into())])
    }
}

/// Removes the string that `message` quotes, if the line `written` may have a credential in the wrong place.
fn without_credentials(message: &str, written: &str) -> String {
    const START: &str = "invalid type: string";
    let is_delicate = ["tiering", "credentials"].into_iter().any(|word| written.contains(word));
    match message.rsplit_once(", expected ") {
        Some((_, expected)) if is_delicate && message.starts_with(START) => {
            format!("{START}, expected {expected}")
        }
        _ => message.to_owned(),
    }
}

/// The text of a configuration file, with LF line ends.
pub(in crate::server) fn read_file(path: &Path) -> Result<String> {
    let name = path.display().to_string();
    let file = std::fs::File::open(path).map_err(|e| {
        Error::text(Code::Io, format!("cannot read the configuration: path={name} cause={e}")).caused_by(e)
    })?;
    let mut reader = TextReader::new(file, &name, None);
    let mut text = String::new();
    while let Some(chunk) = reader.next_chunk()? {
        text.push_str(&chunk);
        if text.len() > FILE_BYTES_MAX {
            let detail = format!("path={name} is longer than the limit of {FILE_BYTES_MAX} bytes");
            return Err(
                Error::with(Code::InvalidConfig, detail).hint("check that the setting names the right file")
            );
        }
    }
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

/// The whole number in a variable of the environment.
pub(super) fn number<T: FromStr>(
    lookup: &impl Fn(&str) -> Option<String>,
    name: &str,
    unit: &str,
) -> Result<Option<T>> {
    let Some(text) = lookup(name) else { return Ok(None) };
    match text.parse() {
        Ok(number) => Ok(Some(number)),
        Err(_) => Err(Error::with(Code::InvalidConfig, format!("{name}={text}"))
            .hint(format!("write a number of {unit}"))),
    }
}

pub(super) fn boolean(lookup: &impl Fn(&str) -> Option<String>, name: &str) -> Result<Option<bool>> {
    match lookup(name).as_deref() {
        None => Ok(None),
        Some("1" | "true") => Ok(Some(true)),
        Some("0" | "false" | "") => Ok(Some(false)),
        Some(other) => {
            Err(Error::with(Code::InvalidConfig, format!("{name}={other}")).hint("write true or false"))
        }
    }
}
