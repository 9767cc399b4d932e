//! Statements on queues, rule chains, alerts and alarms.

use model::alert::HoldKind;
use model::integration::SecretJson;
use model::rules::{Severity, Uuid};

use super::{At, IntegrationSetting, ObjectName};

/// A statement that changes a queue, a rule chain, an alert or an alarm.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields repeat the statement")]
pub enum RuleStatement {
    /// CREATE QUEUE
    CreateQueue { if_not_exists: bool, name: String, properties: Vec<IntegrationSetting> },
    /// ALTER QUEUE
    AlterQueue { name: String, change: AlterQueue },
    /// DROP QUEUE
    DropQueue { if_exists: bool, name: String },
    /// RETRY DEAD LETTERS FROM QUEUE
    RetryDeadLetters { queue: String },
    /// CREATE RULE CHAIN. Without a name, the chains have those of the file.
    CreateChain { or_replace: bool, name: Option<String>, file: SecretJson, options: Vec<IntegrationSetting> },
    /// ALTER RULE CHAIN .. SET ROOT. Without a queue it is Main.
    SetRoot { name: String, queue: Option<String> },
    /// DROP RULE CHAIN
    DropChain { if_exists: bool, name: String },
    /// CREATE ALERT
    CreateAlert(Box<CreateAlert>),
    /// DROP ALERT
    DropAlert { if_exists: bool, name: String },
    /// PAUSE ALERT or SILENCE ALERT. Without an end, it lasts until RESUME ALERT.
    HoldAlert { name: String, kind: HoldKind, end: Option<HoldEnd> },
    /// RESUME ALERT
    ResumeAlert { name: String },
    /// ACK ALARM
    AckAlarm(Uuid),
    /// CLEAR ALARM
    ClearAlarm(Uuid),
}

/// CREATE ALERT.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateAlert {
    /// OR REPLACE
    pub or_replace: bool,
    /// IF NOT EXISTS. Never together with `or_replace`.
    pub if_not_exists: bool,
    /// Name.
    pub name: String,
    /// ON. `None` exactly if it has a `query`.
    pub table: Option<ObjectName>,
    /// EVERY .. AS
    pub query: Option<AlertSelect>,
    /// The text after WHEN, in the session's SQL mode. Its parentheses are balanced, but it is not parsed yet. `None` for NO
    /// DATA. An alert on a query has one exactly if it has a `clear_condition`.
    pub condition: Option<String>,
    /// The text after CLEAR WHEN, kept like a condition, and where it begins.
    pub clear_condition: Option<(String, At)>,
    /// The name after NO DATA IN, and where it is.
    pub column: Option<(String, At)>,
    /// The text after WHERE, kept like a condition. Only NO DATA has it.
    pub tag_filter: Option<String>,
    /// BETWEEN. Only NO DATA has it.
    pub hours: Option<AlertHours>,
    /// Where the condition or the tag filter begins.
    pub condition_at: At,
    /// FOR, or 0. NO DATA always has one.
    pub duration_ms: u64,
    /// SEVERITY
    pub severity: Option<Severity>,
    /// The integration after NOTIFY.
    pub notify: Option<String>,
    /// WITH ACTIVITY EVENTS. Only NO DATA has it.
    pub sends_activity: bool,
}

/// The query of CREATE ALERT.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlertSelect {
    /// The text after AS, in the session's SQL mode. It is not parsed yet.
    pub sql: String,
    /// Where it begins.
    pub sql_at: At,
    /// EVERY. At least a second.
    pub every_ms: u64,
    /// The distinct names after KEY.
    pub key: Vec<String>,
    /// Where the list after KEY begins.
    pub key_at: At,
}

/// The hours of the day in CREATE ALERT.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlertHours {
    /// Minutes after midnight, below 1,440.
    pub start_minute: u16,
    /// Minutes after midnight. It is at most 1,440, and differs from the start.
    pub end_minute: u16,
    /// The unchecked text after TIME ZONE, and where it is.
    pub zone: Option<(String, At)>,
}

/// The end of PAUSE ALERT or SILENCE ALERT.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields repeat the statement")]
pub enum HoldEnd {
    /// UNTIL. The time is not parsed yet.
    Until { time: String, at: At },
    /// FOR
    For { duration_ms: u64 },
}

/// A change of ALTER QUEUE.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields repeat the statement")]
pub enum AlterQueue {
    /// SET
    Set(Vec<IntegrationSetting>),
    /// BIND TOPIC. `kind` is the message type after AS.
    Bind { topic: String, kind: Option<String>, from_earliest: bool },
    /// UNBIND TOPIC
    Unbind(String),
    /// SKIP PARTITION. `version` is the first one to process, and `None` is LATEST.
    Skip { partition: u64, version: Option<u64> },
}

/// The forms of SHOW for queues, rule chains, alerts and alarms.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields repeat the statement")]
pub enum ShowRules {
    /// SHOW QUEUES
    Queues { like: Option<String> },
    /// SHOW QUEUE .. PARTITIONS
    Partitions(String),
    /// SHOW QUEUE .. EVENTS. `kind` is in upper case.
    Events { queue: String, kind: Option<String>, limit: Option<u64> },
    /// SHOW DEAD LETTERS FROM QUEUE
    DeadLetters { queue: String, limit: Option<u64> },
    /// SHOW RULE CHAINS
    Chains { like: Option<String> },
    /// SHOW CREATE RULE CHAIN
    CreateChain(String),
    /// SHOW ALERTS
    Alerts { like: Option<String> },
    /// SHOW CREATE ALERT
    CreateAlert(String),
    /// SHOW ALARMS
    Alarms(ShowAlarms),
}

/// SHOW ALARMS.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShowAlarms {
    /// `Some(false)` is ACTIVE, and `Some(true)` is CLEARED.
    pub is_cleared: Option<bool>,
    /// A pattern for the alarm's type.
    pub like: Option<String>,
    /// LIMIT
    pub limit: Option<u64>,
}
