//! The arguments of `subscribe`.

use std::collections::BTreeMap;

use client::{ConfigError, ConsumerSettings};
use engine::Credentials;
use model::cold::ColdSort as _;
use model::{Code, Error, Result};
use serde::Deserialize;

use super::split::Format;
use crate::ws::request::given;

/// Each message costs a connector two round trips, so a backlog is read in fewer and larger ones than with the SDK.
const POLL_ROWS_DEFAULT: u32 = 32_768;
const MESSAGES_AHEAD: u32 = 2;
/// The SDK takes this setting by a call, not by key.
const REPLAY_SPEED_KEY: &str = "replay.speed";
/// With `true`, every SET TAG comes as `alterType` 19. Only this gateway knows it.
const NEWER_TAG_EVENTS_KEY: &str = "msg.newer.tag.events";
/// Prefixes of the connectors' own settings, which they pass on with the others.
const CONNECTOR_KEYS: [&str; 3] = ["td.connect.", "ws.", "enable.batch.meta"];
/// Prefixes of the `connector` values of clients that decode the schema and table name of every block.
const MIXED_BLOCK_CONNECTORS: [&str; 3] = ["python", "rust", "go-"];
/// Likewise, of clients that read the rows of a message that also has metadata events.
const ROWS_WITH_EVENTS_CONNECTORS: [&str; 4] = ["python", "rust", "go-", "jdbc"];

/// It has no `Debug`, so that the credentials cannot reach a log.
#[derive(Deserialize)]
pub(super) struct Subscribe {
    pub topics: Option<Vec<String>>,
    pub list_instances: Option<bool>,
    user: Option<String>,
    password: Option<String>,
    connector: Option<String>,
    group_id: Option<String>,
    client_id: Option<String>,
    /// The original, misspelled name of `offset_reset`.
    offset_rest: Option<String>,
    offset_reset: Option<String>,
    auto_commit: Option<String>,
    auto_commit_interval_ms: Option<String>,
    snapshot_enable: Option<String>,
    with_table_name: Option<String>,
    enable_batch_meta: Option<String>,
    msg_consume_excluded: Option<String>,
    msg_consume_rawdata: Option<String>,
    session_timeout_ms: Option<String>,
    max_poll_interval_ms: Option<String>,
    bearer_token: Option<String>,
    config: Option<BTreeMap<String, Option<String>>>,
}

impl Subscribe {
    pub fn token(&self) -> Option<&str> {
        self.config
            .as_ref()
            .and_then(|config| given(config.get("td.connect.token")?))
            .or(given(&self.bearer_token))
    }

    /// The Node connector leaves TMQ's default credentials to the server.
    pub fn password(&self) -> Credentials<'_> {
        let (user, password) = match (self.user.as_deref(), self.password.as_deref()) {
            (None, None) if self.is_connector("nodejs") => ("root", "taosdata"),
            (user, password) => (user.unwrap_or_default(), password.unwrap_or_default()),
        };
        Credentials::Password { user, password }
    }

    fn is_connector(&self, prefix: &str) -> bool {
        given(&self.connector).is_some_and(|name| name.starts_with(prefix))
    }

    /// Whether the connector commits automatically by itself. The Rust and Python connectors always send `auto_commit` as
    /// false, but send the interval only if it is on. The Java and Go connectors reveal nothing.
    pub fn commits_in_connector(&self) -> bool {
        given(&self.auto_commit_interval_ms).is_some()
            && (self.is_connector("python") || self.is_connector("rust"))
    }

    pub fn format(&self, config: &ConsumerSettings) -> Format {
        let mixed_blocks = MIXED_BLOCK_CONNECTORS.iter().any(|prefix| self.is_connector(prefix));
        let rows_with_events = ROWS_WITH_EVENTS_CONNECTORS.iter().any(|prefix| self.is_connector(prefix));
        let is_on = |value: &str| value == "1" || value.eq_ignore_ascii_case("true");
        let newer_tag_events = self
            .settings()
            .any(|(key, value)| key.eq_ignore_ascii_case(NEWER_TAG_EVENTS_KEY) && is_on(value));
        Format { mixed_blocks, rows_with_events, batch_meta: config.batch_meta, newer_tag_events }
    }

    pub fn consumer_config(&self) -> Result<ConsumerSettings> {
        let mut config = ConsumerSettings::default();
        config.with_table_name = true;
        config.min_poll_rows = POLL_ROWS_DEFAULT;
        let is_own = |key: &str| {
            [REPLAY_SPEED_KEY, NEWER_TAG_EVENTS_KEY].iter().any(|own| key.eq_ignore_ascii_case(own))
        };
        for (key, value) in self.settings().filter(|(key, _)| !is_own(key)) {
            config.set(key, value).map_err(|error| match error {
                ConfigError::NotSupported { .. } => error.into(),
                _ => Error::with(Code::InvalidParameters, error)
                    .hint("see `tidemark manual subscriptions` for the settings"),
            })?;
        }
        config.messages_ahead = MESSAGES_AHEAD;
        Ok(config)
    }

    pub fn replay_speed(&self) -> Result<Option<f64>> {
        let Some((_, text)) = self.settings().find(|(key, _)| key.eq_ignore_ascii_case(REPLAY_SPEED_KEY))
        else {
            return Ok(None);
        };
        text.trim().parse().map(Some).map_err(|_| {
            Error::with(Code::InvalidParameters, format_args!("{REPLAY_SPEED_KEY}={text}"))
                .hint("use a factor such as 10 or 0.5")
        })
    }

    /// Keys and values in the order in which they apply.
    fn settings(&self) -> impl Iterator<Item = (&str, &str)> {
        let mut settings = vec![
            ("group.id", &self.group_id),
            ("client.id", &self.client_id),
            ("auto.offset.reset", &self.offset_rest),
            ("auto.offset.reset", &self.offset_reset),
            ("enable.auto.commit", &self.auto_commit),
            ("auto.commit.interval.ms", &self.auto_commit_interval_ms),
            ("experimental.snapshot.enable", &self.snapshot_enable),
            ("msg.with.table.name", &self.with_table_name),
            ("msg.enable.batchmeta", &self.enable_batch_meta),
            ("msg.consume.excluded", &self.msg_consume_excluded),
            ("msg.consume.rawdata", &self.msg_consume_rawdata),
            ("session.timeout.ms", &self.session_timeout_ms),
            ("max.poll.interval.ms", &self.max_poll_interval_ms),
        ];
        settings.extend(self.config.iter().flatten().map(|(key, value)| (key.as_str(), value)));
        settings.retain(|(key, _)| !CONNECTOR_KEYS.iter().any(|prefix| key.starts_with(prefix)));
        // The heartbeat interval is checked against the session timeout, so it comes last.
        settings.cold_sort_by_key(|(key, _)| key.eq_ignore_ascii_case("heartbeat.interval.ms"));
        settings.into_iter().filter_map(|(key, value)| Some((key, given(value)?)))
    }
}
