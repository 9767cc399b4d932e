//! Settings of `tidemark serve`: file, then environment, then flags; the last that speaks wins.
//!
//! To add a setting, add a row to `table`. Each layer imports only those below it:
//!
//! 1. `file`: reads the configuration file.
//! 2. `table`: the top-level settings.
//! 3. `executor`, `mqtt`, `tiering`: the nested tables.
//! 4. `settings_macro`, `kind`: what follows from a row.
//! 5. `kafka`, `roles`, `zone`, `address`, `setting`: single values.

mod address;
mod executor;
mod file;
mod kafka;
mod kind;
mod mqtt;
mod roles;
mod setting;
mod settings_macro;
mod table;
mod tiering;
pub(super) mod zone;

use std::fmt;
use std::path::PathBuf;

use engine::SqlSettings;
use model::{Code, Error, Result, Zone};

pub(super) use self::address::is_loopback;
pub(super) use self::file::read_file;
pub use self::kafka::Advertised;
pub use self::mqtt::MqttPort;
pub use self::roles::Roles;
pub use self::setting::Origin;
pub use self::table::{Config, Layer};
use self::table::{HTTP, MEMORY_BYTES_MIN};
use super::machine;

/// Assumed where the machine's memory cannot be read.
const ASSUMED_MACHINE_BYTES: usize = 4 << 30;
/// With less no query could be answered.
const QUERY_MEMORY_BYTES_MIN: usize = 1 << 20;

impl Config {
    /// Lays the layers over the built-in values, weakest first.
    ///
    /// # Errors
    /// [`Code::InvalidConfig`] where a value does not read, or one does not go with another.
    pub fn merge(layers: Vec<(Origin, Layer)>) -> Result<Self> {
        Self::merge_for(machine::memory_bytes().unwrap_or(ASSUMED_MACHINE_BYTES), layers)
    }

    fn merge_for(machine_bytes: usize, layers: Vec<(Origin, Layer)>) -> Result<Self> {
        let mut config = Self::defaults()?;
        config.memory_bytes.value = config.memory_bytes.value.max(machine_bytes / 2);
        for (origin, layer) in layers {
            config.apply(origin, layer)?;
        }
        config.tiering.check()?;
        config.executor.settings.check()?;
        config.share_memory()?;
        config.check_listeners()?;
        config.zone()?;
        config.check_mqtt()?;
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

    /// Checks the MQTT settings, and that they go with the others.
    fn check_mqtt(&self) -> Result<()> {
        let mqtt = &self.executor.mqtt;
        let invalid = |detail: &str, hint: &str| Err(Error::with(Code::InvalidConfig, detail).hint(hint));
        mqtt.settings.check()?;
        let encrypted = mqtt.listeners.iter().find(|(port, _)| port.has_tls);
        if let Some((port, _)) = encrypted.filter(|_| self.tls_cert.value.is_none()) {
            let detail = format!("executor.mqtt.{} needs a certificate", port.key);
            return invalid(&detail, "add --tls-cert and --tls-key");
        }
        if mqtt.tls_client_ca.is_some() && encrypted.is_none() {
            return invalid(
                "executor.mqtt.tls_client_ca needs the TLS listener",
                "add --mqtt-tls ADDR or --mqtt-wss ADDR",
            );
        }
        if self.roles.value == Roles::Executor && !mqtt.listeners.is_empty() {
            let flags = mqtt.listeners.iter().map(|(port, _)| format!("--{} off", port.flag));
            return invalid(
                "a process that only runs an executor has no MQTT listener",
                &format!("set the address on a dnode, and add {} here", Vec::from_iter(flags).join(" ")),
            );
        }
        let exposed = mqtt.addresses().find(|address| !is_loopback(*address));
        match exposed.filter(|_| mqtt.settings.anonymous && !self.insecure.value) {
            Some(address) => invalid(
                &format!("executor.mqtt.anonymous is set, and {address} is not a loopback address"),
                "turn it off, or add --insecure to let anybody on the network publish and subscribe",
            ),
            None => Ok(()),
        }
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

impl fmt::Display for Config {
    /// The settings as a configuration file, each with its source as a comment.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lines = self.lines();
        // Scripts may rely on the order, in which these two ports come last.
        lines.sort_by_key(|line| line.starts_with("postgres") || line.starts_with("kafka"));
        write!(f, "{}{}{}", lines.concat(), self.executor, self.tiering.lines().concat())
    }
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
