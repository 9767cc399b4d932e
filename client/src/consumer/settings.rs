//! Consumer settings, as typed fields and by the keys of TDengine's TMQ.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use model::{Code, Error, Result};
use proto::v1;

use crate::settings::ConnectionSettings;

/// Called exactly once with the result of a commit. It gets an error if the consumer is dropped first.
pub type CommitCallback = Arc<dyn Fn(Result<()>) + Send + Sync>;

/// Where a group starts reading a vgroup that has no committed offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AutoOffsetReset {
    /// At the oldest version in the WAL.
    Earliest,
    /// At the end of the WAL, as of the group's first assignment of the vgroup.
    #[default]
    Latest,
    /// Do not start: `poll` returns [`Code::NoCommittedOffset`].
    None,
}

impl AutoOffsetReset {
    /// Returns the value as written for `auto.offset.reset`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Earliest => "earliest",
            Self::Latest => "latest",
            Self::None => "none",
        }
    }

    /// Parses `earliest`, `latest` or `none`, ignoring case.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Earliest, Self::Latest, Self::None].into_iter().find(|v| v.as_str().eq_ignore_ascii_case(text))
    }

    pub(crate) const fn to_wire(self) -> v1::ResetPolicy {
        match self {
            Self::Earliest => v1::ResetPolicy::Earliest,
            Self::Latest => v1::ResetPolicy::Latest,
            Self::None => v1::ResetPolicy::None,
        }
    }
}

/// An error from [`ConsumerSettings::set`]. The configuration is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The value is not valid for the key.
    #[error("invalid value of consumer parameter: {key}={value}; allowed: {range}")]
    InvalidValue {
        /// The key.
        key: String,
        /// The value given; `***` for secrets.
        value: String,
        /// A description of the valid values.
        range: &'static str,
    },
    /// No such key.
    #[error("unknown consumer parameter: {key}")]
    UnknownKey {
        /// The key.
        key: String,
    },
    /// The key is known, but the feature is not implemented.
    #[error("consumer parameter not supported yet: {key}={value}")]
    NotSupported {
        /// The key.
        key: &'static str,
        /// The value given; `***` for secrets.
        value: String,
    },
}

impl ConfigError {
    /// Returns TDengine's result code: -1 for an invalid or unsupported value, -2 for an unknown key.
    #[must_use]
    pub const fn number(&self) -> i32 {
        match self {
            Self::InvalidValue { .. } | Self::NotSupported { .. } => -1,
            Self::UnknownKey { .. } => -2,
        }
    }
}

impl From<ConfigError> for Error {
    fn from(error: ConfigError) -> Self {
        let code = match error {
            ConfigError::NotSupported { .. } => Code::NotSupported,
            ConfigError::InvalidValue { .. } | ConfigError::UnknownKey { .. } => Code::SubscribeOptionInvalid,
        };
        Self::with(code, error)
    }
}

/// Consumer settings. Assign the fields directly, or use [`set`](Self::set) with the Kafka-style keys shown below.
///
/// ```
/// use client::{AutoOffsetReset, ConsumerSettings};
///
/// let mut settings = ConsumerSettings::new("billing");
/// settings.set("session.timeout.ms", "6000")?;
/// settings.auto_offset_reset = AutoOffsetReset::Earliest;
/// assert_eq!(settings.set("session.timeout.ms", "5999").unwrap_err().number(), -1);
/// assert_eq!(settings.set("no.such.key", "1").unwrap_err().number(), -2);
/// # Ok::<(), client::ConfigError>(())
/// ```
#[derive(Clone)]
#[non_exhaustive]
pub struct ConsumerSettings {
    /// `td.connect.*`: server address and credentials. Ignored by
    /// [`Connection::consumer_with`](crate::Connection::consumer_with).
    pub connect: ConnectionSettings,
    /// `group.id`: the consumer group. Required; at most 192 bytes, without `:`.
    pub group: String,
    /// `client.id`, shown in SHOW CONSUMERS.
    pub client_id: String,
    /// `auto.offset.reset`: where to start without a committed offset. Default: latest.
    pub auto_offset_reset: AutoOffsetReset,
    /// `experimental.snapshot.enable`: with [`AutoOffsetReset::Earliest`], a vgroup that has no committed offset
    /// delivers all stored rows before it follows the WAL. Default: false.
    pub snapshot: bool,
    /// `enable.auto.commit`: whether `poll` commits periodically. Default: true. Replay disables it.
    pub enable_auto_commit: bool,
    /// `auto.commit.interval.ms`: time between automatic commits. Default: 5000.
    pub auto_commit_interval_ms: u32,
    /// `session.timeout.ms`: the group removes the consumer after this long without a heartbeat. Default: 12000.
    pub session_timeout_ms: u32,
    /// `heartbeat.interval.ms`: time between heartbeats; must be below the session timeout. Default: 3000.
    pub heartbeat_interval_ms: u32,
    /// `max.poll.interval.ms`: the group removes the consumer after this long without a poll. Default: 300000.
    pub max_poll_interval_ms: u32,
    /// `fetch.max.wait.ms`: how long the server may scan the WAL to fill one message. Default: 1000.
    pub fetch_max_wait_ms: u32,
    /// `min.poll.rows`: target rows per message. The server never waits for new writes to reach it. Default: 4096.
    pub min_poll_rows: u32,
    /// `msg.with.table.name`; only shown in SHOW CONSUMERS.
    pub with_table_name: bool,
    /// `enable.replay`: deliver messages at the pace they were written. Commits have no effect. Default: false.
    pub enable_replay: bool,
    /// `msg.enable.batchmeta`: allow several metadata events in one message. Default: false.
    pub batch_meta: bool,
    /// `msg.consume.excluded`: skip replicated writes. Default: false.
    pub exclude_replicated: bool,
    /// `enable.wal.marker`: each commit also pins the WAL from its offset onwards, overriding retention, until a later
    /// commit or TRIM DATABASE .. WAL. A vgroup has one marker, and the last group to set it wins. Default: false.
    pub wal_marker: bool,
    /// Whether to reconnect after a lost connection; otherwise the consumer closes with the error. Default: true.
    pub reconnect: bool,
    /// Maximum number of prefetched messages. Default: 16.
    pub messages_ahead: u32,
    /// Called with the result of each automatic commit. If unset, failures are logged.
    pub on_auto_commit: Option<CommitCallback>,
}

impl fmt::Debug for ConsumerSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConsumerSettings")
            .field("connect", &self.connect)
            .field("group", &self.group)
            .field("auto_offset_reset", &self.auto_offset_reset)
            .field("snapshot", &self.snapshot)
            .field("enable_auto_commit", &self.enable_auto_commit)
            .finish_non_exhaustive()
    }
}

impl Default for ConsumerSettings {
    fn default() -> Self {
        Self {
            connect: ConnectionSettings::default(),
            group: String::new(),
            client_id: String::new(),
            auto_offset_reset: AutoOffsetReset::Latest,
            snapshot: false,
            enable_auto_commit: true,
            auto_commit_interval_ms: 5_000,
            session_timeout_ms: 12_000,
            heartbeat_interval_ms: 3_000,
            max_poll_interval_ms: 300_000,
            fetch_max_wait_ms: 1_000,
            min_poll_rows: 4_096,
            with_table_name: false,
            enable_replay: false,
            batch_meta: false,
            exclude_replicated: false,
            wal_marker: false,
            reconnect: true,
            messages_ahead: 16,
            on_auto_commit: None,
        }
    }
}

const GROUP_BYTES_MAX: usize = 192;
const CLIENT_ID_BYTES_MAX: usize = 255;
const INT_MAX: i64 = i32::MAX as i64;

/// A description of a key's valid values, for the error of [`ConsumerSettings::set`].
type Range = &'static str;

impl ConsumerSettings {
    /// Returns the default settings for `group`.
    #[must_use]
    pub fn new(group: impl Into<String>) -> Self {
        Self { group: group.into(), ..Self::default() }
    }

    /// Sets one parameter by key. Keys, booleans and enumerated values are case-insensitive.
    ///
    /// # Errors
    /// [`ConfigError`] for an unknown key, an invalid value or an unsupported feature.
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), ConfigError> {
        let lower = key.to_ascii_lowercase();
        let secret = matches!(lower.as_str(), "td.connect.pass" | "td.connect.token");
        let shown = || if secret { "***".to_owned() } else { value.to_owned() };
        let not_supported = |key| Err(ConfigError::NotSupported { key, value: shown() });
        let done: Result<(), Range> = match lower.as_str() {
            "td.connect.ip" => self.set_host(Some(value), None),
            "td.connect.port" => self.set_host(None, Some(value)),
            "td.connect.user" => store(&mut self.connect.user, Ok(value.to_owned())),
            "td.connect.pass" => store(&mut self.connect.password, Ok(value.to_owned())),
            "td.connect.token" if value.is_empty() => Ok(()),
            "td.connect.token" => store(&mut self.connect.token, Ok(Some(value.to_owned()))),
            "td.connect.db" => Ok(()),
            "group.id" => {
                let cut = cut_at(value, GROUP_BYTES_MAX).to_owned();
                store(&mut self.group, if value.contains(':') { Err("a name without `:`") } else { Ok(cut) })
            }
            "client.id" => store(&mut self.client_id, Ok(cut_at(value, CLIENT_ID_BYTES_MAX).to_owned())),
            "auto.offset.reset" => {
                let policy = AutoOffsetReset::parse(value).ok_or("earliest, latest or none");
                store(&mut self.auto_offset_reset, policy)
            }
            "enable.auto.commit" => store(&mut self.enable_auto_commit, boolean(value)),
            "auto.commit.interval.ms" => {
                store(&mut self.auto_commit_interval_ms, int(value, 0, INT_MAX, "0 to 2147483647"))
            }
            "session.timeout.ms" => {
                store(&mut self.session_timeout_ms, int(value, 6_000, 1_800_000, "6000 to 1800000"))
            }
            "heartbeat.interval.ms" => {
                let max = i64::from(self.session_timeout_ms) - 1;
                let range = "1000 to less than session.timeout.ms";
                store(&mut self.heartbeat_interval_ms, int(value, 1_000, max, range))
            }
            "max.poll.interval.ms" => {
                store(&mut self.max_poll_interval_ms, int(value, 1_000, INT_MAX, "1000 to 2147483647"))
            }
            "fetch.max.wait.ms" => {
                store(&mut self.fetch_max_wait_ms, int(value, 1, INT_MAX, "1 to 2147483647"))
            }
            "min.poll.rows" => store(&mut self.min_poll_rows, int(value, 1, INT_MAX, "1 to 2147483647")),
            "msg.with.table.name" => store(&mut self.with_table_name, boolean(value)),
            "enable.replay" => store(&mut self.enable_replay, boolean(value)),
            "msg.enable.batchmeta" => store(&mut self.batch_meta, Ok(non_zero(value))),
            "msg.consume.excluded" => store(&mut self.exclude_replicated, Ok(non_zero(value))),
            "msg.consume.rawdata" if non_zero(value) => return not_supported("msg.consume.rawdata"),
            "msg.consume.rawdata" => Ok(()),
            "experimental.snapshot.enable" => store(&mut self.snapshot, boolean(value)),
            "enable.wal.marker" => store(&mut self.wal_marker, boolean(value)),
            _ => return Err(ConfigError::UnknownKey { key: key.to_owned() }),
        };
        done.map_err(|range| ConfigError::InvalidValue { key: key.to_owned(), value: shown(), range })
    }

    /// The builder form of [`ConsumerSettings::set`].
    ///
    /// # Errors
    /// See [`ConsumerSettings::set`].
    pub fn with(mut self, key: &str, value: &str) -> Result<Self, ConfigError> {
        self.set(key, value)?;
        Ok(self)
    }

    /// Sets the callback for the result of each automatic commit.
    #[must_use]
    pub fn on_auto_commit(mut self, callback: impl Fn(Result<()>) + Send + Sync + 'static) -> Self {
        self.on_auto_commit = Some(Arc::new(callback));
        self
    }

    /// Whether auto-commit is in effect: it is enabled and replay is off.
    #[must_use]
    pub fn commits_automatically(&self) -> bool {
        self.enable_auto_commit && !self.enable_replay
    }

    /// `host` may be a list, whose entries may have their own ports. `port` replaces the port of every entry.
    fn set_host(&mut self, host: Option<&str>, port: Option<&str>) -> Result<(), Range> {
        fn split(authority: &str) -> (&str, Option<&str>) {
            match authority.trim().rsplit_once(':') {
                Some((host, port)) if port.bytes().all(|b| b.is_ascii_digit()) && !host.ends_with(':') => {
                    (host, Some(port))
                }
                _ => (authority.trim(), None),
            }
        }
        let address = self.connect.address();
        let old_port = address.authorities().next().and_then(|first| split(first).1).unwrap_or("6030");
        let mut entries = Vec::new();
        for (host, own_port) in host.unwrap_or(address.authority).split(',').map(split) {
            let port = port.or(own_port).unwrap_or(old_port);
            int(port, 1, 65_535, "1 to 65535")?;
            entries.push(format!("{host}:{port}"));
        }
        self.connect = self.connect.at(&entries.join(","));
        Ok(())
    }

    /// Validates the settings without connecting.
    ///
    /// # Errors
    /// [`Code::InvalidParameters`] for a missing or invalid group, or a heartbeat interval not below the session
    /// timeout.
    pub fn check(&self) -> Result<()> {
        let invalid = |text: &str| Err(Error::text(Code::InvalidParameters, text));
        if self.group.is_empty() {
            return invalid("group is empty: set group.id");
        }
        if self.group.contains(':') || self.group.len() > GROUP_BYTES_MAX {
            return invalid("group.id must be at most 192 bytes, without `:`");
        }
        if self.heartbeat_interval_ms >= self.session_timeout_ms {
            return invalid("heartbeat.interval.ms must be less than session.timeout.ms");
        }
        Ok(())
    }

    pub(crate) fn parameters(&self) -> v1::ConsumerParameters {
        v1::ConsumerParameters {
            session_timeout_ms: self.session_timeout_ms,
            max_poll_interval_ms: self.max_poll_interval_ms,
            enable_auto_commit: self.commits_automatically(),
            auto_commit_interval_ms: self.auto_commit_interval_ms,
            auto_offset_reset: self.auto_offset_reset.to_wire().into(),
            with_table_name: self.with_table_name,
            replay: self.enable_replay,
        }
    }

    /// The group learns of polls only from heartbeats, so rare ones would delay the removal of a consumer that hangs.
    /// A heartbeat also needs time to arrive before the session ends.
    pub(crate) fn heartbeat_interval(&self) -> Duration {
        let longest_ms = self.max_poll_interval_ms.min(self.session_timeout_ms / 2).max(1_000);
        Duration::from_millis(self.heartbeat_interval_ms.min(longest_ms).into())
    }
}

fn store<T>(place: &mut T, value: Result<T, Range>) -> Result<(), Range> {
    *place = value?;
    Ok(())
}

fn boolean(value: &str) -> Result<bool, Range> {
    match value.to_ascii_lowercase().as_str() {
        "true" => Ok(true),
        "false" => Ok(false),
        _ => Err("true or false"),
    }
}

fn int(value: &str, min: i64, max: i64, range: Range) -> Result<u32, Range> {
    let number: i64 = value.trim().parse().map_err(|_| range)?;
    let fits = (min..=max).contains(&number).then_some(number);
    fits.and_then(|number| u32::try_from(number).ok()).ok_or(range)
}

/// Text that is not a number counts as 0, as in C.
fn non_zero(value: &str) -> bool {
    value.trim().parse::<i64>().is_ok_and(|number| number != 0)
}

/// The first `bytes_max` bytes, or up to three fewer where a character would be cut.
fn cut_at(text: &str, bytes_max: usize) -> &str {
    let end = (0..=bytes_max.min(text.len())).rev().find(|end| text.is_char_boundary(*end));
    text.get(..end.unwrap_or(0)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn set(key: &str, value: &str) -> i32 {
        ConsumerSettings::default().set(key, value).map_or_else(|e| e.number(), |()| 0)
    }

    // Subscription scenarios: 35, 36
    #[test]
    fn ranges_are_those_of_the_keys() {
        let cases = [
            ("session.timeout.ms", ["5999", "1800001"], ["6000", "1800000"]),
            ("max.poll.interval.ms", ["999", "2147483648"], ["1000", "2147483647"]),
            ("fetch.max.wait.ms", ["0", "x"], ["1", "2147483647"]),
            ("min.poll.rows", ["0", ""], ["1", "2147483647"]),
            ("heartbeat.interval.ms", ["999", "12000"], ["1000", "11999"]),
            ("auto.commit.interval.ms", ["-1", "2147483648"], ["0", "2147483647"]),
            ("td.connect.port", ["0", "65536"], ["1", "65535"]),
            ("enable.auto.commit", ["1", "yes"], ["TRUE", "false"]),
            ("auto.offset.reset", ["", "first"], ["Earliest", "NONE"]),
            ("group.id", ["a:b", ":"], ["a", ""]),
            ("msg.with.table.name", ["0", "on"], ["true", "False"]),
            ("enable.replay", ["2", ""], ["true", "false"]),
        ];
        for (key, bad, good) in cases {
            assert_eq!(bad.map(|v| set(key, v)), [-1, -1], "{key}");
            assert_eq!(good.map(|v| set(key, v)), [0, 0], "{key}");
            assert_eq!(set(&key.to_uppercase(), good[0]), 0, "{key} in upper case");
        }
        assert_eq!(set("group.name", "g"), -2);
        assert_eq!(set("", ""), -2);
    }

    #[test]
    fn numeric_flags_accept_any_text() {
        for key in ["msg.enable.batchmeta", "msg.consume.excluded"] {
            assert_eq!(["0", "1", "-3", "text"].map(|v| set(key, v)), [0; 4], "{key}");
        }
        let mut settings = ConsumerSettings::default();
        settings.set("msg.enable.batchmeta", "2").unwrap();
        settings.set("msg.consume.excluded", "text").unwrap();
        assert!(settings.batch_meta && !settings.exclude_replicated);
    }

    #[test]
    fn an_unsupported_feature_can_only_be_switched_off() {
        let refused = ConsumerSettings::default().set("msg.consume.rawdata", "1").unwrap_err();
        assert_matches!(refused, ConfigError::NotSupported { .. }, "{refused}");
        assert_eq!((refused.number(), set("msg.consume.rawdata", "0")), (-1, 0));
    }

    #[test]
    fn assigning_the_fetch_wait_keeps_snapshot_mode_on() {
        let mut settings = ConsumerSettings::new("g").with("experimental.snapshot.enable", "TRUE").unwrap();
        settings.fetch_max_wait_ms = 200;
        let open = super::super::wire::open(1, &settings, &super::super::state_settings(&settings), 0);
        let Some(v1::consume_request::Action::Open(open)) = open.action else { panic!("{open:?}") };
        assert_eq!((open.snapshot, open.fetch_max_wait_ms), (true, 200));
    }

    #[test]
    fn a_token_and_tls_survive_other_connection_keys() {
        let mut settings = ConsumerSettings::new("g");
        settings.connect.host = "https://old?ca=ca.pem".into();
        for (key, value) in
            [("token", "s3cret"), ("user", "u"), ("pass", "hush"), ("ip", "db"), ("port", "7")]
        {
            settings.set(&format!("td.connect.{key}"), value).unwrap();
        }
        assert_eq!(settings.connect.token.as_deref(), Some("s3cret"));
        assert_eq!(settings.connect.address().to_string(), "https://db:7?ca=ca.pem");
        let text = format!("{settings:?}");
        assert!(!text.contains("s3cret") && !text.contains("hush"), "{text}");
    }

    #[test]
    fn long_names_are_cut_and_a_refused_value_changes_nothing() {
        let mut settings = ConsumerSettings::default();
        settings.set("group.id", &"ä".repeat(100)).unwrap();
        assert_eq!(settings.group.len(), 192);
        settings.set("client.id", &"c".repeat(300)).unwrap();
        assert_eq!(settings.client_id.len(), 255);
        settings.set("group.id", "a:b").unwrap_err();
        assert_eq!(settings.group.len(), 192);
        settings.set("td.connect.ip", "db.example").unwrap();
        settings.set("td.connect.port", "7000").unwrap();
        settings.set("td.connect.ip", "other").unwrap();
        assert_eq!(settings.connect.host, "other:7000");
        settings.set("td.connect.ip", "a, b:7001").unwrap();
        assert_eq!(settings.connect.host, "a:7000,b:7001");
        settings.set("td.connect.port", "7002").unwrap();
        assert_eq!(settings.connect.host, "a:7002,b:7002");
    }

    #[test]
    fn a_group_is_needed() {
        let error = ConsumerSettings::new("").check().unwrap_err();
        assert!(error.message().contains("group is empty"));
        ConsumerSettings::new("g").check().unwrap();
    }

    #[test]
    fn heartbeats_are_frequent_enough_for_both_limits() {
        let settings = ConsumerSettings::new("g");
        assert_eq!(settings.heartbeat_interval(), Duration::from_secs(3));
        let settings = settings.with("heartbeat.interval.ms", "11999").unwrap();
        assert_eq!(settings.heartbeat_interval(), Duration::from_secs(6));
        let settings = settings.with("max.poll.interval.ms", "2000").unwrap();
        assert_eq!(settings.heartbeat_interval(), Duration::from_secs(2));
    }

    #[test]
    fn replay_switches_automatic_commits_off() {
        let settings = ConsumerSettings::new("g").with("enable.replay", "true").unwrap();
        assert!(settings.enable_auto_commit && !settings.commits_automatically());
        assert!(!settings.parameters().enable_auto_commit);
    }
}
