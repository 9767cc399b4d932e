//! The consumer configuration of earlier releases.
//!
//! Programs build [`ConsumerConfig`] as a struct literal, so it cannot gain fields. New settings go into
//! [`ConsumerSettings`].

use std::fmt;
use std::sync::Arc;

use model::Result;

use super::settings::{AutoOffsetReset, CommitCallback, ConfigError, ConsumerSettings};
use crate::options::ConnectOptions;

/// Snapshot mode is this value in the top byte of `fetch_max_wait_ms`, which is outside the range of that setting.
const SNAPSHOT_MARK: u32 = 0xA500_0000;
/// The longest wait that fits below the mark: more than four hours.
const MARKED_WAIT_MAX_MS: u32 = 0x00FF_FFFF;

/// Consumer settings, as earlier releases defined them.
///
/// Prefer [`ConsumerSettings`], which has fields for snapshot mode, TLS and the API token. This type converts into it.
#[derive(Clone)]
pub struct ConsumerConfig {
    /// `td.connect.*`: server address and credentials. Ignored by
    /// [`Connection::consumer`](crate::Connection::consumer).
    pub connect: ConnectOptions,
    /// `group.id`: the consumer group. Required; at most 192 bytes, without `:`.
    pub group: String,
    /// `client.id`, shown in SHOW CONSUMERS.
    pub client_id: String,
    /// `auto.offset.reset`: where to start without a committed offset. Default: latest.
    pub auto_offset_reset: AutoOffsetReset,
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
    ///
    /// The field also stores `experimental.snapshot.enable`, so assigning it directly switches snapshot mode off. See
    /// [`Self::with_snapshot`].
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

impl ConsumerConfig {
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
        let mut settings = ConsumerSettings::from(self.clone());
        settings.set(key, value)?;
        let is_same_address = settings.connect.address() == self.connect.address();
        let previous = std::mem::replace(self, Self::from_settings(settings));
        if is_same_address {
            // The conversion normalizes the spelling of the address.
            self.connect.host = previous.connect.host;
        }
        Ok(())
    }

    /// The builder form of [`ConsumerConfig::set`].
    ///
    /// # Errors
    /// See [`ConsumerConfig::set`].
    pub fn with(mut self, key: &str, value: &str) -> Result<Self, ConfigError> {
        self.set(key, value)?;
        Ok(self)
    }

    /// Switches snapshot mode on, like `experimental.snapshot.enable=true`. With [`AutoOffsetReset::Earliest`], a vgroup
    /// that has no committed offset then delivers all stored rows before it follows the WAL.
    ///
    /// This edits `fetch_max_wait_ms`, so assign that field first, or set it by its key.
    #[must_use]
    pub fn with_snapshot(mut self) -> Self {
        self.fetch_max_wait_ms = SNAPSHOT_MARK | self.fetch_wait_ms().min(MARKED_WAIT_MAX_MS);
        self
    }

    /// Whether `experimental.snapshot.enable` is on.
    #[must_use]
    pub const fn is_snapshot_enabled(&self) -> bool {
        self.fetch_max_wait_ms & !MARKED_WAIT_MAX_MS == SNAPSHOT_MARK
    }

    /// The value of `fetch.max.wait.ms`.
    const fn fetch_wait_ms(&self) -> u32 {
        match self.is_snapshot_enabled() {
            true => self.fetch_max_wait_ms & MARKED_WAIT_MAX_MS,
            false => self.fetch_max_wait_ms,
        }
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

    /// Validates the settings without connecting.
    ///
    /// # Errors
    /// See [`ConsumerSettings::check`].
    pub fn check(&self) -> Result<()> {
        ConsumerSettings::from(self.clone()).check()
    }

    /// Not a `From` implementation, because a second one could break type inference in existing programs.
    pub(super) fn from_settings(settings: ConsumerSettings) -> Self {
        let config = Self {
            connect: ConnectOptions::from_settings(settings.connect),
            group: settings.group,
            client_id: settings.client_id,
            auto_offset_reset: settings.auto_offset_reset,
            enable_auto_commit: settings.enable_auto_commit,
            auto_commit_interval_ms: settings.auto_commit_interval_ms,
            session_timeout_ms: settings.session_timeout_ms,
            heartbeat_interval_ms: settings.heartbeat_interval_ms,
            max_poll_interval_ms: settings.max_poll_interval_ms,
            fetch_max_wait_ms: settings.fetch_max_wait_ms,
            min_poll_rows: settings.min_poll_rows,
            with_table_name: settings.with_table_name,
            enable_replay: settings.enable_replay,
            batch_meta: settings.batch_meta,
            exclude_replicated: settings.exclude_replicated,
            wal_marker: settings.wal_marker,
            reconnect: settings.reconnect,
            messages_ahead: settings.messages_ahead,
            on_auto_commit: settings.on_auto_commit,
        };
        if settings.snapshot { config.with_snapshot() } else { config }
    }
}

impl From<ConsumerConfig> for ConsumerSettings {
    fn from(config: ConsumerConfig) -> Self {
        Self {
            snapshot: config.is_snapshot_enabled(),
            fetch_max_wait_ms: config.fetch_wait_ms(),
            connect: config.connect.into(),
            group: config.group,
            client_id: config.client_id,
            auto_offset_reset: config.auto_offset_reset,
            enable_auto_commit: config.enable_auto_commit,
            auto_commit_interval_ms: config.auto_commit_interval_ms,
            session_timeout_ms: config.session_timeout_ms,
            heartbeat_interval_ms: config.heartbeat_interval_ms,
            max_poll_interval_ms: config.max_poll_interval_ms,
            min_poll_rows: config.min_poll_rows,
            with_table_name: config.with_table_name,
            enable_replay: config.enable_replay,
            batch_meta: config.batch_meta,
            exclude_replicated: config.exclude_replicated,
            wal_marker: config.wal_marker,
            reconnect: config.reconnect,
            messages_ahead: config.messages_ahead,
            on_auto_commit: config.on_auto_commit,
        }
    }
}

impl Default for ConsumerConfig {
    fn default() -> Self {
        Self::from_settings(ConsumerSettings::default())
    }
}

impl fmt::Debug for ConsumerConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConsumerConfig")
            .field("connect", &self.connect)
            .field("group", &self.group)
            .field("auto_offset_reset", &self.auto_offset_reset)
            .field("enable_auto_commit", &self.enable_auto_commit)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_mode_and_the_fetch_wait_are_independent() {
        let mut config = ConsumerConfig::new("g");
        for (key, value, wanted) in [
            ("experimental.snapshot.enable", "TRUE", (true, 1_000)),
            ("fetch.max.wait.ms", "7", (true, 7)),
            ("experimental.snapshot.enable", "false", (false, 7)),
            ("fetch.max.wait.ms", "2147483647", (false, 2_147_483_647)),
            ("experimental.snapshot.enable", "true", (true, MARKED_WAIT_MAX_MS)),
        ] {
            config.set(key, value).unwrap();
            assert_eq!((config.is_snapshot_enabled(), config.fetch_wait_ms()), wanted, "{key}={value}");
        }
        config.fetch_max_wait_ms = u32::MAX;
        assert!(!config.is_snapshot_enabled());
        assert!(config.with_snapshot().is_snapshot_enabled());
    }

    #[test]
    fn a_token_and_tls_survive_other_connection_keys() {
        let mut config = ConsumerConfig::new("g");
        config.connect = config.connect.with_tls_ca("ca.pem");
        for (key, value) in [("token", "s3cret"), ("user", "u"), ("pass", "p"), ("ip", "db"), ("port", "7")] {
            config.set(&format!("td.connect.{key}"), value).unwrap();
        }
        assert_eq!(ConsumerSettings::from(config.clone()).connect.token.as_deref(), Some("s3cret"));
        assert_eq!(config.connect.password, "s3cret");
        assert_eq!(config.connect.host, "https://db:7?ca=ca.pem");
        assert!(!format!("{config:?}").contains("s3cret"));
    }

    #[test]
    fn snapshot_mode_converts_into_its_own_field() {
        let config = ConsumerConfig { fetch_max_wait_ms: 200, ..ConsumerConfig::new("g") };
        let settings = ConsumerSettings::from(config.with_snapshot());
        assert_eq!(
            (settings.snapshot, settings.fetch_max_wait_ms, settings.group.as_str()),
            (true, 200, "g")
        );
    }

    #[test]
    fn other_keys_keep_the_spelling_of_the_address() {
        let mut config = ConsumerConfig::new("g");
        config.connect.host = "https://db/".into();
        config.set("td.connect.user", "ann").unwrap();
        assert_eq!((config.connect.host.as_str(), config.connect.user.as_str()), ("https://db/", "ann"));
    }
}
