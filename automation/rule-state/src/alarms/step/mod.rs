//! What an alert does to one alarm, and the versions of its row that this writes. Does no I/O.
//!
//! A version is a notification if its details have a member `notify`, and it is unacknowledged or was cleared after its
//! acknowledgement. Stored topics have that filter, so the versions are made to fit it.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use model::alert::{Details, Summary, Unannounced};
use model::rules::{Alarm, AlarmAction, AlarmCall, Originator, Severity, Uuid};
use serde::{Deserialize, Serialize};

use super::row::Row;

/// An alert changes only the alarms that it has raised.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct AlertStep {
    pub database: i64,
    pub alert: i64,
    pub originator: Arc<Originator>,
    pub kind: String,
    pub action: StepAction,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum StepAction {
    /// Raises the originator's alarm and then clears it.
    Change { raise: Option<Raise>, clear: Option<Clear> },
    /// Sends what an unannounced alarm has held back. An acknowledged one has been seen, and stays unannounced.
    Announce { id: Uuid, notify: Option<String> },
    /// Sends a [`Summary`], given as JSON, and records it in the last alarm that it covers.
    Summarize { id: Uuid, summary: String },
}

/// Creates an alarm, or announces the active one unless `details` are unannounced too.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Raise {
    pub cause: u64,
    pub severity: Severity,
    pub start_ms: i64,
    pub time_ms: i64,
    pub details: String,
}

impl Raise {
    /// Whether it creates an alarm of late rows, beside the active one. Its step also clears that.
    pub(super) fn is_late(&self) -> bool {
        self.details.contains("\"late\":true") && Details::parse(&self.details).is_some_and(|it| it.late)
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Clear {
    pub cause: u64,
    /// `None` is the server's time.
    pub time_ms: Option<i64>,
    /// As JSON.
    pub reading: Option<String>,
}

/// The result of a step.
#[derive(Default)]
pub(super) struct Versions {
    /// They are written together and in order. The last one stays.
    pub alarms: Vec<Alarm>,
    /// Whether the step has announced the alarm.
    pub announces: bool,
}

impl AlertStep {
    /// A step for the alarm in `row`.
    pub fn on(row: &Row, alert: i64, action: StepAction) -> Self {
        let (originator, kind) = (Arc::clone(&row.alarm.originator), row.alarm.kind.clone());
        Self { database: row.database, alert, originator, kind, action }
    }

    /// The call that creates the alarm of `raise`.
    pub(super) fn raising_call(&self, raise: &Raise) -> AlarmCall {
        let Raise { cause, severity, start_ms, details, .. } = raise.clone();
        let (originator, kind) = (Arc::clone(&self.originator), self.kind.clone());
        AlarmCall {
            originator,
            kind,
            cause,
            is_quiet: false,
            action: AlarmAction::Raise { severity, start_ms, details },
        }
    }

    pub(super) const fn raise(&self) -> Option<&Raise> {
        match &self.action {
            StepAction::Change { raise, .. } => raise.as_ref(),
            StepAction::Announce { .. } | StepAction::Summarize { .. } => None,
        }
    }

    /// The details of `alarm`, if the alert has raised it.
    pub(super) fn own_details(&self, alarm: &Alarm) -> Option<Details> {
        Details::parse(&alarm.details).filter(|details| details.alert_id == self.alert)
    }

    /// Applies the step to its alarm. If that `is_new`, the step's raise has just made it.
    pub(super) fn apply(&self, alarm: Alarm, is_new: bool, now_ms: i64) -> Versions {
        let mut versions = Versions::default();
        let Some(mut details) = self.own_details(&alarm) else { return versions };
        let may_announce = details.unannounced.is_some() && alarm.ack_ms.is_none();
        match &self.action {
            StepAction::Change { raise, clear } => {
                let raised = || Details::parse(&raise.as_ref().filter(|_| may_announce)?.details);
                if is_new {
                    versions.announces = details.unannounced.is_none();
                    versions.alarms.push(alarm.clone());
                } else if let Some(again) = raised() {
                    match (details.unannounced, again.unannounced) {
                        (_, None) => details = versions.announce(&alarm, details, again.notify),
                        // The raise is not repeated, so the end of the silence must announce it.
                        (Some(Unannounced::History), Some(Unannounced::Silenced)) => {
                            details.unannounced = again.unannounced;
                            versions.alarms.push(with_details(&alarm, &details));
                        }
                        _ => {}
                    }
                }
                if let Some(clear) = clear {
                    versions.clear(alarm, details, clear, now_ms);
                }
            }
            StepAction::Announce { notify, .. } if may_announce => {
                versions.announce(&alarm, details, notify.clone());
            }
            StepAction::Summarize { summary, .. } if details.unannounced.is_some() => {
                if let Ok(summary) = serde_json::from_str(summary) {
                    versions.summarize(&alarm, details, summary);
                }
            }
            StepAction::Announce { .. } | StepAction::Summarize { .. } => {}
        }
        versions
    }
}

impl Versions {
    /// Returns the new details.
    fn announce(&mut self, alarm: &Alarm, details: Details, notify: Option<String>) -> Details {
        let details = Details { notify, unannounced: None, ..details };
        let announced = with_details(alarm, &details);
        self.alarms.extend(announced.clear_ms.map(|_| as_raised(&announced)));
        self.alarms.push(announced);
        self.announces = true;
        details
    }

    fn clear(&mut self, alarm: Alarm, details: Details, clear: &Clear, now_ms: i64) {
        if details.unannounced.is_some() {
            // An alarm of history that has ended needs only one version.
            self.alarms.clear();
        }
        let reading = clear.reading.as_deref().and_then(|reading| serde_json::from_str(reading).ok());
        let (cleared_by, clear_stored_ms) =
            (Some(reading.unwrap_or_default()), clear.time_ms.map(|_| now_ms));
        let details = Details { cleared_by, clear_stored_ms, ..details };
        let time_ms = clear.time_ms.map(|time_ms| time_ms.max(alarm.start_ms));
        let (end_ms, clear_ms) = (time_ms.unwrap_or(alarm.end_ms), Some(time_ms.unwrap_or(now_ms)));
        let cleared = with_details(&Alarm { end_ms, clear_ms, cause: clear.cause, ..alarm }, &details);
        if details.notify.is_some() && cleared.ack_ms > cleared.clear_ms {
            // It ended before it was acknowledged, and is written in that order.
            self.alarms.push(Alarm { ack_ms: None, ..cleared.clone() });
        }
        self.alarms.push(cleared);
    }

    fn summarize(&mut self, alarm: &Alarm, details: Details, summary: Summary) {
        if summary.notify.is_some() {
            let sent = Details { summary: Some(summary.clone()), ..details.clone() };
            self.alarms.push(Alarm { ack_ms: None, ..with_details(alarm, &sent) });
        }
        let summary = Some(Summary { notify: None, ..summary });
        self.alarms.push(with_details(alarm, &Details { summary, ..details }));
    }
}

/// An alarm as it was before it was cleared.
pub(super) fn as_raised(alarm: &Alarm) -> Alarm {
    let raised = Alarm { clear_ms: None, ..alarm.clone() };
    match Details::parse(&alarm.details).filter(|_| alarm.clear_ms.is_some()) {
        Some(details) => {
            with_details(&raised, &Details { cleared_by: None, clear_stored_ms: None, ..details })
        }
        None => raised,
    }
}

/// An alarm after ACK ALARM. The acknowledgement of a cleared alarm follows its end, or it would be notified again.
pub(super) fn acknowledged(alarm: Alarm, now_ms: i64) -> Alarm {
    let ack_ms = alarm.clear_ms.map_or(now_ms, |clear_ms| now_ms.max(clear_ms.saturating_add(1)));
    Alarm { ack_ms: alarm.ack_ms.or(Some(ack_ms)), ..alarm }
}

fn with_details(alarm: &Alarm, details: &Details) -> Alarm {
    let details = serde_json::to_string(details).unwrap_or_else(|_| alarm.details.clone());
    Alarm { details, ..alarm.clone() }
}
