//! Alerts as the catalog stores them, and the details of their alarms.
//!
//! An alert is a query topic whose name has [`TOPIC_PREFIX`] and whose definition has an [`Alert`].

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::integration::{Integration, IntegrationId};
use crate::reading_text::values_text;
use crate::rules::Severity;
use crate::series;

/// Precedes an alert's name in the name of its topic.
pub const TOPIC_PREFIX: &str = "_alert.";
/// The topic of raised and cleared alarms that an integration `FROM ALERTS` reads.
pub const EVENTS_TOPIC: &str = "_alert_events";
/// The members of a notification that hold one value.
pub const NOTIFICATION_VALUES: [&str; 12] = [
    "ts",
    "text",
    "alert",
    "status",
    "severity",
    "db",
    "table",
    "condition",
    "start_time",
    "clear_time",
    "alarm_id",
    "series",
];
/// The members of a notification that hold a JSON object.
pub const NOTIFICATION_OBJECTS: [&str; 3] = ["reading", "tags", "summary"];
/// The most alerts in a cluster. For a user with WRITE on the database, those of users without it do not count.
pub const ALERTS_MAX: usize = 1_000;
/// A member of the JSON definition with which an alert's topic is reloaded: the definition version that its sender read.
pub const REPLACED_VERSION: &str = "replaced_version";

/// The settings of an alert. They are stored as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alert {
    /// Random and positive. It tells the alert from a dropped one of the same name, and stays when the alert is replaced.
    pub id: i64,
    /// The user who created it. Its topic passes to root when that user is dropped.
    pub owner: String,
    /// The super, child or normal table.
    pub table: String,
    /// As it was written. `None` for NO DATA. An alert on a query has one exactly if it has a `clear_condition`.
    pub condition: Option<String>,
    /// The condition after CLEAR WHEN, as it was written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clear_condition: Option<String>,
    /// The column after NO DATA IN.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub column: Option<String>,
    /// The period after FOR, or 0.
    pub duration_ms: u64,
    /// That of its alarms.
    pub severity: Severity,
    /// The integration after NOTIFY.
    pub notify: Option<IntegrationId>,
    /// WITH ACTIVITY EVENTS.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sends_activity: bool,
    /// The condition after WHERE of NO DATA, as it was written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tag_filter: Option<String>,
    /// When the silence of NO DATA counts. `None` is always.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hours: Option<Hours>,
    /// Set for an alert on a query.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub query: Option<AlertQuery>,
    /// Set by PAUSE ALERT and SILENCE ALERT. It stays after its end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold: Option<Hold>,
}

/// A part of each day. It spans midnight if it ends before it starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hours {
    /// Minutes after midnight.
    pub start_minute: u16,
    /// Minutes after midnight, exclusive. It is at most 1,440, and differs from the start.
    pub end_minute: u16,
    /// As [`Zone::parse`](crate::Zone::parse) reads it.
    pub zone: String,
}

impl fmt::Display for Hours {
    /// The clause of CREATE ALERT.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [start, end] =
            [self.start_minute, self.end_minute].map(|it| format!("{:02}:{:02}", it / 60, it % 60));
        write!(f, "BETWEEN '{start}' AND '{end}' TIME ZONE '{}'", self.zone)
    }
}

/// The query of an alert, whose rows are the alarms that should be active.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertQuery {
    /// As it was written.
    pub sql: String,
    /// The interval after EVERY.
    pub every_ms: u64,
    /// The result columns that identify an alarm. Without any, the alert has at most one alarm.
    pub key: Vec<String>,
    /// The current database of the session that created it.
    pub database: Option<String>,
}

/// A time during which an alert holds something back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hold {
    /// What it holds back.
    pub kind: HoldKind,
    /// Its end, in milliseconds since the epoch. `None` lasts until RESUME ALERT.
    pub until_ms: Option<i64>,
}

/// What a [`Hold`] holds back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HoldKind {
    /// No alarm is raised or cleared.
    Paused,
    /// New alarms send no notification and no event.
    Silenced,
}

impl Alert {
    /// The alert in the JSON definition of a topic, if it has one.
    #[must_use]
    pub fn in_definition(definition: &str) -> Option<Self> {
        #[derive(Deserialize)]
        struct Definition {
            alert: Option<Alert>,
        }
        serde_json::from_str::<Definition>(definition).ok()?.alert
    }

    /// Whether it watches for silence.
    #[must_use]
    pub const fn is_no_data(&self) -> bool {
        self.condition.is_none() && self.query.is_none()
    }

    /// Its hold, unless that has ended by `now_ms`.
    #[must_use]
    pub fn hold_at(&self, now_ms: i64) -> Option<Hold> {
        self.hold.filter(|hold| hold.until_ms.is_none_or(|until_ms| now_ms < until_ms))
    }

    /// What raises its alarms: the text after WHEN up to and including FOR, or a phrase for an alert on a query.
    #[must_use]
    pub fn when(&self) -> String {
        let otherwise = if self.query.is_some() { "the query returns a row" } else { "NO DATA" };
        let condition = match &self.column {
            Some(column) => format!("NO DATA IN {column}"),
            None => self.condition.as_deref().unwrap_or(otherwise).to_owned(),
        };
        match self.duration_ms {
            0 => condition,
            ms => format!("{condition} FOR {}", duration_text(ms)),
        }
    }
}

impl Integration {
    /// Whether its source is `ALERTS`, so that alerts can name it after NOTIFY.
    #[must_use]
    pub fn reads_alerts(&self) -> bool {
        self.topics == [EVENTS_TOPIC]
    }
}

/// The `details` of an alert's alarm.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Details {
    /// The condition and the reading in one line.
    pub text: String,
    /// [`Alert::when`].
    pub condition: String,
    /// The timestamp of the row that raised it, and the columns that the condition reads.
    pub reading: Map<String, Value>,
    /// The tags of the table.
    pub tags: Map<String, Value>,
    /// Set if the alert has cleared it: the reading that did so, which is empty after a DROP.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cleared_by: Option<Map<String, Value>>,
    /// [`Alert::id`].
    pub alert_id: i64,
    /// [`Alert::notify`], as text. [`EVENTS_TOPIC`] has only rows with a member of this name, so it is set once the alarm
    /// is announced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notify: Option<String>,
    /// Why its changes send no notification and no event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unannounced: Option<Unannounced>,
    /// Whether late rows have raised it. It is stored as cleared, and may precede older alarms of its table.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub late: bool,
    /// The alert's owner, who lacked WRITE when it was raised. Rule chains do not see such an alarm.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub private_to: Option<String>,
    /// The server's time at which it was cleared, if its `clear_ts` is the time of a reading.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clear_stored_ms: Option<i64>,
    /// Set on the last alarm of a summary, which covers the alert's history up to this alarm.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<Summary>,
}

/// Why an alarm is not announced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Unannounced {
    /// Its reading was old when it arrived.
    History,
    /// Its alert was silenced.
    Silenced,
}

/// The alarms of old readings that one notification reports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Summary {
    /// Their number.
    pub alarms: u64,
    /// Those of them that are not cleared.
    pub active: u64,
    /// The number of their tables.
    pub tables: u64,
    /// The earliest start.
    pub start_ms: i64,
    /// The latest end.
    pub end_ms: i64,
    /// [`Alert::notify`], as text, in the one version of the row that is the notification. Executors that know no
    /// summaries skip that row.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notify: Option<String>,
}

impl Details {
    /// `None` for the details of a rule chain's alarm.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        text.contains("\"alertId\"").then(|| serde_json::from_str(text).ok())?
    }

    /// The [label](series::label) of the alarm's table.
    #[must_use]
    pub fn series(&self, table: &str) -> String {
        let tags = self.tags.iter().filter(|(_, value)| !value.is_null());
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        series::label(table, tags.map(|(name, value)| (name, text(value))))
    }

    /// The values that have cleared the alarm, as in ` (v = 7)`, or nothing.
    #[must_use]
    pub fn clearing_text(&self) -> String {
        self.cleared_by.as_ref().map(|reading| values_text(reading, &self.condition)).unwrap_or_default()
    }
}

/// The name of the alert that has this topic.
#[must_use]
pub fn name_of_topic(topic: &str) -> Option<&str> {
    topic.strip_prefix(TOPIC_PREFIX)
}

/// Whether the name is reserved for the topics of alerts.
#[must_use]
pub fn is_internal_topic(topic: &str) -> bool {
    topic == EVENTS_TOPIC || name_of_topic(topic).is_some()
}

/// A duration as an SQL literal, in the largest unit that divides it.
#[must_use]
pub fn duration_text(ms: u64) -> String {
    let units = [(86_400_000, 'd'), (3_600_000, 'h'), (60_000, 'm'), (1_000, 's')];
    let (size, unit) = units.into_iter().find(|(size, _)| ms.is_multiple_of(*size)).unwrap_or((1, 'a'));
    format!("{}{unit}", ms / size)
}

/// `condition`, followed by the rounded values of a reading other than its timestamp, as in `v > 5 (v = 7)`.
#[must_use]
pub fn with_values(condition: &str, reading: &Map<String, Value>) -> String {
    format!("{condition}{}", values_text(reading, condition))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_stays_readable() {
        let definition = r#"{"sql":"","alert":{"id":7,"owner":"u","table":"m","condition":"v > 5",
            "duration_ms":90000,"severity":"Major","notify":[1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1]}}"#;
        let alert = Alert::in_definition(definition).unwrap();
        assert_eq!((alert.when().as_str(), alert.notify), ("v > 5 FOR 90s", Some(IntegrationId([1; 16]))));
        assert!(!alert.sends_activity && !serde_json::to_string(&alert).unwrap().contains("sends_activity"));
        assert_eq!(Alert::in_definition(r#"{"sql":""}"#), None);
    }

    #[test]
    fn a_duration_has_its_largest_exact_unit() {
        assert_eq!([1_500, 300_000, 5_400_000, 604_800_000].map(duration_text), ["1500a", "5m", "90m", "7d"]);
    }
}
