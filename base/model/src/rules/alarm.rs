//! Alarms, their changes and their JSON.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{AlarmAction, AlarmCall, AlarmState, EntityType, Originator, Uuid};
use crate::error::{Code, Error, Result};

/// The longest alarm type.
pub const ALARM_TYPE_BYTES_MAX: u16 = 255;
/// The longest details of an alarm.
pub const ALARM_DETAILS_BYTES_MAX: u16 = 32_768;
/// The metadata key that marks a message about a change of an alarm. Its value is the id of that message.
pub const ALARM_EVENT_KEY: &str = "tm_alarm_event";
/// The type of the message about an acknowledged alarm.
pub const ALARM_ACK: &str = "ALARM_ACK";

/// An alarm. An originator has at most one of each type that is not cleared.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alarm {
    /// Identifies it.
    pub id: Uuid,
    /// What it is about.
    pub originator: Arc<Originator>,
    /// Its type.
    pub kind: String,
    /// How serious it is.
    pub severity: Severity,
    /// The time of the first event.
    pub start_ms: i64,
    /// The time of the last update.
    pub end_ms: i64,
    /// When it was acknowledged.
    pub ack_ms: Option<i64>,
    /// When it was cleared.
    pub clear_ms: Option<i64>,
    /// JSON text.
    pub details: String,
    /// The [`AlarmCall::cause`] that has cleared it, or else the one that has created it.
    pub cause: u64,
}

impl Alarm {
    /// Every value of [`Self::status`].
    pub const STATUSES: [&str; 4] = ["ACTIVE_UNACK", "ACTIVE_ACK", "CLEARED_UNACK", "CLEARED_ACK"];

    /// Whether it is cleared and whether it is acknowledged, as one word.
    #[must_use]
    pub const fn status(&self) -> &'static str {
        let [active, active_ack, cleared, cleared_ack] = Self::STATUSES;
        match (self.clear_ms, self.ack_ms) {
            (None, None) => active,
            (None, Some(_)) => active_ack,
            (Some(_), None) => cleared,
            (Some(_), Some(_)) => cleared_ack,
        }
    }

    /// The time in its id, in milliseconds since the epoch.
    #[must_use]
    pub fn created_ms(&self) -> i64 {
        self.id.0.iter().take(6).fold(0, |ms, byte| ms << 8 | i64::from(*byte))
    }

    /// The alarm as ThingsBoard spells it, with the originator's database and super table added.
    #[must_use]
    pub fn to_json(&self) -> String {
        let originator = &self.originator;
        json!({
            "id": { "entityType": "ALARM", "id": self.id.to_string() },
            "createdTime": self.created_ms(),
            "name": self.kind,
            "type": self.kind,
            "originator": { "entityType": originator.entity.name(), "id": originator.id().to_string() },
            "originatorName": originator.name,
            "originatorDatabase": originator.database,
            "originatorStable": originator.stable,
            "severity": self.severity.name(),
            "status": self.status(),
            "acknowledged": self.ack_ms.is_some(),
            "cleared": self.clear_ms.is_some(),
            "startTs": self.start_ms,
            "endTs": self.end_ms,
            "ackTs": self.ack_ms.unwrap_or(0),
            "clearTs": self.clear_ms.unwrap_or(0),
            "details": serde_json::from_str::<Value>(&self.details).unwrap_or_default(),
        })
        .to_string()
    }

    /// The originator in the result of [`Self::to_json`].
    #[must_use]
    pub fn originator_in(alarm: &Value) -> Option<Originator> {
        let text = |pointer| alarm.pointer(pointer)?.as_str();
        let entity = text("/originator/entityType")?;
        Some(Originator {
            entity: EntityType::ALL.into_iter().find(|known| known.name() == entity)?,
            database: text("/originatorDatabase")?.to_owned(),
            name: text("/originatorName")?.to_owned(),
            stable: text("/originatorStable").unwrap_or_default().to_owned(),
        })
    }
}

impl AlarmCall {
    /// The answer to this call. `found` is the alarm with the id of a `Get`, and otherwise the last alarm of the
    /// originator and type. The caller stores the answer's alarm if it differs from `found`.
    ///
    /// # Errors
    /// [`Code::RuleLimit`] if the type or the details are too long.
    pub fn apply(
        &self,
        found: Option<Alarm>,
        now_ms: i64,
        new_id: impl FnOnce() -> Uuid,
    ) -> Result<Option<AlarmState>> {
        let found =
            found.filter(|alarm| alarm.kind == self.kind && alarm.originator.id() == self.originator.id());
        let is_current = |alarm: &Alarm| alarm.clear_ms.is_none() || alarm.cause == self.cause;
        let alarm = match &self.action {
            AlarmAction::Get(id) => found.filter(|alarm| alarm.id == *id),
            AlarmAction::Current => found.filter(is_current),
            &AlarmAction::Raise { severity, start_ms, ref details } => {
                check_size("type", &self.kind, ALARM_TYPE_BYTES_MAX)?;
                check_size("details", details, ALARM_DETAILS_BYTES_MAX)?;
                let details = details.clone();
                Some(match found.filter(|alarm| alarm.clear_ms.is_none()) {
                    Some(alarm) if alarm.cause == self.cause => alarm,
                    Some(alarm) => Alarm { severity, details, end_ms: now_ms.max(alarm.start_ms), ..alarm },
                    None => Alarm {
                        id: new_id(),
                        originator: Arc::clone(&self.originator),
                        kind: self.kind.clone(),
                        severity,
                        start_ms,
                        end_ms: start_ms,
                        ack_ms: None,
                        clear_ms: None,
                        details,
                        cause: self.cause,
                    },
                })
            }
            AlarmAction::Clear { details } => match found.filter(is_current) {
                Some(alarm) if alarm.clear_ms.is_none() => {
                    let details = details.as_ref().unwrap_or(&alarm.details).clone();
                    check_size("details", &details, ALARM_DETAILS_BYTES_MAX)?;
                    Some(Alarm { clear_ms: Some(now_ms), details, cause: self.cause, ..alarm })
                }
                repeated => repeated,
            },
        };
        Ok(alarm
            .map(|alarm| AlarmState { is_new: alarm.clear_ms.is_none() && alarm.cause == self.cause, alarm }))
    }
}

fn check_size(what: &str, text: &str, bytes_max: u16) -> Result<()> {
    if text.len() <= usize::from(bytes_max) {
        return Ok(());
    }
    Err(Error::with(Code::RuleLimit, format_args!("alarm {what} of {} bytes", text.len()))
        .hint(format!("shorten the {what} to {bytes_max} bytes")))
}

/// The severity of an alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it all")]
pub enum Severity {
    Critical,
    Major,
    Minor,
    Warning,
    Indeterminate,
}

impl Severity {
    /// Most serious first.
    pub const ALL: [Self; 5] = [Self::Critical, Self::Major, Self::Minor, Self::Warning, Self::Indeterminate];

    /// As JSON and SQL spell it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Critical => "CRITICAL",
            Self::Major => "MAJOR",
            Self::Minor => "MINOR",
            Self::Warning => "WARNING",
            Self::Indeterminate => "INDETERMINATE",
        }
    }

    /// The severity with this name, ignoring case.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|severity| severity.name().eq_ignore_ascii_case(name))
    }
}
