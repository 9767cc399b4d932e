//! The `[executor]` table of the configuration file.

use std::time::Duration;

use model::cold::ColdSort as _;
use model::integration::SinkType;
use model::{Code, Error, Result};
use rules::ScriptSettings;
use serde::{Deserialize, Serialize};

/// The upper limit of a time setting, so that adding it to an instant cannot overflow.
const YEAR_SEC: u64 = 365 * 86_400;
const YEAR_MS: u64 = YEAR_SEC * 1_000;

/// The settings of an executor.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// Names the executor across restarts. If empty, the server derives one from the host name.
    pub service_id: String,
    /// The longest time between two reports to the server.
    pub heartbeat_interval_ms: u32,
    /// After this long without a report, the executor stops its integrations and they move to other executors.
    pub session_timeout_ms: u32,
    /// How long its partitions of queues wait for it to return before they move to other executors.
    pub recalculate_delay_ms: u32,
    /// Placement, checks and lifecycle.
    pub integrations: IntegrationSettings,
    /// Packs, and the defaults of each integration's `delivery` object.
    pub integration_msg: MessageSettings,
    /// Limits on recorded events.
    pub events: EventSettings,
    /// The periodic log line.
    pub stats: StatsSettings,
    /// Limits of rule chains.
    pub rules: RuleSettings,
    /// Limits of their scripts.
    pub script: ScriptSettings,
    /// The mail server of `send email` nodes that name none.
    pub smtp: SmtpSettings,
}

/// `[executor.rules]`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RuleSettings {
    /// A message fails when it has passed more nodes than this. 0 means no limit.
    pub max_node_executions: u32,
}

/// `[executor.smtp]`. An empty text means that the key is not set.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SmtpSettings {
    /// A host name or an IP address.
    pub host: String,
    /// The port.
    pub port: u16,
    /// How the connection is encrypted.
    pub security: SmtpSecurity,
    /// A PEM file with the CAs to trust instead of the system's.
    pub ca_file: String,
    /// The user to log in as.
    pub username: String,
    /// The file with that user's password. The password is not a setting, because settings are printed.
    pub password_file: String,
    /// The sender of a message that names none.
    pub from: String,
    /// The name with which the executor greets a mail server, instead of its host's name.
    pub hello_name: String,
    /// How long connecting and each reply may take.
    pub timeout_ms: u32,
}

/// The encryption of an SMTP connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SmtpSecurity {
    /// No encryption.
    None,
    /// STARTTLS, which the server must support.
    StartTls,
    /// TLS from the first byte.
    Tls,
}

/// `[executor.integrations]`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct IntegrationSettings {
    /// The sink types that this executor accepts: `ALL`, `NONE` or a comma-separated list.
    pub supported: String,
    /// The sink types that it refuses, in the same form.
    pub excluded: String,
    /// The upper limit of any integration's connect timeout.
    pub connection_timeout_sec: u64,
    /// How long a validation or a connection check may take.
    pub check_timeout_sec: u64,
    /// Whether sinks may have loopback, link-local or private addresses.
    pub allow_local_network_hosts: bool,
    /// The maximum number of integrations. 0 means no limit.
    pub limit: u32,
    /// Whether a failed integration is started again automatically.
    pub reinit_enabled: bool,
    /// The longest pause between those attempts.
    pub reinit_frequency_ms: u64,
    /// How often the server looks for integrations that have been disabled for too long.
    pub cleanup_period_sec: u64,
    /// A disabled integration keeps its backlog this long. 0 or less means for ever.
    pub cleanup_ttl_sec: i64,
    /// How long a dead letter is kept.
    pub dead_letters_ttl_sec: u64,
    /// The most that the dead letters of one integration, source or queue may take. Beyond it, the oldest are deleted.
    pub dead_letters_max_bytes: u64,
    /// Whether STATS events are recorded.
    pub statistics_enabled: bool,
    /// The time between STATS events.
    pub statistics_persist_ms: u64,
    /// A stopping integration waits `destroy_count` times this long for its running packs.
    pub destroy_graceful_ms: u64,
    /// See `destroy_graceful_ms`.
    pub destroy_count: u32,
    /// A stopping integration is aborted after this long.
    pub destroy_forced_ms: u64,
}

/// `[executor.integration_msg]`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct MessageSettings {
    /// How long one attempt to deliver a pack may take.
    pub pack_processing_timeout_ms: u64,
    /// The maximum number of messages in a pack.
    pub pack_max_messages: usize,
    /// A pack takes no further message once it has this size.
    pub pack_max_bytes: usize,
    /// What happens to messages that fail.
    pub ack_strategy: AckStrategy,
    /// Retries after the first attempt with `RETRY_ALL`. 0 means for ever.
    pub retries: u32,
    /// The pause before each retry.
    pub pause_between_retries_sec: u64,
}

/// What happens to the messages of a pack that fail or time out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum AckStrategy {
    /// They become dead letters.
    SkipAll,
    /// They are sent again.
    RetryAll,
}

/// `[executor.events]`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct EventSettings {
    /// Limits on the ERROR events of all integrations together: comma-separated `COUNT:SECONDS`. Empty means none.
    pub error_rate_limits: String,
    /// An integration records that it is rate limited at most once in this time.
    pub ttl_minutes: u64,
    /// The same lifecycle event of an integration is recorded once in this time.
    pub lc_dedup_ms: u64,
}

/// `[executor.stats]`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StatsSettings {
    /// The time between log lines with the counters of an integration that has had messages.
    pub print_interval_ms: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            service_id: String::new(),
            heartbeat_interval_ms: 1_000,
            session_timeout_ms: 6_000,
            recalculate_delay_ms: 0,
            integrations: IntegrationSettings::default(),
            integration_msg: MessageSettings::default(),
            events: EventSettings::default(),
            stats: StatsSettings::default(),
            rules: RuleSettings::default(),
            script: ScriptSettings::default(),
            smtp: SmtpSettings::default(),
        }
    }
}

impl Default for RuleSettings {
    fn default() -> Self {
        Self { max_node_executions: 1_000 }
    }
}

impl Default for SmtpSettings {
    fn default() -> Self {
        Self {
            host: String::new(),
            port: 25,
            security: SmtpSecurity::None,
            ca_file: String::new(),
            username: String::new(),
            password_file: String::new(),
            from: String::new(),
            hello_name: String::new(),
            timeout_ms: 10_000,
        }
    }
}

impl Default for IntegrationSettings {
    fn default() -> Self {
        Self {
            supported: "ALL".to_owned(),
            excluded: "NONE".to_owned(),
            connection_timeout_sec: 15,
            check_timeout_sec: 20,
            allow_local_network_hosts: true,
            limit: 0,
            reinit_enabled: true,
            reinit_frequency_ms: 300_000,
            cleanup_period_sec: 10_800,
            cleanup_ttl_sec: 604_800,
            dead_letters_ttl_sec: 604_800,
            dead_letters_max_bytes: 1 << 30,
            statistics_enabled: true,
            statistics_persist_ms: 3_600_000,
            destroy_graceful_ms: 1_000,
            destroy_count: 10,
            destroy_forced_ms: 15_000,
        }
    }
}

impl Default for MessageSettings {
    fn default() -> Self {
        Self {
            pack_processing_timeout_ms: 30_000,
            pack_max_messages: 50,
            pack_max_bytes: 16 << 20,
            ack_strategy: AckStrategy::SkipAll,
            retries: 5,
            pause_between_retries_sec: 1,
        }
    }
}

impl Default for EventSettings {
    fn default() -> Self {
        Self { error_rate_limits: "5000:3600,100:60".to_owned(), ttl_minutes: 60, lc_dedup_ms: 500 }
    }
}

impl Default for StatsSettings {
    fn default() -> Self {
        Self { print_interval_ms: 60_000 }
    }
}

impl Settings {
    /// Validates the settings.
    ///
    /// # Errors
    /// [`Code::InvalidConfig`], naming the key.
    pub fn check(&self) -> Result<()> {
        let Self { integrations: of, integration_msg: msg, events, .. } = self;
        if self.service_id.len() > 255 || self.service_id.contains(char::is_control) {
            return Err(invalid("service_id", "is not valid", "use at most 255 bytes of printable text"));
        }
        let heartbeat_ms = u64::from(self.heartbeat_interval_ms);
        for (key, value, min, max) in [
            ("heartbeat_interval_ms", heartbeat_ms, 10, 60_000),
            ("session_timeout_ms", self.session_timeout_ms.into(), 2 * heartbeat_ms, 1_800_000),
            ("recalculate_delay_ms", self.recalculate_delay_ms.into(), 0, 3_600_000),
            ("smtp.port", self.smtp.port.into(), 1, 65_535),
            ("smtp.timeout_ms", self.smtp.timeout_ms.into(), 1, 3_600_000),
            ("integrations.connection_timeout_sec", of.connection_timeout_sec, 1, 3_600),
            ("integrations.check_timeout_sec", of.check_timeout_sec, 1, 3_600),
            ("integrations.reinit_frequency_ms", of.reinit_frequency_ms, 1, YEAR_MS),
            ("integrations.cleanup_period_sec", of.cleanup_period_sec, 1, YEAR_SEC),
            ("integrations.cleanup_ttl_sec", of.cleanup_ttl_sec.max(0).unsigned_abs(), 0, 100 * YEAR_SEC),
            // Their database keeps rows for 30 days.
            ("integrations.dead_letters_ttl_sec", of.dead_letters_ttl_sec, 1, 28 * 86_400),
            ("integrations.dead_letters_max_bytes", of.dead_letters_max_bytes, 1 << 10, 1 << 50),
            ("integrations.statistics_persist_ms", of.statistics_persist_ms, 1, YEAR_MS),
            ("integrations.destroy_graceful_ms", of.destroy_graceful_ms, 0, 3_600_000),
            ("integrations.destroy_count", of.destroy_count.into(), 0, 1_000),
            ("integrations.destroy_forced_ms", of.destroy_forced_ms, 1, 3_600_000),
            ("integration_msg.pack_processing_timeout_ms", msg.pack_processing_timeout_ms, 1, 86_400_000),
            ("integration_msg.pack_max_messages", msg.pack_max_messages as u64, 1, 8_192),
            ("integration_msg.pack_max_bytes", msg.pack_max_bytes as u64, 1, 1 << 30),
            ("integration_msg.pause_between_retries_sec", msg.pause_between_retries_sec, 0, 86_400),
            ("events.ttl_minutes", events.ttl_minutes, 1, YEAR_SEC / 60),
            ("events.lc_dedup_ms", events.lc_dedup_ms, 0, 3_600_000),
            ("stats.print_interval_ms", self.stats.print_interval_ms, 1, YEAR_MS),
        ] {
            if !(min..=max).contains(&value) {
                return Err(invalid(
                    key,
                    &format!("is out of range: {value}"),
                    &format!("use {min} to {max}"),
                ));
            }
        }
        self.script.check()?;
        self.smtp.check()?;
        self.types()?;
        self.error_rate_limits().map(drop)
    }

    /// The sink types that are supported and not excluded.
    pub(crate) fn types(&self) -> Result<Vec<SinkType>> {
        let mut types = type_list("integrations.supported", &self.integrations.supported)?;
        let excluded = type_list("integrations.excluded", &self.integrations.excluded)?;
        types.retain(|sink| !excluded.contains(sink));
        Ok(types)
    }

    /// The number of ERROR events that each period allows.
    pub(crate) fn error_rate_limits(&self) -> Result<Vec<(u32, Duration)>> {
        let parse = |limit: &str| {
            let (count, seconds) = limit.split_once(':')?;
            let seconds: u32 = seconds.trim().parse().ok().filter(|seconds| *seconds > 0)?;
            Some((count.trim().parse().ok()?, Duration::from_secs(seconds.into())))
        };
        let limits = self.events.error_rate_limits.split(',').filter(|limit| !limit.trim().is_empty());
        limits.map(parse).collect::<Option<_>>().ok_or_else(|| {
            invalid("events.error_rate_limits", "is not valid", "use COUNT:SECONDS, such as 5000:3600,100:60")
        })
    }
}

impl SmtpSettings {
    fn check(&self) -> Result<()> {
        if !self.host.is_empty() && crate::address::host_name(&self.host).is_none() {
            return Err(invalid(
                "smtp.host",
                "is not valid",
                "use a host name or an IP address, without a port",
            ));
        }
        if !self.from.is_empty() && self.from.parse::<lettre::message::Mailbox>().is_err() {
            return Err(invalid("smtp.from", "is not valid", "use an e-mail address"));
        }
        if !self.hello_name.is_empty() && crate::address::host_name(&self.hello_name).is_none() {
            return Err(invalid("smtp.hello_name", "is not valid", "use a host name or an IP address"));
        }
        if self.username.is_empty() != self.password_file.is_empty() {
            return Err(invalid("smtp.username", "and password_file belong together", "set both or neither"));
        }
        Ok(())
    }
}

fn type_list(key: &str, list: &str) -> Result<Vec<SinkType>> {
    let mut types = Vec::new();
    for name in list.split(',').map(str::trim) {
        match name.to_ascii_uppercase().as_str() {
            "ALL" => types.extend(SinkType::ALL),
            "NONE" | "" => {}
            _ => types.push(name.parse().map_err(|_| {
                let known = SinkType::ALL.map(SinkType::name).join(", ");
                invalid(key, &format!("has an unknown type: {name}"), &format!("use ALL, NONE or {known}"))
            })?),
        }
    }
    types.cold_sort();
    types.dedup();
    Ok(types)
}

fn invalid(key: &str, problem: &str, remedy: &str) -> Error {
    Error::with(Code::InvalidConfig, format_args!("executor.{key} {problem}")).hint(remedy)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn settings(json: serde_json::Value) -> Settings {
        serde_json::from_value(json).unwrap()
    }

    #[test]
    fn invalid_values_are_refused_naming_the_key() {
        Settings::default().check().unwrap();
        for (json, key) in [
            (json!({"session_timeout_ms": 1000}), "executor.session_timeout_ms"),
            (json!({"smtp": {"host": "mail:25"}}), "executor.smtp.host"),
            (json!({"smtp": {"hello_name": "a b"}}), "executor.smtp.hello_name"),
            (json!({"smtp": {"from": "nobody"}}), "executor.smtp.from"),
            (json!({"smtp": {"username": "ann"}}), "executor.smtp.username"),
            (json!({"service_id": "a\nb"}), "executor.service_id"),
            (json!({"integrations": {"supported": "HTTP,FTP"}}), "executor.integrations.supported"),
            (json!({"integrations": {"reinit_frequency_ms": u64::MAX}}), "integrations.reinit_frequency_ms"),
            (json!({"integration_msg": {"pack_max_messages": 0}}), "integration_msg.pack_max_messages"),
            (json!({"events": {"error_rate_limits": "5:0"}}), "executor.events.error_rate_limits"),
        ] {
            let error = settings(json).check().unwrap_err();
            assert_eq!(error.code(), Code::InvalidConfig);
            assert!(error.message().contains(key), "{error}");
        }
    }

    #[test]
    fn excluded_types_override_supported_ones() {
        let types = |supported: &str, excluded: &str| {
            settings(json!({"integrations": {"supported": supported, "excluded": excluded}})).types().unwrap()
        };
        assert_eq!(types("ALL", "NONE"), SinkType::ALL);
        assert_eq!(types(" http, HTTP", ""), [SinkType::Http]);
        assert_eq!(types("ALL", "HTTP"), SinkType::ALL[1..]);
    }
}
