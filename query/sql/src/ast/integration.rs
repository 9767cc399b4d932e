//! Statements on integrations.

use model::VgroupId;
use model::integration::{SecretJson, SinkType};
use model::mqtt::Filter;

use super::{ShowSource, SourceStatement};

/// A statement that changes or checks an integration or a source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IntegrationStatement {
    /// CREATE INTEGRATION name
    Create(CreateIntegration),
    /// CREATE INTEGRATION FROM JSON
    SaveJson {
        /// The integration as the REST API takes it.
        entity: SecretJson,
        /// CHECK
        check: bool,
    },
    /// CHECK INTEGRATION FROM JSON
    CheckJson(SecretJson),
    /// ALTER INTEGRATION, except SKIP
    Alter {
        /// Name.
        name: String,
        /// The change.
        change: AlterIntegration,
        /// CHECK
        check: bool,
    },
    /// ALTER INTEGRATION .. SKIP
    Skip {
        /// Name.
        name: String,
        /// `None` stands for every vgroup.
        vgroup: Option<VgroupId>,
        /// The first version to deliver. `None` is LATEST.
        version: Option<u64>,
    },
    /// ENABLE INTEGRATION
    Enable(String),
    /// DISABLE INTEGRATION
    Disable(String),
    /// RESTART INTEGRATION
    Restart(String),
    /// CHECK INTEGRATION name
    Check(String),
    /// DROP INTEGRATION
    Drop {
        /// IF EXISTS
        if_exists: bool,
        /// Name.
        name: String,
    },
    /// RETRY DEAD LETTERS, with the name of an integration or a source.
    RetryDeadLetters(String),
    /// A statement on a source.
    Source(Box<SourceStatement>),
}

/// CREATE INTEGRATION name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateIntegration {
    /// IF NOT EXISTS
    pub if_not_exists: bool,
    /// Name.
    pub name: String,
    /// TYPE
    pub sink: SinkType,
    /// FROM
    pub source: IntegrationSource,
    /// DISABLED
    pub disabled: bool,
    /// CHECK
    pub check: bool,
    /// WITH
    pub settings: Vec<IntegrationSetting>,
}

/// What an integration reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IntegrationSource {
    /// FROM TOPIC
    Topics(Vec<String>),
    /// FROM MQTT
    Mqtt(Vec<Filter>),
    /// FROM ALERTS
    Alerts,
}

/// A change of ALTER INTEGRATION.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AlterIntegration {
    /// SET
    Set(Vec<IntegrationSetting>),
    /// UNSET
    Unset(Vec<String>),
    /// FROM
    Source(IntegrationSource),
    /// RENAME TO
    Rename(String),
}

/// `'key' = value`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IntegrationSetting {
    /// Dots separate the levels.
    pub key: String,
    /// A string, a number or a boolean.
    pub value: SecretJson,
}

/// The forms of SHOW for integrations. A `String` is an integration's name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShowIntegration {
    /// SHOW INTEGRATIONS
    List {
        /// LIKE
        like: Option<String>,
    },
    /// SHOW CREATE INTEGRATION
    Create(String),
    /// SHOW CREATE INTEGRATION .. AS JSON
    Json(String),
    /// SHOW INTEGRATION .. EVENTS
    Events {
        /// Name.
        name: String,
        /// TYPE, in upper case.
        kind: Option<String>,
        /// LIMIT
        limit: Option<u64>,
    },
    /// SHOW DEAD LETTERS, also of a source.
    DeadLetters {
        /// Name.
        name: String,
        /// LIMIT
        limit: Option<u64>,
    },
    /// SHOW EXECUTORS
    Executors,
    /// A form for sources.
    Source(ShowSource),
}
