//! Finds the unannounced alarms of an alert, and announces or summarizes them. The alarms are the only record of what is
//! still to be sent, so a crash loses nothing.

use std::collections::{BTreeMap, HashSet};

use model::alert::{Details, Summary, Unannounced};
use model::rules::Uuid;
use model::{Error, Result, Value};

use super::definition::Definition;
use super::raising::lacks_write;
use super::recency::{DAY_MS, Recency};
use crate::alarms::{AlertStep, Clear, NS_PER_MS, Row, StepAction};
use crate::service::RuleState;
use crate::state::KEY_OFFSET_NS;

/// Alarms that were stored earlier get no summary. The alarm that records their summary may have been deleted.
const SUMMARY_AGE_MAX_MS: i64 = 29 * DAY_MS;

/// Late rows of at most this many tables give a summary for each, which can be routed by its tags.
const LATE_TABLES_MAX: usize = 100;

/// What an alert's alarms need.
#[derive(Default)]
pub(super) struct Survey {
    /// Announce the active alarms of a silence.
    pub silenced: Vec<AlertStep>,
    /// Clear the alarms in the database that the alert watched before it was replaced.
    pub strays: Vec<AlertStep>,
    /// Whether history has left an active alarm whose table has no recent reading.
    pub has_stale: bool,
    /// Announce the active alarms of history whose table has a recent reading.
    recent: Vec<AlertStep>,
    /// The rest of history since the last summary.
    rest: Option<Rest>,
    /// The alarms of late rows among those, by table.
    late: BTreeMap<String, Rest>,
}

struct Rest {
    summary: Summary,
    tables: HashSet<String>,
    last: Row,
    /// Whether the table of `last` may have a later alarm that was announced. RAISED and CLEARED must not follow that.
    is_overtaken: bool,
}

impl Survey {
    pub const fn has_history(&self) -> bool {
        !self.recent.is_empty() || self.needs_summary()
    }

    pub const fn needs_summary(&self) -> bool {
        self.rest.is_some()
    }

    /// Takes the alert's alarms in order of creation.
    fn add(&mut self, definition: &Definition, row: Row, details: &Details, recency: &Recency, now_ms: i64) {
        let (alert, alarm) = (definition.alert.id, &row.alarm);
        let (is_active, is_unseen) = (alarm.clear_ms.is_none(), alarm.ack_ms.is_none());
        if details.summary.is_some() {
            self.rest = None;
            self.late.clear();
        }
        if let Some(rest) = &mut self.rest {
            rest.is_overtaken |=
                details.unannounced.is_none() && rest.last.alarm.originator.name == alarm.originator.name;
        }
        let announce = || AlertStep::on(&row, alert, announcement(definition, alarm.id));
        match details.unannounced.filter(|_| is_unseen) {
            _ if is_active && row.database != i64::from(definition.topic.database.0) => {
                let clear = StepAction::Change { raise: None, clear: Some(Clear::default()) };
                self.strays.push(AlertStep::on(&row, alert, clear));
            }
            Some(Unannounced::Silenced) if is_active => self.silenced.push(announce()),
            Some(Unannounced::History) if is_active && recency.covers(alarm) => {
                self.recent.push(announce());
            }
            Some(Unannounced::History) => {
                self.has_stale |= is_active;
                if details.summary.is_none() && alarm.created_ms() > now_ms - SUMMARY_AGE_MAX_MS {
                    if details.late && self.late.len() <= LATE_TABLES_MAX {
                        let table = alarm.originator.name.clone();
                        let rest = Rest::with(self.late.remove(&table), row.clone(), true);
                        self.late.insert(table, rest);
                    }
                    self.rest = Some(Rest::with(self.rest.take(), row, details.late));
                }
            }
            _ => {}
        }
    }
}

impl Rest {
    fn with(rest: Option<Self>, last: Row, is_overtaken: bool) -> Self {
        let alarm = &last.alarm;
        let (mut summary, mut tables) = match rest {
            Some(rest) => (rest.summary, rest.tables),
            None => (Summary { start_ms: i64::MAX, end_ms: i64::MIN, ..Summary::default() }, HashSet::new()),
        };
        tables.insert(alarm.originator.name.clone());
        summary.tables = tables.len() as u64;
        summary.alarms += 1;
        summary.active += u64::from(alarm.clear_ms.is_none());
        summary.start_ms = summary.start_ms.min(alarm.start_ms);
        summary.end_ms = summary.end_ms.max(alarm.end_ms);
        Self { summary, tables, last, is_overtaken }
    }

    /// Whether it is sent as an ordinary alarm.
    const fn is_single(&self) -> bool {
        self.summary.alarms == 1 && !self.is_overtaken
    }

    fn into_step(self, definition: &Definition) -> Result<AlertStep> {
        let (id, notify) = (self.last.alarm.id, definition.alert.notify.map(|id| id.to_string()));
        let action = if self.is_single() {
            announcement(definition, id)
        } else {
            let summary =
                serde_json::to_string(&Summary { notify, ..self.summary }).map_err(Error::internal)?;
            StepAction::Summarize { id, summary }
        };
        Ok(AlertStep::on(&self.last, definition.alert.id, action))
    }
}

impl RuleState {
    pub(super) async fn survey_alarms(&self, definition: &Definition, now_ms: i64) -> Result<Survey> {
        let mut recency = Recency::new(&self.engine.metadata(), definition, now_ms);
        let survey = self.read_survey(definition, &recency, now_ms).await?;
        if survey.has_stale && recency.find_tables(self, definition).await {
            return self.read_survey(definition, &recency, now_ms).await;
        }
        Ok(survey)
    }

    async fn read_survey(&self, definition: &Definition, recency: &Recency, now_ms: i64) -> Result<Survey> {
        let condition = "`type` = ? AND (clear_ts IS NULL OR (row_key > ? AND \
                         (details LIKE '%\"unannounced\":%' OR details LIKE '%\"summary\":%')))";
        let first_key = (now_ms - SUMMARY_AGE_MAX_MS).saturating_mul(NS_PER_MS).saturating_add(KEY_OFFSET_NS);
        let mut survey = Survey::default();
        self.read_alarms(
            condition,
            vec![Value::Text(definition.name.clone()), Value::Int(first_key)],
            &mut |row| {
                if let Some(details) =
                    Details::parse(&row.alarm.details).filter(|it| it.alert_id == definition.alert.id)
                {
                    survey.add(definition, row, &details, recency, now_ms);
                }
            },
        )
        .await?;
        Ok(survey)
    }

    /// Announces the active alarms that are due, and if `summarizes` the rest of history.
    pub(super) async fn announce_alarms(
        &self,
        definition: &Definition,
        survey: Survey,
        summarizes: bool,
    ) -> Result<()> {
        let Survey { silenced, recent, rest, late, .. } = survey;
        let is_quiet = lacks_write(self, definition);
        let mut rest = rest.filter(|_| summarizes);
        // A single alarm comes first, or its CLEARED would be the last word on a table whose next alarm is active.
        let single =
            rest.take_if(|rest| rest.is_single()).map(|rest| rest.into_step(definition)).transpose()?;
        let alarms = Vec::from_iter(single.into_iter().chain(silenced).chain(recent));
        self.apply_alert_steps(alarms, is_quiet).await?;
        // It comes last, because it also counts for the earlier alarms that have just been announced.
        let late_alarms = late.values().map(|table| table.summary.alarms).sum::<u64>();
        let mut summaries = match rest {
            Some(all) if all.summary.alarms == late_alarms && late.len() <= LATE_TABLES_MAX => {
                Vec::from_iter(late.into_values())
            }
            all => Vec::from_iter(all),
        };
        summaries.sort_by_key(|rest| rest.last.alarm.created_ms());
        let steps = summaries.into_iter().map(|rest| rest.into_step(definition)).collect::<Result<_>>()?;
        self.apply_alert_steps(steps, is_quiet).await
    }
}

fn announcement(definition: &Definition, id: Uuid) -> StepAction {
    StepAction::Announce { id, notify: definition.alert.notify.map(|id| id.to_string()) }
}
